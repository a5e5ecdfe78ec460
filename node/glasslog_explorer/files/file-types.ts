/** Detect a dropped file's type from its first bytes (specs/protocol/weights.md, K6, K18). */

import { type Sentence, say } from "../sentences.ts";
import { fromHex } from "../verifier/bytes.ts";
import {
  attempt,
  FileError,
  readBytes,
  readText,
  requireValid,
  TENSORS_MAX,
  type TensorLocation,
} from "./file-reader.ts";
import { UNREADABLE } from "./folder.ts";
import { isGguf, readGguf } from "./gguf.ts";
import { parseJson } from "./json.ts";
import { isSafetensors, readSafetensors } from "./safetensors.ts";
import type { FileDigest, Format, NamedFile } from "./types.ts";

const HEAD_BYTES = 4_096;
const POINTER_BYTES_MAX = 1_024;
const INDEX_BYTES_MAX = 32 << 20;

const LFS = /^version https?:\/\/(?:git-lfs\.github\.com|hawser\.github\.com|git-media\.io)\//;
const ANNEX = /^(?:\.\.\/)*(?:\.git)?\/?annex\/objects\/\S+\s*$/;
const POINTED = [
  /^oid sha256:(?<digest>[0-9a-f]{64})\r?\nsize (?<bytes>\d{1,15})\s*$/m,
  /\/SHA256E?-s(?<bytes>\d{1,15})--(?<digest>[0-9a-f]{64})/,
];
/** The start of an HTML comment is not written literally, because this code is embedded in a page. */
const BEFORE_PAGE = /^(?:\s|<\?xml[^>]*>|<!-{2}.*?-->)*/s;
const PAGE = /^<(?:!doctype\s+html|html|head|body|title|Error|ErrorResponse|EnumerationResults|ListBucketResult)\b/i;
const MESSAGE =
  /^(?:4\d\d:? )?(?:(?:\w+ ){0,2}not found|access (?:to \S+ is )?(?:denied|restricted)|forbidden|unauthori[sz]ed|invalid (?:username|credentials|token))\b.*$|^\{\s*"(?:errors?|message|detail)"\s*:/i;
/** zip, gzip, Zstandard, xz, 7-Zip, bzip2 and RAR, in hexadecimal. */
const ARCHIVES = ["504b0304", "1f8b08", "28b52ffd", "fd377a585a00", "377abcaf271c", "425a68", "526172211a07"];
/** PNG, JPEG, GIF, TIFF; WebP, WAV and AVI; MP4, HEIC and AVIF; WebM, MP3, Ogg and FLAC. */
const MEDIA =
  /^(?:\x89PNG|\xff\xd8\xff|GIF8[79]a|II\*\0|MM\0\*|RIFF.{4}(?:WEBP|WAVE|AVI )|.{4}ftyp|.E\xdf\xa3|ID3|\xff\xfb|OggS|fLaC)/s;
/** These are zip files too, and `glasslog log search` reads them directly. */
const ZIPPED_WEIGHTS = /\.(?:pt|pth|bin|ckpt|jit|ptl|torchscript|npz|keras)$/i;
const UNFINISHED = /(?:\.(?:incomplete|part|partial|crdownload|download|distcp)|-partial(?:-\d+)?)$/;
const RANK = /(?:rank[_-]?|(?:^|\/)consolidated\.|(?:^|[/_.-])(?:shard|part|mp|tp|pp)[_-]?|(?:^|\/)model(?=\d+-mp))\d/i;
const ONE_OF_RANKS = /(?:mp|tp|pp|ep)_rank_0*[1-9]|mp_rank_\d+_\d+\/|model\d+-mp(?!1\.)\d+\.|world_size_(?!1_)\d+_rank/;

export interface InspectedFile extends NamedFile {
  /** The file's tensors in byte order; `parts` is the number of shards that a GGUF file declares. */
  holds?: { format: Format; tensors: TensorLocation[]; parts: string };
  /** For a shard index: the path of each tensor's file. */
  index?: Map<string, string>;
  /** For a pointer file: the file that it points to. */
  pointed?: FileDigest["pointed"];
  /** The file's actual content, if it should contain tensors but does not. */
  note?: Sentence;
  isUnreadable?: boolean;
  isMedia?: boolean;
}

export async function inspectFile({ file, name }: NamedFile): Promise<InspectedFile> {
  const found = await attempt(() => inspectContent(file, name));
  if (!(found instanceof FileError)) return { file, name, ...found };
  return {
    file,
    name,
    note: say(`site.file.fault.${found.fault}`, { name }),
    isUnreadable: found.fault === "unreadable",
  };
}

async function inspectContent(file: File, name: string): Promise<Partial<InspectedFile>> {
  requireValid(file.type !== UNREADABLE, "unreadable");
  const head = await readBytes(file, 0, HEAD_BYTES);
  if (!head.length) return { note: say("site.file.empty", { name }) };
  if (isGguf(head) || isSafetensors(head)) {
    const holds: InspectedFile["holds"] = isGguf(head)
      ? { format: "gguf", ...(await readGguf(file)) }
      : { format: "safetensors", tensors: await readSafetensors(file, head), parts: "1" };
    requireValid(!isPartial(name, holds.tensors), "partial");
    return { holds };
  }
  if (MEDIA.test(String.fromCharCode(...head.subarray(0, 12)))) return { isMedia: true };
  const encoding = { 255254: "utf-16le", 254255: "utf-16be" }[head.subarray(0, 2).join("")] ?? "utf-8";
  const text = new TextDecoder(encoding).decode(head);
  if (file.size <= POINTER_BYTES_MAX && (LFS.test(text) || ANNEX.test(text))) return readPointer(name, text);
  if (PAGE.test(text.replace(BEFORE_PAGE, "")) || (file.size <= HEAD_BYTES && MESSAGE.test(text.trim()))) {
    return { note: say("site.file.page", { name }) };
  }
  if (name.endsWith(".safetensors.index.json")) return { index: await readIndex(file, name) };
  return isArchive(head) && !ZIPPED_WEIGHTS.test(name) ? { note: say("site.file.archive", { name }) } : {};
}

/** Return whether a file is an unfinished download, one rank's part of a model, or placeholders for weights (K20). */
function isPartial(name: string, tensors: readonly TensorLocation[]): boolean {
  const empty = tensors.filter(({ shape }) => shape.length === 1 && shape[0] === 0n);
  const isZero3 =
    empty.some((tensor) => tensor.name.endsWith(".weight")) ||
    (empty.length > 1 && empty.length === tensors.length) ||
    (empty.length > 0 && name.includes("zero_pp"));
  const [query = [], norm = []] = ["layers.0.attention.wq.weight", "norm.weight"].map(
    (expectedNames) => tensors.find((tensor) => tensor.name === expectedNames)?.shape,
  );
  const isSplit =
    RANK.test(name) && query.length === 2 && norm.length === 1 && 2n * (query[0] ?? 0n) <= (norm[0] ?? 0n);
  const isFlat = tensors.some((tensor) => tensor.name.includes("flat_param"));
  return isZero3 || isSplit || isFlat || UNFINISHED.test(name) || ONE_OF_RANKS.test(name);
}

function readPointer(name: string, text: string): Partial<InspectedFile> {
  const { digest, bytes } = POINTED.map((pattern) => pattern.exec(text)).find(Boolean)?.groups ?? {};
  if (!digest) return { note: say("site.file.pointer.blind", { name }) };
  const pointed = { bytes: Number(bytes), sha256: fromHex(digest), isLfs: LFS.test(text) };
  return { pointed, note: say("site.file.pointer", { name }) };
}

function isArchive(head: Uint8Array): boolean {
  const isTar = String.fromCharCode(...head.subarray(257, 262)) === "ustar";
  return isTar || ARCHIVES.some((magic) => fromHex(magic).every((byte, at) => head[at] === byte));
}

async function readIndex(file: File, name: string): Promise<Map<string, string>> {
  requireValid(file.size <= INDEX_BYTES_MAX, "beyond");
  const index = parseJson(readText(await readBytes(file, 0, file.size)).replace(/^\ufeff/, ""), TENSORS_MAX);
  const shards = index instanceof Map ? index.get("weight_map") : null;
  requireValid(shards instanceof Map && shards.size > 0);
  const folder = name.slice(0, name.lastIndexOf("/") + 1);
  const paths = new Map<string, string>();
  for (const [tensor, shard] of shards) {
    requireValid(typeof shard === "string" && /\.(?:safetensors|bin)$/.test(shard) && !/(?:^|\/)\.{0,2}\//.test(shard));
    paths.set(tensor, folder + shard);
  }
  return paths;
}
