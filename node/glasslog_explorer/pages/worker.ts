/** A web worker that reads dropped files, so that the page stays responsive. It does one job, or helps with one. */

import { computeDigests, computeSha256, type HashTask, hashRanges } from "../files/digests.ts";
import { computeFingerprint } from "../files/fingerprint.ts";
import { readProof } from "../files/proof.ts";

const JOBS = { computeDigests, computeFingerprint, computeSha256, readProof };
const PROGRESS_MS = 100;

export type Jobs = typeof JOBS;
export type Message<Result> = { done: number; all: number } | { result: Result } | { error: string };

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
  postMessage({ error: String(error) });
}

addEventListener("message", ({ data, ports }: MessageEvent<{ job: keyof Jobs; input: never } | null>) => {
  if (!data) return ports.forEach(help);
  let toldAt = performance.now();
  const progress = (done: number, all: number) => {
    if (performance.now() - toldAt < PROGRESS_MS) return;
    toldAt = performance.now();
    postMessage({ done, all });
  };
  const hashers = ports.length ? ports.map(toHasher) : undefined;
  JOBS[data.job](data.input, progress, hashers).then((result) => postMessage({ result }), fail);
});
