/** Locate the header of an entry's block, and the height-end leaves around its height (specs/protocol/log.md, L7 and L13). */

import { BLOCK_ENTRIES_MAX, type Header, readHeader } from "./header.ts";
import { type Kind, kindOf, type LeafOf, readLeaf, readLeafOf } from "./leaves.ts";
import { asRefusal, attempt, exact, Refusal } from "./refusal.ts";
import { readStub } from "./stub.ts";
import { bundleOf, range, type Tree, WIDTH } from "./tree.ts";
import type { Signposts } from "./types.ts";

/** The most leaves in one height: its entries, a header for each, and its height-end leaf (L8). */
const HEIGHT_LEAVES_MAX = 2 * 65_536 + 1;
const AT_ONCE_MAX = 16;

export const NEIGHBOURS: Signposts = { nearest: async (_kind, bundle, step) => bundle + step };

export interface LocatedLeaf {
  index: number;
  leaf: Uint8Array;
}

/** `before` is the previous height's height-end leaf; null in the first height. */
export interface Height {
  ending: LocatedLeaf & LeafOf<"ending">;
  before: LocatedLeaf | null;
}

/** Return the first leaf of one of these kinds from `from` to `to`, in the bundles that `next` leads through. */
export async function seek(
  tree: Tree,
  kinds: readonly Kind[],
  [from, to]: readonly [number, number],
  next = async (bundle: number): Promise<number> => bundle + Math.sign(to - from),
): Promise<LocatedLeaf | null> {
  const [low, high] = [Math.max(0, Math.min(from, to)), Math.min(tree.size - 1, Math.max(from, to))];
  const fits = (index: number, leaf: Uint8Array) =>
    low <= index && index <= high && kinds.some((kind) => kind === kindOf(leaf));
  const last = bundleOf(to < from ? low : high);
  const look = async (bundle: number) => {
    const placed = (await tree.leaves(bundle)).map((leaf, at) => ({ index: bundle * WIDTH + at, leaf }));
    return (to < from ? placed.reverse() : placed).find(({ index, leaf }) => fits(index, leaf));
  };
  let bundle = bundleOf(from);
  let found = await look(bundle);
  // The longer the search takes, the more bundles are requested concurrently.
  for (let seen = 0; found === undefined && bundle !== last;) {
    const looks: ReturnType<typeof look>[] = [];
    while (looks.length < Math.min(Math.ceil(seen / 2) || 1, AT_ONCE_MAX) && bundle !== last) {
      const [hinted, step] = [await next(bundle), Math.sign(last - bundle)];
      const leadsOn = Number.isInteger(hinted) && (hinted - bundle) * step > 0;
      bundle = leadsOn ? bundle + step * Math.min(Math.abs(hinted - bundle), Math.abs(last - bundle)) : bundle + step;
      looks.push(look(bundle));
      looks.at(-1)?.catch(() => {}); // requests beyond the hit are not awaited
    }
    seen += looks.length;
    for (const request of looks) found ??= await request;
  }
  return found ?? null;
}

/** Ignore a signpost that cannot be read. */
function follow(signposts: Signposts, kind: "header" | "ending", step: 1 | -1): (bundle: number) => Promise<number> {
  return (bundle) => signposts.nearest(kind, bundle, step).catch((error) => asRefusal(error) && bundle + step);
}

/** Return the header of the block that contains the entry at `index`, confirmed by the header's entry count. */
export async function findHeader(tree: Tree, index: number, signposts: Signposts): Promise<LocatedLeaf & Header> {
  const next = signposts === NEIGHBOURS ? bisect(tree, index) : follow(signposts, "header", 1);
  let last = Math.min(tree.size - 1, index + BLOCK_ENTRIES_MAX);
  for (const way of [next, undefined]) {
    const found = await seek(tree, ["header"], [index, index + BLOCK_ENTRIES_MAX], way);
    const header = found && readHeader(found.leaf);
    if (found && header && header.count <= found.index && found.index - header.count <= index) {
      return { ...header, ...found };
    }
    last = found?.index ?? last;
  }
  // A stub may hide the header, or any other leaf. That is the copy's fault, and shows nothing about the log (WH4).
  const passed = await Promise.all(range(index, last + 1).map((at) => tree.leaf(at)));
  if (passed.some(readStub))
    throw new Refusal("unreadable", `the copy withholds a leaf that is no entry, from ${index} on`);
  throw new Refusal("altered", `no block header of the log covers the entry at ${index}`);
}

/**
 * Find the block without signposts. Within a block, an entry's log index minus its sequence number is constant, and no
 * later entry of the author has the same difference. So binary search finds the last bundle that starts in the block.
 */
function bisect(tree: Tree, index: number): (bundle: number) => Promise<number> {
  const mark = async (at: number) => {
    const bytes = await tree.leaf(at);
    const leaf = attempt(() => readLeaf(bytes));
    return "number" in leaf ? `${leaf.author} ${at - leaf.number}` : null;
  };
  return async (bundle) => {
    const own = await mark(index);
    if (bundle !== bundleOf(index) || own === null) return bundle + 1;
    let [within, behind] = [bundle, bundleOf(Math.min(tree.size - 1, index + BLOCK_ENTRIES_MAX)) + 1];
    for (let tried = within + 1; behind - within > 1; tried = Math.floor((within + behind) / 2)) {
      [within, behind] = (await mark(tried * WIDTH)) === own ? [tried, behind] : [within, tried];
    }
    return within;
  };
}

/** Return the height-end leaves around a leaf. Their heights must be consecutive, so that no signpost skipped one. */
export async function findHeight(tree: Tree, index: number, signposts: Signposts): Promise<Height> {
  for (const way of new Set([signposts, NEIGHBOURS])) {
    const [after, before] = await Promise.all([
      seek(tree, ["ending"], [index, index + HEIGHT_LEAVES_MAX], follow(way, "ending", 1)),
      index ? seek(tree, ["ending"], [index - 1, index - 1 - HEIGHT_LEAVES_MAX], follow(way, "ending", -1)) : null,
    ]);
    const ending = after && { ...readLeafOf("ending", after.leaf), ...after };
    if (ending && exact(ending.height) === 1 + (before ? readLeafOf("ending", before.leaf).height : 0)) {
      return { ending, before };
    }
  }
  throw new Refusal("unreadable", `leaf ${index} is not between the ends of two consecutive heights`);
}
