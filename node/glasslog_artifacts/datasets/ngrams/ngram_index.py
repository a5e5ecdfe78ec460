"""Write and query a dataset's n-gram index, which is built while the dataset is attested (H4).

The file has the magic line, the n-gram keys in the format of a record index, a CBOR array and its length. The array has
the epoch, the sampling rate and the records root, optionally followed by the reading version, the number of records and
the number without text. The Merkle tree, blinding and proofs are those of a dataset, with n-grams in place of records.
"""

from __future__ import annotations

import hmac
import os
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Self

from glasslog.detection.overlap.ngrams import ENOUGH
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError
from glasslog.predicates.field_types import RECORDS
from glasslog.records import Blinding, Exclusion, Inclusion
from glasslog.records.unicode import PINNED_READING
from glasslog_artifacts.datasets.facts import Facts
from glasslog_artifacts.datasets.index.index_location import IndexLocation, StoreUrl
from glasslog_artifacts.datasets.index.key_proofs import KeyProver, RecordRoots
from glasslog_artifacts.datasets.index.record_key_storage import IndexSection, KeysReader, KeysWriter
from glasslog_artifacts.datasets.index.stored_index import NGRAMS_HEAD, StoredKeys, open_index_file, read_head
from glasslog_artifacts.datasets.index.tree_hashing import hash_bucket_keys
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_write

if TYPE_CHECKING:
    from glasslog_artifacts.datasets.execution.run_summary import RunSummary
    from glasslog_artifacts.datasets.execution.stored_build import StoredBuild

MAGIC = b"glasslog-overlap-index/v1\n"
_DOMAIN = "glasslog/overlap-index/v1"
_SECRET = b"glasslog/overlap-secret/v1\0"


def blind_index(blinding: Blinding | None, epoch: bytes) -> Blinding | None:
    """Derive an index's blinding secret from the dataset's, so that responses reveal nothing about records."""
    return None if blinding is None else Blinding(hmac.digest(blinding.secret, _SECRET + epoch, "sha256"))


@dataclass(frozen=True, slots=True)
class IndexSummary:
    """The root, sampling parameters and counts of a newly written index. ``urls`` is None unless it is answerable."""

    path: IndexLocation
    root: bytes
    kept: int
    one_in: int
    epoch: bytes
    sequences: int
    without_text: int
    urls: int | None = None

    def describe(self) -> Facts:
        """Return the index's fields for a dataset attestation."""
        return {
            "root": {"digest": {RECORDS: self.root.hex()}},
            "kept": self.kept,
            "oneIn": self.one_in,
            "epoch": {"digest": {"sha256": self.epoch.hex()}},
            **({} if self.urls is None else {"answerable": True, "urls": self.urls}),
        }


class IndexMaker:
    """A writer for the n-grams that ``measure_dataset`` finds. ``check`` may reject the records root first."""

    def __init__(
        self,
        path: IndexLocation,
        epoch: bytes,
        one_in: int,
        blinding: Blinding | None,
        check: Callable[[bytes], object],
        reading: int = PINNED_READING,
        *,
        answerable: bool = False,
    ) -> None:
        self._path, self._check = path, check
        from glasslog_artifacts.datasets.ngrams.record_texts import SequenceKeying  # lazy: slow, and rarely needed

        self.keying = SequenceKeying(epoch, one_in, blind_index(blinding, epoch), reading, answerable)
        self.keying.key_records([])
        self.made: IndexSummary | None = None

    def take(self, records_root: bytes, keys: BinaryIO, found: RunSummary, writer: KeysWriter) -> None:
        """Write the index of the dataset with this records root.

        Raises:
            OperatingError: FILE-08 if it cannot be written; OVERLAP-07 if it would be empty.
        """
        path = self._path
        assert isinstance(path, Path), "an n-gram index is beside its record index"
        self._require_keys(records_root, found, has_keys=keys.tell() > 0)
        writer = replace(writer, keys_root=hash_bucket_keys(self.keying.blinding))
        partial = path.with_name(path.name + ".partial")
        try:
            with partial.open("wb") as file:
                file.write(MAGIC)
                roots = writer.write(file, keys, order=False)
                footer = codec.encode([_DOMAIN, *self._list_fields(records_root, found)])
                file.write(footer + len(footer).to_bytes(4, "big"))
                file.flush()
                os.fsync(file.fileno())
            partial.replace(path)
        except OSError as error:
            raise cannot_write(path, error) from error
        finally:
            with suppress(OSError):
                partial.unlink(missing_ok=True)
        self._summarise(roots, found)

    def take_stored(self, records_root: bytes, found: RunSummary, build: StoredBuild) -> None:
        """Build the index in an object store. Raises as ``StoredBuild.merge``, or OVERLAP-07 if it would be empty."""
        head = self._path
        assert isinstance(head, StoreUrl), "an n-gram index is beside its record index"
        level = build.merge(head, "sequences", hash_bucket_keys(self.keying.blinding))
        self._require_keys(records_root, found, has_keys=level.roots.total > 0)
        build.add_head(head, NGRAMS_HEAD, [level], self._list_fields(records_root, found))
        self._summarise(level.roots, found)

    def _require_keys(self, records_root: bytes, found: RunSummary, *, has_keys: bool) -> None:
        self._check(records_root)
        if not has_keys:
            raise _explain_nothing(found, self.keying.one_in, "--answerable" if self.keying.answerable else "--overlap")

    def _list_fields(self, records_root: bytes, found: RunSummary) -> list[codec.Value]:
        keying = self.keying
        return [keying.epoch, keying.one_in, records_root, keying.reading, found.records, found.without_text]

    def _summarise(self, roots: RecordRoots, found: RunSummary) -> None:
        keying = self.keying
        urls = found.urls if keying.answerable else None
        counts = found.sequences, found.without_text, urls
        self.made = IndexSummary(self._path, roots.records, roots.distinct, keying.one_in, keying.epoch, *counts)


def _explain_nothing(found: RunSummary, one_in: int, option: str) -> OperatingError:
    if not (sequences := found.sequences):
        fact = "the dataset has no text of at least eight words, so it has no n-grams to index"
        fact += f": {found.without_text} of its {found.records} records gave no text" if found.without_text else ""
        return OperatingError("OVERLAP-07", fact, f"omit {option}, or convert text in an unusual encoding to UTF-8")
    fact = f"sampling 1 in {one_in} keeps none of the dataset's {sequences} n-grams"
    return OperatingError("OVERLAP-07", fact, f"add --one-in {max(1, sequences // (2 * ENOUGH))}")


class OverlapIndex:
    """An n-gram index opened for proofs. ``records_root`` identifies its dataset.

    ``without_text`` of its ``records`` had no text. Both are 0 in an older index.
    """

    def __init__(self, path: IndexLocation) -> None:
        """Open an index file or a stored index.

        Raises:
            OperatingError: FILE-01 if it is unreadable; OVERLAP-01 if it is not an n-gram index; DATA-26 if a stored
                index is damaged; LOCATION-nn.
        """
        self.keys: KeyProver
        with ExitStack() as stack:
            self._file = stack.enter_context(open_index_file(path))
            head = read_head(path, self._file, NGRAMS_HEAD)
            try:
                if head is None:
                    whole = IndexSection(path, self._file, 0, self._file.seek(0, os.SEEK_END))
                    fields, end = whole.read_footer(MAGIC, _DOMAIN)
                    self.keys = KeysReader(whole._replace(start=len(MAGIC), size=end - len(MAGIC)))
                else:
                    fields = head.fields
                    self.keys = StoredKeys(path, head.build, head.levels[0])
                self._read_fields(fields)
            except (DecodeError, OperatingError) as error:
                if error.code.startswith("LOCATION-"):
                    raise
                step = "name the file that `attest dataset --overlap` wrote: it ends in .overlap"
                raise OperatingError("OVERLAP-01", f"{path} is not an n-gram index, or is damaged", step) from error
            stack.pop_all()
        self.root, self.kept = self.keys.roots.records, self.keys.roots.distinct
        self.is_blinded = self.keys.roots.keys_root is not None

    def _read_fields(self, r: ArrayReader) -> None:
        self.epoch, self.one_in = r.bytes("epoch", exactly=32), r.uint("one in")
        self.records_root = r.bytes("records root", exactly=32)
        about = [r.uint(name) for name in ("reading", "records", "without text")] if r.left else [2, 0, 0]
        self.reading, self.records, self.without_text = about
        r.end()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def prove(self, number: int, blinding: Blinding | None) -> Inclusion | Exclusion:
        """Prove that an n-gram hash is or is not in the index. ``blinding`` comes from ``blind_index``.

        Raises:
            OperatingError: DATA-26 if the index is damaged; DATA-30 if it was built with another secret.
        """
        from glasslog.detection.overlap.challenge_file_formats import (
            sequence_digest,  # lazy: attesting does not need it
        )

        return self.keys.prove(sequence_digest(number, self.epoch), blinding)
