/** The API for dropped files: compute their digests, and compare them with the log's weight fingerprints. */

export { computeDigests } from "./digests.ts";
export { computeFingerprint } from "./fingerprint.ts";
export { compareFingerprints, describeComparison } from "./fingerprint-search.ts";
export type { Comparison, FileDigest, FileDigests, Fingerprint, Link, Progress } from "./types.ts";
