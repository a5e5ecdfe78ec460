/**
 * Read from a dataset's attestation what its records are, and whether a text can be looked up (specs/datasets.md, D22).
 */

import { type Said, say } from "../sentences.ts";
import { equal } from "../verifier/bytes.ts";
import { isMap } from "../verifier/cbor.ts";
import { HASH_BYTES } from "../verifier/merkle.ts";
import type { Entry, Value } from "../verifier/types.ts";

export const DATASET = "urn:glasslog:predicate:dataset:v1";
const FILES = ["file:bytes", "tar:bytes", "zip:bytes", "warc:bytes"];
const ROWS = ["jsonl:json", "csv:json", "tsv:json", "parquet:json", "arrow:json", "tar:sample"];
const FIELD = " field ";
/** In the order in which they are reported. */
const OPAQUE = ["binary", "tokens", "structured", "document", "collection"] as const;
// An attestation without `recordContents` tells only by its names what its records are.
const TEXT_FIELD = /^(?:text|txt|content|caption|body|sentence|paragraph|article|document)$/i;
const TEXT_FILE = /\.(?:txt|text|md)$/i;
const TEXT_LINES = /\.(?:txt|text|md)(?:\.gz|\.zst)?$/i;
const MEDIA_FILE = /\.(?:png|jpe?g|gif|webp|bmp|tiff?|wav|flac|mp3|ogg|mp4|webm)$/i;
const TEXT_BYTES_MAX = 1 << 20;

/** A dataset's statement, and whether its owner can answer for a text. */
export interface Askable {
  index: number;
  name: string;
  /** The name of the member who stated it. */
  author: string;
  /** Its records root; null if it states none. */
  root: Uint8Array | null;
  canAnswer: boolean;
  /** The reason why it cannot, or the unit that a text would be compared with. */
  note: Said;
}

/** What a text is compared with, and at which levels a text could be one of these. */
interface Levels {
  unit: "file" | "line" | "field" | "rows" | "partly";
  field: string;
  exact: boolean;
  normal: boolean;
}

export interface Reach extends Levels {
  /** What the records contain (D29). */
  contents: string[];
  /** That was not measured, and follows from names. */
  isInferred: boolean;
}

export interface Dataset {
  askable: Askable;
  /** Null too where its normal forms are of a version that is not ours. */
  normalRoot: Uint8Array | null;
  records: number | bigint | null;
  reach: Reach;
}

/** Return null if the entry is not a dataset attestation. Any field may be missing or malformed. */
export function readDataset({ index, author, statement }: Entry): Dataset | null {
  if (statement?.type !== DATASET) return null;
  const { name, recordsRoot, normalForms, recordForm, recordContents, records, files } = statement.predicate;
  const stated = readRoot(recordsRoot);
  const root =
    stated && statement.subjects.some(({ digest }) => isSame(digest.glasslogRecordsV1, stated)) ? stated : null;
  const forms = readForms(normalForms);
  const count = typeof records === "number" || typeof records === "bigint" ? records : null;
  const levels = findLevels(typeof recordForm === "string" ? recordForm : "", forms?.fields ?? null);
  const reach = { ...levels, ...findContents(levels, recordContents, files, count) };
  const isComparable = reach.unit !== "rows" && reach.unit !== "partly";
  const askable = {
    index,
    name: typeof name === "string" ? name : (statement.subjects[0]?.name ?? ""),
    author: author.name,
    root,
    canAnswer: root !== null && reach.unit !== "rows",
    note:
      root === null ? say("site.text.cannot.rootless") : (isComparable && explain(reach, true)) || describeReach(reach),
  };
  return { askable, normalRoot: forms?.root ?? null, records: count, reach };
}

export function describeReach({ unit, field }: Reach): Said {
  if (unit === "rows" || unit === "partly") return say(`site.text.cannot.${unit}`);
  return say(`site.text.unit.${unit}`, { field });
}

/** Return why a text, or a file that is none, could be in the dataset without being a record of it. */
export function explain({ contents }: Reach, isText: boolean): Said | undefined {
  // A picture or a document is not hidden in others, nor in the labels beside them.
  const hasFiles = contents.includes("media") || contents.includes("document");
  const harmless = isText ? [] : hasFiles ? ["document", "collection", "structured"] : ["collection"];
  const others = contents.filter((kind) => !["text", "media", "float32", ...harmless].includes(kind));
  if (others.length) return say(`site.text.opaque.${OPAQUE.find((kind) => others.includes(kind)) ?? "unknown"}`);
  return isText && contents.length && !contents.includes("text") ? say("site.text.opaque.media") : undefined;
}

export function isSame(one: Value | undefined, other: Uint8Array | null): boolean {
  return one instanceof Uint8Array && other !== null && equal(one, other);
}

function readRoot(commitment: Value | undefined): Uint8Array | null {
  const root = isMap(commitment) && isMap(commitment.digest) ? commitment.digest.glasslogRecordsV1 : null;
  return root instanceof Uint8Array && root.length === HASH_BYTES ? root : null;
}

function readForms(forms: Value | undefined): { root: Uint8Array; fields: string[] } | null {
  if (!isMap(forms) || forms.version !== 1) return null;
  const [root, fields] = [readRoot(forms.root), forms.fields ?? []];
  return root && Array.isArray(fields) && fields.every((one) => typeof one === "string") ? { root, fields } : null;
}

function findContents(
  { unit, field }: Levels,
  measured: Value | undefined,
  files: Value | undefined,
  records: number | bigint | null,
): Pick<Reach, "contents" | "isInferred"> {
  const listed = Array.isArray(measured) ? measured : measured === undefined ? [] : [null];
  const contents = listed.map((kind) => (typeof kind === "string" ? kind : "unknown"));
  if (contents.length || String(records) === "0") return { contents, isInferred: false };
  const infer = (file: Value) => {
    const name = isMap(file) && typeof file.name === "string" ? file.name : "";
    const isSmall = isMap(file) && typeof file.bytes === "number" && file.bytes <= TEXT_BYTES_MAX;
    if (unit === "line") return TEXT_LINES.test(name) ? "text" : "unknown";
    if (TEXT_FILE.test(name)) return isSmall && String(records) !== "1" ? "text" : "collection";
    return MEDIA_FILE.test(name) ? "media" : "unknown";
  };
  if (unit === "field") return { contents: [TEXT_FIELD.test(field) ? "text" : "unknown"], isInferred: true };
  return { contents: Array.isArray(files) && files.length ? files.map(infer) : ["unknown"], isInferred: true };
}

function findLevels(recordForm: string, normalFields: string[] | null): Levels {
  if (normalFields?.length === 1) return { unit: "field", field: normalFields[0] ?? "", exact: false, normal: true };
  const [listed = "", ...named] = recordForm.split(FIELD);
  const are = (known: string[]) => listed.split("+").every((form) => known.includes(form));
  const unit = named.length ? "field" : are(FILES) ? "file" : are(["line:bytes"]) ? "line" : null;
  if (unit === null) return { unit: are(ROWS) ? "rows" : "partly", field: "", exact: false, normal: false };
  return { unit, field: named.join(FIELD), exact: true, normal: normalFields?.length === 0 };
}
