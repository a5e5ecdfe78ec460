/** Read a copy's files from a URL (specs/protocol/auditing.md, Over HTTP; P7) or from local files. */

import pLimit from "p-limit";
import { join, toHex } from "./bytes.ts";
import { Refusal } from "./refusal.ts";
import type { Condense, Source } from "./types.ts";

/** The files that a complete copy may lack. Some servers answer every unknown path with a web page. */
const OPTIONAL = /^(dates|handover|v1|witnessed)\/|^index\/head$|\.p\/\d+$/;
const COMPRESSIONS = { gzip: "1f8b08", Zstandard: "28b52ffd" };

export interface WebLimits {
  /** Milliseconds without a byte after which a request is given up. */
  silence: number;
  /** Milliseconds that one answer may take in all. */
  patience: number;
  /** Milliseconds to wait before the single retry of a transient failure. */
  pause: number;
  inFlight: number;
}

const LIMITS: WebLimits = { silence: 15_000, patience: 300_000, pause: 500, inFlight: 24 };

/** A transient failure. */
class TransientError extends Refusal {}

/** The server gives something else for a file than "not found", although it may just lack the file. */
export class NotServedError extends Refusal {}

/** A file exceeds its size limit. */
export class TooLongError extends Refusal {}

/** Return a source for the copy at an absolute URL. Requests send no cookie and no referrer. */
export function webSource(url: string, limits: Partial<WebLimits> = {}): Source {
  const within = { ...LIMITS, ...limits };
  const base = url.replace(/\/*$/, "/");
  const requests = pLimit(within.inFlight);
  const read = async (path: string, limit: number | Condense, bypassCache = false) => {
    const cache = bypassCache ? "reload" : path.startsWith("tile/") ? "default" : "no-cache";
    const get = () => request(base, path, limit, cache, within);
    return requests(() =>
      get().catch(async (error) => {
        if (!(error instanceof TransientError)) throw error;
        await new Promise((go) => setTimeout(go, within.pause));
        return get();
      }),
    );
  };
  return { name: url, read, stream: read };
}

async function request(base: string, path: string, limit: number | Condense, cache: RequestCache, within: WebLimits) {
  const control = new AbortController();
  const { signal } = control;
  const deadline = setTimeout(() => control.abort(), within.patience);
  let quiet: ReturnType<typeof setTimeout> | undefined;
  const heard = () => {
    clearTimeout(quiet);
    quiet = setTimeout(() => control.abort(), within.silence);
  };
  let hasBegun = false;
  try {
    heard();
    const answer = await fetch(base + path, { cache, credentials: "omit", referrerPolicy: "no-referrer", signal });
    const { status } = answer;
    if (status === 404 || status === 410 || (status === 403 && path !== "checkpoint")) {
      await answer.body?.cancel();
      return null;
    }
    if (status === 451)
      throw new NotServedError("unreachable", "the file is unavailable for legal reasons (HTTP 451)", path);
    if (status !== 200) {
      const isTransient = status === 408 || status === 429 || status >= 500;
      throw new (isTransient ? TransientError : Refusal)("unreachable", `the server answers ${status}`, path);
    }
    hasBegun = true;
    if (typeof limit !== "number") return await limit(readParts(answer.body, heard));
    const data = await receive(answer, limit, heard);
    if (isWebPage(answer, data) && !path.endsWith(".html")) {
      if (OPTIONAL.test(path)) return null;
      throw new NotServedError(
        "unreadable",
        "the server returned a web page instead of the file, perhaps a sign-in page",
        path,
      );
    }
    return data.length <= limit ? requireUncompressed(path, data) : refuseLength(path, limit);
  } catch (error) {
    if (error instanceof Refusal) throw error;
    if (signal.aborted) throw new Refusal("unreachable", "the server takes too long to answer", path);
    if (hasBegun) throw new TransientError("unreadable", "the response was truncated", path);
    throw new TransientError("unreachable", "the server cannot be reached, or does not let this page read it", path);
  } finally {
    clearTimeout(quiet);
    clearTimeout(deadline);
    control.abort();
  }
}

/** Read a response body to its end, or to the first chunk that exceeds the size limit. */
async function receive(answer: Response, limit: number, heard: () => void): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let length = 0;
  for await (const part of readParts(answer.body, heard)) {
    parts.push(part);
    length += part.length;
    if (length > limit) break;
  }
  return join(parts);
}

async function* readParts(body: ReadableStream<Uint8Array> | null, heard?: () => void): AsyncIterable<Uint8Array> {
  const reader = body?.getReader();
  while (reader !== undefined) {
    heard?.();
    const { done, value } = await reader.read();
    if (done) return;
    yield value;
  }
}

/**
 * Both the content type and the body must indicate HTML: some servers label every file HTML, and a hash can start with
 * any bytes.
 */
function isWebPage(answer: Response, data: Uint8Array): boolean {
  const begins = new TextDecoder().decode(data.subarray(0, 256));
  return /html/i.test(answer.headers.get("content-type") ?? "") && /^\s*<[!?a-z][ -~\s]{12}/i.test(begins);
}

/** Files that begin with a hash can begin like a compressed file by chance: shards of the index, and tiles of hashes. */
function requireUncompressed(path: string, data: Uint8Array): Uint8Array {
  if (/^index\/\d/.test(path) || (/^tile\/\d/.test(path) && data.length % 32 === 0)) return data;
  const [name] = Object.entries(COMPRESSIONS).find(([, magic]) => toHex(data.subarray(0, 4)).startsWith(magic)) ?? [];
  if (name === undefined) return data;
  throw new Refusal("unreadable", `the file is compressed with ${name}, and no Content-Encoding header says so`, path);
}

function refuseLength(path: string, limit: number): never {
  throw new TooLongError("unreadable", `the file exceeds its limit of ${limit} bytes`, path);
}

/** Return a source for a local folder's files, keyed by their paths in the copy, such as `tile/entries/000`. */
export function filesSource(name: string, files: ReadonlyMap<string, Blob>): Source {
  return {
    name,
    async read(path, limit) {
      const file = files.get(path);
      if (file === undefined) return null;
      if (file.size > limit) refuseLength(path, limit);
      const data = await file.arrayBuffer().catch((error) => refuseChanged(path, error));
      return requireUncompressed(path, new Uint8Array(data));
    },
    async stream(path, condense) {
      const file = files.get(path);
      return file ? condense(readParts(file.stream())).catch((error) => refuseChanged(path, error)) : null;
    },
  };
}

function refuseChanged(path: string, error: unknown): never {
  if (error instanceof Refusal) throw error;
  throw new Refusal("unreachable", "the file was changed or removed since it was chosen", path);
}
