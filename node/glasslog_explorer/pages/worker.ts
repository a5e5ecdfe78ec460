/** A web worker for long work, so that the page stays responsive. It does one job, or helps with one. */

import { findReferences } from "../files/configuration.ts";
import { computeDigests, computeSha256, type HashTask, hashRanges } from "../files/digests.ts";
import { computeFingerprint } from "../files/fingerprint.ts";
import { compareFingerprints } from "../files/fingerprint-comparison.ts";
import { recogniseFiles } from "../files/kinds.ts";
import { readProof } from "../files/proof.ts";
import { verifyProof } from "../files/proof-verification.ts";
import { readAnswer } from "../records/question-files.ts";
import { judgeAnswer, makeQuestions } from "../records/questions.ts";
import { TextRefusal } from "../records/refusal.ts";

const JOBS = {
  recogniseFiles,
  computeDigests,
  computeSha256,
  findReferences,
  readProof,
  verifyProof,
  computeFingerprint,
  compareFingerprints,
  makeQuestions,
  readAnswer,
  judgeAnswer,
};
const PROGRESS_MS = 100;

export type Jobs = typeof JOBS;
export type Message<Result> =
  | { done: number; all: number }
  | { result: Result }
  | { refusal: Pick<TextRefusal, "sentence" | "state"> }
  | { error: string };

/** What a helper sends while it works on a task, and at its end. */
type HelperMessage = { bytes: number } | { digests: Uint8Array[] | null };

/** Each port leads to a helper, and carries one task at a time. */
function toHasher(port: MessagePort): typeof hashRanges {
  return (task, advance) =>
    new Promise((resolve) => {
      port.onmessage = ({ data }: MessageEvent<HelperMessage>) => {
        if ("bytes" in data) advance(data.bytes);
        else resolve(data.digests);
      };
      port.postMessage(task);
    });
}

function help(port: MessagePort): void {
  const send = (message: HelperMessage) => port.postMessage(message);
  port.onmessage = ({ data }: MessageEvent<HashTask>) =>
    hashRanges(data, (bytes) => send({ bytes })).then((digests) => send({ digests }), fail);
}

function fail(error: unknown): void {
  if (error instanceof TextRefusal) postMessage({ refusal: { sentence: error.sentence, state: error.state } });
  else postMessage({ error: String(error) });
}

addEventListener("message", async ({ data, ports }: MessageEvent<{ job: keyof Jobs; input: never } | null>) => {
  if (!data) return ports.forEach(help);
  let toldAt = Number.NEGATIVE_INFINITY;
  const progress = (done: number, all: number) => {
    if (performance.now() - toldAt < PROGRESS_MS) return;
    toldAt = performance.now();
    postMessage({ done, all });
  };
  const hashers = ports.length ? ports.map(toHasher) : undefined;
  try {
    postMessage({ result: await JOBS[data.job](data.input, progress, hashers) });
  } catch (error) {
    fail(error);
  }
});
