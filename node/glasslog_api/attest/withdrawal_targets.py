"""Check that a withdrawal names one of its author's attestations, because any other has no effect (V16, Q14)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from glasslog.encoding.statement import Statement
from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import Fault, make_waiver
from glasslog.predicates.base import list_subjects, read_subjects
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.withdrawal import Key, Withdrawal, list_keys, list_targets
from glasslog_api.attest.attestation_lookup import LookupSources, is_id, is_queued
from glasslog_api.attest.cited_sources import refuse_unwaived
from glasslog_api.attest.publisher_references import list_places, open_own_log
from glasslog_host.contexts import resolve_node
from glasslog_host.errors import OperatingError
from glasslog_lab.client import Client
from glasslog_lab.submission.budget_wait import fetch_budget_wait
from glasslog_reader.lineage_rules_precheck import make_pending_entries
from glasslog_reader.lookup import Entry, Lookup
from glasslog_reader.searching.query import Query

_CONTENT_NAMES = {RECORDS: "records root", TENSORS: "content root", HEAD: "head"}


def add_algorithm(word: str, places: LookupSources) -> str:
    """Return a withdrawal's target as ``ALGORITHM:HEX`` if it is a bare root or head that the user has attested."""
    if not is_id(word) or Path(word).exists():
        return word
    digest = bytes.fromhex(word)
    with suppress(OperatingError, ProtocolError):  # attesting works offline
        if resolve_node(places.node) is not None:
            with open_own_log(places.node) as (lookup, author):
                keys = _list_keys(lookup.find([digest], author=author, subjects_only=True))
            for algorithm, name in _CONTENT_NAMES.items():
                if (algorithm, digest) in keys:
                    places.on_note(f"{word} is a {name}, so the withdrawal names all your attestations of it.")
                    return f"{algorithm}:{digest.hex()}"
            return word
    if places.log is None:
        advice = f"If it is a dataset's records root, give it as {RECORDS}:{word.lower()}"
        places.on_note(f"{word} is taken as an attestation's id, because no log was read. {advice}")
    return word


def check_targets(statements: Sequence[Statement], node: str, waivers: Collection[str], spool: Path | None) -> None:
    """Refuse the withdrawals that name nothing of their author's, before they go to a node.

    An unreadable log stops nothing, because a spool must work while the node is down.

    Raises:
        OperatingError: GATE-08.
    """
    faults = list[Fault]()
    if any(map(_is_withdrawal, statements)):
        with suppress(OperatingError, ProtocolError), open_own_log(node) as (lookup, author):
            faults = list_unmatched(statements, lookup, author, node, spool)
    refuse_unwaived(faults, waivers, len(statements))


def list_unmatched(
    statements: Sequence[Statement], lookup: Lookup, author: str, node: str | None, spool: Path | None = None
) -> list[Fault]:
    """Return a finding for each withdrawal that names no logged or pending attestation of the author's."""
    faults = list[Fault]()
    for position, statement in enumerate(statements):
        if not _is_withdrawal(statement):
            continue
        targets = list_targets(Withdrawal.read(statement), list_subjects(statement))
        pending = make_pending_entries(statements, author, lookup)
        if targets & _list_keys(pending) or _is_logged(targets, lookup, author):
            continue
        if any(is_queued(digest, node, spool) for algorithm, digest in targets if algorithm == STATEMENT):
            continue
        caveat = ", unless its target still waits for the node's byte budget" if _has_spent_budget(node) else ""
        fact = f"the withdrawal has no effect{caveat}: {_explain(targets, lookup, author)}"
        waiver = make_waiver("GATE-08", sorted(targets))
        faults.append(Fault("GATE-08", "predicate.target", fact, position, waiver))
    return faults


def _is_withdrawal(statement: Statement) -> bool:
    return statement["predicateType"] == Withdrawal.type_uri()


def _list_keys(entries: Iterable[Entry]) -> set[Key]:
    """Return the digests by which a withdrawal can name these attestations."""
    keys = set[Key]()
    for entry in entries:
        for identifier in entry.ids:
            keys.update(list_keys(entry.predicate, identifier, read_subjects(entry.statement)))
    return keys


def _is_logged(targets: set[Key], lookup: Lookup, author: str) -> bool:
    found = lookup.find((digest for _, digest in targets), author=author, subjects_only=True)
    if targets & _list_keys(found):
        return True
    if not any(algorithm in (TENSORS, "sha256") for algorithm, _ in targets):
        return False
    # The search index does not have the files digest of a model without a content root (VD1).
    models = lookup.search(Query(types=frozenset(Model.type_uris()), author=author))
    return bool(targets & _list_keys(models))


def _has_spent_budget(node: str | None) -> bool:
    if node is None:
        return False
    with Client(node, patience=0) as client:
        return fetch_budget_wait(client) > 0


def _explain(targets: set[Key], lookup: Lookup, author: str) -> str:
    if not targets:
        return "its target has no id, root or head"
    digests = {digest for _, digest in targets}
    found = lookup.find(digests, subjects_only=True)
    if others := [entry for entry in found if targets & _list_keys([entry])]:
        return f"its target was attested by {list_places(others)}, not by {author}"
    for algorithm, digest in sorted(_list_keys(lookup.find(digests, author=author, subjects_only=True))):
        if digest in digests:
            return f"its target has the wrong algorithm, and should be {algorithm}:{digest.hex()}"
    algorithm, digest = min(targets)
    return f"the log has no attestation by {author} that it can name by {algorithm}:{digest.hex()}"
