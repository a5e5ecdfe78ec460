/** The entry page: a summary, the attestation as JSON, its proof, and the command that verifies it offline. */

import { describeCompeting, describeEntry, listAbout } from "../claims/index.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import type { Value } from "../verifier/types.ts";
import { showClaims } from "./claims.ts";
import { artifactLink, aside, code, labLink, limits, list, paragraph, preformatted, section } from "./components.ts";
import { element, joined } from "./dom.ts";
import { offerProof } from "./proofs.ts";
import { describeSeat, showCredit } from "./publishers.ts";
import type { Page } from "./screen.ts";
import { visit } from "./session.ts";

/** Return JSON as it was submitted (L4): digests as hexadecimal text, and every digit of large integers. */
function writeJson(value: Value, indent = ""): string {
  if (value instanceof Uint8Array) return `"${toHex(value)}"`;
  if (typeof value === "bigint") return String(value);
  if (value === null || typeof value !== "object") return JSON.stringify(value);
  const inner = `${indent}  `;
  const [open, close] = Array.isArray(value) ? "[]" : "{}";
  const lines = Object.entries(value).map(
    ([name, member]) =>
      `\n${inner}${Array.isArray(value) ? "" : `${JSON.stringify(name)}: `}${writeJson(member, inner)}`,
  );
  return `${open}${lines.join(",")}${lines.length ? `\n${indent}` : ""}${close}`;
}

export const showEntry: Page = async (screen, argument) => {
  const index = /^\d{1,15}$/.test(argument) ? Number(argument) : null;
  screen.begin(say("site.entry.title", { index: argument.slice(0, 20) }));
  const opened = await visit();
  const { log, finder } = opened;
  if (index === null || index >= log.size) {
    return screen.show(opened, { body: paragraph(say("site.entry.beyond", { last: String(log.size - 1) })) });
  }
  const entry = await finder.entry(index);
  if (!entry) return screen.show(opened, { body: paragraph(say("site.entry.own")) });
  const { time, isBounded } = await log.date(index);
  const { kind, title, sentence, isUnreadable } = describeEntry(entry);
  const { author, statement } = entry;
  const name = entry.relayed?.credit.name;
  const [artifacts, competing] = await Promise.all([listAbout(finder, entry), describeCompeting(finder, entry)]);
  await screen.show(opened, {
    lead: [
      aside(joined([kind, labLink(author.name), name !== author.name && name, describeSeat(entry)], " · ")),
      await showCredit(log, entry),
      await showClaims(log, competing, author.name),
    ],
    body: [
      title && element("h2", {}, title),
      sentence && element("p", { class: "says" }, say("site.entry.says", { author: author.name, sentence })),
      isUnreadable && paragraph(say("site.entry.unreadable")),
      paragraph(say(isBounded ? "site.entry.date" : "site.entry.date-claimed", { time: { time, clock: true } })),
      section(say("site.entry.about"), list(artifacts.filter((artifact) => artifact.kind !== "run").map(artifactLink))),
      section(say("site.proof.title"), offerProof(screen, log, entry)),
      limits(say("site.limits.truth"), say("site.limits.standing")),
      statement &&
        section(say("site.entry.statement"), [
          preformatted(writeJson(statement.value)),
          aside(say("site.fingerprint"), code(toHex(statement.id))),
          entry.relayed && aside(say("site.publisher.envelope"), code(toHex(entry.relayed.envelope.id))),
        ]),
    ],
  });
};
