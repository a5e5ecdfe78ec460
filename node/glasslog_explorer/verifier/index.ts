/** glasslog's verifier for browsers and Node.js (specs/reference/explorer.md). */

export { fromHex, toHex } from "./bytes.ts";
export { followHandOver } from "./epoch-transition.ts";
export { type Leaf, readLeaf, type SignedStatement } from "./leaves.ts";
export { type Comparison, Log, type Witnessed } from "./log.ts";
export { type Verified, verifyBundle } from "./offline.ts";
export type { Opened } from "./openings.ts";
export { type PublisherEntry, Registry, verifyPublisherEntry } from "./publishers.ts";
export { type Receipted, type ReceiptTrust, verifyReceipt, verifyReceipts, verifyTransparent } from "./receipts.ts";
export { type Reason, Refusal } from "./refusal.ts";
export type { Checkpoint } from "./signed-note.ts";
export { filesSource, type WebLimits, webSource } from "./sources.ts";
export { verifyTlogProof } from "./tlog-proof.ts";
export type * from "./types.ts";
