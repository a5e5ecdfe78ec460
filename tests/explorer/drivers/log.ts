/** Open copies of logs, and print the library's result for each. */

import { json } from "node:stream/consumers";
import { fromHex, Log, type Signposts, webSource } from "../../../node/glasslog_explorer/verifier/index.ts";
import { folderSource } from "./folder.ts";
import { plain, settle } from "./plain.ts";

type Call = [method: "entry" | "date" | "proof" | "leaf" | "leaves", at: number] | ["members" | "witnesses" | "controlledEpochs"] | Other;
/** Compare with a folder; or let the copy become that folder, and go on with the refreshed log. */
type Other = ["compare" | "refresh", folder: string];

interface TestCase {
  folder: string;
  url?: string;
  policy: string;
  genesis?: string;
  seen?: string;
  /** Overrides for the folder's files: hexadecimal, or null if missing. `stale` ones are served only from a cache. */
  files?: Record<string, string | null>;
  stale?: Record<string, string>;
  /** The bundles in which the signposts say that there are such leaves, or the one answer that they always give. */
  signposts?: Record<"header" | "ending", number[]> | { always: number | null };
  calls?: Call[];
}

function makeSignposts(signpostSpec: NonNullable<TestCase["signposts"]>): Signposts {
  return {
    async nearest(kind, bundle, step) {
      if ("always" in signpostSpec) return signpostSpec.always ?? Number.NaN;
      return step > 0 ? (signpostSpec[kind].find((at) => at > bundle) ?? 2 ** 40) : (signpostSpec[kind].findLast((at) => at < bundle) ?? -1);
    },
  };
}

/** Counts bytes, and round trips: requests that are made while others wait are answered together with them. */
function makeSource(testCase: TestCase) {
  const cost = { bytes: 0, trips: 0, paths: [] as string[] };
  let [waiting, trip] = [0, null as Promise<void> | null];
  const source = {
    name: testCase.folder,
    async read(path: string, limit: number, bypassCache = false) {
      const given = (bypassCache ? undefined : testCase.stale?.[path]) ?? testCase.files?.[path];
      waiting += 1;
      const reading = given === undefined ? folderSource(source.name).read(path, limit) : given && fromHex(given);
      const data = await Promise.resolve(reading === "" ? new Uint8Array() : reading).finally(() => waiting--);
      trip ??= (async () => {
        do await new Promise((go) => setImmediate(go));
        while (waiting);
        cost.trips += 1;
        trip = null;
      })();
      await trip;
      cost.bytes += data?.length ?? 0;
      cost.paths.push(path);
      return data;
    },
  };
  return { source, cost };
}

async function run(testCase: TestCase) {
  const { source, cost } = makeSource(testCase);
  const trust = { policy: testCase.policy, genesis: testCase.genesis ? fromHex(testCase.genesis) : undefined };
  const seen = testCase.seen ? fromHex(testCase.seen) : undefined;
  let log = await Log.open(testCase.url ? webSource(testCase.url, { pause: 1 }) : source, trust, seen);
  if (testCase.signposts) log.signposts = makeSignposts(testCase.signposts);
  const describe = () => ({ ...log, source: null, signposts: null });
  const opened = describe();
  const call = async (call: Call) => {
    if (call.length === 1) return log[call[0]]();
    if (typeof call[1] === "number") return log[call[0]](call[1] as never);
    if (call[0] === "compare") return log.compare(folderSource(call[1]));
    source.name = call[1];
    log = await log.refresh();
    return describe();
  };
  const answers = [];
  for (const asked of testCase.calls ?? []) answers.push(await settle(() => call(asked)));
  return { ...opened, answers, cost };
}

const answers = [];
for (const testCase of (await json(process.stdin)) as TestCase[]) answers.push(await settle(() => run(testCase)));
console.log(JSON.stringify(plain(answers)));
