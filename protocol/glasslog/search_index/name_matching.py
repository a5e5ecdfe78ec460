"""Parse what people type or paste as a name, and grade how well an attestation matches it (J18, J19).

The explorer's ``search/matching.ts`` does the same, and ``tests/vectors/name-search.json`` holds both to it.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from enum import IntEnum
from functools import cached_property

from glasslog.search_index.name_lists import Named, join_words, list_name_words
from glasslog.search_index.search_keys import list_query_words
from glasslog.text.percent_encoding import unquote

QUERY_MAX = 500
_WRAPPING = " \t\r\n\u00a0<>\"'`“”"
_OPTIONS = re.ASCII | re.IGNORECASE
_REPOSITORY = (
    r"(?:(models|datasets|spaces)/)?([\w.-]+(?:/(?!(?:tree|blob|resolve|raw|commits?|discussions|viewer)/)[\w.-]+)?)"
    r"(?:(?:@|/(?:tree|blob|resolve|raw|commit)/)([^/?#]+))?"
)
_HUB = re.compile(
    r"(?:(?:https?://)?(?:www\.|git@)?(?:huggingface|hf)\.co[/:](?:api/)?|hf://|pkg:/*huggingface/)" + _REPOSITORY,
    _OPTIONS,
)
_PACKAGE = re.compile(r"pkg:/*([a-z][a-z0-9.+-]*)/([^@?#]+)(?:@([^?#]*))?", _OPTIONS)
_ADDRESS = re.compile(r"[a-z][a-z0-9.+-]*://(?:www\.)?([^?#]+)", _OPTIONS)
_PLAIN = re.compile(r"(?:(datasets)/)?([\w.-]+/[\w.-]+)(?:@([\w.-]+))?/?", _OPTIONS)
_TITLE = re.compile(r"(.+)@([^@]+)", re.DOTALL)
_COMMIT = re.compile("[0-9a-f]{7,40}")


class Grade(IntEnum):
    """How an attestation matches a query, best first."""

    EXACT = 0
    WORDS = 1
    PREFIX = 2
    INFIX = 3
    NAME = 4
    NEAR = 5


@dataclass(frozen=True)
class NameQuery:
    """A parsed query. A *reference*, such as a URL or ``owner/name``, means one repository or package."""

    path: str
    is_reference: bool = False
    registry: str = ""
    kind: str = ""
    version: str = ""

    @cached_property
    def _title(self) -> NameQuery | None:
        """Free text as ``NAME@VERSION``, as commands and pages print a model; None if it has no version."""
        found = _TITLE.fullmatch(self.path)
        if self.is_reference or found is None:
            return None
        version = found[2].strip(_WRAPPING).lower()
        if not version:
            return None
        return NameQuery(found[1].strip(_WRAPPING), version=version)

    @cached_property
    def variants(self) -> list[tuple[list[str], tuple[Grade, Grade, Grade, Grade]]]:
        """The word lists to try, each with its grades for whole words, prefixes, infixes and near misses."""
        texts = [(self.path, (Grade.WORDS, Grade.PREFIX, Grade.INFIX, Grade.NEAR))]
        only_name = (Grade.NAME, Grade.NAME, Grade.NEAR, Grade.NEAR)
        if self.is_reference:
            texts.append((self.path.rpartition("/")[2], only_name))
        elif self._title is not None:
            texts.append((self._title.path, only_name))
        spellings = [(each, grades) for text, grades in texts for each in dict.fromkeys([text, join_words(text)])]
        return [(words, grades) for text, grades in spellings if (words := list_query_words(text))]

    def grade(self, named: Named) -> Grade | None:
        """Return how well an attestation's names match; None if they do not."""
        if self.kind in ("", named.kind) and self._is_exact(named):
            return Grade.EXACT
        words = list_name_words(named)
        levels = [(_compare_all(sought, words), grades) for sought, grades in self.variants]
        return min((grades[level] for level, grades in levels if level is not None), default=None)

    def is_result(self, grade: Grade) -> bool:
        """Return whether a match is a result. Any other is only a suggestion."""
        return grade <= (Grade.EXACT if self.is_reference else Grade.INFIX)

    def _is_exact(self, named: Named) -> bool:
        readings = [self] if self._title is None else [self, self._title]
        stated = [parse_query(name) for name in named.names]
        return any(reading.is_same(name, named.version) for reading in readings for name in stated)

    def is_same(self, stated: NameQuery, attested: str) -> bool:
        """Return whether a stated name is this one. ``attested`` is the version that its attestation has besides."""
        short, long = sorted([self.version, stated.version], key=len)
        is_commit = bool(_COMMIT.fullmatch(short) and _COMMIT.fullmatch(long)) and long.startswith(short)
        return (
            _is_same_path(self.path.lower(), stated.path.lower())
            and (self.registry == stated.registry or not self.registry or (not stated.registry and stated.is_reference))
            and (self.version in ("", stated.version, attested.lower()) or is_commit)
        )


def parse_query(typed: str) -> NameQuery:
    """Parse a Hub URL, a package URL, another URL, ``owner/name`` or free text."""
    text = typed[:QUERY_MAX].strip(_WRAPPING)
    if found := _HUB.match(text):
        path, kind = re.sub(r"\.(?:git)?$", "", found[2]), (found[1] or "models").lower()[:-1]
        return NameQuery(path, is_reference=True, registry="huggingface", kind=kind, version=_read_version(found[3]))
    if found := _PACKAGE.match(text):
        return NameQuery(
            unquote(found[2]), is_reference=True, registry=found[1].lower(), version=_read_version(found[3])
        )
    if found := _ADDRESS.match(text):
        return NameQuery(unquote(found[1]).rstrip("/"), is_reference=True, registry="url")
    if found := _PLAIN.fullmatch(text):
        return NameQuery(
            found[2], is_reference=True, kind="dataset" if found[1] else "", version=_read_version(found[3])
        )
    return NameQuery(text)


def _is_same_path(sought: str, stated: str) -> bool:
    """Commands and pages cut a long name, and end it with an ellipsis."""
    start = sought.removesuffix("…")
    if not start:
        return False
    if start == sought:
        return sought == stated
    return stated.startswith(start)


def _read_version(text: str | None) -> str:
    """The default branch is no particular version."""
    return "" if text in (None, "main", "master") else unquote(text or "").lower()


def _compare_all(sought: Sequence[str], words: Collection[str]) -> int | None:
    """Return the worst of each sought word's best comparison; None if one of them matches no word."""
    worst = 0
    for each in sought:
        levels = [level for word in words if (level := compare_words(each, word)) is not None]
        if not levels:
            return None
        worst = max(worst, min(levels))
    return worst


def compare_words(sought: str, word: str) -> int | None:
    """Return 0 for the same word, 1 for a prefix, 2 for an infix, 3 for a near miss, and otherwise None."""
    if sought == word:
        return 0
    if len(sought) < 2 or "0" <= sought[0] <= "9":
        return None
    if word.startswith(sought):
        return 1
    if len(sought) >= 3 and sought in word[2:]:
        return 2
    if sought[0] != word[0]:
        return None
    allowed = 2 if len(sought) >= 8 else 1 if len(sought) >= 3 else 0
    if len(word) < len(sought) - allowed:
        return None
    distances = _list_distances(sought, word[: len(sought) + allowed + 1])
    return 3 if (min(distances) if len(sought) >= 5 else distances[-1]) <= allowed else None


def _list_distances(sought: str, word: str) -> list[int]:
    """Return the edit distance to each prefix of ``word``. Swapping two neighbours is one edit."""
    earlier, last = list[int](), list(range(len(word) + 1))
    for i, letter in enumerate(sought):
        row = [i + 1]
        for j, other in enumerate(word):
            cost = min(last[j + 1] + 1, row[j] + 1, last[j] + (letter != other))
            is_swap = i and j and letter == word[j - 1] and sought[i - 1] == other
            row.append(min(cost, earlier[j - 1] + 1) if is_swap else cost)
        earlier, last = last, row
    return last
