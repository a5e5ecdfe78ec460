/** Visits mirrors, whose servers may give other files than they have, and searches them. */

import { text } from "node:stream/consumers";
import { openFinder } from "../../../node/glasslog_explorer/search/index.ts";
import type { Finder, Paging, Query } from "../../../node/glasslog_explorer/search/types.ts";
import { fromHex } from "../../../node/glasslog_explorer/verifier/bytes.ts";
import { Log } from "../../../node/glasslog_explorer/verifier/log.ts";
import { asRefusal } from "../../../node/glasslog_explorer/verifier/refusal.ts";
import { webSource } from "../../../node/glasslog_explorer/verifier/sources.ts";
import { folderSource } from "./folder.ts";

/** A digest is in hexadecimal. */
type Search =
  | { query: Query & { digest?: string }; paging: Paging }
  | { count: Query & { by: "author" | "type" } }
  | { all: Search[] };

interface Visit {
  folder: string;
  /** Read from this server instead of the folder. */
  url?: string;
  policy: string;
  files: Record<string, string | null>;
  searches: Search[];
}

function refused(error: unknown) {
  const { reason, file, message } = asRefusal(error);
  return { refusal: { reason, file, message } };
}

async function search(finder: Finder, request: Search): Promise<unknown> {
  if ("all" in request) return Promise.all(request.all.map((request) => search(finder, request)));
  if ("count" in request) return finder.count(request.count);
  const { query, paging } = request;
  const { entries, hasMore } = await finder.find({ ...query, digest: fromHex(query.digest ?? "") } as Query, paging);
  return { indexes: entries.map(({ index }) => index), hasMore };
}

async function visit({ folder, url, policy, files, searches }: Visit) {
  const source = folderSource(folder);
  const read = async (path: string, limit: number) => {
    const served = files[path];
    return served === undefined ? source.read(path, limit) : served === null ? null : fromHex(served);
  };
  const finder = await openFinder(await Log.open(url ? webSource(url) : { name: folder, read }, { policy }));
  const [answers, reads] = [[] as unknown[], [] as unknown[]];
  for (const request of searches) {
    const before = source.reads.length;
    answers.push(await search(finder, request).catch(refused));
    reads.push(source.reads.slice(before));
  }
  const coverage = await finder.coverage().catch(refused);
  const bytes = source.reads.reduce((sum, [, length]) => sum + length, 0);
  return { answers, reads, coverage, bytes, requests: source.reads.length };
}

const visits: Visit[] = JSON.parse(await text(process.stdin));
const results = [];
for (const candidate of visits) results.push(await visit(candidate).catch(refused));
console.log(JSON.stringify(results));
