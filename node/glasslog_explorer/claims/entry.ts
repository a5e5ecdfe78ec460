/** Describe a single log entry without looking up any other (specs/statements.md, V2). */

import { type Said, say } from "../sentences.ts";
import type { Entry, Statement } from "../verifier/types.ts";
import { keyOfPart, partOf, readWork, toThing } from "./artifact.ts";
import { ALGORITHMS, type Claim, digestOf, distinct, readClaim } from "./claim.ts";
import type { Resource } from "./declarations.ts";
import { cut } from "./formatting.ts";
import { kindOf, TYPE_PREFIX } from "./predicate-parser.ts";
import { sayClaim, sayKind } from "./summaries.ts";
import type { EntryStory, Thing } from "./types.ts";

export const EVIDENCE_TYPE = `${TYPE_PREFIX}evidence:v1`;
const FAULTS = ["double-notarize", "double-finalize", "nullify-and-finalize"];
const TITLE_MAX = 255;
const THINGS_MAX = 16;

export function describeEntry(entry: Entry): EntryStory {
  const { statement } = entry;
  const author = entry.author.name;
  if (statement === null) {
    const [kind, said] = [say(`site.claims.kind.${entry.kind}`), say(`site.claims.said.${entry.kind}`, { author })];
    return { kind, title: "", said, things: [], isUnreadable: false };
  }
  const [kind, claim] = [kindOf(statement), readClaim(entry)];
  const title = cut(claim && "name" in claim.said ? claim.said.name : (statement.subjects[0]?.name ?? ""), TITLE_MAX);
  if (claim)
    return { kind: sayKind(claim.kind), title, said: sayClaim(claim), things: listThings(claim), isUnreadable: false };
  if (kind) return { kind: sayKind(kind), title, said: null, things: [], isUnreadable: true };
  if (statement.type === EVIDENCE_TYPE) {
    const said = describeEvidence(author, statement);
    return { kind: say("site.claims.kind.evidence"), title, said, things: [], isUnreadable: said === null };
  }
  const said = say("site.claims.said.foreign", { author, type: cut(statement.type, TITLE_MAX) });
  return { kind: say("site.claims.kind.foreign"), title, said, things: [], isUnreadable: false };
}

/** Describe evidence of misbehaviour as its author's claim: its signatures are not verified here (A14). */
export function describeEvidence(author: string, { predicate: { fault, accused, evidence } }: Statement): Said | null {
  if (typeof fault !== "string" || typeof accused !== "string" || typeof evidence !== "string") return null;
  const values = { author, accused: cut(accused) };
  if (fault === "author-fork") return say("site.claims.evidence.fork", values);
  return FAULTS.includes(fault) ? say("site.claims.evidence.votes", values) : null;
}

/** Return the artifact that an attestation defines, then its other subjects. Only the first links to this entry. */
function listThings(claim: Claim): Thing[] {
  const work = readWork(claim.entry);
  const named = [...claim.subjects, ...listNamed(claim)].flatMap((one) =>
    (["model", "dataset"] as const).flatMap((kind) => {
      const digest = digestOf(one, ALGORITHMS[kind]);
      return digest ? [toThing({ kind, digest, stated: null, called: cut(one?.name ?? "", TITLE_MAX) })] : [];
    }),
  );
  return distinct([...(work ? [toThing(partOf(work))] : []), ...named], keyOfPart).slice(0, THINGS_MAX);
}

export function listNamed({ kind, said }: Claim): (Resource | undefined)[] {
  if (kind === "model:v1") return said.baseModel;
  if (kind === "dataset:v1") return [...said.derivedFrom, ...said.generatedBy];
  if (kind === "training-run:v1") return [said.parent, ...said.datasets];
  if (kind === "evaluation:v1" || kind === "evaluation-bar:v1") return [said.dataset];
  if (kind === "finding:v1" || kind === "finding:v2") return [said.suspect, said.reference];
  if (kind === "withdrawal:v1") return [said.target];
  return kind === "rights:v1" ? said.target : [];
}
