/** Render the comparison of local files with a release: what the log has against it, the verdict, and each file. */

import { checkAge } from "../claims/copy-age.ts";
import type { FileCheck, Verdict } from "../claims/file-check.ts";
import { type ArtifactRef, addressOf, type Status } from "../claims/index.ts";
import type { FileRow } from "../files/compare.ts";
import type { Selection } from "../files/folder.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import {
  artifactLink,
  aside,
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
import { type Child, element } from "./dom.ts";
import { POLICY_FILE } from "./proofs.ts";
import { showCredit } from "./publishers.ts";
import { hrefOf } from "./routes.ts";
import type { PageContent } from "./screen.ts";
import { nameSource } from "./session.ts";
import { isFlagged, statusNotices } from "./status.ts";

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
export const VERDICT_TONES: Record<Verdict, Tone> = {
  same: "checked",
  differs: "flagged",
  withdrawn: "flagged",
  conflict: "flagged",
  key: "flagged",
  refused: "flagged",
  partial: "plain",
  weights: "plain",
  unreleased: "plain",
  unsure: "missing",
};
/** A loader may run these: Python, native code and pickles. */
const CODE = /\.(?:pyc?|pyd|so|dll|dylib|sh|pkl|pickle|joblib|pth?|ckpt|bin)$/i;

/** The claims that the answer for the current files links to, as parts of an address. */
export const OFFERED = new Set<string>();

/** What the log has against the claim and its sources, and the claims that a search for its weights finds. */
export interface Standing {
  status: Status | null;
  claims: readonly ArtifactRef[];
}

export interface CheckContext {
  /** Null while it is being read. */
  standing: Standing | null;
  selection: Selection;
  /** The proof file chose the author. */
  isByProof: boolean;
  remarks: Child;
  /** The models that the local weights are, if they are not those of this release. */
  actual: readonly ArtifactRef[];
}

export async function describeCheck(log: Log, check: FileCheck, context: CheckContext): Promise<PageContent> {
  const { standing, selection, actual } = context;
  const status = standing?.status ?? null;
  const { thing, work, release } = check;
  const claims = status?.competing.claims.map((claim) => claim.thing) ?? [];
  const others = claims.filter(({ author }) => author !== thing.author);
  // Anybody can attest public weights beside files of their own, and ship a proof of that.
  const [earliest] = [...claims, ...(standing?.claims ?? [])].sort((a, b) => (a.index ?? 0) - (b.index ?? 0));
  const first = earliest?.author === thing.author ? undefined : earliest;
  // The page does not read the entries that no witness has cosigned, and `glasslog verify` may refuse for one (N10).
  const isClear = !!status && !isFlagged(status) && !status.isCut && !first && !log.witnessed?.unread;
  // The command refuses a publisher's first name if the publisher has since left that sponsor (VD3).
  const signer = (release ?? work).entry.relayed?.credit.name ?? work.author;
  const verify = ["verify", selection.folder ?? selection.files[0]?.name ?? ".", "--publisher", signer];
  return {
    lead: [
      standing ? statusNotices(status) : element("p", { class: "unflagged pending" }, say("site.check.reading-status")),
      first && notice("flagged", say("site.check.not-first", { author: first.author ?? "" }), compareLink(first)),
      describeVerdict(log, check, context, isClear),
      panel(say("site.check.actual"), list(actual.map(compareLink), "entries")),
    ],
    body: describeRows(check, selection),
    side: [
      panel(say("site.check.compared"), [
        facts([
          [say("site.check.model"), artifactLink(thing)],
          [say("site.check.version"), release?.predicate.version],
          [say("site.check.author"), labLink(work.author)],
        ]),
        await showCredit(log, work.entry),
        aside(context.isByProof && say("site.check.proof.used"), say("site.check.expected")),
        fold(say("site.check.command"), command(...verify, "--log", nameSource(), "--policy", POLICY_FILE)),
      ]),
      panel(say("site.check.others"), list(others.map(compareLink), "entries")),
    ],
  };
}

function describeVerdict(
  log: Log,
  check: FileCheck,
  { remarks, standing }: CheckContext,
  isClear: boolean,
): HTMLElement {
  const { verdict, thing, work, release, rows, weights, objections } = check;
  const values = { name: thing.name, author: work.author };
  const tone = verdict === "same" && !isClear ? "plain" : VERDICT_TONES[verdict];
  const count = (state: string) => rows?.filter((row) => row.state === state).length ?? 0;
  const hasRoot = work.predicate.contentRoot !== undefined;
  const isIntact = ({ state, local }: FileRow) => state === "same" || (state === "missing" && !local);
  const isIncomplete = count("missing") > 0 && count("same") > 0 && rows?.every(isIntact);
  const box = notice(
    tone,
    say(`site.check.verdict.${verdict}`, values),
    rows && paragraph(...countRows(rows, verdict)),
    paragraph(
      verdict === "differs" && !isIncomplete && say("site.check.advice"),
      isIncomplete && say("site.check.incomplete"),
      !rows && say(check.isOtherList ? "site.check.other-list" : "site.check.no-list"),
      weights?.isSame && say("site.known.by-tensors", { count: weights.tensors }),
      weights?.isSame === false && say("site.check.other-weights"),
      !weights && hasRoot && verdict !== "differs" && verdict !== "partial" && say("site.check.no-root"),
      verdict === "partial" && say("site.check.choose-folder"),
      check.skipsSignature && say("site.check.signature"),
      verdict === "same" && say("site.check.paths"),
      verdict === "same" && say("site.check.limit"),
      verdict === "unsure" && checkAge(log),
      check.isBehind && say("site.check.behind"),
      (check.isCut || standing?.status?.isCut) && say("site.cut"),
      sources([work.index, ...(release ? [release.index] : []), ...objections]),
    ),
    remarks,
    paragraph(element("a", { class: "button", href: hrefOf(thing) ?? "" }, say("site.known.go.model"))),
  );
  box.dataset.verdict = verdict;
  return box;
}

/** Render a tag for each state that some files have, with their number. */
export function countRows(rows: readonly FileRow[], verdict: Verdict): Child[] {
  return Object.entries(STATE_TONES).map(([state, tone]) => {
    const count = rows.filter((row) => row.state === state).length;
    const label = say("site.check.count", { state: say(`site.check.state.${state}`), count });
    return count > 0 && tag(label, state === "same" && verdict !== "same" ? "plain" : tone);
  });
}

export function describeRows({ rows }: Pick<FileCheck, "rows">, { ignored }: Selection): Child {
  if (!rows) return null;
  const heads = ["file", "result", "size"].map((head) => say(`site.check.head.${head}`));
  const sorted = Object.keys(STATE_TONES).flatMap((state) => rows.filter((row) => row.state === state));
  const open = Math.max(ROWS_SHOWN, rows.filter(({ state }) => state !== "same").length);
  const rest = sorted.slice(open);
  const content = [
    table(heads, sorted.slice(0, open).map(describeRow)),
    rest.length > 0 && fold(say("site.check.rest", { count: rest.length }), table(heads, rest.map(describeRow))),
    aside(ignored > 0 && say("site.check.ignored"), say("site.check.links")),
  ];
  return panel(say("site.check.files"), element("div", { class: "file-table" }, content));
}

function describeRow({ name, state, local, published }: FileRow): Child[] {
  const isResized = state === "changed" && published !== undefined && published !== local?.bytes;
  const details = [
    local && local.name !== name && say("site.check.renamed", { name: local.name }),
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
export function compareLink(thing: ArtifactRef): Child {
  const place = thing.kind === "model" && hrefOf(thing)?.replace("#/model/", "#/file/");
  if (place) OFFERED.add(`${toHex(addressOf(thing))}/${thing.author}`);
  const link = place && element("a", { href: place }, say("site.check.compare"));
  return [element("b", {}, artifactLink(thing)), aside(say("site.known.also", { author: thing.author ?? "" }), link)];
}
