/** Render paginated lists of entries. */

import { describeEntry, describeStanding, describeStatusOf } from "../claims/index.ts";
import type { CreditedEntry, Finder, Query, SearchResult } from "../search/types.ts";
import { say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import { noteClaims } from "./claims.ts";
import { aside, button, list, paragraph, section, sources } from "./components.ts";
import { type Child, element, fill, joined } from "./dom.ts";
import { href, hrefOf } from "./routes.ts";
import type { Screen } from "./screen.ts";
import { type Visit, visit } from "./session.ts";
import { statusTags } from "./status.ts";
import { withheldRow } from "./withheld.ts";

/** Each entry of a long log can cost one download, which matters on a phone. */
const PAGE = 20;

export function typeOf(predicate: "model" | "dataset" | "release" | "pin" | "author"): string {
  return `urn:glasslog:predicate:${predicate}:v1`;
}

const OPENS_THING = (["model", "dataset", "release", "pin"] as const).map(typeOf);

export async function entryRow(entry: CreditedEntry, finder: Finder): Promise<Child> {
  const { kind, title, sentence, things } = describeEntry(entry);
  const artifact = OPENS_THING.includes(entry.statement?.type ?? "") ? things[0] : undefined;
  const place = artifact && hrefOf({ ...artifact, author: entry.author.name });
  const link = element("a", { href: place ?? href("entry", entry.index) }, title || kind);
  const { log } = await visit();
  const status = artifact ? await describeStatusOf(finder, log, { ...artifact, author: entry.author.name }) : null;
  const by = say("site.entry.by", { kind, author: entry.author.name });
  return [
    paragraph(link, statusTags(status)),
    element("p", { class: "soft" }, joined([by, sentence, sources([entry.index])])),
    noteCredit(entry),
    status && status.competing.claims.length > 1 && noteClaims(status.competing, entry.author.name),
  ];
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
