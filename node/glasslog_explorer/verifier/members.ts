/** Parse an epoch's members from their leaves (specs/protocol/log.md, L1; consensus rules A11 and A15). */

import { equal, toHex } from "./bytes.ts";
import { type LeafOf, readLeafOf } from "./leaves.ts";
import { leafHash, root } from "./merkle.ts";
import { exact, Refusal } from "./refusal.ts";
import { makeValidators, quorumOf, type Validators } from "./validators.ts";

export const MEMBERS_MAX = 4096;
export const VALIDATORS_MAX = 64;
const VALIDATORS_MIN = 4;

export type EpochMember = LeafOf<"membership">;

/** Return the members of an epoch, whose leaves have to be those that `hash`, a membership-hash, commits to. */
export function readMembers(leaves: readonly Uint8Array[], epoch: number, hash: Uint8Array): EpochMember[] {
  if (!equal(root(leaves.map(leafHash)), hash)) {
    throw new Refusal("altered", `the members of epoch ${epoch} are not those that the log commits to`);
  }
  const members = leaves.map((leaf) => readLeafOf("membership", leaf));
  const places = members.flatMap(({ member }) => (member.role === "validator" ? member.jurisdiction : []));
  const keys = members.flatMap((member) => Object.values(member.keys).flatMap((key) => (key ? toHex(key) : [])));
  const holds =
    members.length <= MEMBERS_MAX &&
    members.every(
      (member, at) => member.epoch === exact(epoch) && member.member.name > (members[at - 1]?.member.name ?? ""),
    ) &&
    new Set(keys).size === keys.length &&
    VALIDATORS_MIN <= places.length &&
    places.length <= VALIDATORS_MAX &&
    places.every((place) => places.filter((other) => other !== place).length >= quorumOf(places.length));
  if (!holds) throw new Refusal("unreadable", `the members of epoch ${epoch} are not a valid membership`);
  return members;
}

export function validatorsOf(log: { origin: string; network: string }, members: readonly EpochMember[]): Validators {
  const voting = members.filter(({ member }) => member.role === "validator");
  const raw = voting.map(({ member, keys }) => [member, keys.log, keys.cosign, keys.postQuantum] as const);
  return makeValidators(log.origin, log.network, raw);
}
