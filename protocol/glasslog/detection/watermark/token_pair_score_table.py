"""The score table: a file with one integer per token pair, measured on a suspect model without the key.

The file has one of ``TABLE_HEADS``, a line of JSON, and sorted 12-byte big-endian entries: previous token (uint32),
candidate token (uint32), score (int32). Only ratios of scores matter, so integers lose nothing and every machine
computes the same sum. Entries for the test texts may follow, so that a verifier can check them for the watermark.
"""

from __future__ import annotations

import json
import struct
from array import array
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import chain, compress, islice, pairwise, starmap
from math import isfinite
from operator import lt, ne
from typing import Any, cast

from glasslog.errors import DecodeError

TABLE_HEAD = b"glasslog coins table v1\n"
# A table that depends on the owner's probabilities. A reader that cannot check those must not test it (B23).
TABLE_HEAD_V2 = b"glasslog coins table v2\n"
TABLE_HEADS = (TABLE_HEAD, TABLE_HEAD_V2)  # of equal length
TABLE_BYTES_MAX = 1 << 30
TOKENS_MAX = 1 << 22  # vocabulary size; the largest in use are about 250,000
G_VALUES_MAX = 1 << 36  # g-values that testing a table may need: 262,144 tokens squared
LARGEST = 1 << 30  # scores are scaled so that the largest has this magnitude
_LINE_BYTES_MAX = 65_536
_SMALLEST = 1e-290  # below this, the scale factor would overflow
_ENTRY = struct.Struct(">IIi")
_PAIR = struct.Struct(">Q4x")  # the token pair as one number, the sort key
_IS_LITTLE = array("H", b"\x01\x00")[0] == 1


@dataclass(frozen=True, slots=True)
class Table:
    """A suspect model's scores by token pair, with ``layers`` g-values per pair and the test texts' scores.

    For labels and records, the previous token is the input's index and the candidate is 0. ``about`` has the fields
    ``plan`` (its predicate or attestation ID), ``suspect`` and ``reference`` (digests by algorithm), ``access``
    (weights, logits or text) and ``places`` (the number of token positions measured).
    """

    about: Mapping[str, Any]
    layers: int
    packed: bytes
    texts: bytes = b""

    def entries(self) -> Iterator[tuple[int, int, int]]:
        """Yield previous token, candidate token and score for each pair, in order."""
        return _ENTRY.iter_unpack(self.packed)

    def __len__(self) -> int:
        """Return the number of token pairs."""
        return len(self.packed) // _ENTRY.size

    def of_texts(self) -> Table:
        """Return the scores of the test texts as a separate table."""
        return Table(self.about, self.layers, self.texts)

    def encode(self) -> bytes:
        """Serialize the table."""
        more = {"texts": len(self.texts) // _ENTRY.size} if self.texts else {}
        line = json.dumps({**self.about, "layers": self.layers, **more}, sort_keys=True, separators=(",", ":"))
        head = TABLE_HEAD_V2 if has_probabilities(self) else TABLE_HEAD
        return head + line.encode() + b"\n" + self.packed + self.texts

    @classmethod
    def decode(cls, data: bytes) -> Table:
        """Parse a score table.

        Raises:
            DecodeError: COINS-09 if it is malformed, or its entries are unsorted or repeated.
        """
        if not data.startswith(TABLE_HEADS):
            raise DecodeError("COINS-09", "the file is not a score table")
        ends = data.find(b"\n", len(TABLE_HEAD), len(TABLE_HEAD) + _LINE_BYTES_MAX)
        about = _read_line(data[len(TABLE_HEAD) : ends]) if ends > 0 else {}
        layers, texts = about.pop("layers", None), about.pop("texts", 0)
        entries, rest = divmod(len(data) - ends - 1, _ENTRY.size)
        if type(layers) is not int or not 1 <= layers <= 8 or type(texts) is not int or not 0 <= texts <= entries:
            raise DecodeError("COINS-09", "the score table has a damaged header")
        if rest:
            raise DecodeError("COINS-09", "the score table is damaged or truncated")
        middle = len(data) - texts * _ENTRY.size
        table = cls(about, layers, data[ends + 1 : middle], data[middle:])
        _check_entries(table.packed)
        _check_entries(table.texts)
        return table


def make_table(
    about: Mapping[str, Any],
    layers: int,
    measured: Iterable[tuple[int, int, float]],
    texts: Iterable[tuple[int, int, float]] = (),
) -> Table:
    """Build a table from one score per distinct token pair. Scores that round to 0 are dropped.

    Raises:
        DecodeError: COINS-09 if a score is not finite.
    """
    return Table(about, layers, _pack(measured), _pack(texts))


def has_probabilities(table: Table) -> bool:
    """Return whether the plan that was used for measuring has the owner's probabilities."""
    plan = table.about.get("plan")
    return isinstance(plan, dict) and "probabilities" in plan


def read_columns(packed: bytes) -> tuple[array[int], array[int], array[int]]:
    """Unpack entries into arrays of previous tokens, candidate tokens and scores."""
    tokens, values = array("I", packed), array("i", packed)
    if _IS_LITTLE:
        tokens.byteswap()
        values.byteswap()
    return tokens[::3], tokens[1::3], values[2::3]


def _read_line(line: bytes) -> dict[str, Any]:
    """Parse a JSON object, or return an empty dictionary for anything else."""
    try:
        about: Any = json.loads(line)
    except ValueError, RecursionError:
        return {}
    return cast("dict[str, Any]", about) if isinstance(about, dict) else {}


def _pack(measured: Iterable[tuple[int, int, float]]) -> bytes:
    values = sorted(measured)
    most = max((abs(value) for *_, value in values), default=0.0)
    if not all(isfinite(value) for *_, value in values):
        raise DecodeError("COINS-09", "a measured score is not a finite number")
    scale = LARGEST / most if most > _SMALLEST else 0.0
    scaled = ((previous, token, round(value * scale)) for previous, token, value in values)
    return b"".join([_ENTRY.pack(*entry) for entry in scaled if entry[2]])


def _check_entries(packed: bytes) -> None:
    """Check that entries are sorted, distinct, nonzero and cheap enough to test (specs/protocol/watermark.md, B10)."""
    if not all(starmap(lt, pairwise(_PAIR.iter_unpack(packed)))):
        raise DecodeError("COINS-09", "the score table has a repeated or unsorted token pair")
    previous_tokens, tokens, values = read_columns(packed)
    if 0 in values:
        raise DecodeError("COINS-09", "the score table has a token pair with a score of 0")
    if max(tokens, default=0) >= TOKENS_MAX:
        raise DecodeError("COINS-09", f"the score table has a token ID above {TOKENS_MAX - 1:,}")
    is_last = map(
        ne, previous_tokens, chain(islice(previous_tokens, 1, None), [None]), strict=False
    )  # a row's last candidate sets its length
    g_values = sum(token + 1 for token in compress(tokens, is_last))
    if g_values > G_VALUES_MAX:
        raise DecodeError("COINS-09", f"the score table needs {g_values:,} g-values, but the limit is {G_VALUES_MAX:,}")
