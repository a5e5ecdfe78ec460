"""Pack the options and unpack the results of digesting table rows, for CSV and Arrow alike (D3, D15)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from glasslog_kernel.boundary import Bytes, pack, unpack_numbers
from glasslog_kernel.text_normalization import describe_unicode

type Source = int | str | None  # a column index, or a constant that all rows have
type Form = Mapping[str, Source] | Source  # an object with its fields in canonical order, or a single value


class Wanted(NamedTuple):
    """Row hashing options: the fields of the exact and normalised record, and the blinding ``secret``, if any."""

    secret: bytes
    normal: bool
    texts: bool
    record: Form
    meaning: Form
    unassigned: Callable[[int], bool] | None = None  # as ``describe_unicode`` takes it

    def list_arguments(self) -> list[Bytes | int]:
        """Return the options as arguments for ``Rows::read``."""
        unicode = describe_unicode(self.unassigned) if self.normal else b""
        return [self.secret, unicode, self.texts, *_pack_form(self.record), *_pack_form(self.meaning)]


class KeyedRows(NamedTuple):
    """The record keys (hashes) of table rows, except those ``left`` for the Python fallback.

    ``left`` maps each such row to the number of keys before it. ``examples`` has one row of each distinct structure.
    ``texts`` are packed, if requested.
    """

    exact: bytes
    normal: bytes
    examples: list[int]
    left: dict[int, int]
    texts: bytes
    without_text: int


def read_answer(parts: list[bytes]) -> KeyedRows:
    """Unpack the result of ``Rows::finish``."""
    exact, normal, examples, left, texts, without_text = parts
    pairs = unpack_numbers(left)
    places = dict(zip(pairs[::2], pairs[1::2], strict=True))
    return KeyedRows(exact, normal, unpack_numbers(examples), places, texts, unpack_numbers(without_text)[0])


def _pack_form(form: Form) -> tuple[bytes, bytes]:
    if isinstance(form, Mapping):
        return pack(name.encode() for name in form), pack(map(_pack_source, form.values()))
    return b"", pack([_pack_source(form)])


def _pack_source(source: Source) -> bytes:
    if isinstance(source, int):
        return b"c" + source.to_bytes(4, "little")
    return b"" if source is None else b"t" + source.encode()
