/** Find publishers' envelopes through the search index, and credit them (specs/protocol/publishers.md, PB6 to PB8). */

import { equal, toHex } from "../verifier/bytes.ts";
import { Cache } from "../verifier/cache.ts";
import { isMap } from "../verifier/cbor.ts";
import type { Log } from "../verifier/log.ts";
import {
  ADMISSION_TYPE,
  asAuthor,
  ENVELOPE_TYPE,
  KEY_SET_TYPE,
  PUBLISHER,
  type PublisherEntry,
  Registry,
  reject,
  sponsorOf,
  type VerifiedEnvelope,
  verifyPublisherEntry,
} from "../verifier/publishers.ts";
import { asRefusal, attempt, Refusal } from "../verifier/refusal.ts";
import type { Statement, Value } from "../verifier/types.ts";
import { type Question, questionOf } from "./keys.ts";
import type { Coverage, CreditedEntry, Paging, Publisher, Query, SearchResult } from "./types.ts";

/** Limits: the admissions of a name, and the key sets of a publisher. Beyond them, its envelopes cannot be checked. */
const HISTORY_MAX = 256;
/** The number of envelopes in which a publisher's first credited one, or an earlier copy of one, is sought. */
const SIFTED_MAX = 32;
const KEPT_MAX = 1024;

interface Index {
  select(question: Question | null, paging: Paging): Promise<SearchResult>;
  coverage(): Promise<Coverage>;
}

/** An admission, key set or envelope that passed the checks that need no other entry. */
interface Logged<T = PublisherEntry> {
  index: number;
  author: string;
  entry: T;
}

/** All that can authorise a publisher's envelopes, in log order. */
type History = Logged[];

export class Publishers {
  readonly #log: Log;
  readonly #index: Index;
  readonly #admissions = new Cache<string, History>(KEPT_MAX);
  readonly #histories = new Cache<string, History>(KEPT_MAX);
  readonly #records = new Cache<string, Publisher | null>(KEPT_MAX);
  readonly #credited = new Cache<number, CreditedEntry>(KEPT_MAX);

  constructor(log: Log, index: Index) {
    this.#log = log;
    this.#index = index;
  }

  /** Compile a query for envelopes. The index knows neither their inner type nor their publisher's name. */
  async questionOf(query: Query, from: string): Promise<Question | null> {
    const name = from === "publishers" ? query.except : from;
    const id = name ? await this.#idOf(name) : null;
    if (from !== "publishers" && !id) return null;
    const isOfPublisher = (statement: Statement) => isSame(claimedId(statement), id);
    const where = (statement: Statement) =>
      (query.type === undefined || statement.predicate.predicateType === query.type) &&
      (from === "publishers" ? !isOfPublisher(statement) : isOfPublisher(statement));
    const own = id && from !== "publishers" ? [{ roles: ["mention"] as const, value: toHex(id) }] : [];
    const wanted = query.by === "author" ? [] : questionOf({ ...query, type: ENVELOPE_TYPE })?.wanted;
    return wanted ? { wanted: [...own, ...wanted], type: ENVELOPE_TYPE, innerType: query.type, where } : null;
  }

  /** Return a publisher by one of its names or its ID; null unless a sponsor admitted a name that it accepted. */
  async find(nameOrId: string | Uint8Array): Promise<Publisher | null> {
    const id = typeof nameOrId === "string" ? await this.#idOf(nameOrId) : nameOrId;
    const found = id && (await this.#records.get(toHex(id), () => this.#describe(id)));
    return typeof nameOrId !== "string" || found?.names.some(({ name }) => name === nameOrId) ? found : null;
  }

  /** Return an envelope as its publisher's entry, or as its sponsor's with a `rejection`. Other entries are unchanged. */
  async credit(entry: CreditedEntry): Promise<CreditedEntry> {
    const { statement } = entry;
    if (statement?.type !== ENVELOPE_TYPE) return entry;
    return this.#credited.get(entry.index, () =>
      this.#credit(entry, statement).catch((error) => {
        const rejection = asRefusal(error);
        // A fault of the copy says nothing about the envelope, and fails the whole page.
        if (!rejection.code && rejection.reason !== "limit") throw rejection;
        return { ...entry, rejection };
      }),
    );
  }

  async #credit(outer: CreditedEntry, statement: Statement): Promise<CreditedEntry> {
    const { index } = outer;
    const envelope = outer.withheldEnvelope ?? (verifyPublisherEntry(statement, this.#log.genesis) as VerifiedEnvelope);
    const { indexed, read } = await this.#index.coverage();
    if (indexed < Math.min(read, index)) throw new Refusal("limit", "a part of the log before it is not searched");
    const credit = await this.#accept({ index, author: outer.author.name, entry: envelope });
    const [publisher, history, [first]] = await Promise.all([
      this.find(envelope.publisher),
      this.#history(envelope.publisher),
      this.#sift(envelope.publisher, envelope),
    ]);
    if (!publisher || !first) throw new Refusal("limit", "the search for earlier copies of it was incomplete");
    if (first.index !== index) reject("ENVELOPE-09", `it has the key and number of entry ${first.index}`);
    const disownedAt = replay(history).disownedAt(credit, index);
    const relayed = { credit, publisher, envelope: statement, disownedAt };
    return { ...outer, author: asAuthor(publisher.author), statement: envelope.statement, relayed };
  }

  async #accept({ index, author, entry }: Logged<VerifiedEnvelope>) {
    const [history, admissions] = await Promise.all([this.#history(entry.publisher), this.#admissionsOf(entry.name)]);
    return replay([...new Set([...history, ...admissions])], index).accept(author, entry);
  }

  /** Return a publisher's first envelope that the registry accepts, optionally among the copies of `original`. */
  async #sift(id: Uint8Array, original?: VerifiedEnvelope): Promise<Logged<VerifiedEnvelope>[]> {
    const question: Question = {
      wanted: [id, ...(original ? [original.statement.id] : [])].map((digest) => ({
        roles: ["mention"],
        value: toHex(digest),
      })),
      type: ENVELOPE_TYPE,
      where: (statement) => {
        const { key, seq } = statement.predicate;
        return isSame(claimedId(statement), id) && (!original || (key === original.key && seq === original.seq));
      },
    };
    // The first is nearly always the one, and each further envelope may cost a download.
    for (const most of [1, SIFTED_MAX]) {
      const { entries, hasMore } = await this.#index.select(question, { most });
      for (const logged of this.#verify(entries) as Logged<VerifiedEnvelope>[]) {
        const isAccepted = await this.#accept(logged).catch((error) => {
          if (!asRefusal(error).code) throw error;
        });
        if (isAccepted) return [logged];
      }
      if (!hasMore) return [];
    }
    throw new Refusal("limit", `the first ${SIFTED_MAX} envelopes that were read do not count`);
  }

  async #describe(id: Uint8Array): Promise<Publisher | null> {
    const registry = replay(await this.#history(id));
    const names = [...registry.names.values()].filter(({ publisher }) => equal(publisher, id));
    if (!names[0]) return null;
    const [first] = names.length > 1 ? await this.#sift(id) : [];
    const admissions = registry.admissions.filter(({ publisher }) => equal(publisher, id));
    const currentNames = registry.keySets.get(toHex(id))?.at(-1)?.names ?? [];
    return { id, author: first?.entry.name ?? names[0].name, names, admissions, currentNames };
  }

  #history(id: Uint8Array): Promise<History> {
    return this.#histories.get(toHex(id), async () => {
      const keySets = await this.#readAll("key sets", {
        wanted: [{ roles: ["subject"], value: toHex(id) }],
        type: KEY_SET_TYPE,
        where: ({ subjects }) => isSame(subjects[0]?.digest[PUBLISHER], id),
      });
      const counted = replay(keySets).keySets.get(toHex(id)) ?? [];
      const names = [...new Set(counted.flatMap((keySet) => keySet.names))];
      if (names.length > HISTORY_MAX) throw new Refusal("limit", `the publisher has more than ${HISTORY_MAX} names`);
      return [...keySets, ...(await Promise.all(names.map((name) => this.#admissionsOf(name)))).flat()];
    });
  }

  /** Return the admissions of a name by its sponsor, whatever their IDs: the first one binds it (PB2). */
  #admissionsOf(name: string): Promise<History> {
    const words = questionOf({ by: "name", text: name })?.wanted ?? [];
    return this.#admissions.get(name, () =>
      this.#readAll("admissions", {
        wanted: [...words, { roles: ["author"], value: sponsorOf(name) ?? "" }],
        type: ADMISSION_TYPE,
        where: ({ subjects }) => subjects[0]?.name === name,
      }),
    );
  }

  async #idOf(name: string): Promise<Uint8Array | null> {
    return sponsorOf(name) ? ((await this.#admissionsOf(name))[0]?.entry.publisher ?? null) : null;
  }

  async #readAll(what: string, question: Question): Promise<History> {
    const { entries, hasMore } = await this.#index.select(question, { most: HISTORY_MAX });
    if (hasMore) throw new Refusal("limit", `the publisher has more ${what} than this page reads`);
    return this.#verify(entries);
  }

  #verify(entries: readonly CreditedEntry[]): Logged[] {
    return entries.flatMap(({ index, author, statement, withheldEnvelope }) => {
      const entry =
        withheldEnvelope ?? (statement && attempt(() => verifyPublisherEntry(statement, this.#log.genesis)));
      return entry && !(entry instanceof Refusal) ? [{ index, author: author.name, entry }] : [];
    });
  }
}

/** Return the registry after the entries before a log index. Those that do not count leave it unchanged. */
function replay(history: History, before = Infinity): Registry {
  const registry = new Registry();
  for (const { index, author, entry } of history.toSorted((logged, other) => logged.index - other.index)) {
    if (index < before) attempt(() => registry.apply(index, author, entry));
  }
  return registry;
}

/** Return the publisher ID that an envelope gives, unverified. */
function claimedId({ predicate: { publisher } }: Statement): Value | undefined {
  return isMap(publisher) && isMap(publisher.digest) ? publisher.digest[PUBLISHER] : undefined;
}

function isSame(value: Value | undefined, id: Uint8Array | null): boolean {
  return value instanceof Uint8Array && id !== null && equal(value, id);
}
