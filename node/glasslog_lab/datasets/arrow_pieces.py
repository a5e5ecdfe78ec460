"""Pieces of a Parquet or Arrow file: columns as pyarrow has expanded them, which are not yet records."""

from __future__ import annotations

import importlib
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from glasslog_host.errors import OperatingError, lacks_package
from glasslog_host.texts import quote
from glasslog_lab.datasets.arrow_rows import ArrowObject, Rows
from glasslog_lab.datasets.options import ReadOptions
from glasslog_lab.datasets.pieces import Keyed, Keying, join_keyed, key_records
from glasslog_lab.datasets.record import Record
from glasslog_lab.datasets.signatures import tell_content, tell_page

_FAILURES = (OSError, ValueError, TypeError, ArithmeticError, RecursionError, MemoryError)  # beside the library's own


def import_arrow(name: str, module: str) -> tuple[ArrowObject, ArrowObject]:
    """Return pyarrow and one of its modules, neither of which has types; raises OperatingError EXTRA-01."""
    try:
        importlib.import_module("pyarrow.compute")
        return importlib.import_module("pyarrow"), importlib.import_module(module)
    except ImportError as error:
        raise lacks_package(name, "pyarrow") from error


@dataclass(frozen=True, slots=True)
class ColumnsFile:
    """A file that begins with ``head`` and is read as ``what``: Parquet or Arrow."""

    name: str
    what: str
    head: bytes
    options: ReadOptions

    @contextmanager
    def refusing(self, arrow: ArrowObject) -> Generator[None]:
        """Turn whatever pyarrow makes of a stranger's bytes into a refusal that says what the file is instead."""
        name, what = quote(self.name), self.what
        try:
            yield
        except (arrow.ArrowException, *_FAILURES) as error:
            fact = " ".join(str(error).split())[:200] or type(error).__name__
            if "decrypt" in fact or "encrypted" in fact:
                step = "decrypt it with its keys and attest what comes out"
                raise OperatingError("DATA-23", f"{name} is encrypted: {fact}", step) from error
            found = tell_page(self.name, self.head) or tell_content("", self.head)
            if found is not None and what not in found.what:
                raise OperatingError("DATA-23", f"{name} is no {what} but {found.what}", found.step) from error
            raise OperatingError("DATA-23", f"{name} cannot be read as {what}: {fact}") from error


@dataclass(frozen=True, slots=True)
class Batches:
    """Some batches of a file's rows, at least one. Faults are told batch by batch."""

    file: ColumnsFile
    rows: Rows
    batches: Sequence[ArrowObject]

    def records(self) -> list[Record]:
        """Return its records; raises as ``Rows.read``, and DATA-23 for what pyarrow cannot make a value of."""
        return [record for batch in self.batches for record in self._read(batch)]

    def keys(self, keying: Keying) -> Keyed:
        """Return their keys."""
        return join_keyed([key_records(self.file.name, self._read(batch), keying) for batch in self.batches])

    def _read(self, batch: ArrowObject) -> list[Record]:
        with self.file.refusing(self.rows.arrow):
            return self.rows.read(batch)

    def __reduce__(self) -> tuple[Callable[[ColumnsFile, bytes, bytes], Batches], tuple[ColumnsFile, bytes, bytes]]:
        """Travel as a stream of Arrow: pyarrow's own pickle of a slice has all that it was cut from."""
        arrow = self.rows.arrow
        sink = arrow.BufferOutputStream()
        with arrow.ipc.new_stream(sink, self.batches[0].schema) as writer:
            for batch in self.batches:
                writer.write_batch(batch)
        return _unpack, (self.file, self.rows.schema.serialize().to_pybytes(), sink.getvalue().to_pybytes())


def _unpack(file: ColumnsFile, schema: bytes, stream: bytes) -> Batches:
    arrow, library = import_arrow(file.name, "pyarrow.ipc")
    rows = Rows(file.name, arrow, library.read_schema(arrow.py_buffer(schema)), file.options)
    return Batches(file, rows, list(library.open_stream(stream)))
