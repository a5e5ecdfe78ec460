/** The container for one page. Log content is added only through `show`, and is removed if any check fails. */

import { type Filling, type Said, say } from "../sentences.ts";
import { Refusal } from "../verifier/refusal.ts";
import { button } from "./components.ts";
import { type Child, element, fill, joined, words } from "./dom.ts";
import { compareWithSome, type Visit } from "./session.ts";
import { describeChecked, describeCompared, describeFailure } from "./verification-state.ts";

/** A page renders into its screen. If it throws, the error replaces everything that it rendered. */
export type Page = (screen: Screen, argument: string) => Promise<void>;

export interface Telling {
  /** Takes the place of the heading that the page began with. */
  title?: Filling;
  /** The elements above and below the verification state. */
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
    fill(state, describeChecked(visit, coverage, copies));
    fill(body, telling.body);
    MAIN.dataset.state = "checked";
    compareWithSome(visit.log).then(
      (all) =>
        fill(
          copies,
          all.length ? joined(all.map((one) => describeCompared(one, visit.log.size))) : say("limits.alone"),
        ),
      (fork) => current?.fail(fork),
    );
  }

  /** Show a requested result, and move scroll position, keyboard focus and screen reader to it. */
  async answer(visit: Visit, label: Filling, ...content: Child[]): Promise<void> {
    const card = element("div", { class: "card", role: "region", "aria-label": words(label), tabindex: "-1" }, content);
    await this.show(visit, { lead: card });
    if (!this.isLive || document.activeElement !== heading) return; // the reader has navigated away
    card.focus({ preventScroll: true });
    card.scrollIntoView({ block: "nearest" });
  }

  fail(error: unknown): void {
    if (!this.isLive) return;
    this.#hasFailed = true;
    name(this.#title);
    fill(lead);
    fill(state, describeFailure(error, this.again));
    fill(body);
    MAIN.dataset.state = error instanceof Refusal ? error.state : "unable";
  }

  /** Run further work for a page that is shown, and render its result or error in `place`. */
  async attempt(place: HTMLElement, work: () => Promise<Child>): Promise<void> {
    fill(place, element("p", { class: "soft" }, say("site.checking")));
    try {
      fill(place, await work());
    } catch (error) {
      if (error instanceof Refusal && error.state === "contradicts") this.fail(error);
      fill(place, describeFailure(error, this.again));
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
