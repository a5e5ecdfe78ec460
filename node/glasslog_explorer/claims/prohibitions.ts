/**
 * Flag the uses of models and datasets that break a logged prohibition (claims.md, Q7 and Q17).
 * `prohibitions.py` decides the same, and also lists the uses that the log cannot decide.
 */

import { say } from "../sentences.ts";
import { sponsorOf } from "../verifier/publishers.ts";
import { resolve } from "./attribution.ts";
import { ALGORITHMS, type Claim, distinct, filterKinds, flatMapAsync, hasDigest, inLogOrder } from "./claim.ts";
import type { Claims } from "./claim-lookup.ts";
import type { Organisation, Rule } from "./declarations.ts";
import { toWork } from "./declared-bases.ts";
import { truncate } from "./formatting.ts";
import { listReferences, passesOnContents, type Relation } from "./lineage.ts";
import { followReferences } from "./lineage-parts.ts";
import type { Warning } from "./types.ts";

type Work = Claim<"model:v1" | "dataset:v1" | "training-run:v1">;
type Terms = Claim<"rights:v1">;

/** The most terms of one author for one source that are read. An owner may have an agreement with each customer. */
const TERMS_MAX = 256;

/** What each relation does with its source. A model that was only `loaded` may not have been distilled. */
const ACTIONS: Partial<Record<Relation, Rule["action"][]>> = {
  base: ["derive"],
  finetune: ["finetune", "derive"],
  adapter: ["finetune", "derive"],
  merge: ["derive"],
  quantized: ["derive"],
  distilled: ["distil", "derive"],
  "continued-from": ["finetune", "derive"],
  "has-part": ["finetune", "derive"],
  "has-teacher": ["distil"],
  "trained-on": ["train"],
  "made-from": ["derive"],
};

/** What one attestation does with one model or dataset. */
interface Use {
  kind: "model" | "dataset";
  digest: Uint8Array;
  /** The attestation of the source, if binding references (Q6) lead to it. */
  cited: Claim | undefined;
  actions: Rule["action"][];
  /** A lab may distil the model that it forbids its customers to distil. */
  isBoundByOwnTerms: boolean;
}

/** Flag how one author's model and its cited sources were made. How a teacher was made does not concern its student. */
export async function flagProhibitedUses(claims: Claims, entry: Claim, digest: Uint8Array): Promise<Warning[]> {
  const { parts } = await followReferences(claims, entry, { kind: "model", digest }, { follows: passesOnContents });
  const cited = parts.filter(({ isTargetCited }) => isTargetCited);
  return flatMapAsync(
    distinct(cited, ({ by }) => by.index),
    async ({ by, view, horizon }) => {
      const [user] = filterKinds([by], "model:v1", "dataset:v1", "training-run:v1");
      if (!user) return [];
      return flatMapAsync(await listUses(view, user, horizon), (use) => checkUse(view, user, use, horizon));
    },
  );
}

/** Return what an attestation does with the sources that it names and, for a run, with those of its data. */
async function listUses(claims: Claims, user: Work, horizon: number): Promise<Use[]> {
  const isFinetuning = user.kind === "training-run:v1" && user.predicate.parent !== undefined;
  const direct = await flatMapAsync(listReferences(user), async ({ kind, relation, what }) => {
    const actions = [...(ACTIONS[relation] ?? [])];
    const resolved = actions.length ? await resolve(claims, user, kind, what, horizon) : null;
    if (!resolved) return [];
    if (relation === "trained-on" && isFinetuning) actions.push("finetune");
    const { basis, bare, candidates } = resolved;
    const source = (basis === "id" || basis === "own") && candidates.length === 1 ? candidates[0] : undefined;
    const isBoundByOwnTerms = relation !== "has-teacher";
    return [{ kind, digest: bare.digest, cited: source?.work, actions, isBoundByOwnTerms, relation, source }];
  });
  const indirect = await flatMapAsync(direct, async ({ relation, source }) => {
    if (relation !== "trained-on" || !source?.work) return [];
    const { parts } = await followReferences(claims, source.work, source, {
      before: source.before ?? horizon,
      follows: ({ kind, isCited }) => kind === "dataset" && isCited,
    });
    return parts.flatMap(({ kind, digest, isCited, attestations: [cited] }): Use[] => {
      if (!isCited || kind === "run") return [];
      return [{ kind, digest, cited, actions: [kind === "dataset" ? "train" : "distil"], isBoundByOwnTerms: false }];
    });
  });
  return [...direct, ...indirect];
}

/** Check a use against the terms of the user and of the cited author. Either may have logged an agreement. */
async function checkUse(page: Claims, user: Work, use: Use, horizon: number): Promise<Warning[]> {
  const claims = page.within();
  const owner = use.cited?.author === user.author ? undefined : use.cited?.author;
  if (owner === undefined && !use.isBoundByOwnTerms) return [];
  const [own, owners] = await Promise.all([
    listTerms(claims, user, use, user.author, horizon),
    owner === undefined ? [] : listTerms(claims, user, use, owner, user.index),
  ]);
  if (claims.mayLack("rights:v1")) return []; // an agreement may be among the unread terms
  const agreements = [...own, ...owners].filter(
    ({ predicate }) => predicate.kind === "agreement" && predicate.assignee,
  );
  const isLifted = ({ predicate: { kind, assigner } }: Terms, action: Rule["action"]) =>
    kind === "policy" &&
    agreements.some(
      ({ predicate }) =>
        predicate.assigner.name === assigner.name && predicate.permissions.some((each) => each.action === action),
    );
  const binding = [...(use.isBoundByOwnTerms ? own : []), ...owners].filter(({ index }) => index < user.index);
  const names = {
    author: user.author,
    work: truncate(user.predicate.name),
    source: toWork(use.digest, use.cited).name,
  };
  return binding.flatMap((terms) =>
    terms.predicate.prohibitions.flatMap(({ action, constraints }): Warning[] => {
      if (!use.actions.includes(action) || constraints.length || isLifted(terms, action)) return [];
      const sentence = say("model.right.prohibited", { ...names, owner: terms.author, action });
      return [{ kind: "prohibited", level: "warning", sentence, indices: [user.index, terms.index] }];
    }),
  );
}

/** Return one author's terms for a source, logged before an index, that apply to the user on the day of the use. */
async function listTerms(claims: Claims, user: Work, use: Use, author: string, before: number): Promise<Terms[]> {
  const { kind, digest, cited } = use;
  const query = { by: "digest", digest, as: ["subject", "mention"] } as const;
  const found = await claims.readOwn("rights:v1", author, query, { most: TERMS_MAX });
  if (!found.length) return [];
  const day = new Date((await claims.log.date(user.index)).time).toISOString().slice(0, 10);
  const names = [user.author, ...listNames(user.kind === "training-run:v1" ? user.predicate.operator : undefined)];
  const applying = inLogOrder(found).filter(({ index, subjects, predicate: { target, assignee, valid } }) => {
    const isForSource = [...subjects, ...target].some((what) => hasDigest(what, ALGORITHMS[kind], digest));
    const isForUser = !assignee || listNames(assignee).some((name) => names.includes(name));
    const isValid = !valid || (valid.start <= day && day <= (valid.end ?? day));
    return index < before && isForSource && isForUser && isValid;
  });
  // A cited publisher counts as it stood at the citation (PB11).
  return claims.effective(applying, sponsorOf(author) && author === cited?.author ? before : Infinity);
}

function listNames(organisation: Organisation | undefined): string[] {
  return [organisation?.name, organisation?.domain].flatMap((name) => name || []);
}
