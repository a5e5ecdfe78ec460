/** A web worker that reads dropped files, so that the page stays responsive. Each worker does one job. */

import { computeDigests, computeFingerprint } from "../files/index.ts";

const JOBS = { measure: computeDigests, computeFingerprint };
const PROGRESS_MS = 200;

export type Jobs = typeof JOBS;
export type Message<Result> = { done: number; all: number } | { result: Result } | { error: string };

addEventListener("message", async ({ data }: MessageEvent<{ job: keyof Jobs; files: File[] }>) => {
  let toldAt = performance.now();
  const progress = (done: number, all: number) => {
    if (performance.now() - toldAt < PROGRESS_MS) return;
    toldAt = performance.now();
    postMessage({ done, all });
  };
  try {
    postMessage({ result: await JOBS[data.job](data.files, progress) });
  } catch (error) {
    postMessage({ error: String(error) });
  }
});
