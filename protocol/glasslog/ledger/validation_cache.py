"""Validate a block's entries quickly by matching them against cached bit patterns (specs/protocol/log.md, L6).

An author's entries mostly differ in values, not in structure. A *shape* is learnt from an entry that passed the full
check, ``entry.check_entry``. It describes a set of byte strings of one length that all pass that check:

- structural bytes (heads, keys, ``_type``, ``predicateType``, texts in digests, simple values) must match exactly;
- digests, commitments and ASCII text bytes may vary; other text bytes must match, so that the text stays UTF-8;
- an integer keeps its length, and stays large enough to need that length;
- a float keeps its length, and stays finite and in its shortest form.

Matching treats the entry as one big integer. Exact bits: ``entry & mask == pattern``. Ranges: adding a constant to a
bit field does or does not carry into the bit above it, as ``carries`` and ``carry_pattern`` require.

The cache affects speed and never the result, which the tests check byte by byte. Shapes are cached per version of the
rules, because versions accept different entries.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from glasslog.encoding import codec
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import LeafKind, check_entry, entry_prefix, leaf_kind
from glasslog.rule_versions import FIRST, Rules

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    _Check: TypeAlias = Callable[[bytes, str, int, Rules], Iterable[int] | None]

SHAPES_MAX = 512  # in each of two generations
SHAPE_BYTES_MAX = 2_048  # larger entries are few to a block, and their shapes would be large
SHAPES_PER_LENGTH_MAX = 16
# Learning costs several full checks; an author who varies the form of every entry must not multiply the work.
LEARNT_PER_CALL_MAX = 64
_ENTRIES_PER_LEARNT = 32
_LEARNT_WORK_MAX = 1_000  # of an entry's check in ``scan_entries``, because learning cannot be suspended
_LEARNING_FACTOR = 10  # the work of learning, as a multiple of the work of that check
_FREE_MATCHES = 4  # this many comparisons cost no more than hashing the entry

_NUMBER_WIDTHS = (24, 1 << 8, 1 << 16, 1 << 32, 1 << 64)  # where the number in the prefix grows


class Shape(NamedTuple):
    """The bit masks that match the bytes after an entry's prefix."""

    mask: int
    pattern: int
    range_mask: int
    addend: int
    carries: int
    carry_pattern: int


class _PrefixedShape(NamedTuple):
    """A bit pattern with an author's prefix: entry ``seq`` must match ``pattern + seq * unit`` under ``mask``."""

    mask: int
    pattern: int
    unit: int
    range_mask: int
    addend: int
    carries: int
    carry_pattern: int


_Key: TypeAlias = tuple[int, LeafKind, int]  # version of the rules, kind, length without the prefix


class ShapeCache:
    """A bounded, two-generation cache of valid entries' bit patterns (shapes); a hit moves to the young generation."""

    def __init__(self) -> None:
        self._young: dict[_Key, tuple[Shape, ...]] = {}
        self._old: dict[_Key, tuple[Shape, ...]] = {}
        self._count = 0

    def check_entries(self, entries: Sequence[bytes], author: str, first: int, rules: Rules = FIRST) -> None:
        """Check that ``entries`` are valid entries of ``author`` by these rules, numbered from ``first`` on.

        Raises:
            DecodeError: as ``entry.check_entry``, with the number of the entry.
        """
        for _ in self.scan_entries(entries, author, first, rules, check_entry):
            pass

    def scan_entries(
        self, entries: Sequence[bytes], author: str, first: int, rules: Rules, check: _Check
    ) -> Iterator[int]:
        """Do ``check_entries`` as the iterator is consumed, and yield the work for entries that miss the cache.

        ``check`` validates those entries. It is ``check_entry``, or ``scan_entry``, which yields within an entry.
        """
        start, last = 0, first + len(entries)
        for bound in _NUMBER_WIDTHS:
            stop = min(bound, last) - first
            if stop > start:
                run = entries[start:stop] if stop - start < len(entries) else entries
                yield from self._check_run(run, author, first + start, rules, check)
                start = stop

    def _check_run(
        self, entries: Sequence[bytes], author: str, first: int, rules: Rules, check: _Check
    ) -> Iterator[int]:
        """Validate entries whose sequence numbers all have the same encoded length."""
        placed: dict[int, tuple[_PrefixedShape, ...]] = {}
        learn = min(LEARNT_PER_CALL_MAX, 1 + len(entries) // _ENTRIES_PER_LEARNT)
        length = -1  # the entry length of the last matched shape, which the locals below hold
        mask = expected = unit = range_mask = addend = carries = carry_pattern = 0
        from_bytes = int.from_bytes
        for seq, entry in enumerate(entries, first):
            expected += unit
            if len(entry) > SHAPE_BYTES_MAX:
                yield from _check_in_full(entry, author, seq, rules, check)
                continue
            value = from_bytes(entry, "big")
            if (
                len(entry) == length
                and value & mask == expected
                and (not carries or (value & range_mask) + addend & carries == carry_pattern)
            ):
                continue
            known = placed.get(len(entry), ())
            current = next((shape for shape in known if _matches(shape, value, seq)), None)
            if len(known) > _FREE_MATCHES:
                yield len(known) * (1 + len(entry) // 256)
            if current is None:
                kind, prefix = _begin(entry, author, seq)
                key = None if kind is None else (rules.version, kind, len(entry) - len(prefix))
                current = self._find(key, prefix, value, seq)
                yield (1 + len(self._list(key))) * (8 + len(entry) // 64)
                if current is None:
                    work = 0
                    for step in _check_in_full(entry, author, seq, rules, check):
                        work += step
                        yield step
                    if key is None or learn == 0 or work > _LEARNT_WORK_MAX:
                        continue
                    learn -= 1
                    current = self._learn(key, prefix, entry, seq)
                    yield _LEARNING_FACTOR * work
                placed[len(entry)] = (current, *known[: SHAPES_PER_LENGTH_MAX - 1])
            length = len(entry)
            mask, pattern, unit, range_mask, addend, carries, carry_pattern = current
            expected = pattern + seq * unit

    def _list(self, key: _Key | None) -> tuple[Shape, ...]:
        return () if key is None else self._young.get(key) or self._old.get(key) or ()

    def _find(self, key: _Key | None, prefix: bytes, value: int, seq: int) -> _PrefixedShape | None:
        """Return a cached bit pattern that matches the entry, combined with the author's prefix."""
        if key is None:
            return None
        length = len(prefix) + key[2]
        for shape in self._list(key):
            placed = _place(shape, prefix, length, seq)
            if _matches(placed, value, seq):
                if key not in self._young:
                    self._remember(key, shape)
                return placed
        return None

    def _learn(self, key: _Key, prefix: bytes, entry: bytes, seq: int) -> _PrefixedShape:
        """Cache the bit pattern of an entry that has passed full validation."""
        shape = learn_shape(key[1], entry[len(prefix) :])
        self._remember(key, shape)
        return _place(shape, prefix, len(entry), seq)

    def _remember(self, key: _Key, shape: Shape) -> None:
        if self._count >= SHAPES_MAX:
            self._old, self._young, self._count = self._young, {}, 0
        known = self._young.get(key, ())
        if shape not in known:
            self._young[key] = (shape, *known[: SHAPES_PER_LENGTH_MAX - 1])
            self._count += 1


SHAPES = ShapeCache()  # shared by the whole process, since it never changes a result


def _check_in_full(entry: bytes, author: str, seq: int, rules: Rules, check: _Check) -> Iterator[int]:
    try:
        yield from check(entry, author, seq, rules) or ()
    except ProtocolError as error:
        raise type(error)(error.code, f"entry {seq} of {author}: {error.fact}") from error


def _begin(entry: bytes, author: str, seq: int) -> tuple[LeafKind | None, bytes]:
    """Return the entry's kind and required prefix; the kind is None if the leaf is not an entry."""
    try:
        kind = leaf_kind(entry)
    except ProtocolError:
        return None, b""
    if kind is LeafKind.SIGNED:
        return kind, b""
    if kind not in (LeafKind.STATEMENT, LeafKind.SEALED):
        return None, b""
    return kind, entry_prefix(kind, author, seq)


def _place(shape: Shape, prefix: bytes, length: int, seq: int) -> _PrefixedShape:
    """Combine ``shape`` with ``prefix``, which ends in number ``seq``, for entries of ``length`` bytes."""
    bits = 8 * (length - len(prefix))
    mask = shape.mask | ((1 << 8 * len(prefix)) - 1) << bits
    unit = 1 << bits if prefix else 0
    pattern = shape.pattern | int.from_bytes(prefix, "big") << bits
    return _PrefixedShape(mask, pattern - seq * unit, unit, *shape[2:])


def _matches(shape: _PrefixedShape, value: int, seq: int) -> bool:
    in_ranges = (value & shape.range_mask) + shape.addend & shape.carries == shape.carry_pattern
    return in_ranges and value & shape.mask == shape.pattern + seq * shape.unit


@dataclass(slots=True)
class _ShapeBuilder:
    """A builder of an entry's bit pattern. All bytes must match at first; variable fields then become wildcards."""

    data: bytes
    mask: bytearray
    range_mask: int = 0
    addend: int = 0
    carries: int = 0
    carry_pattern: int = 0

    def free(self, start: int, end: int) -> None:
        """Make the bytes in ``[start, end)`` wildcards."""
        self.mask[start:end] = bytes(end - start)

    def free_ascii(self, start: int, end: int) -> None:
        """Let every ASCII byte in ``[start, end)`` be any ASCII byte."""
        self.mask[start:end] = bytes([0x80 if byte < 0x80 else 0xFF for byte in self.data[start:end]])

    def free_range(self, end: int, low: int, width: int, *, least: int = 0, most: int | None = None) -> None:
        """Let a field take any value of a range: ``width`` bits from bit ``low`` of the bytes that end at ``end``.

        The range has one bound: ``least``, or ``most``. The bit above the field serves for the carry, so no two
        fields, with the bit above each, may overlap.
        """
        shift = 8 * (len(self.data) - end) + low
        for bit in range(low, low + width):
            self.mask[end - 1 - bit // 8] &= ~(1 << bit % 8)
        self.range_mask |= ((1 << width) - 1) << shift
        self.carries |= 1 << width + shift
        if most is None:
            self.addend += ((1 << width) - least) << shift
            self.carry_pattern |= 1 << width + shift
        else:
            self.addend += ((1 << width) - 1 - most) << shift

    def finish(self) -> Shape:
        mask = int.from_bytes(self.mask, "big")
        pattern = int.from_bytes(self.data, "big") & mask
        return Shape(mask, pattern, self.range_mask, self.addend, self.carries, self.carry_pattern)


def learn_shape(kind: LeafKind, rest: bytes) -> Shape:
    """Return the shape of a valid entry; ``rest`` is what follows the prefix, all of it for a signed statement."""
    form = _ShapeBuilder(rest, bytearray(b"\xff" * len(rest)))
    if kind is LeafKind.STATEMENT:
        _learn_map(form, 0, exact=("_type", "predicateType"), in_digest=False)
    elif kind is LeafKind.SEALED:
        form.free(2, len(rest))
    else:
        _learn_signed(form)
    return form.finish()


def _learn_signed(form: _ShapeBuilder) -> None:
    """Make the payload and signature wildcards. The protected header must match, because ``cose`` validates it."""
    _, unprotected = codec.read_item(form.data, 2)
    at = unprotected + 1
    while at < len(form.data):
        value, end = codec.read_item(form.data, at)
        if isinstance(value, bytes):
            form.free(end - len(value), end)
        at = end


def _learn_item(form: _ShapeBuilder, at: int, *, in_digest: bool, is_digest: bool) -> int:
    """Make the variable parts of the CBOR item at ``at`` wildcards, and return the item's end offset.

    ``in_digest``: the item is a value in a digest map. ``is_digest``: the item, if it is a map, is a digest map.
    """
    major, argument, after = codec.read_head(form.data, at)
    if major <= 1:
        _free_integer(form, at, after, negative=major == 1)
    elif major == 2:
        after += argument
        form.free(after - argument, after)
    elif major == 3:
        after += argument
        if not in_digest:  # there, text must not turn into hexadecimal
            form.free_ascii(after - argument, after)
    elif major == 4:
        for _ in range(argument):
            after = _learn_item(form, after, in_digest=False, is_digest=False)
    elif major == 5:
        after = _learn_map(form, at, exact=(), in_digest=is_digest)
    elif after > at + 1:
        _free_float(form, after, after - at - 1)
    return after


def _learn_map(form: _ShapeBuilder, at: int, *, exact: tuple[str, ...], in_digest: bool) -> int:
    _, count, after = codec.read_head(form.data, at)
    for _ in range(count):
        key, after = codec.read_item(form.data, after)
        if key in exact:
            _, after = codec.read_item(form.data, after)
        else:
            after = _learn_item(form, after, in_digest=in_digest, is_digest=key == "digest")
    return after


def _free_integer(form: _ShapeBuilder, at: int, end: int, *, negative: bool) -> None:
    size = end - at - 1
    if size == 0:
        form.free_range(end, 0, 5, most=23)
    elif size == 8 and negative:  # the codec's least integer is -2**63: the highest bit stays exact
        form.free_range(end, 0, 63, least=1 << 32)
    else:
        form.free_range(end, 0, 8 * size, least=24 if size == 1 else 1 << 4 * size)


_FLOAT_FIELDS = {  # bytes: (bits of mantissa that a shorter form lacks, all bits of mantissa, bits of exponent)
    2: (0, 10, 5),
    4: (13, 23, 8),
    8: (29, 52, 11),
}


def _free_float(form: _ShapeBuilder, end: int, size: int) -> None:
    lacking, mantissa, exponent = _FLOAT_FIELDS[size]
    bits = int.from_bytes(form.data[end - size : end], "big")
    if lacking and not bits & ((1 << lacking) - 1):
        return  # only its exponent keeps it from a shorter form, which is too rare to need a range
    form.free(end - size, end)
    if lacking:
        form.free_range(end, 0, lacking, least=1)
    form.free_range(end, mantissa, exponent, most=(1 << exponent) - 2)
