/** Draw one stage of training: a strip of segments marked by replays, and the loss curve if the lab published one. */

import { STATES, type State, type Stretch, type Training } from "../claims/training.ts";
import { say } from "../sentences.ts";
import { aside, button, citedSentence, paragraph, type Tone, tag } from "./components.ts";
import { type Child, element, fill, joined, plainText, svg, textNode } from "./dom.ts";
import { language } from "./languages.ts";
import type { Screen } from "./screen.ts";

/** Up to this many segments are drawn as separate cells. */
const CELLS_MAX = 48;
/** Widths in percent of the strip: the least of a mark, and the least of a cell with a label. */
const [MARK_MIN, LABELLED_MIN] = [0.6, 8];
/** The most points of a drawn curve, and the most ranges of numbers that the legend lists for a state. */
const POINTS_MAX = 400;
const RANGES_MAX = 8;
const SIGNS: Partial<Record<State, string>> = { replayed: "✓", diverged: "✗", conflict: "!" };
const TONES: Partial<Record<State, Tone>> = { replayed: "checked", repeated: "stated" };

/** A stretch with its place on the strip, in percent. */
type Span = Stretch & { x: number; width: number };

export function drawTraining(screen: Screen, training: Training): Child {
  const place = element("div", { class: "training", tabindex: "-1" });
  const draw = ({ readMore, ...known }: Training): Child => {
    const read = () => {
      place.focus({ preventScroll: true });
      void screen.attempt(place, async () => readMore && draw(await readMore()));
    };
    return [drawRun(known), readMore && paragraph(button(say("site.family.read"), read))];
  };
  return fill(place, draw(training));
}

function drawRun({ steps, branches, others, replays, isUnmarked, isWhole }: Training): Child {
  const drawings = branches
    .map(layOut)
    .map((spans, place) => [
      branches.length > 1 && element("h4", {}, say("site.training.branch", { number: place + 1 })),
      spans.length > 0 && [drawCurve(spans), drawStrip(spans), drawLegend(spans)],
    ]);
  const hasUnread = branches.flat().some(({ state }) => state === "unread");
  const results = replays.map(({ state, ...sentence }) => {
    const tone = TONES[state];
    const label = tone && tag(say(state === "replayed" ? "model.card.second" : "model.card.stated"), tone);
    return paragraph(citedSentence(sentence), label);
  });
  return [
    drawings,
    element(
      "div",
      { class: "soft small" },
      paragraph(steps?.sentence ?? say(isWhole ? "site.training.empty" : "site.claims.run.unread")),
      hasUnread && paragraph(say("site.training.unread")),
      others.map((other) => paragraph(citedSentence(other))),
      results,
      isUnmarked && paragraph(say("site.training.unmarked")),
    ),
  ];
}

/** Give each segment a width by its number of records, so that the curve is not distorted, but never none. */
function layOut(stretches: readonly Stretch[]): Span[] {
  const known = stretches.flatMap(({ records }) => records ?? []);
  const mean = Math.max(1, known.reduce((sum, records) => sum + records, 0) / known.length);
  const weigh = ({ first, last, records = mean }: Stretch) => Number(last - first + 1n) * Math.max(records, mean / 4);
  const total = stretches.reduce((sum, stretch) => sum + weigh(stretch), 0);
  let end = 0;
  return stretches.map((stretch) => {
    const [x, width] = [end, (100 * weigh(stretch)) / total];
    end += width;
    return { ...stretch, x, width };
  });
}

/** Join neighbours that have the same state. */
function merge(spans: readonly Span[]): Span[] {
  const merged: Span[] = [];
  for (const span of spans) {
    const before = merged.at(-1);
    if (before?.state === span.state) Object.assign(before, { last: span.last, width: before.width + span.width });
    else merged.push({ ...span });
  }
  return merged;
}

/** Return rectangles that are wide enough to see, in an order in which the most important are painted last. */
function drawSpans(spans: readonly Span[]): Child {
  const rank = ({ state }: Span) => (state === "logged" ? 0.5 : STATES.indexOf(state));
  return spans
    .toSorted((span, other) => rank(span) - rank(other))
    .map(({ state, x, width }) => {
      const shown = Math.max(width, state === "logged" ? 0 : MARK_MIN);
      const start = Math.max(0, Math.min(100 - shown, x + (width - shown) / 2));
      return svg("rect", { class: `is-${state}`, x: `${start}%`, width: `${shown}%`, height: "100%" });
    });
}

/** The legend says in words all that the strip shows, so screen readers skip the strip. */
function drawStrip(spans: readonly Span[]): Child {
  const count = spans.at(-1)?.last ?? 0n;
  const hasCells = count <= CELLS_MAX;
  const cells = hasCells ? spans : merge(spans);
  const at = (x: number) => `${x}%`;
  const labels = cells.map(({ state, first, last, x, width }) => {
    const text = joined([hasCells && first === last && first, SIGNS[state] && textNode(SIGNS[state])]);
    return width >= LABELLED_MIN && svg("text", { class: `on-${state}`, x: at(x + width / 2), y: "50%" }, text);
  });
  const gaps = hasCells && cells.slice(1).map(({ x }) => svg("line", { x1: at(x), x2: at(x), y2: "100%" }));
  const ends = [1, count].map((number) => element("span", {}, say("site.training.segment", { number })));
  return [
    svg("svg", { class: "strip", "aria-hidden": "true" }, drawSpans(cells), gaps, labels),
    count * BigInt(LABELLED_MIN) > 100n && element("p", { class: "ends soft", "aria-hidden": "true" }, ends),
  ];
}

function drawLegend(spans: readonly Span[]): Child {
  const merged = merge(spans);
  const rows = STATES.toReversed().map((state) => {
    const own = merged.filter((span) => span.state === state);
    const count = own.reduce((sum, { first, last }) => sum + last - first + 1n, 0n);
    const ranges = own
      .slice(0, RANGES_MAX)
      .map(({ first, last }) => textNode(first < last ? `${first}–${last}` : `${first}`));
    const numbers = joined([...ranges, own.length > RANGES_MAX && textNode("…")], ", ");
    const key = svg(
      "svg",
      { "aria-hidden": "true" },
      svg("rect", { class: `is-${state}`, width: "100%", height: "100%" }),
    );
    const label = say("site.training.count", { state: say(`site.training.state.${state}`), count });
    const isListed = state !== "logged" && state !== "unread";
    const which = isListed && [
      textNode(" ("),
      say("site.training.numbers"),
      textNode(" "),
      element("bdi", { dir: "ltr" }, numbers),
      textNode(")"),
    ];
    return count > 0n && element("li", {}, key, element("span", {}, label, which));
  });
  return element("ul", { class: "legend" }, rows);
}

/** Return the curve's points in unbroken pieces: it stops wherever a loss is unknown or not finite. */
function listPieces(spans: readonly Span[]): [x: number, loss: number][][] {
  const pieces: [number, number][][] = [[]];
  for (const { x, width, losses } of spans.filter(({ isSkipped }) => !isSkipped)) {
    for (const [place, loss] of (losses.length ? losses : [Number.NaN]).entries()) {
      if (Number.isNaN(loss)) pieces.push([]);
      else pieces.at(-1)?.push([x + (width * (place + 0.5)) / losses.length, loss]);
    }
  }
  return pieces.filter((piece) => piece.length);
}

/** Average the points that would fall on the same part of the drawing. */
function thin(piece: readonly [number, number][]): [number, number][] {
  const bins = new Map<number, [x: number, sum: number, count: number]>();
  for (const [x, loss] of piece) {
    const bin = Math.floor((x * POINTS_MAX) / 100);
    const [, sum = 0, count = 0] = bins.get(bin) ?? [];
    bins.set(bin, [x, sum + loss, count + 1]);
  }
  return [...bins.values()].map(([x, sum, count]) => [x, sum / count]);
}

function drawCurve(spans: readonly Span[]): Child {
  const isBroken = spans.some(({ losses }) => losses.some(Number.isNaN));
  const broken = isBroken && aside(say("site.training.broken"));
  const exact = listPieces(spans);
  const [first, last] = [exact[0]?.[0]?.[1], exact.at(-1)?.at(-1)?.[1]];
  if (first === undefined || last === undefined) return broken;
  const pieces = exact.map(thin);
  const losses = exact.flat().map(([, loss]) => loss);
  const low = losses.reduce((least, loss) => Math.min(least, loss), 0);
  const high = losses.reduce((most, loss) => Math.max(most, loss), 0);
  const toPoint = ([x, loss]: [number, number]) =>
    `${x.toFixed(2)} ${((100 * (high - loss)) / (high - low || 1)).toFixed(1)}`;
  const path = (all: typeof pieces) => all.map((piece) => `M${piece.map(toPoint).join("L")}h0`).join("");
  const isDot = (piece: [number, number][]) => piece.length < 3;
  const caption = say("site.training.loss", { first: formatLoss(first), last: formatLoss(last) });
  const marked = merge(spans).filter(({ state }) => state !== "logged");
  const plot = svg(
    "svg",
    { viewBox: "0 -4 100 106", preserveAspectRatio: "none" },
    svg("path", { d: path(pieces) }),
    svg("path", { class: "dots", d: path(pieces.filter(isDot)) }),
  );
  const scale = [high, low].map((loss, place) =>
    svg("text", { x: "100%", dx: "-4", y: place ? "100%" : "0", dy: place ? "-6" : "14" }, formatLoss(loss)),
  );
  return [
    element("p", { class: "soft small" }, joined([caption, tag(say("model.card.stated"), "stated")])),
    broken,
    svg("svg", { class: "curve", role: "img", "aria-label": plainText(caption) }, drawSpans(marked), plot, scale),
  ];
}

function formatLoss(loss: number): string {
  const notation = loss && (Math.abs(loss) < 1e-4 || Math.abs(loss) >= 1e7) ? "scientific" : "standard";
  return new Intl.NumberFormat(language.tag, { maximumSignificantDigits: 3, notation }).format(loss);
}
