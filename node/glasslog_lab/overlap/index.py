"""The index of a data set's sequences: made in the pass that attests it, asked later (specs/overlap.md, H4).

    magic · the sequences' keys, as ``datasets.keys`` has them · a CBOR array · its length

The array has the epoch, one in, the records root, and since release 0.3.0 the reading version, the number of records
and how many of them gave no text.

Sequences are to this index what records are to a data set: the same tree, the same blinding, the same proofs.
"""

from __future__ import annotations

import hmac
import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from glob import escape
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Self

from glasslog import codec
from glasslog.errors import DecodeError
from glasslog.predicates.values import RECORDS
from glasslog.records import Blinding, Exclusion, Inclusion
from glasslog.records.unicode import PINNED_READING
from glasslog_host.errors import OperatingError
from glasslog_host.files import cannot_read, cannot_write
from glasslog_lab.datasets.facts import Facts
from glasslog_lab.datasets.folding import hash_bucket_keys
from glasslog_lab.datasets.keys import IndexPart, Keys, KeysWriter

if TYPE_CHECKING:
    from glasslog_lab.datasets.resuming import Found

MAGIC = b"glasslog-overlap-index/v1\n"
_DOMAIN = "glasslog/overlap-index/v1"
_SECRET = b"glasslog/overlap-secret/v1\0"
ONE_IN = 1_000
ENOUGH = 1_000  # sequences: with fewer a share is told too roughly


def blind_index(blinding: Blinding | None, epoch: bytes) -> Blinding | None:
    """Return the secret of an index, made from that of its data set: what answers open tells nothing about records."""
    return None if blinding is None else Blinding(hmac.digest(blinding.secret, _SECRET + epoch, "sha256"))


def list_indexes(records: Path) -> list[Path]:
    """Return the indexes of sequences that lie beside an index of records."""
    return sorted(records.parent.glob(f"{escape(records.name)}.overlap*"))


@dataclass(frozen=True, slots=True)
class IndexMade:
    """An index that was written: its root, what it keeps, and what it was made from."""

    path: Path
    root: bytes
    kept: int
    one_in: int
    epoch: bytes
    sequences: int
    without_text: int

    def describe(self) -> Facts:
        """Return what a statement says of it."""
        return {
            "root": {"digest": {RECORDS: self.root.hex()}}, "kept": self.kept, "oneIn": self.one_in,
            "epoch": {"digest": {"sha256": self.epoch.hex()}},
        }  # fmt: skip


class IndexMaker:
    """Writes the index of the sequences that ``measure_dataset`` finds; ``check`` may refuse its records root first."""

    def __init__(
        self, path: Path, epoch: bytes, one_in: int, blinding: Blinding | None, check: Callable[[bytes], object],
        reading: int = PINNED_READING,
    ) -> None:  # fmt: skip
        """Raise OperatingError EXTRA-01 where numpy is not installed."""
        self._path, self._check = path, check
        from glasslog_lab.overlap.texts import SequenceKeying  # not above: slow, and most passes do without

        self.keying = SequenceKeying(epoch, one_in, blind_index(blinding, epoch), reading)
        self.keying.key_records([])
        self.made: IndexMade | None = None

    def take(self, records_root: bytes, keys: BinaryIO, found: Found, writer: KeysWriter) -> None:
        """Write the index of the data set with this root.

        Raises:
            OperatingError: FILE-08 it cannot be written; OVERLAP-07 there is no sequence to write.
        """
        self._check(records_root)
        path, epoch, one_in, blinding = self._path, self.keying.epoch, self.keying.one_in, self.keying.blinding
        if not keys.tell():
            raise _explain_nothing(found, one_in)
        writer = replace(writer, keys_root=hash_bucket_keys(blinding))
        partial = path.with_name(path.name + ".partial")
        try:
            with partial.open("wb") as file:
                file.write(MAGIC)
                roots = writer.write(file, keys, order=False)
                about = self.keying.reading, found.records, found.without_text
                footer = codec.encode([_DOMAIN, epoch, one_in, records_root, *about])
                file.write(footer + len(footer).to_bytes(4, "big"))
                file.flush()
                os.fsync(file.fileno())
            partial.replace(path)
        except OSError as error:
            raise cannot_write(path, error) from error
        finally:
            with suppress(OSError):
                partial.unlink(missing_ok=True)
        self.made = IndexMade(path, roots.records, roots.distinct, one_in, epoch, found.sequences, found.without_text)


def _explain_nothing(found: Found, one_in: int) -> OperatingError:
    if not (sequences := found.sequences):
        fact = "there is no text of eight words in the data set, so nothing of it can be looked for"
        fact += f": {found.without_text} of its {found.records} records gave no text" if found.without_text else ""
        return OperatingError("OVERLAP-07", fact, "leave --overlap out; text in an unusual encoding is saved as UTF-8")
    fact = f"of {sequences} sequences in the data set none is kept, where one in {one_in} is"
    return OperatingError("OVERLAP-07", fact, f"add --one-in {max(1, sequences // (2 * ENOUGH))}")


class OverlapIndex:
    """An index, open for proofs. ``records_root`` is that of the dataset that it was made from.

    ``without_text`` of its ``records`` gave no text; both are 0 where the index does not say.
    """

    def __init__(self, path: Path) -> None:
        """Open an index.

        Raises:
            OperatingError: FILE-01 not readable, OVERLAP-01 no such index.
        """
        try:
            self._file = path.open("rb")
        except OSError as error:
            raise cannot_read(path, error) from error
        try:
            whole = IndexPart(path, self._file, 0, self._file.seek(0, os.SEEK_END))
            r, end = whole.read_footer(MAGIC, _DOMAIN)
            self.epoch, self.one_in = r.bytes("epoch", exactly=32), r.uint("one in")
            self.records_root = r.bytes("records root", exactly=32)
            about = [r.uint(name) for name in ("reading", "records", "without text")] if r.left else [2, 0, 0]
            self.reading, self.records, self.without_text = about
            r.end()
            self._keys = Keys(whole._replace(start=len(MAGIC), size=end - len(MAGIC)))
        except (DecodeError, OperatingError) as error:
            self._file.close()
            step = "name the file that `attest dataset --overlap` wrote: it ends in .overlap"
            raise OperatingError("OVERLAP-01", f"{path} is no index of sequences, or is damaged", step) from error
        self.root, self.kept = self._keys.roots.records, self._keys.roots.distinct
        self.is_blinded = self._keys.roots.keys_root is not None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def prove(self, number: int, blinding: Blinding | None) -> Inclusion | Exclusion:
        """Return the proof that a sequence is in the index, or is not; ``blinding`` is what ``blind_index`` made.

        Raises:
            OperatingError: DATA-26 the index is damaged, DATA-30 it was made with another secret.
        """
        from glasslog.detection.overlap.asking import sequence_digest  # not above: attesting does without

        return self._keys.prove(sequence_digest(number, self.epoch), blinding)
