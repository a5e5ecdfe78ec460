/**
 * Parse and evaluate a general C2SP tlog-policy, which says whose signatures a checkpoint needs (L10).
 */

import { fromBase64, toHex, utf8 } from "./bytes.ts";
import { Refusal } from "./refusal.ts";
import {
  COSIGN,
  hasControl,
  LOG,
  POST_QUANTUM,
  readCheckpoint,
  readKey,
  type SignatureLine,
  type SignedNote,
  timeOf,
  type VerifierKey,
  verifySignatureLine,
} from "./signed-note.ts";
import type { Member } from "./types.ts";

const POLICY_BYTES_MAX = 1 << 20;
export const BFT_GROUP = "bft";
const EARLIER_KEYWORD = "#glasslog-earlier-epoch";
/** A validator's name and jurisdiction, as its group is named. */
export const VALIDATOR_LABEL = /^([a-z0-9](?:[a-z0-9.-]*[a-z0-9])?)@([A-Z]{2,8})$/;

/** An ended epoch, whose validators are trusted for the checkpoints of offline proofs up to its final size (Y18). */
export interface EarlierEpoch {
  number: number;
  finalSize: bigint;
  /** Each validator, with its log key and its two cosigning keys. */
  validators: (readonly [Member, ...Uint8Array[]])[];
}

/** A group's members are witnesses and earlier groups. `quorum` is the name of either, or "none". */
export interface Policy {
  logs: VerifierKey[];
  witnesses: Map<string, VerifierKey>;
  groups: Map<string, { needed: number; members: string[] }>;
  quorum: string;
}

export function readPolicy(text: string): Policy {
  if (utf8(text).length > POLICY_BYTES_MAX || hasControl(text, "\t\n") || !text.endsWith("\n")) {
    refuse("it is too long, truncated, or not text");
  }
  const policy: Policy = { logs: [], witnesses: new Map(), groups: new Map(), quorum: "" };
  const used = new Set<string>();
  const once = (what: string) => (used.has(what) ? refuse(`${what.slice(0, 80)} stands twice`) : used.add(what));
  const known = (name: string) => used.has(`the name ${name}`) || refuse(`no earlier line defines ${name}`);
  const define = (name: string) =>
    name === "none" ? refuse("'none' cannot be used as a name") : once(`the name ${name}`);
  const take = (written: string, type: number) => {
    const key = readKey(written);
    if (key.type !== type && key.type !== POST_QUANTUM) refuse(`the key of ${key.name} is of another type`);
    for (const what of [key.label, toHex(key.key)]) once(`the key ${what}`);
    return key;
  };
  for (const line of text.split("\n")) {
    const [word = "#", first = "", ...rest] = line.match(/[^ \t]+/g) ?? [];
    const [second = "", ...members] = rest;
    if (word === "log" && rest.length <= 1) policy.logs.push(take(first, LOG));
    else if (word === "witness" && rest.length <= 2 && define(first)) policy.witnesses.set(first, take(second, COSIGN));
    else if (word === "group" && members.every((name) => known(name) && once(`the member ${name}`)) && define(first)) {
      policy.groups.set(first, { needed: readThreshold(second, members.length), members });
    } else if (word === "quorum" && !rest.length && once("a quorum") && (first === "none" || known(first))) {
      policy.quorum = first;
    } else if (!word.startsWith("#")) refuse("a line is not a log, witness, group or quorum line");
  }
  readEarlierEpochs(text);
  return policy.quorum ? policy : refuse("it names no quorum");
}

/** Parse the earlier epochs that a trust policy lists, oldest first. Other programs read these lines as comments. */
export function readEarlierEpochs(text: string): EarlierEpoch[] {
  const epochs: EarlierEpoch[] = [];
  for (const line of text.split("\n")) {
    const [word, epoch = "", size = "", label = "", ...encoded] = line.match(/[^ \t]+/g) ?? [];
    if (word !== EARLIER_KEYWORD) continue;
    const [, name, jurisdiction] = VALIDATOR_LABEL.exec(label) ?? [];
    const keys = encoded.map((key) => fromBase64(key) ?? refuse("an earlier epoch's key is not base64"));
    if (!name || !jurisdiction || keys.length !== 3 || !/^[1-9]\d{0,5} [1-9]\d{0,18}$/.test(`${epoch} ${size}`)) {
      refuse("a line is not an epoch, its final size, a validator and three keys");
    }
    const [number, finalSize, last] = [Number(epoch), BigInt(size), epochs.at(-1)];
    if (last?.number !== number || last.finalSize !== finalSize) {
      if (last && (number <= last.number || finalSize <= last.finalSize)) refuse("the earlier epochs do not increase");
      epochs.push({ number, finalSize, validators: [] });
    }
    epochs.at(-1)?.validators.push([{ name, role: "validator", jurisdiction }, ...keys]);
  }
  return epochs;
}

function readThreshold(word: string, count: number): number {
  const needed = word === "any" ? 1 : word === "all" ? count : /^[1-9][0-9]{0,5}$/.test(word) ? Number(word) : 0;
  return needed >= 1 && needed <= count ? needed : refuse(`a group asks for ${word} of ${count}`);
}

function refuse(fault: string): never {
  throw new Refusal("unreadable", `not a policy: ${fault}`);
}

/** Return a checkpoint's signatures by these keys. Each must verify; signatures by other keys are ignored. */
export function verifyLines(note: SignedNote, keys: readonly VerifierKey[]): Map<VerifierKey, SignatureLine> {
  const known = new Map(keys.map((key) => [key.label, key]));
  const verified = new Map<VerifierKey, SignatureLine>();
  for (const line of note.lines) {
    const key = known.get(line.label);
    if (key === undefined) continue;
    if (!verifySignatureLine(key, note.text, line.signature)) {
      throw new Refusal("signature", `the checkpoint's signature by the key ${key.label} is invalid`);
    }
    verified.set(key, line);
  }
  return verified;
}

/**
 * Return the latest time with which each of a validator's cosigning keys has a line, or null. Nothing is verified.
 * The times must be equal, or whoever can forge one kind of signature could redate a genuine checkpoint.
 */
export function findCosigningTime(note: SignedNote, keys: readonly VerifierKey[]): bigint | null {
  const times = keys.map(({ label }) =>
    note.lines.filter((line) => line.label === label).map((line) => timeOf(line.signature)),
  );
  const shared = times.flat().filter((time) => times.every((ofKey) => ofKey.includes(time)));
  return shared.find((time) => shared.every((other) => other <= time)) ?? null;
}

/** Return the names of the cosigning keys of each validator that lacks one of its two cosignatures (VF1). */
function listIncomplete(note: SignedNote, { groups, witnesses }: Policy): string[] {
  return (groups.get(BFT_GROUP)?.members ?? []).flatMap((label) => {
    const names = [`${label}/ed`, `${label}/pq`];
    const keys = names.flatMap((name) => witnesses.get(name) ?? []);
    return keys.length === names.length && findCosigningTime(note, keys) === null ? names : [];
  });
}

/** Return whether these witnesses and groups, taken as satisfied, satisfy the policy's quorum. */
export function isQuorum({ groups, quorum }: Policy, names: readonly string[]): boolean {
  const signed = new Set(["none", ...names]);
  for (const [name, { needed, members }] of groups) {
    if (members.filter((member) => signed.has(member)).length >= needed) signed.add(name);
  }
  return signed.has(quorum);
}

/**
 * Check a checkpoint as C2SP says: one of the policy's logs signed it, and its quorum cosigned.
 * Unlike a witness, a validator counts only with both of its cosignatures.
 */
export function satisfy(note: SignedNote, policy: Policy): void {
  const { origin } = readCheckpoint(note.text);
  const verified = verifyLines(note, [...policy.logs, ...policy.witnesses.values()]);
  const incomplete = listIncomplete(note, policy);
  const signed = [...policy.witnesses]
    .filter(([name, key]) => verified.has(key) && !incomplete.includes(name))
    .map(([name]) => name);
  if (!policy.logs.some((key) => key.name === origin)) {
    throw new Refusal("other-network", `the policy is not for the log ${origin}`);
  }
  if (!policy.logs.some((key) => key.name === origin && verified.has(key)) || !isQuorum(policy, signed)) {
    throw new Refusal("quorum", "too few of the trust policy's signers signed the checkpoint");
  }
}
