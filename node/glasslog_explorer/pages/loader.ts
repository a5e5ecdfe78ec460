/**
 * Decompress the page's script and run it. It is stored compressed, because a plain web server does not compress.
 *
 * The content policy lists the hashes of this loader and of the decompressed script, so the browser checks both. If
 * either is damaged or cannot run, the page keeps its no-script notice.
 */

/** The script, as gzip in base64. */
declare const PACKED_SCRIPT: string;

const packed = atob(PACKED_SCRIPT);
const bytes = new Uint8Array(packed.length).map((_, place) => packed.charCodeAt(place));
new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).text().then((text) => {
  document.body.append(Object.assign(document.createElement("script"), { text }));
});
