/**
 * Collect and weigh the findings and replays that concern one model or dataset, as `result_weighing.py` does.
 * The verdict, the flags, the answer and the family tree all take their results from here.
 */

import { type Artifact, artifactKey, artifactOf, asShown } from "./artifact.ts";
import { type Claim, distinct, flatMapAsync, isAbout, isDisowned, prioritize, TENSORS, weightsOf } from "./claim.ts";
import { type Claims, HITS_MAX } from "./claim-lookup.ts";
import { findWork, includesWork, isSameRoot, type LoggedWork, nameEntry, toWork } from "./declared-bases.ts";
import {
  type AnyFinding,
  findSuspect,
  isExaminer,
  isSuspect,
  listFindings,
  listReplays,
  listWatermarkTests,
  worstOutcome,
} from "./examiner-checks.ts";
import { isAdverse, isSourceOf, type WeighedFinding, weighFinding } from "./finding-weighing.ts";
import { listParts, type Part } from "./lineage-parts.ts";
import { listEarlierOfName, listEarlierOfVersion, type Model, pairRelease } from "./logged-releases.ts";
import { matches, type WeighedReplay, weighReplay } from "./replay-weighing.ts";
import type { Roots } from "./stage.ts";
import { listConcerningWeights } from "./training-stages.ts";
import { listStanding } from "./withdrawals.ts";

/** Limits: the results about one work by each author who is no examiner, and the earlier versions that are mentioned. */
const QUOTED_MAX = 4;
const EARLIER_VERSIONS_MAX = 4;
const PUBLISHERS_ACCUSATIONS_MAX = 16;

export type WeighedResult = WeighedFinding | WeighedReplay;
type Result = AnyFinding | Claim<"replay:v1">;

/** The results about a work, its sources, and the weights that it replaces, in log order. */
export interface WeighedResults {
  work: LoggedWork;
  findings: WeighedFinding[];
  replays: WeighedReplay[];
  /** For each result that concerns the work only through earlier weights of its name, those weights. */
  former: Map<number, LoggedWork>;
  /** The log indices of the results beyond `QUOTED_MAX`. */
  unread: Set<number>;
}

/** Return whether a result counts against the work or run that it concerns. */
export function flags(result: WeighedResult): boolean {
  return result.weight === "counts" && ("run" in result ? result.outcome === "diverged" : isAdverse(result));
}

/** Return the work that a page shows. Without an author, it has the name that a validator or an examiner gave it. */
export async function findShownWork(claims: Claims, root: Artifact): Promise<LoggedWork> {
  const { digest } = root;
  const entry = asShown(root).stated?.[0] ?? root.entry;
  if (entry) return nameEntry(claims, digest, entry);
  const [first] = prioritize(await listFindings(claims, digest), isExaminer);
  const called = first && (isSuspect(first, digest) ? findSuspect(first).called : first.predicate.reference.name);
  // The reader relies on nobody who merely pinned or dated the weights, so such an author's results are not its own.
  return toWork(digest, undefined, first ? (await findWork(claims, digest, called)).name : root.called);
}

/** Weigh all that can flag a work. `cardBases` are the roots of the bases that a pin's model card declares. */
export async function weighResults(claims: Claims, work: LoggedWork, cardBases: readonly Uint8Array[] = []) {
  const weighing = new Weighing(claims, work, { cardBases, onlyDiverged: true });
  await weighing.addCited();
  return weighing.finish();
}

/** Like `weighResults`, and add the other replays, its watermark's tests, publishers' accusations and earlier versions. */
export async function weighAllResults(claims: Claims, model: LoggedWork): Promise<WeighedResults> {
  const weighing = new Weighing(claims, model);
  await weighing.addCited();
  await Promise.all([weighing.addWatermarkTests(), weighing.addPublishersAccusations(), weighing.addEarlierVersions()]);
  return weighing.finish();
}

/** Weigh only the findings that name a work itself or its watermark. */
export async function weighOwnFindings(claims: Claims, work: LoggedWork): Promise<WeighedFinding[]> {
  const weighing = new Weighing(claims, work);
  await Promise.all([weighing.addParts(work, [], true), weighing.addWatermarkTests()]);
  return weighing.finish().findings;
}

/** Return the other weights that an author had released under the name and version of these. */
async function listReplaced(claims: Claims, { kind, author, digest }: LoggedWork): Promise<Model[]> {
  const releases = author && kind === "model" ? await claims.ofWeights("release:v1", author, digest) : [];
  const earlier = await flatMapAsync(releases, async (release) => {
    const released = await pairRelease(claims, release);
    return released ? listEarlierOfVersion(claims, released) : [];
  });
  return earlier.filter(({ release }) => !isDisowned(release)).map(({ model }) => model);
}

/** Weighing a matching replay reads its run's segments, which `onlyDiverged` spares a list of many models. */
interface Options {
  cardBases?: readonly Uint8Array[];
  onlyDiverged?: boolean;
}

class Weighing {
  readonly #claims: Claims;
  /** For the results that cannot count. What a limit hides about them decides nothing. */
  readonly #quoted: Claims;
  readonly #work: LoggedWork;
  readonly #options: Options;
  readonly #results: WeighedResults;
  readonly #seen = new Set<string>();

  constructor(claims: Claims, work: LoggedWork, options: Options = {}) {
    this.#claims = claims.weighing(work.entry?.author ?? "", Infinity);
    this.#quoted = this.#claims.apart();
    this.#work = work;
    this.#options = options;
    this.#results = { work, findings: [], replays: [], former: new Map(), unread: new Set() };
  }

  async addCited(): Promise<void> {
    await this.#addLineage(this.#work, true);
    await this.#addFormer(await listReplaced(this.#claims, this.#work), true);
  }

  async addWatermarkTests(): Promise<void> {
    const work = this.#work;
    const tests = work.author ? await listWatermarkTests(this.#claims, work.digest, work.author) : [];
    const ofOthers = (await listStanding(this.#claims, tests)).filter((test) => !isAbout(test, TENSORS, work.digest));
    const findings = await this.#weighFindings(ofOthers, work, work);
    this.#results.findings.push(...findings);
  }

  /** Anybody can become a publisher (PB11), so one is quoted only if it accuses on behalf of its own earlier work. */
  async addPublishersAccusations(): Promise<void> {
    const [claims, work] = [this.#quoted, this.#work];
    const standing = await listStanding(claims, await claims.ofPublishers("finding:v1", TENSORS, work.digest));
    const first = standing.filter(({ author }) => author !== work.author).slice(0, PUBLISHERS_ACCUSATIONS_MAX);
    const weighed = await Promise.all(first.map((claim) => weighFinding(claims, claim, work)));
    this.#results.findings.push(...weighed.filter(({ claim, reference }) => claim.author === reference.author));
  }

  async addEarlierVersions(): Promise<void> {
    const { entry, author } = this.#work;
    const named = author && entry?.kind === "model:v1" ? await listEarlierOfName(this.#claims, entry) : [];
    const versions = distinct(named, (model) => artifactKey(artifactOf(model)));
    await this.#addFormer(versions.slice(-EARLIER_VERSIONS_MAX), false);
  }

  finish(): WeighedResults {
    const byIndex = (one: WeighedResult, other: WeighedResult) => one.claim.index - other.claim.index;
    this.#results.findings.sort(byIndex);
    this.#results.replays.sort(byIndex);
    return this.#results;
  }

  async #addFormer(models: readonly Model[], isCited: boolean): Promise<void> {
    for (const model of models) {
      const digest = weightsOf(model);
      if (!digest || isSameRoot({ digest }, this.#work)) continue;
      this.#claims.rememberFiles(model);
      await this.#addLineage(await nameEntry(this.#claims, digest, model), isCited);
    }
  }

  async #addLineage(start: LoggedWork, isCited: boolean): Promise<void> {
    const { entry, author } = start;
    // An author cannot escape a result by withdrawing the tested run or model as an error (Q14).
    const parts = await flatMapAsync([this.#claims, this.#claims.logged()], async (view) =>
      entry && author ? listParts(view, entry, start) : [],
    );
    const attested = parts.filter(({ attestations }) => attestations.length);
    await this.addParts(start, attested, isCited);
  }

  /** Add the results about a work and about these sources of it. */
  async addParts(start: LoggedWork, sources: readonly Part[], isCited: boolean): Promise<void> {
    const itself: Part = { kind: start.kind, digest: start.digest, attestations: [], isCited: true };
    const citedFirst = prioritize([itself, ...sources], (part) => part.isCited);
    // Anybody can attest a run again without its segments, so each author's run is weighed.
    const keyOf = (part: Part) =>
      `${part.kind} ${artifactKey(part)} ${part.kind === "run" ? part.attestations[0]?.author : ""}`;
    const all = distinct(citedFirst, keyOf);
    const parts = all.filter((part) => !this.#seen.has(keyOf(part)));
    if (isCited && start !== this.#work) {
      await this.#weighForReplaced(
        all.filter((part) => part.isCited && !parts.includes(part)),
        start,
      );
    }
    for (const part of parts) this.#seen.add(keyOf(part));
    const results = await flatMapAsync(parts, async (part) =>
      (await this.#weighPart(part, start)).map(
        (result): WeighedResult =>
          flags(result) && !(isCited && part.isCited) ? { ...result, weight: "uncited" } : result,
      ),
    );
    for (const result of results) {
      if (start !== this.#work) {
        if (matches(result) || result.outcome === "not-linked") continue; // that says nothing about other weights
        this.#results.former.set(result.claim.index, start);
      }
      if ("run" in result) this.#results.replays.push(result);
      else this.#results.findings.push(result);
    }
  }

  /** Let a divergence follow the name, if it concerns replaced weights from another part of the same run. */
  async #weighForReplaced(parts: readonly Part[], replaced: LoggedWork): Promise<void> {
    const { replays, former } = this.#results;
    for (const [place, { claim, run, weight }] of replays.entries()) {
      if (weight !== "elsewhere" || !parts.some(({ attestations }) => attestations[0]?.index === run.index)) continue;
      const replay = await weighReplay(this.#claims, claim, run, await this.#listWeights(replaced));
      if (!flags(replay)) continue;
      replays[place] = replay;
      former.set(claim.index, replaced);
    }
  }

  async #listWeights(start: LoggedWork): Promise<Roots | undefined> {
    return start.entry && listConcerningWeights(this.#claims, start.entry, start);
  }

  async #weighPart({ digest, attestations: [first] }: Part, start: LoggedWork): Promise<WeighedResult[]> {
    const claims = this.#claims;
    if (first?.kind === "training-run:v1") {
      const replays = this.#limitQuoted(await listReplays(claims, digest, first.author), first.author);
      const wanted = this.#options.onlyDiverged ? replays.filter(isAccusing) : replays;
      return Promise.all(
        wanted.map(async (replay) => weighReplay(claims, replay, first, await this.#listWeights(start))),
      );
    }
    const findings = await listFindings(claims, digest, (first ?? start.entry)?.author);
    if (!findings.length) return [];
    return this.#weighFindings(findings, first ? await nameEntry(claims, digest, first) : start, start);
  }

  #weighFindings(findings: readonly AnyFinding[], work: LoggedWork, start: LoggedWork): Promise<WeighedFinding[]> {
    const author = work.author ?? this.#work.entry?.author;
    const cardBases = (this.#options.cardBases ?? []).map((digest) => ({ digest }));
    const weighed = this.#limitQuoted(findings, author).map(async (claim): Promise<WeighedFinding> => {
      const finding = await weighFinding(canCount(claim, author) ? this.#claims : this.#quoted, claim, work);
      if (!flags(finding) || isSameRoot(finding.earlier, work)) return finding;
      // A model that declares both of two overlapping datasets hides nothing.
      const declaresBoth = work.kind === "dataset" && (await isSourceOf(this.#claims, finding, start));
      return declaresBoth || includesWork(cardBases, finding.earlier) ? { ...finding, weight: "declared" } : finding;
    });
    return Promise.all(weighed);
  }

  /** Keep every result that can count, and each other author's first ones, of which accusations come first. */
  #limitQuoted<T extends Result>(results: readonly T[], author: string | undefined): T[] {
    const quoted = prioritize(results, isAccusing).filter((result) => !canCount(result, author));
    const byAuthor = [...Map.groupBy(quoted, (result) => result.author).values()];
    const beyond = byAuthor.flatMap((own) => own.slice(QUOTED_MAX));
    // An answer counts these results, and its page must say so if a look-up may not have found them all.
    const mayHaveMore = byAuthor.some((own) => own.length >= HITS_MAX);
    if (mayHaveMore && !this.#options.onlyDiverged) this.#claims.cut({ mayHideFlags: false });
    for (const { index } of beyond) this.#results.unread.add(index);
    return results.filter((result) => !beyond.includes(result));
  }
}

function canCount(result: Result, author: string | undefined): boolean {
  return result.author === author || isExaminer(result);
}

function isAccusing({ kind, predicate }: Result): boolean {
  if (kind === "replay:v1") return worstOutcome(predicate) === "diverged";
  return predicate.outcome === "linked" || (kind === "finding:v1" && predicate.outcome === "inconclusive");
}
