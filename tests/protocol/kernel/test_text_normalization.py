"""The kernel's normal form of a text is that of Python (D15), by Unicode 14 and by this Python's Unicode."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from functools import partial
from random import Random
from unicodedata import combining, decomposition, normalize

import pytest

from glasslog.records import unicode
from glasslog_artifacts.datasets.canonical_json import write
from glasslog_artifacts.datasets.record_digests import _normalise_text
from support.native_switch import needs_kernel

pytestmark = needs_kernel

DESCRIBED = [chr(code) for code in range(0x30000) if not 0xD800 <= code < 0xE000]
PLAIN = [*'ae "\\\n\t\x00\x1c\x1f\x7f\x85\xa0\u2000\u3000\ufeff\u200b', "  ", "some plain words of a text", "東京"]


def compare(texts: Sequence[str]) -> None:
    from glasslog_kernel.text_normalization import normalise_texts

    for unassigned, compose in ((unicode.is_newer, unicode.compose), (None, partial(normalize, "NFC"))):
        made = normalise_texts((text.encode() for text in texts), unassigned)
        wanted = [write(_normalise_text(text, compose)) for text in texts]
        assert [text for text, one, other in zip(texts, made, wanted, strict=True) if one != other][:3] == []


def test_every_character_among_its_neighbours_whole_and_in_parts() -> None:
    runs = ["".join(DESCRIBED[at : at + 16]) for at in range(0, len(DESCRIBED), 16)]
    compare([*runs, *(normalize("NFD", run) for run in runs), *(f"a{'a'.join(run)}\u0323" for run in runs)])


@pytest.mark.parametrize("count", [10_000, pytest.param(2_000_000, marks=pytest.mark.soak)])
def test_marks_and_letters_in_any_order(count: int) -> None:
    random = Random(count)
    marks = [*filter(combining, DESCRIBED)]
    wholes = [one for one in filter(decomposition, DESCRIBED) if len(normalize("NFD", one)) > 1]
    hangul = [*map(chr, range(0x10FF, 0x11C5)), *"가각개힣\uabff\ud7a4" * 20]

    def draw() -> str:
        whole = random.choice(wholes)
        parts = normalize("NFD", whole)
        kinds = [[whole], [parts], parts, parts, marks, marks[:70], hangul, PLAIN, PLAIN]
        return "".join(random.choice(random.choice(kinds)) for _ in range(random.randrange(1, 7)))

    compare([draw() + draw() for _ in range(count)] + ["".join(random.choices(hangul, k=4)) for _ in range(count // 4)])


def test_white_space_at_every_place_of_long_texts() -> None:
    random = Random(3)
    compare(["".join(random.choices(["a", " ", *PLAIN], [60, 20] + [0.3] * len(PLAIN), k=n % 90)) for n in range(3000)])


def test_texts_that_are_numbers_or_flags() -> None:
    random = Random(4)
    parts = [*"-0000123456789..eE+ ", "00000", "123456789012345", "e308", "e-324", "TRUE", "fAlse", "\ufeff"]
    texts = ["".join(random.choices(parts, k=random.randrange(8))) for _ in range(20_000)]
    compare(
        [*texts, "-0.0", "-0.50", "0.0", *(sign + "9" * digits for sign in ("", "-", "0.") for digits in range(45))]
    )


def test_characters_that_are_not_described_are_left_to_python() -> None:
    from glasslog_kernel.text_normalization import describe_unicode, normalise_texts

    first = int(describe_unicode().split()[0])
    assert normalise_texts(f"e\u0301{chr(code)}".encode() for code in (first, sys.maxunicode)) == [b"", b""]


def test_utf8_is_what_python_decodes() -> None:
    from glasslog_kernel.text_normalization import normalise_texts

    random = Random(5)
    edges = bytes.fromhex("41 7f 80 8f 90 9f a0 bf c0 c1 c2 df e0 e1 ed ef f0 f1 f4 f5 ff")
    odd = [bytes([a, b]) + b"\x80" * more for a in edges for b in edges for more in range(4)]
    texts = [b"a" * before + one + b"a" * random.choice([0, 1, 70]) for one in odd for before in (0, 61, 62, 63, 126)]
    decoded = [text.decode(errors="replace") for text in texts]
    valid = [one.encode() == text and max(one) < "\U00030000" for one, text in zip(decoded, texts, strict=True)]
    assert [bool(one) for one in normalise_texts(texts)] == valid
