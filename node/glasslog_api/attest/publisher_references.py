"""Cite a publisher's attestation by its envelope, because anybody can log a copy of its content (PB10)."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from glasslog.claims.index.typed_attestation import digest_of, list_mentions, read_entry
from glasslog.encoding.statement import ENVELOPE_TYPE, Statement
from glasslog.errors import ProtocolError
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.field_types import HEAD, STATEMENT, Commitment, Resource
from glasslog.predicates.registry import read_statement
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.publishers.statements import sponsor_of
from glasslog.search_index.search_keys import Role
from glasslog_api.arguments import OnNote
from glasslog_host.contexts import ADDRESS_PREFIXES, URL_PREFIXES, resolve_log, resolve_node, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.node_address import read_config
from glasslog_lab.client import Client
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Entry, Lookup
from glasslog_reader.searching.log_entry import select
from glasslog_reader.searching.query import Query


def identify(node: str) -> tuple[str, bytes | None]:
    """Return the name under which attestations sent to a node are logged, and the ID if it is a publisher's."""
    if not node.startswith(ADDRESS_PREFIXES) and isinstance(name := read_config(Path(node)).get("name"), str):
        return name, None
    with Client(node, patience=0) as client:
        return client.identity()[:2]


def name_author(lookup: Lookup, name: str, publisher: bytes | None) -> str:
    """Return the author that the log credits: for a publisher that changed its sponsor, its first name."""
    record = None if publisher is None else lookup.publisher(publisher)
    return (None if record is None else record.registry.author(record.id)) or name


@contextmanager
def open_own_log(node: str | None) -> Generator[tuple[Lookup, str]]:
    """Open the log of a node, or else of the default node, and yield it with the user's author name."""
    own = resolve_node(node) or refuse("CLIENT-03", "no node is given", "add --node, or select a context")
    log, policy = (resolve_log(None, own), resolve_policy()) if node is None else (None, None)
    with open_lookup((log or own).value, None if policy is None else policy.path) as lookup:
        yield lookup, name_author(lookup, *identify(own.value))


def find_own_publisher(node: str | None) -> bytes | None:
    """Return the ID of the publisher for which the user attests; None for a member, or if no node tells."""
    with suppress(OperatingError):
        if (own := resolve_node(node)) is not None and own.value.startswith(URL_PREFIXES):
            return identify(own.value)[1]
    return None


def find_by_id(lookup: Lookup, identifier: bytes, own: bytes | None) -> Entry | None:
    """Return the attestation with this ID or envelope ID: the publisher ``own``'s, a member's, or the only one.

    Raises:
        OperatingError: ATTEST-06, only other publishers have logged it, and more than one; as ``Lookup.find``.
    """
    if enveloped := lookup.find_envelopes([identifier]):
        return next((entry for entry in enveloped if entry.credit is not None), enveloped[0])
    query = Query(frozenset([identifier]), frozenset([Role.ID]))
    preferred, found = [] if own is None else lookup.search(replace(query, author=own.hex())), lookup.search(query)
    preferred += [entry for entry in found if entry.credit is None]
    if not preferred and (len({entry.author for entry in found}) > 1 or (found and lookup.omitted)):
        fact = f"several publishers have logged attestation {identifier.hex()}: {list_places(found)}"
        refuse("ATTEST-06", fact, "give the log index of the one that you mean")
    return next(iter(preferred or found), None)


def find_relayed(log: str, policy: Path | None, identifier: bytes, node: str | None) -> Statement | None:
    """Return the envelope of the publisher's attestation with this ID or envelope ID, or a member's copy of it.

    Raises:
        OperatingError: ATTEST-05, the envelope is rejected or disowned; as ``find_by_id``.
    """
    with open_lookup(log, policy) as lookup:
        entry = find_by_id(lookup, identifier, find_own_publisher(node))
    if entry is not None and (entry.rejection is not None or entry.disowned_at is not None):
        cause = entry.rejection or f"its publisher disowned it at log index {entry.disowned_at}"
        refuse("ATTEST-05", f"the envelope at log index {entry.index} does not count: {cause}")
    return None if entry is None else read_entry(entry.leaf)[2]


def list_copies(lookup: Lookup, identifier: bytes) -> list[Entry]:
    """Return the entries of all members, and of the first publishers, whose own statement has this ID."""
    query = Query(frozenset([identifier]), frozenset([Role.ID]))
    found = [*lookup.read_earliest(query, lookup.size), *lookup.sample_publishers(query)[0]]
    return [entry for entry in found if entry.id == identifier and entry.type != ENVELOPE_TYPE]


def list_places(entries: Sequence[Entry]) -> str:
    """Return the first authors of these entries, each with a log index."""
    first = sorted({entry.author: entry for entry in reversed(entries)}.values(), key=lambda entry: entry.index)
    named = [f"{entry.author} (log index {entry.index})" for entry in first[:5]]
    return ", ".join(named) + (f" and {len(first) - 5:,} more" if first[5:] else "")


def cite_replayed(statement: Statement, node: str | None, publisher: str | None, on_note: OnNote) -> Statement:
    """Return a replay that cites the envelopes of its segments, if the run is another author's and a publisher's.

    Raises:
        OperatingError: ATTEST-05, ``publisher`` did not log the run, or a segment is missing; ATTEST-06, several
            publishers logged the run and none is chosen; as ``open_lookup``, if ``publisher`` is given.
    """
    replay = Replay.read(statement)
    head = digest_of(replay.run, HEAD) or b""
    heads = [digest_of(sample.segment, HEAD) or b"" for sample in replay.sampled]
    found, own = list[Entry](), ""
    with suppress(*(() if publisher else (OperatingError,))), open_own_log(node) as (lookup, author):
        own = author
        for name in [publisher] if publisher else [None, own]:
            found += lookup.find([head], types=[TrainingRun], author=name, subjects_only=True)
        for name in [] if not found or found[0].envelope is None else [found[0].author]:
            found += lookup.find(heads, types=[TrainingSegment], author=name, subjects_only=True)
    runs = [entry for entry, _ in select(found, TrainingRun) if head in entry.digests(HEAD)]
    if publisher is not None and not runs:
        refuse("ATTEST-05", f"{publisher} has not attested this run", "correct --publisher")
    if not runs or any(run.envelope is None or run.author == own for run in runs):
        return statement
    if len({run.author for run in runs}) > 1:
        fact = f"several publishers have logged this run: {list_places(runs)}"
        refuse("ATTEST-06", fact, "name the one whose run you replayed with --publisher")
    segments = [entry for entry, _ in select(found, TrainingSegment) if entry.author == runs[0].author]
    envelopes = {key: e.envelope for e in reversed(segments) for key in e.digests(HEAD) if e.envelope}
    if not envelopes.keys() >= set(heads):
        fact = f"{runs[0].author} has not logged all the replayed segments"
        refuse("ATTEST-05", fact, "replay the run after it has attested them")
    on_note(f"The replay cites the segments that {runs[0].author} attested.")
    cited = (Commitment(digest={STATEMENT: envelopes[key]}) for key in heads)
    sampled = tuple(replace(sample, segment=segment) for sample, segment in zip(replay.sampled, cited, strict=True))
    return replace(replay, sampled=sampled).statement(*list_subjects(statement))


def check_references(statements: Sequence[Statement], node: str) -> None:
    """Check attestations' references before they go to a node.

    An unreadable log stops nothing: ``list_warnings`` reports it.

    Raises:
        OperatingError: ATTEST-05, a reference reaches another publisher's attestation only by its inner ID or a head.
    """
    hidden = list[Entry]()
    with suppress(OperatingError, ProtocolError):
        if wanted := _list_cited(statements):
            with open_own_log(node) as opened:
                hidden = _find_hidden(wanted, *opened, node)
    if hidden:
        fact = f"a reference names an attestation that only a publisher has logged: {list_places(hidden)}"
        step = "cite it by that log index, which names its envelope; or, if it is your own, submit it first with --wait"
        refuse("ATTEST-05", fact, step)


def _list_cited(statements: Sequence[Statement]) -> set[bytes]:
    """Return the IDs and heads that the attestations cite and do not define. A segment cites only its own run."""
    cited, defined = set[bytes](), set[bytes | None]()
    for statement in statements:
        predicate = read_statement(statement)
        defined |= {statement_id(statement), *(digest_of(subject, HEAD) for subject in list_subjects(statement))}
        if predicate is not None and not isinstance(predicate, TrainingSegment):
            cited |= {mention.digest for mention in list_mentions(predicate) if mention.algorithm in (STATEMENT, HEAD)}
    return cited - defined


def _find_hidden(wanted: set[bytes], lookup: Lookup, author: str, node: str) -> list[Entry]:
    found = [*lookup.find(wanted, subjects_only=True), *lookup.find(wanted, author=author, subjects_only=True)]
    ids = {entry.id for entry in found}
    for digest in (*sorted(wanted & ids), *sorted(wanted - ids)):  # a head may only be copied from what an ID names
        entries = [entry for entry in found if digest in (entry.id, *entry.digests(HEAD))]
        if entries and all(entry.envelope is not None and entry.author != author for entry in entries):
            with Client(node, patience=0) as client:
                if client.state(digest.hex(), 0) is None:  # else the user's own copy is about to be published
                    return entries
    return []


def add_id(reference: Resource, identifier: bytes) -> Resource:
    """Return a reference by content digest with the ID that selects the author (Q6)."""
    return replace(reference, digest={**(reference.digest or {}), STATEMENT: identifier})


def add_author(reference: Resource, author: str, lookup: Lookup) -> Resource:
    """Return a reference that names whose entry it means, if several authors have logged its ID (Q6)."""
    identifier = digest_of(reference, STATEMENT)
    if identifier is None or sponsor_of(author) is not None:  # an envelope's ID already selects its publisher
        return reference
    if all(entry.author == author for entry in list_copies(lookup, identifier)):
        return reference
    return replace(reference, annotations={**(reference.annotations or {}), "author": author})


def add_author_at(reference: Resource, index: int, log: str | None, policy: Path | None, on_note: OnNote) -> Resource:
    """Apply ``add_author`` to a reference that the user gave as a log index. An unreadable log gives a warning."""
    source, trusted = resolve_log(log), resolve_policy(policy)
    if source is None:
        return reference
    try:
        with open_lookup(source.value, None if trusted is None else trusted.path) as lookup:
            entry = lookup.entry(index) if index < lookup.size else None
            return reference if entry is None else add_author(reference, entry.author, lookup)
    except OperatingError as error:
        on_note(f"Warning: the log was not searched for copies of entry {index}: {error.fact}.")
        return reference
