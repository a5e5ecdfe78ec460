/**
 * A session with one copy of the log: its verified checkpoint, compared with the last visit's and with other copies.
 */

import { openFinder } from "../search/index.ts";
import type { Finder } from "../search/types.ts";
import { fromHex, toHex } from "../verifier/bytes.ts";
import { forgetDamage, listDamage, noteDamage } from "../verifier/damage.ts";
import { Log } from "../verifier/log.ts";
import { Refusal } from "../verifier/refusal.ts";
import { webSource } from "../verifier/sources.ts";
import type { EpochLabel, Source } from "../verifier/types.ts";
import { type Copy, HERE, NETWORK } from "./network.ts";
import { loadStored, store } from "./storage.ts";

export interface Visit {
  log: Log;
  finder: Finder;
  /** The epochs in which one operator or one jurisdiction controlled the log. */
  controlled: EpochLabel[];
  /** The relation to the checkpoint that this browser saw before. "older": the reader chose to read it anyway. */
  history: "first" | "continued" | "unkept" | "older";
}

export type CopyComparison = { copy: Copy } & (
  | Awaited<ReturnType<Log["compare"]>>
  | { relation: "unknown"; why: Refusal }
);

const SEEN = `seen/${NETWORK.genesis}`;
const COMPARED = 2;
/** Another copy that hangs must not hold up the live page. */
const OTHERS_LIMITS = { silence: 4_000 };

let source: Source | null = location.protocol === "file:" ? null : webSource(HERE);
let mayBeOlder = false;
let opened: Promise<Visit> | undefined;
/** The last visit that was verified. Each later checkpoint must extend it. */
let latest: Visit | undefined;
let fork: Refusal | undefined;
const comparisons = new WeakMap<Finder, Promise<CopyComparison[]>>();

/** Thrown if the page was opened from disk, where browsers do not let it read neighbouring files. */
export class NoSource extends Error {}

/** Return the log at the checkpoint that the current page reads. After a fork was seen, there is no session. */
export function visit(): Promise<Visit> {
  if (fork) return Promise.reject(fork);
  if (opened) return opened;
  const opening = (latest ? advance(latest) : open()).then((visited) => {
    // Meanwhile the reader may have chosen another page or another copy.
    if (opened === opening) latest = visited;
    return visited;
  });
  opened = opening;
  return opening;
}

/** Start again at the next `visit`, with another copy or with the same copy, optionally accepting an older one. */
export function readAgain(choice: { source?: Source; mayBeOlder?: boolean } = {}): void {
  source = choice.source ?? source;
  mayBeOlder = choice.mayBeOlder ?? false;
  opened = undefined;
  latest = undefined;
  if (source) forgetDamage(source);
}

/**
 * Begin another page. It reads the newest checkpoint, so that a tab that stays open misses no withdrawal, and it names
 * only the withheld entries that its own searches meet.
 */
export function beginPage(): void {
  opened = undefined;
  latest?.finder.withheld.forget();
}

/** Return the files of the copy that were found damaged, although the page could go on without them. */
export function listDamagedFiles(): string[] {
  return source ? listDamage(source) : [];
}

export function nameSource(): string {
  return source?.name ?? HERE;
}

/** Advance to the copy's newest checkpoint within a page. */
export function refreshSession(): Promise<Visit> {
  opened = undefined;
  return visit();
}

async function advance(before: Visit): Promise<Visit> {
  const log = await before.log.refresh().catch(saveFork);
  const controlled = await log.controlledEpochs();
  if (before.history !== "older") saveCheckpoint(log);
  if (log.size !== before.log.size) return { ...before, log, finder: await openFinder(log), controlled };
  // The entries are the same, so the finder keeps what it has read. The signatures may be newer.
  before.finder.log = log;
  return { ...before, log, controlled };
}

async function open(): Promise<Visit> {
  if (!source) throw new NoSource();
  const seen = mayBeOlder ? undefined : recallSeen()?.note;
  const trust = { policy: NETWORK.policy, genesis: fromHex(NETWORK.genesis) };
  const log = await Log.open(source, trust, seen).catch(saveFork);
  if (log.origin !== NETWORK.origin) noteDamage(source, "index.html");
  const history = mayBeOlder ? "older" : !saveCheckpoint(log) ? "unkept" : seen ? "continued" : "first";
  return { log, finder: await openFinder(log), controlled: await log.controlledEpochs(), history };
}

function recallSeen(): { size: number; note: Uint8Array } | undefined {
  const [, size, note] = loadStored(SEEN)?.match(/^(\d+) ((?:[0-9a-f]{2})+)$/) ?? [];
  return note ? { size: Number(size), note: fromHex(note) } : undefined;
}

/** Store a checkpoint, unless another tab stored a newer one. Return whether browser storage is available. */
function saveCheckpoint(log: Log): boolean {
  return (recallSeen()?.size ?? 0) > log.size || store(SEEN, `${log.size} ${toHex(log.note)}`);
}

export function saveFork(error: unknown): never {
  if (error instanceof Refusal && error.reason === "fork") fork = error;
  throw error;
}

export function listOtherCopies(): Copy[] {
  return NETWORK.copies.filter((copy) => copy.address !== nameSource());
}

/** Compare with a random sample of other copies, once for each size of the log. */
export function compareWithSome({ log, finder }: Visit): Promise<CopyComparison[]> {
  const drawn = listOtherCopies().map((copy) => ({ copy, lot: Math.random() }));
  const some = drawn.sort((a, b) => a.lot - b.lot).map(({ copy }) => copy);
  const compared = comparisons.get(finder) ?? compareWith(log, some.slice(0, COMPARED));
  comparisons.set(finder, compared);
  return compared;
}

/** Throw on a fork. Any other fault of another copy says nothing against this copy. */
export function compareWith(log: Log, copies: Copy[]): Promise<CopyComparison[]> {
  const compare = async (copy: Copy): Promise<CopyComparison> => {
    try {
      return { copy, ...(await log.compare(webSource(copy.address, OTHERS_LIMITS))) };
    } catch (why) {
      if (why instanceof Refusal && why.reason !== "fork") return { copy, relation: "unknown", why };
      return saveFork(why);
    }
  };
  return Promise.all(copies.map(compare));
}
