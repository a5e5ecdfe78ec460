from __future__ import annotations

from dataclasses import dataclass

from glasslog_lab.datasets.kernel import has_kernel
from glasslog_lab.datasets.pieces import Keyed, Keying, insert_keyed, key_records
from glasslog_lab.datasets.record import TEXT_BYTES_MAX, Record, read_bytes, read_sample
from glasslog_lab.datasets.shapes import SHAPES_MAX, SeenShapes

CONTENT_BYTES_MAX = TEXT_BYTES_MAX  # per file: up to this size no content causes an error


@dataclass(frozen=True, slots=True)
class Files:
    """A chunk of whole files from the archive or folder ``name``, one record each; ``texts`` as in ``ReadOptions``."""

    name: str
    contents: list[bytes]
    texts: bool

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return [self.record(at) for at in range(len(self.contents))[:limit]]

    def keys(self, keying: Keying) -> Keyed:
        """Return the records' keys."""
        return _key(self, self.contents, None, keying)

    def record(self, at: int) -> Record:
        """Return the record at an index."""
        return read_bytes((self.contents[at],), texts=self.texts)


@dataclass(frozen=True, slots=True)
class Samples:
    """A chunk of WebDataset samples from the archive ``name``; each maps part names to file contents."""

    name: str
    samples: list[dict[str, bytes]]
    texts: bool

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return [self.record(at) for at in range(len(self.samples))[:limit]]

    def keys(self, keying: Keying) -> Keyed:
        """Return the records' keys; raises as ``key_records``."""
        return _key(self, [data for sample in self.samples for data in sample.values()], self.samples, keying)

    def record(self, at: int) -> Record:
        """Return the record at an index."""
        return read_sample({part: read_bytes((data,), texts=self.texts) for part, data in self.samples[at].items()})


def _key(piece: Files | Samples, contents: list[bytes], parts: list[dict[str, bytes]] | None, keying: Keying) -> Keyed:
    """Return a chunk's keys, from the native extension if available; Python handles the records that it skips."""
    if keying.sequences is not None or not has_kernel():
        return key_records(piece.name, piece.records(), keying)
    from glasslog_kernel.contents import key_contents

    secret = b"" if keying.blinding is None else keying.blinding.secret
    fields = keying.normal_fields if keying.normal else None
    native = key_contents(contents, parts, secret, fields, SHAPES_MAX + 1, keying.unassigned)
    left, shapes = key_records(piece.name, [piece.record(at) for at in native.left], keying), SeenShapes()
    shapes.add(piece.record(at) for at in native.unlike)
    places = [at - before for before, at in enumerate(native.left)]
    return insert_keyed(Keyed(native.exact, native.normal, shapes), places, left)
