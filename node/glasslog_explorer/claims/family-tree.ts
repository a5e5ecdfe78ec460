/** Types for the tree of a model's or dataset's relatives, which is built from attestations and from pins. */

import type { Sentence } from "../sentences.ts";
import type { Relation } from "./lineage.ts";
import type { Branch } from "./types.ts";

/** A relation and the entry that attests it. `finding` is set if a test found the relation. */
export interface Link {
  relation: Relation | "resembles" | "overlaps";
  index: number;
  finding?: Sentence;
  /** What must be said beside such a finding (Z7). */
  caveat?: Sentence | false;
  /** A model card declares the relation, and the entry only quotes it. */
  isFromCard?: boolean;
}

export interface Relative extends Branch {
  branches: Relative[];
  /** Its relations to the relative that it hangs on: at most one declared, then the strongest finding. */
  links: Link[];
  licence?: string | undefined;
  /** It is a source whose attestation is not cited, and so keeps the name that the citing author gives it. */
  isUncited?: boolean;
  /** What its model card is quoted to say about its licence. */
  card?: Sentence[] | undefined;
  /** Its author attests neither a run nor a base model. */
  lacksOrigin?: boolean;
  /** A descendant by a publisher other than its parent's author. It is drawn, but changes no answer (PB11). */
  isUnweighed?: boolean;
  /** Look up its direct descendants. Absent for an ancestor, and where the log cannot have any. */
  descend?: () => Promise<Generation>;
}

/** With `isCut`, there may be more relatives. `readMore` returns a longer list, if more can be read. */
export interface Generation {
  relatives: Relative[];
  isCut: boolean;
  /** Other publishers may have more descendants than were read. */
  hasMoreUnweighed?: boolean;
  readMore?: () => Promise<Generation>;
}
