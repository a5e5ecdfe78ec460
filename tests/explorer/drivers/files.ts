/** Drops files as the page does, with what passes between worker and page cloned. */

import { openAsBlob, readFileSync, rmSync } from "node:fs";
import { basename } from "node:path";
import { percent, type Relative, rank } from "../../../node/glasslog_explorer/files/closest.ts";
import { PACKINGS, Rows } from "../../../node/glasslog_explorer/files/dtypes.ts";
import { compareFingerprints, LIMITS } from "../../../node/glasslog_explorer/files/fingerprint-comparison.ts";
import { describeComparison, loadFingerprints } from "../../../node/glasslog_explorer/files/fingerprint-search.ts";
import { findReferences } from "../../../node/glasslog_explorer/files/configuration.ts";
import { FormulaDetector } from "../../../node/glasslog_explorer/files/formula-matrices.ts";
import { computeDigests, computeSha256 } from "../../../node/glasslog_explorer/files/digests.ts";
import { computeFingerprint } from "../../../node/glasslog_explorer/files/fingerprint.ts";
import type { NamedFile } from "../../../node/glasslog_explorer/files/types.ts";
import { FINGERPRINT, readLoggedFingerprint } from "../../../node/glasslog_explorer/files/logged-fingerprints.ts";
import { MatrixMatcher } from "../../../node/glasslog_explorer/files/matrix-matching.ts";
import type { Coverage, Finder } from "../../../node/glasslog_explorer/search/types.ts";
import { Language } from "../../../node/glasslog_explorer/sentences.ts";
import { fromHex, toHex } from "../../../node/glasslog_explorer/verifier/bytes.ts";
import { readStatement } from "../../../node/glasslog_explorer/verifier/statement.ts";
import type { Entry } from "../../../node/glasslog_explorer/verifier/types.ts";
import { folderSource } from "./folder.ts";

interface Question {
  do: keyof typeof ANSWERS;
  /** Files on the disk, and files by name and hexadecimal. */
  paths?: string[];
  files?: [string, string][];
  /** A file that goes away after so many reports of progress; of a comparison, before it begins. */
  gone?: [string, number];
  /** From this question on, the browser has no WebCrypto. */
  plain?: boolean;
  dtype?: string;
  /** Log index, author and statement of each fingerprint. */
  log?: [number, string, string][];
  /** Or a mirror, which is searched as the page does it. */
  folder?: string;
  policy?: string;
  coverage?: Partial<Coverage>;
  limits?: Partial<typeof LIMITS> & { loaded?: number };
  /** Equal and compared sign bits: of each model's tensors, and of a single share. */
  models?: Record<string, [number, number]>[];
  counts?: [number, number];
}

const CATALOGUE = new URL("../../../protocol/glasslog/text/sentences/en.json", import.meta.url);
const ENGLISH = new Language("en", JSON.parse(readFileSync(CATALOGUE, "utf8")));

async function open({ paths = [], files = [] }: Question): Promise<NamedFile[]> {
  const opened = await Promise.all(paths.map(async (path) => new File([await openAsBlob(path)], basename(path))));
  const all = [...opened, ...files.map(([name, data]) => new File([fromHex(data).slice()], name))];
  return all.map((file) => ({ file, name: file.name }));
}

function listEntries({ log = [] }: Question): Entry[] {
  return log.map(([index, name, data]) => ({
    ...{ index, author: { name, role: "author", jurisdiction: "" }, kind: "statement" },
    ...{ statement: readStatement(fromHex(data)), leaf: new Uint8Array() },
    ...{ independence: { kind: "consortium", validators: [] }, hasWaiver: false },
  }));
}

function listMatrices(question: Question) {
  return listEntries(question).flatMap((entry) => readLoggedFingerprint(entry)?.matrices ?? []);
}

function makeFinder(question: Question): Finder {
  const entries = listEntries(question);
  const whole = { stated: 0, statedBy: [], indexed: 0, read: 0, size: 100, sealed: 0, signed: 0 };
  return {
    async find(_, { most, after = -1 }) {
      const rest = entries.filter(({ index }) => index > after);
      return { entries: rest.slice(0, most), hasMore: rest.length > most };
    },
    entry: async () => null,
    publisher: async () => null,
    completeDigest: undefined as never,
    searchMentions: undefined as never,
    log: undefined as never,
    withheld: { met: [] } as never,
    searchNames: () => ({ next: async () => [], hasMore: false, listed: 0 }),
    count: async ({ type }) => ({ statements: type === FINGERPRINT ? entries.length : 0, sealed: 0 }),
    coverage: async () => ({ ...whole, ...question.coverage }),
  };
}

/** Unlike browsers, Node.js cannot clone a file-backed blob. */
async function take(question: Question) {
  const { matrices, ...rest } = await computeFingerprint(await open(question), () => {});
  const root = (await computeDigests(await open(question), () => {})).model?.root ?? null;
  return { matrices: matrices.map(({ data, ...signs }) => ({ ...structuredClone(signs), data })), ...rest, root };
}

const ANSWERS = {
  async measure(question: Question) {
    if (question.plain) Object.defineProperty(globalThis, "crypto", { value: undefined });
    const [given, progress] = [await open(question), [] as [number, number][]];
    const { model, files, ...rest } = await computeDigests(given, (done, all) => {
      if (progress.push([done, all]) === question.gone?.[1]) rmSync(question.gone[0]);
    });
    const sha256s = await computeSha256(given, () => {});
    const both = files.map((file) => ({ ...file, sha256: sha256s[given.findIndex(({ name }) => name === file.name)] }));
    return structuredClone({ format: null, root: null, tensors: 0, ...model, ...rest, files: both, progress });
  },

  async numbers({ files, dtype = "" }: Question) {
    const [bytes, packing] = [fromHex(files?.[0]?.[1] ?? ""), PACKINGS.get(dtype)];
    if (!packing) return null;
    const line = new (dtype === "F64" ? Float64Array : Float32Array)((bytes.length / packing.bytes) * packing.count);
    new Rows(bytes, packing, line.length).readRow(0, line);
    return [...line];
  },

  signs: take,

  references: async (question: Question) => findReferences(await open(question)),

  rank({ models = [] }: Question) {
    const members = models.map((model) => {
      const placed = new Map(Object.entries(model).map(([tensor, [equal, bits]]) => [tensor, { equal, bits }]));
      return { placed, isIdentical: false } as Relative;
    });
    const { closest, behind, unranked } = rank(members);
    return [closest, behind, unranked].map((some) => some.map((model) => members.indexOf(model)));
  },

  percent: ({ counts: [equal, bits] = [0, 0] }: Question) => percent({ equal, bits }),

  async formulas(question: Question) {
    const [formulas, given] = [new FormulaDetector(), [] as boolean[]];
    for (const matrix of listMatrices(question)) given.push(formulas.give(matrix));
    return given;
  },

  /** The best z, the tries and the verdict of each matrix of each fingerprint. */
  async match(question: Question) {
    const logged = listMatrices(question);
    const matching = new MatrixMatcher((await take(question)).matrices, logged);
    matching.compareInPlace(() => undefined);
    await matching.compareMoved(() => undefined);
    return logged.map((matrix) => matching.of(matrix)).map(({ best, tries, holds }) => [best, tries, holds]);
  },

  async visit(question: Question) {
    const { openFinder } = await import("../../../node/glasslog_explorer/search/index.ts"); // slow to load
    const { Log } = await import("../../../node/glasslog_explorer/verifier/log.ts");
    const source = folderSource(question.folder ?? "");
    const finder = await openFinder(await Log.open(source, { policy: question.policy ?? "" }));
    const [described, before] = [await describeComparison(finder), source.reads.length];
    const loaded = structuredClone(await loadFingerprints(finder, () => {}));
    const compared = await compareFingerprints({ local: await take(question), loaded }, () => {});
    return { ...compared, described, bytes: source.reads.slice(before).reduce((sum, [, bytes]) => sum + bytes, 0) };
  },

  async compare(question: Question) {
    const [fingerprint, finder] = [await take(question), makeFinder(question)];
    const [limits, progress] = [{ ...LIMITS, ...question.limits }, [] as number[]];
    if (question.gone) rmSync(question.gone[0]);
    const loaded = structuredClone(await loadFingerprints(finder, () => {}, limits.loaded));
    const report = (done: number, all: number) => void progress.push(done / all);
    const compared = await compareFingerprints({ local: fingerprint, loaded, limits }, report);
    const described = await describeComparison(finder, limits.loaded);
    return { ...compared, isWhole: loaded.isWhole, progress, described };
  },
};

/** Bytes as hexadecimal, and a sentence as its name and its English. */
function toJson(_: string, value: unknown): unknown {
  if (value instanceof Uint8Array) return toHex(value);
  const isSaid = typeof value === "object" && value !== null && "name" in value && "values" in value;
  return isSaid ? [value.name, ENGLISH.text(value as never)] : value;
}

const answers = [];
for (const question of JSON.parse(readFileSync(0, "utf8")) as Question[]) {
  answers.push(await ANSWERS[question.do](question));
}
console.log(JSON.stringify(answers, toJson));
