/** Enforce a trust policy that requires witnesses as well as validators (specs/protocol/witnessing.md, N7 and N8). */

import { concat, fromUtf8, utf8 } from "./bytes.ts";
import { BFT_GROUP, isQuorum, type Policy, readPolicy, verifyLines } from "./policy.ts";
import { Refusal } from "./refusal.ts";
import { readNote, timeOf } from "./signed-note.ts";
import { readValidators, toPlainLines, type Validators } from "./validators.ts";

export const WITNESSED_CHECKPOINT = "witnessed/checkpoint";

/** `witnesses` is the policy without its validators, or null if it requires no witness. */
export interface TrustPolicy {
  validators: Validators;
  witnesses: Policy | null;
}

/** The names of the witnesses whose cosignatures are valid, and the witnesses' time in milliseconds since 1970. */
export interface Cosigned {
  names: string[];
  time: number;
}

/** Split a trust policy into its validators' part and its witnesses' part. */
export function readTrustPolicy(file: string): TrustPolicy {
  const text = toPlainLines(file);
  const policy = readPolicy(text);
  const groups = [...policy.groups];
  const end = groups.findIndex(([name]) => name === BFT_GROUP) + 1;
  if (end === 0 || end === groups.length) return { validators: readValidators(text), witnesses: null };
  const [last, { needed, members }] = groups.at(-1) ?? ["", { needed: 0, members: [BFT_GROUP] }];
  if (last !== policy.quorum || needed !== members.length || needed < 2 || !members.includes(BFT_GROUP)) {
    throw new Refusal("unreadable", "the trust policy's quorum does not require both the validators and witnesses");
  }
  const own = new Set(groups.slice(0, end).flatMap(([name, group]) => [name, ...group.members]));
  const lines = text.split("\n").flatMap((line) => {
    const [word, name = ""] = line.match(/[^ \t]+/g) ?? [];
    if (word === "quorum") return `quorum ${BFT_GROUP}`;
    return (word === "witness" || word === "group") && !own.has(name) ? [] : line;
  });
  const witnesses = new Map([...policy.witnesses].filter(([name]) => !own.has(name)));
  return {
    validators: readValidators(lines.join("\n")),
    witnesses: { logs: [], witnesses, groups: new Map(groups.slice(end)), quorum: policy.quorum },
  };
}

/** Verify that enough witnesses cosigned a checkpoint. Signatures by other keys are ignored. */
export function verifyWitnessed(note: Uint8Array, policy: Policy): Cosigned {
  const verified = verifyLines(readNote(note), [...policy.witnesses.values()]);
  const signed = [...policy.witnesses].flatMap(([name, key]) => {
    const line = verified.get(key);
    return line ? { name, signer: key.name, time: Number(timeOf(line.signature)) * 1000 } : [];
  });
  const isEnough = (since: number) =>
    isQuorum(policy, [BFT_GROUP, ...signed.filter(({ time }) => time >= since).map(({ name }) => name)]);
  const times = signed.map(({ time }) => time).filter(isEnough);
  if (!times.length) throw new Refusal("unwitnessed", "too few of the trust policy's witnesses cosigned");
  return { names: [...new Set(signed.map(({ signer }) => signer))], time: Math.max(...times) };
}

/** Return a witnessed checkpoint with only the validators' signatures, which are checked strictly. */
export function keepValidatorLines(note: Uint8Array, { origin, network }: Validators, policy: Policy): Uint8Array {
  const { text, lines } = readNote(note);
  const witnesses = new Set([...policy.witnesses.values()].map(({ name }) => name));
  const written = (fromUtf8(note) ?? "").slice(text.length + 1).split("\n");
  const kept = lines.flatMap(({ name }, at) =>
    (name === origin || name.split("/").slice(1).join("/") === network) && !witnesses.has(name)
      ? `${written[at]}\n`
      : [],
  );
  if (!kept.length) throw new Refusal("quorum", "no validator signed the witnessed checkpoint");
  return concat(utf8(`${text}\n`), utf8(kept.join("")));
}
