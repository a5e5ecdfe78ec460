/**
 * Parse and evaluate a general C2SP tlog-policy, which says whose signatures a checkpoint needs (L10).
 */

import { toHex, utf8 } from "./bytes.ts";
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
  type VerifierKey,
  verifySignatureLine,
} from "./signed-note.ts";

const POLICY_BYTES_MAX = 1 << 20;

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
  return policy.quorum ? policy : refuse("it names no quorum");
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

/** Check a checkpoint as C2SP says: one of the policy's logs signed it, and its quorum cosigned. */
export function satisfy(note: SignedNote, policy: Policy): void {
  const { origin } = readCheckpoint(note.text);
  const verified = verifyLines(note, [...policy.logs, ...policy.witnesses.values()]);
  const signed = new Set(["none"]);
  for (const [name, key] of policy.witnesses) if (verified.has(key)) signed.add(name);
  for (const [name, { needed, members }] of policy.groups) {
    if (members.filter((member) => signed.has(member)).length >= needed) signed.add(name);
  }
  if (!policy.logs.some((key) => key.name === origin)) {
    throw new Refusal("other-network", `the policy is not for the log ${origin}`);
  }
  if (!policy.logs.some((key) => key.name === origin && verified.has(key)) || !signed.has(policy.quorum)) {
    throw new Refusal("quorum", "too few of the trust policy's signers signed the checkpoint");
  }
}
