"""Describe a verified checkpoint as an audit's report does, for the answers that use only the search index."""

from __future__ import annotations

from glasslog.audit.report import Report
from glasslog.bundle.verifier import read_finalizers
from glasslog.crypto.signed_note import Note
from glasslog.ledger.independence import EpochLabels
from glasslog.predicates.network_members import ValidatorRules
from glasslog_host.errors import as_operating
from glasslog_reader._entry_dates import track_dates
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.query import Query


def describe_checkpoint(lookup: Lookup) -> Report:
    """Return who signed a lookup's checkpoint, and what dates its entries. Raises as ``Lookup.find``."""
    assert lookup.trusted is not None, "the index is used only with a trust policy"
    note = Note.parse(lookup.note)
    # At the end of an epoch, its validators or the next epoch's may have signed.
    policies = (epoch.policy for epoch in reversed(lookup.trusted.epochs))
    validators = next(policy for policy in policies if policy.evaluate(note).satisfied).bft()
    signers = read_finalizers(note, validators)
    lookup = lookup.limit_to((each.name for epoch in lookup.epochs for each in epoch.members.validators), [])
    declared = lookup.search(Query(types=frozenset([ValidatorRules.type_uri()]), members_only=True))
    declarations = sorted({(each.index, each.leaf) for each in (*declared, *lookup.find_withdrawals(declared))})
    with as_operating():
        followers = track_dates(lookup.epochs, declarations, lookup.find_height_end)
    return Report(
        lookup.source.label,
        origin=lookup.origin,
        size=lookup.size,
        root=lookup.root,
        published=lookup.size,
        published_root=lookup.root,
        sealed=lookup.time_of(lookup.size - 1) if lookup.find_height_end(lookup.size - 1) else None,
        cosigned=sorted(signer.time for signer in signers)[len(validators.members) - validators.quorum],
        followers=followers,
        finalized_by=signers,
        policy_confirms=True,
        labels=EpochLabels.of(lookup.epochs),
        is_audited=False,
    )
