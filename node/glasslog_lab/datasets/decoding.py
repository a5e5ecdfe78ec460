"""Text as UTF-8, however a file was saved (specs/datasets.md, D17).

A mark says how a text is encoded, and so does what is valid UTF-8. Of a legacy code page nothing is known: any of them
reads any bytes, each as other letters. So whoever has the file says which.
"""

from __future__ import annotations

import codecs
from collections.abc import Iterator
from itertools import chain
from unicodedata import name as name_character

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import MARKS, quote
from glasslog_lab.datasets.options import Notes, ReadOptions
from glasslog_lab.datasets.sources import Expanded

TEXT_HEAD_BYTES = 1 << 16  # what is looked at before a text is read

_WIDE = tuple(encoding for _, encoding in MARKS[1:])
_ANY = range(256)
# With the first bytes of their common characters: any bytes are rare ones.
_LEGACY = {
    "cp1252": _ANY, "cp1250": _ANY, "cp1251": _ANY, "cp932": range(0x81, 0x98), "gb18030": range(0xA1, 0xD8),
    "big5": range(0xA1, 0xC7), "cp949": range(0xB0, 0xC9), "cp1253": _ANY, "cp1254": _ANY, "cp850": _ANY,
}  # fmt: skip
_SHIFT, _SHIFTED = b"\x1b$", "iso-2022-jp"  # Japanese mail: ASCII until it is decoded
_SHOWN_MAX = 4
_JUDGED_BYTES = 400
_AROUND = b" \t\r\n,;\"'<>()"  # none is half of a character in any of them


def read_utf8(
    name: str, stream: Expanded, options: ReadOptions, notes: Notes, *, raw: bool = False
) -> tuple[Expanded, bool]:
    """Return a file's text as UTF-8 without a mark, and whether its bytes were others.

    Bytes that are no UTF-8 are left for whoever reads the lines. ``options.encoding`` is that of text without a mark.
    ``raw``: the first release took any bytes as records here.

    Raises:
        OperatingError: DATA-17 it looks like text of another encoding, and nobody said so; while it is read, that it is
            not encoded as it should be.
    """
    head = stream.peek(TEXT_HEAD_BYTES)
    mark, encoding = next((one for one in MARKS if head.startswith(one[0])), (b"", ""))
    if options.reading == 1:
        stream.read(len(mark) if encoding == "utf-8" else 0)
        return stream, False
    encoding = encoding or _tell(name, head, options.encoding, raw=raw)
    stream.read(len(mark))
    if encoding == "utf-8":
        return stream, False
    if not mark and encoding != options.encoding:
        notes.add(f"read as {encoding}, which has no mark here", name, read_otherwise=raw)
    elif raw:
        notes.add(f"its lines are text, read as {encoding}", name, read_otherwise=True)
    return Expanded(_transcode(name, stream, encoding, notes)), True


def _tell(name: str, head: bytes, said: str | None, *, raw: bool) -> str:
    """Return how a text without a mark is encoded."""
    named = None if said is None else codecs.lookup(said).name
    if named in {None, "utf-16", "utf-32"} and _looks_wide(head):
        # Of the ways to read it, only the right one has line ends: the others give U+0A00, or no text at all.
        fits = [encoding for encoding in _WIDE if _has_line_end(head, encoding)]
        if len(fits) == 1:
            return fits[0]
    if said is not None:
        return "utf-8" if named == "utf-8-sig" else said
    if not raw and _SHIFT in head and (text := _decode(head, _SHIFTED)) is not None and not text.isascii():
        fact = f"{quote(name)} looks like {_SHIFTED}: it would begin {quote(text.lstrip()[:40])}"
        raise OperatingError("DATA-17", fact, f"say --encoding {_SHIFTED}, or --encoding utf-8 if it is plain")
    return "utf-8"


def _looks_wide(head: bytes) -> bool:
    """Whether NULs in a text are halves of its characters, and no stray ones in text that is UTF-8."""
    nuls = head.count(b"\x00")
    return nuls * 4 >= len(head) > 0 or (nuls > 0 and _decode(head, "utf-8") is None)


def _has_line_end(head: bytes, encoding: str) -> bool:
    unit = 4 if "32" in encoding else 2
    text = _decode(head[: len(head) // unit * unit], encoding)
    return text is not None and "\x00" not in text and ("\n" in text or "\r" in text)


def _decode(data: bytes, encoding: str) -> str | None:
    try:
        return codecs.getincrementaldecoder(encoding)().decode(data)
    except UnicodeDecodeError:
        return None


def _transcode(name: str, stream: Expanded, encoding: str, notes: Notes) -> Iterator[bytes]:
    decoder = codecs.getincrementaldecoder(encoding)()
    judge = codecs.getincrementaldecoder("utf-8")()
    line, plain, could_be_utf8 = 1, True, True
    for chunk in chain(stream.chunks(), [b""]):
        try:
            text = decoder.decode(chunk, final=not chunk)
        except UnicodeDecodeError as error:
            line += _count_lines(error.object[: error.start].decode(encoding, "ignore"))
            refuse("DATA-17", f"{quote(name)} line {line} is not {encoding}: {error.reason}")
        if could_be_utf8:
            plain = plain and chunk.isascii()
            try:
                judge.decode(chunk, final=not chunk)
            except UnicodeDecodeError:
                could_be_utf8 = False
        line += _count_lines(text)
        if text:
            yield text.encode("utf-8", "surrogatepass")
    if could_be_utf8 and not plain:
        notes.add(f"read as {encoding}, as you say, though it is valid UTF-8", name, read_otherwise=True)


def _count_lines(text: str) -> int:
    return text.count("\n") or text.count("\r")


def refuse_encoding(name: str, line: int, data: bytes) -> OperatingError:
    """Return the error for a line that is not UTF-8: how it would read in the code pages that are likely."""
    try:
        data.decode()
        at = 0
    except UnicodeDecodeError as error:
        at = error.start
    fact = f"{quote(name)} line {line} is not UTF-8 at byte {at}"
    likely = _list_likely(data[:_JUDGED_BYTES], _cut_word(data, at))
    if not likely:
        return OperatingError("DATA-17", fact, "mend the line, or say how the file is encoded with --encoding")
    readings = ", ".join(f"{quote(text)} in {encoding}" for encoding, text in likely)
    step = f"say which is right, as with --encoding {likely[0][0]}; if none is, convert the file to UTF-8"
    return OperatingError("DATA-17", f"{fact}; there it reads {readings}", step)


def _cut_word(data: bytes, at: int) -> bytes:
    """Return the word around a place."""
    start = max(data.rfind(bytes([one]), 0, at) for one in _AROUND) + 1
    ends = [end for one in _AROUND if (end := data.find(bytes([one]), at + 1)) >= 0]
    return data[max(start, at - 24) : min([*ends, at + 24])]


def _list_likely(line: bytes, word: bytes) -> list[tuple[str, str]]:
    """Return code pages and what a word of a line is in them, the likeliest first."""
    found = dict[str, tuple[int, str]]()
    for encoding, common in _LEGACY.items():
        try:
            text, whole = word.decode(encoding), line.decode(encoding, "ignore")
        except UnicodeDecodeError:
            continue
        if text.isprintable():
            found.setdefault(text, (_count_odd(whole, encoding, common), encoding))
    ranked = sorted(found.items(), key=lambda one: one[1][0])
    return [(encoding, text) for text, (_, encoding) in ranked[:_SHOWN_MAX]]


def _count_odd(text: str, encoding: str, common: range) -> int:
    """Return how much in a text is unlike words: signs, rare characters, and letters of several scripts together."""
    odd = 0
    for word in text.split():
        strange = [character for character in word if not character.isascii()]
        scripts = {name_character(character, "?").split()[0] for character in word if character.isalpha()}
        odd += sum(not one.isalpha() or one.encode(encoding)[0] not in common for one in strange)
        odd += sum(one.isupper() for one in word[1:] if not one.isascii()) + 2 * max(len(scripts) - 1, 0)
        if scripts == {"LATIN"} and 2 * len(strange) > len(word):
            odd += len(strange)  # most letters of Latin words have no accent
    return odd
