"""The names of models, datasets and labs in a leaf, and the files that list their words by range (J19, J20).

Version 1 of these files must never change, because mirrors are compared byte for byte.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import NamedTuple

from glasslog.encoding.codec import Value
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.ledger.entry import STATEMENT_START, DecodedEntry, read_entry
from glasslog.search_index.shards import SMALL, Range
from glasslog.search_index.text_cache import WordCache

_HEADER = b"glasslog/search-names/v1\n"
_NAME_MAX = 255
_KINDS = {
    f"urn:glasslog:predicate:{name}:v1": kind
    for name, kind in (
        ("model", "model"),
        ("release", "model"),
        ("dataset", "dataset"),
        ("author", "lab"),
        ("publisher", "publisher"),
    )
}
_MAY_HAVE_NAMES = re.compile("|".join(_KINDS).encode())
_BETWEEN_LETTERS = re.compile(r"(?<=[A-Za-z])[-_ .](?=[A-Za-z])")
_AROUND_PACKAGE = re.compile(r"^pkg:[^/]*/([^@]*).*", re.DOTALL)
_WORDS = WordCache(str)


class Named(NamedTuple):
    """What an attestation is about (a model, dataset, lab or publisher), and the names that it states for that."""

    kind: str
    names: tuple[str, ...]
    is_of_publisher: bool = False
    version: str = ""


def read_named(leaf: bytes) -> Named | None:
    """Return the names in a leaf; None unless it is an attestation of a type that names something."""
    return find_names(leaf, read_entry(leaf)) if _MAY_HAVE_NAMES.search(leaf) else None


def find_names(leaf: bytes, entry: DecodedEntry | None) -> Named | None:
    """Return ``read_named`` of a leaf, given the result of ``read_entry``."""
    if entry is None or not leaf.startswith(STATEMENT_START):
        return None
    inner = entry[1]
    type_uri = _field(inner, "predicateType")
    if is_envelope := type_uri == ENVELOPE_TYPE:
        inner = _field(inner, "predicate")
        type_uri = _field(inner, "predicateType")
    if not isinstance(type_uri, str) or type_uri not in _KINDS:
        return None
    subjects, predicate = _field(entry[1], "subject"), _field(inner, "predicate")
    # A restated lineage is no claim of the member who logged it (PB10).
    if _field(predicate, "format") == "restated":
        return None
    organisation = _field(predicate, "organisation")
    stated = (
        _field(subjects[0] if isinstance(subjects, list) and subjects else None, "name"),
        _field(predicate, "name"),
        _field(predicate, "purl"),
        _field(predicate, "identifier"),
        _field(organisation, "name"),
        _field(organisation, "domain"),
    )
    names = {name[:_NAME_MAX]: None for name in stated if isinstance(name, str) and name}
    is_of_publisher = is_envelope or _KINDS[type_uri] == "publisher"
    version = _field(predicate, "version")
    return Named(_KINDS[type_uri], tuple(names), is_of_publisher, version if isinstance(version, str) else "")


def _field(value: Value, name: str) -> Value:
    return value.get(name) if isinstance(value, dict) else None


def join_words(text: str) -> str:
    """Drop single separators between ASCII letters, so that ``tiny-llama`` and ``tinyllama`` find each other."""
    return _BETWEEN_LETTERS.sub("", text)


def list_name_words(named: Named) -> set[str]:
    """Return the words of the names, as written and joined, without a package URL's type and version."""
    names = [_strip_package(name) for name in named.names]
    return _WORDS.convert_words([*names, *map(join_words, names)])


def _strip_package(name: str) -> str:
    return package[1] if (package := _AROUND_PACKAGE.match(name)) else name


def list_name_paths(span: Range) -> list[str]:
    """Return the paths of a range's name lists, in the order of their numbers."""
    return [f"{span.folder}/names-v1-{number}" for number in range(span.leaves // SMALL)]


def collect_names(found: Iterable[Named]) -> bytes:
    """Return the words of an entry bundle's names, a line each. They are the same in a small and a large range."""
    lines = {f"{word} {'p' if named.is_of_publisher else 'm'}\n" for named in found for word in list_name_words(named)}
    return "".join(lines).encode()


def post_names(span: Range, bundle: int, words: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield an entry bundle's postings from ``collect_names``, each with the number of its name list."""
    place = f" {bundle - span.bundles.start:02x}\n".encode()
    for line in words.splitlines():
        yield ord(line.decode()[0]) % (span.leaves // SMALL), line + place


def make_name_list(postings: bytes) -> bytes:
    """Return a name list, from all its postings joined in any order."""
    rows = groupby(sorted(postings.splitlines()), key=lambda posting: posting[:-2])
    return _HEADER + b"".join(start + b"".join(posting[-2:] for posting in group) + b"\n" for start, group in rows)
