/** The reader's input to "Is my text in it?". It is kept in memory while the page is open, and is never stored. */

import { goTo, href, readPlace } from "./routes.ts";

interface Draft {
  text: string;
  url: string;
  /** A file that takes the place of the typed text. */
  file: File | null;
  /** The answers that were dropped, and that the page has not checked yet. */
  answers: File[];
  /** Set by the page, so that it can take further files without losing the chosen datasets. */
  onDrop?: () => void;
}

export const draft: Draft = { text: "", url: "", file: null, answers: [] };

/** Give the page a text, answers or both, and open it if another page is shown. */
export function takeTextFiles(article: File | undefined, answers: File[]): void {
  draft.file = article ?? draft.file;
  draft.answers = answers;
  if (readPlace().page === "text") draft.onDrop?.();
  else goTo(href("text"));
}
