/** Print the pages' content for mirrors, with sentences rendered in English. Also parse and grade predicates. */

import { AsyncLocalStorage } from "node:async_hooks";
import { readFileSync } from "node:fs";
import { findArtifact } from "../../../node/glasslog_explorer/claims/attribution.ts";
import { type GradedFinding, regrade } from "../../../node/glasslog_explorer/claims/grading.ts";
import * as claims from "../../../node/glasslog_explorer/claims/index.ts";
import { Claims } from "../../../node/glasslog_explorer/claims/claim-lookup.ts";
import { signedAt } from "../../../node/glasslog_explorer/claims/copy-age.ts";
import { describeFamily } from "../../../node/glasslog_explorer/claims/family.ts";
import { trace } from "../../../node/glasslog_explorer/claims/lineage.ts";
import { type Kind, readPredicate } from "../../../node/glasslog_explorer/claims/predicate-parser.ts";
import { findPins } from "../../../node/glasslog_explorer/claims/logged-pins.ts";
import { releaseStatus } from "../../../node/glasslog_explorer/claims/release-status.ts";
import { describePinStatus } from "../../../node/glasslog_explorer/claims/status.ts";
import { describeStages } from "../../../node/glasslog_explorer/claims/training.ts";
import { describeFinding, describeGradeBasis } from "../../../node/glasslog_explorer/claims/finding-text.ts";
import { openFinder } from "../../../node/glasslog_explorer/search/index.ts";
import { digestStructure } from "../../../node/glasslog_explorer/search/restatements.ts";
import type { Finder } from "../../../node/glasslog_explorer/search/types.ts";
import { type SentenceValue, Language } from "../../../node/glasslog_explorer/sentences.ts";
import { fromHex, toHex } from "../../../node/glasslog_explorer/verifier/bytes.ts";
import { decode } from "../../../node/glasslog_explorer/verifier/cbor.ts";
import { Log } from "../../../node/glasslog_explorer/verifier/log.ts";
import { readStatement } from "../../../node/glasslog_explorer/verifier/statement.ts";
import type { ValueMap } from "../../../node/glasslog_explorer/verifier/types.ts";
import { folderSource } from "./folder.ts";

type Question =
  /** A model or dataset is asked for as `DIGEST` or `DIGEST/PUBLISHER`. */
  | [what: "model" | "answer" | "full-answer" | "dataset" | "descendants" | "status" | "attribution" | "unweighed" | "stages" | "trained" | "lab", of: string]
  /** A release is asked for as `INDEX`, or as `INDEX/PUBLISHER` by a reader who gives that name or ID. */
  | [what: "objections", of: string]
  | [what: "identify", digests: string[]]
  | [what: "pins", digest: string]
  | [what: "entry" | "credit" | "proof" | "alerts", number: number];

interface Request {
  /** `age` is the time in seconds between a log's checkpoint and the questions, by default none. */
  logs?: { folder: string; policy: string; genesis: string; age?: number; questions: Question[] }[];
  /** Predicates as CBOR in hexadecimal. */
  read?: [Kind, string][];
  grade?: string[];
  /** Statements as CBOR in hexadecimal. */
  structure?: string[];
  /** Findings to describe in another language: its tag, and the predicate. */
  translate?: [string, string][];
}

// The logs have fixed dates, and are read at the same time, so each has a clock of its own.
const clock = new AsyncLocalStorage<number>();
const readRealClock = Date.now;
Date.now = () => clock.getStore() ?? readRealClock();

const CATALOGUE = new URL("../../../protocol/glasslog/text/sentences/en.json", import.meta.url);
const ENGLISH = new Language("en", JSON.parse(readFileSync(CATALOGUE, "utf8")));

/** Dates and times are formatted as the commands format them. An unfilled placeholder is an error. */
function formatLikeCommands(filling: SentenceValue): SentenceValue {
  if (typeof filling !== "object" || "place" in filling) return filling;
  if ("time" in filling) {
    const time = new Date(filling.time).toISOString();
    return filling.clock ? time.replace(".000", "") : time.slice(0, 10);
  }
  if ("list" in filling) return { ...filling, list: filling.list.map(formatLikeCommands) };
  if ("sentences" in filling) return { sentences: filling.sentences.map(formatLikeCommands) as typeof filling.sentences };
  const values = Object.fromEntries(Object.entries(filling.values).map(([name, value]) => [name, formatLikeCommands(value)]));
  const get = (given: typeof values, name: string) => {
    if (given[name] === undefined) throw new Error(`${filling.name} is given no ${name}`);
    return given[name];
  };
  return { name: filling.name, values: new Proxy(values, { get }) };
}

function show(value: unknown): unknown {
  if (value instanceof Uint8Array) return toHex(value);
  if (typeof value === "bigint") return Number(value);
  if (Array.isArray(value)) return value.map(show);
  if (typeof value !== "object" || value === null) return value;
  if ("leaf" in value && "index" in value) return value.index;
  if ("name" in value && "values" in value) return ENGLISH.text(formatLikeCommands(value as SentenceValue));
  return Object.fromEntries(Object.entries(value).map(([name, value]) => [name, show(value)]));
}

/** Return what tests/explorer/attribution_vectors.json expects of a model, and the page that is made of it. */
async function attribute(finder: Finder, of: string) {
  const [digest = "", publisher] = of.split("/");
  const page = await claims.describeModel(finder, fromHex(digest), publisher);
  if (page === null || "publisher" in page) return { page };
  const ledger = new Claims(finder);
  const { edges, named } = await trace(ledger, await findArtifact(ledger, "model", fromHex(digest), publisher));
  const references = edges
    .filter(({ kind }) => kind !== "run")
    .map(({ by, basis, source, authors, called }) => {
      const candidates = basis === "ambiguous" ? authors : [];
      return [by.index, basis, source.work?.index ?? null, called ?? "", candidates];
    });
  return { page, references, named: named.map(({ by, called }) => [by.index, called]) };
}

/** Return the verdict on one entry. Each has its own look-ups, so that none profits from what another one read. */
async function listObjections(log: Log, finder: Finder, of: string) {
  const [index, trustedAs] = of.split("/");
  const ledger = new Claims(finder);
  await ledger.cover();
  const work = await ledger.at(Number(index));
  const objections = work ? await releaseStatus(ledger, log, work, trustedAs) : [];
  return { objections: objections.map(({ code, level, indices }) => ({ code, level, indices })), isCut: ledger.isCut };
}

async function describePages(log: Log, finder: Finder, [what, of]: Question): Promise<unknown> {
  switch (what) {
    case "model":
    case "dataset": {
      const [digest = "", publisher] = of.split("/");
      return (what === "model" ? claims.describeModel : claims.describeDataset)(finder, fromHex(digest), publisher);
    }
    case "answer": {
      const page = await claims.describeModel(finder, fromHex(of));
      return page && "answer" in page ? page.answer : claims.writeUnknown(fromHex(of), { isSearched: true });
    }
    case "status": {
      const [digest = "", publisher] = of.split("/");
      return claims.describeState(finder, { kind: "model", digest: fromHex(digest), author: publisher ?? null });
    }
    case "full-answer": {
      const [digest = "", publisher] = of.split("/");
      const page = await claims.describeModel(finder, fromHex(digest), publisher);
      return page && "answer" in page ? ((await page.writeFull?.()) ?? page.answer) : null;
    }
    case "objections":
      return listObjections(log, finder, of);
    case "descendants": {
      const page = await claims.describeDataset(finder, fromHex(of));
      const thing = { kind: page ? "dataset" : "model", digest: fromHex(of), name: "", author: null, index: null } as const;
      return { branches: (await (await describeFamily(finder, thing)).root.descend()).relatives };
    }
    case "stages": {
      const thing = { kind: "model", digest: fromHex(of), name: "", author: null, index: null } as const;
      const { stages, ...rest } = await describeStages(finder, { thing });
      return { ...rest, stages: await Promise.all(stages.map(async (stage) => ({ ...stage, drawn: await stage.read() }))) };
    }
    case "trained": {
      const page = await claims.describeDataset(finder, fromHex(of));
      return page && "thing" in page && claims.listTrained(finder, page.thing);
    }
    case "attribution":
      return attribute(finder, of);
    case "lab":
      return claims.describeLab(finder, of);
    case "identify":
      return claims.identify(finder, of.map(fromHex));
    case "pins": {
      const matches = await findPins(new Claims(finder), [fromHex(of)]);
      return Promise.all(matches.map(({ pin }) => describePinStatus(new Claims(finder), log, pin)));
    }
    case "alerts":
      return claims.listAlerts(finder, of);
    case "entry": {
      const entry = await finder.entry(of);
      return entry && claims.describeEntry(entry);
    }
    case "credit": {
      const entry = await finder.entry(of);
      const { author, relayed, rejection } = entry ?? {};
      const standing = entry && claims.describeStanding(entry);
      return { author: author?.name, ...relayed?.credit, disownedAt: relayed?.disownedAt, code: rejection?.code, standing };
    }
    case "proof":
      return log.proof(of, (await finder.entry(of))?.relayed?.credit);
    case "unweighed": {
      const page = await claims.describeModel(finder, fromHex(of));
      return page && "up" in page && claims.listUnweighedAbout(finder, page.up);
    }
  }
}

/** Each answer comes with how many look-ups it took, and how many entries these gave. */
async function answer({ folder, policy, genesis, age = 0, questions }: NonNullable<Request["logs"]>[number]) {
  const log = await Log.open(folderSource(folder), { policy, genesis: fromHex(genesis) });
  const finder = await openFinder(log);
  const answers = questions.map(async (question) => {
    const [cost, read] = [{ lookups: 0, entries: 0 }, new Set<number>()];
    const counting: Finder = {
      log,
      withheld: finder.withheld,
      count: (query) => finder.count(query),
      entry: (index) => finder.entry(index),
      publisher: (name) => finder.publisher(name),
      completeDigest: (start) => finder.completeDigest(start),
      searchMentions: (query) => finder.searchMentions(query),
      coverage: () => finder.coverage(),
      searchNames: (query, options) => finder.searchNames(query, options),
      async find(query, paging) {
        const found = await finder.find(query, paging);
        for (const { index } of found.entries) read.add(index);
        Object.assign(cost, { lookups: cost.lookups + 1, entries: read.size });
        return found;
      },
    };
    const page = await clock.run(signedAt(log) + 1_000 * age, () => describePages(log, counting, question));
    return { told: show(page), ...cost };
  });
  return Promise.all(answers);
}

function read(kind: Kind, cbor: string) {
  return readPredicate(kind, decode(fromHex(cbor)) as ValueMap);
}

function grade(cbor: string) {
  const predicate = (read("finding:v2", cbor) ?? read("weight-watermark-finding:v1", cbor)) as GradedFinding;
  const supported = regrade(predicate);
  return show({ grade: supported.grade, brief: describeFinding(predicate, "A", supported, "S"), facts: describeGradeBasis(predicate, supported) });
}

function translate([tag, cbor]: [string, string]): string {
  const predicate = read("weight-watermark-finding:v1", cbor) as GradedFinding;
  const catalogue = JSON.parse(readFileSync(new URL(`${tag}.json`, CATALOGUE), "utf8"));
  return new Language(tag, catalogue).text(describeFinding(predicate, "A", regrade(predicate), "S"));
}

const request: Request = JSON.parse(readFileSync(0, "utf8"));
console.log(
  JSON.stringify({
    logs: await Promise.all((request.logs ?? []).map(answer)),
    read: request.read?.map(([kind, cbor]) => read(kind, cbor) !== null),
    grade: request.grade?.map(grade),
    structure: request.structure?.map((cbor) => show(digestStructure(readStatement(fromHex(cbor))))),
    translate: request.translate?.map(translate),
  }),
);
