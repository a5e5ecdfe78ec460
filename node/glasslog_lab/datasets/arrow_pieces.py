from __future__ import annotations

import importlib
from bisect import bisect_right
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import accumulate

from glasslog_host.errors import OperatingError, lacks_package
from glasslog_host.text_files import quote
from glasslog_lab.datasets.arrow_rows import ArrowObject, Rows
from glasslog_lab.datasets.native_rows import complete_rows, want_rows
from glasslog_lab.datasets.options import ReadOptions
from glasslog_lab.datasets.pieces import Keyed, Keying, join_keyed, key_records
from glasslog_lab.datasets.record import Record
from glasslog_lab.datasets.signatures import tell_content, tell_page

_FAILURES = (
    OSError,
    ValueError,
    TypeError,
    ArithmeticError,
    RecursionError,
    MemoryError,
)  # in addition to pyarrow's own
_LEFT_ONE_IN = 8  # if the extension leaves more than 1 row in 8, Python is faster on the whole chunk


def import_arrow(name: str, module: str) -> tuple[ArrowObject, ArrowObject]:
    """Import pyarrow and one of its modules; raises OperatingError EXTRA-01."""
    try:
        return importlib.import_module("pyarrow"), importlib.import_module(module)
    except ImportError as error:
        raise lacks_package(name, "pyarrow") from error


@dataclass(frozen=True, slots=True)
class ColumnsFile:
    """A Parquet or Arrow file: ``what`` is the format's name, ``head`` the file's first bytes."""

    name: str
    what: str
    head: bytes
    options: ReadOptions

    @contextmanager
    def refusing(self, arrow: ArrowObject) -> Generator[None]:
        """Convert pyarrow's exceptions on untrusted bytes into DATA-23, naming the file's actual format if known."""
        name, what = quote(self.name), self.what
        try:
            yield
        except (arrow.ArrowException, *_FAILURES) as error:
            fact = " ".join(str(error).split())[:200] or type(error).__name__
            if "decrypt" in fact or "encrypted" in fact:
                step = "decrypt it with its keys and attest the result"
                raise OperatingError("DATA-23", f"{name} is encrypted: {fact}", step) from error
            found = tell_page(self.name, self.head) or tell_content("", self.head)
            if found is not None and what not in found.what:
                raise OperatingError("DATA-23", f"{name} is not {what} but {found.what}", found.step) from error
            raise OperatingError("DATA-23", f"{name} cannot be read as {what}: {fact}") from error


@dataclass(frozen=True, slots=True)
class Batches:
    """A chunk of one or more Arrow record batches. Errors are reported batch by batch."""

    file: ColumnsFile
    rows: Rows
    batches: Sequence[ArrowObject]

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records; raises as ``Rows.read``, and DATA-23 for a value that pyarrow cannot convert."""
        batches = self.batches if limit is None else [batch.slice(0, limit) for batch in self.batches[:limit]]
        return [record for batch in batches for record in self._read(batch)][:limit]

    def keys(self, keying: Keying) -> Keyed:
        """Return the records' keys."""
        with suppress(OperatingError):  # from a row read out of order: an earlier row's error may come first
            if (digests := self._key_natively(keying)) is not None:
                return digests
        return join_keyed([key_records(self.file.name, self._read(batch), keying) for batch in self.batches])

    def _key_natively(self, keying: Keying) -> Keyed | None:
        rows, field = self.rows, self.file.options.field
        request = want_rows(keying, rows.list_members(), rows.list_members(meant=True), field)
        if request is None or not rows.is_plain(self.batches[0]):
            return None
        from glasslog_kernel.arrow import key_batches

        starts = [0, *accumulate(batch.num_rows for batch in self.batches)]
        native = key_batches(self.batches, request)
        if native is None or len(native.left) * _LEFT_ONE_IN > starts[-1]:
            return None

        def read(number: int) -> Record:
            place = bisect_right(starts, number) - 1
            return self._read(self.batches[place].slice(number - starts[place], 1))[0]

        return complete_rows(self.file.name, native, keying, read)

    def _read(self, batch: ArrowObject) -> list[Record]:
        with self.file.refusing(self.rows.arrow):
            return self.rows.read(batch)

    def __reduce__(self) -> tuple[Callable[[ColumnsFile, bytes, bytes], Batches], tuple[ColumnsFile, bytes, bytes]]:
        """Pickle as an Arrow stream, because pyarrow's own pickle of a slice includes the whole parent array."""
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
