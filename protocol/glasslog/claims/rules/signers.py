"""Custody rules for signers: equivocation, unadmitted authors, split views, compromised keys and relaying."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial
from hashlib import sha256

from glasslog.audit.author_forks import AUTHOR_FORK
from glasslog.audit.log_fork_detection import collect_culprits
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.compromised_keys import find_signing_key, select_believed
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.rules.rule_engine import (
    KEPT_MAX,
    Case,
    Outcome,
    Question,
    RuleInstance,
    Severity,
    failed,
    passed,
    rule,
    undetermined,
)
from glasslog.consensus.equivocation_evidence import FORK_CAVEAT
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.reconfiguration.epoch_history import EpochHistory

RELAY_REJECTED = "relay-rejected"


def _note_unaudited(case: Case) -> Iterator[RuleInstance]:
    if not case.report.is_audited:
        yield undetermined("the check was skipped: the search index was used, and the log's blocks were not audited")


@rule(
    "author-fork",
    Severity.CRITICAL,
    question=Question.LEDGER,
    holds="an author must not sign two blocks with the same number",
    cites="specs/protocol/log.md L6, specs/protocol/consensus.md A14",
    shows="The author's key signed two conflicting histories of its attestations.",
    does_not_show="The history that the author intended, or the identity of the person who controlled the key.",
)
def author_fork(case: Case) -> Iterator[RuleInstance]:
    """Report equivocations from evidence in the log and from compared copies. The audit verified both signatures."""
    yield from _note_unaudited(case)
    forks: dict[str, tuple[int, ...]] = {}
    for proof in case.report.convicted:
        if proof.fault == AUTHOR_FORK:
            forks[proof.accused] = (proof.index,)
    for culprit in collect_culprits(case.report.comparisons):
        if culprit.offence == AUTHOR_FORK:
            forks.setdefault(culprit.name, ())
    for name, indices in forks.items():
        yield failed(f"{name} signed two blocks with the same number; {FORK_CAVEAT}", *indices)
    if not forks and case.report.blocks:
        yield passed()


@rule(
    "author-unadmitted",
    Severity.CRITICAL,
    question=Question.SIGNER,
    holds="every block must be signed by a key of an admitted author",
    cites="specs/protocol/log.md L6",
    shows="These entries were not signed by an admitted author.",
    does_not_show="The identity of the entries' signer.",
)
def author_unadmitted(case: Case) -> Iterator[RuleInstance]:
    """Report the audit's findings about block header signatures."""
    yield from _note_unaudited(case)
    found = [finding for finding in case.report.findings.kept if finding.rule == "AUDIT-06"]
    for finding in found:
        yield failed(finding.fact, *(() if finding.leaf is None else (finding.leaf,)))
    if not found and case.report.blocks:
        yield passed()


@rule(
    "split-view",
    Severity.CRITICAL,
    question=Question.LEDGER,
    holds="all copies of the log must show the same history",
    cites="specs/protocol/auditing.md",
    shows="Two conflicting histories of the log were finalized.",
    does_not_show="The validity of either history.",
)
def split_view(case: Case) -> Iterator[RuleInstance]:
    """Report forks between the compared copies of the log. A single copy cannot reveal a split view."""
    if not case.report.comparisons:
        yield undetermined("the check was skipped: no second copy of the log was given")
    for comparison in case.report.comparisons:
        if comparison.contradicts:
            leaf = comparison.differing_leaf
            yield failed(comparison.fact, *(() if leaf is None else (leaf,)))
        else:
            yield undetermined(comparison.fact) if comparison.undecided else passed()


@rule(
    "signed-after-compromise",
    Severity.MAJOR,
    question=Question.SIGNER,
    holds="an attestation must not be signed with a key after the key's reported compromise",
    cites="specs/protocol/attestations.md V8, predicate compromise-notice",
    shows="The entry was signed after its author, or f + 1 validators, reported the key as compromised.",
    does_not_show="Any falsehood in the entry, or the identity of its signer.",
)
def signed_after_compromise(case: Case) -> Iterator[RuleInstance]:
    """Check the attestations of each author whose block-signing key was reported as compromised.

    Notices that are too few to be believed (VD3) leave the entries that they cover undetermined.
    """
    epochs, notices = case.claims.epoch_history, list(case.claims.every(CompromiseNotice))
    reported = [notice for notice in notices if epochs and notice.predicate.use == "blocks"]
    signed = _list_signed(case, {digest_of(notice.predicate.key, "sha256") for notice in reported})
    everyone, listed = case.claims.everyone, Counter[Outcome]()

    # A notice covers all entries from some point on, so each outcome applies to one range of a key's entries.
    believed_from = {
        key: bisect_left(indices, 1, key=lambda at: bool(select_believed(epochs, everyone.read(at), notices)))
        for key, indices in signed.items()
    }
    for notice in reported:
        if (key := digest_of(notice.predicate.key, "sha256")) not in signed:
            yield undetermined("the compromise notice is about a key that belongs to no member", notice.index)
            continue
        indices = signed[key]
        covered = bisect_left(indices, 1, key=partial(_is_covered, everyone, notice))
        believed = max(covered, believed_from[key])
        if covered:
            yield replace(passed(indices[0], notice.index), count=covered)
        for outcome, start, end in ((Outcome.UNABLE, covered, believed), (Outcome.FAIL, believed, len(indices))):
            for place in range(start, end):
                claim, is_listed = everyone.read(indices[place]), listed[outcome] < KEPT_MAX
                fact = f"entry {claim.number} of {claim.author} was signed after the key compromise"
                instance = RuleInstance(outcome, (claim.index, notice.index), f"{fact} that {notice.author} reported")
                yield instance if is_listed else replace(instance, count=end - place)
                if not is_listed:
                    break
                listed[outcome] += 1


def _is_covered(claims: Claims, notice: Claim[CompromiseNotice], index: int) -> bool:
    claim = claims.read(index)
    return notice.predicate.covers(claim.number, format_timestamp(claim.time))


def _list_signed(case: Case, keys: Iterable[bytes | None]) -> dict[bytes | None, list[int]]:
    """Return the log indices of the attestations, except notices, that each member's key among these has signed."""
    epochs = case.claims.epoch_history
    owners = {key: owner for key in keys if (owner := _owner(epochs, key)) is not None}
    signed: dict[bytes | None, list[int]] = {key: [] for key in owners}
    for claim in case.all() if owners else ():
        key = find_signing_key(epochs, claim.author, claim.index)
        if owners.get(key) == claim.author and not isinstance(claim.predicate, CompromiseNotice):
            signed[key].append(claim.index)
    return signed


def _owner(epoch_history: EpochHistory, fingerprint: bytes | None) -> str | None:
    """Return the member that had this author key in any epoch."""
    members = (member for epoch_info in epoch_history for member in epoch_info.members.members)
    return next((member.name for member in members if _is_of(member.author_key, fingerprint)), None)


def _is_of(key: bytes | None, fingerprint: bytes | None) -> bool:
    return key is not None and sha256(key).digest() == fingerprint


@rule(
    RELAY_REJECTED,
    Severity.MINOR,
    holds="admissions, key sets and envelopes must satisfy the acceptance rule and carry well-formed attestations",
    cites="specs/protocol/publishers.md PB6 and PB11",
    shows="A member logged an admission, key set or envelope that does not count.",
    does_not_show="Any fault of the publisher that the entry names: any member can log such an entry.",
)
def relay_rejected(case: Case) -> Iterator[RuleInstance]:
    """List the admissions, key sets and envelopes that do not count."""
    if case.scope is not None:
        return
    store = case.claims.store
    yield from (failed(why, index) for index, why in store.rejected())
    if store.has_publishers:
        yield passed()
