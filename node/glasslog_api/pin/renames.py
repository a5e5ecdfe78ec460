"""Connect a pin with earlier pins that use a former name of a Hub repository (pins.md, PN5).

The Hub tells the present name for a former one, but not the reverse. So it is asked about the names in earlier pins,
the most similar ones first. Other authors' pins count too, because an allowlist may name them beside the pinner.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from functools import cache
from typing import NamedTuple

from glasslog.predicates._source_names import (
    FORMER_NAME,
    FORMER_NAMES_MAX,
    add_former_sources,
    list_base_sources,
    list_former_sources,
)
from glasslog.predicates.field_types import Resource
from glasslog.predicates.model import list_with_ancestors
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source, is_on_hub, refer_to_source
from glasslog_api.arguments import OnNote
from glasslog_api.parts.model_cards import find_present_name
from glasslog_api.pin.history import require_lookup
from glasslog_api.publish.author_search import AuthorSearch, list_uris
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_host.errors import OperatingError
from glasslog_lab._hub_addresses import find_repository
from glasslog_lab._hub_errors import Failure
from glasslog_reader._lookup import query_name
from glasslog_reader._searching.log_entry import select
from glasslog_reader._searching.query import Query

_QUESTIONS_MAX = FORMER_NAMES_MAX - 1  # for one repository, because the Hub limits the rate of requests


def add_hub_name(pin: Pin) -> Pin:
    """Return a pin whose source is a web address on the Hub with the name by which model cards refer to it."""
    repository = find_repository(pin.source) if pin.source.lower().startswith(("https://", "http://")) else None
    if repository is None:
        return pin
    return replace(pin, evidence=(*pin.evidence, refer_to_source(HUB_PREFIX + repository, FORMER_NAME)))


class Renames:
    """Finds former names during one command. ``find_present_name`` asks the Hub only once about each repository."""

    def __init__(self) -> None:
        self.find_present_name = cache(find_present_name)
        self._pins: list[Pin] | None = None
        self._foreign_pins: list[Pin] | None = None

    def add_to(self, pin: Pin, typed: str, own: OwnEntries, on_note: OnNote) -> Pin:
        """Return a pin with the former names of its source and bases. ``typed`` is the source as it was given."""
        earlier = self._read_pins(own, on_note)
        # Each group has its own limit of questions, so that others' pins cannot displace the pinner's.
        groups = (earlier, self._read_foreign_pins(own, on_note))
        former = {digest_source(typed): typed}
        for pins in groups:
            declared = (base.uri for each in pins for base in list_with_ancestors(each.card_base_models) if base.uri)
            former |= {digest_source(each): each for each in self._find_former(pin.source, declared, on_note)}
        present = digest_source(pin.source)
        names = [refer_to_source(source, FORMER_NAME) for key, source in former.items() if key != present]
        bases = tuple(self.add_to_base(base, own, on_note) for base in pin.card_base_models)
        pin = replace(pin, card_base_models=bases, evidence=(*pin.evidence, *names))
        earlier.append(pin)
        return pin

    def add_to_base(self, base: Resource, own: OwnEntries, on_note: OnNote) -> Resource:
        """Return a model card's base with the former names under which it is pinned."""
        if base.uri is None:
            return base
        names, found = set(map(digest_source, list_base_sources(base))), list[str]()
        for pins in (self._read_pins(own, on_note), self._read_foreign_pins(own, on_note)):
            sources = [each.source for each in pins]
            if not names.isdisjoint(map(digest_source, sources)):
                sources = [each for each in sources if not all(_compare(each, base.uri))]
            found += self._find_former(base.uri, sources, on_note)
        return add_former_sources(base, found)

    def list_other_names(self, source: str, own: OwnEntries) -> list[str]:
        """Return the other sources under which the pinner has pinned a repository. An unreachable Hub is no error."""
        pins = self._read_pins(own, lambda _note: None) if is_on_hub(source) else []
        key = digest_source(source)
        found = [pin.source for pin in pins if key in map(digest_source, list_former_sources(pin.evidence))]
        with suppress(OperatingError):
            if pins and not found and (present := self.find_present_name(source[len(HUB_PREFIX) :])):
                others = self._find_former(HUB_PREFIX + present, (pin.source for pin in pins), lambda _note: None)
                return [HUB_PREFIX + present, *others]
        return found

    def list_pinned_names(self, source: str, search: AuthorSearch) -> list[str]:
        """Return the other sources of known authors' pins that the Hub now takes for the same repository.

        Only names with the same owner or the same last part are tried. An unreachable Hub is no error.
        """
        parts = filter(None, source[len(HUB_PREFIX) :].split("/")) if is_on_hub(source) else ()
        entries = [entry for part in parts for entry in search.search(query_name(part, list_uris(Pin), None))]
        pinned = (pin.source for entry, pin in select(entries, Pin) if search.is_known(entry.author))
        similar = [each for each in pinned if is_on_hub(each) and sum(_compare(each, source)) == 1]
        with suppress(OperatingError):
            if similar and (present := find_present_name(source[len(HUB_PREFIX) :], [Failure.NO_ANSWER])):
                return [HUB_PREFIX + present, *self._find_former(HUB_PREFIX + present, similar, lambda _note: None)]
        return []

    def _read_pins(self, own: OwnEntries, on_note: OnNote) -> list[Pin]:
        if self._pins is None:
            self._pins = []
            try:
                entries = require_lookup(own).search(Query(types=frozenset(Pin.type_uris()), author=own.key))
                self._pins += (pin for _, pin in select(entries, Pin))
            except OperatingError as error:
                on_note(f"Your earlier pins were not searched for former names of repositories: {error.fact}.")
        return self._pins

    def _read_foreign_pins(self, own: OwnEntries, on_note: OnNote) -> list[Pin]:
        if self._foreign_pins is None:
            self._foreign_pins = []
            try:
                entries = require_lookup(own).search(Query(types=frozenset(Pin.type_uris())))
                self._foreign_pins += (pin for entry, pin in select(entries, Pin) if entry.author_key != own.key)
            except OperatingError as error:
                on_note(f"Other authors' pins were not searched for former names of repositories: {error.fact}.")
        return self._foreign_pins

    def _find_former(self, present: str, candidates: Iterable[str], on_note: OnNote) -> list[str]:
        """Return the candidates, which are in log order, that the Hub redirects to ``present``."""
        wanted = digest_source(present)
        newest_first = dict.fromkeys(each for each in reversed([*candidates]) if is_on_hub(each))
        others = [each for each in newest_first if digest_source(each) != wanted]
        found = list[str]()
        for source in sorted(others, key=lambda each: _compare(each, present))[:_QUESTIONS_MAX]:
            try:
                repository = self.find_present_name(source[len(HUB_PREFIX) :])
            except OperatingError as error:
                if not _compare(source, present).name:  # the same name under another owner is probably this repository
                    raise
                # Trouble with an unrelated repository must not stop this pin, and the next request would fail too.
                on_note(f"The search for former names of {present} is incomplete: {error.fact}.")
                break
            if repository is not None and digest_source(HUB_PREFIX + repository) == wanted:
                found.append(source)
        return found


class _Difference(NamedTuple):
    """Which parts of two repositories' names differ."""

    name: bool
    owner: bool


def _compare(one: str, other: str) -> _Difference:
    (owner, _, name), (other_owner, _, other_name) = (each.lower().rpartition("/") for each in (one, other))
    return _Difference(name != other_name, owner != other_owner)
