/**
 * Verify a proof bundle offline: its parts against each other, its checkpoint against a trust policy (L11, L13; U6).
 */

import { type Bundle, type DateProof, type ProvedLeaf, readBundle, readPublisherBundle } from "./bundle.ts";
import { equal, sha256 } from "./bytes.ts";
import { readVote } from "./clock-rule.ts";
import { hasNewerRules, readEntry, readHeader, verifyHeader } from "./header.ts";
import { labelSigners } from "./independence.ts";
import { readLeafOf } from "./leaves.ts";
import { type EpochMember, labelMembers, readMembers, validatorsOf } from "./members.ts";
import { isIncluded, leafHash } from "./merkle.ts";
import { type Opened, type Opening, open, openAsPublisher, readCommitment, readOpenings } from "./openings.ts";
import {
  ADMISSION_TYPE,
  asAuthor,
  checkPublisherType,
  ENVELOPE_TYPE,
  KEY_SET_TYPE,
  Registry,
  reject,
  verifyPublisherEntry,
} from "./publishers.ts";
import { attempt, exact, Refusal } from "./refusal.ts";
import { readCheckpoint, readNote } from "./signed-note.ts";
import type { Cosigner, Credit, Entry, EntryDate, Independence, Member, Trust } from "./types.ts";
import {
  countLines,
  type Head,
  readEarlierValidators,
  readValidators,
  type Validators,
  verifyNote,
} from "./validators.ts";

/** A verified bundle. It does not prove that the attestation is true, or that it was not withdrawn later (U9). */
export interface Verified extends Entry {
  origin: string;
  network: string;
  genesis: Uint8Array;
  /** The bundle's checkpoint. Pass `note` to `Log.open` as `seen` to verify that a log extends it. */
  size: number;
  root: Uint8Array;
  note: Uint8Array;
  cosigners: Cosigner[];
  quorum: number;
  validators: Member[];
  /** Set if those validators are an earlier epoch of the trust policy, whose retired keys may have leaked (Y18). */
  earlierEpoch: number | null;
  /** The entry's number among its author's, and that of its block. */
  number: number;
  block: number;
  /** Milliseconds since 1970: the author's self-reported time, and a time no earlier than an honest validator's. */
  authorTime: number;
  noLaterThan: number;
  /** Null in a bundle of version 1. */
  date: EntryDate | null;
  /** Null unless the entry is sealed and came with an opening. */
  opened: Opened | null;
  /**
   * Only from a publisher bundle, with the ID of its envelope. `author`, `kind` and `statement` are then the
   * publisher's, and the rest the sponsor's. Revocation, suspension and sequence numbers are not checked (PB12).
   */
  credit?: Credit;
  envelope?: Uint8Array;
}

/** Verify a member's or publisher's bundle. `openings` is a file of openings of its entry, which has to be sealed. */
export function verifyBundle(data: Uint8Array, trust: Trust, openings?: Uint8Array): Verified {
  const validators = readValidators(trust.policy);
  const [first, ...supporting] = readPublisherBundle(data) ?? [readBundle(data)];
  if (supporting.some(({ note }) => !equal(note, first.note))) {
    reject("BUNDLE-11", "the envelope, key set and admission are not proved under one checkpoint");
  }
  const signed = verifySigned(first, trust, validators);
  if (!supporting.length) return verifyPart(first, trust, signed, openings);
  const envelope = verifyPart({ ...first, opening: null }, trust, signed);
  const verified = creditPublisher(
    envelope,
    supporting.map((part) => verifyPart(part, trust, signed)),
  );
  const { statement, credit, genesis } = verified;
  const commitment = readCommitment(statement);
  const shown = listOpenings(first, openings).map((some) => {
    const opened = openAsPublisher(some, commitment ?? refuseUnsealed(), credit.publisher, genesis);
    if (opened.statement) checkPublisherType(opened.statement);
    return opened;
  });
  return commitment ? { ...verified, kind: "sealed", statement: null, opened: shown.at(-1) ?? null } : verified;
}

/**
 * Verify the bundles of a model's proof file, which have one checkpoint (VF3). An envelope is returned with its
 * publisher's attestation, if the key sets and admissions among the bundles credit it.
 */
export function verifyBundles(
  bundles: readonly Bundle[],
  trust: Trust,
  progress: (done: number, all: number) => void,
): Verified[] {
  const sorted = bundles.toSorted((bundle, other) => bundle.entry.index - other.entry.index);
  if (!sorted[0]) throw new Refusal("unreadable", "the proof has no bundle");
  const signed = verifySigned(sorted[0], trust, readValidators(trust.policy));
  const registry = new Registry();
  return sorted.map((bundle, at) => {
    progress(at, sorted.length);
    const verified = verifyPart(bundle, trust, signed);
    const credited = attempt(() => applyEntry(registry, verified));
    return credited instanceof Refusal ? verified : (credited ?? verified);
  });
}

/** Apply the acceptance rule to an envelope, a key set and an admission, in log order. */
function creditPublisher(envelope: Verified, supporting: Verified[]) {
  const parts = [ENVELOPE_TYPE, KEY_SET_TYPE, ADMISSION_TYPE].map((type, place) => {
    const part = supporting[place - 1] ?? envelope;
    if (part.statement?.type !== type) {
      reject("BUNDLE-11", `leaf ${part.index} is not a public statement of the type ${type}`);
    }
    return part;
  });
  const registry = new Registry();
  const [credited] = parts
    .sort((part, other) => part.index - other.index)
    .flatMap((part) => applyEntry(registry, part) ?? []);
  return credited ?? reject("BUNDLE-11", `leaf ${envelope.index} is not an envelope`);
}

/** Add an entry to the registry. If it is an envelope, return it as its publisher's attestation. */
function applyEntry(registry: Registry, verified: Verified) {
  const { index, author, statement, genesis } = verified;
  const entry = statement && verifyPublisherEntry(statement, genesis);
  const credit = entry && registry.apply(index, author.name, entry);
  if (!credit || entry.kind !== "envelope") return null;
  return { ...verified, author: asAuthor(credit.name), statement: entry.statement, credit, envelope: statement.id };
}

function listOpenings({ opening }: Bundle, file?: Uint8Array): Opening[][] {
  return [...(opening ? [[opening]] : []), ...(file ? [readOpenings(file)] : [])];
}

function refuseUnsealed(): never {
  throw new Refusal("unreadable", "revealed content was given for an entry that is not sealed");
}

/** A checkpoint with its signers. Its signatures cost most of the time, so the bundles under it share it. */
type Signed = ReturnType<typeof findSigners>;

function verifySigned(bundle: Bundle, trust: Trust, current: Validators): Signed {
  return findSigners(bundle.note, trust.policy, current, isOfOtherNetwork(bundle, trust));
}

function isOfOtherNetwork(bundle: Bundle, trust: Trust): boolean {
  return trust.genesis !== undefined && !equal(trust.genesis, sha256(bundle.genesis.leaf));
}

function verifyPart(bundle: Bundle, trust: Trust, signed: Signed, openings?: Uint8Array): Verified {
  const { head, validators, earlierEpoch } = signed;
  const genesis = sha256(bundle.genesis.leaf);
  const { origin, network, isWaived } = readLeafOf(
    "genesis",
    verifyInclusion(head, { ...bundle.genesis, index: 0 }, "the genesis"),
  );
  if (isOfOtherNetwork(bundle, trust) || origin !== head.origin) refuseNetwork();
  const admitted = readLeafOf("membership", verifyInclusion(head, bundle.author, "the author's membership"));
  const { index, position, leaf, inBlock } = bundle.entry;
  verifyInclusion(head, bundle.entry, "the entry");
  if (admitted.epoch > 1 && hasNewerRules(bundle.header.leaf)) {
    throw new Refusal("epoch", "the entry's block uses rules that this software does not know");
  }
  const header = readHeader(bundle.header.leaf);
  verifyHeader(header, genesis, admitted);
  if (position > index || !isIncluded(position, header.count, leafHash(leaf), inBlock, header.root)) {
    throw new Refusal("altered", `the entry is not among those that ${header.author} signed in block ${header.block}`);
  }
  if (bundle.author.index > index) throw new Refusal("signature", "the author was admitted only after the entry");
  const block = [index - position, index - position + header.count] as const;
  verifyInclusion(head, { ...bundle.header, index: block[1] }, "the block header");
  const entry = readEntry(leaf, header, position);
  const shown = listOpenings(bundle, openings).map((some) =>
    entry.kind === "sealed" ? open(some, entry, genesis) : refuseUnsealed(),
  );
  const members = readEpochMembers(bundle);
  const voting = members ? validatorsOf(validators, members) : validators;
  const date = bundle.date && verifyDate(bundle.date, block, head, voting, members === null);
  const { size, root, note, cosigners } = head;
  const { quorum, signers } = validators;
  const times = cosigners.map(({ time }) => time).sort((time, other) => time - other);
  return {
    ...{ origin, network, genesis, size, root, note, cosigners, quorum, earlierEpoch, index, leaf },
    validators: signers.map(({ member }) => member),
    author: admitted.member,
    kind: entry.kind,
    statement: entry.kind === "statement" ? entry.statement : null,
    number: header.first + position,
    block: header.block,
    authorTime: header.time,
    noLaterThan: times[signers.length - quorum] ?? Number.NaN,
    date,
    independence: findIndependence(admitted, members, date, validators),
    hasWaiver: isWaived,
    opened: shown.at(-1) ?? null,
  };
}

/** Verify a checkpoint with the earlier epoch that its size belongs to, or else with the current validators. */
function findSigners(note: Uint8Array, policy: string, current: Validators, isForeign: boolean) {
  const { size } = readCheckpoint(readNote(note).text);
  const covering = readEarlierValidators(policy, current).filter(({ finalSize }) => size <= finalSize);
  const isBoundary = Number(covering[0]?.finalSize) === size; // the next epoch signs that size too
  for (const { number, validators } of covering.slice(0, isBoundary ? 2 : 1)) {
    const head = attempt(() => verifyCheckpoint(note, validators, isForeign));
    if (!(head instanceof Refusal)) {
      return { head, validators, earlierEpoch: validators.policy === current.policy ? null : number };
    }
    if (head.reason !== "epoch" && head.reason !== "quorum") throw head;
  }
  return { head: verifyCheckpoint(note, current, isForeign), validators: current, earlierEpoch: null };
}

/** Verify a bundle's checkpoint. The reasons "epoch" and "quorum" mean that it may be of another epoch (VF1). */
function verifyCheckpoint(note: Uint8Array, validators: Validators, isForeign: boolean): Head {
  const head = attempt(() => verifyNote(note, validators));
  if (!(head instanceof Refusal)) return head;
  if (head.reason !== "quorum" && head.reason !== "unreadable") throw head;
  const names = readNote(note).lines.map(({ name }) => name);
  const { origin, network } = validators;
  if (countLines(note, validators).unknown === 0) {
    throw names.includes(origin) ? head : new Refusal("unreadable", "the checkpoint has no log signature");
  }
  if (isForeign) refuseNetwork();
  if (names.some((name) => name !== origin && name.split("/").slice(1).join("/") !== network)) {
    throw new Refusal("unreadable", "the checkpoint has a signature that no validator of this log could have made");
  }
  throw new Refusal(
    "epoch",
    "the checkpoint is signed by keys that the trust policy does not know: the policy may be for another epoch",
  );
}

function refuseNetwork(): never {
  throw new Refusal("other-network", "the bundle is of another network");
}

/** Return a leaf after verifying its inclusion path against the checkpoint's root. */
function verifyInclusion(head: Head, { index, leaf, path }: ProvedLeaf, what: string): Uint8Array {
  if (isIncluded(index, head.size, leafHash(leaf), path, head.root)) return leaf;
  throw new Refusal("altered", `${what} does not lead to the checkpoint's root as leaf ${index}`);
}

/** Return the members of the entry's epoch, if the bundle has them. `verifyDate` proves the leaf that commits to them. */
function readEpochMembers({ members, date }: Bundle): EpochMember[] | null {
  const ending = members.length && date ? readLeafOf("ending", date.ending.leaf) : null;
  return ending && readMembers(members, ending.epoch, ending.members);
}

/** Return the label of the entry's epoch. A bundle has the epoch's members exactly where they are needed. */
function findIndependence(
  author: EpochMember,
  members: EpochMember[] | null,
  date: EntryDate | null,
  validators: Validators,
): Independence {
  if (!author.waives) {
    if (members && !date?.isBounded) refuseDate("it contains data that the date does not depend on");
    // An honest log never loses its independence, but a trust policy with one validator proves no more than that.
    const signing = labelSigners(validators);
    return signing.kind === "consortium" ? { kind: "consortium", validators: [] } : signing;
  }
  if (members) return labelMembers(members);
  return date ? refuseDate("it lacks the members of an epoch with the waiver") : { kind: "waived", validators: [] };
}

function refuseDate(fault: string): never {
  throw new Refusal("altered", `the proof of the date is invalid: ${fault}`);
}

function verifyDate(
  { ending, before, rules }: DateProof,
  [first, last]: readonly [number, number],
  head: Head,
  voting: Validators,
  isAssumed: boolean,
): EntryDate {
  const end = readLeafOf("ending", verifyInclusion(head, ending, "the end of the height"));
  const earlier = before
    ? readLeafOf("ending", verifyInclusion(head, before, "the end of the height before")).height
    : 0;
  const begins = before ? before.index + 1 : 0;
  if (exact(end.height) !== earlier + 1 || first < begins || ending.index <= last) {
    refuseDate("its two ends are not those of the entry's height");
  }
  const authors = new Set<string>();
  for (const [at, rule] of rules.entries()) {
    const vote = readVote(verifyInclusion(head, rule, "an attestation of voting rules"));
    if (!vote?.follows || authors.has(vote.author))
      refuseDate(`leaf ${rule.index} is not a declaration by another validator`);
    if (rule.index >= (rules[at + 1]?.index ?? begins)) refuseDate(`leaf ${rule.index} is out of order, or too late`);
    authors.add(vote.author);
  }
  const declarers = voting.signers.filter(({ member }) => authors.has(member.name));
  if (declarers.length < rules.length || rules.length > voting.quorum) {
    // Without membership leaves the validators are the trust policy's, which may be of a neighbouring epoch.
    throw new Refusal(
      isAssumed ? "epoch" : "altered",
      "the declarations in the date's proof do not fit the validators",
    );
  }
  const isOperators = voting.signers.length === 1;
  return { time: end.time, isBounded: rules.length === voting.quorum && !isOperators, isOperators };
}
