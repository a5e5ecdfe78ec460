/** Word withheld entries and the notices about them (specs/protocol/withholding.md). */

import type { WithheldEntry } from "../search/types.ts";
import { type Sentence, type SentenceValue, say } from "../sentences.ts";
import { RECORD_OF, type Withholding } from "./declarations.ts";
import { joinSentences } from "./formatting.ts";
import { TYPE_PREFIX } from "./predicate-parser.ts";

/** Say why an answer cannot be given. Nothing but its author is known of an unexplained stub. */
export function describeWithheld({ index, author, isExplained }: WithheldEntry): Sentence {
  const values = { index: String(index), author: author.name };
  return say(isExplained ? "site.withheld.may-matter" : "site.withheld.unknown", values);
}

export function describeNoticeOfWithholding(author: string, { action, index, reference }: Withholding): Sentence {
  return joinSentences(
    say(`site.withheld.action.${action}`, { author, index: String(index) }),
    reference !== undefined && say("site.withheld.reference", { reference }),
  );
}

/** Return the display name of a predicate type, or the type itself if this page does not know it. */
export function describeType(type: string): SentenceValue {
  const kind = type.slice(TYPE_PREFIX.length);
  return Object.hasOwn(RECORD_OF, kind) ? say(`site.claims.kind.${kind.replace(/:.*/, "")}`) : type;
}
