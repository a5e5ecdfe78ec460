/** Search a verified log through its static index and its newest, unindexed leaves (J12 to J14). */

import { RULES } from "../verifier/clock-rule.ts";
import { noteDamage } from "../verifier/damage.ts";
import type { Log } from "../verifier/log.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import { asRefusal } from "../verifier/refusal.ts";
import { WIDTH } from "../verifier/tree.ts";
import type { Signposts } from "../verifier/types.ts";
import {
  differ,
  type IndexAttestation,
  IndexAttestationReader,
  type IndexAttestations,
  listAttesters,
} from "./attested-index.ts";
import { Bundles } from "./bundles.ts";
import { completeDigest } from "./digest-prefix.ts";
import { type Head, IndexFolder, type Range, SMALL } from "./index-files.ts";
import { type Question, questionOf, type Role } from "./keys.ts";
import type { NameQuery } from "./matching.ts";
import { listMentionQuestions } from "./mentions.ts";
import { NameSearcher } from "./names.ts";
import { Publishers } from "./publishers.ts";
import { AHEAD_FOR_DIGESTS, QueryRunner, type SearchScope } from "./query.ts";
import type {
  CompletedDigests,
  Coverage,
  CreditedEntry,
  Finder,
  NameOptions,
  NameSearch,
  Paging,
  Publisher,
  Query,
  SearchResult,
} from "./types.ts";
import { WithheldEntries } from "./withheld.ts";

export { digestBytes } from "./keys.ts";

/** Up to this many leaves above the attested list are read directly, instead of trusting the server's index. */
const UNSTATED_LEAVES_READ = 2 * SMALL;
/** The number of unindexed leaves at the end of the log that are read directly. */
const UNINDEXED_LEAVES_READ = 65_536;
const SIGNPOST_RANGES_MAX = 4;
const COUNTED_AT_ONCE = 32;
const DECLARATIONS_MAX = 256;
const MENTIONS_MAX = 8;

/** Return a finder for this log, and give the log its signposts. A copy without an index is searched too. */
export async function openFinder(log: Log): Promise<Finder> {
  const [folder, bundles] = [new IndexFolder(log.source), new Bundles(log)];
  const heading = log.size < SMALL ? null : folder.head();
  // Every search needs these files. The list goes first, because browsers make only six requests at a time.
  const tail = log.size - (log.size % SMALL);
  const early = [
    tail && folder.list(tail),
    ...bundles.numbers(tail).map(async (number) => (await bundles.get(number)).ids),
  ];
  void Promise.allSettled(early);
  const head = await heading;
  const reader = new IndexAttestationReader(log, folder, bundles);
  if (head?.size) log.signposts = signpostsOf(folder, head);
  // A copy need not have an index, but one that has a list has lost the head.
  if (head === null && tail > 0 && (await folder.list(tail).catch(() => null))) noteDamage(log.source, "index/head");
  const hinted = await reader.follow(head?.hints ?? []);
  const largest = hinted.reduce(
    (limit: Range[], { ranges }) => (ranges && endOf(ranges) > endOf(limit) ? ranges : limit),
    [],
  );
  const judge = async (unstated: readonly Range[]) =>
    reader.judge(largest, unstated, head ? [...hinted, ...(await reader.search(head.size))] : []);
  if (hinted.some(({ ranges }) => !ranges || differ(ranges, largest))) await judge([]);
  const stated = reader.attested(largest, hinted);
  const unstated = head && log.size - endOf(stated) > UNSTATED_LEAVES_READ ? await folder.ranges(head.size) : [];
  const further = unstated.filter(({ end }) => endOf(stated) < end && end <= log.size);
  const finder = new IndexFinder(log, folder, bundles, { stated, further, judge: () => judge(unstated) });
  let declarations: Promise<number[]> | undefined;
  log.signposts = { ...log.signposts, listDeclarations: () => (declarations ??= finder.listDeclarations()) };
  return finder;
}

/** The ranges that more than f validators attested, the later ranges, and the attestations of the former. */
interface Lists {
  stated: readonly Range[];
  further: readonly Range[];
  judge(): Promise<IndexAttestations>;
}

class IndexFinder implements Finder {
  log: Log;
  readonly withheld: WithheldEntries;
  readonly #folder: IndexFolder;
  readonly #bundles: Bundles;
  readonly #lists: Lists;
  readonly #scope: SearchScope;
  readonly #publishers: Publishers;
  /** Cover each indexed leaf exactly once: the first unattested range may contain attested ones. */
  readonly #counted: readonly Range[];

  constructor(log: Log, folder: IndexFolder, bundles: Bundles, lists: Lists) {
    const { stated, further } = lists;
    this.log = log;
    this.#folder = folder;
    this.#bundles = bundles;
    this.#lists = lists;
    this.withheld = new WithheldEntries(log, (question, paging) => this.#run(question, paging));
    this.#publishers = new Publishers(log, this);
    this.#counted = [...stated.filter(({ start }) => start < (further[0]?.start ?? log.size)), ...further];
    this.#scope = {
      parts: [
        ...stated.map((range) => ({ range, from: range.start })),
        ...further.map((range) => ({ range, from: Math.max(range.start, endOf(stated)) })),
      ],
      read: Math.max(endOf(this.#counted), Math.ceil((log.size - UNINDEXED_LEAVES_READ) / WIDTH) * WIDTH),
    };
  }

  async find(query: Query, paging: Paging): Promise<SearchResult> {
    const from = query.by === "author" && sponsorOf(query.author) ? query.author : (query.from ?? "members");
    const found =
      from === "members" ? await this.select(questionOf(query), paging) : await this.#findRelayed(query, from, paging);
    return { ...found, entries: await Promise.all(found.entries.map((entry) => this.#publishers.credit(entry))) };
  }

  /** Anybody can log envelopes that exhaust a search's limits, so that must not fail a page. */
  async #findRelayed(query: Query, from: string, paging: Paging): Promise<SearchResult> {
    try {
      return await this.select(await this.#publishers.questionOf(query, from), paging);
    } catch (error) {
      if (asRefusal(error).reason !== "limit") throw error;
      return { entries: [], hasMore: true };
    }
  }

  searchNames(query: NameQuery, options: NameOptions): NameSearch {
    const entry = async (index: number) => (await Promise.all([this.entry(index), this.#lists.judge()]))[0];
    return new NameSearcher(
      { folder: this.#folder, bundles: this.#bundles, scope: this.#scope, withheld: this.withheld, entry },
      query,
      options,
    );
  }

  async searchMentions(query: NameQuery): Promise<SearchResult> {
    const search = (question: Question) =>
      this.#run(question, { most: MENTIONS_MAX, newestFirst: true }).catch((error): SearchResult => {
        if (asRefusal(error).reason !== "limit") throw error;
        return { entries: [], hasMore: true };
      });
    const found = await Promise.all(listMentionQuestions(query).map(search));
    const credited = found.flatMap(({ entries }) => entries).map((entry) => this.#publishers.credit(entry));
    return { entries: await Promise.all(credited), hasMore: found.some(({ hasMore }) => hasMore) };
  }

  async entry(index: number): Promise<CreditedEntry | null> {
    const withheld = await this.withheld.at(index);
    const entry = withheld?.standIn ?? (await this.log.entry(index));
    return entry && this.#publishers.credit(entry);
  }

  publisher(nameOrId: string | Uint8Array): Promise<Publisher | null> {
    return this.#publishers.find(nameOrId);
  }

  /** Return the first log indices at which members declare the clock rule. They are hints, so a failure gives none. */
  async listDeclarations(): Promise<number[]> {
    const question: Question = { wanted: [{ roles: ["type"], value: RULES }] };
    const runner = new QueryRunner(this.#folder, this.#bundles, question, { most: DECLARATIONS_MAX });
    try {
      return (await runner.run(this.#scope)).indexes;
    } catch (error) {
      asRefusal(error);
      return [];
    }
  }

  completeDigest(start: string): Promise<CompletedDigests> {
    return completeDigest({ folder: this.#folder, bundles: this.#bundles, scope: this.#scope }, start);
  }

  /** Return the matching entries as members logged them, with the stand-ins of restated ones. */
  async select(question: Question | null, paging: Paging): Promise<SearchResult> {
    if (!question) return { entries: [], hasMore: false };
    const { stubs, ...found } = await this.#run(question, paging);
    if (!stubs.length) return found;
    const { standIns, hits } = await this.withheld.meet(stubs, question);
    const entries = [...found.entries, ...standIns].sort((one, other) => one.index - other.index);
    if (paging.newestFirst) entries.reverse();
    const hasMore = found.hasMore || entries.length > paging.most;
    return { entries: entries.slice(0, paging.most), hasMore, withheld: hits };
  }

  async #run(question: Question, paging: Paging): Promise<SearchResult & { stubs: number[] }> {
    const runner = new QueryRunner(this.#folder, this.#bundles, question, paging);
    const { indexes, hasMore } = await runner.run(this.#scope);
    const [only, other] = indexes;
    const isIdentity = question.wanted.some(({ roles }) => roles.includes("subject"));
    if (isIdentity && only !== undefined && other === undefined) this.#readAhead(only).catch(() => {});
    const [entries] = await Promise.all([
      Promise.all(indexes.map((index) => this.log.entry(index))),
      this.#lists.judge(),
    ]);
    return { entries: entries.filter((entry) => entry !== null), hasMore, stubs: runner.stubs };
  }

  /** While a hit's block is verified, load the shards that tell who cites or withdrew it: that is asked next. */
  async #readAhead(index: number): Promise<void> {
    const [value] = (await this.#bundles.get(Math.floor(index / WIDTH))).terms[index % WIDTH]?.id ?? [];
    const ranges = this.#scope.parts.slice(0, AHEAD_FOR_DIGESTS).map(({ range }) => range);
    if (value) await Promise.all(ranges.map((range) => this.#folder.rows(range, { roles: ["mention"], value })));
  }

  async count(query: Query & { by: "author" | "type" }): Promise<{ statements: number; sealed: number }> {
    const counts = { statements: 0, sealed: 0 };
    const add = (role: Role, count: number) => {
      counts[role === "sealer" ? "sealed" : "statements"] += count;
    };
    const question = questionOf(query);
    const term = question?.wanted[0];
    if (!term) return counts;
    for (const left = [...this.#counted]; left.length;) {
      const requests = left.splice(0, COUNTED_AT_ONCE).map((range) => this.#folder.rows(range, term, question.type));
      for (const { role, count } of (await Promise.all(requests)).flat()) add(role, count);
    }
    for (const bundle of await this.#bundles.from(this.#scope.read)) {
      for (const { terms } of bundle.hits(question)) add(terms.sealer ? "sealer" : "author", 1);
      const { standIns } = await this.withheld.meet(bundle.stubs, question);
      counts.statements += standIns.length;
    }
    await this.#lists.judge();
    return counts;
  }

  async coverage(): Promise<Coverage> {
    const { read } = this.#scope;
    const [{ agreeing, disputing }, whole] = await Promise.all([this.#lists.judge(), this.#bundles.from(read)]);
    const named = (attestations: IndexAttestation[]) => attestations.map(({ author, index }) => ({ author, index }));
    const total = (kind: "sealed" | "signed") =>
      [...this.#counted, ...whole].reduce((sum, counted) => sum + counted[kind], 0);
    return {
      stated: endOf(this.#lists.stated),
      statedBy: named(listAttesters(this.#lists.stated, agreeing)),
      ...(disputing.length > 0 && { disputedBy: named(disputing) }),
      indexed: endOf(this.#counted),
      read,
      size: this.log.size,
      sealed: total("sealed"),
      signed: total("signed"),
    };
  }
}

/** Return whether "not found" is reliable for the searches of the current page. Ask only after they have ended. */
export async function isAllSearched(finder: Finder): Promise<boolean> {
  const { indexed, read } = await finder.coverage();
  return indexed >= read && !finder.withheld.met.length;
}

function endOf(ranges: readonly Range[]): number {
  return ranges.at(-1)?.end ?? 0;
}

/** Signposts need no trust: the log verifies the leaves that they point to. */
function signpostsOf(folder: IndexFolder, head: Head): Signposts {
  const nearest: Signposts["nearest"] = async (kind, bundle, step) => {
    let next = bundle + step;
    for (
      let requestCount = 0;
      requestCount < SIGNPOST_RANGES_MAX && 0 < next && next * WIDTH < head.size;
      requestCount++
    ) {
      const range = (await folder.ranges(head.size)).find(({ end }) => next * WIDTH < end);
      if (!range) break;
      const rows = await folder.rows(range, { roles: ["closing"], value: kind });
      const ahead = rows[0]?.bundles.filter((bundle) => (bundle - next) * step >= 0) ?? [];
      if (ahead.length) return step > 0 ? Math.min(...ahead) : Math.max(...ahead);
      next = step > 0 ? range.end / WIDTH : Math.max(0, range.start / WIDTH - 1);
    }
    return next;
  };
  return { nearest };
}
