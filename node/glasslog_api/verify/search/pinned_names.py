"""Find the pins of a Hub repository under all of its names: by what the pins record, or else by asking the Hub.

``verify``, ``withdraw`` and ``publish`` all search with this module, so that a veto reaches what a name can start.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple, Protocol

from glasslog.claims.lineage.pinned_sources import digest_names
from glasslog.predicates._source_names import FORMER_NAMES_MAX, list_former_sources
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source, is_on_hub
from glasslog_artifacts.hub.hub_addresses import REPOSITORY_NAME
from glasslog_artifacts.hub.hub_errors import Failure, Foreign, is_gone
from glasslog_artifacts.model_layout import PROOF_NAME
from glasslog_host.errors import OperatingError
from glasslog_reader.searching.log_entry import Entry, select
from glasslog_reader.searching.query import SUBJECT_ROLES, Query

type Pins = list[tuple[Entry, Pin]]

QUESTIONS_MAX = FORMER_NAMES_MAX - 1  # for one repository, because the Hub limits the rate of requests
VETO_COPY = "Not an approval: a copy of"  # how the description of the copy in a veto begins (PN8)
ALL_PINS = Query(types=frozenset(Pin.type_uris()))
_LINKED_NAMES_MAX = 64


class Pinners(Protocol):
    """The authors whose pins count."""

    def search_pins(self, query: Query) -> Iterable[Entry]:
        """Return their entries that match a query which names no author."""
        ...


class NameDifference(NamedTuple):
    """Which parts of two repositories' names differ. As a sort key, it puts the likeliest former name first."""

    name: bool
    owner: bool


def compare_names(one: str, other: str) -> NameDifference:
    """Return how two sources on the Hub differ."""
    (owner, _, name), (other_owner, _, other_name) = (each.lower().rpartition("/") for each in (one, other))
    return NameDifference(name != other_name, owner != other_owner)


def list_repositories(pin: Pin) -> list[str]:
    """Return the name of a pin's repository on the Hub and its former names; none for another source."""
    sources = (pin.source, *list_former_sources(pin.evidence))
    names = [source[len(HUB_PREFIX) :] for source in sources] if is_on_hub(pin.source) else []
    return [name for name in names if REPOSITORY_NAME.fullmatch(name) and "--" not in name]  # they become paths


def query_subject(digest: bytes) -> Query:
    """Return the query for the pins that have a source or a commit as a subject."""
    return Query(frozenset([digest]), SUBJECT_ROLES, types=ALL_PINS.types)


def find_by_subject(pinners: Pinners, digest: bytes) -> Pins:
    """Return the pins that have a source or a commit as a subject, in log order."""
    return _sort(pinners.search_pins(query_subject(digest)))


def _sort(entries: Iterable[Entry]) -> Pins:
    by_index = {entry.index: entry for entry in entries}
    return list(select([by_index[index] for index in sorted(by_index)], Pin))


def find_by_names(pinners: Pinners, repositories: Sequence[str]) -> Pins:
    """Return the pins of the repository that has these names, in log order, also under the former names in them."""
    keys = [digest_source(HUB_PREFIX + each) for each in repositories]
    found = [pair for key in keys for pair in _select_present_owner(_find_by_name(pinners, key), key)]
    by_name, linking = dict[bytes, Pins](), _drop_repetitions(found)
    reached = {entry.index: entry for entry, _ in found}
    for entry, pin in linking:  # grows during the loop
        for key in map(digest_source, list_former_sources(pin.evidence)):
            if key not in by_name and len(by_name) < _LINKED_NAMES_MAX:
                by_name[key] = _find_by_name(pinners, key)
            # A later pin under the former name is of another repository, which has taken that name.
            earlier = [pair for pair in by_name.get(key, ()) if pair[0].index < entry.index]
            linking += (pair for pair in _drop_repetitions(earlier) if pair[0].index not in reached)
            reached |= {each.index: each for each, _ in earlier}
    return _sort(reached.values())


def _find_by_name(pinners: Pinners, key: bytes) -> Pins:
    return [(entry, pin) for entry, pin in find_by_subject(pinners, key) if key in digest_names(pin) and pin.commit]


def _drop_repetitions(pins: Pins) -> Pins:
    """Keep the first pin of each commit under the same names. A veto copies a pin, possibly long after a rename."""
    first = dict[object, tuple[Entry, Pin]]()
    for entry, pin in pins:
        first.setdefault((pin.commit, digest_source(pin.source), digest_names(pin)), (entry, pin))
    return list(first.values())


def _select_present_owner(pins: Pins, key: bytes) -> Pins:
    """Return the pins of the repository that has a name now. After a rename, a new one can take the former name."""
    first = _drop_repetitions(pins)
    renamed = max((entry.index for entry, pin in first if digest_source(pin.source) != key), default=-1)
    if renamed < 0:
        return pins
    # The original of a copy may be by an author who does not count here, so that it is not dropped as a repetition.
    originals = [(entry, pin) for entry, pin in first if not (pin.description or "").startswith(VETO_COPY)]
    taken = {pin.commit for entry, pin in originals if entry.index > renamed}
    return [(entry, pin) for entry, pin in pins if pin.commit in taken] or pins


def ask_for_other_names(pinners: Pinners, repository: str, *, accepts_releases: bool) -> list[str]:
    """Return the names that the Hub redirects to the same repository, as far as a verdict needs them."""
    hub = HubNames(repository, frozenset(Failure))  # no failure is worth a wait here
    return hub.present if hub.is_release and accepts_releases else hub.list_names(pinners)


class HubNames:
    """Asks the Hub for the names of a repository. A failure is no error, and ``tolerated`` ones are not retried.

    Attributes:
        present: The repository's present name; empty if it is gone, or if the Hub does not answer.
        is_release: Whether its newest commit has a proof file.
    """

    def __init__(self, repository: str, tolerated: Collection[Failure]) -> None:
        self._tolerated, self._answers = tolerated, dict[str, Foreign]()
        self.present, self.is_release, self._head = list[str](), False, ""
        with suppress(OperatingError):
            info = self._ask(repository)
            if info is not None and REPOSITORY_NAME.fullmatch(name := str(info.id)) and "--" not in name:
                self.present, self._head = [name], str(info.sha)
                self.is_release = any(file.rfilename == PROOF_NAME for file in info.siblings or ())

    def list_names(self, pinners: Pinners) -> list[str]:
        """Return the present name and, unless it is pinned, the names in pins that the Hub redirects to it.

        The Hub tells the present name for a former one, but not the reverse.
        """
        names = list(self.present)
        with suppress(OperatingError):
            if names and not find_by_names(pinners, names):
                for name in self._list_candidates(pinners)[:QUESTIONS_MAX]:
                    if (other := self._ask(name)) is not None and str(other.id).lower() == names[0].lower():
                        names.append(name)
        return names

    def _list_candidates(self, pinners: Pinners) -> list[str]:
        """Return the names in all pins. A rename keeps the commits, and usually either the owner or the rest."""
        pins = [pin for _, pin in reversed(_sort(pinners.search_pins(ALL_PINS)))]
        pins.sort(key=lambda pin: (pin.commit != self._head, compare_names(pin.source, HUB_PREFIX + self.present[0])))
        return list(dict.fromkeys(name for pin in pins if pin.commit for name in list_repositories(pin)[:1]))

    def _ask(self, repository: str) -> Foreign:
        """Return the client's ``ModelInfo``; None if the repository is gone."""
        from glasslog_artifacts.hub.hub_requests import asking_hub

        if repository not in self._answers:
            try:
                with asking_hub(HUB_PREFIX + repository, self._tolerated) as hub:
                    self._answers[repository] = hub.model_info(repository)
            except OperatingError as error:
                if not is_gone(error):
                    raise
                self._answers[repository] = None
        return self._answers[repository]
