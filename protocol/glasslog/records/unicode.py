"""Unicode 14 on any Python, for normal forms and word splitting (specs/datasets.md, D15; specs/overlap.md, H1).

Unicode never changes how an assigned character is normalised or case-folded. So a later version behaves like version 14
once the characters assigned since then are treated as unassigned.
"""

from __future__ import annotations

import json
import re
from bisect import bisect_right
from functools import cache
from importlib.resources import files
from itertools import accumulate
from unicodedata import normalize, unidata_version

PINNED_READING = 3  # earlier reading versions follow the Unicode version of the interpreter
_IS_NATIVE = unidata_version == "14.0.0"
_BMP_END = 0x10000
# Unassigned ranges in the ideograph planes. The table omits them and the emoji blocks, where nothing composes.
_IDEOGRAPH_EDGES = (0x2A6E0, 0x2A700, 0x2B739, 0x2B740, 0x2B81E, 0x2B820, 0x2CEA2, 0x2CEB0, 0x2EBE1, 0x2F800, 0x3134B,
                    0x40000)  # fmt: skip


def is_newer(code: int) -> bool:
    """Whether a code point is unassigned in Unicode 14, and outside the blocks of emoji and ideographs."""
    return bisect_right(_read_edges(), code) % 2 == 1


def compose(text: str) -> str:
    """Return a text in NFC as Unicode 14 defines it: a later character stays as and where it is."""
    if _IS_NATIVE:
        return normalize("NFC", text)
    parts, start = list[str](), 0
    for found in _compile_candidates().finditer(text):
        if is_newer(ord(found[0])):
            parts += normalize("NFC", text[start : found.start()]), found[0]
            start = found.end()
    return "".join([*parts, normalize("NFC", text[start:])])


def mask_newer(text: str) -> str:
    """Return a text in which no character added after Unicode 14 can be part of a word."""
    return text if _IS_NATIVE else _compile_candidates().sub(_mask, text)


def _mask(found: re.Match[str]) -> str:
    code = ord(found[0])
    return "\ufffd" if is_newer(code) or bisect_right(_IDEOGRAPH_EDGES, code) % 2 else found[0]


@cache
def _read_edges() -> list[int]:
    """Return where the unassigned ranges begin and end; the file has the steps from one edge to the next."""
    return list(accumulate(json.loads((files("glasslog.records") / "unicode-14.json").read_bytes())))


@cache
def _compile_candidates() -> re.Pattern[str]:
    """Match what may be unassigned. ``re`` tests ranges beyond the BMP one by one, so all of those count as one."""
    edges = _read_edges()
    ranges = [(start, end) for start, end in zip(edges[::2], edges[1::2], strict=True) if start < _BMP_END]
    return re.compile(f"[{''.join(f'{chr(start)}-{chr(end - 1)}' for start, end in ranges)}\U00010000-\U0010ffff]")
