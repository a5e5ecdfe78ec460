"""The names of a Hub repository that was renamed, as pins and references to base models record them (pins.md, PN5)."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import cast

from glasslog.predicates.field_types import Resource

FORMER_NAME = "former name"
"""The name of the items in a pin's ``evidence`` that are former names of its source."""
FORMER_NAMES_MAX = 16
_FORMER_SOURCES = "formerSources"  # an annotation of the reference to a base
_HUB = "hf://"
_CARD_SPELLING = re.compile(
    r"(?:https://huggingface\.co/|hf://)?([A-Za-z0-9][\w.-]*(?:/[A-Za-z0-9][\w.-]*)?)/*", re.ASCII
)


def read_spelling(name: str) -> str | None:
    """Return the source that the ``name`` of a reference to a base stands for; None if it is other text."""
    found = _CARD_SPELLING.fullmatch(name)
    return None if found is None else _HUB + found[1]


def list_base_sources(base: Resource) -> list[str]:
    """Return every source under which a model card's base may be pinned, its present name first."""
    if base.uri is None or not base.uri.lower().startswith(_HUB):
        return [] if base.uri is None else [base.uri]
    former = read_sources((base.annotations or {}).get(_FORMER_SOURCES))
    distinct = dict[str, str]()
    for source in filter(None, (base.uri, read_spelling(base.name or ""), *former)):
        distinct.setdefault(source.lower().rstrip("/"), source)
    return list(distinct.values())


def add_former_sources(base: Resource, sources: Iterable[str]) -> Resource:
    """Return the reference to a base with these further names. Those that it has already are not repeated."""
    plain = replace(base, annotations=None)
    named = replace(base, annotations={_FORMER_SOURCES: [*list_base_sources(base)[1:], *sources]})
    former = list_base_sources(named)[len(list_base_sources(plain)) :]
    return replace(base, annotations={_FORMER_SOURCES: former}) if former else plain


def read_sources(value: object) -> list[str]:
    """Return the Hub sources in an annotation, which may hold any JSON value."""
    listed = cast("list[object]", value) if isinstance(value, list) else []
    return [each for each in listed if isinstance(each, str) and each.startswith(_HUB)][:FORMER_NAMES_MAX]


def list_former_sources(evidence: Iterable[Resource]) -> list[str]:
    """Return the former names of a pin's source, given the pin's ``evidence``."""
    return read_sources([each.uri for each in evidence if each.name == FORMER_NAME])
