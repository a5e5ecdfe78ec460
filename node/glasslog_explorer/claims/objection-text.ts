/** Word objections as flags and notes (specs/protocol/claims.md, Q17). `model_cards.py` has the same flags. */

import { type Sentence, say } from "../sentences.ts";
import { artifactOf, toArtifactRef } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { type Claim, filterKinds, RECORDS, subjectOf, weightsOf } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { addVersion, displayName, joinSentences, truncate, withdrawalValues } from "./formatting.ts";
import { comparePins, type LoggedPin, namePin, toPinRef } from "./logged-pins.ts";
import { findLicence, findVersion, pairRelease } from "./logged-releases.ts";
import type { Objection } from "./objections.ts";
import { listNames } from "./summaries.ts";
import type { Remark, Warning } from "./types.ts";
import { identifyWeights } from "./weights-identity.ts";
import { listCauses, listWithdrawals, type Withdrawal } from "./withdrawals.ts";

/** The most characters of an author's explanation of a withdrawal. The entry's page has all of it. */
const EXPLANATION_MAX = 300;
const UNCLEAR_REASONS = ["rights", "order", "contamination"];

/** Return an objection's flag; none for a note or a test result. `trustedAs` is as for `releaseStatus`. */
export async function toFlags(claims: Claims, objection: Objection, trustedAs?: string): Promise<Warning[]> {
  const { code, level, about, indices } = objection;
  if (level === "note" || code === "evidence" || code === "replay-diverged") return [];
  const causes = await readCauses(claims, objection);
  const [cause] = causes;
  if (code === "unreadable-withdrawal") {
    const author = (await claims.authorAt(indices[0] ?? about.index)) ?? about.author;
    return [{ kind: code, level, sentence: say("site.objection.unreadable-withdrawal", { author }), indices }];
  }
  if (cause?.kind === "withdrawal:v1") {
    const ownKind = about.kind === "pin:v1" ? "pin-withdrawn" : "withdrawn";
    const kind = code === "source-withdrawn" ? code : ownKind;
    const thing = code === "withdrawn" ? undefined : await findPage(claims, about);
    return [{ kind, level, ...(await describeWithdrawal(claims, about, cause)), ...(thing && { thing }) }];
  }
  if (about.kind === "pin:v1" && cause?.kind === "pin:v1") return [{ ...describeDisagreement(about, cause), level }];
  if (code === "version-conflict") {
    const sentence = say("site.objection.version-conflict", {
      author: about.author,
      name: await titleOf(claims, about),
    });
    return [{ kind: code, level, sentence, indices }];
  }
  if (code === "suspended")
    return [{ kind: code, level, sentence: say("site.objection.suspended", nameAdmission(cause)), indices }];
  const sentence = describeDoubt(objection, causes, trustedAs);
  const thing = code === "source-compromised" ? await findPage(claims, about) : undefined;
  return [{ kind: "key", level, sentence, indices: [about.index, ...indices], ...(thing && { thing }) }];
}

/** Flag another member's withdrawal of a pin's weights. It is a note in the verdict, but a page must not look clear. */
export async function flagOtherWithdrawal(claims: Claims, objection: Objection): Promise<Warning[]> {
  const { level, about, indices } = objection;
  return filterKinds(await readCauses(claims, objection), "withdrawal:v1").map((cause) => ({
    kind: "weights-withdrawn",
    level,
    sentence: joinSentences(describeUncited(about, cause), say("site.pin.same-weights")),
    meaning: say("site.pin.others-withdrawal"),
    indices,
  }));
}

/** Any member can cause this, so neither its name for the weights nor its explanation is repeated. */
function describeUncited(about: Claim, { author, predicate }: Withdrawal): Sentence {
  const name = displayName("", weightsOf(about) ?? subjectOf(about, RECORDS) ?? about.id);
  return say("site.claims.withdrawn.any", { author, name, ...withdrawalValues(predicate) });
}

function describeDisagreement(pin: LoggedPin, other: LoggedPin): Omit<Warning, "level"> {
  const files = listNames((comparePins(pin.predicate, other.predicate) ?? []).map((name) => truncate(name)));
  const sentence = say("site.pin.disagree", { author: pin.author, other: other.author, files });
  return { kind: "pins-disagree", sentence, indices: [pin.index, other.index] };
}

/** Return an objection as a note; none if it is a flag, or a competing claim, which pages show side by side. */
export async function toNotes(claims: Claims, objection: Objection): Promise<Remark[]> {
  const { code, level, about, indices } = objection;
  const [cause] = level === "note" ? await readCauses(claims, objection) : [];
  if (cause?.kind === "withdrawal:v1" && code === "source-replaced") {
    const withdrawn = await describeWithdrawal(claims, about, cause);
    return [{ ...withdrawn, sentence: joinSentences(withdrawn.sentence, say("site.objection.source-replaced")) }];
  }
  if (cause?.kind === "withdrawal:v1" && code === "other-release-withdrawn") {
    const withdrawn = await describeWithdrawal(claims, about, cause);
    const values = { author: cause.author, ...withdrawalValues(cause.predicate) };
    return [{ ...withdrawn, sentence: say("site.objection.other-release", values) }];
  }
  if (cause?.kind === "withdrawal:v1") {
    return [{ sentence: joinSentences(describeUncited(about, cause), say("site.objection.uncited")), indices }];
  }
  if (code === "pins-disagree" && about.kind === "pin:v1" && cause?.kind === "pin:v1") {
    return [{ sentence: describeDisagreement(about, cause).sentence, indices }];
  }
  if (code === "other-license") {
    const values = {
      author: about.author,
      name: await titleOf(claims, about),
      licence: truncate(findLicence(about) ?? ""),
    };
    const sentence = say(about.kind === "pin:v1" ? "site.pin.other-licence" : "site.objection.other-licence", values);
    return [{ sentence, indices, ...(about.kind === "pin:v1" && { thing: toPinRef(about) }) }];
  }
  if (code === "former-name") return [{ sentence: say("site.objection.former-name", nameAdmission(cause)), indices }];
  if (code !== "successor" || !cause) return [];
  const [name, successor, thing] = await Promise.all([
    titleOf(claims, about),
    titleOf(claims, cause),
    findPage(claims, cause),
  ]);
  const sentence = say("site.objection.successor", { author: about.author, name, successor });
  return [{ sentence, indices, ...(thing && { thing: { ...thing, name: successor } }) }];
}

async function readCauses(claims: Claims, { indices }: Objection): Promise<Claim[]> {
  return (await Promise.all(indices.map((index) => claims.at(index)))).filter((cause) => cause !== null);
}

/** Describe a withdrawal, and say so if it names only a release and not the model itself. */
async function describeWithdrawal(claims: Claims, about: Claim, withdrawal: Withdrawal): Promise<Remark> {
  const { author, index, predicate } = withdrawal;
  const work = await findWork(claims, about);
  const ofWork = work.kind === "release:v1" ? [] : await listWithdrawals(claims, work);
  const isOfRelease = !ofWork.some((other) => other.index === index);
  const version =
    about.kind === "release:v1" ? about.predicate.version : await findVersion(claims.apart().logged(), work);
  const values = { author, name: addVersion(nameOf(work), version), ...withdrawalValues(predicate) };
  const ofClaim = isOfRelease ? "site.claims.withdrawn.release" : "site.claims.withdrawn";
  const other = await findOtherForm(claims, work, withdrawal);
  return {
    sentence: other
      ? say("site.objection.same-weights", { ...values, other: await titleOf(claims, other) })
      : say(about.kind === "pin:v1" ? "site.pin.withdrawn" : ofClaim, values),
    indices: [index],
    ...(UNCLEAR_REASONS.includes(predicate.reason) && { meaning: say(`site.withdrawal.${predicate.reason}`) }),
    ...(predicate.description && { explanation: truncate(predicate.description, EXPLANATION_MAX) }),
  };
}

/** Return what a withdrawal names, if it reaches a pin from elsewhere, or reaches a model only from a pin. */
async function findOtherForm(claims: Claims, work: Claim, withdrawal: Withdrawal): Promise<Claim | undefined> {
  if (work.kind !== "model:v1" && work.kind !== "pin:v1") return undefined;
  const causes = await listCauses(claims, identifyWeights(work), work.author);
  const named = causes.filter((cause) => cause.withdrawal.index === withdrawal.index).map((cause) => cause.work);
  const isSameForm = (other: Claim) =>
    work.kind === "pin:v1" ? other.kind === "pin:v1" && nameOf(other) === nameOf(work) : other.kind !== "pin:v1";
  return named.some(isSameForm) ? undefined : named[0];
}

/** Describe why a signature cannot be relied on (VD3). */
function describeDoubt({ code, about, indices }: Objection, causes: readonly Claim[], trustedAs?: string): Sentence {
  const [cause] = causes;
  const [author, index] = [about.author, String(about.index)];
  if (code === "disowned") return say("site.publisher.disowned", { author, index: String(indices[0]) });
  if (code === "source-compromised") return say("site.objection.source-compromised", { author, name: nameOf(about) });
  if (code === "name-compromised" && cause?.kind === "publisher:v1") {
    const start = String(cause.predicate.compromisedFrom);
    return say("site.objection.name-compromised", { ...nameAdmission(cause), start, index });
  }
  const signedAs = about.entry.relayed?.credit.name;
  if (code === "not-credited")
    return say("site.objection.not-credited", { index, signer: signedAs ?? "", name: trustedAs ?? "" });
  const names = { list: causes.map((notice) => notice.author) };
  return signedAs
    ? say("site.objection.admission-compromised", { name: trustedAs ?? signedAs, names })
    : say("site.objection.key-compromised", { author, index, names });
}

function nameAdmission(admission: Claim | undefined): Sentence["values"] {
  return { sponsor: admission?.author ?? "", name: admission?.subjects[0]?.name ?? "" };
}

/** Return the model attestation of a release, and any other attestation as it is. */
async function findWork(claims: Claims, claim: Claim): Promise<Claim> {
  return (claim.kind === "release:v1" && (await pairRelease(claims, claim))?.model) || claim;
}

function nameOf(claim: Claim): string {
  if (claim.kind === "pin:v1") return truncate(namePin(claim));
  const [{ predicate }, [subject]] = [claim, claim.subjects];
  const name = "name" in predicate ? predicate.name : subject?.name;
  return displayName(name, Object.values(subject?.digest ?? {})[0]);
}

/** Return `NAME@VERSION` for a release, and the name for anything else. */
async function titleOf(claims: Claims, claim: Claim): Promise<string> {
  const name = nameOf(await findWork(claims, claim));
  return claim.kind === "release:v1" ? `${name}@${truncate(claim.predicate.version)}` : name;
}

async function findPage(claims: Claims, claim: Claim): Promise<ArtifactRef | undefined> {
  if (claim.kind === "pin:v1") return toPinRef(claim);
  const [work] = filterKinds([await findWork(claims, claim)], "model:v1", "dataset:v1", "training-run:v1");
  return work && toArtifactRef(artifactOf(work));
}
