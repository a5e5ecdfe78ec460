/** What one page is shown on. Words of the log reach it by `show` alone, and leave it when anything fails. */

import { type Filling, type Said, say } from "../sentences.ts";
import { Refusal } from "../verifier/refusal.ts";
import { type Child, element, fill, joined, words } from "./dom.ts";
import { button } from "./parts.ts";
import { tellChecked, tellCompared, tellFailure } from "./states.ts";
import { compareWithSome, type Visit } from "./visit.ts";

/** A page fills its screen. What it throws is shown in the place of all that it told. */
export type Page = (screen: Screen, argument: string) => Promise<void>;

export interface Telling {
  /** Takes the place of the heading that the page began with. */
  title?: Filling;
  /** What stands above the page's state, and what below. */
  lead?: Child;
  body?: Child;
}

const heading = element("h1", { tabindex: "-1" });
const form = element("div");
const lead = element("div");
const state = element("div", { role: "status" });
const body = element("div");
export const MAIN = element("main", {}, heading, form, lead, state, body);

let current: Screen | undefined;

export class Screen {
  readonly again: () => void;
  #title: Filling = say("site.name");
  #hasFailed = false;

  /** `again` shows the same page on a new screen. */
  constructor(again: () => void) {
    this.again = again;
    current = this;
    for (const part of [form, lead, body]) fill(part);
    this.wait(say("site.checking"));
  }

  /** Whether its page is still the one that is read. */
  get isCurrent(): boolean {
    return current === this;
  }

  /** Whether it may still show something of the log. */
  get isLive(): boolean {
    return this.isCurrent && !this.#hasFailed;
  }

  /** Show what needs no log: a heading, and fields. */
  begin(title: Filling, ...fields: Child[]): void {
    this.#title = title;
    name(title);
    fill(form, fields);
  }

  wait(why: Child): void {
    if (!this.isLive) return;
    fill(state, element("div", { class: "state" }, element("p", {}, why)));
    MAIN.dataset.state = "checking";
  }

  async show(visit: Visit, telling: Telling): Promise<void> {
    const coverage = await visit.finder.coverage();
    if (!this.isLive) return;
    const copies = element("span", {}, say("site.copy.waiting"));
    name(telling.title ?? this.#title);
    fill(lead, telling.lead);
    fill(state, tellChecked(visit, coverage, copies));
    fill(body, telling.body);
    MAIN.dataset.state = "checked";
    compareWithSome(visit.log).then(
      (all) =>
        fill(copies, all.length ? joined(all.map((one) => tellCompared(one, visit.log.size))) : say("limits.alone")),
      (fork) => current?.fail(fork),
    );
  }

  /** Show what a reader asked for, and take eye, keyboard and screen reader there. */
  async answer(visit: Visit, label: Filling, ...content: Child[]): Promise<void> {
    const card = element("div", { class: "card", role: "region", "aria-label": words(label), tabindex: "-1" }, content);
    await this.show(visit, { lead: card });
    if (!this.isLive || document.activeElement !== heading) return; // its reader has gone on meanwhile
    card.focus({ preventScroll: true });
    card.scrollIntoView({ block: "nearest" });
  }

  fail(error: unknown): void {
    if (!this.isLive) return;
    this.#hasFailed = true;
    name(this.#title);
    fill(lead);
    fill(state, tellFailure(error, this.again));
    fill(body);
    MAIN.dataset.state = error instanceof Refusal ? error.state : "unable";
  }

  /** Do further work for a page that is shown. What it gives, or why it cannot be done, comes to stand in `place`. */
  async attempt(place: HTMLElement, work: () => Promise<Child>): Promise<void> {
    fill(place, element("p", { class: "soft" }, say("site.checking")));
    try {
      fill(place, await work());
    } catch (error) {
      if (error instanceof Refusal && error.state === "contradicts") this.fail(error);
      fill(place, tellFailure(error, this.again));
    }
  }

  /** Return a button for such work, with that place below it. */
  action(label: Said, work: (place: HTMLElement) => Promise<Child>, style?: string): Child {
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

function name(title: Filling): void {
  fill(heading, title);
  document.title = words(say("site.title", { title }));
}
