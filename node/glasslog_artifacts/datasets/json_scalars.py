"""Write columns of numbers and texts in canonical form (D3) and in normal form (D15).

The texts of a column are joined into one byte string, so that each step is one call into the standard library.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from functools import cached_property, partial
from math import isfinite
from unicodedata import is_normalized

type Json = bool | int | float | str | list[Json] | dict[str, Json] | None
type Compose = Callable[[str], str]  # NFC, by some version of Unicode

SEPARATOR = b"\xff"  # between joined texts, because UTF-8 never has this byte
_ORDINARY = bytes(range(0x20, 0x80)) + SEPARATOR
_SHORT_ESCAPES = {"\b": b"\\b", "\t": b"\\t", "\n": b"\\n", "\f": b"\\f", "\r": b"\\r"}
_CONTROL_ESCAPES = {chr(code): b"\\u%04x" % code for code in range(0x20)} | _SHORT_ESCAPES
_OTHER_WHITE_SPACE = (
    "\t\n\v\f\r\x1c\x1d\x1e\x1f\x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u2028\u2029\u202f\u205f\u3000"
)
_NORMAL_REPLACEMENTS = _CONTROL_ESCAPES | dict.fromkeys(_OTHER_WHITE_SPACE, b" ")
_ACCENT_BEGINNING = 0xCC  # the first byte of U+0300 to U+033F, the only characters that compose with ASCII
_BLOCK_BYTES = 1 << 16  # split at once, which bounds the memory for a text with very many runs of spaces
_BYTE_ORDER_MARK = "\ufeff"
# Texts whose normal form may be spelled differently: Booleans, and JSON numbers of at most 40 characters. An integer
# of at most 20 characters keeps its digits, so it needs no match, except for -0.
_RESPELLED = re.compile(
    rb"""
    (?![-0-9]{1,20}+\Z) (?!.{41}) -? (?:0|[1-9][0-9]*+) (?:\.[0-9]++)? (?:[eE][+-]?[0-9]++)?
    | -0
    | (?i:true|false)
    """,
    re.VERBOSE,
)
_RESPELLED_BEGINNINGS = frozenset(b"-0123456789tTfF")


class JsonError(ValueError):
    """JSON that cannot be a record: ``code`` is the DATA error code, and ``at`` the position of the error."""

    def __init__(self, code: str, fact: str, at: int = 0) -> None:
        super().__init__(fact)
        self.code = code
        self.fact = fact
        self.at = at


def write_numbers(numbers: list[int] | list[float]) -> list[bytes]:
    """Return each number as RFC 8785 writes it, but an integer with all its digits.

    Raises:
        JsonError: DATA-15 a number is not finite.
    """
    if not numbers:
        return []
    # Python writes the same shortest digits as ECMAScript. It differs in ".0", in "-0" and in its exponents.
    listed = b" %b," % repr(numbers)[1:-1].encode()
    if b"n" in listed:
        raise JsonError("DATA-15", "holds NaN or an infinity, which is not valid JSON")
    listed = listed.replace(b" -0.0,", b" 0,").replace(b".0,", b",")
    texts = listed[1:-1].split(b", ")
    if b"e" in listed:
        return [_rewrite_exponent(text) if b"e" in text else text for text in texts]
    return texts


def _rewrite_exponent(text: bytes) -> bytes:
    """Rewrite a float that Python wrote with an exponent as ECMAScript does (ECMA-262, Number::toString)."""
    digits, _, exponent = text.partition(b"e")
    if -7 < int(exponent) < 21:
        return format(Decimal(text.decode()), "f").encode()
    return b"%be%+d" % (digits, int(exponent))


def add_quotes(texts: Sequence[bytes]) -> list[bytes]:
    """Return each of some written numbers or Booleans as a JSON string."""
    return _split_quoted(SEPARATOR.join(texts)) if texts else []


def _split_quoted(joined: bytes) -> list[bytes]:
    """Return each of some joined and escaped texts as a JSON string."""
    quoted = b'"%b"' % joined.replace(SEPARATOR, b'"%b"' % SEPARATOR)
    return quoted.split(SEPARATOR)


class TextColumn:
    """A column of texts. ``encoded`` has the UTF-8 of each."""

    def __init__(self, texts: Sequence[str]) -> None:
        """Raise JsonError DATA-14 for a lone surrogate."""
        self._texts = texts
        try:
            self.encoded = list(map(str.encode, texts))
        except UnicodeEncodeError:
            raise JsonError("DATA-14", "holds half of a surrogate pair") from None

    @cached_property
    def _joined(self) -> bytes:
        return SEPARATOR.join(self.encoded)

    @cached_property
    def _unusual_bytes(self) -> bytes:
        """The control characters and those beyond ASCII. Searching them is quicker than searching all."""
        return self._joined.translate(None, _ORDINARY)

    @cached_property
    def _unusual(self) -> str:
        return self._unusual_bytes.decode()

    @cached_property
    def _half_escaped(self) -> bytes:
        """The joined texts with the escapes that both forms have. Only control characters remain to be escaped."""
        return self._joined.replace(b"\\", b"\\\\").replace(b'"', b'\\"')

    def write(self) -> list[bytes]:
        """Return each text as a canonical JSON string."""
        if not self._texts:
            return []
        return _split_quoted(self._replace(_CONTROL_ESCAPES))

    def write_normal(self, compose: Compose) -> list[bytes]:
        """Return the normal form of each text as a canonical JSON string."""
        if not self._texts:
            return []
        composed = self._compose(compose)
        joined = _collapse_spaces(composed._replace(_NORMAL_REPLACEMENTS))
        texts = list(map(bytes.strip, joined.split(SEPARATOR)))
        _respell(texts)
        return [b'"%b"' % text for text in texts]

    def _replace(self, replacements: Mapping[str, bytes]) -> bytes:
        joined = self._half_escaped
        if not self._unusual_bytes:
            return joined
        for character in filter(self._has, replacements):
            joined = joined.replace(character.encode(), replacements[character])
        return joined

    def _has(self, character: str) -> bool:
        # Most absent characters are ruled out by a search for one byte, which is many times quicker.
        return character.encode()[0] in self._unusual_bytes and character in self._unusual

    def _compose(self, compose: Compose) -> TextColumn:
        """Return the texts in NFC, without byte order marks."""
        # A text that is in NFC by this Python's Unicode is also in NFC by every earlier version, and so is each part.
        is_composed = partial(is_normalized, "NFC")
        may_compose_with_ascii = _ACCENT_BEGINNING in self._unusual_bytes
        if not may_compose_with_ascii and is_composed(self._unusual) and not self._has(_BYTE_ORDER_MARK):
            return self
        texts = [text.replace(_BYTE_ORDER_MARK, "") for text in self._texts]
        return TextColumn([text if is_composed(text) else compose(text) for text in texts])


def _collapse_spaces(joined: bytes) -> bytes:
    """Replace each run of spaces by one space."""
    collapsed = bytearray()
    for start in range(0, len(joined), _BLOCK_BYTES):
        block = joined[start : start + _BLOCK_BYTES]
        # Splitting reads the text once, where repeating ``replace`` would read it at least three times.
        inside = b" ".join(filter(None, map(bytes.strip, block.split(b"  "))))
        if block.startswith(b" ") and not collapsed.endswith(b" "):
            collapsed += b" "
        collapsed += inside
        if inside and block.endswith(b" "):
            collapsed += b" "
    return bytes(collapsed)


def _respell(texts: list[bytes]) -> None:
    """Replace the texts that are Booleans or numbers by their normal spelling."""
    numbers = dict[int, float]()
    for at, text in enumerate(texts):
        if not text or text[0] not in _RESPELLED_BEGINNINGS or not _RESPELLED.fullmatch(text):
            continue
        if text.isalpha():
            texts[at] = text.lower()
        elif isfinite(number := float(text)):
            numbers[at] = number
    for at, text in zip(numbers, write_numbers(list(numbers.values())), strict=True):
        texts[at] = text
