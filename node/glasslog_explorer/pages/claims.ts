/** Render the competing claims on one model or dataset, side by side or as one line in a list. */

import { type AuthorClaim, type CompetingClaims, describeState, type MissingClaim } from "../claims/index.ts";
import { type Sentence, say } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";
import { citedSentence, facts, labLink, list, notice, paragraph, sources, tag } from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { qualifyDay } from "./independence.ts";
import { readDigest } from "./routes.ts";
import type { Screen } from "./screen.ts";
import type { Visit } from "./session.ts";
import { showWork, workLink } from "./status.ts";

/** Parse the digest and the publisher from a route such as `DIGEST/lab-1.example`. */
export function readClaimPlace(argument: string): { digest: Uint8Array | null; publisher: string | undefined } {
  const [, digits, publisher] = /^([0-9a-f]{64})\/(.*)$/is.exec(argument) ?? [];
  return { digest: readDigest(digits ?? argument), publisher: publisher || undefined };
}

/** Render the claims side by side, unless there is only one. `shown` is the author whose claim the page describes. */
export async function showCompeting(
  opened: Visit,
  competing: CompetingClaims | null,
  shown?: string | null,
): Promise<Child> {
  const others = competing?.claims.filter(({ thing }) => thing.author !== shown) ?? [];
  if (!competing || others.length < (shown === undefined ? 2 : 1)) return null;
  const { kind, claims, isContested } = competing;
  const cards = await Promise.all(
    claims.map((claim, place) => showClaim(opened, claim, claim.thing.author === shown, place === 0)),
  );
  const count = claims.length;
  const heading = say(kind === "model" ? "model.claims.heading" : "site.competing.heading", { count });
  const box = notice(
    isContested ? "flagged" : "plain",
    isContested ? say("site.competing.contested", { count }) : heading,
    paragraph(describeOrder(competing)),
    element("ul", { class: "tiles" }, cards),
  );
  box.classList.add("claims");
  return box;
}

async function showClaim(
  { log, finder }: Visit,
  claim: AuthorClaim,
  isShown: boolean,
  isFirst: boolean,
): Promise<HTMLElement> {
  const { thing, licences, origins, withdrawals } = claim;
  const [author, index] = [thing.author ?? "", thing.index ?? 0];
  const unstated = () => element("span", { class: "soft" }, say("model.claims.unstated"));
  const link = workLink(await describeState(finder, thing));
  if (isShown) link.querySelector("a")?.setAttribute("aria-current", "true");
  const withdrawn = withdrawals.map(({ sentence, indices }) => joined([sentence, sources(indices)]));
  const rows = facts([
    [say("model.claims.author"), labLink(author)],
    [say("model.claims.date"), joined([await describeDay(log, index), sources([index])], " · ")],
    [say("model.claims.licence"), licences.length ? { list: licences } : unstated()],
    thing.kind === "model" && [say("model.claims.origin"), list(origins.map(citedSentence), "tight") ?? unstated()],
    [say("model.claims.withdrawal"), list(withdrawn, "tight") ?? say("model.claims.standing")],
  ]);
  return element(
    "li",
    { class: "card" },
    element("h3", {}, joined([link, isFirst && tag(say("site.competing.first"), "plain")])),
    rows,
  );
}

/** Return an entry's date, and say so if only one institute's clock vouches for it (L13). */
export async function describeDay(log: Log, index: number): Promise<Sentence> {
  return qualifyDay(await log.date(index));
}

/** Return the top of a model's or dataset's page: the claims, and which of them the rest is about. */
export async function leadWithClaims(opened: Visit, competing: CompetingClaims, author: string | null): Promise<Child> {
  const claims = await showCompeting(opened, competing, author);
  const shown = element("b", {}, say("model.claims.shown", { author: author ?? "" }));
  return claims && [claims, paragraph(shown, say("site.competing.choose"))];
}

/** Return a page's title. It uses no single author's name for the artifact unless a publisher was selected. */
export function titleOf({ claims }: CompetingClaims, name: Sentence, publisher?: string) {
  const names = [...new Set(claims.map(({ thing }) => thing.name))];
  return publisher === undefined && names.length > 1 ? { list: names } : name;
}

/** Say that the chosen publisher has no claim, and who has one. */
export async function showUnclaimed(screen: Screen, opened: Visit, { publisher, competing, isCut }: MissingClaim) {
  const absent = isCut ? say("site.cut") : say("site.competing.unknown", { publisher });
  const lead = [paragraph(element("b", {}, absent)), await showCompeting(opened, competing, publisher)];
  await screen.show(opened, { lead });
}

/** Return the other authors' claims as a line below an entry of `author` in a list. */
export async function noteCompeting(
  opened: Pick<Visit, "finder">,
  competing: CompetingClaims,
  author: string,
): Promise<HTMLElement> {
  const others = competing.claims.filter(({ thing }) => thing.author !== author);
  const lines = others.map(async ({ thing }) =>
    joined([say("site.competing.also", { author: thing.author ?? "" }), await showWork(opened, thing)]),
  );
  return element("div", { class: "rivals" }, list(await Promise.all(lines)), paragraph(describeOrder(competing)));
}

function describeOrder({ kind, contested }: CompetingClaims): Child {
  const order = say(kind === "model" ? "model.claims.order" : "site.competing.order");
  return joined([...contested.map((sentence) => element("strong", {}, sentence)), order]);
}
