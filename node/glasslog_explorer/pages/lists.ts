/** The lists of models, datasets, labs, and of what the log has something against. */

import { digestOf, readClaim, STATEMENT } from "../claims/claim.ts";
import { describeEntry } from "../claims/index.ts";
import type { Finder, Query } from "../search/types.ts";
import { say } from "../sentences.ts";
import { ADMISSION_TYPE } from "../verifier/publishers.ts";
import { aside, paragraph } from "./components.ts";
import { element } from "./dom.ts";
import { typeOf } from "./entries.ts";
import { type Feed, type Hit, isPinned, isReleased, type Listing, type Row, showListing } from "./results.ts";
import type { Page } from "./screen.ts";
import { type Visit, visit } from "./session.ts";
import { describeCoverage } from "./verification-state.ts";

const PAGE = 20;
/** Each entry of the flagged list is a status to read, and most are not shown. */
const SIFTED = 16;
const STANDINGS = ["members", "publishers"];
const FLAGGING = ["withdrawal:v1", "finding:v1", "finding:v2", "weight-watermark-finding:v1"];

/** Page through the entries of one type or query, newest first. Each type has its own pages, so none crowds out another. */
export function feedOf(finder: Finder, type: string | Query, from?: string, most = PAGE): Feed {
  const query: Query = typeof type === "string" ? { by: "type", type, from } : type;
  let after: number | undefined;
  const feed = {
    hasMore: true,
    async next() {
      const { entries, hasMore } = await finder.find(query, { most, newestFirst: true, after });
      [after, feed.hasMore] = [entries.at(-1)?.index ?? after, hasMore];
      return entries.map((entry) => ({ entry }));
    },
  };
  return feed;
}

/** Page through hits that are already known. */
export function feedFrom(hits: Hit[]): Feed {
  return {
    get hasMore() {
      return hits.length > 0;
    },
    next: async () => hits.splice(0, PAGE),
  };
}

/** Page through the models, pins and datasets that withdrawals or findings are about, however old these are. */
function feedTargets(finder: Finder, kind: string, from: string): Feed {
  const flags = feedOf(finder, `urn:glasslog:predicate:${kind}`, from, SIFTED);
  let waiting: Hit[] = [];
  const pinning = async (hit: Hit) => {
    const claim = "entry" in hit ? readClaim(hit.entry) : null;
    const id = claim?.kind === "withdrawal:v1" ? digestOf(claim.predicate.target, STATEMENT) : null;
    const digest = id ?? (claim && describeEntry(claim.entry).things[0]?.digest);
    if (!claim || !digest) return [];
    const pinner = from === "publishers" ? claim.author : from;
    const query = {
      by: "digest",
      digest,
      as: ["subject", "mention", "id"],
      type: typeOf("pin"),
      from: pinner,
    } as const;
    return (await finder.find(query, { most: SIFTED })).entries.map((entry) => ({ entry }));
  };
  const attesting = async (hit: Hit) => {
    const [target] = "entry" in hit ? describeEntry(hit.entry).things : [];
    if (!target || target.kind === "run") return [];
    const query = { by: "digest", digest: target.digest, as: ["subject"], type: typeOf(target.kind) } as const;
    // A withdrawal concerns its author's own claim. A finding concerns every claim, and these are the first.
    const authors = from === "publishers" && "entry" in hit ? [hit.entry.author.name] : STANDINGS;
    const found = await Promise.all(authors.map((from) => finder.find({ ...query, from }, { most: SIFTED })));
    return found.flatMap(({ entries }) => entries.map((entry) => ({ entry })));
  };
  return {
    get hasMore() {
      return flags.hasMore || waiting.length > 0;
    },
    async next() {
      if (!waiting.length) waiting = await flags.next();
      const hits = (await Promise.all([...waiting.map(attesting), ...waiting.map(pinning)])).flat();
      waiting = [];
      return hits;
    },
  };
}

/** Publishers are listed apart, because identities are cheap (PB11). */
export function groupOfPublishers(takes = (_: Row) => true): Listing["groups"][number] {
  const note = aside(say("site.publisher.checked"));
  return { heading: say("site.publisher.list"), takes: (row) => row.isOfPublisher && takes(row), note };
}

/** Members' pins are listed apart from the models that authors attest as their own (PN1). */
export function groupOfPins(takes = (_: Row) => true): Listing["groups"][number] {
  const note = aside(say("site.pin.meaning"));
  return { heading: say("site.list.pin"), takes: (row) => isPinned(row) && !row.isOfPublisher && takes(row), note };
}

async function describeList({ log, finder }: Visit, kind: string): Promise<Omit<Listing, "empty">> {
  const newest = (most: number, ...types: ("release" | "model" | "pin" | "dataset")[]) =>
    STANDINGS.flatMap((from) => types.map((type) => feedOf(finder, typeOf(type), from, most)));
  const ofMembers = (name: string, takes = (_: Row) => true) => ({
    heading: say(`site.list.${name}`),
    takes: (row: Row) => !row.isOfPublisher && !isPinned(row) && takes(row),
  });
  if (kind === "lab") {
    const members = (await log.members()).toSorted((a, b) => Number(b.role === "author") - Number(a.role === "author"));
    const feeds = [feedFrom(members.map(({ name }) => ({ lab: name }))), feedOf(finder, ADMISSION_TYPE)];
    return { feeds, filters: ["flagged"], groups: [ofMembers("members"), groupOfPublishers()] };
  }
  if (kind === "flagged") {
    const targets = STANDINGS.flatMap((from) => FLAGGING.map((type) => feedTargets(finder, type, from)));
    return {
      feeds: [...newest(SIFTED, "release", "model", "pin", "dataset"), ...targets],
      filters: ["model", "dataset"],
      groups: [
        ofMembers("model", (row) => row.kind === "model"),
        groupOfPins(),
        ofMembers("dataset"),
        groupOfPublishers(),
      ],
      isFlaggedOnly: true,
    };
  }
  if (kind === "dataset") {
    return { feeds: newest(PAGE, "dataset"), filters: ["flagged"], groups: [ofMembers("newest"), groupOfPublishers()] };
  }
  if (kind === "pin") {
    const groups = [{ ...groupOfPins(), heading: say("site.list.pin.members") }, groupOfPublishers()];
    return { feeds: newest(PAGE, "pin"), filters: ["flagged"], groups };
  }
  return {
    feeds: kind === "release" ? newest(PAGE, "release") : newest(PAGE, "release", "model", "pin"),
    filters: kind === "release" ? ["flagged"] : ["released", "pinned", "flagged"],
    groups: [ofMembers("released", isReleased), groupOfPins(), ofMembers("others"), groupOfPublishers()],
  };
}

export const showList: Page = async (screen, argument) => {
  const kind = ["model", "pin", "dataset", "lab", "flagged"].find((kind) => kind === argument) ?? "release";
  screen.begin(
    say(`site.list.${kind}`),
    aside(say(kind === "flagged" ? "site.list.about-flagged" : "site.search.names")),
  );
  const opened = await visit();
  const empty = (isOpen: boolean) => paragraph(say(isOpen ? "site.unknown.unsure" : "site.list.empty"));
  const rows = await showListing(screen, opened, { ...(await describeList(opened, kind)), empty });
  const coverage = aside(...describeCoverage(await opened.finder.coverage()));
  await screen.show(opened, { lead: [element("div", { class: "panel" }, rows), coverage] });
};
