/** A web worker that reads dropped files, so that the page stays responsive. It does one job, or helps with one. */

import { computeDigests, computeSha256, type HashTask, hashWindow } from "../files/digests.ts";
import { computeFingerprint } from "../files/fingerprint.ts";
import { readProof } from "../files/proof.ts";

const JOBS = { computeDigests, computeFingerprint, computeSha256, readProof };
const PROGRESS_MS = 100;

export type Jobs = typeof JOBS;
export type Message<Result> = { done: number; all: number } | { result: Result } | { error: string };

/** Each port leads to a helper, and carries one task at a time. */
function toHasher(port: MessagePort): typeof hashWindow {
  return (task) =>
    new Promise((resolve) => {
      port.onmessage = ({ data }) => resolve(data);
      port.postMessage(task);
    });
}

function help(port: MessagePort): void {
  port.onmessage = ({ data }: MessageEvent<HashTask>) =>
    hashWindow(data).then((values) => port.postMessage(values), fail);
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
