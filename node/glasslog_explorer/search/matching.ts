/**
 * Parse what people type or paste as a name, and grade how well an attestation matches it (J18 and J19).
 * `name_matching.py` does the same, and `tests/vectors/name-search.json` holds both to it.
 */

import { fromHex } from "../verifier/bytes.ts";
import { isMap } from "../verifier/cbor.ts";
import { ENVELOPE_TYPE } from "../verifier/publishers.ts";
import type { Statement, Value } from "../verifier/types.ts";
import { wordsOfName, wordsOfQuery } from "./words.ts";

/** How an attestation matches a query, best first. */
export const GRADE = { exact: 0, words: 1, prefix: 2, infix: 3, name: 4, near: 5 } as const;
export const QUERY_MAX = 500;
const NAME_MAX = 255;

/** The predicate types that name something, each with what it names. */
export const NAMING = new Map(
  Object.entries({
    model: "model",
    release: "model",
    // Name lists omit pins, because those files never change (J20). The index itself has their whole words.
    pin: "model",
    dataset: "dataset",
    author: "lab",
    publisher: "publisher",
  }).map(([type, kind]) => [`urn:glasslog:predicate:${type}:v1`, kind]),
);
const PIN_TYPE = "urn:glasslog:predicate:pin:v1";

const WRAPPING = /^[ \t\r\n\u00a0<>"'`“”]+|[ \t\r\n\u00a0<>"'`“”]+$/g;
const HUB =
  /^(?:(?:https?:\/\/)?(?:www\.|git@)?(?:huggingface|hf)\.co[/:](?:api\/)?|hf:\/\/|pkg:\/*huggingface\/)(?:(models|datasets|spaces)\/)?([\w.-]+(?:\/(?!(?:tree|blob|resolve|raw|commits?|discussions|viewer)\/)[\w.-]+)?)(?:(?:@|\/(?:tree|blob|resolve|raw|commit)\/)([^/?#]+))?/i;
const PACKAGE = /^pkg:\/*([a-z][a-z0-9.+-]*)\/([^@?#]+)(?:@([^?#]*))?/i;
const ADDRESS = /^[a-z][a-z0-9.+-]*:\/\/(?:www\.)?([^?#]+)/i;
const PLAIN = /^(?:(datasets)\/)?([\w.-]+\/[\w.-]+)(?:@([\w.-]+))?\/?$/i;
const REPOSITORY = /^hf:\/\/((?:\w[\w.-]{0,95}\/)?\w[\w.-]{0,95})\/*$/i;
const TITLE = /^(.+)@([^@]+)$/s;
const COMMIT = /^[0-9a-f]{7,40}$/;

/** A parsed query. A reference, such as a URL or `owner/name`, means one repository or package. */
export interface NameQuery {
  path: string;
  isReference: boolean;
  registry: string;
  kind: string;
  version: string;
}

/** What an attestation is about, and the names that it states for that. */
export interface Named {
  kind: string;
  names: string[];
  isOfPublisher?: boolean;
  version?: string | undefined;
}

/** Words to try, with the grades for whole words, prefixes, infixes and near misses. */
export interface Variant {
  words: string[];
  grades: readonly number[];
}

export function parseQuery(typed: string): NameQuery {
  const text = cut(typed, QUERY_MAX).replace(WRAPPING, "");
  const [hub, purl, address, plain] = [HUB, PACKAGE, ADDRESS, PLAIN].map((form) => form.exec(text));
  const refer = (path: string, registry: string, kind: string, given = "") => {
    const version = given === "main" || given === "master" ? "" : unquote(given).toLowerCase();
    return { path, isReference: true, registry, kind, version };
  };
  if (hub) {
    const kind = (hub[1] ?? "models").toLowerCase().slice(0, -1);
    return refer((hub[2] ?? "").replace(/\.(?:git)?$/, ""), "huggingface", kind, hub[3]);
  }
  if (purl) return refer(unquote(purl[2] ?? ""), (purl[1] ?? "").toLowerCase(), "", purl[3]);
  if (address) return refer(unquote(address[1] ?? "").replace(/\/+$/, ""), "url", "");
  if (plain) return refer(plain[2] ?? "", "", plain[1] ? "dataset" : "", plain[3]);
  return { ...refer(text, "", ""), isReference: false };
}

/** Read free text as `NAME@VERSION`, as commands and pages print a model; null if it has no version. */
function readTitle({ path, isReference }: NameQuery): NameQuery | null {
  const [, name, version] = TITLE.exec(path) ?? [];
  if (isReference || name === undefined || version === undefined) return null;
  const unwrapped = version.replace(WRAPPING, "").toLowerCase();
  if (!unwrapped) return null;
  return { path: name.replace(WRAPPING, ""), isReference: false, registry: "", kind: "", version: unwrapped };
}

/** Return the repository of an `hf://` source; null unless it is a well-formed name of a model's repository. */
export function readHubRepository(source: string): string | null {
  const repository = REPOSITORY.exec(source)?.[1];
  return repository && !/\.\.|^(datasets|spaces)\//i.test(repository) ? repository : null;
}

/** Return the names of a pin's source. A Hub repository's are package URLs, so that its commit gives no words. */
function listSourceNames(pin: Value | undefined): string[] {
  if (!isMap(pin) || typeof pin.source !== "string") return [];
  const repository = readHubRepository(pin.source);
  const versions = [pin.commit ?? "", pin.revision].filter((version) => typeof version === "string");
  return repository ? versions.map((version) => `pkg:huggingface/${repository}@${version}`) : [pin.source];
}

function cut(text: string, length: number): string {
  return text.length > length ? [...text].slice(0, length).join("") : text;
}

function unquote(text: string): string {
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  return text.replace(/(%[0-9a-f]{2})+/gi, (run) => decoder.decode(fromHex(run.replaceAll("%", "").toLowerCase())));
}

/** Drop single separators between ASCII letters, so that `tiny-llama` and `tinyllama` find each other. */
function spell(text: string): string[] {
  return [...new Set([text, text.replace(/(?<=[A-Za-z])[-_ .](?=[A-Za-z])/g, "")])];
}

export function listVariants(query: NameQuery): Variant[] {
  const { path, isReference } = query;
  const variants = (text: string, ...grades: number[]) =>
    spell(text).map((spelling) => ({ words: wordsOfQuery(spelling), grades }));
  const name = isReference ? path.slice(path.lastIndexOf("/") + 1) : readTitle(query)?.path;
  return [
    ...variants(path, GRADE.words, GRADE.prefix, GRADE.infix, GRADE.near),
    ...variants(name ?? "", GRADE.name, GRADE.name, GRADE.near, GRADE.near),
  ].filter(({ words }) => words.length);
}

/** Return the names in an attestation; null unless it is of a type that names something. */
export function readNamed({ type, subjects, value }: Statement): Named | null {
  const field = (map: Value | undefined, name: string) => (isMap(map) ? map[name] : undefined);
  const inner = type === ENVELOPE_TYPE ? value.predicate : value;
  const kind = NAMING.get(field(inner, "predicateType") as string);
  const predicate = field(inner, "predicate");
  // A restated lineage is no claim of the member who logged it (PB10).
  if (!kind || field(predicate, "format") === "restated") return null;
  const names = [
    subjects[0]?.name,
    ...["name", "purl", "identifier"].map((name) => field(predicate, name)),
    ...["name", "domain"].map((name) => field(field(predicate, "organisation"), name)),
    ...(field(inner, "predicateType") === PIN_TYPE ? listSourceNames(predicate) : []),
  ].flatMap((name) => (typeof name === "string" && name ? [cut(name, NAME_MAX)] : []));
  const version = field(predicate, "version");
  return {
    kind,
    names: [...new Set(names)],
    isOfPublisher: type === ENVELOPE_TYPE || kind === "publisher",
    version: typeof version === "string" ? version : undefined,
  };
}

/** Return how well names match a query; Infinity if they do not. */
export function gradeNames(query: NameQuery, { kind, names, version = "" }: Named): number {
  const isNamed = (name: string) => isExactName(query, name, version);
  if ((!query.kind || query.kind === kind) && names.some(isNamed)) return GRADE.exact;
  const words = names.flatMap((name) => spell(name.replace(/^pkg:[^/]*\/([^@]*).*/s, "$1"))).flatMap(wordsOfName);
  const best = (sought: string) => Math.min(...words.map((word) => compareWords(sought, word)));
  return Math.min(...listVariants(query).map(({ words, grades }) => grades[Math.max(...words.map(best))] ?? Infinity));
}

/** Return whether a query means exactly this name. `version` is that of the attestation with the name. */
export function isExactName(query: NameQuery, name: string, version = ""): boolean {
  const stated = parseQuery(name);
  return [query, readTitle(query)].some((reading) => reading !== null && isSame(reading, stated, version));
}

/** Return whether a match is a result. Any other is only a suggestion. */
export function isResult(query: NameQuery, grade: number): boolean {
  return grade <= (query.isReference ? GRADE.exact : GRADE.infix);
}

/** `attested` is the attestation's own version, which its package URL need not repeat. */
function isSame({ path, registry, version }: NameQuery, stated: NameQuery, attested: string): boolean {
  const isCommit =
    COMMIT.test(version) &&
    COMMIT.test(stated.version) &&
    (version.startsWith(stated.version) || stated.version.startsWith(version));
  return (
    isSamePath(path.toLowerCase(), stated.path.toLowerCase()) &&
    (registry === stated.registry || !registry || (!stated.registry && stated.isReference)) &&
    (!version || version === stated.version || version === attested.toLowerCase() || isCommit)
  );
}

/** Commands and pages cut a long name, and end it with an ellipsis. */
function isSamePath(sought: string, stated: string): boolean {
  const start = sought.replace(/…$/, "");
  if (start === "") return false;
  return start === sought ? sought === stated : stated.startsWith(start);
}

/** Return 0 for the same word, 1 for a prefix, 2 for an infix, 3 for a near miss, and otherwise Infinity. */
export function compareWords(sought: string, word: string): number {
  if (sought === word) return 0;
  const letters = [...sought];
  if (letters.length < 2 || /^[0-9]/.test(sought)) return Infinity;
  if (word.startsWith(sought)) return 1;
  if (letters.length >= 3 && word.includes(sought) && [...word].slice(2).join("").includes(sought)) return 2;
  if (sought.codePointAt(0) !== word.codePointAt(0)) return Infinity;
  const allowed = letters.length >= 8 ? 2 : letters.length >= 3 ? 1 : 0;
  const distances = listDistances(letters, [...word].slice(0, letters.length + allowed + 1));
  return Math.min(...(letters.length >= 5 ? distances : distances.slice(-1))) <= allowed ? 3 : Infinity;
}

/** Return the edit distance to each prefix of `word`. Swapping two neighbours is one edit. */
function listDistances(sought: readonly string[], word: readonly string[]): number[] {
  const at = (row: readonly number[], place: number) => row[place] ?? Infinity;
  let [earlier, last] = [[] as number[], Array.from({ length: word.length + 1 }, (_, place) => place)];
  for (const [i, letter] of sought.entries()) {
    const row = [i + 1];
    for (const [j, other] of word.entries()) {
      const swapped = letter === word[j - 1] && sought[i - 1] === other ? at(earlier, j - 1) : Infinity;
      row.push(1 + Math.min(at(last, j + 1), at(row, j), at(last, j) - Number(letter === other), swapped));
    }
    [earlier, last] = [last, row];
  }
  return last;
}
