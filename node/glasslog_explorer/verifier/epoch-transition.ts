/** Verify epoch transition proofs, which link one epoch's validators to the next (U5). */

import { equal } from "./bytes.ts";
import { Fields } from "./fields.ts";
import { checkNoLoss, labelSigners } from "./independence.ts";
import { LEAF_BYTES_MAX, readLeafOf } from "./leaves.ts";
import { MEMBERS_MAX, readMembers, validatorsOf } from "./members.ts";
import { isIncluded, leafHash } from "./merkle.ts";
import { Refusal } from "./refusal.ts";
import { NOTE_BYTES_MAX } from "./signed-note.ts";
import { type Head, readValidators, type Validators, verifyNote } from "./validators.ts";

export const HANDOVER_BYTES_MAX = 2 * NOTE_BYTES_MAX + MEMBERS_MAX * 2048;

/** `closing` is empty where a repair ended the epoch, and too few of its validators had kept their state (Y11). */
export interface EpochTransition {
  closing: Uint8Array;
  opening: Uint8Array;
  ending: Uint8Array;
  path: Uint8Array[];
  members: Uint8Array[];
}

export function readTransition(data: Uint8Array): EpochTransition {
  return Fields.of(data, "an epoch transition proof", HANDOVER_BYTES_MAX, "glasslog/handover/v1").all((fields) => ({
    closing: fields.bytes("closing note", NOTE_BYTES_MAX),
    opening: fields.bytes("opening note", NOTE_BYTES_MAX),
    ending: fields.bytes("end", LEAF_BYTES_MAX),
    path: fields.path(),
    members: fields.list("members", MEMBERS_MAX, (list) => list.bytes("leaf", LEAF_BYTES_MAX)),
  }));
}

/** Return the checkpoint at which these validators ended their epoch, and the next epoch's validators. */
export function follow(
  given: EpochTransition,
  before: Validators,
): { closing: Head; epoch: number; validators: Validators } {
  const ending = readLeafOf("ending", given.ending);
  if (!given.closing.length) {
    throw new Refusal("epoch", `a repair ended epoch ${ending.epoch}, and its validators did not sign the transition`);
  }
  const closing = verifyNote(given.closing, before);
  if (!isIncluded(closing.size - 1, closing.size, leafHash(given.ending), given.path, closing.root)) {
    throw new Refusal(
      "altered",
      "the epoch transition proof's end of height is not the last leaf under its checkpoint",
    );
  }
  const epoch = ending.epoch + 1;
  const validators = validatorsOf(before, readMembers(given.members, epoch, ending.members));
  checkNoLoss(labelSigners(before), labelSigners(validators));
  const opening = verifyNote(given.opening, validators);
  if (opening.size !== closing.size || !equal(opening.root, closing.root)) {
    throw new Refusal(
      "epoch",
      `the validators of epoch ${epoch} signed another checkpoint than the one in the epoch transition proof`,
    );
  }
  return { closing, epoch, validators };
}

/** Return the policy of the next epoch, its number, and the size and root of the log at which it begins. */
export function followHandOver(
  handOver: Uint8Array,
  policy: string,
): { policy: string; epoch: number; size: number; root: Uint8Array } {
  const { closing, epoch, validators } = follow(readTransition(handOver), readValidators(policy));
  return { policy: validators.policy, epoch, size: closing.size, root: closing.root };
}
