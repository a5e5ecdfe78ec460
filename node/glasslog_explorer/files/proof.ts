/** Parse a `glasslog.proof` (specs/reference/publishing.md). Nothing in it is trusted: the log decides. */

import { sha256 } from "../verifier/bytes.ts";
import { Fields } from "../verifier/fields.ts";
import { attempt as attemptParsing, Refusal } from "../verifier/refusal.ts";
import { NOTE_BYTES_MAX } from "../verifier/signed-note.ts";
import { attempt, FileError, readBytes } from "./file-reader.ts";

const LABEL = /^glasslog\/model-proof\/v[12]$/;
/** The commands read up to 1 GiB. */
const PROOF_BYTES_MAX = 128 << 20;
const [BUNDLES_MAX, ATTACHMENTS_MAX] = [100_000, 64];
/** Far more than the manifest of as many files as the page checks. */
const MANIFEST_BYTES_MAX = 4 << 20;

export interface Proof {
  /** The ID of the release that the proof claims to be about. */
  release: Uint8Array;
  checkpoint: Uint8Array;
  /** An attachment counts only if an attestation in the log has its digest. */
  attachments: { sha256: Uint8Array; data: Uint8Array }[];
}

/** Return null if the file is unreadable, damaged, too large or of another version. Runs in a worker. */
export async function readProof(file: Blob): Promise<Proof | null> {
  const data = file.size <= PROOF_BYTES_MAX && (await attempt(() => readBytes(file, 0, file.size)));
  if (!data || data instanceof FileError) return null;
  const proof = attemptParsing(() =>
    Fields.of(data, "a model proof", PROOF_BYTES_MAX).all((fields) => {
      const isPacked = fields.text("first field", 64, LABEL).endsWith("2");
      const [release, checkpoint] = [
        fields.hash("release").slice(),
        fields.bytes("checkpoint", NOTE_BYTES_MAX).slice(),
      ];
      // The page takes every entry from the log, so it skips the bundles, and never decompresses those of version 2.
      if (isPacked) fields.bytes("bundles", PROOF_BYTES_MAX);
      else fields.list("bundles", BUNDLES_MAX, (list) => list.bytes("bundle", PROOF_BYTES_MAX));
      fields.bytes("tensors", PROOF_BYTES_MAX);
      const attachments = fields
        .list("attachments", ATTACHMENTS_MAX, (list) => list.bytes("attachment", PROOF_BYTES_MAX))
        .filter(({ length }) => length <= MANIFEST_BYTES_MAX)
        .map((attachment) => ({ sha256: sha256(attachment), data: attachment.slice() }));
      return { release, checkpoint, attachments };
    }),
  );
  return proof instanceof Refusal ? null : proof;
}
