/**
 * Read from a dataset's attestation what its records are, and whether a text can be looked up (D22).
 */

import { type Sentence, say } from "../sentences.ts";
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
// For an attestation without `recordContents`, the contents are inferred from names.
const TEXT_FIELD = /^(?:text|txt|content|caption|body|sentence|paragraph|article|document)$/i;
const TEXT_FILE = /\.(?:txt|text|md)$/i;
const TEXT_LINES = /\.(?:txt|text|md)(?:\.gz|\.zst)?$/i;
const MEDIA_FILE = /\.(?:png|jpe?g|gif|webp|bmp|tiff?|wav|flac|mp3|ogg|mp4|webm)$/i;
const TEXT_BYTES_MAX = 1 << 20;
const ONE_IN_MAX = 64;

/** A dataset's attestation, and whether its owner can answer a question about a text. */
export interface QueryableDataset {
  index: number;
  name: string;
  /** The name of the member who attested the dataset. */
  author: string;
  /** The dataset's records root; null if the attestation has none. */
  root: Uint8Array | null;
  canAnswer: boolean;
  /** The index in which passages and URLs are looked up, if the owner agreed to that. */
  ngrams: AnswerableIndex | null;
  /** The reason why the owner cannot answer, or the unit that a text would be compared with. */
  note: Sentence;
}

export interface AnswerableIndex {
  root: Uint8Array;
  epoch: Uint8Array;
  oneIn: number;
  hasUrls: boolean;
}

/** The unit that a text is compared with, and the levels at which it could match. */
interface Levels {
  unit: "file" | "line" | "field" | "rows" | "partly";
  field: string;
  exact: boolean;
  normal: boolean;
}

export interface LookupScope extends Levels {
  /** What the records contain (D29). */
  contents: string[];
  /** The contents were inferred from names, not measured. */
  isInferred: boolean;
}

export interface Dataset {
  askable: QueryableDataset;
  /** Also null if the normal forms have an unsupported version. */
  normalRoot: Uint8Array | null;
  records: number | bigint | null;
  reach: LookupScope;
}

/** Return null if the entry is not a dataset attestation. Any field may be missing or malformed. */
export function readDataset({ index, author, statement }: Entry): Dataset | null {
  if (statement?.type !== DATASET) return null;
  const { name, recordsRoot, normalForms, recordForm, recordContents, records, files } = statement.predicate;
  const stated = readRoot(recordsRoot);
  const root =
    stated && statement.subjects.some(({ digest }) => isSameDigest(digest.glasslogRecordsV1, stated)) ? stated : null;
  const forms = readForms(normalForms);
  const count = typeof records === "number" || typeof records === "bigint" ? records : null;
  const levels = findLevels(typeof recordForm === "string" ? recordForm : "", forms?.fields ?? null);
  const reach = { ...levels, ...findContents(levels, recordContents, files, count) };
  const isComparable = reach.unit !== "rows" && reach.unit !== "partly";
  const ngrams = root && readAnswerable(statement.predicate.overlap);
  const askable = {
    index,
    name: typeof name === "string" ? name : (statement.subjects[0]?.name ?? ""),
    author: author.name,
    root,
    canAnswer: root !== null && (reach.unit !== "rows" || ngrams !== null),
    ngrams,
    note:
      root === null
        ? say("site.text.cannot.rootless")
        : ngrams
          ? say("site.text.finds", { count: countShortest(ngrams) })
          : (isComparable && explainScope(reach, true)) || describeScope(reach),
  };
  return { askable, normalRoot: forms?.root ?? null, records: count, reach };
}

/** Return about how many words a passage needs to be found in this index. */
export function countShortest({ oneIn }: Pick<AnswerableIndex, "oneIn">): number {
  return 20 + 8 * (oneIn - 1);
}

export function describeScope({ unit, field }: LookupScope): Sentence {
  if (unit === "rows" || unit === "partly") return say(`site.text.cannot.${unit}`);
  return say(`site.text.unit.${unit}`, { field });
}

/** Return why a text or a binary file could be in the dataset without being one of its records. */
export function explainScope({ contents }: LookupScope, isText: boolean): Sentence | undefined {
  // An image or a document cannot be hidden in other such files, or in their labels.
  const hasFiles = contents.includes("media") || contents.includes("document");
  const harmless = isText ? [] : hasFiles ? ["document", "collection", "structured"] : ["collection"];
  const others = contents.filter((kind) => !["text", "media", "float32", ...harmless].includes(kind));
  if (others.length) return say(`site.text.opaque.${OPAQUE.find((kind) => others.includes(kind)) ?? "unknown"}`);
  return isText && contents.length && !contents.includes("text") ? say("site.text.opaque.media") : undefined;
}

export function isSameDigest(value: Value | undefined, other: Uint8Array | null): boolean {
  return value instanceof Uint8Array && other !== null && equal(value, other);
}

function readRoot(commitment: Value | undefined, algorithm = "glasslogRecordsV1"): Uint8Array | null {
  const root = isMap(commitment) && isMap(commitment.digest) ? commitment.digest[algorithm] : null;
  return root instanceof Uint8Array && root.length === HASH_BYTES ? root : null;
}

/** Read an n-gram index from which its owner agreed to answer questions (D31). */
function readAnswerable(index: Value | undefined): AnswerableIndex | null {
  if (!isMap(index) || index.answerable !== true) return null;
  const { oneIn, urls } = index;
  const [root, epoch] = [readRoot(index.root), readRoot(index.epoch, "sha256")];
  const isDense = typeof oneIn === "number" && Number.isInteger(oneIn) && oneIn >= 1 && oneIn <= ONE_IN_MAX;
  return root && epoch && isDense ? { root, epoch, oneIn, hasUrls: Boolean(urls) } : null;
}

function readForms(forms: Value | undefined): { root: Uint8Array; fields: string[] } | null {
  if (!isMap(forms) || forms.version !== 1) return null;
  const [root, fields] = [readRoot(forms.root), forms.fields ?? []];
  return root && Array.isArray(fields) && fields.every((value) => typeof value === "string") ? { root, fields } : null;
}

function findContents(
  { unit, field }: Levels,
  measured: Value | undefined,
  files: Value | undefined,
  records: number | bigint | null,
): Pick<LookupScope, "contents" | "isInferred"> {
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
