/**
 * Give the verdict on a proof file, as `glasslog verify FILE --log ADDRESS` does for a bundle (`single_bundle.py`).
 *
 * 1. The log's validators signed the proof's checkpoint, and the proof leads to it.
 * 2. This copy of the log is no older, and has the same entry.
 * 3. The entry's author still stands by it.
 */

import type { ProofKind } from "../files/kinds.ts";
import type { GivenProof, Proved, Unproved } from "../files/proof-verification.ts";
import type { CreditedEntry, Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { equal } from "../verifier/bytes.ts";
import { Epochs } from "../verifier/epochs.ts";
import type { Log } from "../verifier/log.ts";
import { attempt, Refusal } from "../verifier/refusal.ts";
import { readTlogProof } from "../verifier/tlog-proof.ts";
import { Tree } from "../verifier/tree.ts";
import { type Claim, flatMapAsync, readClaim } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { isInSequence } from "./envelope-sequence.ts";
import {
  describeRemarks,
  judgeApproval,
  judgeRefusals,
  listLogDoubts,
  type Remarks,
  WORDS,
  type Word,
  weighWithheld,
} from "./file-check.ts";
import { addVersion, truncate } from "./formatting.ts";
import { pairRelease } from "./logged-releases.ts";
import { toFlags } from "./objection-text.ts";
import { objection } from "./objections.ts";
import { listFinalRefusals } from "./release-status.ts";
import { listOwnUnreadable } from "./unreadable-withdrawals.ts";

export interface ProofCheck {
  word: Word;
  says: Sentence;
  /** Why there is no verdict, and what the verdict does not cover. */
  more: Sentence[];
  /** The verifier's own words for a fault, in English. */
  detail?: string;
  /** The entry that the proof is about, once the log has confirmed it. */
  entry?: CreditedEntry;
  remarks?: Remarks;
}

export interface ProofInput {
  kind: ProofKind;
  data: Uint8Array;
  /** The file that was dropped with it: the leaf of a tlog-proof, or the keys file of receipts. */
  companion: Uint8Array | null;
}

type Verify = (given: GivenProof) => Promise<Proved | Unproved>;

/** `verify` runs `verifyProof`. Throws the log's `Refusal`, which is a "fork" if the proof is of another branch. */
export async function checkProof(finder: Finder, input: ProofInput, verify: Verify): Promise<ProofCheck> {
  const { log } = finder;
  if (input.kind === "other") return undetermined(say("site.proof.check.other"));
  if (input.kind === "receipts" && !input.companion) return undetermined(say("site.proof.check.keys"));

  // 1. Verify the proof. A tlog-proof lacks its leaf, so by default the log supplies it.
  let companion = input.companion;
  const tlogProof = input.kind === "tlog-proof" && !companion ? attempt(() => readTlogProof(input.data)) : null;
  if (tlogProof && !(tlogProof instanceof Refusal)) {
    if (tlogProof.index >= log.size) return judgeBeyond(log, tlogProof.note, verify);
    if (await log.withheld(tlogProof.index)) return undetermined(say("site.cause.withheld"));
    companion = await log.leaf(tlogProof.index);
  }
  const proved = await verifyInAnyEpoch(log, { ...input, companion: companion ?? new Uint8Array() }, verify);
  if ("reason" in proved) return describeFault(input.kind, proved);

  // 2. Compare with this copy of the log.
  if (proved.size > log.size) return undetermined(say("site.check.behind"));
  if (proved.note) await log.checkExtends(proved.note);
  if (!proved.entry)
    return { word: "verified", says: say("site.proof.check.checkpoint", { size: proved.size }), more: [] };
  const { index, leaf } = proved.entry;
  if (await log.withheld(index)) return undetermined(say("site.cause.withheld"));
  if (!equal(await log.leaf(index), leaf))
    return refused(say("site.proof.check.other-entry", { index: String(index) }));
  const entry = await finder.entry(index);
  if (proved.isCredited && entry?.rejection) {
    return describeFault(input.kind, { reason: entry.rejection.reason, message: entry.rejection.message });
  }

  // 3. Ask what the log has against the entry.
  const check =
    input.kind === "model-proof" ? await judgeRelease(finder, entry, proved) : await judgeEntry(finder, entry, index);
  return { ...check, ...(entry && { entry }) };
}

function undetermined(why: Sentence): ProofCheck {
  return { word: "undetermined", says: say("site.proof.check.unchecked"), more: [why] };
}

function refused(why: Sentence): ProofCheck {
  return { word: "refused", says: say("site.proof.check.invalid"), more: [why] };
}

/** Judge a tlog-proof of a leaf that this copy does not have. Only a genuine checkpoint shows that the copy is behind. */
async function judgeBeyond(log: Log, note: Uint8Array, verify: Verify): Promise<ProofCheck> {
  const signed = await verifyInAnyEpoch(log, { kind: "checkpoint", data: note, companion: new Uint8Array() }, verify);
  if ("reason" in signed) return describeFault("tlog-proof", signed);
  return signed.size > log.size ? undetermined(say("site.check.behind")) : refused(say("site.proof.check.altered"));
}

/** Retired keys may have leaked, which does no harm here: the entry must also be in the log. */
async function verifyInAnyEpoch(log: Log, given: Omit<GivenProof, "trust">, verify: Verify) {
  const verifyBy = (policy: string) => verify({ ...given, trust: { policy, genesis: log.genesis } });
  const mayBeOlder = (result: Proved | Unproved) => "reason" in result && ["epoch", "quorum"].includes(result.reason);
  const ofNewest = await verifyBy(log.policy);
  // A checkpoint has no entry that the log could confirm.
  if (!mayBeOlder(ofNewest) || given.kind === "checkpoint") return ofNewest;
  const epochs = new Epochs(new Tree(log.source, log));
  for (let number = log.epoch - 1; number >= 1; number--) {
    const result = await verifyBy((await epochs.get(number)).validators.policy);
    if (!mayBeOlder(result)) return result;
  }
  return ofNewest;
}

function describeFault(kind: ProofKind, { reason, message }: Unproved): ProofCheck {
  const isText = kind === "tlog-proof" || kind === "checkpoint";
  const isUnknownSigner = reason === "epoch" || (reason === "quorum" && kind !== "receipts");
  let check = refused(say("site.proof.check.altered"));
  if (reason === "other-network") check = refused(say("site.proof.check.other-log"));
  if (isUnknownSigner) check = undetermined(say("site.proof.check.signers"));
  if (reason === "limit") check = undetermined(say("site.proof.check.other"));
  // Mail programs damage a text, and a forger would not.
  if (reason === "unreadable" && isText) check = undetermined(say("site.proof.check.altered"));
  return { ...check, detail: message };
}

async function judgeEntry(finder: Finder, entry: CreditedEntry | null, index: number): Promise<ProofCheck> {
  const claims = new Claims(finder);
  await claims.cover();
  // Only an attestation of a type that glasslog knows can be withdrawn.
  const claim = entry && readClaim(entry);
  const objections = claim ? await listOwnObjections(claims, claim) : [];
  const warnings = await flatMapAsync(objections, (each) => toFlags(claims, each));
  const doubts = listLogDoubts(claims);
  if (claim && !(await isInSequence(claims, claim))) doubts.push(say("site.check.doubt.sequence"));
  let word: Word = WORDS[weighWithheld(claims, judgeRefusals(objections))];
  if (word === "verified" && doubts.length) word = "undetermined";
  return {
    word,
    says: say(`site.proof.check.entry.${word}`, { index: String(index) }),
    more: word === "refused" ? [] : [...doubts, say("site.proof.check.entry.limit")],
    remarks: { warnings, notes: [], isCut: claims.isCut },
  };
}

/** Return the objections to an entry itself. A bundle says nothing about a lineage, or about other releases. */
async function listOwnObjections(claims: Claims, claim: Claim) {
  const [refusals, unreadable] = await Promise.all([
    listFinalRefusals(claims, claims.log, claim),
    listOwnUnreadable(claims, claim),
  ]);
  return [
    ...refusals.filter(({ code, about }) => code !== "version-conflict" && about.index === claim.index),
    ...unreadable.map((withdrawal) => objection("unreadable-withdrawal", claim, [withdrawal])),
  ];
}

/** Return the verdict that a model's files would get if they matched its proof. */
async function judgeRelease(finder: Finder, entry: CreditedEntry | null, proved: Proved): Promise<ProofCheck> {
  const claims = new Claims(finder);
  await claims.cover();
  const claim = entry && readClaim(entry);
  const released = claim?.kind === "release:v1" ? await pairRelease(claims, claim) : null;
  if (!released) return claims.isCut ? undetermined(say("site.cut")) : refused(say("site.proof.check.altered"));
  const { release, model } = released;
  const ofParts = proved.hasStrayParts ? [say("site.proof.check.stray")] : [];
  const own = judgeRefusals(await listOwnObjections(claims, release));
  const { verdict, doubts } =
    own === "same"
      ? await judgeApproval(claims, release, ofParts)
      : { verdict: weighWithheld(claims, own), doubts: [] };
  const word = WORDS[verdict];
  const name = addVersion(truncate(model.predicate.name), release.predicate.version);
  return {
    word,
    says: say(`site.proof.check.model.${word}`, { name, author: release.author }),
    more: word === "refused" ? [] : [...doubts, say("site.proof.check.model.limit")],
    remarks: await describeRemarks(finder, { work: model, release, trustedAs: undefined }),
  };
}
