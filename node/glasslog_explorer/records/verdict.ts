/** Decide what an answer proves about a text in a dataset, identically to Python (specs/datasets.md, D1, D22). */

import { type Said, say } from "../sentences.ts";
import { type Dataset, describeReach, explain, isSame, type Reach } from "./dataset.ts";
import type { Answer } from "./question-files.ts";
import { type Asked, type AskedText, LINES_MAX } from "./text.ts";

/** `says` has the level at which the outcome holds: never show `outcome` without it. */
export interface Judged {
  outcome: "in" | "not-in" | "undecided";
  says: Said;
  more: Said[];
}

type Proofs = Answer["proofs"];

/** Return what an answer shows by this statement, whose records root is the answer's. */
export function judge(answer: Answer, text: AskedText | null, dataset: Dataset): Judged {
  const hasForms = isSame(answer.normalRoot, dataset.normalRoot);
  const proofs = new Map([...answer.proofs].filter(([asked]) => hasForms || isExact(asked)));
  const [first] = proofs.values();
  if (first && dataset.records !== null && String(dataset.records) !== String(first.total)) {
    return undecided(say("site.text.open.count", { stated: dataset.records, proved: first.total }));
  }
  if (text === null) {
    const found = [...proofs.values()].filter(({ isIn }) => isIn).length;
    return undecided(say("site.text.open.no-text", { count: proofs.size, found }));
  }
  return judgePresence(text, proofs) ?? judgeAbsence(text, proofs, dataset.reach, answer.isTextless);
}

export function undecided(says: Said, more: Said[] = []): Judged {
  return { outcome: "undecided", says, more };
}

export function describeCut(text: AskedText): Said[] {
  return text.isCut ? [say("site.text.cut", { count: LINES_MAX })] : [];
}

function judgePresence(text: AskedText, proofs: Proofs): Judged | null {
  const isIn = (asked: Asked) => proofs.get(asked)?.isIn;
  const more = [say("site.text.in.means")];
  const whole = text.whole.filter(isIn);
  if (whole.length) {
    const how = !text.isText ? "file" : whole.some(isExact) ? "exact" : "normal";
    return { outcome: "in", says: say(`site.text.in.${how}`), more };
  }
  const found = [...text.lines].filter(([, digests]) => digests.some(isIn)).map(([number]) => number);
  if (!found.length) return null;
  if (found.length === text.lines.size && !text.isCut) {
    return { outcome: "in", says: say("site.text.in.lines", { count: found.length }), more };
  }
  return undecided(say("site.text.open.lines", { found: found.length, lines: { list: found } }), describeCut(text));
}

function judgeAbsence(text: AskedText, proofs: Proofs, reach: Reach, isTextless: boolean): Judged {
  const { doubt } = text;
  const doubts = doubt && reach.normal ? [say(`site.text.exact.${doubt}`)] : [];
  const isNormal = reach.normal && doubt === null;
  const why = findHindrance(text, reach, isTextless);
  if (why) return undecided(why);
  if (!isNormal && !reach.exact) return undecided(say("site.text.open.field", { field: reach.field }), doubts);
  const needed = [...text.digests].filter((asked) => (isExact(asked) ? reach.exact : reach.normal));
  const missing = needed.filter((asked) => !proofs.has(asked)).length;
  if (missing) return undecided(say("site.text.open.unanswered", { missing, count: needed.length }));
  const means = [...(reach.isInferred ? [say("site.text.out.inferred")] : []), say("site.text.out.means")];
  if (!text.isText)
    return { outcome: "not-in", says: say("site.text.out.file"), more: [say("site.text.binary"), ...means] };
  const lines = text.lines.size ? [say("site.text.out.lines", { count: text.lines.size })] : [];
  const says = say(isNormal ? "site.text.out.normal" : "site.text.out.exact", { unit: describeReach(reach) });
  return { outcome: "not-in", says, more: [...lines, ...describeCut(text), ...doubts, ...means] };
}

/** Return why the text could be in the dataset, whatever exclusions there are. */
function findHindrance(text: AskedText, reach: Reach, isTextless: boolean): Said | undefined {
  if (reach.unit === "rows" || reach.unit === "partly") return describeReach(reach);
  if (!text.isText && reach.unit !== "file") return say("site.text.binary");
  const why = explain(reach, text.isText);
  if (why) return why;
  if (isTextless) return say("site.text.open.textless");
  if (text.isRow && reach.unit === "field") return say("site.text.open.row", { field: reach.field });
  return reach.unit === "line" ? describeCut(text)[0] : undefined;
}

function isExact(asked: Asked): boolean {
  return asked.startsWith("exact");
}
