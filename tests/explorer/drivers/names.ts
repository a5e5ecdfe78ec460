/** Parses and grades name queries, and searches mirrors for them, as `name_matching.py` and `log search --name` do. */

import { text } from "node:stream/consumers";
import { openFinder } from "../../../node/glasslog_explorer/search/index.ts";
import { gradeNames, isResult, type Named, parseQuery } from "../../../node/glasslog_explorer/search/matching.ts";
import { Log } from "../../../node/glasslog_explorer/verifier/log.ts";
import { folderSource } from "./folder.ts";

interface Visit {
  folder: string;
  policy: string;
  texts: string[];
  withoutLists?: boolean;
}

async function search({ folder, policy, withoutLists = false }: Visit, typed: string) {
  const source = folderSource(folder);
  const finder = await openFinder(await Log.open({ name: folder, read: source.read }, { policy }));
  const [query, before] = [parseQuery(typed), source.reads.length];
  const outcome = { found: [] as number[], suggestions: [] as number[], listed: 0, steps: 0 };
  for (const from of ["members", "publishers"] as const) {
    const names = finder.searchNames(query, { from, withoutLists });
    for (; names.hasMore; outcome.steps++) {
      for (const { entry, grade } of await names.next()) {
        outcome[isResult(query, grade) ? "found" : "suggestions"].push(entry.index);
      }
    }
    outcome.listed = names.listed;
  }
  return { ...outcome, reads: source.reads.slice(before) };
}

const asked: { pairs?: [string, Named][]; visits?: Visit[] } = JSON.parse(await text(process.stdin));
const graded = (asked.pairs ?? []).map(([typed, named]) => {
  const query = parseQuery(typed);
  return [[query.path, query.isReference, query.registry, query.kind, query.version], gradeNames(query, named)];
});
const visits = [];
for (const visit of asked.visits ?? []) visits.push(await Promise.all(visit.texts.map((typed) => search(visit, typed))));
console.log(JSON.stringify({ graded, visits }));
