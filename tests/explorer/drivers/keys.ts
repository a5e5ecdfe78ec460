/** Print the search keys of leaves, as protocol/glasslog/search_index/keys.py does, and the words of names. */

import { text } from "node:stream/consumers";
import { keyOf, ROLES, termsOf } from "../../../node/glasslog_explorer/search/keys.ts";
import { wordsOfName, wordsOfQuery } from "../../../node/glasslog_explorer/search/words.ts";
import { concat, fromHex, toHex } from "../../../node/glasslog_explorer/verifier/bytes.ts";

function searchKeysOf(leaf: string): string[] {
  const terms = termsOf(fromHex(leaf));
  const type = terms.type?.[0] === undefined ? new Uint8Array(4) : keyOf("type", terms.type[0]).subarray(0, 4);
  return ROLES.flatMap((role, number) =>
    (terms[role] ?? []).map((value) => toHex(concat(keyOf(role, value).subarray(0, 6), Uint8Array.of(number), type))),
  );
}

const { leaves, names }: { leaves: string[]; names: string[] } = JSON.parse(await text(process.stdin));
console.log(JSON.stringify({ marks: leaves.map(searchKeysOf), words: names.map(wordsOfName), asked: names.map(wordsOfQuery) }));
