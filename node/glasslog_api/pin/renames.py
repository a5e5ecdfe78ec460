"""Connect a pin with earlier pins that use a former name of a Hub repository (pins.md, PN5).

The Hub tells the present name for a former one, but not the reverse. So it is asked about the names in earlier pins,
the most similar ones first. Other authors' pins count too, because an allowlist may name them beside the pinner.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache

from glasslog.predicates._source_names import (
    FORMER_NAME,
    add_former_sources,
    list_base_sources,
)
from glasslog.predicates.field_types import Resource
from glasslog.predicates.model import list_with_ancestors
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source, is_on_hub, refer_to_source
from glasslog_api.arguments import OnNote
from glasslog_api.parts.model_cards import find_present_name
from glasslog_api.pin.history import require_lookup
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.verify.rules.references import REFERENCES_MAX
from glasslog_api.verify.search.pinned_names import QUESTIONS_MAX, compare_names
from glasslog_api.verify.search.pinned_references import cite_reference, list_pinned_references
from glasslog_artifacts.hub.hub_addresses import find_hub_repository
from glasslog_artifacts.hub.repository_names import find_repository
from glasslog_artifacts.weights.loader_references import LoaderReference
from glasslog_host.errors import OperatingError
from glasslog_reader.searching.log_entry import select
from glasslog_reader.searching.query import Query

_REFERENCES_BYTES_MAX = 8_000  # so that a pin has room for its files
_ADDRESS_CHARACTERS_MAX = 2_000  # of any URI in an attestation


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
        former = {digest_source(each): each for each in (typed, *self._find_short_name(pin.source, on_note))}
        for pins in groups:
            known = (source for each in pins for source in _list_named_sources(each))
            former |= {digest_source(each): each for each in self._find_former(pin.source, known, on_note)}
        present = digest_source(pin.source)
        names = [refer_to_source(source, FORMER_NAME) for key, source in former.items() if key != present]
        bases = tuple(self.add_to_base(base, own, on_note) for base in pin.card_base_models)
        pin = replace(pin, card_base_models=bases, evidence=(*pin.evidence, *names))
        earlier.append(pin)
        return pin

    def _find_short_name(self, source: str, on_note: OnNote) -> list[str]:
        """Return the name without its owner, if the Hub redirects it to this repository, as it does ``t5-small``."""
        short = source.rpartition("/")[2]
        try:
            present = self.find_present_name(short)
        except OperatingError as error:  # a proxy may reject any name without an owner
            on_note(f"The pin does not record whether {short} is a short name of this repository: {error.fact}.")
            return []
        is_same = present is not None and digest_source(HUB_PREFIX + present) == digest_source(source)
        return [HUB_PREFIX + short] if is_same else []

    def add_references(self, pin: Pin, references: Sequence[LoaderReference], own: OwnEntries, on_note: OnNote) -> Pin:
        """Return a pin that records what its files make a loader fetch, with the other names of those repositories."""
        cited, size = list[Resource](), 0
        for reference in references[:REFERENCES_MAX]:
            others = self._list_other_sources(reference, own, on_note)
            size += len(json.dumps([reference.file, reference.field, reference.address, others]))
            if size > _REFERENCES_BYTES_MAX or len(reference.address or "") > _ADDRESS_CHARACTERS_MAX:
                break  # `verify` finds the others in the files
            cited.append(cite_reference(reference, others))
        return replace(pin, evidence=(*pin.evidence, *cited))

    def _list_other_sources(self, reference: LoaderReference, own: OwnEntries, on_note: OnNote) -> list[str]:
        if (repository := find_hub_repository(reference.address)) is None:
            return []
        present = refer_to_source(HUB_PREFIX + (self.find_present_name(repository) or repository))
        sources = list_base_sources(self.add_to_base(present, own, on_note))
        return [source for source in sources if source != HUB_PREFIX + repository]

    def add_to_base(self, base: Resource, own: OwnEntries, on_note: OnNote) -> Resource:
        """Return a model card's base with the former names under which it is pinned."""
        if base.uri is None:
            return base
        names, found = set(map(digest_source, list_base_sources(base))), list[str]()
        for pins in (self._read_pins(own, on_note), self._read_foreign_pins(own, on_note)):
            sources = [each.source for each in pins]
            if not names.isdisjoint(map(digest_source, sources)):
                sources = [each for each in sources if not all(compare_names(each, base.uri))]
            found += self._find_former(base.uri, sources, on_note)
        return add_former_sources(base, found)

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
        for source in sorted(others, key=lambda each: compare_names(each, present))[:QUESTIONS_MAX]:
            try:
                repository = self.find_present_name(source[len(HUB_PREFIX) :])
            except OperatingError as error:
                if not compare_names(
                    source, present
                ).name:  # the same name under another owner is probably this repository
                    raise
                # Trouble with an unrelated repository must not stop this pin, and the next request would fail too.
                on_note(f"The search for former names of {present} is incomplete: {error.fact}.")
                break
            if repository is not None and digest_source(HUB_PREFIX + repository) == wanted:
                found.append(source)
        return found


def _list_named_sources(pin: Pin) -> Iterator[str]:
    """Yield the sources that a pin names: its own, its bases' and its references'."""
    yield from (base.uri for base in list_with_ancestors(pin.card_base_models) if base.uri)
    for reference, other_names in list_pinned_references(pin):
        names = (find_hub_repository(reference.address), *other_names)
        yield from (HUB_PREFIX + name for name in names if name is not None)
    yield pin.source
