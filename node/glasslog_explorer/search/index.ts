/** Search a verified log through its static index and its newest, unindexed leaves (specs/search.md, J12 to J14). */

import type { Log } from "../verifier/log.ts";
import { WIDTH } from "../verifier/tree.ts";
import type { Signposts } from "../verifier/types.ts";
import { differ, listAttesters, type Voucher, type Vouchers, Vouching } from "./attested-index.ts";
import { Bundles } from "./bundles.ts";
import { type Head, IndexFolder, type Range, SMALL } from "./index-files.ts";
import { questionOf, type Role } from "./keys.ts";
import { type Ground, Walk } from "./query.ts";
import type { Coverage, Finder, Found, Paging, Query } from "./types.ts";

export { digestBytes } from "./keys.ts";

/** Up to this many leaves above the attested list are read directly, instead of trusting the server's index. */
const UNSTATED_LEAVES_READ = 2 * SMALL;
/** The number of unindexed leaves at the end of the log that are read directly. */
const UNINDEXED_LEAVES_READ = 65_536;
const SIGNPOST_RANGES_MAX = 4;
const COUNTED_AT_ONCE = 32;

/** Return a finder for this log, and give the log its signposts. A copy without an index is searched too. */
export async function openFinder(log: Log): Promise<Finder> {
  const [folder, bundles] = [new IndexFolder(log.source), new Bundles(log)];
  const heading = log.size < SMALL ? null : folder.head();
  // Every search needs these. The list goes first, for a browser asks only six things at a time.
  const tail = log.size - (log.size % SMALL);
  const early = [
    tail && folder.list(tail),
    ...bundles.numbers(tail).map(async (one) => (await bundles.get(one)).terms),
  ];
  void Promise.allSettled(early);
  const head = await heading;
  const vouching = new Vouching(log, folder, bundles);
  if (head?.size) log.signposts = signpostsOf(folder, head);
  const hinted = await vouching.follow(head?.hints ?? []);
  const largest = hinted.reduce(
    (most: Range[], { ranges }) => (ranges && endOf(ranges) > endOf(most) ? ranges : most),
    [],
  );
  const judge = async (unstated: readonly Range[]) =>
    vouching.judge(largest, unstated, head ? [...hinted, ...(await vouching.search(head.size))] : []);
  if (hinted.some(({ ranges }) => !ranges || differ(ranges, largest))) await judge([]);
  const stated = vouching.attested(largest, hinted);
  const unstated = head && log.size - endOf(stated) > UNSTATED_LEAVES_READ ? await folder.ranges(head.size) : [];
  const further = unstated.filter(({ end }) => endOf(stated) < end && end <= log.size);
  return new IndexFinder(log, folder, bundles, { stated, further, judge: () => judge(unstated) });
}

/** The ranges that more than f validators attested, those behind them, and what all statements say of the first. */
interface Lists {
  stated: readonly Range[];
  further: readonly Range[];
  judge(): Promise<Vouchers>;
}

class IndexFinder implements Finder {
  readonly #log: Log;
  readonly #folder: IndexFolder;
  readonly #bundles: Bundles;
  readonly #lists: Lists;
  readonly #ground: Ground;
  /** Ranges that have each indexed leaf once: the first unstated one may contain stated ones. */
  readonly #counted: readonly Range[];

  constructor(log: Log, folder: IndexFolder, bundles: Bundles, lists: Lists) {
    const { stated, further } = lists;
    this.#log = log;
    this.#folder = folder;
    this.#bundles = bundles;
    this.#lists = lists;
    this.#counted = [...stated.filter(({ start }) => start < (further[0]?.start ?? log.size)), ...further];
    this.#ground = {
      parts: [
        ...stated.map((range) => ({ range, from: range.start })),
        ...further.map((range) => ({ range, from: Math.max(range.start, endOf(stated)) })),
      ],
      read: Math.max(endOf(this.#counted), Math.ceil((log.size - UNINDEXED_LEAVES_READ) / WIDTH) * WIDTH),
    };
  }

  async find(query: Query, paging: Paging): Promise<Found> {
    const question = questionOf(query);
    if (!question) return { entries: [], hasMore: false };
    const { indexes, hasMore } = await new Walk(this.#folder, this.#bundles, question, paging).run(this.#ground);
    const [entries] = await Promise.all([Promise.all(indexes.map((one) => this.#log.entry(one))), this.#lists.judge()]);
    return { entries: entries.filter((one) => one !== null), hasMore };
  }

  async count(query: Query & { by: "author" | "type" }): Promise<{ statements: number; sealed: number }> {
    const counts = { statements: 0, sealed: 0 };
    const add = (role: Role, count: number) => {
      counts[role === "sealer" ? "sealed" : "statements"] += count;
    };
    const question = questionOf(query);
    const wanted = question?.wanted[0];
    if (!wanted) return counts;
    for (const left = [...this.#counted]; left.length; ) {
      const asked = left.splice(0, COUNTED_AT_ONCE).map((range) => this.#folder.rows(range, wanted, question.type));
      for (const { role, count } of (await Promise.all(asked)).flat()) add(role, count);
    }
    for (const bundle of await this.#bundles.from(this.#ground.read)) {
      for (const { terms } of bundle.hits(question)) add(terms.sealer ? "sealer" : "author", 1);
    }
    await this.#lists.judge();
    return counts;
  }

  async coverage(): Promise<Coverage> {
    const { read } = this.#ground;
    const [{ agreeing, disputing }, whole] = await Promise.all([this.#lists.judge(), this.#bundles.from(read)]);
    const named = (vouchers: Voucher[]) => vouchers.map(({ author, index }) => ({ author, index }));
    const total = (kind: "sealed" | "signed") => [...this.#counted, ...whole].reduce((sum, one) => sum + one[kind], 0);
    return {
      stated: endOf(this.#lists.stated),
      statedBy: named(listAttesters(this.#lists.stated, agreeing)),
      ...(disputing.length > 0 && { disputedBy: named(disputing) }),
      indexed: endOf(this.#counted),
      read,
      size: this.#log.size,
      sealed: total("sealed"),
      signed: total("signed"),
    };
  }
}

function endOf(ranges: readonly Range[]): number {
  return ranges.at(-1)?.end ?? 0;
}

/** Signposts need no trust: the log verifies the leaves that they point to. */
function signpostsOf(folder: IndexFolder, head: Head): Signposts {
  const nearest: Signposts["nearest"] = async (kind, bundle, step) => {
    let next = bundle + step;
    for (let asked = 0; asked < SIGNPOST_RANGES_MAX && 0 < next && next * WIDTH < head.size; asked++) {
      const range = (await folder.ranges(head.size)).find(({ end }) => next * WIDTH < end);
      if (!range) break;
      const rows = await folder.rows(range, { roles: ["closing"], value: kind });
      const ahead = rows[0]?.bundles.filter((one) => (one - next) * step >= 0) ?? [];
      if (ahead.length) return step > 0 ? Math.min(...ahead) : Math.max(...ahead);
      next = step > 0 ? range.end / WIDTH : Math.max(0, range.start / WIDTH - 1);
    }
    return next;
  };
  return { nearest };
}
