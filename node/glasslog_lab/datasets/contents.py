"""Records that are whole small files, or samples of such: a piece holds their bytes as they are (D2, D3)."""

from __future__ import annotations

from dataclasses import dataclass

from glasslog_lab.datasets.kernel import has_kernel
from glasslog_lab.datasets.pieces import Keyed, Keying, insert_keyed, key_records
from glasslog_lab.datasets.record import TEXT_BYTES_MAX, Record, read_bytes, read_sample
from glasslog_lab.datasets.shapes import SHAPES_MAX, SeenShapes

CONTENT_BYTES_MAX = TEXT_BYTES_MAX  # of one file: up to here no content is a fault


@dataclass(frozen=True, slots=True)
class Files:
    """A piece that is files, each a record, of the archive or folder ``name``. ``texts`` as in ``ReadOptions``."""

    name: str
    contents: list[bytes]
    texts: bool

    def records(self, limit: int | None = None) -> list[Record]:
        """Return its records."""
        return [self.record(at) for at in range(len(self.contents))[:limit]]

    def keys(self, keying: Keying) -> Keyed:
        """Return their keys."""
        return _key(self, self.contents, None, keying)

    def record(self, at: int) -> Record:
        """Return one of them."""
        return read_bytes((self.contents[at],), texts=self.texts)


@dataclass(frozen=True, slots=True)
class Samples:
    """A piece that is samples of the archive ``name``: of each its files, by the names of their parts."""

    name: str
    samples: list[dict[str, bytes]]
    texts: bool

    def records(self, limit: int | None = None) -> list[Record]:
        """Return its records."""
        return [self.record(at) for at in range(len(self.samples))[:limit]]

    def keys(self, keying: Keying) -> Keyed:
        """Return their keys; raises as ``key_records``."""
        return _key(self, [data for sample in self.samples for data in sample.values()], self.samples, keying)

    def record(self, at: int) -> Record:
        """Return one of them."""
        return read_sample({part: read_bytes((data,), texts=self.texts) for part, data in self.samples[at].items()})


def _key(piece: Files | Samples, contents: list[bytes], parts: list[dict[str, bytes]] | None, keying: Keying) -> Keyed:
    """Return the keys of a piece: by the kernel where it is, but for the records that it leaves."""
    if keying.sequences is not None or not has_kernel():
        return key_records(piece.name, piece.records(), keying)
    from glasslog_kernel.contents import key_contents

    secret = b"" if keying.blinding is None else keying.blinding.secret
    fields = keying.normal_fields if keying.normal else None
    made = key_contents(contents, parts, secret, fields, SHAPES_MAX + 1, keying.unassigned)
    left, shapes = key_records(piece.name, [piece.record(at) for at in made.left], keying), SeenShapes()
    shapes.add(piece.record(at) for at in made.unlike)
    places = [at - before for before, at in enumerate(made.left)]
    return insert_keyed(Keyed(made.exact, made.normal, shapes), places, left)
