/** The live status page for an operations room: signers, the state of the copies, and alerts. */

import { signedAt } from "../claims/copy-age.ts";
import { findSubjects } from "../claims/entry-subjects.ts";
import { type CitedSentence, listAlerts } from "../claims/index.ts";
import { type SentenceValue, say } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";
import { Refusal } from "../verifier/refusal.ts";
import type { Cosigner, Source } from "../verifier/types.ts";
import { aside, citedSentence, labLink, list, notice, panel, paragraph, summaryCards, tag } from "./components.ts";
import { type Child, element } from "./dom.ts";
import { typeOf } from "./entries.ts";
import { feedOf } from "./lists.ts";
import { addRows, drawRow, readStatus } from "./results.ts";
import { href } from "./routes.ts";
import type { Page, PageContent, Screen } from "./screen.ts";
import {
  type CopyComparison,
  compareWith,
  listOtherCopies,
  readAgain,
  refreshSession,
  type Visit,
  visit,
} from "./session.ts";
import { showWork } from "./status.ts";
import { describeCompared } from "./verification-state.ts";

/** Validators sign at least this often, even while the log is idle (specs/protocol/log.md, L9). */
const ROUND_MS = 10_000;
const SILENT_MS = 60_000;
const ALERTS = 10;
const RELEASES = 3;
const HEALTH_BYTES_MAX = 256;

/** The newest signature of each validator, in any copy. Under load one checkpoint has only a quorum's (L15). */
const lastSigned = new Map<string, number>();
let isPaused = false;

export const showLiveStatus: Page = async (screen) => {
  const pause = element("input", { type: "checkbox", checked: isPaused });
  pause.addEventListener("change", () => {
    isPaused = pause.checked;
  });
  const about = say("site.wall.about", { count: ROUND_MS / 1000 });
  screen.begin(
    say("site.wall.title"),
    aside(about, element("label", { class: "pause" }, pause, say("site.wall.pause"))),
  );
  try {
    for (let opened = await visit(); screen.isLive; opened = await refreshSession()) {
      const next = waitForRound(screen);
      await screen.show(opened, await describeRound(opened));
      await next;
    }
  } catch (error) {
    screen.fail(error);
    // Nobody is at a wall display to retry. A signature contradiction stays on screen until somebody has seen it.
    if (error instanceof Refusal && error.state === "unable") tryAgain(screen);
  }
};

async function waitForRound(screen: Screen): Promise<void> {
  do await new Promise((resolve) => setTimeout(resolve, ROUND_MS));
  while (isPaused && screen.isCurrent);
}

async function tryAgain(screen: Screen): Promise<void> {
  await waitForRound(screen);
  if (!screen.isCurrent) return;
  readAgain();
  screen.again();
}

/**
 * Return whether the copy is a mirror, which lacks the `health` route of a node. The server's answer is not verified,
 * so it only chooses between alarms and "no live status", and never makes the log look healthy.
 */
async function isMirror(source: Source): Promise<boolean> {
  try {
    return (await source.read("health", HEALTH_BYTES_MAX)) === null;
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    return error.reason === "unreadable"; // some web servers answer every unknown path with a page
  }
}

function isFresh(time: number | undefined): boolean {
  return time !== undefined && Math.abs(Date.now() - time) <= SILENT_MS;
}

async function listReleases(opened: Visit): Promise<Child> {
  const hits = await feedOf(opened.finder, typeOf("release"), "members", RELEASES).next();
  const rows = [...addRows(new Map(), hits).values()].map(async (row) =>
    drawRow({ ...row, status: await readStatus(opened, row) }, undefined, true),
  );
  return rows.length > 0 && element("ul", { class: "entries rows" }, await Promise.all(rows));
}

/** Render an alert, with the state of the model, pin or dataset that its entry is about. */
async function showAlert(opened: Visit, alert: CitedSentence): Promise<Child> {
  const [index] = alert.indices;
  const entry = index === undefined ? null : await opened.finder.entry(index);
  const [work] = entry ? (await findSubjects(opened.finder, entry)).works : [];
  return [work && paragraph(await showWork(opened, work)), citedSentence(alert)];
}

async function describeRound(opened: Visit): Promise<PageContent> {
  const { log, finder } = opened;
  const time = { time: signedAt(log), clock: true };
  const [isSnapshot, compared, stated, releases] = await Promise.all([
    !isFresh(time.time) && isMirror(log.source),
    compareWith(log, listOtherCopies()),
    listAlerts(finder, ALERTS),
    listReleases(opened),
  ]);
  for (const { name, time } of [...log.cosigners, ...compared.flatMap(listCosigners)]) {
    lastSigned.set(name, Math.max(time, lastSigned.get(name) ?? 0));
  }
  const silent = log.validators.map((member) => member.name).filter((name) => !isFresh(lastSigned.get(name)));
  const alarms = list([
    !isFresh(time.time) && say("site.wall.stale", { time }),
    silent.length > 0 && say("site.wall.silent", { names: { list: silent, and: true } }),
    ...compared.map((comparison) => comparison.relation === "unknown" && describeCompared(comparison, log.size)),
  ]);
  const alerts = list(await Promise.all(stated.map((alert) => showAlert(opened, alert))), "entries");
  const hasAlerts = stated.some(({ indices }) => indices.length);
  const copies = list(compared.map((comparison) => describeCompared(comparison, log.size)));
  return {
    lead: [
      isSnapshot ? describeMirror(time) : alarms && notice("flagged", say("site.warnings"), alarms),
      describeSigners(log, isSnapshot),
    ],
    body: [
      panel(say("site.wall.alerts"), alerts ?? aside(say("site.wall.calm")), hasAlerts ? "flagged" : "plain"),
      panel(say("site.list.release"), releases),
    ],
    side: panel(say("site.record.copies"), [
      paragraph(say("site.wall.size", { size: log.size })),
      copies ?? aside(say("limits.alone")),
    ]),
  };
}

function describeMirror(time: SentenceValue): HTMLElement {
  const others = listOtherCopies().map(({ name, address }) =>
    element("a", { href: `${address}index.html${href("wall")}`, rel: "noreferrer" }, name),
  );
  return notice("plain", say("site.wall.mirror"), paragraph(say("site.wall.mirror.about", { time })), list(others));
}

/** An old signature in a mirror says nothing about its validator today, so it raises no alarm. */
function describeSigners(log: Log, isSnapshot: boolean): Child {
  return summaryCards(
    log.validators.map(({ name, jurisdiction }) => {
      const time = lastSigned.get(name);
      const [state, tone] = isFresh(time)
        ? (["up", "checked"] as const)
        : isSnapshot
          ? (["unknown", "missing"] as const)
          : (["unheard", "flagged"] as const);
      return {
        heading: labLink(name),
        value: { place: jurisdiction },
        detail: time !== undefined && aside(say("site.wall.signed", { time: { time, clock: true } })),
        foot: tag(say(`site.wall.${state}`), tone),
        tone,
      };
    }),
  );
}

function listCosigners(comparison: CopyComparison): Cosigner[] {
  return comparison.relation === "unknown" ? [] : comparison.cosigners;
}
