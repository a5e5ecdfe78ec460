/** Render models, datasets and labs as rows with their status, in groups, with filters and counts. */

import { filterKinds, inLogOrder, isRestated, readClaim } from "../claims/claim.ts";
import { listFirstNames, truncate } from "../claims/formatting.ts";
import { type ArtifactRef, describeEntry, describeLab, describeState, type WorkState } from "../claims/index.ts";
import { type LoggedPin, sourceKey, toPinRef } from "../claims/logged-pins.ts";
import { describeCommit } from "../claims/pin.ts";
import { GRADE, readNamed } from "../search/matching.ts";
import type { CreditedEntry } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { asRefusal } from "../verifier/refusal.ts";
import { noteCompeting } from "./claims.ts";
import { aside, button, labLink, nameCaution, paragraph, sources, tag } from "./components.ts";
import { type Child, element, fill, joined } from "./dom.ts";
import { entryRow, noteCredit, typeOf } from "./entries.ts";
import { namePinners, showSource } from "./pin-rows.ts";
import { showPublisher } from "./publishers.ts";
import { hrefOf } from "./routes.ts";
import type { Screen } from "./screen.ts";
import type { Visit } from "./session.ts";
import { flagTags, workLink } from "./status.ts";

/** In a longer log each status costs many requests, so rows appear first and their statuses follow. */
export const SHORT_LOG = 16_384;
const STATUSES_AT_ONCE = 4;
const VERSIONS_SHOWN = 3;

/** An entry, or a member or publisher by its name. `suspect` is the unclaimed model of a finding. */
export type Hit = { grade?: number } & ({ entry: CreditedEntry; suspect?: ArtifactRef } | { lab: string });

export interface Feed {
  next(): Promise<Hit[]>;
  readonly hasMore: boolean;
}

/** One author's model or dataset, a pinned commit, a lab, or an entry that is neither. */
export interface Row {
  kind: "model" | "dataset" | "lab" | "entry";
  author: string;
  artifact?: ArtifactRef;
  /** For a pinned model, one of the pins. `author` is then its pinner. */
  pin?: LoggedPin;
  /** The entries that led to it, best first. */
  entries: CreditedEntry[];
  grade: number;
  isOfPublisher: boolean;
  /** Undefined until it has been read. */
  status?: RowStatus;
}

interface RowStatus {
  /** The state and name of a model, pin or dataset. */
  work?: WorkState;
  tags?: Child;
  notes?: Child;
  isFlagged?: boolean;
  isCut?: boolean;
  /** The name belongs to no publisher, or with `isCut` could not be checked. */
  isVoid?: boolean;
  /** The newest pin of the row's commit by each pinner. */
  pins?: LoggedPin[];
}

export function isReleased({ entries }: Row): boolean {
  return entries.some(({ statement }) => statement?.type === typeOf("release"));
}

export function isPinned({ pin }: Row): boolean {
  return pin !== undefined;
}

/** A source without commits may change at any time, so each of its pins has a row. */
function keyOf({ kind, author, artifact, entries, pin, isOfPublisher }: Omit<Row, "grade">): string {
  if (pin) return `pin ${sourceKey(pin)} ${pin.predicate.commit ?? pin.index} ${isOfPublisher ? author : ""}`;
  return `${kind} ${kind === "entry" ? entries[0]?.index : artifact && toHex(artifact.digest)} ${author}`;
}

/** Merge hits into rows: a model's attestation and its releases make one, and so do members' pins of one commit. */
export function addRows(rows: Map<string, Row>, hits: readonly Hit[]): Map<string, Row> {
  for (const hit of hits) {
    const found = "lab" in hit ? labRow(hit.lab) : toRow(hit.entry, hit.suspect);
    if (!found) continue;
    const key = keyOf(found);
    const [known, grade] = [rows.get(key), hit.grade ?? GRADE.exact];
    if (!known) rows.set(key, { ...found, grade });
    else if (grade >= known.grade) known.entries.push(...found.entries);
    else Object.assign(known, found, { grade, entries: [...found.entries, ...known.entries] });
    // A release without a content root has only a package URL, so its row takes the name of the model attestation.
    const claim = "entry" in hit ? readClaim(hit.entry) : null;
    if (known && claim?.kind === "model:v1" && claim.filesDigest) known.artifact = found.artifact;
  }
  return rows;
}

function labRow(author: string, ...entries: CreditedEntry[]): Omit<Row, "grade"> {
  return { kind: "lab", author, entries, isOfPublisher: author.includes("@") };
}

function toRow(entry: CreditedEntry, suspect?: ArtifactRef): Omit<Row, "grade"> | null {
  const [claim, author] = [readClaim(entry), entry.author.name];
  if (claim && isRestated(claim)) return null;
  const { kind, names = [] } = (!entry.rejection && entry.statement && readNamed(entry.statement)) || {};
  if (kind === "publisher") return names[0]?.includes("@") ? labRow(names[0], entry) : null;
  if (kind === "lab" && claim) return labRow(author, entry);
  const base = { author, entries: [entry], isOfPublisher: !!(entry.relayed ?? entry.rejection) };
  if (suspect) return { ...base, kind: "model", artifact: suspect };
  if (claim?.kind === "pin:v1") return { ...base, kind: "model", artifact: toPinRef(claim), pin: claim };
  const [artifact] = describeEntry(entry).things;
  return artifact && artifact.kind !== "run" && artifact.kind === kind
    ? { ...base, kind: artifact.kind, artifact: { ...artifact, author } }
    : { ...base, kind: "entry" };
}

export async function readStatus(opened: Visit, row: Row): Promise<RowStatus> {
  const { finder } = opened;
  const { kind, author, artifact, entries } = row;
  if (kind === "lab") return readLabStatus(opened, row);
  if (row.pin) {
    const { pins, status } = await describeCommit(finder, row.pin);
    return { ...summarizeState(status), pins };
  }
  if (kind === "entry" || !artifact) return { notes: entries[0] && (await entryRow(entries[0], finder)) };

  const work = await describeState(finder, artifact);
  const { competing } = work;
  const own = competing.claims.find(({ thing }) => thing.author === author);
  // Without this tag, a model about which nothing is stated would look better than a flagged one.
  const lacksOrigin = kind === "model" && own?.origins.length === 0 && work.state === "not-flagged";
  const summary = summarizeState(work);
  return {
    ...summary,
    tags: joined([
      summary.tags,
      own?.hasRun && tag(say("site.list.recorded"), "stated"),
      lacksOrigin && tag(say("site.family.origin"), "missing"),
    ]),
    notes: [
      own?.origins[0] && aside(own.origins[0].sentence),
      competing.claims.length > 1 && (await noteCompeting(opened, competing, author)),
    ],
  };
}

function summarizeState(work: WorkState): RowStatus {
  // Another member's withdrawal of a pin's weights changes no state, but must not be missed in the flagged list.
  const isAgainst = work.state === "withdrawn" || work.state === "flagged" || work.warnings.length > 0;
  return { work, tags: flagTags(work), isFlagged: isAgainst, isCut: work.isCut };
}

async function readLabStatus({ log, finder }: Visit, { author, entries, isOfPublisher }: Row): Promise<RowStatus> {
  const publisher = await finder.publisher(author).catch((error) => {
    if (asRefusal(error).reason !== "limit") throw error;
    return undefined;
  });
  if (isOfPublisher && !publisher) return { isVoid: true, isCut: publisher === undefined };
  const [members, { notices, evidence, isCut }, profiles] = await Promise.all([
    log.members(),
    describeLab(finder, author),
    finder.find({ by: "author", author, type: typeOf("author") }, { most: 1, newestFirst: true }),
  ]);
  const member = members.find(({ name }) => name === author);
  const declared = new Map(
    [...entries.slice(0, 1), ...profiles.entries].flatMap((entry) => {
      const claim = readClaim(entry);
      const isOwn = claim?.kind === "author:v1" && claim.author === author;
      return isOwn ? [[claim.predicate.organisation.name, claim.index] as const] : [];
    }),
  );
  const isAccused = notices.length + evidence.length > 0;
  return {
    tags: joined([
      isAccused && tag(say("site.list.notices"), "flagged"),
      isCut && tag(say("site.status.unread"), "missing"),
    ]),
    notes: [
      member && aside(joined([say(`site.role.${member.role}`), { place: member.jurisdiction }], " · ")),
      [...declared].map(([name, index]) => aside(say("site.list.declared", { name }), sources([index]))),
      publisher && (await showPublisher(log, publisher)),
    ],
    isFlagged: isAccused,
    isCut,
  };
}

/** Render a row. A `brief` one omits the lines that are not needed to tell who attested what. */
export function drawRow(row: Row, item = element("li"), brief = false): HTMLLIElement {
  const { kind, author, artifact, entries, status } = row;
  if (kind === "entry") return fill(item, element("div", { class: "notes" }, status?.notes));
  item.classList.toggle("pinned", isPinned(row));
  if (row.pin) return fill(item, drawPinned(row.pin, status, brief));
  const [first] = entries;
  const stated = entries.flatMap(({ statement }) => (artifact && statement && readNamed(statement)?.names) || []);
  const aliases = [...new Set(stated)].filter((name) => name !== artifact?.name).slice(0, 2);
  // The row's author may only have dated or tested the model.
  const isClaimant = !status?.work || status.work.thing.author === author;
  const tags = [
    artifact && nameCaution(artifact.name),
    status ? status.tags : tag(say("site.checking"), "missing"),
    isReleased(row) && tagReleases(row),
  ];
  return fill(
    item,
    element("b", {}, artifact ? showName(artifact, status) : labLink(author)),
    element(
      "span",
      { class: "soft" },
      artifact?.author && say(isClaimant ? "site.list.by" : "site.list.dated", { author }),
    ),
    element("span", { class: "tags" }, joined(tags)),
    element(
      "div",
      { class: "notes" },
      !brief && aliases.length > 0 && aside({ list: aliases }),
      artifact && first && noteCredit(first),
      !brief && status?.notes,
    ),
  );
}

/** In a long log, a row has the name that its entry gives it until its state is read. */
function showName(artifact: ArtifactRef, status: RowStatus | undefined): Child {
  if (status?.work) return workLink(status.work);
  return element("a", { href: hrefOf(artifact) ?? undefined }, artifact.name);
}

/** A model's name has its first version, so the tag has the versions that led to the row if there are others. */
function tagReleases({ entries, status }: Row): Child {
  const releases = filterKinds(
    entries.flatMap((entry) => readClaim(entry) ?? []),
    "release:v1",
  );
  const versions = [...new Set(inLogOrder(releases).map(({ predicate }) => truncate(predicate.version)))];
  if (status?.work && versions.some((version) => version !== status.work?.version)) {
    return tag(say("site.list.versions", { versions: listFirstNames(versions, VERSIONS_SHOWN) }), "plain");
  }
  return !status?.isFlagged && tag(say("site.list.released"), "plain");
}

function drawPinned(found: LoggedPin, status: RowStatus | undefined, brief: boolean): Child {
  const pins = status?.pins ?? [found];
  const pin = pins.find(({ index }) => index === status?.work?.thing.index) ?? found;
  const licence = pin.predicate.cardLicense;
  const details = joined([showSource(pin), licence && say("site.pin.licence", { licence })], " · ");
  return [
    element("b", {}, showName(toPinRef(pin), status)),
    element("span", { class: "soft" }, namePinners(pins)),
    element(
      "span",
      { class: "tags" },
      nameCaution(toPinRef(pin).name),
      status ? status.tags : tag(say("site.checking"), "missing"),
    ),
    element("div", { class: "notes" }, !brief && aside(details), noteCredit(pin.entry)),
  ];
}

export interface Listing {
  feeds: readonly Feed[];
  /** A row is in the first group that takes it, and is omitted if none does. Rows of an `aside` are not counted. */
  groups: readonly { heading: Sentence; takes(row: Row): boolean; note?: Child; isAside?: boolean }[];
  filters: readonly (keyof typeof FILTERS)[];
  /** Only flagged rows are shown. */
  isFlaggedOnly?: boolean;
  /** What to say if no row counts. `isOpen` is true if a part of the log was not searched. */
  empty(isOpen: boolean): Child;
  /** Called with all rows after each page of the feeds. */
  onRead?(rows: readonly Row[]): void;
  /** Called with the flagged rows whenever they may have changed. `isOpen` is true if there may be more. */
  onFlagged?(rows: readonly Row[], isOpen: boolean): void;
}

const FILTERS = {
  all: () => true,
  model: ({ kind }) => kind === "model",
  dataset: ({ kind }) => kind === "dataset",
  lab: ({ kind }) => kind === "lab",
  released: isReleased,
  pinned: isPinned,
  flagged: ({ status }) => !!status?.isFlagged,
} satisfies Record<string, (row: Row) => boolean>;

/** Read the first page of each feed, and render the rows with a button that reads the next. */
export async function showListing(screen: Screen, opened: Visit, listing: Listing): Promise<HTMLElement> {
  const { indexed, read } = await opened.finder.coverage();
  const view = new ListingView(screen, opened, listing, indexed < read);
  await view.load();
  return view.root;
}

class ListingView {
  readonly root = element("div", { class: "listing" });
  readonly #screen: Screen;
  readonly #opened: Visit;
  readonly #listing: Listing;
  readonly #hasGap: boolean;
  readonly #rows = new Map<string, Row>();
  readonly #items = new Map<Row, HTMLLIElement>();
  readonly #buttons;
  readonly #sections;
  readonly #filters = element("div", { class: "filters buttons" });
  readonly #empty = element("div", { "aria-live": "polite" });
  readonly #outcome = element("div", { "aria-live": "polite" });
  readonly #more = button(say("site.more"), () => this.#loadMore());
  #chosen: keyof typeof FILTERS;
  #isLoading = false;

  constructor(screen: Screen, opened: Visit, listing: Listing, hasGap: boolean) {
    this.#screen = screen;
    this.#opened = opened;
    this.#listing = listing;
    this.#hasGap = hasGap;
    // The filter is kept with the place in the browser's history, so that Back finds it.
    this.#chosen = listing.filters.find((name) => name === history.state?.filter) ?? "all";
    this.#buttons = (["all", ...listing.filters] as const).map((name) => {
      const choose = () => {
        this.#chosen = name;
        history.replaceState({ ...history.state, filter: name }, "");
        this.#refresh();
      };
      return { name, control: button(null, choose) };
    });
    this.#sections = listing.groups.map((group) => {
      const rows = element("ul", { class: "entries rows" });
      const style = group.isAside && "notice missing";
      return {
        group,
        rows,
        section: element("section", { class: style }, element("h2", {}, group.heading), group.note, rows),
      };
    });
    fill(
      this.#filters,
      this.#buttons.map(({ control }) => control),
    );
    const sections = this.#sections.map(({ section }) => section);
    fill(this.root, this.#filters, this.#empty, sections, paragraph(this.#more), this.#outcome);
  }

  async load(): Promise<void> {
    const read = await Promise.allSettled(
      this.#listing.feeds.map(async (feed) => feed.hasMore && addRows(this.#rows, await feed.next())),
    );
    const newest = ({ entries }: Row) => entries[0]?.index ?? Infinity;
    const rows = [...this.#rows.values()].sort(
      (a, b) => Number(a.isOfPublisher) - Number(b.isOfPublisher) || a.grade - b.grade || newest(b) - newest(a) || 0,
    );
    for (const row of rows) {
      this.#items.set(row, drawRow(row, this.#items.get(row)));
      this.#sectionOf(row)?.rows.append(this.#items.get(row) ?? "");
    }
    this.#refresh();
    this.#listing.onRead?.(rows);
    for (const outcome of read) if (outcome.status === "rejected") throw outcome.reason;
    const statuses = this.#readStatuses(rows.filter(({ status }) => !status));
    if (this.#opened.log.size <= SHORT_LOG) await statuses;
    else statuses.catch((error) => this.#screen.fail(error));
  }

  async #loadMore(): Promise<void> {
    if (this.#isLoading) return;
    const known = new Set(this.#items.values());
    this.#isLoading = true;
    await this.#screen.attempt(this.#outcome, () => this.load().then(() => null));
    this.#isLoading = false;
    const added = [...this.root.querySelectorAll<HTMLLIElement>(".rows > li:not([hidden])")];
    added
      .find((item) => !known.has(item))
      ?.querySelector("a")
      ?.focus();
  }

  async #readStatuses(waiting: Row[]): Promise<void> {
    const work = async () => {
      for (let row = waiting.shift(); row && this.#screen.isLive; row = waiting.shift()) {
        row.status = await readStatus(this.#opened, row);
        const item = this.#items.get(row);
        const hadFocus = item?.contains(document.activeElement);
        drawRow(row, item);
        if (hadFocus) item?.querySelector("a")?.focus();
        this.#refresh();
      }
    };
    await Promise.all(Array.from({ length: STATUSES_AT_ONCE }, work));
  }

  #sectionOf(row: Row) {
    return this.#sections.find(({ group }) => group.takes(row));
  }

  /** Apply the filter, and count. A count is a lower bound while anything that could raise it is unread. */
  #refresh(): void {
    const { feeds, isFlaggedOnly, empty } = this.#listing;
    const all = [...this.#rows.values()];
    // Whether these rows belong in the list depends on their statuses.
    const isConditional = (row: Row) => isFlaggedOnly || (row.kind === "lab" && row.isOfPublisher);
    const isListed = (row: Row) =>
      row.status ? !row.status.isVoid && (!isFlaggedOnly || FILTERS.flagged(row)) : !isConditional(row);
    const counted = all.filter((row) => isListed(row) && this.#sectionOf(row) && !this.#sectionOf(row)?.group.isAside);
    const hasMore = feeds.some((feed) => feed.hasMore);
    const unsure = all.filter(({ status }) => !status || status.isCut);
    const isOpen = (name: string) =>
      hasMore ||
      this.#hasGap ||
      this.#opened.finder.withheld.met.length > 0 ||
      unsure.some((row) => (name === "flagged" ? !FILTERS.flagged(row) : !isListed(row)));
    for (const { name, control } of this.#buttons) {
      const count = counted.filter(FILTERS[name]).length;
      const number = isOpen(name) ? count > 0 && say("site.list.at-least", { count }) : [count];
      fill(control, joined([say(`site.list.${name}`), number && element("span", { class: "count" }, number)]));
      control.ariaPressed = String(name === this.#chosen);
      control.hidden = !count && name !== "flagged" && name !== this.#chosen;
    }
    for (const [row, item] of this.#items) item.hidden = !isListed(row) || !FILTERS[this.#chosen](row);
    for (const { section, rows } of this.#sections) section.hidden = !rows.querySelector(":scope > :not([hidden])");
    this.#listing.onFlagged?.(counted.filter(FILTERS.flagged), isOpen("flagged"));
    this.#filters.hidden = !counted.length;
    this.#more.hidden = !hasMore;
    const isAwaited = all.some((row) => !row.status && isConditional(row));
    const none = say(isOpen(this.#chosen) ? "site.unknown.unsure" : "site.list.empty");
    const nothing = isAwaited ? aside(say("site.checking")) : counted.length ? paragraph(none) : empty(isOpen("all"));
    fill(this.#empty, !counted.some(FILTERS[this.#chosen]) && nothing);
  }
}
