/** Render the verdicts on proof files that were dropped without a model. */

import { checkProof, type ProofCheck } from "../claims/proof-check.ts";
import { attempt, FileError, readBytes } from "../files/file-reader.ts";
import type { ProofKind } from "../files/kinds.ts";
import { PROOF_BYTES_MAX } from "../files/proof.ts";
import { say } from "../sentences.ts";
import { code, command, fold, paragraph } from "./components.ts";
import { type Child, element } from "./dom.ts";
import { entryRow } from "./entries.ts";
import type { Task } from "./jobs.ts";
import { POLICY_FILE } from "./proofs.ts";
import { nameSource, saveFork, type Visit } from "./session.ts";
import { showNotices } from "./status.ts";
import { showVerdict } from "./verdict.ts";

export interface DroppedProofs {
  proofs: { file: File; kind: ProofKind }[];
  /** The leaf of a tlog-proof, or the keys file of receipts. */
  companion: File | null;
}

export async function describeProofs(opened: Visit, { proofs, companion }: DroppedProofs, task: Task): Promise<Child> {
  const described: Child[] = [];
  for (const { file, kind } of proofs) {
    const check = await checkFile(opened, file, kind, companion, task);
    const { word, says, more, detail, entry, remarks } = check;
    // No model file was compared, so even VERIFIED must not look like the verdict on a download.
    const isQualified = kind === "model-proof" || !!remarks?.warnings.length;
    const box = showVerdict(
      opened.log,
      { word, says, isQualified },
      proofs.length > 1 && paragraph(code(file.name)),
      paragraph(...more),
      entry && element("div", { class: "proved-entry" }, await entryRow(entry, opened.finder)),
      detail && fold(say("site.detail"), element("p", { lang: "en" }, code(detail))),
      fold(say("site.check.command"), showCommand(file, kind, entry?.author.name)),
    );
    described.push(box, await showNotices(opened, remarks ?? null));
  }
  return described;
}

async function checkFile(
  { finder }: Visit,
  file: File,
  kind: ProofKind,
  companion: File | null,
  task: Task,
): Promise<ProofCheck> {
  const data = await read(file);
  const beside = companion && (await read(companion));
  if (!data || (companion && !beside)) {
    const why = say("site.proof.check.unread", { count: PROOF_BYTES_MAX >> 20 });
    return { word: "undetermined", says: say("site.proof.check.unchecked"), more: [why] };
  }
  return checkProof(finder, { kind, data, companion: beside }, (given) => task.run("verifyProof", given)).catch(
    saveFork,
  );
}

async function read(file: File): Promise<Uint8Array | null> {
  if (file.size > PROOF_BYTES_MAX) return null;
  const data = await attempt(() => readBytes(file, 0, file.size));
  return data instanceof FileError ? null : data;
}

function showCommand({ name }: File, kind: ProofKind, publisher = "PUBLISHER"): HTMLElement {
  const log = ["--log", nameSource()];
  const policy = ["--policy", POLICY_FILE];
  if (kind === "model-proof")
    return command("verify", "MODEL", "--proof", name, "--publisher", publisher, ...log, ...policy);
  if (kind === "tlog-proof") return command("verify", name, "--content", "LEAF", ...policy);
  if (kind === "bundle") return command("verify", name, ...log, ...policy);
  return command("verify", name, ...(kind === "other" ? [] : policy));
}
