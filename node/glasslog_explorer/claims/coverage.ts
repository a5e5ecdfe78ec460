/** Say how often a training run hashed its weights, in the words of commands and reports (custody.md, C6). */

import { type Sentence, say } from "../sentences.ts";
import type { Coverage } from "./declarations.ts";

/** Add up the coverage of consecutive segments and describe it. `isPartial` adds that the run may have more steps. */
export function describeCoverage(parts: readonly Coverage[], isPartial = false): Sentence {
  const list = (name: keyof Coverage) => parts.map((part) => BigInt(part[name] ?? 0));
  const sum = (name: keyof Coverage) => list(name).reduce((total, count) => total + count, 0n);
  const [steps, committed, gaps, unbound] = [sum("steps"), sum("committed"), sum("gaps"), sum("unbound")];
  const distance = list("distance").sort((one, other) => Number(other - one))[0] ?? 0n;
  const trailing = list("trailing").at(-1) ?? 0n;
  const hashed =
    committed === steps && distance <= 1n
      ? say("coverage.every")
      : say("coverage.some", { committed, count: distance });
  const clauses = [
    committed > 0n ? hashed : steps > 0n && say("coverage.none"),
    sum("frozenReused") > 0n && say("coverage.frozen", { count: sum("frozenReads") }),
    committed > 0n && trailing > 0n && say("coverage.trailing", { count: trailing }),
    gaps > 0n && say("coverage.gaps", { count: gaps }),
    unbound > 0n && say("coverage.unbound", { count: unbound }),
    isPartial && say("coverage.partial"),
  ];
  return clauses
    .filter((clause) => clause !== false)
    .reduce((first, second) => say("coverage.both", { first, second }), say("coverage.steps", { count: steps }));
}
