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
function hexOf(file: HasDigests, algorithm: Algorithm): string {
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

function listDigests({ files }: Listing, algorithm: Algorithm): string[] {
  return [...files.values()]
    .map((file) => hexOf(file, algorithm))
    .filter(Boolean)
    .sort();
}

/** Return the algorithms under which every file has a digest. */
function listComplete(listing: Listing): Algorithm[] {
  return FILE_ALGORITHMS.filter(
    (each) => listing.files.size && listDigests(listing, each).length === listing.files.size,
  );
}

/** Return each file's two digests. */
function listPairs({ files }: Listing): string[][] {
  return [...files.values()].map((file) => FILE_ALGORITHMS.map((each) => hexOf(file, each)));
}

/** Return whether a file of each has one digest in common and differs in the other, so that one is false. */
function contradicts(one: Listing, other: Listing): boolean {
  const [ours = [], theirs = []] = [one, other].map((each) => listPairs(each).filter((pair) => pair.every(Boolean)));
  const [pairs, digests] = [new Set(ours.map(String)), new Set(ours.flat())];
  return theirs.some((pair) => !pairs.has(String(pair)) && pair.some((digest) => digests.has(digest)));
}

/** Return whether both have the same manifest, or the same files by either digest, under any names. */
export function matches(one: Listing, other: Listing): boolean {
  if (one.manifest || other.manifest) return one.manifest === other.manifest;
  const shared = listComplete(one).filter((each) => listComplete(other).includes(each));
  return shared.some((each) => String(listDigests(one, each)) === String(listDigests(other, each)));
}

/** Return whether both have the same files by all digests that they share; null if they share no algorithm. */
export function agrees(one: Listing, other: Listing): boolean | null {
  if (one.manifest || other.manifest) return one.manifest === other.manifest;
  const hasAll = (whole: Listing, rest: Listing) =>
    listComplete(whole).every((algorithm) => {
      const left = listDigests(whole, algorithm);
      return listDigests(rest, algorithm).every(
        (digest) => left.includes(digest) && left.splice(left.indexOf(digest), 1),
      );
    });
  if (!hasAll(one, other) || !hasAll(other, one)) return false;
  const [ours, theirs] = [listComplete(one), listComplete(other)];
  // Such digests pair no files, so only an exact copy agrees.
  const describe = (listing: Listing) => JSON.stringify([[...listing.files.keys()], listPairs(listing)]);
  if (!ours.length || !theirs.length) return describe(one) === describe(other);
  if (one.files.size !== other.files.size || contradicts(one, other)) return false;
  return ours.some((each) => theirs.includes(each)) || null;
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
export function covers(approved: Listing, other: Listing): boolean {
  if (approved.manifest || other.manifest) return approved.manifest === other.manifest;
  if (!confirms(approved, other)) return false;
  // A missing file, such as a chat template, can change the model. Only the commit shows a mere selection.
  if (approved.commit !== undefined && approved.commit === other.commit) return true;
  return [...approved.files.keys()].every((name) => other.files.has(name));
}
