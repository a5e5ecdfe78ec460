"""JSON as nobody should write it, and as somebody will: for holding a fast reader against the plain one."""

from __future__ import annotations

import json
import struct
from math import isfinite
from random import Random

_CHARACTERS = (
    *'aab"\\/\b\f\n\r\t\x00\x1f\x7f  ,[{', "\x85", "\xa0", "\xe9", "e\u0301", "\u0323", "\u2028", "\u3000", "\u6771",
    "\ud7ff", "\ue000", "\ufb01", "\ufeff", "\uffff", "\U00010000", "\U0001f600", "\U0010ffff", "\u1100\u1161",
    "a few plain words, and more of them", "1.50", "-0", "TRUE", "1e3",
)  # fmt: skip
_NAMES = (
    "", "a", "a", "b", "A", "text", "text", "text", "id", "year", " a", "a ", 'a"', "a#", "a\n", "1.0", "1", "10", "2",
    "True", "true", "\xe9", "e\u0301", "\ue000", "\uffff", "\U00010000", "\ud7ff", "a\ufeff",
)  # fmt: skip
_NUMBERS = (
    "0",
    "-0",
    "0.0",
    "-0.0",
    "-0e5",
    "0e999",
    "1.0",
    "100.00",
    "1E2",
    "1e21",
    "1e20",
    "1e-6",
    "1e-7",
    "0.000001",
    "0.0000001",
    "0.0000010",
    "5e-324",
    "2e-324",
    "1.7976931348623157e308",
    "1.8e308",
    "9007199254740993",
    "9007199254740993.0",
    "9223372036854775807",
    "-9223372036854775808",
    "-9223372036854775809",
    "18446744073709551615",
    "18446744073709551616",
    "100000000000000000000",
    "123456789012345680000",
    "1" + "0" * 45,
    "1e23",
    "9.5e-5",
    "0." + "0" * 400 + "1e400",
    "1" + "0" * 400 + "e-400",
    "1e00000000000000000000001",
    "1e99999999999999999999",
)
_WRONG = (
    "NaN", "Infinity", "-Infinity", "01", "1.", ".5", "+1", "-", "1e", "1e+", "tru", "nul", "True", "'a'", "[1,]",
    '{"a"}', '{"a":1,}', "{1:2}", "[1 2]", '"\\x41"', '"\\u12"', '"\\u+123"', '"\\u1_23"', '"\t"', '"\\ud800"',
    '"\\udc00\\ud800"', '"\\ud800\\u0041"', '"\\ud800\\n"', "\u0661", "\ufeff1", "", "[,]",
)  # fmt: skip
_SPACES = ("",) * 12 + (" ", " ", "\t", "\r", "  ")
_ENDS = (b"",) * 30 + (b"\r", b" ", b",", b" , \r", b",,", b",\x0c", b"\x0b", b" 1")


def draw_number(random: Random) -> str:
    """A number at an edge, of any bits, of few digits, or half-way between two shortest texts."""
    match random.randrange(7):
        case 0:
            return random.choice(_NUMBERS)
        case 1:
            [number] = struct.unpack("d", random.randbytes(8))
            return random.choice([repr(number), f"{number:.25E}"]) if isfinite(number) else "0"
        case 2:
            return f"{(random.getrandbits(random.randrange(40, 54)) | 1) / 2 ** random.randrange(1, 12):.12f}"
        case 3:
            return f"{(random.getrandbits(random.randrange(1, 30)) | 1) / 2 ** random.randrange(10, 30):.30f}"
        case 4:
            return str(random.getrandbits(random.randrange(1, 65)) * random.choice([1, 1, 1, -1]))
        case 5:
            return f"{random.uniform(-1, 1) * 10 ** random.randrange(-9, 17):.{random.randrange(1, 18)}f}"
        case _:
            return f"{random.randrange(1000)}e{random.randrange(-30, 30)}"


def _spell(random: Random, text: str) -> str:
    """A text, with its characters escaped in any of the ways."""
    if random.random() < 0.7:
        return json.dumps(text, ensure_ascii=random.random() < 0.3)

    def escape(character: str) -> str:
        units = character.encode("utf-16-be").hex(" ", 2).split()
        long = "".join("\\u" + random.choice([unit, unit.upper()]) for unit in units)
        return random.choice([long, "\\/" if character == "/" else json.dumps(character, ensure_ascii=False)[1:-1]])

    return f'"{"".join(map(escape, text))}"'


def draw_value(random: Random, depth: int = 0) -> str:
    """A JSON text, now and then a wrong one. Most at the top are objects."""

    def spaced(text: str) -> str:
        return random.choice(_SPACES) + text + random.choice(_SPACES)

    weights = [0.3, 5, 5, 2, 2, 2 if depth else 50] if depth < 4 else [0, 1, 1, 1, 0, 0]
    match random.choices(range(6), weights)[0]:
        case 0:
            return random.choice(_WRONG)
        case 1:
            return draw_number(random)
        case 2:
            return _spell(random, "".join(random.choices(_CHARACTERS, k=random.choice([0, 1, 1, 2, 3, 9]))))
        case 3:
            return random.choice(["null", "true", "false"])
        case 4:
            return f"[{spaced(','.join(spaced(draw_value(random, depth + 1)) for _ in range(random.randrange(4))))}]"
        case _:
            names = [_spell(random, name) for name in random.sample(_NAMES, random.randrange(5))]
            members = (f"{spaced(name)}:{spaced(draw_value(random, depth + 1))}" for name in names)
            return f"{{{spaced(','.join(members))}}}"


def draw_line(random: Random) -> bytes:
    """A line without its end: JSON, at times as deep as it may be, or with a byte changed, lost or added."""
    text = draw_value(random)
    if random.random() < 0.01:
        opening, closing = random.choice([("[", "]"), ('{"a":', "}"), ('{" a":', "}")])
        depth = random.randrange(124, 130)
        text = opening * depth + text + closing * depth
    line = bytearray(text.encode())
    if random.random() < 0.1:
        at = random.randrange(len(line) + 1)
        line[at : at + random.randrange(2)] = random.choice([b"", random.randbytes(1), b'"', b"\\", b"\xed\xa0\x80"])
    return bytes(line).replace(b"\n", b"") + random.choice(_ENDS)
