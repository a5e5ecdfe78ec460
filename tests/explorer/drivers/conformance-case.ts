/** Answer a conformance case (tests/conformance/README.md) with the explorer's verifier. */

import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import type { LocalFiles } from "../../../node/glasslog_explorer/files/compare.ts";
import { asRefusal, attempt, type Reason, Refusal } from "../../../node/glasslog_explorer/verifier/refusal.ts";
import { folderSource } from "./folder.ts";

const TEXT = { type: "string", default: "" } as const;
const OPTIONS = { policy: TEXT, time: TEXT, publisher: TEXT, log: TEXT, "max-age": TEXT };

/** A case's input path, the text of its policy, and its other options. */
type Case = { input: string; policy: string; values: Record<keyof typeof OPTIONS, string> };

const readBytes = (path: string) => new Uint8Array(readFileSync(path));

/** The library throws a reason instead of an outcome. Any reason but the `undetermined` ones refuses the input. */
function judge(undetermined: Reason[], verify: () => string): string {
  const result = attempt(verify);
  if (!(result instanceof Refusal)) return result;
  return `${undetermined.includes(result.reason) ? "undetermined" : "refused"}\n${result.message}`;
}

/** Read a folder as the page does when it is dropped. */
async function readFolder(input: string): Promise<LocalFiles> {
  const { findReferences } = await import("../../../node/glasslog_explorer/files/configuration.ts");
  const { computeDigests, computeSha256 } = await import("../../../node/glasslog_explorer/files/digests.ts");
  const { hasSignature, selectFiles } = await import("../../../node/glasslog_explorer/files/folder.ts");
  const { readProof } = await import("../../../node/glasslog_explorer/files/proof.ts");
  const dropped = readdirSync(input, { recursive: true, encoding: "utf8" })
    .filter((name) => statSync(join(input, name)).isFile())
    .map((name) => new File([readBytes(join(input, name))], `model/${name}`));
  const { files, proof } = selectFiles(dropped);
  return {
    ...(await computeDigests(files, () => {})),
    isFolder: true,
    doubts: await findReferences(files),
    hasSignature: await hasSignature(files),
    proof: proof && (await readProof(proof)),
    async addSha256(wanted) {
      const digests = await computeSha256(files, () => {});
      for (const file of wanted) file.sha256 = digests[files.findIndex(({ name }) => name === file.name)] ?? null;
    },
  };
}

// Each procedure imports only its own modules, because the runner starts a process for every case.
const PROCEDURES: Record<string, (given: Case) => Promise<string>> = {
  async checkpoint({ input, policy }) {
    const { readPolicy, satisfy } = await import("../../../node/glasslog_explorer/verifier/policy.ts");
    const { readNote } = await import("../../../node/glasslog_explorer/verifier/signed-note.ts");
    return judge(["unreadable"], () => {
      satisfy(readNote(readBytes(input)), readPolicy(policy));
      return "verified";
    });
  },

  async bundle({ input, policy }) {
    const { verifyBundle } = await import("../../../node/glasslog_explorer/verifier/offline.ts");
    const { readValidators } = await import("../../../node/glasslog_explorer/verifier/validators.ts");
    readValidators(policy); // an invalid policy says nothing about the bundle
    return judge(["quorum", "epoch", "limit"], () => {
      const { date } = verifyBundle(readBytes(input), { policy });
      return `verified ${date === null ? "undated" : date.isBounded ? "bounded" : "claimed"}`;
    });
  },

  async withdrawal({ input, policy, values }) {
    const { checkFiles, findByFiles, findByWeights } = await import("../../../node/glasslog_explorer/claims/file-check.ts");
    const { openFinder } = await import("../../../node/glasslog_explorer/search/index.ts");
    const { Log } = await import("../../../node/glasslog_explorer/verifier/log.ts");
    Date.now = () => 1_000 * Number(values.time);
    const log = await Log.open(folderSource(values.log), { policy });
    const [finder, local] = [await openFinder(log), await readFolder(input)];
    if (local.proof) await log.checkExtends(local.proof.checkpoint);
    const target = (await findByWeights(finder, local)) ?? (await findByFiles(finder, local));
    const check = target && (await checkFiles(finder, log, local, { ...target, author: values.publisher }));
    if (check?.verdict === "same") return values["max-age"] ? "undetermined\nthe page has no other maximum age" : "verified";
    const isOpen = check && ["unsure", "weights", "partial"].includes(check.verdict);
    return `${isOpen ? "undetermined" : "refused"}\n${check?.verdict ?? "no such release"}`;
  },
};

/** Return the answer to the arguments that the runner gives a verifier. */
export async function answerCase(args: string[]): Promise<string> {
  const { values, positionals } = parseArgs({ args, allowPositionals: true, options: OPTIONS });
  const [procedure = "", input = ""] = positionals;
  const given = { input, policy: readFileSync(values.policy, "utf8"), values };
  const answer = PROCEDURES[procedure]?.(given).catch((error) => `undetermined\n${asRefusal(error).message}`);
  return (await answer) ?? "undetermined\nnot implemented";
}
