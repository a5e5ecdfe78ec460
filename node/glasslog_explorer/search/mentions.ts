/** Search for a name that entries only mention, such as that of a base model which nobody has attested (search.md). */

import { isMap } from "../verifier/cbor.ts";
import { ENVELOPE_TYPE } from "../verifier/publishers.ts";
import type { Statement, Value } from "../verifier/types.ts";
import type { Question } from "./keys.ts";
import { isExactName, type NameQuery } from "./matching.ts";

const TYPES = ["model:v1", "dataset:v1", "training-run:v1", "pin:v1", "evaluation:v1", "finding:v2"].map(
  (type) => `urn:glasslog:predicate:${type}`,
);

/** No index has such names, so each question reads the entries of one type. Publishers' envelopes come last. */
export function listMentionQuestions(query: NameQuery): Question[] {
  const where = (statement: Statement) => listMentioned(statement).some((name) => isExactName(query, name));
  return [...TYPES, ENVELOPE_TYPE].map((type) => ({ wanted: [{ roles: ["type"], value: type }], where }));
}

/** Return the texts in a predicate's lists and objects. The search by name already finds its own name and files. */
function listMentioned({ type, predicate }: Statement): string[] {
  const fields = type === ENVELOPE_TYPE ? predicate.predicate : predicate;
  if (!isMap(fields)) return [];
  return Object.entries(fields)
    .filter(([field, value]) => field !== "files" && typeof value !== "string")
    .flatMap(([, value]) => listTexts(value));
}

function listTexts(value: Value): string[] {
  if (typeof value === "string") return [value];
  if (Array.isArray(value)) return value.flatMap(listTexts);
  return isMap(value) ? Object.values(value).flatMap(listTexts) : [];
}
