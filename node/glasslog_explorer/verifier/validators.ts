/** Parse the trust policy of an epoch's validators, and verify checkpoints against it (L10; U3). */

import { findCosigningTime, readEarlierEpochs, readPolicy, VALIDATOR_LABEL, verifyLines } from "./policy.ts";
import { exact, Refusal } from "./refusal.ts";
import {
  type Checkpoint,
  COSIGN,
  LOG,
  makeKey,
  POST_QUANTUM,
  readCheckpoint,
  readNote,
  type VerifierKey,
  writeKey,
} from "./signed-note.ts";
import type { Cosigner, Member } from "./types.ts";

export interface Signer {
  member: Member;
  /** In the order of their signature lines. */
  keys: readonly [log: VerifierKey, cosign: VerifierKey, postQuantum: VerifierKey];
}

export interface Validators {
  origin: string;
  network: string;
  signers: Signer[];
  quorum: number;
  /** Their policy, without comments and addresses: equal validators have equal texts. */
  policy: string;
}

/** A checkpoint that a quorum cosigned, with its signed note. */
export interface Head extends Checkpoint {
  note: Uint8Array;
  cosigners: Cosigner[];
}

/** Return the quorum size q = n - f (A15). */
export function quorumOf(validators: number): number {
  return validators - Math.floor((validators - 1) / 3);
}

/** `raw` has each validator's log key and its two cosigning keys, in the order of their names. */
export function makeValidators(
  origin: string,
  network: string,
  raw: readonly (readonly [Member, ...(Uint8Array | null | undefined)[]])[],
): Validators {
  const signers = raw.map(([member, ...keys]): Signer => {
    const key = (name: string, type: number, at: number) => makeKey(name, type, keys[at] ?? new Uint8Array());
    const name = `${member.name}/${network}`;
    return { member, keys: [key(origin, LOG, 0), key(name, COSIGN, 1), key(name, POST_QUANTUM, 2)] };
  });
  const quorum = quorumOf(signers.length);
  const group = ({ member }: Signer) => `${member.name}@${member.jurisdiction}`;
  const lines = [
    ...signers.map(({ keys }) => `log ${writeKey(keys[0])}`),
    ...signers.flatMap((signer) => [
      `witness ${group(signer)}/ed ${writeKey(signer.keys[1])}`,
      `witness ${group(signer)}/pq ${writeKey(signer.keys[2])}`,
    ]),
    ...signers.map((signer) => `group ${group(signer)} any ${group(signer)}/ed ${group(signer)}/pq`),
    `group bft ${quorum === 1 ? "any" : quorum} ${signers.map(group).join(" ")}`,
    "quorum bft\n",
  ];
  return { origin, network, signers, quorum, policy: lines.join("\n") };
}

/** Parse a trust policy's validators. Apart from comments and URLs, it must be as glasslog writes it (N7). */
export function readValidators(file: string): Validators {
  const text = toPlainLines(file);
  const { logs, witnesses, groups } = readPolicy(text);
  const raw = [...groups.keys()].slice(0, -1).map((group, at) => {
    const [, name = "", jurisdiction = ""] = VALIDATOR_LABEL.exec(group) ?? [];
    const keys = [logs[at], witnesses.get(`${group}/ed`), witnesses.get(`${group}/pq`)].map((key) => key?.key);
    return [{ name, role: "validator", jurisdiction }, ...keys] as const;
  });
  const network = [...witnesses.values()][0]?.name.replace(/^[^/]*\//, "") ?? "";
  const validators = makeValidators(logs[0]?.name ?? "", network, raw);
  const lines = text.split("\n").filter((line) => !/^[ \t]*(#|$)/.test(line));
  const bare = lines.map((line) => `${line.replace(/^((?:log|witness [^ \t]+) [^ \t]+) [^ \t]+$/, "$1")}\n`).join("");
  if (bare !== validators.policy || !raw.every(([{ name }], at) => name > (raw[at - 1]?.[0].name ?? ""))) {
    throw new Refusal(
      "unreadable",
      "the trust policy is not a validators-only policy, as `glasslog log policy export` writes it",
    );
  }
  readEarlierValidators(file, validators);
  return validators;
}

/** Remove what editors add to a text file. */
export function toPlainLines(file: string): string {
  return file.replace(/^\ufeff/, "").replaceAll("\r\n", "\n");
}

/** Return the validators of each earlier epoch that a trust policy lists besides the `current` ones (Y18). */
export function readEarlierValidators(
  file: string,
  current: Validators,
): { number: number; finalSize: bigint; validators: Validators }[] {
  return readEarlierEpochs(toPlainLines(file)).map((epoch) => {
    const sorted = epoch.validators.toSorted(([member], [other]) => (member.name < other.name ? -1 : 1));
    return { ...epoch, validators: readValidators(makeValidators(current.origin, current.network, sorted).policy) };
  });
}

/** Describe how many lines of a note are by keys of these validators, and how many by others. None is verified. */
export function countLines(note: Uint8Array, { signers }: Validators): { known: number; unknown: number } {
  const labels = new Set(signers.flatMap(({ keys }) => keys.map((key) => key.label)));
  const { lines } = readNote(note);
  const known = lines.filter((line) => labels.has(line.label)).length;
  return { known, unknown: lines.length - known };
}

/** Verify that a signed checkpoint has the signatures of a quorum of these validators, in order, and no others. */
export function verifyNote(note: Uint8Array, validators: Validators, mayHaveOthers = false): Head {
  const { origin, signers, quorum } = validators;
  const read = readNote(note);
  const checkpoint = readCheckpoint(read.text);
  const keys = signers.flatMap((signer) => signer.keys);
  const verified = verifyLines(read, keys);
  if (checkpoint.origin !== origin) {
    throw new Refusal("other-network", `the checkpoint is of ${checkpoint.origin}, the policy is for ${origin}`);
  }
  const cosigners = signers.flatMap(({ member, keys: [, ...cosigning] }): Cosigner[] => {
    const time = findCosigningTime(read, cosigning);
    return time === null ? [] : [{ ...member, time: Number(time) * 1000 }];
  });
  if (cosigners.length < quorum) {
    const count = `${cosigners.length} of the policy's ${signers.length} validators`;
    const fact = `${count} signed with both Ed25519 and ML-DSA, and ${quorum} are needed`;
    throw new Refusal("quorum", fact);
  }
  if (!signers.some((signer) => verified.has(signer.keys[0]))) {
    throw new Refusal("quorum", "no validator signed the checkpoint in the log's name");
  }
  const inOrder = keys.filter((key) => verified.has(key));
  if (!mayHaveOthers && read.lines.some((line, at) => line.label !== inOrder[at]?.label)) {
    throw new Refusal("unreadable", "a signature on the checkpoint is by an unknown key, repeated, or out of order");
  }
  return { ...checkpoint, size: exact(checkpoint.size), note, cosigners };
}
