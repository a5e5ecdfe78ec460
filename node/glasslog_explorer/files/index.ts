/** What the page does with dropped files: measure them, and compare them with the imprints of a log. */

import type { Finder } from "../search/types.ts";
import type { Said } from "../sentences.ts";
import type { Comparison, Imprint, Measured, Progress } from "./types.ts";

export type { Comparison, Digested, Imprint, Link, Measured, Progress } from "./types.ts";

/** Read the files once, in a worker; `progress` counts bytes. */
export declare function measure(files: File[], progress: Progress): Promise<Measured>;

/** Read the matrices of the model in these files, in a worker; `progress` counts bytes. */
export declare function takeImprint(files: File[], progress: Progress): Promise<Imprint>;

/** Say what `compareImprints` would load. Throws the finder's `Refusal`. */
export declare function describeComparison(finder: Finder): Promise<Said>;

/** Compare with the log's imprints, in the page: it pauses often. Throws the finder's `Refusal`. */
export declare function compareImprints(imprint: Imprint, finder: Finder, progress: Progress): Promise<Comparison>;
