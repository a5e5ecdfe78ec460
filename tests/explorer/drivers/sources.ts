/** Read paths concurrently from a URL or from local files, and print each result and request. */

import { json } from "node:stream/consumers";
import { filesSource, type WebLimits, webSource } from "../../../node/glasslog_explorer/verifier/index.ts";
import { plain, settle } from "./plain.ts";

type TestCase = { paths: string[]; most: number } & ({ url: string; limits: WebLimits } | { files: Record<string, string> });

const { fetch } = globalThis;
let [requests, open, mostOpen] = [[] as unknown[], 0, 0];
globalThis.fetch = (url, options) => {
  requests.push([options?.cache, options?.credentials, options?.referrerPolicy]);
  mostOpen = Math.max(mostOpen, ++open);
  return fetch(url, options).finally(() => open--);
};

const answers = [];
for (const testCase of (await json(process.stdin)) as TestCase[]) {
  [requests, mostOpen] = [[], 0];
  const source =
    "url" in testCase
      ? webSource(testCase.url, testCase.limits)
      : filesSource("chosen", new Map(Object.entries(testCase.files).map(([path, text]) => [path, new Blob([text])])));
  const read = await Promise.all(testCase.paths.map((path) => settle(() => source.read(path, testCase.most))));
  answers.push({ read, asked: requests, mostOpen });
}
console.log(JSON.stringify(plain(answers)));
