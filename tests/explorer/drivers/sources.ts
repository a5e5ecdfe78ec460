/** Reads paths at once from an address, or from chosen files, and says what came of each and how it was asked for. */

import { json } from "node:stream/consumers";
import { filesSource, type WebLimits, webSource } from "../../../node/glasslog_explorer/verifier/index.ts";
import { plain, settle } from "./plain.ts";

type Case = { paths: string[]; most: number } & ({ url: string; limits: WebLimits } | { files: Record<string, string> });

const { fetch } = globalThis;
let [asked, open, mostOpen] = [[] as unknown[], 0, 0];
globalThis.fetch = (url, options) => {
  asked.push([options?.cache, options?.credentials, options?.referrerPolicy]);
  mostOpen = Math.max(mostOpen, ++open);
  return fetch(url, options).finally(() => open--);
};

const answers = [];
for (const one of (await json(process.stdin)) as Case[]) {
  [asked, mostOpen] = [[], 0];
  const source =
    "url" in one
      ? webSource(one.url, one.limits)
      : filesSource("chosen", new Map(Object.entries(one.files).map(([path, text]) => [path, new Blob([text])])));
  const read = await Promise.all(one.paths.map((path) => settle(() => source.read(path, one.most))));
  answers.push({ read, asked, mostOpen });
}
console.log(JSON.stringify(plain(answers)));
