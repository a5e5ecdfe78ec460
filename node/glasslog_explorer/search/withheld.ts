/**
 * Decide what the stubs that searches meet may hide (specs/protocol/withholding.md, WH2 to WH6).
 * A search reads every entry bundle that may have a match, so it meets every stub that may hide one.
 */

import type { Withholding } from "../claims/declarations.ts";
import { readPredicate, TYPE_PREFIX } from "../claims/predicate-parser.ts";
import { equal, sha256, toHex } from "../verifier/bytes.ts";
import { Cache } from "../verifier/cache.ts";
import { encode } from "../verifier/cbor.ts";
import type { Log } from "../verifier/log.ts";
import { ADMISSION_TYPE, ENVELOPE_TYPE, KEY_SET_TYPE, PUBLISHER } from "../verifier/publishers.ts";
import { asRefusal } from "../verifier/refusal.ts";
import { TERM_BYTES } from "../verifier/stub.ts";
import { range } from "../verifier/tree.ts";
import type { Entry, Statement, ValueMap, WithheldLeaf } from "../verifier/types.ts";
import { isDigest, keyOf, matchesQuestion, type QueryTerm, type Question, ROLES, termsOfStatement } from "./keys.ts";
import { isRestatement, makeStandIn } from "./restatements.ts";
import type {
  CreditedEntry,
  MetStubs,
  Paging,
  SearchResult,
  WithheldEntry,
  WithheldHit,
  WithholdingNotice,
} from "./types.ts";

const NOTICE_TYPE = `${TYPE_PREFIX}withholding:v1`;
const WITHDRAWAL_PREFIX = `${TYPE_PREFIX}withdrawal:`;
/** The most notices of one member about one entry that are read. */
const NOTICES_MAX = 16;
const KEPT_MAX = 4096;
/** The role of the terms under which the rules find an attestation. They tell a model from its fine-tunes. */
const STORE_KEY_ROLE = 8;
const WORKS = ["model", "dataset", "training-run"].map((name) => `${TYPE_PREFIX}${name}:v1`);
/** These types say what a work is or was made from. None of them approves, withdraws or disowns anything. */
const DESCRIPTIONS = [...WORKS, `${TYPE_PREFIX}training-segment:v1`];

export class WithheldEntries implements MetStubs {
  readonly #log: Log;
  readonly #select: (question: Question, paging: Paging) => Promise<SearchResult>;
  readonly #entries = new Cache<number, WithheldEntry>(KEPT_MAX);
  readonly #obstacles = new Map<number, WithheldEntry>();
  readonly #met = new Map<number, WithheldEntry>();

  /** `select` is a search that passes over all stubs. */
  constructor(log: Log, select: (question: Question, paging: Paging) => Promise<SearchResult>) {
    this.#log = log;
    this.#select = select;
  }

  get obstacles(): WithheldEntry[] {
    return [...this.#obstacles.values()];
  }

  get met(): WithheldEntry[] {
    return [...new Map([...this.#obstacles, ...this.#met]).values()].sort((one, other) => one.index - other.index);
  }

  remember(hits: readonly WithheldHit[]): void {
    for (const { entry } of hits) this.#met.set(entry.index, entry);
  }

  forget(): void {
    this.#met.clear();
  }

  async at(index: number): Promise<WithheldEntry | null> {
    const leaf = await this.#log.withheld(index);
    return leaf && this.#entries.get(index, () => this.#explain(leaf));
  }

  /** Return the stand-ins at these log indices that match a question, and the other stubs that may. Remember the latter. */
  async meet(
    indices: readonly number[],
    question: Question,
  ): Promise<{ standIns: CreditedEntry[]; hits: WithheldHit[] }> {
    const member = question.wanted.find(({ roles }) => roles.includes("author"))?.value;
    const standIns: CreditedEntry[] = [];
    const hits: WithheldHit[] = [];
    for (const entry of await Promise.all(indices.map((index) => this.at(index)))) {
      if (!entry || (member !== undefined && member !== entry.author.name)) continue;
      if (entry.isExplained && !mayMatch(entry, question)) continue;
      if (entry.standIn) {
        if (matches(entry.standIn, question)) standIns.push(entry.standIn);
        continue;
      }
      // Admissions and key sets decide whose an envelope is, which no later search can see.
      const isCrediting = entry.stub.type === ADMISSION_TYPE || entry.stub.type === KEY_SET_TYPE;
      if (!entry.isExplained || isCrediting) this.#obstacles.set(entry.index, entry);
      hits.push({ entry, isRelative: entry.isExplained && isRelative(entry, question) });
    }
    this.remember(hits);
    return { standIns, hits };
  }

  /** The f + 1 validators must all be validators when the last of them logs its notice (WH3). */
  async #explain(leaf: WithheldLeaf): Promise<WithheldEntry> {
    const notices: WithholdingNotice[] = [];
    const vouching = new Set<string>();
    let isExplained = false;
    for (const entry of await this.#findNotices(leaf)) {
      const says = entry.statement && readPredicate("withholding:v1", entry.statement.predicate);
      if (!says) continue;
      const isTrue = describes(says, entry, leaf);
      notices.push({ index: entry.index, author: entry.author.name, says, describesStub: isTrue });
      if (!isTrue || entry.author.role !== "validator") continue;
      vouching.add(entry.author.name);
      const [validators, quorum] = await Promise.all([this.#log.validatorsAt(entry), this.#log.quorumAt(entry)]);
      isExplained ||= validators.filter(({ name }) => vouching.has(name)).length > validators.length - quorum;
    }
    const { type, envelope } = leaf.stub;
    if (!isExplained) return { ...leaf, notices, isExplained, type: null, standIn: null };
    const standIn = await this.#findStandIn(leaf);
    return { ...leaf, notices, isExplained, type: envelope ? envelope.type : type, standIn };
  }

  /** Return the stand-in that the same member's first later restatement gives; null if none is found (WH6). */
  async #findStandIn(leaf: WithheldLeaf): Promise<CreditedEntry | null> {
    const { index, author, stub } = leaf;
    const { genesis } = this.#log;
    if (stub.structure === null || stub.type === null) return null;
    const wanted: QueryTerm[] = [{ roles: ["author"], value: author.name }];
    if (stub.digests[0]) wanted.push({ roles: ["subject"], value: toHex(stub.digests[0][1]) });
    const where = (statement: Statement) => isRestatement(stub, statement, genesis);
    try {
      const [first] = (await this.#select({ wanted, type: stub.type, where }, { most: 1, after: index })).entries;
      return first ? makeStandIn(leaf, first, genesis) : null;
    } catch (error) {
      // Every search of this entry bundle would otherwise fail, although few depend on the stub.
      if (asRefusal(error).reason !== "limit") throw error;
      return null;
    }
  }

  /** Return the notices in log order. If there are many, each member's are read apart, so that none hides another's. */
  async #findNotices({ stub }: WithheldLeaf): Promise<Entry[]> {
    const subject: QueryTerm = { roles: ["subject"], value: toHex(stub.leafHash) };
    const find = (...terms: QueryTerm[]) =>
      this.#select({ wanted: [...terms, subject], type: NOTICE_TYPE }, { most: NOTICES_MAX });
    const first = await find();
    if (!first.hasMore) return first.entries;
    const members = new Set((await this.#log.membersOfAllEpochs()).map(({ name }) => name));
    const found = await Promise.all([...members].map((value) => find({ roles: ["author"], value })));
    return found.flatMap(({ entries }) => entries).sort((one, other) => one.index - other.index);
  }
}

/** Return whether a withheld entry is known to describe a work, so that it cannot lift a flag (WH5). */
export function isDescription({ type }: WithheldEntry): boolean {
  return DESCRIPTIONS.includes(type ?? "");
}

function matches({ author, statement }: Entry, question: Question): boolean {
  if (!statement || !matchesQuestion(termsOfStatement(author.name, statement), question)) return false;
  return question.where?.(statement) ?? true;
}

/** Return whether all that a notice says about its entry is what the stub says (WH2). */
function describes(says: Withholding, { statement }: Entry, { index, leaf, stub }: WithheldLeaf): boolean {
  const { action, reference, ...stated } = says;
  const { envelope } = stub;
  const expected: ValueMap = {
    index,
    stub: { digest: { sha256: sha256(leaf) } },
    statement: { digest: { glasslogStatementV1: stub.id } },
    length: stub.length,
    digests: stub.digests.map(([algorithm, digest]) => ({ digest: { [algorithm]: digest } })),
    evidence: [],
  };
  if (stub.type !== null) expected.type = stub.type;
  if (envelope) expected.publisher = { digest: { [PUBLISHER]: envelope.publisher } };
  if (envelope && envelope.type !== null) expected.innerType = envelope.type;
  const subject = statement?.subjects[0]?.digest.sha256;
  const isOfLeaf = subject instanceof Uint8Array && equal(subject, stub.leafHash);
  return isOfLeaf && equal(encode(stated as unknown as ValueMap), encode(expected));
}

/** Return whether an explained stub may meet a question's conditions. `where` cannot be asked, and so holds. */
function mayMatch(entry: WithheldEntry, { wanted, type, innerType, without }: Question): boolean {
  const { stub } = entry;
  if (without?.includes(stub.type ?? "") || !mayHaveType(stub.type, type)) return false;
  if (stub.type === ENVELOPE_TYPE && stub.envelope && !mayHaveType(stub.envelope.type, innerType)) return false;
  const numbersOf = (term: QueryTerm) => term.roles.map((role) => ROLES.indexOf(role));
  return wanted.every((term) => mayHaveTerm(entry, term, numbersOf(term)));
}

function mayHaveType(stated: string | null, sought: string | undefined): boolean {
  if (sought === undefined || stated === sought) return true;
  if (stated === null) return !sought.startsWith(TYPE_PREFIX);
  // Any version of the withdrawal may concern a model (VD10).
  return stated === TYPE_PREFIX || (stated.startsWith(WITHDRAWAL_PREFIX) && sought.startsWith(WITHDRAWAL_PREFIX));
}

function mayHaveTerm({ stub: { terms } }: WithheldEntry, { roles, value }: QueryTerm, numbers: number[]): boolean {
  if (terms === null) return true;
  const key = keyOf(roles[0] ?? "subject", value).subarray(0, TERM_BYTES - 1);
  return range(0, terms.length / TERM_BYTES).some((place) => {
    const term = terms.subarray(place * TERM_BYTES, (place + 1) * TERM_BYTES);
    return numbers.includes(term.at(-1) ?? -1) && equal(term.subarray(0, -1), key);
  });
}

/** Return whether a stub describes another work, which only mentions the digests that are sought. */
function isRelative(entry: WithheldEntry, { wanted }: Question): boolean {
  const own = [ROLES.indexOf("subject"), ROLES.indexOf("id"), STORE_KEY_ROLE];
  const isOwn = (term: QueryTerm) => isDigest(term) && mayHaveTerm(entry, term, own);
  return WORKS.includes(entry.type ?? "") && wanted.some(isDigest) && !wanted.some(isOwn);
}
