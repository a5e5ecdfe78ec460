/** The container for one page. Log content is added only through `show`, and is removed if any check fails. */

import { type Sentence, type SentenceValue, say } from "../sentences.ts";
import { Refusal } from "../verifier/refusal.ts";
import { button } from "./components.ts";
import { type Child, element, fill, joined, plainText } from "./dom.ts";
import { compareWithSome, type Visit } from "./session.ts";
import { describeChecked, describeCompared, describeFailure } from "./verification-state.ts";

/** A page renders into its screen. If it throws, the error replaces everything that it rendered. */
export type Page = (screen: Screen, argument: string) => Promise<void>;

export interface PageContent {
  /** Replaces the page's initial heading. */
  title?: SentenceValue;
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
  #title: SentenceValue = say("site.name");
  #hasFailed = false;

  /** `again` shows the same page on a new screen. */
  constructor(again: () => void) {
    this.again = again;
    current = this;
    for (const part of [form, lead, body]) fill(part);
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
    fill(state, element("div", { class: "state" }, element("p", {}, reason)));
    MAIN.dataset.state = "checking";
  }

  async show(visit: Visit, content: PageContent): Promise<void> {
    const coverage = await visit.finder.coverage();
    if (!this.isLive) return;
    const copies = element("span", {}, say("site.copy.waiting"));
    name(content.title ?? this.#title);
    fill(lead, content.lead);
    fill(state, describeChecked(visit, coverage, copies));
    fill(body, content.body);
    MAIN.dataset.state = "checked";
    compareWithSome(visit.log).then(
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
