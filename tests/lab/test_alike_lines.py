"""Lines that are put together by a pattern are what they are when each is parsed (D3)."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from random import Random
from unittest.mock import patch

import pytest

from glasslog.records import Blinding
from glasslog_lab.datasets import alike_lines, canonical_json
from glasslog_lab.datasets.alike_lines import write_alike
from glasslog_lab.datasets.canonical_json import LARGE_BYTES, JsonError, canonicalize
from glasslog_lab.datasets.json_texts import _JsonReader
from glasslog_lab.datasets.rows import Lines
from glasslog_lab.overlap.texts import SequenceKeying
from support.chunk_digests import PLAIN, key_all
from support.native_switch import without_kernel
from support.unusual_json import draw_number, draw_value

NAMES = ("text", "id", "a", "A", "", "%s", "a.", 'a"', "a\n", "\xe9", "\ue000", "\U00010000", "1", "10")
IN_TEXTS = (
    *(b"\\" + bytes([letter]) for letter in b'"\\\\/bfnrtux'), b"\\u00e9", b"\\u0022", b"\\u001f", b"\\ud83d\\ude00",
    b"\\ud800", b'"', b"\\", b"\t", b"\r", b"\x7f", b"\xc3", b"\xa9", b"\xed\xa0\x80", b'","', b'":"', b"]", b"%s",
    *(b"word ", "\xe9\u2028\U0001f600".encode()) * 15,
)  # fmt: skip
EXACT = replace(PLAIN, normal=False, blinding=Blinding(bytes(32)))
KEYINGS = (
    EXACT,
    PLAIN,
    replace(PLAIN, normal_fields=("text",)),
    replace(EXACT, sequences=SequenceKeying(bytes(32), 1, None)),
)


def draw_template(random: Random, depth: int = 0) -> tuple[bytes, str]:
    """An object with gaps for its values, and a letter for the kind of each."""
    members, kinds, space = list[bytes](), "", random.choice([b"", b" "])
    for name in random.sample(NAMES, random.randrange(not depth, 5)):
        inner, more = draw_template(random, depth + 1) if random.random() < 0.15 else (b"%s", random.choice("ttnnlf0"))
        written = json.dumps(name, ensure_ascii=random.random() < 0.5).encode().replace(b"%", b"%%")
        members.append(written + b":" + space + inner)
        kinds += more
    return b"{%s}" % (b"," + space).join(members), kinds


def fill(random: Random, kind: str) -> bytes:
    """A value of a kind, at times a wrong one, or one of another kind."""
    match kind if random.random() < 0.95 else "any":
        case "t":
            return b'"%s"' % b"".join(random.choices(IN_TEXTS, k=random.randrange(4)))
        case "n":
            scrawl = "".join(random.choices("000159..-e+", k=random.randrange(1, 6)))
            return (draw_number(random) if random.random() < 0.8 else scrawl).encode()
        case "l":
            return b"[%s]" % random.choice([b",", b", "]).join(fill(random, one) for one in random.sample("tnf0", 2))
        case "f":
            return random.choice([b"true", b"false"])
        case "0":
            return b"null"
        case _:
            return draw_value(random, 2).encode().replace(b"\n", b"")


def judge(line: bytes) -> bytes | None:
    try:
        return canonicalize(line)
    except JsonError:
        return None


def compare_keys(lines: Sequence[bytes], end: bytes) -> None:
    piece = Lines("a.jsonl", 7, b"".join(line + end for line in lines), _JsonReader(None, (), strict=False))
    with without_kernel():
        made = [key_all([piece], keying) for keying in KEYINGS]
        with patch.object(_JsonReader, "write_alike", return_value=None):
            assert made == [key_all([piece], keying) for keying in KEYINGS]


@pytest.mark.parametrize("rounds", [40, pytest.param(3_000, marks=pytest.mark.soak)])
def test_odd_values_in_lines_that_are_alike(rounds: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(alike_lines, "LINES_MIN", 2)
    monkeypatch.setattr(alike_lines, "_ANEW_MAX", 1)
    random, taken, refused = Random(rounds), 0, 0
    for _ in range(rounds):
        templates = [draw_template(random) for _ in range(3)]
        drawn = random.choices(templates, [8, 2, 1], k=60)
        lines = [template % tuple(fill(random, kind) for kind in kinds) for template, kinds in drawn]
        good = [line for line in lines if judge(line) is not None]
        if (written := write_alike(good)) is not None:
            assert written.lines == [*map(judge, good)]
            taken += len(good)
        for line in sorted({*lines} - {*good}):
            assert write_alike([line, *good[:6]]) is None, line
            refused += 1
        compare_keys(good, random.choice([b"\n", b"\r\n", b"\n \n"]))
        compare_keys(lines, b"\n")
    assert min(taken, refused) > 10 * rounds


@pytest.mark.parametrize("count", [5_000, pytest.param(1_000_000, marks=pytest.mark.soak)])
def test_numbers_are_kept_only_where_they_are_canonical(count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(alike_lines, "_ANEW_MAX", 1)
    random = Random(count)
    edges = [
        f"{sign}0.{'0' * zeros}{'7' * digits}" for sign in ("", "-") for zeros in range(9) for digits in range(1, 19)
    ]
    edges += [f"{'9' * whole}.{'9' * digits}" for whole in range(1, 19) for digits in range(1, 19)]
    lines = [b'{"a":%s}' % number.encode() for number in (*edges, *(draw_number(random) for _ in range(count)))]
    for at in range(0, len(lines), 1_000):
        good = [line for line in lines[at : at + 1_000] if judge(line) is not None]
        written = write_alike(good)
        assert written is not None
        assert written.lines == [*map(judge, good)]


@pytest.mark.parametrize("separators", [(",", ":"), (", ", ": ")])
def test_usual_lines_are_not_parsed(separators: tuple[str, str]) -> None:
    rows = [
        {"text": f'"\xe9{n}"\n', "id": n, "meta": {"score": n / 8 + 0.01, "by": None if n % 3 else "x", "ok": n > 9}}
        for n in range(300)
    ]
    lines = [json.dumps(row, ensure_ascii=False, separators=separators).encode() for row in rows]
    with patch.object(alike_lines, "parse", side_effect=canonical_json.parse) as parse:
        written = write_alike(lines)
    assert written is not None
    assert written.lines == [*map(judge, lines)]
    assert len(written.examples) == 2
    assert parse.call_count <= 6  # of each layout one line, its long number, and all long numbers together


@pytest.mark.parametrize(
    "line",
    [
        b'{"a":"1","a":"2"}', b'{"a":"1"},', b'{"a":"1"}{"a":"2"}', b'{"a":"1', b'{"a":"1\\"}', b'{"a":"\\\\""}',
        b'{"a":%s}' % (b"[" * 128 + b"]" * 128), b'{"a":"%s"}' % (b"," * LARGE_BYTES),
    ],
    ids=range(8),
)  # fmt: skip
def test_one_line_that_is_faulty_or_large_leaves_all_to_be_parsed(line: bytes) -> None:
    usual = [b'{"a":"1"}'] * 40
    assert write_alike(usual) is not None
    for lines in ([line, *usual], [*usual, line, *usual], [line] * 40):
        assert write_alike(lines) is None


@pytest.mark.parametrize(
    "line", [b'{"a":[1,2,3,4]}', b'{"a":"\\u00e9"}', b'{"a":[{"b":1}],"text":"text"}', b"{}", b"1"]
)
def test_lines_that_would_be_parsed_anyway_get_no_pattern(line: bytes) -> None:
    assert write_alike([line] * 40) is None
