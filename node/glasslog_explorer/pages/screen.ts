/** The container for one page. Log content is added only through `show`, and is removed if any check fails. */

import { type Sentence, type SentenceValue, say } from "../sentences.ts";
import { Refusal } from "../verifier/refusal.ts";
import { button } from "./components.ts";
import { type Child, element, fill, joined, plainText } from "./dom.ts";
import { describeDemo, labelOwnPolicy, showControl } from "./independence.ts";
import { keepFocus, type Position, restorePosition } from "./position.ts";
import { compareWithSome, type Visit } from "./session.ts";
import {
  describeCautions,
  describeCompared,
  describeDamage,
  describeFailure,
  markChecked,
  markUnchecked,
} from "./verification-state.ts";

/** A page renders into its screen. If it throws, the error replaces everything that it rendered. */
export type Page = (screen: Screen, argument: string) => Promise<void>;

export interface PageContent {
  /** Replaces the page's initial heading. */
  title?: SentenceValue;
  /** The kind of thing, above the heading. */
  kicker?: Child;
  /** Below the heading: who attested it, and short facts. */
  byline?: Child;
  /** Buttons beside the heading. */
  actions?: Child;
  /** A picture beside the heading and the form. */
  hero?: Child;
  /** Notices and summary cards, at full width. */
  lead?: Child;
  /** The main column, and a narrower one that follows it on phones. */
  body?: Child;
  side?: Child;
}

/** Everything that comes from the log is in one of these elements. */
const slot = (style: string) => element("div", { class: style, "data-verified": true });
const SLOTS = {
  kicker: slot("kicker"),
  byline: slot("byline"),
  actions: slot("actions buttons"),
  hero: slot("hero"),
  lead: slot("stack"),
  body: slot("stack"),
  side: slot("stack side"),
};
const heading = element("h1", { tabindex: "-1" });
const form = element("div");
const state = element("div", { role: "status" });
const damage = element("div");
const titles = element("div", {}, SLOTS.kicker, heading, SLOTS.byline, form);
export const MAIN = element(
  "main",
  {},
  element("div", { class: "top" }, titles, SLOTS.actions, SLOTS.hero),
  state,
  SLOTS.lead,
  element("div", { class: "split" }, SLOTS.body, SLOTS.side),
);
/** The log's verification state, in the header. */
export const MARK = element("div", { class: "mark" });
/** Says above every page that the log is a demo. The verified validators replace those of the trust policy. */
export const DEMO = element("aside", { class: "demo-banner" });
/** The log's name, in the footer. The page's own settings have one too, but nobody signs those. */
export const ORIGIN = element("span");
let label = labelOwnPolicy();

function fillSlots(content: PageContent): void {
  for (const [name, place] of Object.entries(SLOTS)) fill(place, content[name as keyof typeof SLOTS]);
}

let current: Screen | undefined;

export class Screen {
  readonly again: () => void;
  #title: SentenceValue = say("site.name");
  #hasFailed = false;
  #position: Position | undefined;

  /** `again` shows the same page on a new screen. `position` is where the reader left this page. */
  constructor(again: () => void, position?: Position) {
    this.again = again;
    this.#position = position;
    current = this;
    fill(form);
    fill(ORIGIN);
    fillSlots({});
    fill(DEMO, describeDemo(label));
    fill(MARK, markUnchecked("checking"));
    this.wait(say("site.checking"));
  }

  /** Whether this screen's page is still the current one. */
  get isCurrent(): boolean {
    return current === this;
  }

  /** Whether this screen may still show log content. */
  get isLive(): boolean {
    return this.isCurrent && !this.#hasFailed;
  }

  /** Show the content that does not depend on the log: a heading and form fields. */
  begin(title: SentenceValue, ...fields: Child[]): void {
    this.#title = title;
    name(title);
    fill(form, fields);
  }

  wait(reason: Child): void {
    if (!this.isLive) return;
    fill(state, element("p", { class: "soft" }, reason));
    MAIN.dataset.state = "checking";
  }

  async show(visit: Visit, content: PageContent): Promise<void> {
    const coverage = await visit.finder.coverage();
    if (!this.isLive) return;
    const copies = element("span", {}, say("site.copy.waiting"));
    name(content.title ?? this.#title);
    label = visit.log.independence;
    keepFocus(() => {
      fillSlots(content);
      fill(DEMO, describeDemo(label));
      fill(ORIGIN, say("site.origin", { origin: visit.log.origin }));
      fill(damage, describeDamage(this.again));
      fill(state, damage, showControl(visit.controlled), describeCautions(visit, coverage));
      fill(MARK, markChecked(visit, coverage, copies, MARK.querySelector("[open]") !== null));
    });
    if (this.#position) restorePosition(this.#position);
    this.#position = undefined;
    MAIN.dataset.state = "checked";
    compareWithSome(visit).then(
      (all) =>
        fill(
          copies,
          all.length
            ? joined(all.map((comparison) => describeCompared(comparison, visit.log.size)))
            : say("limits.alone"),
        ),
      (fork) => current?.fail(fork),
    );
  }

  /** Show a requested result, and move scroll position, keyboard focus and screen reader to it. */
  async answer(visit: Visit, label: SentenceValue, ...content: Child[]): Promise<void> {
    const card = element(
      "div",
      { class: "card", role: "region", "aria-label": plainText(label), tabindex: "-1" },
      content,
    );
    await this.show(visit, { lead: card });
    if (!this.isLive || document.activeElement !== heading) return; // the reader has navigated away
    card.focus({ preventScroll: true });
    card.scrollIntoView({ block: "nearest" });
  }

  fail(error: unknown): void {
    if (!this.isLive) return;
    this.#hasFailed = true;
    name(this.#title);
    const failure = error instanceof Refusal ? error.state : "unable";
    fillSlots({});
    fill(ORIGIN);
    fill(state, describeFailure(error, this.again));
    fill(MARK, markUnchecked(failure));
    MAIN.dataset.state = failure;
  }

  /** Run further work for a page that is shown, and render its result or error in `place`. */
  async attempt(place: HTMLElement, work: () => Promise<Child>): Promise<void> {
    fill(place, element("p", { class: "soft" }, say("site.checking")));
    try {
      fill(place, await work());
      // Saving a proof reads files that the page itself did not need.
      keepFocus(() => fill(damage, describeDamage(this.again)));
    } catch (error) {
      if (error instanceof Refusal && error.state === "contradicts") this.fail(error);
      fill(place, describeFailure(error, this.again));
    }
  }

  /** Return a button that starts such work, with a container for the result below it. */
  action(label: Sentence, work: (place: HTMLElement) => Promise<Child>, style?: string): Child {
    const place = element("div", { "aria-live": "polite" });
    let isRunning = false;
    const start = async () => {
      if (isRunning) return;
      isRunning = true;
      await this.attempt(place, () => work(place));
      isRunning = false;
    };
    return [element("p", {}, button(label, start, style)), place];
  }
}

/** Move the keyboard and screen readers to the beginning of a new page. */
export function focusHeading(): void {
  heading.focus({ preventScroll: true });
  scrollTo(0, 0);
}

function name(title: SentenceValue): void {
  fill(heading, title);
  document.title = plainText(say("site.title", { title }));
}
