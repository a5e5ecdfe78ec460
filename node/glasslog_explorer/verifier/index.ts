/** glasslog's verifier for browsers and Node.js (specs/javascript.md). */

export { fromHex, toHex } from "./bytes.ts";
export { followHandOver } from "./handover.ts";
export { type Leaf, readLeaf } from "./leaves.ts";
export { type Comparison, Log, type Trust, type Witnessed } from "./log.ts";
export { type Reason, Refusal } from "./refusal.ts";
export { filesSource, type WebLimits, webSource } from "./sources.ts";
export type * from "./types.ts";
