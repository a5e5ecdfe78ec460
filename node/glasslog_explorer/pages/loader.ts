/**
 * Decompress the page's script and run it. It is stored compressed, because a plain web server does not compress.
 *
 * The content policy lists the hashes of this loader and of the decompressed script, so the browser checks both. If
 * either is damaged or cannot run, the page keeps its no-script notice.
 */

import { decodeBase85 } from "./base85.ts";

/** The script, as gzip in base 85, and its length in bytes as gzip. */
declare const PACKED_SCRIPT: string;
declare const PACKED_LENGTH: number;

const bytes = decodeBase85(PACKED_SCRIPT, PACKED_LENGTH);
new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).text().then((text) => {
  document.body.append(Object.assign(document.createElement("script"), { text }));
});
