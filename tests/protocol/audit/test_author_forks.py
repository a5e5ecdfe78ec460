"""An author who told two replicas two histories is named; one whose blocks a quorum put in another order is not."""

from __future__ import annotations

import pytest

from glasslog.audit import Side, audit, audit_against
from glasslog.audit.log_fork_detection import Comparison, compare
from glasslog.claims import Claims, Outcome, check_claims
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.consensus.equivocation_evidence import decode_evidence, verify_evidence
from glasslog.crypto.identity import verify_ed25519
from support.audit_ledger import LAB, OTHER_LAB, World, flip
from support.forked_ledger import Branch
from support.log_forging import rebuild_tiles


def side(world: World, label: str) -> Side:
    return Side(label, world.note, world.source())


def part(*authors: tuple[str, ...], voters: tuple[int, ...] = (0, 1, 2, 3)) -> list[Branch]:
    """Two branches over a common height, above which each takes a block of each of its authors, in this order."""
    branches = [Branch(), Branch()]
    for branch, above in zip(branches, authors, strict=True):
        branch.grow((3, 2))
        for number, author in enumerate(above):
            branch.grow((1 + number,) if author == OTHER_LAB else (4,), author=author)
        branch.publish(signers=voters)
    return branches


def compare_branches(one: World, other: World) -> Comparison:
    return compare(side(one, "one"), side(other, "other"), one.policy.bft())


def forked(comparison: Comparison) -> list[str]:
    return [culprit.name for culprit in comparison.culprits if culprit.offence == "author-fork"]


def test_author_of_two_blocks_with_one_number_is_named_and_anybody_can_check_it() -> None:
    one, other = part((OTHER_LAB, LAB), (LAB, OTHER_LAB))
    comparison = compare_branches(one, other)
    assert forked(comparison) == [OTHER_LAB], "its first block has one entry here and two there"
    (culprit,) = [each for each in comparison.culprits if each.name == OTHER_LAB]
    verify_evidence(decode_evidence(culprit.evidence), one.membership, verify_ed25519)
    source = one.source()
    claims = Claims(MemoryClaimStore())
    report = audit(source, one.policy, listener=claims)
    audit_against(report, source, [side(other, "other")], one.policy)
    (rule,) = [each for each in check_claims(claims, report).results if each.rule.name == "author-fork"]
    assert (rule.outcome, OTHER_LAB in rule.kept[0].fact) == (Outcome.FAIL, True)


def test_same_blocks_in_another_order_accuse_no_author() -> None:
    assert forked(compare_branches(*part((LAB,), (LAB, OTHER_LAB)))) == []
    assert forked(compare_branches(*part((LAB,), (OTHER_LAB,)))) == []


def test_author_is_not_named_by_keys_that_no_quorum_vouches_for() -> None:
    assert forked(compare_branches(*part((OTHER_LAB, LAB), (LAB, OTHER_LAB), voters=(0, 1)))) == []


@pytest.mark.parametrize("changed", ["signature", "length"])
def test_header_that_nobody_signed_accuses_nobody(changed: str) -> None:
    one, other = part((LAB,), (LAB,))
    source = other.source()
    index = max(number for number, leaf in enumerate(source.leaves) if leaf[:2] == b"\x82\x03")
    leaf = source.leaves[index]
    source.leaves[index] = flip(leaf, len(leaf) - 1) if changed == "signature" else leaf[:-1]
    rebuild_tiles(source)
    comparison = compare(side(one, "one"), Side("other", other.note, source), one.policy.bft())
    assert comparison.differing_leaf == index
    assert forked(comparison) == []


def test_forged_header_before_the_true_one_accuses_nobody() -> None:
    """Or whoever alters a copy could turn one signed block into two."""
    one, other = part((LAB,), (LAB,))
    assert one.leaves == other.leaves
    source = one.source()
    index = max(number for number, leaf in enumerate(source.leaves) if leaf[:2] == b"\x82\x03")
    source.leaves.insert(index, flip(source.leaves[index], len(source.leaves[index]) - 1))
    rebuild_tiles(source)
    sides = Side("altered", one.note, source), side(other, "other")
    for first, second in (sides, sides[::-1]):
        comparison = compare(first, second, one.policy.bft())
        assert comparison.differing_leaf == index
        assert forked(comparison) == []


def test_forged_header_hides_no_fork() -> None:
    one, other = part((OTHER_LAB,), (LAB, OTHER_LAB))
    source = one.source()
    index = max(number for number, leaf in enumerate(source.leaves) if leaf[:2] == b"\x82\x03")
    source.leaves.insert(index, flip(source.leaves[index], len(source.leaves[index]) - 1))
    rebuild_tiles(source)
    sides = Side("altered", one.note, source), side(other, "other")
    for first, second in (sides, sides[::-1]):
        assert forked(compare(first, second, one.policy.bft())) == [OTHER_LAB]
