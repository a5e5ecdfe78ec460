/** What the page does with dropped files: measure them, and compare them with the imprints of a log. */

export { compareImprints, describeComparison } from "./comparing.ts";
export { measure } from "./measuring.ts";
export { takeImprint } from "./taking.ts";
export type { Comparison, Digested, Imprint, Link, Measured, Progress } from "./types.ts";
