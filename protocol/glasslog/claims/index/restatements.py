"""Apply the restatements of withheld entries to the claim store of an audit (specs/protocol/withholding.md, WH6)."""

from __future__ import annotations

from collections.abc import Iterable

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.attestation_reader import ClaimsReader
from glasslog.claims.index.stub_description import is_restatement
from glasslog.claims.index.typed_attestation import read_entry
from glasslog.claims.index.withheld_claims import make_stand_in
from glasslog.withholding.withheld_entry import WithheldEntry


def apply_withheld(claims: Claims, withheld: Iterable[WithheldEntry]) -> None:
    """Store each restated entry at its stub's index, and guard the queries that the other stubs may concern."""
    claims.guard([entry for entry in withheld if entry.index < claims.size and not _restate(claims, entry)])


def _restate(claims: Claims, entry: WithheldEntry) -> bool:
    stub = entry.stub
    store = claims.store
    if not entry.is_explained or stub.structure is None:
        return False
    if store.has(entry.index):  # an earlier audit with the same state has done it
        return True
    credit = claims.registry.withheld_credit(entry.index)
    if stub.envelope is not None and credit is None:
        return True  # it was rejected, and counts for nothing in any copy
    genesis_hash = claims.epoch_history[0].members.genesis_hash
    for index in store.about(stub.digests[0], entry.type) if stub.digests else store.every(entry.type):
        author, _, statement = read_entry(store.leaf(index))
        if index > entry.index and author == entry.author and is_restatement(stub, statement, genesis_hash):
            reader = ClaimsReader()
            reader.take_entry(entry.index, make_stand_in(entry, statement), credit, ids=entry.ids)
            claims.add(reader.batch)
            return True
    return False
