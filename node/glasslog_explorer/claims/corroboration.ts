/** Decide which warnings refuse a model (specs/protocol/verdict.md, VD5), as `corroboration.py` does. */

import type { Log } from "../verifier/log.ts";
import { type Claim, flatMapAsync, inLogOrder } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import { findEnoughValidators } from "./compromised-keys.ts";
import type { Objection } from "./objections.ts";

/** Make a warning a refusal if it comes from the work's own author, or if f + 1 validators have caused its code. */
export function corroborate(claims: Claims, log: Log, work: Claim, found: readonly Objection[]): Promise<Objection[]> {
  const readCauses = ({ indices }: Objection) =>
    flatMapAsync(indices, async (index) => {
      const cause = await claims.at(index);
      return cause ? [cause] : [];
    });
  const isAgreed = async (alike: readonly Objection[]) => {
    const causes = inLogOrder(await flatMapAsync(alike, readCauses));
    return (await findEnoughValidators(log, causes)).length > 0;
  };

  const warnings = found.filter(({ level }) => level === "warning");
  const byCode = Map.groupBy(warnings, ({ code }) => code);
  const agreed = new Map([...byCode].map(([code, alike]) => [code, isAgreed(alike)]));
  return Promise.all(
    found.map(async (objection): Promise<Objection> => {
      if (objection.level !== "warning") return objection;
      const [causes, isOfEnough] = await Promise.all([readCauses(objection), agreed.get(objection.code)]);
      const isOwn = causes.some(({ author }) => author === work.author);
      return isOwn || isOfEnough ? { ...objection, level: "refusal" } : objection;
    }),
  );
}
