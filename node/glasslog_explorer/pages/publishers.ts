/** Render who signed an entry, and a publisher's names, ID, sponsors and admission dates. */

import { describeStanding } from "../claims/index.ts";
import type { CreditedEntry, Publisher } from "../search/types.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import { type NameRecord, sponsorOf } from "../verifier/publishers.ts";
import { asRefusal } from "../verifier/refusal.ts";
import { aside, code, labLink, notice, paragraph, sources } from "./components.ts";
import { type Child, joined } from "./dom.ts";
import { qualifyDay } from "./independence.ts";
import type { Visit } from "./session.ts";

/** Return an author's jurisdiction, or that it is a publisher, for which the log records none. */
export function describeSeat({ author }: CreditedEntry): Child {
  return author.role === "publisher" ? say("site.publisher.role") : { place: author.jurisdiction };
}

/** Describe the publisher of an entry and what was checked, or why it is not credited. Null for a member's entry. */
export async function showCredit(log: Log, entry: CreditedEntry | null): Promise<Child> {
  return entry && [warnOfStanding(entry), entry.relayed && (await showPublisher(log, entry.relayed.publisher))];
}

/** Warn that an envelope is disowned, rejected or unchecked. Null for any other entry. */
export function warnOfStanding(entry: CreditedEntry): Child {
  const standing = describeStanding(entry);
  return standing && notice("flagged", say("site.warnings"), paragraph(standing));
}

export async function showPublisher(log: Log, { id, names }: Publisher): Promise<Child> {
  const admissions = await Promise.all(names.map((name) => describeAdmission(log, name)));
  return [aside(...admissions), aside(say("site.publisher.id"), code(toHex(id))), aside(say("site.publisher.checked"))];
}

/** Render a publisher as a search result; null if there is none, or if its records exceed a limit. */
export async function publisherRow(
  { log, finder }: Pick<Visit, "log" | "finder">,
  nameOrId: string | Uint8Array,
): Promise<Child> {
  const publisher = await finder.publisher(nameOrId).catch((error) => {
    if (asRefusal(error).reason !== "limit") throw error;
  });
  return publisher ? [paragraph(labLink(publisher.author)), await showPublisher(log, publisher)] : null;
}

async function describeAdmission(log: Log, record: NameRecord): Promise<Child> {
  const { name, isActive, compromisedFrom, firstIndex, latestIndex } = record;
  const day = qualifyDay(await log.date(firstIndex));
  return joined([
    say("site.publisher.admitted", { name, sponsor: sponsorOf(name) ?? "", day }),
    compromisedFrom === undefined
      ? !isActive && say("site.publisher.suspended")
      : say("site.publisher.compromised", { start: String(compromisedFrom) }),
    sources(isActive && compromisedFrom === undefined ? [firstIndex] : [firstIndex, latestIndex]),
  ]);
}
