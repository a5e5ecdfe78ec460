/** What a data set's statement says of its records, and how far it can answer for a text (specs/datasets.md, D22). */

import { type Said, say } from "../sentences.ts";
import { equal } from "../verifier/bytes.ts";
import { isMap } from "../verifier/cbor.ts";
import { HASH_BYTES } from "../verifier/merkle.ts";
import type { Entry, Value } from "../verifier/types.ts";

export const DATASET = "urn:glasslog:predicate:dataset:v1";
const FILES = ["file:bytes", "tar:bytes", "zip:bytes"];
const ROWS = ["jsonl:json", "csv:json", "tsv:json", "parquet:json", "arrow:json", "tar:sample"];
const FIELD = " field ";

/** A data set's statement, and whether its owner can answer for a text. */
export interface Askable {
  index: number;
  name: string;
  /** The name of the member who stated it. */
  author: string;
  /** Its records root; null where it states none. */
  root: Uint8Array | null;
  canAnswer: boolean;
  /** Why it cannot, or what a text would be compared with. */
  note: Said;
}

/** What a text is compared with, and at which levels a text could be one of these. */
export interface Reach {
  unit: "file" | "line" | "field" | "rows" | "partly";
  field: string;
  exact: boolean;
  normal: boolean;
}

export interface Dataset {
  askable: Askable;
  /** Null too where its normal forms are of a version that is not ours. */
  normalRoot: Uint8Array | null;
  records: number | bigint | null;
  reach: Reach;
}

/** Return null where the entry is no statement of a data set. Any member may be missing, or anything. */
export function readDataset({ index, author, statement }: Entry): Dataset | null {
  if (statement?.type !== DATASET) return null;
  const { name, recordsRoot, normalForms, recordForm, records } = statement.predicate;
  const stated = readRoot(recordsRoot);
  const root =
    stated && statement.subjects.some(({ digest }) => isSame(digest.glasslogRecordsV1, stated)) ? stated : null;
  const forms = readForms(normalForms);
  const reach = findReach(typeof recordForm === "string" ? recordForm : "", forms?.fields ?? null);
  const askable = {
    index,
    name: typeof name === "string" ? name : (statement.subjects[0]?.name ?? ""),
    author: author.name,
    root,
    canAnswer: root !== null && reach.unit !== "rows",
    note: root === null ? say("site.text.cannot.rootless") : tellReach(reach),
  };
  const count = typeof records === "number" || typeof records === "bigint" ? records : null;
  return { askable, normalRoot: forms?.root ?? null, records: count, reach };
}

export function tellReach({ unit, field }: Reach): Said {
  if (unit === "rows" || unit === "partly") return say(`site.text.cannot.${unit}`);
  return say(`site.text.unit.${unit}`, { field });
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

function findReach(recordForm: string, normalFields: string[] | null): Reach {
  if (normalFields?.length === 1) return { unit: "field", field: normalFields[0] ?? "", exact: false, normal: true };
  const [listed = "", ...named] = recordForm.split(FIELD);
  const are = (known: string[]) => listed.split("+").every((form) => known.includes(form));
  const unit = named.length ? "field" : are(FILES) ? "file" : are(["line:bytes"]) ? "line" : null;
  if (unit === null) return { unit: are(ROWS) ? "rows" : "partly", field: "", exact: false, normal: false };
  return { unit, field: named.join(FIELD), exact: true, normal: normalFields?.length === 0 };
}
