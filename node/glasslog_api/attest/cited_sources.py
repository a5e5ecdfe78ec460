"""Check that a reference by id can mean only one author's entry, before it is logged for good (V17).

An id is the digest of a statement, which any member can log. A reference resolves to whoever did so before it (Q6), and
that author can then stop the citing model by a withdrawal. A validator can order its own copy before the original, so
neither a missing source nor the first of several may be taken for granted.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.lineage.work_inputs import list_inputs
from glasslog.encoding.statement import decode_statement
from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import Fault, GateError, make_waiver
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog_api.attest.attestation_lookup import is_queued
from glasslog_api.attest.publisher_references import list_copies, list_places, open_own_log
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.text_files import quote
from glasslog_reader.lookup import Lookup

_CITING_TYPES = {uri: kind for kind in (Model, Dataset, TrainingRun, Release) for uri in kind.type_uris()}


class _Citation(NamedTuple):
    """A reference to the id ``source``, in the statement that has the id ``by`` and this position in its batch."""

    position: int
    by: bytes
    source: bytes
    reference: Resource


class SourceCheck(NamedTuple):
    """The sources without a definite author, and a note on each other author whom a reference cites without a name."""

    faults: list[Fault]
    notes: list[str]


def check_sources(items: Sequence[bytes], node: str, waivers: Collection[str], spool: Path | None = None) -> list[str]:
    """Refuse encoded statements whose sources have no definite author, before they go to a node. Return the notes.

    An unreadable log stops nothing, because a spool must work while the node is down.

    Raises:
        OperatingError: GATE-09.
    """
    checked = SourceCheck([], [])
    if any(_list_citations(items)):
        is_accepted, is_spooled = partial(is_queued, node=node, spool=None), partial(is_queued, node=None, spool=spool)
        with suppress(OperatingError, ProtocolError), open_own_log(node) as (lookup, author):
            checked = examine_sources(items, lookup, author, is_accepted, is_spooled)
    refuse_unwaived(checked.faults, waivers, len(items))
    return checked.notes


def refuse_unwaived(faults: Sequence[Fault], waivers: Collection[str], count: int) -> None:
    """Raise the findings about a batch of ``count`` statements that are not waived."""
    refused = [fault for fault in faults if fault.waiver not in waivers]
    if refused:
        with as_operating():
            raise GateError(refused, count)


def examine_sources(
    items: Sequence[bytes],
    lookup: Lookup,
    author: str,
    is_accepted: Callable[[bytes], bool],
    is_spooled: Callable[[bytes], bool] = lambda _: False,
) -> SourceCheck:
    """Find out whose entry each reference would mean if the statements were logged now.

    ``is_accepted`` tells whether the author's node has the statement with an id, and ``is_spooled`` whether it waits
    in a spool.
    """

    def is_own(identifier: bytes) -> bool:
        return is_accepted(identifier) or bool(lookup.find([identifier], author=author, subjects_only=True))

    checked, in_batch = SourceCheck([], []), {sha256(item).digest() for item in items}
    for citation in _list_citations(items):
        source, reference = citation.source, citation.reference
        copies = list_copies(lookup, source)
        authors = {entry.author for entry in copies}
        named = (reference.annotations or {}).get("author")
        if any(entry.author == named for entry in copies) or lookup.find_envelopes([source]):
            continue
        # An author's own entry comes before any copy. A repeated submission logs nothing.
        if is_own(source) or is_own(citation.by):
            continue
        called = f"the cited attestation {source.hex()}"
        if reference.name is not None:
            called += f" of {quote(reference.name)}"
        if source in in_batch or is_spooled(source):
            doubt = "would be sent later, so whoever logs a copy first would count as its author"
        elif not authors:
            doubt = "is not logged, so whoever logs it first would count as its author"
        elif len(authors) > 1:
            doubt = f"was logged by several authors: {list_places(copies)}"
        else:
            checked.notes.append(f"note: {called} was logged by {list_places(copies)}, who can withdraw it")
            continue
        waiver = make_waiver("GATE-09", source)
        checked.faults.append(Fault("GATE-09", "predicate", f"{called} {doubt}", citation.position, waiver))
    return checked


def _list_citations(items: Sequence[bytes]) -> Iterator[_Citation]:
    """Yield the references to sources by id, except to an earlier statement of the batch."""
    earlier = set[bytes]()
    for position, item in enumerate(items):
        identifier = sha256(item).digest()
        for reference in _read_sources(item):
            source = digest_of(reference, STATEMENT)
            if source is not None and source not in earlier:
                yield _Citation(position, identifier, source, reference)
        earlier.add(identifier)


def _read_sources(item: bytes) -> list[Resource]:
    if STATEMENT.encode() not in item:
        return []  # a batch may have thousands of statements, of which few cite an id
    try:
        statement = decode_statement(item)
        kind = _CITING_TYPES.get(str(statement["predicateType"]))
        work = None if kind is None else kind.read(statement)
    except ProtocolError:
        return []  # the pre-submission check says what is malformed
    if work is None:
        return []
    if isinstance(work, Release):
        return list(work.runs)
    return [each.reference for each in list_inputs(work)]
