/** Describe a single log entry without looking up any other (specs/protocol/attestations.md, V2). */

import { type Sentence, say } from "../sentences.ts";
import type { Entry, Statement } from "../verifier/types.ts";
import { artifactKey, artifactOf, readArtifactClaim, toArtifactRef } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { ALGORITHMS, type Claim, digestOf, distinct, filterKinds, readClaim } from "./claim.ts";
import type { Resource } from "./declarations.ts";
import { FINDINGS, findSuspect } from "./examiner-checks.ts";
import { truncate } from "./formatting.ts";
import { toPinRef } from "./logged-pins.ts";
import { kindOf, TYPE_PREFIX } from "./predicate-parser.ts";
import { describeKind, summarizeClaim } from "./summaries.ts";
import type { EntryPage } from "./types.ts";

export const EVIDENCE_TYPE = `${TYPE_PREFIX}evidence:v1`;
const FAULTS = ["double-notarize", "double-finalize", "nullify-and-finalize"];
const TITLE_MAX = 255;
const THINGS_MAX = 16;

export function describeEntry(entry: Entry): EntryPage {
  const { statement } = entry;
  const author = entry.author.name;
  if (statement === null) {
    const [kind, sentence] = [say(`site.claims.kind.${entry.kind}`), say(`site.claims.said.${entry.kind}`, { author })];
    return { kind, title: "", sentence, things: [], isUnreadable: false };
  }
  const [kind, claim] = [kindOf(statement), readClaim(entry)];
  const title = truncate(
    claim && "name" in claim.predicate ? claim.predicate.name : (statement.subjects[0]?.name ?? ""),
    TITLE_MAX,
  );
  if (claim)
    return {
      kind: describeKind(claim.kind),
      title,
      sentence: summarizeClaim(claim),
      things: listArtifacts(claim),
      isUnreadable: false,
    };
  if (kind) return { kind: describeKind(kind), title, sentence: null, things: [], isUnreadable: true };
  if (statement.type === EVIDENCE_TYPE) {
    const sentence = describeEvidence(author, statement);
    return { kind: say("site.claims.kind.evidence"), title, sentence, things: [], isUnreadable: sentence === null };
  }
  const sentence = say("site.claims.said.foreign", { author, type: truncate(statement.type, TITLE_MAX) });
  return { kind: say("site.claims.kind.foreign"), title, sentence, things: [], isUnreadable: false };
}

/** Describe evidence of misbehaviour as its author's claim: its signatures are not verified here (A14). */
export function describeEvidence(
  author: string,
  { predicate: { fault, accused, evidence } }: Statement,
): Sentence | null {
  if (typeof fault !== "string" || typeof accused !== "string" || typeof evidence !== "string") return null;
  const values = { author, accused: truncate(accused) };
  if (fault === "author-fork") return say("site.claims.evidence.fork", values);
  return FAULTS.includes(fault) ? say("site.claims.evidence.votes", values) : null;
}

/** Return the artifact that an attestation defines, then its other subjects. Only the first links to this entry. */
function listArtifacts(claim: Claim): ArtifactRef[] {
  if (claim.kind === "pin:v1") return [toPinRef(claim)];
  const work = readArtifactClaim(claim.entry);
  const named = [...claim.subjects, ...listNamedResources(claim)].flatMap((subject) =>
    (["model", "dataset"] as const).flatMap((kind) => {
      const digest = digestOf(subject, ALGORITHMS[kind]);
      return digest
        ? [toArtifactRef({ kind, digest, stated: null, called: truncate(subject?.name ?? "", TITLE_MAX) })]
        : [];
    }),
  );
  const defined = work ? [toArtifactRef(artifactOf(work))] : listReleasedFiles(claim);
  // The suspect of a finding may be known only by a file, such as an API's outputs.
  const suspects = filterKinds([claim], ...FINDINGS)
    .map(findSuspect)
    .filter(({ digest }) => digest.length);
  const tested = suspects.map((suspect) => toArtifactRef({ kind: "model", stated: null, ...suspect }));
  return distinct([...defined, ...named, ...tested], artifactKey).slice(0, THINGS_MAX);
}

/** Return the model of a release without a content root. Its subjects are files, so the package URL names it. */
function listReleasedFiles(claim: Claim): ArtifactRef[] {
  if (claim.kind !== "release:v1" || !claim.filesDigest) return [];
  const released = toArtifactRef({ kind: "model", digest: claim.filesDigest, stated: null, entry: claim });
  return [{ ...released, name: truncate(claim.predicate.purl, TITLE_MAX) }];
}

export function listNamedResources({ kind, predicate }: Claim): (Resource | undefined)[] {
  if (kind === "model:v1") return predicate.baseModel;
  if (kind === "dataset:v1") return [...predicate.derivedFrom, ...predicate.generatedBy];
  if (kind === "training-run:v1") return [predicate.parent, ...predicate.otherModels, ...predicate.datasets];
  if (kind === "evaluation:v1" || kind === "evaluation-bar:v1") return [predicate.dataset];
  if (kind === "finding:v1" || kind === "finding:v2" || kind === "weight-watermark-finding:v1")
    return [predicate.suspect, predicate.reference];
  if (kind === "withdrawal:v1") return [predicate.target];
  return kind === "rights:v1" ? predicate.target : [];
}
