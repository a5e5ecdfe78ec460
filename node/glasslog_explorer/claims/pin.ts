/** Assemble the content of a pinned model's page: its status, the other observations, and related entries (pins.md). */

import type { Finder } from "../search/types.ts";
import type { Log } from "../verifier/log.ts";
import { writePinAnswer } from "./answer/model-answer.ts";
import { type LimitedAnswer, writeWithinLimits } from "./answer/rows.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { type Claim, flatMapAsync, inLogOrder, prioritize } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeClaims } from "./competing.ts";
import {
  comparePins,
  hasAllFiles,
  keepNewest,
  type LoggedPin,
  listObservations,
  listPinsOfSource,
  listPinsOfWeights,
  rootOf,
  sourceKey,
} from "./logged-pins.ts";
import { listFinalRefusals } from "./release-status.ts";
import type { WorkState } from "./types.ts";
import { listOwnUnreadable } from "./unreadable-withdrawals.ts";
import { chooseState, examinePin } from "./work-state.ts";

/** How a pin of the same commit relates to the one that is shown. `other`: it lists another selection of files. */
export interface Observation {
  pin: LoggedPin;
  state: "same" | "different" | "other" | "withdrawn" | "doubted";
}

export interface PinPage extends LimitedAnswer {
  pin: LoggedPin;
  status: WorkState;
  /** The pin itself, and then the other pins of its commit, in log order. */
  observations: Observation[];
  /** The pins of other commits of the source, and of the same weights from other sources. */
  related: LoggedPin[];
  /** The authors' claims on the same weights. A pin does not compete with them (PN1). */
  claimed: ArtifactRef[];
}

/** Describe the pin at a log index; null if that entry is not a readable pin. */
export async function describePin(finder: Finder, log: Log, index: number): Promise<PinPage | null> {
  const claims = new Claims(finder);
  const [pin] = await Promise.all([claims.at(index), claims.cover()]);
  if (pin?.kind !== "pin:v1") return null;
  const [root, pinners, further] = [rootOf(pin), { also: pin.author }, claims.apart()];
  const others = await listObservations(claims, pin);
  const [status, observations, ofSource, ofWeights, competing] = await Promise.all([
    examinePin(claims, pin),
    flatMapAsync([pin, ...others], async (other) => [{ pin: other, state: await compare(claims, log, pin, other) }]),
    listPinsOfSource(further, pin.predicate.source, pinners),
    listPinsOfWeights(further, root, pinners),
    root && describeClaims(further, { kind: "model", digest: root }),
  ]);
  const isShown = ({ index }: Claim) => observations.some((observation) => observation.pin.index === index);
  const related = await further.effective(inLogOrder([...ofSource, ...ofWeights]).filter((other) => !isShown(other)));
  const examined = { ...status, isCut: claims.isCut };
  return {
    pin,
    status: examined,
    ...(await writeWithinLimits((room) => writePinAnswer(claims, examined, room))),
    observations,
    related: keepNewest(related, (other) => `${sourceKey(other)} ${other.predicate.commit} ${other.author}`),
    claimed: competing?.claims.map(({ thing }) => thing) ?? [],
  };
}

async function compare(claims: Claims, log: Log, pin: LoggedPin, other: LoggedPin): Promise<Observation["state"]> {
  const refusals = await listFinalRefusals(claims, log, other);
  if (refusals.length) return refusals.some(({ code }) => code === "withdrawn") ? "withdrawn" : "doubted";
  if ((await listOwnUnreadable(claims, other)).length) return "doubted";
  if (other === pin || hasAllFiles(other.predicate, pin.predicate)) return "same";
  return comparePins(pin.predicate, other.predicate)?.length ? "different" : "other";
}

/**
 * Return the newest pin of a pin's commit by each member and by its own pinner.
 * One row stands for them all, so it shows the pin against which the log has most, with the flags of every one.
 */
export async function describeCommit(
  finder: Finder,
  pin: LoggedPin,
): Promise<{ pins: LoggedPin[]; status: WorkState }> {
  const claims = new Claims(finder);
  const [others] = await Promise.all([listObservations(claims, pin), claims.cover()]);
  // A publisher's row is listed apart, and must not borrow the members' names.
  const all = pin.entry.relayed ? others.filter(({ author }) => author === pin.author) : others;
  const counted = await claims.effective([pin, ...all]);
  const pins = keepNewest(counted.length ? counted : [pin], ({ author }) => author).reverse();

  const examined = await Promise.all(pins.map((each) => examinePin(claims, each)));
  const worst = chooseState(examined.map(({ state }) => state));
  const [shown] = prioritize(
    examined,
    ({ state }) => state === worst,
    ({ thing }) => thing.pinned?.by === pin.author,
  );
  if (!shown) throw new Error("a commit has at least the pin that it was found by");
  const warnings = examined.flatMap((each) => each.warnings);
  return { pins, status: { ...shown, warnings, isCut: claims.isCut } };
}
