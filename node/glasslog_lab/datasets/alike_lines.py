"""Lines of JSON that are alike, put into canonical form without parsing them (specs/datasets.md, D3).

Most lines of a file are objects with the same members in the same order, and most of their values are written
canonically already. So one line is parsed, a pattern made from it cuts the values out of the others, and these are put
together in canonical order. ``canonical_json`` stays the judge: it writes each value and line that is not plainly so.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Sequence
from itertools import chain, compress
from operator import not_
from typing import NamedTuple, TypeAlias, cast

from glasslog_lab.datasets.canonical_json import LARGE_BYTES, Json, JsonError, parse, parse_usual, write

LINES_MIN = 32  # fewer are not worth a pattern
_TEMPLATE_BYTES_MAX = 2_048  # a pattern takes long to compile
_SHARE = 8  # no further pattern is tried once one fits less than this part of the lines that were left
_ANEW_MAX = 0.5  # where a greater part of a line has to be written anew, parsing all of it costs less

_Path: TypeAlias = tuple[str, ...]
_Column: TypeAlias = Sequence[bytes]  # one value of many lines


class Written(NamedTuple):
    """The canonical bytes of each line, and values among which are all shapes that these have."""

    lines: list[bytes]
    examples: list[Json]


def write_alike(lines: Sequence[bytes]) -> Written | None:
    """Return what ``canonicalize`` makes of each line; None where one is large or faulty, or most are not alike."""
    if len(lines) < LINES_MIN or max(map(len, lines)) >= LARGE_BYTES:
        return None
    written, examples = [*lines], list[Json]()
    places: Sequence[int] = range(len(lines))
    left, goes_on = lines, True
    try:
        while goes_on and (layout := _learn(left[len(left) // 2])) is not None:
            matches = [*map(layout.pattern.fullmatch, left)]
            for at, line in zip(compress(places, matches), layout.write(filter(None, matches)), strict=True):
                written[at] = line
            examples.append(layout.example)
            places = [*compress(places, map(not_, matches))]
            goes_on = len(places) >= LINES_MIN and len(left) - len(places) >= max(LINES_MIN, len(left) // _SHARE)
            left = [lines[at] for at in places]
        if 2 * len(left) > len(lines):
            return None
        others = parse_usual(left) or [*map(parse, left)]
        for at, value in zip(places, others, strict=True):
            written[at] = write(value)
    except JsonError:
        return None
    return Written(written, [*examples, *others])


# --- values -------------------------------------------------------------------------------------------

# A quotation mark behind no backslash ends a text, and one behind a single backslash does not. Others fit no pattern.
_TEXT = rb'"[^"]*+(?:(?<!\\)"|(?:(?<=[^\\]\\)"[^"]*+)+(?<!\\)")'
_ODD_ESCAPE = re.compile(rb'\\[^"bfnrt]')
_CONTROLS = bytes(range(32))
# A double keeps 15 digits, so no fewer than those written say it. Below 0.000001 it is written with an exponent.
_PLAIN_NUMBER = rb"-?[1-9][0-9]{0,14},|0,|-?(?=[0-9.]{3,16},)(?!0\.0{6})(?:0|[1-9][0-9]*)\.[0-9]*[1-9],"
_ODD_NUMBER = re.compile(rb",(?!%s)([^,]+)" % _PLAIN_NUMBER)


def _write_any(column: _Column) -> _Column:
    return [*map(write, cast("list[Json]", parse(b"[%s]" % b",".join(column))))]


def _write_words(column: _Column) -> _Column:
    return column


def _write_texts(column: _Column) -> _Column:
    joined = b"".join(column)
    has_odd_escape = b"\\" in joined and _ODD_ESCAPE.search(joined.replace(b"\\\\", b""))
    if has_odd_escape or len(joined.translate(None, _CONTROLS)) < len(joined):
        return _write_any(column)
    try:
        joined.decode()
    except UnicodeDecodeError:
        return _write_any(column)
    return column


def _write_numbers(column: _Column) -> _Column:
    parts = _ODD_NUMBER.split(b",%s," % b",".join(column))
    if len(parts) == 1:
        return column
    parts[1::2] = [b"," + number for number in _write_any(parts[1::2])]
    return b"".join(parts).split(b",")[1:-1]


class _Kind(NamedTuple):
    """Where a value of some type ends, and what makes a column of such canonical or raises JsonError.

    ``write`` returns the very column where it has parsed nothing.
    """

    pattern: bytes
    write: Callable[[_Column], _Column]


_NUMBER = _Kind(rb"[-+.0-9eE]++", _write_numbers)
_KINDS: dict[type, _Kind] = {
    str: _Kind(_TEXT, _write_texts),
    list: _Kind(rb'\[[^][{}"]*+(?:%s[^][{}"]*+)*\]' % _TEXT, _write_any),  # without lists or objects in it
    bool: _Kind(rb"true|false", _write_words),
    type(None): _Kind(rb"null", _write_words),
}


# --- lines --------------------------------------------------------------------------------------------


class _Layout(NamedTuple):
    """Lines like ``example``. ``template`` has a gap for each of ``gaps``: a group of ``pattern``, and its kind."""

    example: Json
    pattern: re.Pattern[bytes]
    template: bytes
    gaps: Sequence[tuple[int, _Kind]]

    def write(self, matches: Iterator[re.Match[bytes]]) -> Iterator[bytes]:
        """Return the canonical bytes of lines that fit; raises JsonError."""
        values: list[bytes] = [*chain.from_iterable(map(re.Match[bytes].groups, matches))]
        columns = [kind.write(values[at :: len(self.gaps)]) for at, kind in self.gaps]
        return map(self.template.__mod__, zip(*columns, strict=True))

    def is_of_use(self, line: bytes) -> bool:
        """Whether a line fits, and most of it stands as it is."""
        if (match := self.pattern.fullmatch(line)) is None:
            return False
        columns = [([match[at + 1]], kind) for at, kind in self.gaps]
        return sum(len(one[0]) for one, kind in columns if kind.write(one) is not one) <= _ANEW_MAX * len(line)


def _learn(line: bytes) -> _Layout | None:
    """Return the layout of a line; None where it is no object, or a pattern would save nothing. Raises JsonError."""
    example = parse(line)
    kinds, template = dict(_list_values(example, ())), _spell_template(example)
    if not isinstance(example, dict) or not kinds or len(template) > _TEMPLATE_BYTES_MAX:
        return None
    as_written: Json = json.loads(line.decode())
    groups = {path: at for at, (path, _) in enumerate(_list_values(as_written, ()))}
    gaps = [(groups[path], kind) for path, kind in kinds.items()]
    layout = _Layout(example, re.compile(_spell_pattern(as_written)), template, gaps)
    return layout if layout.is_of_use(line) else None


def _list_values(value: Json, path: _Path) -> Iterator[tuple[_Path, _Kind]]:
    if isinstance(value, dict):
        for name, item in value.items():
            yield from _list_values(item, (*path, name))
    else:
        yield path, _KINDS.get(type(value), _NUMBER)


def _spell_pattern(value: Json) -> bytes:
    if not isinstance(value, dict):
        return b"(%s)" % _KINDS.get(type(value), _NUMBER).pattern
    members = (b"%s: ?+%s" % (_spell_name(name), _spell_pattern(item)) for name, item in value.items())
    return rb"\{%s\}" % b", ?+".join(members)


def _spell_name(name: str) -> bytes:
    plain, in_ascii = re.escape(write(name)), re.escape(json.dumps(name).encode())
    return plain if plain == in_ascii else b"(?:%s|%s)" % (plain, in_ascii)


def _spell_template(value: Json) -> bytes:
    if not isinstance(value, dict):
        return b"%s"
    members = (write(name).replace(b"%", b"%%") + b":" + _spell_template(item) for name, item in value.items())
    return b"{%s}" % b",".join(members)
