/** Run a job of `worker.ts`, with a progress bar. */

import { say } from "../sentences.ts";
import { element, plainText } from "./dom.ts";
import type { Jobs, Message } from "./worker.ts";

declare const WORKER_CODE: string;

type Result<Name extends keyof Jobs> = Awaited<ReturnType<Jobs[Name]>>;

const running = new Set<Worker>();
let address: string | undefined;

export function progressBar(): HTMLProgressElement {
  return element("progress", { "aria-label": plainText(say("site.look-up.reading")) });
}

/** `helpers` is the number of further workers that hash for `computeDigests`. */
export function runJob<Name extends keyof Jobs>(
  job: Name,
  input: Parameters<Jobs[Name]>[0],
  bar?: HTMLProgressElement,
  helpers = 0,
): Promise<Result<Name>> {
  const workers: Worker[] = [];
  const result = new Promise<Result<Name>>((resolve, reject) => {
    const start = (message: unknown, ports: MessagePort[]) => {
      address ??= URL.createObjectURL(new Blob([WORKER_CODE], { type: "text/javascript" }));
      const worker = new Worker(address);
      worker.onerror = ({ message }) => reject(new Error(message));
      worker.onmessage = ({ data }: MessageEvent<Message<Result<Name>>>) => {
        if ("result" in data) resolve(data.result);
        else if ("error" in data) reject(new Error(data.error));
        else if (bar) Object.assign(bar, { max: data.all, value: data.done });
      };
      worker.postMessage(message, ports);
      workers.push(worker);
      running.add(worker);
    };
    const ports = Array.from({ length: helpers }, () => {
      const { port1, port2 } = new MessageChannel();
      start(null, [port1]);
      return port2;
    });
    start({ job, input }, ports);
  });
  return result.finally(() => stopJobs(workers));
}

/** End workers, by default all. Their jobs never settle. */
export function stopJobs(workers: Iterable<Worker> = running): void {
  for (const worker of workers) {
    worker.terminate();
    running.delete(worker);
  }
}
