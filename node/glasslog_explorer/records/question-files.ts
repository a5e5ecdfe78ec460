/** Write the question file about a text and parse the answer file. Both survive email (D20, D21, D33). */

import { say } from "../sentences.ts";
import { fromHex, sha256, toHex, utf8 } from "../verifier/bytes.ts";
import { HASH_BYTES } from "../verifier/merkle.ts";
import { Refusal } from "../verifier/refusal.ts";
import { PROOF_DOMAIN, type ProofResult, verifyProof } from "./proof.ts";
import { requireSize, TextRefusal } from "./refusal.ts";
import type { LevelDigest } from "./text.ts";

const DIGESTS_MAX = 520;
const NGRAM_DIGESTS_MAX = 2080;
const DATASETS_MAX = 1000;
const DIGITS = 2 * HASH_BYTES;
const END = "[end]";

export interface QuestionFile {
  /** A name for the file. */
  name: string;
  bytes: Uint8Array<ArrayBuffer>;
  /** The command that a dataset's owner runs. The file contains it too. */
  command: string;
}

/** Each proof leads to a root that the answer names, which is not yet trusted. `isTextless` is self-reported. */
export interface Answer {
  root: Uint8Array;
  normalRoot: Uint8Array | null;
  ngramRoot: Uint8Array | null;
  isTextless: boolean;
  proofs: Map<LevelDigest, ProofResult>;
}

interface NamedDataset {
  index: number;
  name: string;
  author: string;
  root: Uint8Array;
}

/** Return the question file. Its first lines instruct the owner, in English like the command line. */
export function writeQuestion(digests: Iterable<LevelDigest>, datasets: readonly NamedDataset[]): QuestionFile {
  if (datasets.length > DATASETS_MAX) throw new TextRefusal(say("site.text.bad.datasets", { count: DATASETS_MAX }));
  const roots = new Set(datasets.map(({ root }) => `dataset ${toHex(root)}`));
  const items = [...roots, ...digests].sort().map((item) => `[${item.replace(" ", "] ")}`);
  const ngrams = items.filter((item) => item.startsWith("[ngram")).length;
  if (ngrams > NGRAM_DIGESTS_MAX) throw new TextRefusal(say("site.text.bad.datasets", { count: 4 }));
  const lines = ["glasslog/text-question/v2", ...items];
  const check = toHex(sha256(utf8(lines.join("").replaceAll(" ", ""))));
  const name = `question-${check.slice(0, 8)}.txt`;
  const command = `glasslog dataset prove --question ${name}`;
  const preamble = [
    "Somebody asks whether a text is in your dataset.",
    "This file contains digests of the text and of parts of it, not the text itself.",
    "Run this command in the folder with your dataset's index or with glasslog-records,",
    "and send back the file that it writes:",
    "",
    `    ${command}`,
    "",
    ...datasets.map(
      (dataset) =>
        `Asked: log index ${dataset.index}, "${sanitizeName(dataset.name)}" of ${sanitizeName(dataset.author)}`,
    ),
  ];
  return {
    name,
    command,
    bytes: new TextEncoder().encode([...preamble, "", ...lines, `${END} ${check}\n`].join("\n")),
  };
}

/** Sanitize an untrusted name so that it cannot act as a label of this format, a new line or shell syntax. */
function sanitizeName(name: string): string {
  return [...name.replace(/[^\p{L}\p{M}\p{N} ,.-]/gu, "_")].slice(0, 60).join("");
}

/** Parse an answer file and verify its proofs. Throws a `TextRefusal` on failure. */
export function readAnswer(data: Uint8Array): Answer {
  const items = readItems(data);
  const take = (word: string) => (items[0]?.[0] === word ? (items.shift()?.[1] ?? null) : null);
  const [root, normalRoot, textless, ngramRoot] = [take("dataset"), take("forms"), take("textless"), take("ngrams")];
  if (!root || [root, normalRoot, ngramRoot].some((named) => named && named.length !== HASH_BYTES)) refuseFalse();
  const ngrams = items.filter(([level]) => level === "ngram").length;
  if (textless?.length || items.length - ngrams > DIGESTS_MAX || ngrams > NGRAM_DIGESTS_MAX) refuseFalse();
  const proofs = new Map<LevelDigest, ProofResult>();
  for (const [level, value] of items) {
    if (level !== "exact" && level !== "normal" && level !== "ngram") refuseFalse();
    const under = { exact: root, normal: normalRoot, ngram: ngramRoot }[level] ?? refuseFalse();
    const digest = value.subarray(0, HASH_BYTES);
    try {
      proofs.set(`${level} ${toHex(digest)}`, verifyProof(value.subarray(HASH_BYTES), digest, under));
    } catch (error) {
      if (error instanceof Refusal) refuseFalse();
      throw error;
    }
  }
  const totals = [...proofs].flatMap(([digest, { total }]) => (digest.startsWith("ngram") ? [] : [total]));
  if (new Set(totals).size > 1) refuseFalse();
  return { root, normalRoot, ngramRoot, isTextless: textless !== null, proofs };
}

/** Decode the body between an answer's label and its end, tolerating lines rewrapped by mail clients and editors. */
function readItems(data: Uint8Array): [string, Uint8Array][] {
  requireSize(data);
  const text = new TextDecoder().decode(data.filter((byte) => byte > 0x20 && byte < 0x7f && byte !== 0x3e));
  const [before = "", ...parts] = text.toLowerCase().split(/glasslog\/text-(question|answer)\/v(\d+)/);
  const bodies = new Set<string>();
  for (let at = 0; at < parts.length; at += 3) {
    if (parts[at] === "answer") bodies.add(readBody(parts[at + 1], parts[at + 2] ?? ""));
  }
  const [body, second] = bodies;
  if (second !== undefined) throw new TextRefusal(say("site.text.bad.several"));
  if (body === undefined) {
    const isProof = before.startsWith(`x${PROOF_DOMAIN}`);
    throw new TextRefusal(say(`site.text.bad.${parts.length ? "question" : isProof ? "proof" : "other"}`));
  }
  const [first, ...listed] = body.split("[");
  if (first) refuseDamaged();
  return listed.map((item) => {
    const [, word = "", digits = ""] = /^([a-z]+)\]([0-9a-f]*)$/.exec(item) ?? refuseDamaged();
    return digits.length % 2 ? refuseDamaged() : [word, fromHex(digits)];
  });
}

function readBody(version: string | undefined, rest: string): string {
  if (version !== "1" && version !== "2") throw new TextRefusal(say("site.text.bad.version"));
  const [body = "", check = ""] = rest.split(END, 2);
  if (check.slice(0, DIGITS) !== toHex(sha256(utf8(`glasslog/text-answer/v${version}${body}`)))) refuseDamaged();
  if (version === "1" && body.includes("[ngram")) refuseDamaged();
  return body;
}

function refuseDamaged(): never {
  throw new TextRefusal(say("site.text.bad.damaged"));
}

function refuseFalse(): never {
  throw new TextRefusal(say("site.text.bad.false"), "contradicts");
}
