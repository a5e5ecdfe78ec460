/** Establish trust: from a trust policy to a checkpoint's validators, and between two checkpoints (U3 to U5). */

import { equal, toHex } from "./bytes.ts";
import { type EpochTransition, follow } from "./epoch-transition.ts";
import type { Epoch, Epochs } from "./epochs.ts";
import { about, asRefusal, attempt, Refusal } from "./refusal.ts";
import { type Checkpoint, readCheckpoint, readNote } from "./signed-note.ts";
import type { Tree } from "./tree.ts";
import { countLines, type Head, type Validators, verifyNote } from "./validators.ts";

/** The most epoch transitions between a trust policy and a checkpoint. */
const HAND_OVERS_MAX = 256;
export const CHECKPOINT = "checkpoint";

/** A copy's unverified claims. Nothing in it is trusted before `trust` has returned. */
export interface UnverifiedCopy {
  note: Uint8Array;
  tree: Tree;
  epochs: Epochs;
}

interface SignedCheckpoint {
  head: Head;
  validators: Validators;
}

/** Return the checkpoint if a quorum of `given` signed it, or of the validators that transition proofs lead to from them. */
export async function trust(
  served: UnverifiedCopy,
  given: Validators,
  genesis?: Uint8Array,
): Promise<SignedCheckpoint> {
  const direct = attempt(() => about(CHECKPOINT, () => verifyNote(served.note, given)));
  if (!(direct instanceof Refusal)) return { head: direct, validators: given };
  const lines = countLines(served.note, given);
  const hasChanged = direct.reason === "quorum" || (direct.reason === "unreadable" && lines.unknown);
  if (!hasChanged) throw direct;
  // Data that no trusted key signed cannot contradict anything.
  const unsigned = (error: unknown) =>
    Promise.reject(["unreachable", "other-network"].includes(asRefusal(error).reason) ? error : direct);
  if (lines.unknown) await checkGenesis(served, given, genesis).catch(unsigned);
  const newest = await served.epochs.newest().catch(unsigned);
  const followed = await followTo(served, given, newest);
  if (followed !== null) return followed;
  const own = await verifyOwnEpoch(served).catch(unsigned);
  if (own.epoch.validators.policy === given.policy) throw direct;
  if (newest === 1 && genesis === undefined && !lines.known) {
    throw new Refusal("other-network", "the policy knows none of the keys that signed the checkpoint", CHECKPOINT);
  }
  const fact = `validators of epoch ${own.epoch.number} signed, but no epoch transition proof links them to the trust policy`;
  throw new Refusal("epoch", fact, CHECKPOINT);
}

/** Follow the transition proofs from the last one that `given` signed. Null if there is none, or one is missing. */
async function followTo(
  { note, tree, epochs }: UnverifiedCopy,
  given: Validators,
  newest: number,
): Promise<SignedCheckpoint | null> {
  const way: (EpochTransition & { file: string })[] = [];
  const isOfGiven = ({ closing }: EpochTransition) => {
    const evaluated = attempt(() => countLines(closing, given).unknown || verifyNote(closing, given));
    return evaluated instanceof Refusal ? evaluated.reason === "signature" : typeof evaluated !== "number";
  };
  while (way[0] === undefined || !isOfGiven(way[0])) {
    if (way.length === HAND_OVERS_MAX) throw new Refusal("limit", `the policy is over ${HAND_OVERS_MAX} epochs old`);
    const handOver = newest - way.length > 1 ? await epochs.handOver(newest - way.length - 1) : null;
    if (handOver === null || !handOver.closing.length) return null;
    way.unshift(handOver);
  }
  const closings: Head[] = [];
  let [before, validators] = [given, given];
  for (const handOver of way) {
    const next = about(handOver.file, () => follow(handOver, validators));
    if (next.epoch !== newest - way.length + closings.length + 1 || next.closing.size > tree.size) return null;
    [before, validators] = [validators, next.validators];
    closings.push(next.closing);
  }
  const signing = closings.at(-1)?.size === tree.size ? [validators, before] : [validators];
  const signed = about(CHECKPOINT, () => verifyWithAny(note, signing));
  for (const closing of closings) if (!(await tree.beginsWith(closing))) throw fork(closing, signed.head);
  return signed;
}

/** Return the checkpoint as verified by the first of these validator sets that accepts it. */
function verifyWithAny(note: Uint8Array, sets: readonly Validators[]): SignedCheckpoint {
  const refusals: Refusal[] = [];
  for (const validators of sets) {
    const head = attempt(() => verifyNote(note, validators));
    if (!(head instanceof Refusal)) return { head, validators };
    refusals.push(head);
  }
  throw refusals.find((refusal) => refusal.reason === "signature") ?? refusals[0];
}

/** Return the log's epoch whose validators signed its checkpoint (AUDIT-15). `known` is not verified again. */
export async function verifyOwnEpoch(
  { note, tree, epochs }: UnverifiedCopy,
  known?: SignedCheckpoint,
): Promise<{ head: Head; epoch: Epoch }> {
  const newest = await epochs.get(await epochs.newest());
  if (known?.validators.policy === newest.validators.policy) return { head: known.head, epoch: newest };
  const ended = newest.begins === tree.size ? await epochs.get(newest.number - 1) : newest;
  const { head, validators } = about(CHECKPOINT, () =>
    verifyWithAny(note, [...new Set([newest.validators, ended.validators])]),
  );
  return { head, epoch: validators === newest.validators ? newest : ended };
}

/** Check that leaf 0 is the genesis of the policy's log, and the expected one. Return its hash. */
export async function checkGenesis(
  { epochs }: UnverifiedCopy,
  given: Validators,
  named?: Uint8Array,
): Promise<Uint8Array> {
  const [{ origin, network, hash }] = await Promise.all([epochs.genesis(), epochs.newest()]);
  if (origin !== given.origin || network !== given.network) {
    const fact = `the copy is of ${origin} in ${network}, the policy is for ${given.origin} in ${given.network}`;
    throw new Refusal("other-network", fact);
  }
  if (named !== undefined && !equal(hash, named)) {
    throw new Refusal(
      "other-network",
      `the copy belongs to a network with the genesis hash ${toHex(hash).slice(0, 16)}`,
    );
  }
  return hash;
}

/** Return another checkpoint, no larger than this log, if `trusted` or the log's validators of that time signed it. */
export async function verifyEarlier(
  { epochs }: UnverifiedCopy,
  note: Uint8Array,
  trusted: Validators[],
): Promise<Head> {
  const direct = attempt(() => verifyWithAny(note, trusted).head);
  if (!(direct instanceof Refusal)) return direct;
  const { size } = readCheckpoint(readNote(note).text);
  const sets = [...(size ? await epochs.signing(size) : []).map((epoch) => epoch.validators), ...trusted];
  if (direct.reason !== "other-network" && sets.every((validators) => !countLines(note, validators).known)) {
    throw new Refusal("other-network", "none of the keys that signed the other checkpoint is known to this log");
  }
  return verifyWithAny(note, sets).head;
}

/** Return a previously seen checkpoint. Throw if the copy is of another log, or has fewer leaves. */
export function checkNotOlder({ note, tree }: UnverifiedCopy, origin: string, seen: Uint8Array): Checkpoint {
  const earlier = readCheckpoint(readNote(seen).text);
  if (earlier.origin !== origin) {
    throw new Refusal("other-network", `what was seen before is a checkpoint of ${earlier.origin}`);
  }
  if (earlier.size <= tree.size) return earlier;
  const fact = `the copy has ${tree.size} leaves, and ${earlier.size} were seen before`;
  throw new Refusal("older", fact, CHECKPOINT, [seen, note]);
}

/** Check that a trusted copy extends a checkpoint that the reader verified earlier. */
export async function checkSeen(
  served: UnverifiedCopy,
  head: Head,
  seen: Uint8Array,
  trusted: Validators[],
): Promise<void> {
  const earlier = checkNotOlder(served, head.origin, seen);
  if (await served.tree.beginsWith(earlier)) return;
  const evaluated = await verifyEarlier(served, seen, trusted).catch(asRefusal);
  if (!(evaluated instanceof Refusal)) throw fork(evaluated, head);
  if (evaluated.file !== undefined) throw evaluated; // of the copy, not of the note
  const fact = "the copy does not extend the checkpoint seen before, and its validators did not sign that checkpoint";
  throw new Refusal(evaluated.reason === "other-network" ? "other-network" : "epoch", fact, CHECKPOINT);
}

/** Both checkpoints must be verified, and the larger tree must have a different root at the smaller size. */
export function fork(known: Head, other: Head): Refusal {
  const fact = `the log forked: quorums signed inconsistent checkpoints of ${known.size} and ${other.size} leaves`;
  return new Refusal("fork", fact, CHECKPOINT, [known.note, other.note]);
}
