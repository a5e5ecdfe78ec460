/** Run long work in `worker.ts`, with a label, a progress bar and a button that cancels it. */

import type { Progress } from "../files/types.ts";
import { TextRefusal } from "../records/refusal.ts";
import { type Sentence, say } from "../sentences.ts";
import { button, paragraph } from "./components.ts";
import { type Child, element, fill, plainText } from "./dom.ts";
import type { Screen } from "./screen.ts";
import type { Jobs, Message } from "./worker.ts";

declare const WORKER_CODE: string;

type Result<Name extends keyof Jobs> = Awaited<ReturnType<Jobs[Name]>>;

const LABELS: Record<keyof Jobs, string> = {
  recogniseFiles: "site.look-up.reading",
  computeDigests: "site.look-up.reading",
  findReferences: "site.look-up.reading",
  readProof: "site.look-up.reading",
  computeSha256: "site.look-up.reading",
  verifyProof: "site.job.proof",
  readAnswer: "site.job.proof",
  computeFingerprint: "site.job.fingerprint",
  compareFingerprints: "site.job.comparison",
  makeQuestions: "site.job.text",
  judgeAnswer: "site.job.text",
};

let address: string | undefined;

/** What the steps of a cancelled task throw. */
export class Cancelled extends Error {}

/** Steps of work that follow one another, and that the reader can cancel as a whole. */
export class Task {
  /** The current step. It is hidden between steps. */
  readonly view: HTMLElement;
  readonly #label = element("span");
  readonly #bar = element("progress");
  readonly #stop = new AbortController();
  readonly #isWanted: () => boolean;

  /** The task cancels itself when it notices that `isWanted` has become false. */
  constructor(isWanted = () => true) {
    this.#isWanted = isWanted;
    const cancel = button(say("site.job.cancel"), () => this.cancel());
    this.view = element("span", { class: "task", hidden: true }, this.#label, this.#bar, cancel);
  }

  cancel(): void {
    this.#stop.abort(new Cancelled());
  }

  /** Run a step on the page's own thread, such as a download. Its `progress` throws once the task is cancelled. */
  async step<T>(label: Sentence, work: (progress: Progress) => Promise<T>): Promise<T> {
    const { signal } = this.#stop;
    signal.throwIfAborted();
    fill(this.#label, label);
    this.#bar.ariaLabel = plainText(label);
    this.#bar.removeAttribute("value");
    this.view.hidden = false;
    const progress: Progress = (value, max) => {
      if (!this.#isWanted()) this.cancel();
      signal.throwIfAborted();
      Object.assign(this.#bar, { max, value });
    };
    try {
      return await new Promise<T>((resolve, reject) => {
        signal.addEventListener("abort", () => reject(signal.reason));
        work(progress).then(resolve, reject);
      });
    } finally {
      this.view.hidden = true;
    }
  }

  /** Run a step in a worker. `helpers` is the number of further workers that hash for `computeDigests`. */
  async run<Name extends keyof Jobs>(job: Name, input: Parameters<Jobs[Name]>[0], helpers = 0): Promise<Result<Name>> {
    const workers: Worker[] = [];
    const work = (progress: Progress) =>
      new Promise<Result<Name>>((resolve, reject) => {
        const receive = ({ data }: MessageEvent<Message<Result<Name>>>) => {
          if (!this.#isWanted()) this.cancel();
          if (this.#stop.signal.aborted) return;
          if ("result" in data) resolve(data.result);
          else if ("refusal" in data) reject(new TextRefusal(data.refusal.sentence, data.refusal.state));
          else if ("error" in data) reject(new Error(data.error));
          else progress(data.done, data.all);
        };
        const start = (message: unknown, ports: MessagePort[]) => {
          address ??= URL.createObjectURL(new Blob([WORKER_CODE], { type: "text/javascript" }));
          const worker = new Worker(address);
          workers.push(worker);
          worker.onerror = ({ message }) => reject(new Error(message));
          worker.onmessage = receive;
          worker.postMessage(message, ports);
        };
        const ports = Array.from({ length: helpers }, () => {
          const { port1, port2 } = new MessageChannel();
          start(null, [port1]);
          return port2;
        });
        start({ job, input }, ports);
      });
    try {
      return await this.step(say(LABELS[job]), work);
    } finally {
      for (const worker of workers) worker.terminate();
    }
  }
}

export function describeCancelled(): HTMLElement {
  return paragraph(say("site.job.cancelled"));
}

const tasks = new WeakMap<HTMLElement, Task>();

/** Show a task in `place`, and return what it renders. It ends with its page, or when another task takes its place. */
export async function runTask(screen: Screen, place: HTMLElement, work: (task: Task) => Promise<Child>) {
  const task: Task = new Task(() => screen.isLive && task.view.isConnected);
  tasks.get(place)?.cancel();
  tasks.set(place, task);
  fill(place, task.view);
  const result = await work(task).catch((error) => {
    if (error instanceof Cancelled) return describeCancelled();
    throw error;
  });
  // A task that lost its place must leave there what replaced it.
  return task.view.isConnected ? result : [...place.childNodes];
}
