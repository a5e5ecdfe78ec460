"""Detect a text file's encoding and convert it to UTF-8 (specs/protocol/datasets.md, D17).

A byte order mark or valid UTF-8 settles the encoding. Legacy code pages cannot be told apart, because each decodes any
bytes, so the user must name one. The rule defines dataset roots, so it uses the standard codecs: webencodings, which
decodes all other text files, has no UTF-32 and reads ``latin-1`` as ``cp1252``.
"""

from __future__ import annotations

import codecs
from collections.abc import Iterator
from itertools import chain
from unicodedata import name as name_character

from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

TEXT_HEAD_BYTES = 1 << 16  # inspected before a text is read

# UTF-32's byte order mark comes first, because UTF-16's is its prefix.
_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_WIDE = tuple(encoding for _, encoding in _MARKS[1:])
_ANY = range(256)
# Code pages, with the lead bytes of their common characters.
_LEGACY = {
    "cp1252": _ANY,
    "cp1250": _ANY,
    "cp1251": _ANY,
    "cp932": range(0x81, 0x98),
    "gb18030": range(0xA1, 0xD8),
    "big5": range(0xA1, 0xC7),
    "cp949": range(0xB0, 0xC9),
    "cp1253": _ANY,
    "cp1254": _ANY,
    "cp850": _ANY,
}
_SHIFT, _SHIFTED = b"\x1b$", "iso-2022-jp"  # Japanese mail, which looks like ASCII
_SHOWN_MAX = 4
_JUDGED_BYTES = 400
_AROUND = b" \t\r\n,;\"'<>()"  # word separators that are never part of a multi-byte character


def read_utf8(
    name: str, stream: ByteStream, options: ReadOptions, notes: ReaderNotes, *, raw: bool = False
) -> ByteStream:
    """Return a file's text as UTF-8 without a byte order mark.

    Invalid UTF-8 is left for the line reader to report. ``options.encoding`` applies to text without a byte order mark.
    ``raw`` is true if the lines may be any bytes, so that a text is not refused for resembling another encoding.

    Raises:
        OperatingError: DATA-17 if the text seems to have another encoding and none was given, or later, while it is
            read, if it does not decode.
    """
    head = stream.peek(TEXT_HEAD_BYTES)
    bom, encoding = next((entry for entry in _MARKS if head.startswith(entry[0])), (b"", ""))
    if options.reading == 1:
        stream.read(len(bom) if encoding == "utf-8" else 0)
        return stream
    encoding = encoding or _detect_encoding(name, head, options.encoding, raw=raw)
    stream.read(len(bom))
    if encoding == "utf-8":
        return stream
    if not bom and encoding != options.encoding:
        notes.add(f"read as {encoding}, detected without a byte order mark", name)
    elif raw:
        notes.add(f"its lines are text, read as {encoding}", name)
    return ByteStream(_transcode(name, stream, encoding, notes))


def _detect_encoding(name: str, head: bytes, requested: str | None, *, raw: bool) -> str:
    """Return the encoding of a text that has no byte order mark."""
    named = None if requested is None else codecs.lookup(requested).name
    if named in {None, "utf-16", "utf-32"} and _looks_wide(head):
        # Only the right encoding yields line ends: the others give U+0A00, or fail.
        fits = [encoding for encoding in _WIDE if _has_line_end(head, encoding)]
        if len(fits) == 1:
            return fits[0]
    if requested is not None:
        return "utf-8" if named == "utf-8-sig" else requested
    if not raw and _SHIFT in head and (text := _decode(head, _SHIFTED)) is not None and not text.isascii():
        fact = f"{quote(name)} looks like {_SHIFTED}: it would begin {quote(text.lstrip()[:40])}"
        raise OperatingError("DATA-17", fact, f"use --encoding {_SHIFTED}, or --encoding utf-8 if it is plain")
    return "utf-8"


def _looks_wide(head: bytes) -> bool:
    """Return whether a text's NUL bytes are halves of UTF-16 or UTF-32 characters, not stray bytes in UTF-8."""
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


def _transcode(name: str, stream: ByteStream, encoding: str, notes: ReaderNotes) -> Iterator[bytes]:
    decoder = codecs.getincrementaldecoder(encoding)()
    utf8_decoder = codecs.getincrementaldecoder("utf-8")()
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
                utf8_decoder.decode(chunk, final=not chunk)
            except UnicodeDecodeError:
                could_be_utf8 = False
        line += _count_lines(text)
        if text:
            yield text.encode("utf-8", "surrogatepass")
    if could_be_utf8 and not plain:
        notes.add(f"read as {encoding}, as requested, though it is valid UTF-8", name)


def _count_lines(text: str) -> int:
    return text.count("\n") or text.count("\r")


def refuse_encoding(name: str, line: int, data: bytes) -> OperatingError:
    """Return the error for a line that is not UTF-8, showing how it reads in the likely code pages."""
    try:
        data.decode()
        at = 0
    except UnicodeDecodeError as error:
        at = error.start
    fact = f"{quote(name)} line {line} is not UTF-8 at byte {at}"
    likely = _list_likely(data[:_JUDGED_BYTES], _cut_word(data, at))
    if not likely:
        return OperatingError("DATA-17", fact, "fix the line, or name the file's encoding with --encoding")
    readings = ", ".join(f"{quote(text)} in {encoding}" for encoding, text in likely)
    step = f"name the right encoding, as in --encoding {likely[0][0]}; if none is right, convert the file to UTF-8"
    return OperatingError("DATA-17", f"{fact}; there it reads {readings}", step)


def _cut_word(data: bytes, at: int) -> bytes:
    """Return the word around byte ``at``."""
    start = max(data.rfind(bytes([separator]), 0, at) for separator in _AROUND) + 1
    ends = [end for separator in _AROUND if (end := data.find(bytes([separator]), at + 1)) >= 0]
    return data[max(start, at - 24) : min([*ends, at + 24])]


def _list_likely(line: bytes, word: bytes) -> list[tuple[str, str]]:
    """Return the code pages that decode a word, each with the decoded word, likeliest first."""
    found = dict[str, tuple[int, str]]()
    for encoding, common in _LEGACY.items():
        try:
            text, whole = word.decode(encoding), line.decode(encoding, "ignore")
        except UnicodeDecodeError:
            continue
        if text.isprintable():
            found.setdefault(text, (_count_odd(whole, encoding, common), encoding))
    ranked = sorted(found.items(), key=lambda item: item[1][0])
    return [(encoding, text) for text, (_, encoding) in ranked[:_SHOWN_MAX]]


def _count_odd(text: str, encoding: str, common: range) -> int:
    """Score how garbled a decoded text looks, by its symbols, rare characters and mixed scripts."""
    odd = 0
    for word in text.split():
        strange = [character for character in word if not character.isascii()]
        scripts = {name_character(character, "?").split()[0] for character in word if character.isalpha()}
        odd += sum(not letter.isalpha() or letter.encode(encoding)[0] not in common for letter in strange)
        odd += sum(letter.isupper() for letter in word[1:] if not letter.isascii()) + 2 * max(len(scripts) - 1, 0)
        if scripts == {"LATIN"} and 2 * len(strange) > len(word):
            odd += len(strange)  # most letters of Latin words have no accent
    return odd
