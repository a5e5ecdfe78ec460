/** Parse a glasslog predicate against its schema. A declared field of the wrong type makes it unreadable (V2). */

import { isFloat, isMap } from "../verifier/cbor.ts";
import { isPublisherName } from "../verifier/fields.ts";
import { areDigests } from "../verifier/statement.ts";
import type { Statement, Value, ValueMap } from "../verifier/types.ts";
import type { Conditioned, Judged, Predicates } from "./declarations.ts";
import { FORMS, LIST_ITEMS_MAX, RECORD_OF, TEXTS } from "./declarations.ts";

export const TYPE_PREFIX = "urn:glasslog:predicate:";

export type Kind = keyof Predicates;

const CONDITIONS: { [Name in keyof Conditioned]: (record: Conditioned[Name]) => boolean } = {
  Resource: ({ digest, uri, name }) => (digest ?? uri ?? name) !== undefined,
  Period: ({ start, end }) => end === undefined || start <= end,
  KeySet: ({ names, keys, disowned }) =>
    names.length >= 1 &&
    names.length <= 16 &&
    keys.length <= 64 &&
    disowned.length <= 256 &&
    !disowned.some(({ key }) => keys.includes(key)),
  EvaluationBar: (threshold) => {
    const needed = [
      threshold.metric,
      threshold.comparator,
      threshold.threshold,
      threshold.dataset,
      threshold.harness,
      threshold.due,
    ];
    if (threshold.sealed === undefined) return !needed.includes(undefined);
    return [...needed, threshold.seed, threshold.sampleSize].every((field) => field === undefined);
  },
};

const JUDGES: Record<Judged, (text: string) => boolean> = {
  "a date (RFC 3339 full-date)": isDay,
  "a publisher name, label@sponsor": isPublisherName,
  "a time in UTC to the second (RFC 3339)": (text) => isDay(text.slice(0, 10)),
  "a legal entity identifier with its check digits (ISO 17442)": (text) =>
    BigInt([...text].map((letter) => Number.parseInt(letter, 36)).join("")) % 97n === 1n,
};

/** Return the kind of a statement's glasslog predicate, or null if it has another type. */
export function kindOf(statement: Statement): Kind | null {
  const kind = statement.type.slice(TYPE_PREFIX.length);
  return statement.type.startsWith(TYPE_PREFIX) && Object.hasOwn(RECORD_OF, kind) ? (kind as Kind) : null;
}

/** Return the declared fields, with an empty list for each omitted list; null if they do not match the schema. */
export function readPredicate<K extends Kind>(kind: K, predicate: ValueMap): Predicates[K] | null {
  return (readRecord(RECORD_OF[kind], predicate) as Predicates[K] | undefined) ?? null;
}

// The functions below return undefined for a malformed value.

function readRecord(name: string, value: ValueMap): unknown {
  const record: Record<string, unknown> = {};
  for (const [member, form] of Object.entries(FORMS[name] ?? {})) {
    const isList = form[1] === "*";
    if (value[member] === undefined) {
      if (form[0] === "!") return undefined;
      if (isList) record[member] = [];
    } else {
      record[member] = isList ? readList(form.slice(2), value[member]) : readValue(form.slice(1), value, member);
      if (record[member] === undefined) return undefined;
    }
  }
  const condition = CONDITIONS[name as keyof Conditioned] as ((record: unknown) => boolean) | undefined;
  return condition?.(record) === false ? undefined : record;
}

function readList(kind: string, value: Value): unknown {
  if (!Array.isArray(value) || value.length > LIST_ITEMS_MAX) return undefined;
  const items = value.map((_, place) => readValue(kind, value, place));
  return items.includes(undefined) ? undefined : items;
}

function readValue(kind: string, holder: ValueMap | Value[], key: string | number): unknown {
  const value = (holder as Record<string | number, Value>)[key];
  if (kind in FORMS) return isMap(value) ? readRecord(kind, value) : undefined;
  return !isFloat(holder, key) && matchesType(kind, value) ? value : undefined;
}

function matchesType(kind: string, value: Value | undefined): boolean {
  const rest = kind.slice(1);
  if (kind[0] === "$") return typeof value === "string" && isText(value, Number(rest));
  if (kind[0] === "=") return typeof value === "string" && rest.split("|").includes(value);
  if (kind[0] === "#") return (typeof value === "number" || typeof value === "bigint") && value >= Number(rest);
  if (kind === "flag") return typeof value === "boolean";
  return isMap(value) && (kind === "object" || areDigests(Object.entries(value)));
}

function isText(text: string, place: number): boolean {
  const [limit = 0, pattern, evaluated] = TEXTS[place] ?? [];
  if (text === "" || (text.length > limit && [...text].length > limit)) return false;
  return (pattern?.test(text) ?? true) && (evaluated === undefined || JUDGES[evaluated](text));
}

function isDay(text: string): boolean {
  const time = Date.parse(text);
  return !Number.isNaN(time) && new Date(time).toISOString().startsWith(text);
}
