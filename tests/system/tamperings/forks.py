"""Two replicas of one log that were shown two histories: found beside one another, and by no look at either alone."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from glasslog.audit import Side, audit, audit_against
from glasslog.claims import Claims, check_claims
from glasslog.claims.index.claim_store import MemoryClaimStore
from support.audit_ledger import LAB, OTHER_LAB, World
from support.forked_ledger import Branch, make_branches
from system.tamperings.histories import list_failures
from system.tamperings.replicas import list_found
from system.tamperings.row import Found, Original, Tampering


@dataclass(frozen=True)
class Pair:
    """Two replicas, of which the first is audited against the second."""

    one: World
    other: World


def agreeing() -> Pair:
    """The second is two heights behind: that is no other history."""
    one, other = Branch(), Branch()
    for branch, heights in ((one, 4), (other, 2)):
        for _ in range(heights):
            branch.grow((3, 2))
        branch.publish()
    return Pair(one, other)


def forked(common: int, heights: tuple[int, int]) -> Callable[[Pair], Pair]:
    """Validators 1 and 2 of four sign both."""
    return lambda _: Pair(*make_branches((0, 1, 2), (1, 2, 3), common=common, heights=heights))


def unpublished(_: Pair) -> Pair:
    """Both published the same checkpoint; then a quorum made two next heights final."""
    one, other = make_branches((0, 1, 2), (1, 2, 3), common=2, heights=(0, 0))
    for branch, author in ((one, LAB), (other, OTHER_LAB)):
        branch.note = one.note
        branch.grow((3,), author=author)
    return Pair(one, other)


def judge(pair: Pair) -> list[Found]:
    claims, source = Claims(MemoryClaimStore()), pair.one.source()
    source.label = "the first replica"
    report = audit(source, pair.one.policy, listener=claims)
    beside = pair.other.source()
    beside.label = "the other replica"
    audit_against(report, source, [Side(beside.label, beside.note, beside)], pair.one.policy)
    failures = [replace(found, at=found.at or "the log") for found in list_failures(check_claims(claims, report))]
    return [*list_found(report), *failures]


Row = Tampering[Pair]
FORKS = (
    Original(
        "Forks and split views",
        "Two intact replicas of a log with four validators. The first is audited against the second.",
        agreeing,
        judge,
        (
            Row(
                "validators publish two logs that diverge after the second height",
                "AUDIT-22",
                "the other replica, leaf 23",
                forked(2, (2, 3)),
                ("AUDIT-23", "split-view"),
            ),
            Row(
                "an auditor is shown a different last height than everybody else",
                "split-view",
                "leaf 23",
                forked(2, (1, 1)),
                ("AUDIT-22", "AUDIT-23"),
            ),
            Row(
                "validators finalize two conflicting next heights and publish neither",
                "AUDIT-23",
                "the other replica",
                unpublished,
                ("split-view",),
            ),
        ),
    ),
)
