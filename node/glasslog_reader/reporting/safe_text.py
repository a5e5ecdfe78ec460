"""Make untrusted text safe to display in HTML and PDF reports (G9).

Characters that move, hide or reorder text are shown as code points: controls, line breaks in names, directional marks
and zero-width characters. Joiners, word separators and variation selectors stay where their script needs them. At most
four combining marks are kept on one letter.
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from hashlib import sha256

SHOWN_MAX = 600  # characters of one name or fact; the JSON has all
_MARKS_MAX = 4
_JOINERS = "\u200c\u200d"
_WORD_END = "\u200b"
_VARIANTS = frozenset(map(chr, (*range(0xFE00, 0xFE10), *range(0xE0100, 0xE01F0))))
UNSEEN = _VARIANTS.union(_JOINERS, _WORD_END)
"""Zero-width characters that are kept where their script needs them."""
_BLANK = frozenset("\u034f\u115f\u1160\u17b4\u17b5\u3164\uffa0\u2800")  # letters and marks that render as blank
ISOLATES = _FROM_LEFT, _FROM_RIGHT, _END = "\u2066", "\u2067", "\u2069"
ISOLATED = re.compile(f"[{_FROM_LEFT}{_FROM_RIGHT}]([^{_END}]*){_END}")
_STRONG = {"L": 0, "R": 1, "AL": 1}

# First words of the letters' names in Unicode.
_JOINING = frozenset((
    "ARABIC", "SYRIAC", "NKO", "MANDAIC", "MONGOLIAN", "ADLAM", "DEVANAGARI", "BENGALI", "GURMUKHI", "GUJARATI",
    "ORIYA", "TAMIL", "TELUGU", "KANNADA", "MALAYALAM", "SINHALA", "TIBETAN", "MYANMAR", "KHMER", "BALINESE",
    "JAVANESE", "SUNDANESE", "NEWA", "TIRHUTA", "CHAKMA", "GRANTHA",
))  # fmt: skip
_UNSPACED = frozenset(("THAI", "LAO", "KHMER", "MYANMAR", "TIBETAN", "BALINESE", "JAVANESE", "NEW", "TAI"))


def show(text: object, most: int = SHOWN_MAX) -> str:
    """Return untrusted text as one safe line, truncated with a notice if it is longer than ``most``."""
    full = str(text)
    if len(full) <= most:
        return "".join(_visible(full))
    digest = sha256(full.encode("utf-8", "surrogatepass")).hexdigest()[:16]
    left = len(full) - most
    return "".join(_visible(full[:most])) + f" … ({left} more characters in the JSON; sha256 of all: {digest}…)"


def show_lines(text: str) -> list[str]:
    """Return untrusted text as safe lines, without truncation."""
    plain = text.removeprefix("\ufeff").replace("\r\n", "\n").removesuffix("\n")
    return ["".join(_visible(line)) for line in plain.split("\n")]


def isolate(text: str) -> str:
    """Wrap safe text in Unicode directional isolates if it contains right-to-left letters."""
    if text.isascii() or not any(_STRONG.get(unicodedata.bidirectional(character)) for character in text):
        return text
    return f"{_FROM_RIGHT if find_direction(text) else _FROM_LEFT}{text}{_END}"


def find_direction(text: str) -> int:
    """Return 1 if most of a paragraph's letters are right-to-left, counting isolated text only if there is no other.

    The usual rule, by the first letter, would reverse an English sentence that begins with a right-to-left name.
    """
    for candidate in (ISOLATED.sub("", text), text):
        letters = Counter(_STRONG.get(unicodedata.bidirectional(character)) for character in candidate)
        if letters[0] or letters[1]:
            return int(letters[1] > letters[0])
    return 0


def spell_code_point(character: str) -> str:
    """Return what is shown in place of a character that is unsafe, or that no font has."""
    return f"⟨U+{ord(character):04X}⟩"


def _visible(text: str) -> list[str]:
    shown: list[str] = []
    marks = 0
    for at, character in enumerate(text):
        if character in UNSEEN:
            plain = _belongs(character, text[at - 1 : at], text[at + 1 : at + 2])
        else:
            marks = marks + 1 if unicodedata.category(character) in ("Mn", "Me") else 0
            plain = character.isprintable() and character not in _BLANK and marks <= _MARKS_MAX
        shown.append(character if plain else spell_code_point(character))
    return shown


def _belongs(character: str, before: str, after: str) -> bool:
    """Return whether a zero-width character is legitimate between these two characters in their script."""
    if character in _VARIANTS:
        return _name_script(before) == "CJK" or (character < "\uffff" and unicodedata.category(before or " ") == "So")
    scripts = _JOINING if character in _JOINERS else _UNSPACED
    return _name_script(before) in scripts and _name_script(before) == _name_script(after)


def _name_script(letter: str) -> str:
    """Return the script of a letter or mark, as the first word of its Unicode name; empty for other characters."""
    return unicodedata.name(letter, " ").split(" ")[0] if letter and unicodedata.category(letter)[0] in "LM" else ""
