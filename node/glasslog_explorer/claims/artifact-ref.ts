/** Types for references to models, runs and datasets. Both parsed claims and page content use them. */

import type { Resource } from "./declarations.ts";

/** A reference to a model, run or dataset. `author` and `index` are null if no entry attests it. */
export interface ArtifactRef {
  kind: "model" | "run" | "dataset";
  /** Empty if only a name is given. A run has no page. */
  digest: Uint8Array;
  /** The digest to pass to `describeModel` instead, if the search index cannot have `digest`. See `addressOf`. */
  address?: Uint8Array;
  /** The author's name for the artifact, or its abbreviated digest. */
  name: string;
  author: string | null;
  index: number | null;
  pin?: HubReference;
  /** The pin by which a model is shown. `author` is then null, because a pinner claims no authorship (PN1). */
  pinned?: { index: number; by: string };
}

/** `author` cites a base model by its Hugging Face repository and commit. It says nothing of its maker (Q13). */
export interface HubReference {
  repository: string;
  commit: string;
  author: string;
  /** The entry that has the reference. */
  index: number;
  /** Absent unless the reference quotes the model card. */
  card?: CardClaims;
}

/** The licence and the base models that a model card declares. */
export interface CardClaims {
  licence: string | undefined;
  bases: Resource[];
}
