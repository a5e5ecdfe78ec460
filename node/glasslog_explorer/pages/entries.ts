/** Render paginated lists of entries. */

import { readClaim } from "../claims/claim.ts";
import { findSubjects } from "../claims/entry-subjects.ts";
import { describeEntry, describeStanding, describeState } from "../claims/index.ts";
import type { CreditedEntry, Finder, Query, SearchResult } from "../search/types.ts";
import { say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import { noteCompeting } from "./claims.ts";
import { aside, button, list, paragraph, section, sources } from "./components.ts";
import { type Child, element, fill, joined } from "./dom.ts";
import { href } from "./routes.ts";
import type { Screen } from "./screen.ts";
import type { Visit } from "./session.ts";
import { showWork, workLink } from "./status.ts";
import { withheldRow } from "./withheld.ts";

/** Each entry of a long log can cost one download, which matters on a phone. */
const PAGE = 20;

export function typeOf(predicate: "model" | "dataset" | "release" | "pin" | "author"): string {
  return `urn:glasslog:predicate:${predicate}:v1`;
}

const OPENS_THING = (["model", "dataset", "release", "pin"] as const).map(typeOf);

export async function entryRow(entry: CreditedEntry, finder: Finder): Promise<Child> {
  const { kind, sentence, things } = describeEntry(entry);
  const author = entry.author.name;
  const [thing] = OPENS_THING.includes(entry.statement?.type ?? "") ? things : [];
  const work = thing && (await describeState(finder, { ...thing, author }));
  const by = say("site.entry.by", { kind, author });
  return [
    paragraph(work ? workLink(work) : await nameEntry(entry, finder)),
    element("p", { class: "soft" }, joined([by, sentence, sources([entry.index])])),
    noteCredit(entry),
    work && work.competing.claims.length > 1 && (await noteCompeting({ finder }, work.competing, author)),
  ];
}

/** Link to an entry that is no model, pin or dataset, and name the first of those that it is about, with its state. */
async function nameEntry(entry: CreditedEntry, finder: Finder): Promise<Child> {
  const { kind, title } = describeEntry(entry);
  const { works, cited } = await findSubjects(finder, entry);
  const [first] = works;
  const about = first ? await showWork({ finder }, first) : cited && linkEntry(cited);
  const hasOwnName = !about || readClaim(entry)?.kind === "training-run:v1";
  const link = element("a", { href: href("entry", entry.index) }, (hasOwnName && title) || kind);
  return joined([link, about], " · ");
}

/** Link to an entry by its kind, and for a run by its name too. */
export function linkEntry(entry: Entry): HTMLElement {
  const { kind, title } = describeEntry(entry);
  const name = readClaim(entry)?.kind === "training-run:v1" && title;
  const label = say("site.entry.title", { index: String(entry.index) });
  return element("a", { href: href("entry", entry.index) }, joined([kind, name, label], " · "));
}

/** Say that an entry is disowned or rejected. */
export function noteCredit(entry: CreditedEntry): Child {
  const standing = describeStanding(entry);
  return standing && paragraph(element("strong", {}, standing));
}

/** Render the separate list of what publishers attest about another author's work. */
export async function showUnweighed({ finder }: Visit, { entries, hasMore }: SearchResult): Promise<Child> {
  const rows = list(await Promise.all(entries.map((entry) => entryRow(entry, finder))), "entries");
  const rest = hasMore && paragraph(say("site.publisher.more"));
  return section(
    say("site.publisher.others"),
    (rows || rest) && [
      rows,
      rest,
      element("div", { class: "small" }, aside(say("site.publisher.unweighed"), say("site.publisher.checked"))),
    ],
    "panel publishers",
  );
}

/** Like `listEntries`, for members' entries and then, in a list of their own, publishers'. */
export async function listByStanding(screen: Screen, finder: Finder, listing: Listing): Promise<Child> {
  const [members, publishers] = await Promise.all(
    ["members", "publishers"].map((from) =>
      listEntries(screen, finder, { ...listing, query: { ...listing.query, from } }),
    ),
  );
  if (!publishers) return members;
  return [
    members,
    element("p", {}, element("b", {}, say("site.publisher.list"))),
    aside(say("site.publisher.checked")),
    publishers,
  ];
}

export interface Listing {
  query: Query;
  newestFirst?: boolean;
  most?: number;
  row?: (entry: Entry, finder: Finder) => Child | Promise<Child>;
}

/** Render the first matching entries, with a button that loads more. Null if there are none. */
export async function listEntries(screen: Screen, finder: Finder, listing: Listing): Promise<HTMLElement | null> {
  const { query, newestFirst = false, most = PAGE, row = entryRow } = listing;
  const rows = element("ul", { class: "entries" });
  const next = element("p");
  const outcome = element("div", { "aria-live": "polite" });
  const add = async ({ entries, hasMore, withheld = [] }: SearchResult) => {
    const compare = (one: { index: number }, other: { index: number }) =>
      (one.index - other.index) * (newestFirst ? -1 : 1);
    // A stub after this page's last entry is met again by the next page.
    const last = hasMore && entries.at(-1);
    const stubs = withheld.map(({ entry }) => entry).filter((stub) => !last || compare(stub, last) < 0);
    const added = await Promise.all(
      [...entries, ...stubs]
        .sort(compare)
        .map(async (entry) =>
          element("li", {}, await ("stub" in entry ? withheldRow(entry, finder.log) : row(entry, finder))),
        ),
    );
    const loadMore = () => {
      fill(next);
      screen.attempt(outcome, async () => {
        const found = await finder.find(query, { most: PAGE, newestFirst, after: entries.at(-1)?.index });
        (await add(found))[0]?.querySelector<HTMLElement>("a, input")?.focus();
        return null;
      });
    };
    rows.append(...added);
    fill(next, hasMore && (entries.length ? button(say("site.more"), loadMore) : say("site.publisher.more")));
    return added;
  };
  const first = await finder.find(query, { most, newestFirst });
  await add(first);
  return rows.childElementCount || first.hasMore ? element("div", {}, rows, next, outcome) : null;
}
