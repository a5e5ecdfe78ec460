/** Offer proofs for download, with the commands that verify them without this page. */

import { zipSync } from "fflate";
import type { CreditedEntry } from "../search/types.ts";
import { say } from "../sentences.ts";
import { utf8 } from "../verifier/bytes.ts";
import type { Log } from "../verifier/log.ts";
import type { Entry } from "../verifier/types.ts";
import { command, downloadFile, paragraph } from "./components.ts";
import { type Child, element } from "./dom.ts";
import type { Screen } from "./screen.ts";
import type { Visit } from "./session.ts";

/** The name that `glasslog log search --proofs` gives the same proof (specs/protocol/claims.md, Q9). */
function nameProof({ index, author }: Entry): string {
  return `${index}-${author.name}.bundle`;
}

/** The name includes `.txt`, because browsers append it to a name without an extension. */
export const POLICY_FILE = "policy.txt";

export function offerPolicy(screen: Screen, log: Log): Child {
  return screen.action(say("site.proof.policy"), async () => void downloadFile(POLICY_FILE, utf8(log.policy)));
}

export function offerProof(screen: Screen, log: Log, entry: CreditedEntry): Child {
  const save = async () => void downloadFile(nameProof(entry), await log.proof(entry.index, entry.relayed?.credit));
  const downloads = [screen.action(say("site.proof.download"), save, "go"), offerPolicy(screen, log)];
  return [
    paragraph(say("site.proof.about")),
    element(
      "div",
      { class: "buttons" },
      downloads.map((download) => element("div", {}, download)),
    ),
    paragraph(say("site.proof.command")),
    command("verify", nameProof(entry), "--policy", POLICY_FILE),
  ];
}

export function offerProofs(screen: Screen, { log, finder }: Visit, indices: readonly number[]): Child {
  const save = async () => {
    const found = (await Promise.all(indices.map((index) => finder.entry(index)))).filter((entry) => entry !== null);
    // This copy cannot prove a withheld entry, even if it is restated.
    const entries = found.filter(({ restatedAt }) => restatedAt === undefined);
    const proofs = await Promise.all(
      entries.map(async (entry) => [nameProof(entry), await log.proof(entry.index, entry.relayed?.credit)]),
    );
    downloadFile("proofs.zip", zipSync({ ...Object.fromEntries(proofs), [POLICY_FILE]: utf8(log.policy) }));
    const commands = entries.slice(0, 1).map((entry) => command("verify", nameProof(entry), "--policy", POLICY_FILE));
    return [paragraph(say("site.proof.saved", { count: entries.length })), commands];
  };
  return screen.action(say("site.proof.download-all"), save);
}
