/** A mirror's folder as a source, for drivers. */

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { Refusal } from "../../../node/glasslog_explorer/verifier/refusal.ts";
import type { Source } from "../../../node/glasslog_explorer/verifier/types.ts";

/** `reads` has every path that was asked for, in order, and the bytes that it gave. */
export function folderSource(folder: string): Source & { reads: [path: string, bytes: number][] } {
  const reads: [string, number][] = [];
  return {
    name: folder,
    reads,
    async read(path, limit) {
      const data = await readFile(join(folder, path)).catch((error) => {
        if (error.code === "ENOENT") return null;
        throw error;
      });
      reads.push([path, data?.length ?? 0]);
      if (data !== null && data.length > limit) throw new Refusal("unreadable", `more than ${limit} bytes`, path);
      return data && new Uint8Array(data);
    },
  };
}
