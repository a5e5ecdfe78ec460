/** Identify a dropped file. It is read locally, and the page requests only index files from the server. */

import { compareFingerprints, describeComparison, type FileDigests, type Link } from "../files/index.ts";
import { say } from "../sentences.ts";
import { toHex } from "../verifier/bytes.ts";
import { aside, code, list, paragraph, sources } from "./components.ts";
import { type Child, element, fill, joined, plainText } from "./dom.ts";
import { beginLookUp, showLookUp } from "./look-up.ts";
import { goTo, href } from "./routes.ts";
import type { Page, Screen } from "./screen.ts";
import { describeIdentity } from "./search-result.ts";
import { type Visit, visit } from "./session.ts";
import type { Jobs, Message } from "./worker.ts";

declare const WORKER_CODE: string;
const FILES_MAX = 1000;
/** Each digest costs a separate search. */
const SOUGHT_MAX = 16;

interface Job<Result> {
  result: Promise<Result>;
  bar: HTMLProgressElement;
  stop(): void;
}

let dropped: { files: File[]; measuring: Job<FileDigests> | null } | undefined;

function start<Name extends keyof Jobs>(job: Name, files: File[]): Job<Awaited<ReturnType<Jobs[Name]>>> {
  const address = URL.createObjectURL(new Blob([WORKER_CODE], { type: "text/javascript" }));
  const worker = new Worker(address);
  const bar = element("progress", { "aria-label": plainText(say("site.look-up.reading")) });
  const stop = () => {
    worker.terminate();
    URL.revokeObjectURL(address);
  };
  const result = new Promise<Awaited<ReturnType<Jobs[Name]>>>((resolve, reject) => {
    worker.onerror = ({ message }) => reject(new Error(message));
    worker.onmessage = ({ data }: MessageEvent<Message<Awaited<ReturnType<Jobs[Name]>>>>) => {
      if ("result" in data) resolve(data.result);
      else if ("error" in data) reject(new Error(data.error));
      else Object.assign(bar, { max: data.all, value: data.done });
    };
  });
  worker.postMessage({ job, files });
  return { result: result.finally(stop), bar, stop };
}

export function takeFiles(files: File[]): void {
  dropped?.measuring?.stop();
  dropped = { files, measuring: files.length > FILES_MAX ? null : start("measure", files) };
  goTo(href("file"));
}

export const showFile: Page = async (screen) => {
  if (!dropped) return showLookUp(screen, "");
  const { files, measuring } = dropped;
  beginLookUp(screen);
  const answer = (opened: Visit, ...content: Child[]) =>
    screen.answer(opened, files[0]?.name ?? "", nameFiles(files), content);
  if (!measuring) return answer(await visit(), paragraph(say("site.look-up.too-many", { count: FILES_MAX })));
  screen.wait([say("site.look-up.reading"), measuring.bar]);
  const [opened, measured] = await Promise.all([visit(), measuring.result]);
  screen.wait(say("site.checking"));
  const all = [...measured.files, ...measured.pointers].sort((a, b) => b.bytes - a.bytes);
  const digests = [
    ...(measured.root ? [measured.root] : []),
    ...all.slice(0, SOUGHT_MAX).map((digest) => digest.sha256),
  ];
  await answer(
    opened,
    digests.length > 0 && (await describeIdentity(opened, { digests, measured })),
    all.length > SOUGHT_MAX && paragraph(say("site.look-up.largest", { count: SOUGHT_MAX })),
    measured.notes.map((note) => paragraph(note)),
    digests.length > 0 && describeDigests(measured, all.slice(0, SOUGHT_MAX)),
    measured.root && offerFingerprints(screen, opened, files, measured.root),
  );
};

function nameFiles(files: File[]): HTMLElement {
  const [first] = files;
  return aside(code(first?.name ?? ""), files.length > 1 && say("site.look-up.and-files", { count: files.length - 1 }));
}

function describeDigests({ root }: FileDigests, files: FileDigests["files"]): HTMLElement {
  const rows = [
    root && joined([say("model.root"), code(toHex(root))]),
    ...files.map(({ name, sha256 }) => joined([say("site.look-up.sha256", { name }), code(toHex(sha256))])),
  ];
  return element("details", {}, element("summary", {}, say("site.look-up.sought")), list(rows));
}

/** Fingerprints are loaded only on request, after the reader is shown the download size. */
function offerFingerprints(screen: Screen, { finder }: Visit, files: File[], root: Uint8Array): HTMLElement {
  const compare = async (place: HTMLElement): Promise<Child> => {
    const { result, bar } = start("computeFingerprint", files);
    fill(place, bar);
    const { families, links, notes } = await compareFingerprints({ ...(await result), root }, finder, (value, max) =>
      Object.assign(bar, { max, value }),
    );
    const heading = element("summary", {}, say("site.file.fingerprint.each"));
    const each = links.length > 1 && element("details", {}, heading, list(links.map(describeLink)));
    return [families.map(describeFamily), each, notes.map((note) => paragraph(note))];
  };
  const place = element("div");
  const details = element("details", {}, element("summary", {}, say("site.look-up.resembles")), place);
  const describe = async () => [
    paragraph(await describeComparison(finder)),
    screen.action(say("site.look-up.compare"), compare),
  ];
  details.addEventListener("toggle", () => screen.attempt(place, describe), { once: true });
  return details;
}

function describeFamily(family: Link): Child {
  return [paragraph(describeLink({ ...family, more: [] })), list(family.more)];
}

function describeLink({ sentence, more, digest, indices }: Link): Child {
  const model = digest && element("a", { href: href("model", toHex(digest)) }, say("site.look-up.that-model"));
  return joined([element("b", {}, sentence), ...more, model, sources(indices)]);
}
