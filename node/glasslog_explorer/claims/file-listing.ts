/**
 * Compare the files that two attestations list (verdict.md, VD1 and VD8), as `file_listing.py` does.
 *
 * An author chooses both digests of a file, and only the binding one is checked against the bytes.
 * The other may be false, so no comparison here lets it help its author.
 */

import { equal, toHex } from "../verifier/bytes.ts";
import { digestOf, type HasDigests } from "./claim.ts";
import type { Model, Pin } from "./declarations.ts";

export const FILE_ALGORITHMS = ["sha256", "blake3"] as const;
export type Algorithm = (typeof FILE_ALGORITHMS)[number];

/** The files that a pin or a model attestation lists. */
export interface Listing {
  /** The files by name; none beside a manifest, because only that is then compared. */
  files: ReadonlyMap<string, HasDigests>;
  /** The hexadecimal SHA-256 of the manifest, or else empty. */
  manifest: string;
  commit: string | undefined;
}

export function readListing(contents: Model | Pin): Listing {
  const files = new Map(contents.manifest ? [] : contents.files.map((file) => [file.name, file]));
  const commit = "commit" in contents ? contents.commit : undefined;
  return { files, manifest: hexOf(contents.manifest, "sha256"), commit };
}

export function isListed({ files, manifest }: Listing): boolean {
  return files.size > 0 || manifest !== "";
}

/** Return a digest in hexadecimal; empty if there is none. */
export function hexOf(file: HasDigests, algorithm: Algorithm): string {
  return toHex(digestOf(file, algorithm) ?? new Uint8Array());
}

/** Return the algorithm by which these files are compared with a download. */
export function findBinding(files: Iterable<HasDigests>): Algorithm {
  return [...files].every((file) => digestOf(file, "blake3")) ? "blake3" : "sha256";
}

/** Return whether two files' digests are equal, for each algorithm that both have. */
export function compareDigests(one: HasDigests, other: HasDigests): boolean[] {
  return FILE_ALGORITHMS.flatMap((algorithm) => {
    const [ours, theirs] = [digestOf(one, algorithm), digestOf(other, algorithm)];
    return ours && theirs ? [equal(ours, theirs)] : [];
  });
}

/** Return whether a listing has all files of another with equal digests, among them the one that binds the other. */
export function confirms(listing: Listing, other: Listing): boolean {
  const binding = findBinding(other.files.values());
  return [...other.files].every(([name, theirs]) => {
    const ours = listing.files.get(name);
    const results = compareDigests(ours, theirs);
    return results.length > 0 && results.every(Boolean) && hexOf(ours, binding) === hexOf(theirs, binding);
  });
}

/** Return whether approving some files again also approves the other ones, despite a withdrawal (VD8). */
export function covers(approved: Listing, other: Listing, withdrawn: Listing | undefined): boolean {
  if (approved.manifest || other.manifest) return approved.manifest === other.manifest;
  if (!confirms(approved, other)) return false;
  // The other files may be a selection from these. But a deleted file may be the very reason for the withdrawal.
  if (approved.commit !== undefined && approved.commit === other.commit) return true;
  return [...approved.files.keys()].every((name) => other.files.has(name) || withdrawn?.files.has(name));
}
