/** Parse a `glasslog.proof` (specs/protocol/verification.md, VF3). Nothing in it is trusted: the log decides. */

import { type Bundle, readBundle, readPackedBundles } from "../verifier/bundle.ts";
import { join, sha256 } from "../verifier/bytes.ts";
import { Fields } from "../verifier/fields.ts";
import { attempt as attemptParsing, Refusal } from "../verifier/refusal.ts";
import { NOTE_BYTES_MAX } from "../verifier/signed-note.ts";
import { attempt, FileError, readBytes } from "./file-reader.ts";

const LABEL = /^glasslog\/model-proof\/v[1-9]\d*$/;
/** The commands read up to 1 GiB. */
export const PROOF_BYTES_MAX = 128 << 20;
const BUNDLES_MAX = 100_000;
const ATTACHMENTS_MAX = 64;
const EXPANSION_MAX = 16;
/** Far more than the manifest of as many files as the page checks. */
const MANIFEST_BYTES_MAX = 4 << 20;

/** What the comparison of files takes from a proof. It reads every entry from the log. */
export interface Proof {
  /** The ID of the release that the proof claims to be about. */
  release: Uint8Array;
  checkpoint: Uint8Array;
  /** An attachment counts only if an attestation in the log has its digest. */
  attachments: { sha256: Uint8Array; data: Uint8Array }[];
}

export interface ModelProof extends Omit<Proof, "attachments"> {
  /** Each bundle's bytes, or in version 2 all of them, packed. */
  bundles: Uint8Array[] | Uint8Array;
  tensors: Uint8Array;
  attachments: Uint8Array[];
}

export function parseModelProof(data: Uint8Array): ModelProof {
  return Fields.of(data, "a model proof", PROOF_BYTES_MAX).all((fields) => {
    const label = fields.text("first field", 64, LABEL);
    if (!/v[12]$/.test(label)) throw new Refusal("limit", `this software does not know the format ${label}`);
    return {
      release: fields.hash("release"),
      checkpoint: fields.bytes("checkpoint", NOTE_BYTES_MAX),
      bundles: label.endsWith("2")
        ? fields.bytes("bundles", PROOF_BYTES_MAX)
        : fields.list("bundles", BUNDLES_MAX, (list) => list.bytes("bundle", PROOF_BYTES_MAX)),
      tensors: fields.bytes("tensors", PROOF_BYTES_MAX),
      attachments: fields.list("attachments", ATTACHMENTS_MAX, (list) => list.bytes("attachment", PROOF_BYTES_MAX)),
    };
  });
}

/** Return null if the file is unreadable, damaged, too large or of another version. Runs in a worker. */
export async function readProof(file: Blob): Promise<Proof | null> {
  const data = file.size <= PROOF_BYTES_MAX && (await attempt(() => readBytes(file, 0, file.size)));
  if (!data || data instanceof FileError) return null;
  const proof = attemptParsing(() => parseModelProof(data));
  if (proof instanceof Refusal) return null;
  // The parts are copied, because a view would take the whole file along to the page.
  const attachments = proof.attachments
    .filter(({ length }) => length <= MANIFEST_BYTES_MAX)
    .map((attachment) => ({ sha256: sha256(attachment), data: attachment.slice() }));
  return { release: proof.release.slice(), checkpoint: proof.checkpoint.slice(), attachments };
}

/** Parse a proof's bundles without verifying them. The file stores their checkpoint once. */
export async function listBundles({ bundles, checkpoint }: ModelProof): Promise<Bundle[]> {
  const parsed = Array.isArray(bundles) ? bundles.map(readBundle) : readPackedBundles(await inflate(bundles));
  if (parsed.length > BUNDLES_MAX) throw new Refusal("unreadable", `it has more than ${BUNDLES_MAX} bundles`);
  if (parsed.some(({ note }) => note.length)) throw new Refusal("unreadable", "a bundle has a checkpoint of its own");
  return parsed.map((bundle) => ({ ...bundle, note: checkpoint }));
}

async function inflate(packed: Uint8Array): Promise<Uint8Array> {
  const reader = new Blob([packed.slice()]).stream().pipeThrough(new DecompressionStream("deflate")).getReader();
  const pieces: Uint8Array[] = [];
  let size = 0;
  while (true) {
    const piece = await reader.read().catch(() => null);
    if (!piece) throw new Refusal("unreadable", "its bundles cannot be decompressed");
    if (piece.done) return join(pieces);
    pieces.push(piece.value);
    size += piece.value.length;
    if (size > EXPANSION_MAX * packed.length) throw new Refusal("unreadable", "its bundles expand too much");
    if (size > PROOF_BYTES_MAX) throw new Refusal("limit", `its bundles have more than ${PROOF_BYTES_MAX} bytes`);
  }
}
