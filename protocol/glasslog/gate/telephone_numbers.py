"""Recognise telephone numbers in a text (V15).

Almost any row of digits is a valid number somewhere. So patterns first select the candidates that are written as only
telephone numbers are, and ``phonenumbers`` then compares the international ones with their numbering plans.
"""

from __future__ import annotations

import re
from functools import cache
from unicodedata import normalize

lazy import phonenumbers  # most attestations have no candidate, and the import takes 20 ms

_compile = cache(re.compile)  # most commands that import this module check nothing
_LABEL = (
    r"(?:t[eé]l(?:[eé](?:phone|fon[eo]?))?|(?:cell)?phone|mobile?|fax|whatsapp|call (?:me|us)|тел(?:ефон)?"
    r"|電話(?:番号)?|电话|手机|전화(?:번호)?)(?:[ _]?(?:number|nummer|no|nr))?"
)
_ASCII_STEMS = re.compile("tel|phone|mobil|fax|whatsapp|call ")  # of every label, and five times as fast to search
_NAME = rf"(?:^|[ _.-]|(?<=[a-z])(?=[A-Z]))(?i:{_LABEL})$"
_DASHES = re.compile("[\u2010-\u2015\u2212\u30fc]")
# A row of digits that is not the start of a digest, and has no unit after it.
_DIGITS = r"\d(?:[ ()./-]{0,3}\d){6,19}+(?![a-z%]|[,:]\d| (?:tokens|bytes|steps|samples|examples|rows|records|param))"
# A plus sign inside a word belongs to a version, a time, an exponent or base64. JSON writes a line break as `\n`.
_INTERNATIONAL = rf"\+(?:(?<![a-z0-9+/]\+)|(?<=\\n\+)){_DIGITS}"
_NORTH_AMERICAN = r"\([2-9]\d\d\) [2-9]\d\d-\d{4}(?![\w-])"  # no other number is written in this way
# Unlike a count, a national number has a trunk prefix, an area code in parentheses, or a last group of four digits.
_NATIONAL_START = r"\+ |00?[1-9]|(?:[18] ?)?\(\d{2,3}\)|\(0\d|(?:1[ .-])?\d{3}[ .-]\d{3,4}[ .-]\d{4}"
_LABELLED = rf"({_LABEL})[\s.:=*#\"']{{0,6}}(?:(?:is|at|on) )?(?={_NATIONAL_START})((?:\+ |\()?{_DIGITS})"
# A decimal fraction, an IPv4 address, a date in either order, and a round count.
_OTHER_NUMBER = (
    r"\+?(?:\d+\.\d+(?![\d.])|(?:\d{1,3}\.){3}\d{1,3}$|\d{4}-[01]\d-[0-3]\d\b"
    r"|[0-3]\d[./-][0-3]\d[./-]\d{4}\b|.*000 ?000$)"
)
_NATIONAL_DIGITS = range(9, 16)  # more than a date has, and at most as many as E.164 allows
_TRIES_MAX = 3  # for one candidate, which bounds the time for a text of nothing but candidates


def names_telephone(name: str) -> bool:
    """Return whether a field's name announces a telephone number, as ``contactPhone`` does."""
    return _compile(_NAME).search(name) is not None


def list_candidates(text: str, *, is_labelled: bool = False) -> list[str]:
    """Return the parts of a text that are written like telephone numbers; ``is_labelled`` if its field names one."""
    if len(text) < 8:
        return []
    if is_labelled:
        text = f"phone {text}"
    if not text.isascii():
        text = _DASHES.sub("-", normalize("NFKC", text))  # also converts full-width digits and no-break spaces
    text = text.lower()
    candidates: list[str] = _compile(_INTERNATIONAL).findall(text) if "+" in text else []
    if ") " in text:
        candidates += _compile(_NORTH_AMERICAN).findall(text)
    if text.isascii() and _ASCII_STEMS.search(text) is None:
        return candidates
    for match in _compile(_LABELLED).finditer(text):
        before = text[match.start() - 1 : match.start()]
        if not (before.isascii() and before.isalpha()):  # as in "hotel"; a look-behind would slow down the search
            candidates.append(match[2])
    return candidates


def is_telephone_number(candidate: str) -> bool:
    """Return whether a candidate is a telephone number, and no other kind of number."""
    if _compile(_OTHER_NUMBER).match(candidate):
        return False
    groups: list[str] = re.findall(r"\d+", candidate)
    if len(groups) > 2 and all(int(group) % 32 == 0 or int(group) % 50 == 0 for group in groups):
        return False  # sizes, such as 256-512-1024
    if candidate.startswith("+"):
        return phonenumbers.PhoneNumberMatcher(candidate, None, max_tries=_TRIES_MAX).has_next()
    # The country is unknown. Trying every plan would accept almost anything, and cost a node milliseconds each time.
    return sum(map(len, groups)) in _NATIONAL_DIGITS
