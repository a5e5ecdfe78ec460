/**
 * Decide the state and the name of a model, pin or dataset (AN1, AN3), as `model_state.py` does.
 *
 * An answer begins with them, and every other place that names a work shows the same. They need none of the answer's
 * other rows, so a list can afford them.
 */

import type { Finder, WithheldEntry } from "../search/types.ts";
import { say } from "../sentences.ts";
import type { State } from "./answer/rows.ts";
import { formatTitle } from "./answer/work-names.ts";
import { type Artifact, asShown, authorOf, toArtifactRef } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { findRequested } from "./attribution.ts";
import { weightsOf } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeClaims, mayHideEarlierClaim } from "./competing.ts";
import { checkAge } from "./copy-age.ts";
import type { LoggedWork } from "./declared-bases.ts";
import { type Lineage, trace } from "./lineage.ts";
import { type LoggedPin, namePin, toPinRef } from "./logged-pins.ts";
import { TYPE_PREFIX } from "./predicate-parser.ts";
import { toAuthor, toTrustedAs } from "./publishers.ts";
import { findShownWork, type WeighedResults, weighAllResults } from "./result-weighing.ts";
import { describePinStatus, listAllObjections, selectCertain } from "./status.ts";
import type { Remark, Warning, WorkState } from "./types.ts";

/** A reference to a work. Without an author, it means the first claim on the digest, as `model assess` does. */
export type Target = Pick<ArtifactRef, "kind" | "digest"> & Partial<ArtifactRef>;

/** A state with the doubts that decided it. */
interface Examined extends WorkState {
  /** The withheld entries on which it may depend. */
  withheld: WithheldEntry[];
  /** A limit, or a gap in the search index, left something unread that could flag the work. */
  isPartlyRead: boolean;
}

/** One author's claim on a model or dataset, with all that decides its state. */
export interface ExaminedClaim extends Examined {
  work: LoggedWork;
  lineage: Lineage;
  /** All its flags besides `contested` (Q17), and all its notes. A status has only the first ones. */
  all: { flags: Warning[]; notes: Remark[] };
}

export interface ExaminedPin extends Examined {
  /** The first claim on the pinned weights; null if the pin has no digest of them. */
  weights: ExaminedClaim | null;
}

/** From the state that overrides all others to the one that overrides none. */
const PRECEDENCE: readonly State[] = ["withdrawn", "flagged", "unknown", "not-flagged"];

/** Return the state and the name of a model, pin or dataset. A run has neither. */
export async function describeState(finder: Finder, target: Target): Promise<WorkState> {
  if (target.kind === "run") throw new Error("a run has no state");
  const claims = new Claims(finder);
  const [pin] = await Promise.all([target.pinned && claims.at(target.pinned.index), claims.cover()]);
  if (pin?.kind === "pin:v1") return examinePin(claims, pin);

  const requested = target.author ?? undefined;
  const author = await toAuthor(finder, requested);
  const root = await findRequested(claims, target.kind, target.address ?? target.digest, author);
  // An author who only dated or tested the weights has no claim of its own.
  if (author !== undefined && authorOf(asShown(root)) === null)
    return describeState(finder, { ...target, author: null });
  return examineClaim(claims, { ...root, called: target.name }, requested);
}

/** Examine the claim that `findRequested` found in `claims`. `requested` is the reader's name for its author. */
export async function examineClaim(claims: Claims, root: Artifact, requested?: string): Promise<ExaminedClaim> {
  const author = authorOf(asShown(root));
  const flagging = claims.within();
  const [{ competing, mayBeContested }, { lineage, all }, work] = await Promise.all([
    findRivals(claims, root, author),
    findObjections(flagging, root, toTrustedAs(requested, author)),
    findShownWork(claims.within(), root),
    root.kind === "model" && meetWithheldResults(claims, root),
  ]);

  const isUnclaimed = work.author === undefined;
  const isPartlyRead = flagging.mayHideFlags || mayBeContested;
  const states: State[] = all.flags.map(({ kind }) => (kind === "withdrawn" ? "withdrawn" : "flagged"));
  if (competing.isContested) states.push("flagged");
  // Nobody has declared a lineage for an unclaimed model, so nothing of it was checked.
  if (isPartlyRead || isUnclaimed) states.push("unknown");

  return {
    thing: toArtifactRef({ ...asShown(root), called: work.name }),
    ...decideState(claims, states),
    name: formatTitle(work.name, work.version),
    version: work.version,
    competing,
    ...selectCertain(claims, all.flags, all.notes),
    isUnclaimed,
    isCut: claims.isCut,
    work,
    lineage,
    all,
    isPartlyRead,
  };
}

/** A pin claims nothing, so it has the state of its weights, unless the verdict has more against the pin. */
export async function examinePin(claims: Claims, pin: LoggedPin): Promise<ExaminedPin> {
  const ofPin = claims.within();
  const [status, weights] = await Promise.all([
    describePinStatus(ofPin, claims.log, pin),
    examinePinnedWeights(claims.apart(), pin),
  ]);

  const states: State[] = [weights?.state ?? "unknown"];
  for (const { kind, level } of status.warnings) {
    if (kind === "pin-withdrawn") states.push("withdrawn");
    else if (level !== "note") states.push("flagged");
  }
  const isPartlyRead = ofPin.mayHideFlags || (weights?.isPartlyRead ?? false);
  if (isPartlyRead) states.push("unknown");

  const name = say("site.claims.text", { text: namePin(pin) });
  return { ...status, thing: toPinRef(pin), ...decideState(claims, states), name, weights, isPartlyRead };
}

/** Return the state that overrides the others. */
export function chooseState(states: readonly State[]): State {
  return PRECEDENCE.find((state) => states.includes(state)) ?? "not-flagged";
}

/** Weigh all results about a model, also those that cannot flag it. A page's look-ups do that only once. */
export function weighModel(claims: Claims, root: Artifact): Promise<WeighedResults> {
  return claims.once(root, "results", async (view) => weighAllResults(view, await findShownWork(view, root)));
}

/**
 * Let the look-ups meet the stubs on which any result depends, as `model assess` does (WH5).
 * Weighing a matching replay reads its run, so a list does that only in a log that withholds something.
 */
async function meetWithheldResults(claims: Claims, root: Artifact): Promise<void> {
  const notices = await claims.find({ by: "type", type: `${TYPE_PREFIX}withholding:v1` }, { most: 1 });
  if (notices.entries.length > 0) await weighModel(claims, root);
}

/** Combine what was found with the doubts about this copy of the log. A doubt removes no flag. */
function decideState(claims: Claims, found: readonly State[]): Pick<Examined, "state" | "withheld"> {
  const { withheld } = claims;
  // A withheld entry may be what lifts a flag, such as a suspended publisher's new admission (WH5).
  if (claims.mayLiftFlags) return { state: "unknown", withheld };
  const isInDoubt = withheld.length > 0 || checkAge(claims.log) !== null;
  return { state: chooseState(isInDoubt ? [...found, "unknown"] : found), withheld };
}

async function findRivals(claims: Claims, root: Artifact, author: string | null) {
  // The caller's other look-ups run meanwhile, and their limits say nothing about earlier claims.
  const wasCut = claims.isCut;
  const view = claims.within();
  const competing = await describeClaims(view, root, author ?? undefined);
  const isCut = wasCut || view.isCut;
  return { competing, mayBeContested: isCut && root.kind === "model" && (await mayHideEarlierClaim(view, root)) };
}

async function findObjections(claims: Claims, root: Artifact, trustedAs: string | undefined) {
  const lineage = await trace(claims, root);
  return { lineage, all: await listAllObjections(claims, claims.log, lineage, trustedAs) };
}

async function examinePinnedWeights(claims: Claims, pin: LoggedPin): Promise<ExaminedClaim | null> {
  const digest = weightsOf(pin);
  if (digest === null) return null;
  claims.rememberFiles(pin);
  const root = await findRequested(claims, "model", digest);
  return examineClaim(claims, { ...root, called: namePin(pin) });
}
