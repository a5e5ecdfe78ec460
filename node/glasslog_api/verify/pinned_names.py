"""Find the pins of a Hub repository under all of its names: by what the pins record, or else by asking the Hub."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple, TypeAlias

from glasslog.claims.pinned_sources import digest_names
from glasslog.predicates._source_names import FORMER_NAMES_MAX, list_former_sources
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source, is_on_hub
from glasslog_api.verify.log_verdict import OpenLog
from glasslog_host.errors import OperatingError
from glasslog_lab._hub_addresses import REPOSITORY_NAME
from glasslog_lab._hub_errors import Failure, Foreign, is_gone
from glasslog_lab._model_layout import PROOF_NAME
from glasslog_reader._searching.log_entry import Entry, select
from glasslog_reader._searching.query import Query

Pins: TypeAlias = list[tuple[Entry, Pin]]

QUESTIONS_MAX = FORMER_NAMES_MAX - 1  # for one repository, because the Hub limits the rate of requests
_LINKED_NAMES_MAX = 64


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


def find_by_subject(log: OpenLog, digest: bytes) -> Pins:
    """Return the pins of the request's pinners that have a source or a commit as a subject, in log order."""
    lookup = log.witnessed
    found = (lookup.find([digest], types=[Pin], author=pinner, subjects_only=True) for pinner in log.request.pinners)
    return _sort(entry for entries in found for entry in entries)


def _sort(entries: Iterable[Entry]) -> Pins:
    by_index = {entry.index: entry for entry in entries}
    return list(select([by_index[index] for index in sorted(by_index)], Pin))


def find_by_names(log: OpenLog, repositories: Sequence[str]) -> Pins:
    """Return the pins of the repository that has these names, in log order, also under the former names in them."""
    keys = [digest_source(HUB_PREFIX + each) for each in repositories]
    found = [pair for key in keys for pair in _select_present_owner(_find_by_name(log, key), key)]
    by_name, linking = dict[bytes, Pins](), _drop_repetitions(found)
    reached = {entry.index: entry for entry, _ in found}
    for entry, pin in linking:  # grows during the loop
        for key in map(digest_source, list_former_sources(pin.evidence)):
            if key not in by_name and len(by_name) < _LINKED_NAMES_MAX:
                by_name[key] = _find_by_name(log, key)
            # A later pin under the former name is of another repository, which has taken that name.
            earlier = [pair for pair in by_name.get(key, ()) if pair[0].index < entry.index]
            linking += (pair for pair in _drop_repetitions(earlier) if pair[0].index not in reached)
            reached |= {each.index: each for each, _ in earlier}
    return _sort(reached.values())


def _find_by_name(log: OpenLog, key: bytes) -> Pins:
    return [(entry, pin) for entry, pin in find_by_subject(log, key) if key in digest_names(pin) and pin.commit]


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
    taken = {pin.commit for entry, pin in first if entry.index > renamed}
    return [(entry, pin) for entry, pin in pins if pin.commit in taken] or pins


def ask_for_other_names(log: OpenLog, repository: str) -> list[str]:
    """Return the names that the Hub redirects to the same repository: its present one, and those in pins.

    The Hub tells the present name for a former one, but not the reverse. If it does not answer, none is known.
    """
    names = list[str]()
    with suppress(OperatingError):
        if (info := _ask(repository)) is None or not REPOSITORY_NAME.fullmatch(present := str(info.id)):
            return []
        names += [present] if "--" not in present else []
        is_release = any(file.rfilename == PROOF_NAME for file in info.siblings or ())
        if (is_release and log.request.accepts_releases) or find_by_names(log, names):
            return names
        for name in _list_candidates(log, present, str(info.sha))[:QUESTIONS_MAX]:
            if (other := _ask(name)) is not None and str(other.id).lower() == present.lower():
                names.append(name)
    return names


def _list_candidates(log: OpenLog, present: str, head: str) -> list[str]:
    """Return the names in all pins. A rename keeps the commits, and usually either the owner or the rest."""
    queries = (Query(types=frozenset(Pin.type_uris()), author=pinner) for pinner in log.request.pinners)
    pins = [pin for _, pin in reversed(_sort(entry for query in queries for entry in log.witnessed.search(query)))]
    pins.sort(key=lambda pin: (pin.commit != head, compare_names(pin.source, HUB_PREFIX + present)))
    return list(dict.fromkeys(name for pin in pins if pin.commit for name in list_repositories(pin)[:1]))


def _ask(repository: str) -> Foreign:
    """Return the client's ``ModelInfo``; None if the repository is gone. No failure is worth a wait here."""
    from glasslog_lab._hub_requests import asking_hub

    try:
        with asking_hub(HUB_PREFIX + repository, frozenset(Failure)) as hub:
            return hub.model_info(repository)
    except OperatingError as error:
        if not is_gone(error):
            raise
    return None
