/** Find the sources that a dataset declares outside the log, and those that a test excluded, as `public_sources.py` does. */

import { sha256, toHex, utf8 } from "../verifier/bytes.ts";
import { artifactKey } from "./artifact.ts";
import { digestOf, distinct, filterKinds, isAbout, RECORDS } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Resource } from "./declarations.ts";
import { includesWork, type LoggedWork, listDeclared } from "./declared-bases.ts";
import type { AnyFinding } from "./examiner-checks.ts";
import { truncate } from "./formatting.ts";

const WEB = /^https?:\/\/(?:www\.)?([^/?]*)(.*)$/i;
const HUB_DATASET = /^(?:hf:\/\/|https:\/\/(?:huggingface|hf)\.co\/)datasets\/([^/@?]+(?:\/[^/@?]+)?)/i;
const DOI = /^(?:doi:|https:\/\/(?:dx\.)?doi\.org\/)(.+)$/i;
/** In a finding's parameters (H7). */
const EXCLUDED_TEXT = /; without what is in ([^\n]+?) \(([0-9a-f]{64})\)/g;

/** Return one spelling for the URLs of one source. A Hub dataset is the same source at every revision. */
function normalizeUrl(given: string): string {
  const url = given
    .replace(/#.*/, "")
    .replace(/\/+$/, "")
    .replace(WEB, (_, host: string, rest: string) => `https://${host.toLowerCase()}${rest}`);
  const dataset = HUB_DATASET.exec(url)?.[1];
  if (dataset) return `hf://datasets/${dataset.toLowerCase()}`;
  const doi = DOI.exec(url)?.[1];
  return doi ? `doi:${doi.toLowerCase()}` : url;
}

/**
 * Return the URLs and files that a dataset or its sources had declared before a log index.
 * The datasets in `stopAt` are left out, with everything behind them.
 */
export async function listPublicSources(
  claims: Claims,
  work: LoggedWork,
  before: number,
  stopAt: readonly LoggedWork[],
): Promise<LoggedWork[]> {
  if (!work.author) return [];
  const logged = await claims.byAuthor("dataset:v1", work.author, work.digest, ["subject"]);
  const own = await claims.effective(
    logged.filter((each) => isAbout(each, RECORDS, work.digest)),
    before,
  );
  const parts = await listDeclared(claims, work, { before, stopAt });
  const behind = parts.filter((part) => !includesWork(stopAt, part)).flatMap(({ attestations }) => attestations);
  const references = filterKinds([...own, ...behind], "dataset:v1")
    .flatMap(({ predicate }) => [...predicate.derivedFrom, ...predicate.sources])
    .filter((reference) => {
      const digest = digestOf(reference, RECORDS);
      return !digest || !includesWork(stopAt, { digest });
    });
  return distinct(references.flatMap(identify), artifactKey);
}

/** Return the source that a reference names by a URL, or else by a file's SHA-256. A name alone identifies none. */
function identify(reference: Resource): LoggedWork[] {
  if (reference.uri) {
    const url = normalizeUrl(reference.uri);
    return [{ kind: "dataset", digest: sha256(utf8(url)), name: truncate(url), url }];
  }
  const file = digestOf(reference, "sha256");
  if (!file || digestOf(reference, RECORDS)) return [];
  return [{ kind: "dataset", digest: file, name: truncate(reference.name || toHex(file)) }];
}

/** Return the name under which an examiner gives its copy of a source to `--public`. */
function nameCopy({ url, name }: LoggedWork): string {
  return findLastPart(url ?? name);
}

function findLastPart(path: string): string {
  return path.replace(/\?.*/s, "").replace(/\/+$/, "").split("/").at(-1) ?? "";
}

/**
 * Return whether an overlap test excluded a source.
 * A URL has no root, and a blinded root differs from that of the examiner's copy, so the copy's name counts too.
 */
export function excludesSource({ predicate }: AnyFinding, source: LoggedWork): boolean {
  const wanted = nameCopy(source).toLowerCase();
  return [...(predicate.method.parameters ?? "").matchAll(EXCLUDED_TEXT)].some(([, name = "", root]) => {
    const given = findLastPart(name).toLowerCase();
    return root === toHex(source.digest) || given === wanted || given.startsWith(`${wanted}.`);
  });
}
