/** Word other authors' claims on the same weights, as in `other_claims.py`. They change no state (AN7). */

import { say } from "../../sentences.ts";
import { type Claim, filterKinds, flatMapAsync, inLogOrder, isDisowned, prioritize } from "../claim.ts";
import type { Claims } from "../claim-lookup.ts";
import { type LoggedWork, nameEntry } from "../declared-bases.ts";
import { withdrawalValues } from "../formatting.ts";
import { listCommitments, onlyDates } from "../root-commitments.ts";
import type { CompetingClaims } from "../types.ts";
import { isForCause, listWithdrawals } from "../withdrawals.ts";
import { type AnswerItem, countOthers, makeItem, type Room } from "./rows.ts";
import { findPage, formatTitle, linkName } from "./work-names.ts";

const CLAIMS_MAX = 2;

/** One author's attestations that claim the weights. */
interface OtherClaim {
  first: Claim;
  works: Claim[];
  isEarlier: boolean;
}

/**
 * Return the first claim on the weights if it is another author's, and then the others that the reader weighs.
 *
 * The first claim is shown whoever made it. A reader prefers a member's claim to a publisher's (PB11), so a member
 * could otherwise hide a publisher's withdrawal by releasing the same weights. `flagging` are the log indices that
 * the model's flags cite.
 */
export async function listOtherClaims(
  claims: Claims,
  model: LoggedWork,
  competing: CompetingClaims,
  flagging: ReadonlySet<number>,
  room: Room,
): Promise<AnswerItem[]> {
  if (model.author === undefined) return [];
  // Other publishers' entries may crowd the author's own out of the first look-up.
  const entries = await Promise.all([
    listCommitments(claims, model.digest),
    listCommitments(claims, model.digest, model.author),
  ]);
  const commitments = Map.groupBy(inLogOrder(entries.flat()), ({ author }) => author);
  const authors = [...commitments.keys()];
  const ownPlace = authors.indexOf(model.author);
  if (ownPlace < 0) return [];

  const weighed = new Set(competing.claims.map(({ thing }) => thing.author));
  const found: OtherClaim[] = [];
  for (const [place, author] of authors.entries()) {
    const isEarlier = place < ownPlace;
    const mayBeFirst = isEarlier && found.length === 0;
    if (author === model.author || !(mayBeFirst || weighed.has(author))) continue;
    const works = filterKinds(commitments.get(author) ?? [], "model:v1", "release:v1").filter(
      (work) => !isDisowned(work),
    );
    const [first] = works;
    if (first && !(await onlyDates(claims, first, model.digest))) found.push({ first, works, isEarlier });
  }

  const shown = room.take(found, CLAIMS_MAX);
  const items = await Promise.all(shown.map((claim) => describeClaim(claims, model.digest, claim, flagging)));
  return [...items, ...countOthers(found.length - shown.length)];
}

async function describeClaim(
  claims: Claims,
  root: Uint8Array,
  claim: OtherClaim,
  flagging: ReadonlySet<number>,
): Promise<AnswerItem> {
  const { first, works, isEarlier } = claim;
  const view = claims.weighing(first.author, Infinity);
  const work = await nameEntry(view, root, first);
  const name = linkName(formatTitle(work.name, work.version), findPage(work));
  const sentences = [say(isEarlier ? "answer.claim.earlier" : "answer.claim.later", { author: first.author, name })];
  const indices = [first.index];

  let withdrawals = inLogOrder(await flatMapAsync(works, (each) => listWithdrawals(view, each)));
  if ((await view.effective(works)).length > 0) {
    // An author who corrected an error has not withdrawn its claim.
    withdrawals = withdrawals.filter(({ predicate }) => predicate.reason !== "error");
  }
  const [withdrawal] = prioritize(prioritize(withdrawals, isForCause), ({ index }) => flagging.has(index));
  if (withdrawal) {
    sentences.push(say("answer.claim.withdrawn", withdrawalValues(withdrawal.predicate)));
    // It flags a release that cites this claim.
    if (!flagging.has(withdrawal.index)) sentences.push(say("answer.claim.no-flag"));
    indices.push(withdrawal.index);
  }
  return makeItem(sentences, indices);
}
