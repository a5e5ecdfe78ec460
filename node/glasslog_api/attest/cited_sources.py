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
from glasslog.search_index.search_keys import Role
from glasslog_api.attest.attestation_lookup import is_queued
from glasslog_api.attest.publisher_references import list_places, open_own_log
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.text_files import quote
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.query import Query

_CITING_TYPES = {uri: kind for kind in (Model, Dataset, TrainingRun, Release) for uri in kind.type_uris()}


class _Citation(NamedTuple):
    """A reference to the id ``source``, in the statement that has the id ``by`` and this position in its batch."""

    position: int
    by: bytes
    source: bytes
    reference: Resource


def check_sources(items: Sequence[bytes], node: str, waivers: Collection[str], spool: Path | None = None) -> None:
    """Refuse encoded statements whose sources have no definite author, before they go to a node.

    An unreadable log stops nothing, because a spool must work while the node is down.

    Raises:
        OperatingError: GATE-09.
    """
    faults = list[Fault]()
    if any(_list_citations(items)):
        with suppress(OperatingError, ProtocolError), open_own_log(node) as (lookup, author):
            faults = list_indefinite(items, lookup, author, partial(is_queued, node=node, spool=spool))
    refuse_unwaived(faults, waivers, len(items))


def refuse_unwaived(faults: Sequence[Fault], waivers: Collection[str], count: int) -> None:
    """Raise the findings about a batch of ``count`` statements that are not waived."""
    refused = [fault for fault in faults if fault.waiver not in waivers]
    if refused:
        with as_operating():
            raise GateError(refused, count)


def list_indefinite(
    items: Sequence[bytes], lookup: Lookup, author: str, is_waiting: Callable[[bytes], bool]
) -> list[Fault]:
    """Return a finding for each source that nobody has logged, or that several have and the reference names none.

    ``is_waiting`` tells whether the author has already submitted the statement with an id.
    """

    def is_own(identifier: bytes) -> bool:
        return is_waiting(identifier) or bool(lookup.find([identifier], author=author, subjects_only=True))

    faults = list[Fault]()
    for citation in _list_citations(items):
        doubt = _describe_doubt(citation, lookup)
        # An author's own entry comes before any copy. A repeated submission logs nothing.
        if doubt is None or is_own(citation.source) or is_own(citation.by):
            continue
        name = "" if citation.reference.name is None else f" of {quote(citation.reference.name)}"
        fact = f"the cited attestation {citation.source.hex()}{name} {doubt}"
        faults.append(Fault("GATE-09", "predicate", fact, citation.position, make_waiver("GATE-09", citation.source)))
    return faults


def _describe_doubt(citation: _Citation, lookup: Lookup) -> str | None:
    """Return why a reference does not select one member's entry or one envelope; None if it does."""
    query = Query(frozenset([citation.source]), frozenset([Role.ID]))
    entries = list(lookup.read_earliest(query, lookup.size))
    authors = {entry.author for entry in entries}
    named = (citation.reference.annotations or {}).get("author")
    if isinstance(named, str) and named in authors:
        return None
    if len(authors) > 1:
        return f"was logged by several members: {list_places(entries)}"
    if authors or lookup.find_envelopes([citation.source]):
        return None
    return "is not logged, so whoever logs it first would count as its author"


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
