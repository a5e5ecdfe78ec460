"""Validate and evaluate SPDX licence expressions (SPDX 3.0.1, annex B), and suggest corrections for misspelt ones.

Readers accept any plausible text, because the log contains old entries. The pre-submission check requires a well-formed
expression with identifiers from the SPDX list (specs/protocol/attestations.md, V13).

The library license-expression cannot replace this module. Measured with its release 30.4.4:

- Its parser reads the malformed ``(MIT) GPL-3.0-only OR`` as a choice, so that text would pass an allowlist of MIT. It
  also accepts ``MIT AND ISC AND``, and raises IndexError for ``()``.
- Its list is ScanCode's and not SPDX's. It accepts ``GPL`` and ``BSD-2``, lacks one SPDX licence, takes eight others
  for exceptions, and renames 24 identifiers.
- It reads that list from a file, and the protocol does no I/O. Importing and loading it takes 42 ms, against 4 ms.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from functools import cache
from itertools import pairwise

from glasslog.predicates.hub_licence_ids import FAMILIES, HUB_LICENCES, SPDX_NAMES
from glasslog.predicates.name_suggestions import find_near
from glasslog.predicates.spdx_licence_ids import EXCEPTIONS, LICENCES

_WORD = re.compile(r"[()]|[^\s()]+")
_REFERENCE = re.compile(r"(DocumentRef-[A-Za-z0-9.-]+:)?LicenseRef-[A-Za-z0-9.-]+")
_ADDITION = re.compile(r"(DocumentRef-[A-Za-z0-9.-]+:)?AdditionRef-[A-Za-z0-9.-]+")
_OPENS, _JOINS, _EXCEPTS, _LICENCE, _EXCEPTION, _CLOSES = range(6)  # token kinds
_ENDS = (_LICENCE, _EXCEPTION, _CLOSES)  # an expression may end after these
_OPERATORS = frozenset(("AND", "OR", "WITH"))
_FILLING = re.compile(r"\b(?:the|gnu|licen[cs]es?|version)\b|v(?=\s*\d)")
_UNKNOWN = frozenset(("NOASSERTION", "NONE", "UNKNOWN"))
_POINT_ZERO = re.compile(r"(?<=\d)\.0(?![\d.])")
_NAME_CHARACTERS_MAX = 100
_BRACKETS_MAX = 64
_NOT_PLAIN = re.compile(r"[^a-z0-9+]")


def check_licence(text: str) -> str | None:
    """Return a hint on how to fix an invalid licence expression; None if it is valid."""
    if is_expression(text):
        return None
    meant = correct_licence(text) or find_near(text[:_NAME_CHARACTERS_MAX], LICENCES)
    if meant is not None:
        return f"did you mean {meant}?"
    if text.upper() in _UNKNOWN:
        return "it names no licence: write LicenseRef-NAME for a custom one, or leave out a field that is optional"
    if text.upper() == "OTHER":
        return "it names no licence: write LicenseRef-NAME, where NAME is such as a model card's license_name"
    if all(_is_word(word) for word in _WORD.findall(text)):
        return "its licences, AND, OR, WITH and brackets are in an invalid order"
    return "SPDX lists no such licence: write LicenseRef-NAME for a custom licence"


def is_expression(text: str) -> bool:
    """Return whether text is a well-formed expression with correctly spelt identifiers from the SPDX list."""
    depth, before = 0, _OPENS
    for word in _WORD.findall(text):
        if word == "(":
            fits, now, depth = before in (_OPENS, _JOINS), _OPENS, depth + 1
        elif word == ")":
            fits, now, depth = before in _ENDS and depth > 0, _CLOSES, depth - 1
        elif word == "WITH":
            fits, now = before == _LICENCE, _EXCEPTS
        elif word in _OPERATORS:
            fits, now = before in _ENDS, _JOINS
        elif before == _EXCEPTS:
            fits, now = word in EXCEPTIONS or _ADDITION.fullmatch(word) is not None, _EXCEPTION
        else:
            fits, now = before in (_OPENS, _JOINS) and _is_licence(word), _LICENCE
        if not fits:
            return False
        before = now
    return depth == 0 and before in _ENDS


def is_allowed(expression: str, allowed: Collection[str]) -> bool:
    """Return whether an expression can be complied with by following only the allowed licences, in any letter case.

    OR needs one side and AND needs both. A licence WITH an exception must be allowed in that form, because an addition
    can also restrict. A malformed expression is allowed only if it is listed literally. Two names of one licence, such
    as GPL-3.0 and GPL-3.0-only, are equal.
    """
    listed = set(map(_list_plain_words, allowed))

    def evaluate(words: tuple[str, ...]) -> bool:
        if words in listed:
            return True
        for operator, combine in (("OR", any), ("AND", all)):  # OR binds least
            if len(operands := _split_at(words, operator)) > 1:
                return combine(map(evaluate, operands))
        if words[:1] == ("(",):
            return evaluate(words[1:-1])
        is_or_later = len(words) == 1 and words[0].endswith("+")  # which is a choice
        return is_or_later and _list_plain_words(words[0][:-1]) in listed

    words = _list_plain_words(expression)
    return words in listed or (_is_well_formed(words) and evaluate(words))


def _list_plain_words(expression: str) -> tuple[str, ...]:
    """Return the words of an expression in upper case, with one name for each licence."""
    return tuple(_find_synonyms().get(found[0], found[0]) for found in _WORD.finditer(expression.upper()))


@cache
def _find_synonyms() -> dict[str, str]:
    synonyms = {name: f"{name}-only" for name in LICENCES if f"{name}-only" in LICENCES}
    synonyms |= {HUB_LICENCES[name]: spdx for name, spdx in SPDX_NAMES.items()}
    return {name.upper(): meant.upper() for name, meant in synonyms.items()}


def _split_at(words: tuple[str, ...], operator: str) -> list[tuple[str, ...]]:
    """Split words at an operator outside all brackets."""
    operands, start, depth = list[tuple[str, ...]](), 0, 0
    for at, word in enumerate(words):
        depth += (word == "(") - (word == ")")
        if word == operator and not depth:
            operands.append(words[start:at])
            start = at + 1
    return [*operands, words[start:]]


def _is_well_formed(words: tuple[str, ...]) -> bool:
    """Check only the order of the words, so that a licence which a later SPDX list adds can be an alternative."""
    known = [
        word if word in "()" or word in _OPERATORS else "LLVM-exception" if before == "WITH" else "MIT"
        for before, word in pairwise(("", *words))
    ]
    return words.count("(") <= _BRACKETS_MAX and is_expression(" ".join(known))


def correct_licence(text: str) -> str | None:
    """Return the SPDX expression for an informal name such as ``gplv3`` or ``mit or apache 2.0``; None if unknown."""
    if is_expression(text):
        return text
    words = [_find_word(part) for part in _split(text)]
    meant = _join([word for word in words if word is not None])
    return meant if None not in words and is_expression(meant) else None


def correct_case(text: str) -> str:
    """Return an expression in SPDX's spelling, given that of a model card. Any other text stays as it is."""
    words: list[str] = _WORD.findall(text)
    if is_expression(text) or not words:
        return text
    known = {name.lower(): name for name in (*LICENCES, *EXCEPTIONS, *_OPERATORS)}
    # Somebody who types BSD or GPL has more likely forgotten the version than meant the Hub's family of licences.
    known |= {name: meant for name, meant in HUB_LICENCES.items() if name not in FAMILIES or name in words}
    return _join([known.get(word.lower()) or word for word in words])


def _is_licence(word: str) -> bool:
    return word in LICENCES or (word.endswith("+") and word[:-1] in LICENCES) or bool(_REFERENCE.fullmatch(word))


def _is_word(word: str) -> bool:
    return word in "()" or word in _OPERATORS or word in EXCEPTIONS or _is_licence(word)


def _split(text: str) -> list[str]:
    """Split text at brackets and operators, keeping the spaces inside a name: ``Apache 2.0 or MIT``."""
    parts = re.split(r"([()]|\s(?:and|or|with)\s)", text, flags=re.IGNORECASE)
    return [part.strip() for part in parts if part.strip()]


def _find_word(word: str) -> str | None:
    if word.upper() in _OPERATORS or word in "()":
        return word.upper()
    if _is_licence(word):
        return word
    return next((exception for exception in EXCEPTIONS if exception.lower() == word.lower()), None) or _find_licence(
        word
    )


def _join(words: list[str]) -> str:
    spaced = [word if word == "(" or after == ")" else f"{word} " for word, after in pairwise([*words, ""])]
    return "".join(spaced).strip()


def _find_licence(text: str) -> str | None:
    plain, names = _plain(text), _by_plain_name()
    if plain in names or not plain.endswith("+"):
        return names.get(plain)
    later = names.get(plain[:-1], "").removesuffix("-only") + "-or-later"
    return later if later in LICENCES else None


@cache
def _by_plain_name() -> dict[str, str]:
    """Map normalised names (no case, punctuation or filler words) to SPDX identifiers; GPL-3.0 becomes GPL-3.0-only."""
    listed = [name for name in sorted(LICENCES) if not name.endswith("+")]
    return {_plain(name): f"{name}-only" if f"{name}-only" in LICENCES else name for name in listed}


def _plain(text: str) -> str:
    return _NOT_PLAIN.sub("", _POINT_ZERO.sub("", _FILLING.sub("", text.lower())))
