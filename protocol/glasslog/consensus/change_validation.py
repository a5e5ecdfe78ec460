"""Verify approved reconfigurations, reconfiguration proposals and decisions (Y7, RC2 to RC6).

These checks need only the epoch's membership, so replicas, audits and mirrors share them.
"""

from __future__ import annotations

from collections.abc import Container, Sequence

from glasslog.consensus.messages import ApprovedChange, ChangeSupport, Proposal, Readiness, VoteKind
from glasslog.consensus.vote_tally import Tally
from glasslog.consensus.wire import decode_certificate, decode_proposal
from glasslog.crypto.identity import Verify, verify_ed25519
from glasslog.errors import AdmissionError
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import ChangeTerms, Decision, check_approvals
from glasslog.reconfiguration.epoch_reader import read_next_members
from glasslog.reconfiguration.messages import Change, check_order
from glasslog.reconfiguration.validation import check_change, check_governed, list_new_keys
from glasslog.rule_versions import ONLINE_CHANGES_FROM

RECENT_MS = 60_000
RECENT_HEIGHTS = 256
_ANY_TIP = bytes(32)


def is_online(change: Change, present: Membership) -> bool:
    """Return whether consensus may have finalized this reconfiguration, even if a closing decided it too (RC7)."""
    return present.version >= ONLINE_CHANGES_FROM and not change.tokens and not change.by_copies


def read_following(change: Change, leaves: Sequence[bytes], present: Membership) -> Membership:
    """Return the next membership, or raise ``ProtocolError`` if the reconfiguration does not lead to it."""
    following = read_next_members(change, leaves)
    check_change(change, present, following)
    return following


def require_online_rules(present: Membership) -> None:
    """Raise ``AdmissionError`` CHANGE-18 if this epoch can end only by a closing."""
    if present.version < ONLINE_CHANGES_FROM:
        fact = f"epoch {present.epoch} has rules version {present.version}, so it can end only by a closing"
        raise AdmissionError("CHANGE-18", fact)


def check_approved(approved: ApprovedChange, present: Membership, verify: Verify = verify_ed25519) -> Membership:
    """Verify an approved reconfiguration and return its membership, or raise ``ProtocolError`` (RC2)."""
    require_online_rules(present)
    check_approvals(approved.terms, approved.approvals, present, verify)
    following = read_following(approved.terms.at(_ANY_TIP), approved.leaves, present)
    check_governed(following)
    return following


def check_readiness(statement: Readiness, following: Membership, verify: Verify) -> None:
    """Raise ``AdmissionError`` PROPOSAL-09 unless a next validator signed the statement with its next vote key."""
    index = following.index_of(statement.name)
    if index is None or not verify(following.vote_key(index), statement.signed_bytes(), statement.signature):
        raise AdmissionError("PROPOSAL-09", f"the readiness statement of {statement.name} is not valid")


def is_recent(statement: Readiness, height: int, time: int) -> bool:
    """Return whether a readiness statement counts for a proposal with this height and time (RC3)."""
    return statement.height + RECENT_HEIGHTS >= height and statement.time + RECENT_MS >= time


def list_unready(ready: Container[str], present: Membership, following: Membership) -> list[str]:
    """Return the next validators for which a reconfiguration waits; none if it is ready (RC3)."""
    missing = [member for member in following.validators if member.name not in ready]
    lacks_quorum = len(missing) > following.faults
    # Every new validator has a new vote key.
    return [member.name for member in missing if lacks_quorum or list_new_keys(member, present.member(member.name))]


def check_support(proposal: Proposal, support: ChangeSupport, present: Membership, verify: Verify) -> None:
    """Verify that a reconfiguration proposal is approved, in time and ready, or raise ``ProtocolError`` (RC4)."""
    terms = support.approved.terms
    _check_terms(proposal, terms)
    following = check_approved(support.approved, present, verify)
    names = [statement.name for statement in support.ready]
    check_order(names, "readiness statements")
    for statement in support.ready:
        if statement.terms != terms.digest or not is_recent(statement, proposal.height, proposal.time):
            fact = f"the readiness statement of {statement.name} is too old, or for other terms"
            raise AdmissionError("PROPOSAL-09", fact)
        check_readiness(statement, following, verify)
    if unready := list_unready(names, present, following):
        raise AdmissionError("PROPOSAL-09", f"readiness statements are missing from {', '.join(unready)}")


def _check_terms(proposal: Proposal, terms: ChangeTerms) -> None:
    if proposal.change != terms.at(proposal.parent_digest):
        raise AdmissionError("PROPOSAL-09", "the proposed reconfiguration is not the approved one")
    if proposal.time >= terms.expires:
        raise AdmissionError("PROPOSAL-09", "the reconfiguration was proposed after its approvals had expired")


def check_decision(decision: Decision, present: Membership, verify: Verify = verify_ed25519) -> None:
    """Verify that a closing (Y7) or consensus (RC6) decided a reconfiguration, or raise ``ProtocolError``."""
    change, finality = decision.change, decision.finality
    if finality is None:
        check_approvals(change, decision.approvals, present, verify)
        return
    require_online_rules(present)
    terms = ChangeTerms.of(change, finality.expires)
    check_approvals(terms, decision.approvals, present, verify)
    proposal = decode_proposal(finality.proposal, has_change=True)
    _check_terms(proposal, terms)
    certificate = decode_certificate(finality.certificate)
    is_for_proposal = (certificate.epoch, certificate.view, certificate.digest) == (
        present.epoch,
        proposal.view,
        proposal.digest,
    )
    if proposal.change != change or not is_for_proposal or certificate.kind is not VoteKind.FINALIZE:
        raise AdmissionError("RUN-02", "the certificate does not finalize this reconfiguration")
    Tally(present, verify, 0).verify_certificate(certificate)
