/** Parse an epoch's members from their leaves (specs/protocol/log.md, L1; consensus rules A11 and A15; L17). */

import { equal, toHex } from "./bytes.ts";
import { checkNoLoss, labelValidators } from "./independence.ts";
import { type LeafOf, readLeafOf } from "./leaves.ts";
import { leafHash, root } from "./merkle.ts";
import { exact, Refusal } from "./refusal.ts";
import type { Independence } from "./types.ts";
import { makeValidators, type Validators } from "./validators.ts";

export const MEMBERS_MAX = 4096;
export const VALIDATORS_MAX = 64;
const VALIDATORS_MIN = 4;
/** The jurisdiction of a single operator that named none. */
const UNDECLARED = "ZZ";

export type EpochMember = LeafOf<"membership">;

/** Return the members of an epoch, whose leaves have to be those that `hash`, a membership-hash, commits to. */
export function readMembers(leaves: readonly Uint8Array[], epoch: number, hash: Uint8Array): EpochMember[] {
  if (!equal(root(leaves.map(leafHash)), hash)) {
    throw new Refusal("altered", `the members of epoch ${epoch} are not those that the log commits to`);
  }
  const members = leaves.map((leaf) => readLeafOf("membership", leaf));
  const [{ kind, validators }, waived] = [labelMembers(members), isWaived(members)];
  const keys = members.flatMap((member) => Object.values(member.keys).flatMap((key) => (key ? toHex(key) : [])));
  const holds =
    members.length <= MEMBERS_MAX &&
    members.every(
      (member, at) => member.epoch === exact(epoch) && member.member.name > (members[at - 1]?.member.name ?? ""),
    ) &&
    new Set(keys).size === keys.length &&
    members.every(({ waives }) => waives === waived) &&
    (VALIDATORS_MIN <= validators.length || kind === "single-operator") &&
    validators.length <= VALIDATORS_MAX &&
    (waived || kind === "consortium");
  if (!holds) throw new Refusal("unreadable", `the members of epoch ${epoch} are not a valid membership`);
  return members;
}

/** Return the members of the first epoch, who must have the waiver exactly if the genesis leaf says so. */
export function readFounders(genesis: LeafOf<"genesis">, leaves: readonly Uint8Array[]): EpochMember[] {
  const members = readMembers(leaves, 1, genesis.members);
  if (isWaived(members) === genesis.isWaived) return members;
  throw new Refusal("unreadable", "the genesis leaf's version does not match the members' waiver");
}

export function isWaived(members: readonly EpochMember[]): boolean {
  return members[0]?.waives ?? false;
}

export function labelMembers(members: readonly EpochMember[]): Independence {
  return labelValidators(members.map(({ member }) => member).filter(({ role }) => role === "validator"));
}

/** Refuse a reconfiguration that adds the waiver, or makes the validators less independent. */
export function checkIndependenceKept(before: readonly EpochMember[], after: readonly EpochMember[]): void {
  if (isWaived(after) && !isWaived(before)) throw new Refusal("epoch", "a reconfiguration adds the waiver");
  const following = labelMembers(after);
  checkNoLoss(labelMembers(before), following);
  const isUndeclared = following.validators.some(({ jurisdiction }) => jurisdiction === UNDECLARED);
  if (isWaived(before) && following.validators.length > 1 && isUndeclared) {
    throw new Refusal("epoch", "a validator has not declared its jurisdiction");
  }
}

export function validatorsOf(log: { origin: string; network: string }, members: readonly EpochMember[]): Validators {
  const voting = members.filter(({ member }) => member.role === "validator");
  const raw = voting.map(({ member, keys }) => [member, keys.log, keys.cosign, keys.postQuantum] as const);
  return makeValidators(log.origin, log.network, raw);
}
