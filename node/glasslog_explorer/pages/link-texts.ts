/** Give each link on a page its own text. Authors choose names, and often the same. */

import { type SentenceValue, say } from "../sentences.ts";
import { element, textNode } from "./dom.ts";

const DIGEST_SHOWN = 16;
const ROUTE = /^#\/([^/]+)\/([^/]+)(?:\/(.+))?$/;

/** Tell apart equal links to different places: add the author of the work, or else its digest or the entry's index. */
export function distinguishLinks(container: Element): void {
  for (const added of container.querySelectorAll("a > .which")) added.remove();
  const links = [...container.querySelectorAll<HTMLAnchorElement>("a[href^='#/']")];
  for (const same of Map.groupBy(links, (link) => link.textContent).values()) {
    const places = [...new Set(same.map(({ hash }) => hash))];
    if (places.length < 2) continue;
    const authors = new Set(places.map((place) => readRoute(place).author).filter(Boolean));
    const subjects = new Set(places.map((place) => readRoute(place).subject));
    for (const link of same) {
      const { page, subject, author } = readRoute(link.hash);
      const isByAuthor = authors.size === places.length;
      const differences: SentenceValue[] = [];
      if (author && (isByAuthor || subjects.size < places.length)) differences.push(say("site.list.by", { author }));
      if (subject && !isByAuthor) differences.push(nameSubject(page, subject));
      if (differences.length === 0) continue;
      // The drawing shows which boxes a line joins, so only a screen reader needs its entry.
      const style = link.closest(".line") ? "which unseen" : "which";
      link.append(element("span", { class: style }, textNode(" ("), { list: differences }, textNode(")")));
    }
  }
}

/** Keep only the first of equal links. Those in a fold or a dialog stay, because a reader opens it to follow them. */
export function unlinkRepeats(container: Element): void {
  const seen = new Set<string>();
  for (const link of container.querySelectorAll<HTMLAnchorElement>("a[href]")) {
    if (link.closest("details:not([open]), dialog")) continue;
    const key = `${link.href} ${link.textContent}`;
    if (!seen.has(key)) seen.add(key);
    else if (link.matches(".go, .button"))
      link.remove(); // it looks like a button, and is no part of a sentence
    else link.replaceWith(element("span", {}, ...link.childNodes));
  }
}

function nameSubject(page: string, subject: string): SentenceValue {
  if (page === "entry" || page === "pin") return say("site.entry.title", { index: subject });
  if (page === "model" || page === "dataset") return say("site.link.digest", { digest: subject });
  return subject;
}

/** Return a route's page, the start of the digest or the index that it names, and the author whose claim it selects. */
function readRoute(place: string): { page: string; subject: string; author: string } {
  const [, page = "", subject = "", author = ""] = ROUTE.exec(place) ?? [];
  return { page, subject: decodeURIComponent(subject).slice(0, DIGEST_SHOWN), author: decodeURIComponent(author) };
}
