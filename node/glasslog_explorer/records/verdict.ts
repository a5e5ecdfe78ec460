/** Decide what an answer proves about a text in a dataset, identically to Python (D1, D22). */

import { type Sentence, say } from "../sentences.ts";
import { type Dataset, describeScope, explainScope, isSameDigest, type LookupScope } from "./dataset.ts";
import type { Answer } from "./question-files.ts";
import { type LevelDigest, LINES_MAX, type TextDigests } from "./text.ts";

/** `says` gives the level at which the outcome applies: never show `outcome` without it. */
export interface Decision {
  outcome: "in" | "partly" | "not-in" | "undecided";
  says: Sentence;
  more: Sentence[];
  /** Another headline than the outcome's. */
  title?: "url-in" | "url-out" | "no-match";
  /** The undecided cases that D34 treats apart. */
  basis?: "count" | "lines" | "rows";
  /** The passages of the text that were found, as offsets. */
  marks?: [number, number][];
}

type Proofs = Answer["proofs"];

/** Return what an answer proves under this attestation, whose records root equals the answer's. */
export function decide(answer: Answer, text: TextDigests | null, dataset: Dataset): Decision {
  const hasForms = isSameDigest(answer.normalRoot, dataset.normalRoot);
  const proofs = new Map(
    [...answer.proofs].filter(([digest]) => isExact(digest) || (hasForms && digest.startsWith("normal"))),
  );
  const [first] = proofs.values();
  if (first && dataset.records !== null && String(dataset.records) !== String(first.total)) {
    return {
      ...undecided(say("site.text.open.count", { stated: dataset.records, proved: first.total })),
      basis: "count",
    };
  }
  if (text === null) {
    const hasNgrams = isSameDigest(answer.ngramRoot, dataset.askable.ngrams?.root ?? null);
    const valid = [...answer.proofs].filter(
      ([digest]) => proofs.has(digest) || (hasNgrams && digest.startsWith("ngram")),
    );
    const found = valid.filter(([, { isIn }]) => isIn).length;
    return undecided(say("site.text.open.no-text", { count: valid.length, found }));
  }
  return decidePresence(text, proofs) ?? decideAbsence(text, proofs, dataset.reach, answer.isTextless);
}

export function undecided(says: Sentence, more: Sentence[] = []): Decision {
  return { outcome: "undecided", says, more };
}

export function describeTruncation(text: TextDigests): Sentence[] {
  return text.isCut ? [say("site.text.cut", { count: LINES_MAX })] : [];
}

function decidePresence(text: TextDigests, proofs: Proofs): Decision | null {
  const isIn = (digest: LevelDigest) => proofs.get(digest)?.isIn;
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
  const says = say("site.text.open.lines", { found: found.length, lines: { list: found } });
  return { ...undecided(says, describeTruncation(text)), basis: "lines" };
}

function decideAbsence(text: TextDigests, proofs: Proofs, reach: LookupScope, isTextless: boolean): Decision {
  const { doubt } = text;
  const doubts = doubt && reach.normal ? [say(`site.text.exact.${doubt}`)] : [];
  const isNormal = reach.normal && doubt === null;
  const reason = findCaveat(text, reach, isTextless);
  if (reason) return { ...undecided(reason), ...(reach.unit === "rows" && { basis: "rows" }) };
  if (!isNormal && !reach.exact) return undecided(say("site.text.open.field", { field: reach.field }), doubts);
  const needed = [...text.digests].filter((digest) => (isExact(digest) ? reach.exact : reach.normal));
  const missing = needed.filter((digest) => !proofs.has(digest)).length;
  if (missing) return undecided(say("site.text.open.unanswered", { missing, count: needed.length }));
  const means = [...(reach.isInferred ? [say("site.text.out.inferred")] : []), say("site.text.out.means")];
  if (!text.isText)
    return { outcome: "not-in", says: say("site.text.out.file"), more: [say("site.text.binary"), ...means] };
  const lines = text.lines.size ? [say("site.text.out.lines", { count: text.lines.size })] : [];
  const says = say(isNormal ? "site.text.out.normal" : "site.text.out.exact", { unit: describeScope(reach) });
  return { outcome: "not-in", says, more: [...lines, ...describeTruncation(text), ...doubts, ...means] };
}

/** Return why the text could be in the dataset despite the non-inclusion proofs. */
function findCaveat(text: TextDigests, reach: LookupScope, isTextless: boolean): Sentence | undefined {
  if (!text.isText && reach.unit !== "file") return say("site.text.binary");
  if (reach.unit === "rows" || reach.unit === "partly") return describeScope(reach);
  const reason = explainScope(reach, text.isText);
  if (reason) return reason;
  if (isTextless) return say("site.text.open.textless");
  if (text.isRow && reach.unit === "field") return say("site.text.open.row", { field: reach.field });
  return reach.unit === "line" ? describeTruncation(text)[0] : undefined;
}

function isExact(digest: LevelDigest): boolean {
  return digest.startsWith("exact");
}
