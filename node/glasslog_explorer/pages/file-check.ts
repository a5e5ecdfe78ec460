/** Render the comparison of local files with a release: the verdict, its warnings and notes, and each file. */

import { type FileCheck, type Judgement, type Remarks, type Verdict, WORDS } from "../claims/file-check.ts";
import { addVersion, truncate } from "../claims/formatting.ts";
import { type ArtifactRef, addressOf, type WorkState } from "../claims/index.ts";
import { type FileComparison, type FileRow, findSubfolder } from "../files/compare.ts";
import type { Selection } from "../files/folder.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import {
  aside,
  button,
  code,
  command,
  facts,
  fileSize,
  fold,
  labLink,
  list,
  notice,
  panel,
  paragraph,
  sources,
  type Tone,
  table,
  tag,
} from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import { POLICY_FILE } from "./proofs.ts";
import { showCredit } from "./publishers.ts";
import { hrefOf } from "./routes.ts";
import type { PageContent } from "./screen.ts";
import { nameSource, type Visit } from "./session.ts";
import { showNotices, showWork, workLink } from "./status.ts";
import { type Heading, showVerdict } from "./verdict.ts";

/** The files that are the same are folded away beyond this number of rows. */
const ROWS_SHOWN = 24;
/** In the order of the table. */
const STATE_TONES: Record<FileRow["state"], Tone> = {
  changed: "flagged",
  extra: "flagged",
  missing: "missing",
  unreadable: "missing",
  same: "checked",
};
/** The files that a program leaves in a folder that it opens, with its name. */
const LEFT_BY: [RegExp, string][] = [
  [/(?:^|\/)\.DS_Store$/, "Finder (macOS)"],
  [/(?:^|\/)(?:Thumbs\.db|desktop\.ini)$/, "Windows Explorer"],
  [/(?:^|\/)\._[^/]*$/, "macOS"],
  [/__pycache__\//, "Python"],
];
/** A loader may run these: Python, native code and pickles. */
const CODE = /\.(?:pyc?|pyd|so|dll|dylib|sh|pkl|pickle|joblib|pth?|ckpt|bin)$/i;

/** The claims that the answer for the current files links to, as parts of an address. */
export const OFFERED = new Set<string>();

/** What the log has against the release, the state of its weights, and the claims that a search for them finds. */
export interface Standing {
  remarks: Remarks;
  state: WorkState;
  claims: readonly ArtifactRef[];
}

export interface CheckContext {
  opened: Visit;
  selection: Selection;
  /** What became of the proof file and of the reader's choice. */
  remarks: Child;
  /** Check a subfolder of the dropped one instead. */
  chooseFolder(name: string): void;
}

interface ReleaseContext extends CheckContext {
  /** Null while it is being read. */
  standing: Standing | null;
  /** The proof file chose the author. */
  isByProof: boolean;
  /** The models that the local weights are, if they are not those of this release. */
  actual: readonly ArtifactRef[];
}

export async function describeCheck(check: FileCheck, context: ReleaseContext): Promise<PageContent> {
  const { opened, standing, selection, actual } = context;
  const { verdict, thing, work, release, rows } = check;
  const competing = standing?.state.competing;
  const claims = competing?.claims.map((claim) => claim.thing) ?? [];
  const others = claims.filter(({ author }) => author !== thing.author);
  // Anybody can attest public weights beside files of their own, and ship a proof of that.
  const [earliest] = [...claims, ...(standing?.claims ?? [])].sort((a, b) => (a.index ?? 0) - (b.index ?? 0));
  const first = earliest?.author === thing.author ? undefined : earliest;
  const isQualified = !standing || standing.remarks.warnings.length > 0 || !!competing?.isContested || !!first;
  const name = addVersion(truncate(work.predicate.name), release?.predicate.version);
  const says = say(`site.check.verdict.${verdict}`, { name, author: work.author });
  const details = [
    !rows && say(check.isOtherList ? "site.check.other-list" : "site.check.no-list"),
    sources([work.index, ...(release ? [release.index] : [])]),
  ];
  const open =
    standing && element("a", { class: "button", href: hrefOf(standing.state.thing) ?? "" }, say("site.known.go.model"));
  const offer = async (all: readonly ArtifactRef[]) =>
    list(await Promise.all(all.map((each) => compareLink(opened, each))), "entries");
  // The command refuses a publisher's first name if the publisher has since left that sponsor (VD3).
  const signer = (release ?? work).entry.relayed?.credit.name ?? work.author;
  const verify = ["verify", selection.folder ?? selection.files[0]?.name ?? ".", "--publisher", signer];
  return {
    lead: [
      first &&
        notice(
          "flagged",
          say("site.check.not-first", { author: first.author ?? "" }),
          await compareLink(opened, first),
        ),
      describeVerdict(check, context, { says, isQualified }, details, open),
      standing
        ? await showNotices(opened, { ...standing.remarks, competing: standing.state.competing })
        : element("p", { class: "unflagged pending" }, say("site.check.reading-status")),
      panel(say("site.check.actual"), await offer(actual)),
    ],
    body: describeRows(check, selection),
    side: [
      panel(say("site.check.compared"), [
        facts([
          [say("site.check.version"), release?.predicate.version],
          [say("site.check.author"), labLink(work.author)],
          [say("site.check.weights"), standing && workLink(standing.state)],
        ]),
        await showCredit(opened.log, work.entry),
        aside(context.isByProof && say("site.check.proof.used"), say("site.check.expected")),
        fold(say("site.check.command"), command(...verify, "--log", nameSource(), "--policy", POLICY_FILE)),
      ]),
      panel(say("site.check.others"), await offer(others)),
    ],
  };
}

/** Render the verdict on a comparison with a release or a pin. `details` and the link `open` are about that. */
export function describeVerdict(
  check: FileComparison & Judgement,
  { opened, selection, remarks, chooseFolder }: CheckContext,
  heading: Omit<Heading, "word">,
  details: Child[],
  open: Child,
): HTMLElement {
  const { verdict, doubts, rows, weights } = check;
  const subfolder = rows && findSubfolder(rows);
  const ofFiles = subfolder
    ? [
        paragraph(say("site.check.subfolder", { name: `${subfolder}/` })),
        paragraph(button(say("site.check.subfolder.choose"), () => chooseFolder(subfolder), "go")),
      ]
    : rows && paragraph(...countRows(rows, verdict));
  const isVerified = verdict === "same";
  const box = showVerdict(
    opened.log,
    { ...heading, word: WORDS[verdict] },
    ofFiles,
    doubts.map((doubt) => paragraph(doubt)),
    paragraph(
      verdict === "differs" && !subfolder && advise(rows ?? []),
      verdict === "partial" && say("site.check.choose-folder"),
      weights?.isSame && say("site.known.by-tensors", { count: weights.tensors }),
      weights?.isSame === false && say("site.check.other-weights"),
      check.skipsSignature && say("site.check.signature"),
      isVerified && say(selection.folder === null ? "site.check.loose" : "site.check.links"),
      isVerified && say("site.check.limit"),
      ...details,
    ),
    remarks,
    open && paragraph(open),
  );
  box.dataset.verdict = verdict;
  return box;
}

/** Return the next step for files that differ. */
function advise(rows: readonly FileRow[]): Child {
  const differences = rows.filter(({ state }) => state !== "same");
  const areAll = (holds: (row: FileRow) => boolean) => differences.length > 0 && differences.every(holds);
  if (areAll((row) => findWriter(row) !== undefined)) return say("site.check.remove");
  const isIncomplete = differences.length < rows.length && areAll(({ local }) => !local);
  return isIncomplete ? joined([say("site.check.incomplete"), say("site.check.links")]) : say("site.check.advice");
}

/** Return the program that writes files like this extra one. */
function findWriter({ name, state }: FileRow): string | undefined {
  return state === "extra" ? LEFT_BY.find(([pattern]) => pattern.test(name))?.[1] : undefined;
}

/** Render a tag for each state that some files have, with their number. */
function countRows(rows: readonly FileRow[], verdict: Verdict): Child[] {
  return Object.entries(STATE_TONES).map(([state, tone]) => {
    const count = rows.filter((row) => row.state === state).length;
    const label = say("site.check.count", { state: say(`site.check.state.${state}`), count });
    return count > 0 && tag(label, state === "same" && verdict !== "same" ? "plain" : tone);
  });
}

export function describeRows({ rows }: Pick<FileCheck, "rows">, { ignored }: Selection): Child {
  // For the folder above a model, the table would list every file as both extra and missing.
  if (!rows || findSubfolder(rows)) return null;
  const heads = ["file", "result", "size"].map((head) => say(`site.check.head.${head}`));
  const sorted = Object.keys(STATE_TONES).flatMap((state) => rows.filter((row) => row.state === state));
  const open = Math.max(ROWS_SHOWN, rows.filter(({ state }) => state !== "same").length);
  const rest = sorted.slice(open);
  const content = [
    table(heads, sorted.slice(0, open).map(describeRow)),
    rest.length > 0 && fold(say("site.check.rest", { count: rest.length }), table(heads, rest.map(describeRow))),
    ignored > 0 && aside(say("site.check.ignored")),
  ];
  return panel(say("site.check.files"), element("div", { class: "file-table" }, content));
}

function describeRow(row: FileRow): Child[] {
  const { name, state, local, published } = row;
  const program = findWriter(row);
  const isResized = state === "changed" && published !== undefined && published !== local?.bytes;
  const details = [
    local && local.name !== name && say("site.check.renamed", { name: local.name }),
    program && say("site.check.left-by", { program }),
    local?.pointed && state !== "same" && say("site.check.pointer"),
    isResized && say("site.check.resized", { bytes: local?.bytes ?? 0, published }),
    (state === "extra" || state === "changed") && CODE.test(name) && say("site.check.code"),
  ];
  const bytes = state === "missing" ? published : local?.bytes;
  return [
    [code(name), details.some(Boolean) && aside(...details)],
    tag(say(`site.check.state.${state}`), STATE_TONES[state]),
    bytes === undefined || state === "unreadable" ? null : fileSize(bytes),
  ];
}

/** Render a claim with a link that compares the same files with it. */
export async function compareLink(opened: Visit, thing: ArtifactRef): Promise<Child> {
  const place = thing.kind === "model" && hrefOf(thing)?.replace("#/model/", "#/file/");
  if (place) OFFERED.add(`${toHex(addressOf(thing))}/${thing.author}`);
  const link = place && element("a", { href: place }, say("site.check.compare"));
  return [
    element("b", {}, await showWork(opened, thing)),
    aside(say("site.known.also", { author: thing.author ?? "" }), link),
  ];
}
