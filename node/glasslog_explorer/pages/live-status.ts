/** The live status page for an operations room: signers, the state of the copies, and alerts. */

import { listAlerts } from "../claims/index.ts";
import { type Sentence, say } from "../sentences.ts";
import { Refusal } from "../verifier/refusal.ts";
import type { Cosigner } from "../verifier/types.ts";
import { aside, citedSentence, labLink, list, paragraph, section } from "./components.ts";
import { type Child, element } from "./dom.ts";
import { listEntries, typeOf } from "./entries.ts";
import type { Page, Screen } from "./screen.ts";
import { type CopyComparison, compareWith, listOtherCopies, readAgain, refreshSession, type Visit } from "./session.ts";
import { describeCompared, signed, signedAt } from "./verification-state.ts";

/** Validators sign at least this often, even while the log is idle (specs/protocol/log.md, L9). */
const ROUND_MS = 10_000;
const SILENT_MS = 60_000;
const ALERTS = 10;

/** The newest signature of each validator, in any copy. Under load one checkpoint has only a quorum's (L15). */
const lastSigned = new Map<string, number>();
let isPaused = false;

export const showLiveStatus: Page = async (screen) => {
  const pause = element("input", { type: "checkbox", checked: isPaused });
  pause.addEventListener("change", () => {
    isPaused = pause.checked;
  });
  const about = say("site.wall.about", { count: ROUND_MS / 1000 });
  screen.begin(say("site.wall.title"), aside(about, element("label", {}, pause, say("site.wall.pause"))));
  try {
    // Refresh before the first round too: a checkpoint that another page read minutes ago would look like an outage.
    for (let opened = await refreshSession(); screen.isLive; opened = await refreshSession()) {
      const next = waitForRound(screen);
      await screen.show(opened, { body: await describeRound(screen, opened) });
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

async function describeRound(screen: Screen, { log, finder }: Visit): Promise<Child> {
  const query = { by: "type", type: typeOf("release") } as const;
  const [compared, stated, releases] = await Promise.all([
    compareWith(log, listOtherCopies()),
    listAlerts(finder, ALERTS),
    listEntries(screen, finder, { query, newestFirst: true, most: 3 }),
  ]);
  for (const { name, time } of [...log.cosigners, ...compared.flatMap(listCosigners)]) {
    lastSigned.set(name, Math.max(time, lastSigned.get(name) ?? 0));
  }
  const now = Date.now();
  const isUp = (name: string) => Math.abs(now - (lastSigned.get(name) ?? 0)) <= SILENT_MS;
  const silent = log.validators.map((member) => member.name).filter((name) => !isUp(name));
  const time = signedAt(log.cosigners);
  const alerts: (Sentence | false)[] = [
    Math.abs(now - time) > SILENT_MS && say("site.wall.stale", { time: { time, clock: true } }),
    silent.length > 0 && say("site.wall.silent", { names: { list: silent, and: true } }),
    ...compared.map((comparison) => comparison.relation === "unknown" && describeCompared(comparison, log.size)),
  ];
  const tiles = log.validators.map(({ name, jurisdiction }) => {
    const [state, last] = [isUp(name) ? "checked" : "unable", lastSigned.get(name)] as const;
    return element(
      "li",
      { class: `state ${state}` },
      paragraph(signed(state, say(isUp(name) ? "site.wall.up" : "site.wall.unheard"))),
      paragraph(labLink(name), { place: jurisdiction }),
      last !== undefined && aside(say("site.wall.signed", { time: { time: last, clock: true } })),
    );
  });
  const copies =
    list(compared.map((comparison) => describeCompared(comparison, log.size))) ?? paragraph(say("limits.alone"));
  return [
    section(say("site.record.institutes"), element("ul", { class: "tiles" }, tiles)),
    element(
      "div",
      { class: "columns" },
      section(
        say("site.wall.alerts"),
        list([...alerts, ...stated.map(citedSentence)]) ?? paragraph(say("site.wall.calm")),
      ),
      section(say("site.record.copies"), [paragraph(say("site.wall.size", { size: log.size })), copies]),
      section(say("site.list.release"), releases),
    ),
  ];
}

function listCosigners(comparison: CopyComparison): Cosigner[] {
  return comparison.relation === "unknown" ? [] : comparison.cosigners;
}
