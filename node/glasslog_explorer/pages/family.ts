/**
 * Draw the family of a model or dataset as linked boxes. The drawing is nested lists, which CSS lays out. Its size is
 * bounded: the relatives that do not fit become counts, which open a list below it.
 */

import { describeFamily } from "../claims/family.ts";
import type { Generation, Link, Relative } from "../claims/family-tree.ts";
import { describeState, type WorkState } from "../claims/index.ts";
import { type Sentence, say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { artifactLink, button, panel, sources, tag } from "./components.ts";
import { type Child, element, fill, joined, plainText } from "./dom.ts";
import { distinguishLinks } from "./link-texts.ts";
import { href } from "./routes.ts";
import { MAIN, type Screen } from "./screen.ts";
import type { Visit } from "./session.ts";
import { flagTags, stateTag, withState, workLink } from "./status.ts";

type Side = "up" | "down";

/** Limits: the generations and the boxes on each side of the root. */
const DEPTH_MAX = { up: 4, down: 3 };
const BOXES_MAX = 10;
/** Up to this many siblings are all drawn. Of more, only the first two are. */
const SIBLINGS_MAX = 4;
/** The relatives that an opened count lists at a time. */
const LISTED = 24;
/** The least widths in rem: of a box and of an edge if generations are columns, and of a box if they are rows. */
const [COLUMN, EDGE, ROW] = [9.25, 5.25, 10];
const COLUMNS_MAX = 5;
/** The class of each kind of line, with the sentence that explains it. */
const LINES = { declared: "site.family.declared", quoted: "site.family.card", found: "site.family.found" };

/** A drawn relative with what hangs on it. `counts` are the groups that are not drawn. */
interface Box {
  relative: Relative;
  boxes: Box[];
  counts: Relative[][];
  generation?: Generation | undefined;
  isRepeated?: boolean;
}

export async function drawFamily(screen: Screen, opened: Visit, own: WorkState): Promise<Child> {
  const { thing } = own;
  const { root, similar, isCut } = await describeFamily(opened.finder, thing);
  const drawing = new FamilyDrawing(screen, opened, { ...root, thing }, own);
  const notes = isCut && element("p", { class: "soft small" }, say("site.family.cut"));
  return panel(say("site.family.title"), [
    fill(drawing.place, await drawing.render()),
    await drawing.renderSimilar(similar),
    notes,
  ]);
}

/** Choose the boxes of one side, nearest generation first. Only the descendants of drawn boxes are looked up. */
async function arrange(root: Relative, side: Side, longer: Map<Relative, Generation>): Promise<Box> {
  const top: Box = { relative: root, boxes: [], counts: [] };
  const keyOf = ({ thing }: Relative) => `${toHex(thing.digest)} ${thing.author} ${thing.pinned && thing.name}`;
  const seen = new Set([keyOf(root)]);
  for (let [level, depth, left] = [[top], 1, BOXES_MAX]; level.length; depth++) {
    const generations = await Promise.all(
      level.map(({ relative }) =>
        side === "up" ? { relatives: relative.branches, isCut: false } : (longer.get(relative) ?? relative.descend?.()),
      ),
    );
    for (const [place, box] of level.entries()) {
      box.generation = generations[place];
      const drawn = choose(box.generation?.relatives ?? [], depth > DEPTH_MAX[side] ? 0 : left);
      left -= drawn.length;
      box.counts = group(box.generation?.relatives.filter((relative) => !drawn.includes(relative)) ?? []);
      box.boxes = drawn.map((relative) => {
        const isRepeated = side === "up" ? relative.isRepeated : !!relative.descend && seen.has(keyOf(relative));
        seen.add(keyOf(relative));
        return { relative, boxes: [], counts: [], isRepeated };
      });
    }
    level = level.flatMap(({ boxes }) => boxes).filter(({ isRepeated }) => !isRepeated);
  }
  return top;
}

/** Return the siblings to draw: all of a few; else the first two, and each that would be counted alone. */
function choose(siblings: readonly Relative[], most: number): Relative[] {
  const first = siblings.slice(0, siblings.length > SIBLINGS_MAX ? 2 : undefined);
  const alone = group(siblings.slice(first.length)).filter((members) => members.length === 1);
  return [...first, ...alone.flat()].slice(0, most);
}

/** Group relatives by their kind and relations. */
function group(relatives: readonly Relative[]): Relative[][] {
  const groups = new Map<string, Relative[]>();
  for (const relative of relatives) {
    const key = `${relative.thing.kind} ${relative.links.map(({ relation }) => relation)}`;
    groups.set(key, [...(groups.get(key) ?? []), relative]);
  }
  return [...groups.values()];
}

/** Return whether a generation may have more relatives than were read. */
function isPartial(generation: Generation | undefined): boolean {
  return !!(generation?.isCut || generation?.hasMoreUnweighed);
}

/** Return the number of generations and of outermost boxes beyond a box. */
function measure({ boxes, counts, generation }: Box): { depth: number; breadth: number } {
  const others = counts.length + (isPartial(generation) ? 1 : 0);
  const sizes = boxes.map(measure);
  return {
    depth: Math.max(others && 1, ...sizes.map(({ depth }) => depth + 1)),
    breadth: sizes.reduce((sum, { breadth }) => sum + Math.max(1, breadth), others),
  };
}

class FamilyDrawing {
  readonly place = element("div", { tabindex: "-1" });
  readonly #screen: Screen;
  readonly #opened: Visit;
  readonly #root: Relative;
  /** The state of the root, which its page has read. */
  readonly #own: WorkState;
  /** The generations that were read further on request. */
  readonly #longer = new Map<Relative, Generation>();
  readonly #list = element("div", { id: "relatives", tabindex: "-1" });

  constructor(screen: Screen, opened: Visit, root: Relative, own: WorkState) {
    this.#own = own;
    this.#screen = screen;
    this.#opened = opened;
    this.#root = root;
  }

  async render(): Promise<Child> {
    const root = this.#root;
    const [up, down] = await Promise.all([arrange(root, "up", this.#longer), arrange(root, "down", this.#longer)]);
    const [ancestors, own, descendants] = await Promise.all([
      this.#drawSide(up, "up"),
      this.#drawBox(root),
      this.#drawSide(down, "down"),
    ]);
    const [above, below] = [measure(up), measure(down)];
    const columns = above.depth + 1 + below.depth;
    const drawing = element(
      "div",
      { class: "family", "data-layout": "list", "data-columns": String(columns) },
      ancestors,
      own,
      descendants,
    );
    const gauge = fitLayout(drawing, columns, Math.max(1, above.breadth, below.breadth));
    const legend = Object.entries(LINES).map(
      ([style, name]) =>
        drawing.querySelector(`.line.${style}`) &&
        element("li", {}, element("span", { class: `key ${style}` }), say(name)),
    );
    return [
      element("div", { class: "family-frame" }, gauge, drawing),
      fill(this.#list),
      !descendants &&
        element(
          "p",
          { class: "soft small" },
          say(root.thing.pinned ? "site.family.childless.pin" : "site.family.childless"),
        ),
      columns > 1 && element("ul", { class: "legend" }, legend),
    ];
  }

  /** Render the leads that pinners report. They are beside the tree, because a place in it would imply a direction. */
  async renderSimilar(similar: readonly Relative[]): Promise<Child> {
    if (!similar.length) return null;
    const boxes = similar.map(async (relative) => {
      const entries = element("p", {}, sources(relative.links.map(({ index }) => index)));
      return element("li", {}, await this.#drawBox(relative, entries));
    });
    return element(
      "div",
      { class: "similar" },
      element("h3", {}, say("site.family.similar")),
      element("p", { class: "soft small" }, say("site.family.similar.about")),
      element("ul", { class: "relatives" }, await Promise.all(boxes)),
    );
  }

  /** Return the list of what hangs on a box. Its items are in the order of the flow, from source to product. */
  async #drawSide(parent: Box, side: Side): Promise<Child> {
    const { relative, boxes, counts, generation } = parent;
    const item = (links: readonly Link[], box: Child, beyond?: Child, isCount = false) => {
      const parts = [drawEdge(links, isCount), box, beyond];
      const style = [!beyond && "outermost", links[0]?.finding && "found", links[0]?.isFromCard && "quoted"]
        .filter(Boolean)
        .join(" ");
      return element("li", { class: style }, side === "up" ? parts.reverse() : parts);
    };
    const drawn = boxes.map(async (box) => {
      const note = box.isRepeated && element("p", {}, say("site.family.repeated"));
      return item(
        box.relative.links,
        ...(await Promise.all([this.#drawBox(box.relative, note), this.#drawSide(box, side)])),
      );
    });
    const counted = counts.map(async (members) =>
      item(members[0]?.links ?? [], await this.#drawCount(parent, members, side), null, members.length > 1),
    );
    const items = [
      ...(await Promise.all([...drawn, ...counted])),
      ...(isPartial(generation) ? [item([], this.#drawUnread(parent))] : []),
    ];
    // Findings are outermost, so that no declared relation shares their dashed line on a narrow screen.
    const rank = (row: HTMLElement) => Number(row.classList.contains("found")) * (side === "up" ? -1 : 1);
    items.sort((row, other) => rank(row) - rank(other));
    const label = plainText(nameSide(side, relative));
    return items.length > 0 && element("ul", { class: side, "aria-label": label }, items);
  }

  async #drawBox(relative: Relative, ...more: Child[]): Promise<HTMLElement> {
    const { thing, licence, card = [], note, links, lacksOrigin } = relative;
    const { kind, author, pinned } = thing;
    const isRoot = relative === this.#root;
    const found = await this.#readState(relative);
    const { finding, caveat } = links.find((link) => link.finding) ?? {};
    // The answer has the root's flags, and a box words its own finding.
    const warnings = found?.warnings.filter(({ indices }) => !links.some(({ index }) => indices.includes(index))) ?? [];
    const tags = !isRoot && found && (author !== null || pinned) && flagTags({ ...found, warnings });
    const lines = [
      author !== null && joined([author, licence && element("span", { class: "licence" }, licence)], " · "),
      pinned && say("site.pin.by", { names: pinned.by }),
      ...card,
      note,
      finding,
      caveat,
      joined([tags, lacksOrigin && tag(say("site.family.origin"), "missing")]),
    ];
    const style = isRoot ? "own" : author === null && !thing.pin && !pinned ? "unknown" : "";
    return element(
      "div",
      { class: `relative ${style}`, "aria-current": isRoot && "true" },
      element("p", { class: "kicker" }, say(isRoot ? `site.family.own.${kind}` : `site.thing.${kind}`)),
      element("p", { class: "name" }, this.#drawName(relative, found)),
      lines.map((line) => line && element("p", {}, line)),
      more,
    );
  }

  /** A run has no state, and neither has a source that is known only by its name. */
  async #readState(relative: Relative): Promise<WorkState | null> {
    const { thing } = relative;
    if (relative === this.#root) return this.#own;
    if (thing.kind === "run" || thing.digest.length === 0) return null;
    return describeState(this.#opened.finder, thing);
  }

  #drawName(relative: Relative, found: WorkState | null): Child {
    const { thing, isUncited } = relative;
    if (!found) return artifactLink(thing);
    if (relative === this.#root) return withState(element("span", {}, found.name), thing, found.state);
    // Anybody can attest a digest later, so only an attestation that was cited gives a source its name (Q6).
    if (isUncited && !thing.pinned) return workLink({ ...found, thing }, thing.name);
    return workLink(found);
  }

  /** Draw the relatives that have no box. A single model or dataset is named, because its name fits as well. */
  async #drawCount(parent: Box, members: readonly Relative[], side: Side): Promise<HTMLElement> {
    const [first] = members;
    const count = members.length;
    if (first && count === 1 && first.thing.kind !== "run") {
      const kicker = element("p", { class: "kicker" }, say(`site.thing.${first.thing.kind}`));
      const name = element("p", { class: "name" }, this.#drawName(first, await this.#readState(first)));
      return element("div", { class: "relative brief" }, kicker, name);
    }
    const isMore = parent.boxes.some(({ relative }) => first && group([relative, first]).length === 1);
    const number = isMore ? say("site.family.further", { count }) : count;
    const kind = say(`site.family.many.${first?.thing.kind}`);
    const total = isPartial(parent.generation) ? say("site.family.least", { count: number }) : number;
    const relations = { list: first?.links.map(({ relation }) => say(`site.family.edge.${relation}`)) ?? [] };
    const heading = joined([nameSide(side, parent.relative), relations, total], " · ");
    const label = [element("span", { class: "kicker" }, kind), element("span", { class: "value" }, total)];
    const control = button(joined(label), () => this.#toggle(control, heading, members), "relative count");
    control.setAttribute("aria-expanded", "false");
    control.setAttribute("aria-controls", this.#list.id);
    // The states are read once the count is on the screen, so that they do not delay the answer.
    const observer = new ResizeObserver(() => {
      observer.disconnect();
      void this.#screen.attempt(control.appendChild(element("span")), () => this.#countStates(members));
    });
    if (first?.thing.kind !== "run") observer.observe(control);
    return control;
  }

  /** Say how many of a count's first relatives are withdrawn or flagged, so that the count hides neither. */
  async #countStates(members: readonly Relative[]): Promise<Child> {
    const found = await Promise.all(members.slice(0, LISTED).map((member) => this.#readState(member)));
    return (["withdrawn", "flagged"] as const).map((state) => {
      const count = found.filter((each) => each?.state === state).length;
      const number = members.length > LISTED ? say("site.family.least", { count }) : count;
      return count > 0 && element("span", { class: "tally" }, joined([stateTag(state), number]));
    });
  }

  /** Show or hide the relatives behind a count.  */
  #toggle(control: HTMLElement, heading: Child, members: readonly Relative[]): void {
    const isOpening = control.getAttribute("aria-expanded") === "false";
    for (const other of this.place.querySelectorAll(".count")) {
      other.setAttribute("aria-expanded", String(isOpening && other === control));
    }
    if (!isOpening) return void fill(this.#list);
    const pages = element("div");
    const showFrom = async (start: number) => {
      const page = pages.appendChild(element("div", { tabindex: "-1" }));
      if (start) page.focus({ preventScroll: true });
      await this.#screen.attempt(page, async () => {
        const rows = members.slice(start, start + LISTED).map(async (member) => {
          const entries = element("p", {}, sources(member.links.map(({ index }) => index)));
          return element("li", {}, await this.#drawBox(member, entries));
        });
        const more = button(say("site.more"), () => {
          more.remove();
          void showFrom(start + LISTED);
        });
        return [
          element("ul", { class: "relatives" }, await Promise.all(rows)),
          start + LISTED < members.length && more,
        ];
      });
      distinguishLinks(MAIN);
    };
    fill(this.#list, element("h3", {}, heading), pages).focus();
    void showFrom(0);
  }

  #drawUnread({ relative, generation }: Box): HTMLElement {
    const readMore = generation?.readMore;
    const read = async () => {
      this.place.focus({ preventScroll: true });
      await this.#screen.attempt(this.place, async () => {
        if (readMore) this.#longer.set(relative, await readMore());
        return this.render();
      });
      distinguishLinks(MAIN);
    };
    return element(
      "div",
      { class: "relative unknown" },
      element("p", {}, say("site.family.unread")),
      readMore && element("p", {}, button(say("site.family.read"), read)),
    );
  }
}

function nameSide(side: Side, { thing: { name } }: Relative): Sentence {
  return say(side === "up" ? "site.family.sources" : "site.family.products", { name });
}

/** Return the labelled lines between two boxes. A label links to the entry that attests the relation. */
function drawEdge(links: readonly Link[], isCount: boolean): HTMLElement {
  const lines = links.map(({ relation, index, finding, isFromCard }) => {
    const style = finding ? "found" : isFromCard ? "quoted" : "declared";
    const name = say(`site.family.edge.${relation}`);
    const how = element("span", { class: "unseen" }, say(LINES[style]));
    const title = plainText(say("site.entry.title", { index: String(index) }));
    const label = joined([name, how]);
    const line = isCount ? element("span", {}, label) : element("a", { href: href("entry", index), title }, label);
    return element("div", { class: `line ${style}` }, line);
  });
  return element("div", { class: "edge" }, lines);
}

/**
 * Lay generations out as columns if they fit, else as rows, else as an indented list. Return the empty element that
 * measures the width: observing the drawing itself would loop, since the layout changes its height.
 */
function fitLayout(drawing: HTMLElement, columns: number, breadth: number): HTMLElement {
  const gauge = element("div");
  new ResizeObserver(() => {
    const width = gauge.clientWidth / Number.parseFloat(getComputedStyle(document.documentElement).fontSize);
    const fitsColumns = columns <= COLUMNS_MAX && columns * (COLUMN + EDGE) - EDGE <= width;
    drawing.dataset.layout = fitsColumns ? "columns" : breadth * ROW <= width ? "rows" : "list";
  }).observe(gauge);
  return gauge;
}
