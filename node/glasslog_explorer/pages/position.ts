/** Keep the reader's place: the scroll position and the keyboard focus, after Back and when a page renews itself. */

/** An element that has the focus, described so that its counterpart in a new rendering can be found. */
interface Focus {
  label: string;
  /** Its place among the elements with that label. */
  place: number;
}

export interface Position {
  top: number;
  focus: Focus | null;
}

const positions = new Map<number, Position>();
/** Identifies the entry of the browser's history that is shown. */
let shown: number | undefined;

// Pages are rendered after the browser would restore the position.
history.scrollRestoration = "manual";

/** Call this before another page replaces the current one. Returns the position on it, if the reader has been there. */
export function changePage(): Position | undefined {
  if (shown !== undefined) positions.set(shown, { top: scrollY, focus: readFocus() });
  const left = shown;
  const visited: number = history.state?.visited ?? Math.random();
  history.replaceState({ ...history.state, visited }, "");
  shown = visited;
  return visited === left ? undefined : positions.get(visited);
}

export function restorePosition({ top, focus }: Position): void {
  restoreFocus(focus);
  scrollTo(0, top);
}

/** Run something that replaces elements, and give the focus to the counterpart of the one that had it. */
export function keepFocus(replace: () => void): void {
  const focused = document.activeElement;
  const focus = readFocus();
  replace();
  if (!focused?.isConnected) restoreFocus(focus);
}

function readFocus(): Focus | null {
  const focused = document.activeElement;
  if (!(focused instanceof HTMLElement)) return null;
  const label = labelOf(focused);
  const place = listControls(label).indexOf(focused);
  return place < 0 ? null : { label, place };
}

function restoreFocus(focus: Focus | null): void {
  if (focus === null) return;
  const controls = listControls(focus.label);
  (controls[focus.place] ?? controls[0])?.focus({ preventScroll: true });
}

function listControls(label: string): HTMLElement[] {
  const controls = document.querySelectorAll<HTMLElement>("a, button, summary");
  return [...controls].filter((control) => labelOf(control) === label);
}

/** Counts in a control's text change as the log grows. */
function labelOf(control: HTMLElement): string {
  return control.getAttribute("href") ?? control.textContent.replace(/\d+/g, "");
}
