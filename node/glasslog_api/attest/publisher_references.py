"""Cite a publisher's attestation by its envelope, so that verifiers that know no publishers can follow it (PB10)."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from glasslog.claims.index.typed_attestation import digest_of, list_mentions, read_entry
from glasslog.claims.index.weights_attribution import Basis
from glasslog.claims.lineage.lineage import Derivation, Lineage, follow
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.encoding.statement import Statement
from glasslog.errors import ProtocolError
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.field_types import HEAD, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.model import Model, pin_base
from glasslog.predicates.registry import read_statement
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.publishers.statements import RESTATED_FORMAT, sponsor_of
from glasslog.search_index.search_keys import Role
from glasslog_api.arguments import OnNote
from glasslog_host.contexts import ADDRESS_PREFIXES, URL_PREFIXES, resolve_log, resolve_node, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.node_address import read_config
from glasslog_lab.client import Client
from glasslog_reader.lineage_rules_precheck import make_pending_claims
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Entry, Lookup
from glasslog_reader.searching.log_entry import select
from glasslog_reader.searching.query import Query

RESTATED_MAX = 64
_RESTATES = "Repeats the origin that the cited publishers declare, for verifiers that know no publishers."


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


def check_references(statements: Sequence[Statement], node: str, on_note: OnNote) -> list[Statement]:
    """Check attestations' references before they go to a node, and return what a member must attest beside them.

    An unreadable log stops nothing: ``list_warnings`` reports it.

    Raises:
        OperatingError: ATTEST-05, a reference reaches another publisher's attestation only by its inner ID or a head.
    """
    hidden, restated = list[Entry](), list[Statement]()
    with suppress(OperatingError, ProtocolError):
        if wanted := _list_cited(statements):
            with open_own_log(node) as opened:
                hidden = _find_hidden(wanted, *opened, node)
                restated = [] if hidden else restate_bases(statements, *opened, on_note)
    if hidden:
        fact = f"a reference names an attestation that only a publisher has logged: {list_places(hidden)}"
        step = "cite it by that log index, which names its envelope; or, if it is your own, submit it first with --wait"
        refuse("ATTEST-05", fact, step)
    return restated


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


def restate_bases(statements: Sequence[Statement], lookup: Lookup, author: str, on_note: OnNote) -> list[Statement]:
    """Return, for each model or release of a member, an attestation of the ancestors that only envelopes declare.

    It is about the weights that the member attests anyway, so the member claims no others. Current readers ignore it.
    """
    works = {
        root: predicate
        for statement in statements
        if isinstance(predicate := read_statement(statement), Model | Release)
        and getattr(predicate, "format", "") != "memory"  # a run's initial weights
        and (root := digest_of(list_subjects(statement)[0], TENSORS)) is not None
    }
    if not works or sponsor_of(author) is not None:
        return []
    own, restated = make_pending_claims(statements, author, lookup).effective().by(author), list[Statement]()
    for root, predicate in works.items():
        lineage = follow(own, root)
        if bases := _list_hidden_bases(lineage):
            first = lineage.models[root][0]
            known = first.predicate
            model = Model(
                name=known.name,
                version=known.version,
                format=RESTATED_FORMAT,
                content_root=known.content_root,
                tensors=known.tensors,
                parameters=known.parameters,
                base_model=bases[:RESTATED_MAX],
                license=known.license if first.author == author else predicate.license,
                description=_RESTATES,
            )
            restated.append(model.statement(Subject(known.name, {TENSORS: root})))
            on_note("One more attestation repeats the origin that publishers declare, for glasslog 0.2.0 and earlier.")
    return restated


def _list_hidden_bases(lineage: Lineage) -> tuple[Resource, ...]:
    """Return the models above a root that only envelopes lead to, or else the envelope of a publisher's own weights."""
    visible, models = _reach(lineage, members_only=True), lineage.models.get(lineage.root)
    hidden = [edge for source, edge in _reach(lineage, members_only=False).items() if source not in visible]
    if not hidden or not models:
        return ()
    bases = tuple(_cite(edge) for edge in hidden if lineage.nodes[edge.source].kind is PartKind.MODEL)
    if bases or visible or models[0].envelope is None:
        return bases
    return (Resource(digest={STATEMENT: models[0].envelope}),)  # the publisher trained them from scratch


def _reach(lineage: Lineage, *, members_only: bool) -> dict[bytes, Derivation]:
    """Return the models and runs above a lineage's root, nearest first, each with the edge that leads to it."""
    found: dict[bytes, Derivation] = {}
    reached = [lineage.root]
    for digest in reached:  # grows during the loop
        for edge in lineage.edges:
            is_new = edge.target == digest and edge.source != lineage.root and edge.source not in found
            source = lineage.nodes[edge.source]  # a member's reference shows a base, but not a publisher's run
            is_hidden = sponsor_of(edge.author) or (source.kind is PartKind.RUN and sponsor_of(source.author))
            if is_new and not (members_only and is_hidden) and source.kind is not PartKind.DATASET:
                found[edge.source] = edge
                reached.append(edge.source)
    return found


def _cite(edge: Derivation) -> Resource:
    """Return a reference to an edge's source that binds the same author as the edge does."""
    reference = Resource(digest={TENSORS: edge.source}) if edge.pin is None else pin_base(*edge.pin)
    if edge.attestation is None or edge.basis not in (Basis.ID, Basis.OWN):
        return reference
    return add_id(reference, edge.attestation.envelope or edge.attestation.id)


def add_id(reference: Resource, identifier: bytes) -> Resource:
    """Return a reference by content digest with the ID that selects the author (Q6)."""
    return replace(reference, digest={**(reference.digest or {}), STATEMENT: identifier})


def add_author(reference: Resource, author: str, lookup: Lookup) -> Resource:
    """Return a reference that names whose entry it means, if several members have logged its ID (Q6)."""
    identifier = digest_of(reference, STATEMENT)
    if identifier is None or sponsor_of(author) is not None:  # an envelope's ID already selects its publisher
        return reference
    entries = lookup.read_earliest(Query(frozenset([identifier]), frozenset([Role.ID])), lookup.size)
    if all(entry.author == author for entry in entries):
        return reference
    return replace(reference, annotations={**(reference.annotations or {}), "author": author})


def add_first_author(reference: Resource, lookup: Lookup | None) -> Resource:
    """Apply ``add_author`` to a reference that names no author, for the member who logged its ID first.

    A reference that was written before a training would otherwise bind nobody, once anybody logs a copy.
    """
    identifier = digest_of(reference, STATEMENT)
    if identifier is None or lookup is None or "author" in (reference.annotations or {}):
        return reference
    first = next(lookup.read_earliest(Query(frozenset([identifier]), frozenset([Role.ID])), lookup.size), None)
    return reference if first is None else add_author(reference, first.author, lookup)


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
