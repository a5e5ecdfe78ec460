/** Opens copies of logs, and says what the library makes of each. */

import { json } from "node:stream/consumers";
import { fromHex, Log, type Signposts, webSource } from "../../../node/glasslog_explorer/verifier/index.ts";
import { folderSource } from "./folder.ts";
import { plain, settle } from "./plain.ts";

type Call = [method: "entry" | "date" | "proof" | "leaf" | "leaves", at: number] | ["members" | "witnesses"] | Other;
/** Compare with a folder; or let the copy become that folder, and go on with the refreshed log. */
type Other = ["compare" | "refresh", folder: string];

interface Case {
  folder: string;
  url?: string;
  policy: string;
  genesis?: string;
  seen?: string;
  /** Files that stand in the place of the folder's: hexadecimal, or null for none. `stale` ones only in a cache. */
  files?: Record<string, string | null>;
  stale?: Record<string, string>;
  /** The bundles in which the signposts say that there are such leaves, or the one answer that they always give. */
  signposts?: Record<"header" | "ending", number[]> | { always: number | null };
  calls?: Call[];
}

function makeSignposts(told: NonNullable<Case["signposts"]>): Signposts {
  return {
    async nearest(kind, bundle, step) {
      if ("always" in told) return told.always ?? Number.NaN;
      return step > 0 ? (told[kind].find((at) => at > bundle) ?? 2 ** 40) : (told[kind].findLast((at) => at < bundle) ?? -1);
    },
  };
}

/** Counts bytes, and round trips: requests that are made while others wait are answered together with them. */
function makeSource(one: Case) {
  const cost = { bytes: 0, trips: 0, paths: [] as string[] };
  let [waiting, trip] = [0, null as Promise<void> | null];
  const source = {
    name: one.folder,
    async read(path: string, most: number, isAfresh = false) {
      const given = (isAfresh ? undefined : one.stale?.[path]) ?? one.files?.[path];
      waiting += 1;
      const reading = given === undefined ? folderSource(source.name).read(path, most) : given && fromHex(given);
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

async function run(one: Case) {
  const { source, cost } = makeSource(one);
  const trust = { policy: one.policy, genesis: one.genesis ? fromHex(one.genesis) : undefined };
  const seen = one.seen ? fromHex(one.seen) : undefined;
  let log = await Log.open(one.url ? webSource(one.url, { pause: 1 }) : source, trust, seen);
  if (one.signposts) log.signposts = makeSignposts(one.signposts);
  const describe = () => ({ ...log, source: null, signposts: null });
  const opened = describe();
  const call = async (asked: Call) => {
    if (asked.length === 1) return log[asked[0]]();
    if (typeof asked[1] === "number") return log[asked[0]](asked[1] as never);
    if (asked[0] === "compare") return log.compare(folderSource(asked[1]));
    source.name = asked[1];
    log = await log.refresh();
    return describe();
  };
  const answers = [];
  for (const asked of one.calls ?? []) answers.push(await settle(() => call(asked)));
  return { ...opened, answers, cost };
}

const answers = [];
for (const one of (await json(process.stdin)) as Case[]) answers.push(await settle(() => run(one)));
console.log(JSON.stringify(plain(answers)));
