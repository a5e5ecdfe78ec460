"""From a final height to a published checkpoint (L9, L10)."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.consensus.cosigning import AHEAD_MAX, CosignaturePool
from glasslog.consensus.effects import CosignIntent, PublishedNote
from glasslog.consensus.messages import RecoveryReply
from glasslog.consensus.peer_state import RecoveryReplies
from glasslog.errors import SignatureError
from system.simulation.suite import CheapNotes, make_network

pytestmark = pytest.mark.main

NETWORK = make_network(4)
NOTES = CheapNotes(NETWORK.validators)
GATHER = 500


def root_of(size: int) -> bytes:
    return size.to_bytes(32, "big")


def make_publication(index: int | None = 0, intent: CosignIntent | None = None) -> CosignaturePool:
    publication = CosignaturePool(NETWORK.membership, index, NOTES, intent, None)
    publication.executed(6, root_of(6))
    return publication


def publish(publication: CosignaturePool, now: int = 0) -> PublishedNote | None:
    return publication.publish(now, GATHER)


def voters_of(note: PublishedNote | None, notes: CheapNotes = NOTES) -> list[int]:
    return [] if note is None else [line.voter for line in notes.read_note(note.note)]


def test_intent_never_shrinks_never_changes_root_and_time_never_goes_back() -> None:
    publication = make_publication()
    first = publication.intend(9, root_of(9), 5_500, 5_000)
    assert first == CosignIntent(9, root_of(9), 6)
    assert publication.intend(8, root_of(8), 9_000, 9_000) is None
    assert publication.intend(9, b"\1" * 32, 9_000, 9_000) is None
    again = publication.intend(9, root_of(9), 5_500, 1_000)
    assert again is not None
    assert again.time == 6
    later = publication.intend(12, root_of(12), 7_001, 1_000)
    assert later is not None
    assert later.time == 8


def test_intent_from_before_a_restart_binds() -> None:
    publication = make_publication(intent=CosignIntent(9, root_of(9), 50))
    assert publication.intend(8, root_of(8), 0, 99_000) is None
    again = publication.intend(9, root_of(9), 0, 41_000)
    assert again is not None
    assert again.time == 50


def test_who_cosigned_with_a_fast_clock_is_silent_until_that_time_has_come() -> None:
    publication = make_publication(intent=CosignIntent(9, root_of(9), 3_650))
    assert publication.intend(12, root_of(12), 50_000, 50_000) is None
    assert publication.intent == CosignIntent(9, root_of(9), 3_650)
    assert publication.intend(12, root_of(12), 50_000, 3_640_000) == CosignIntent(12, root_of(12), 3_650)


def test_who_does_not_vote_or_is_behind_the_published_size_cosigns_nothing() -> None:
    assert make_publication(index=None).intend(9, root_of(9), 0, 0) is None
    publication = make_publication()
    publication.published = PublishedNote(12, b"")
    assert publication.intend(9, root_of(9), 0, 0) is None
    publication.published, publication.least = None, 12
    assert publication.intend(9, root_of(9), 0, 0) is None
    assert publication.intend(12, root_of(12), 0, 0) is not None


@given(st.permutations([(voter, size) for voter in range(4) for size in (6, 9, 12)]))
def test_published_sizes_only_grow_and_always_have_q_distinct_cosigners(order: list[tuple[int, int]]) -> None:
    publication = make_publication(index=None)
    for size in (9, 12):
        publication.executed(size, root_of(size))
    sizes = [0]
    for voter, size in order:
        publication.add(NOTES.cosign(voter, size, root_of(size), 5))
        note = publish(publication)
        if note is not None:
            assert len({line.voter for line in NOTES.read_note(note.note)}) >= 3
            assert note.size > sizes[-1]
            sizes.append(note.size)
    assert sizes[-1] == 12


def test_same_size_is_published_anew_only_when_a_quorum_signed_anew() -> None:
    publication = make_publication(index=None)
    for voter in range(3):
        publication.add(NOTES.cosign(voter, 6, root_of(6), 5))
    assert publish(publication) is not None
    for voter in range(2):
        publication.add(NOTES.cosign(voter, 6, root_of(6), 9))
        assert publish(publication) is None
    publication.add(NOTES.cosign(3, 6, root_of(6), 9))
    assert publish(publication) is not None


def test_lines_that_come_after_a_quorum_join_the_note_together_after_a_moment() -> None:
    """L15."""
    network = make_network(7)
    notes = CheapNotes(network.validators)
    publication = CosignaturePool(network.membership, None, notes, None, None)
    publication.executed(8, root_of(8))
    for voter in (6, 5, 4, 3, 2):
        publication.add(notes.cosign(voter, 8, root_of(8), 5))
    assert voters_of(publish(publication, 1_000), notes) == [2, 3, 4, 5, 6]
    assert publication.joins_at(GATHER) is None
    for voter, now in ((1, 1_010), (0, 1_400)):
        publication.add(notes.cosign(voter, 8, root_of(8), 5))
        assert publish(publication, now) is None
        assert publication.joins_at(GATHER) == 1_500
    assert voters_of(publish(publication, 1_500), notes) == [0, 1, 2, 3, 4, 5, 6]
    assert publication.joins_at(GATHER) is None
    assert publish(publication, 9_000) is None


def test_line_that_comes_when_a_larger_size_is_published_costs_no_note() -> None:
    publication = make_publication(index=None)
    publication.executed(9, root_of(9))
    for size in (6, 9):
        for voter in range(3):
            publication.add(NOTES.cosign(voter, size, root_of(size), 5))
        assert publish(publication, size) is not None
    assert not publication.add(NOTES.cosign(3, 6, root_of(6), 5))
    assert publication.joins_at(GATHER) is None
    assert publish(publication, 9_000) is None


def test_validator_publishes_no_new_size_before_its_own_lines_are_made() -> None:
    """L14: not even where the others' come first; a size that it does not cosign is not held back."""
    publication = make_publication(index=0)
    publication.executed(9, root_of(9))
    assert publication.intend(9, root_of(9), 0, 5_000) is not None
    for voter in (1, 2, 3):
        publication.add(NOTES.cosign(voter, 6, root_of(6), 5))
        publication.add(NOTES.cosign(voter, 9, root_of(9), 5))
        assert publish(publication) is None
    publication.add(NOTES.cosign(0, 9, root_of(9), 5), made_here=True)
    assert voters_of(publish(publication)) == [0, 1, 2, 3]
    publication.executed(12, root_of(12))
    for voter in (1, 2, 3):
        publication.add(NOTES.cosign(voter, 12, root_of(12), 5))
    assert voters_of(publish(publication)) == [1, 2, 3]


def test_note_after_a_restart_has_no_fewer_lines_than_before() -> None:
    publication = make_publication()
    for voter in range(4):
        publication.add(NOTES.cosign(voter, 6, root_of(6), 5))
    before = publish(publication)
    assert voters_of(before) == [0, 1, 2, 3]
    booted = CosignaturePool(NETWORK.membership, 0, NOTES, None, before)
    booted.executed(6, root_of(6))
    for voter in range(3):
        assert not booted.add(NOTES.cosign(voter, 6, root_of(6), 5))
        booted.add(NOTES.cosign(voter, 6, root_of(6), 9))
    assert voters_of(publish(booted)) == [0, 1, 2, 3]


def test_restart_of_a_large_network_waits_for_a_quorum_anew() -> None:
    """A note of more than 100 lines keeps few validators' lines whole: nothing is due before a quorum is here again."""
    network = make_network(64)
    notes = CheapNotes(network.validators)
    before = PublishedNote(99, notes.make_note(99, root_of(99), [notes.cosign(5, 99, root_of(99), 5)]))
    booted = CosignaturePool(network.membership, 5, notes, None, before)
    booted.executed(99, root_of(99))
    for voter in range(10, 52):
        booted.add(notes.cosign(voter, 99, root_of(99), 5))
        assert (booted.joins_at(GATHER) is None) == (voter < 51)
    assert len(voters_of(publish(booted), notes)) == network.membership.quorum
    assert booted.joins_at(GATHER) is None


@pytest.mark.parametrize(("validators", "whole"), [(33, 33), (40, 33), (64, 43)])
def test_note_of_many_validators_has_room_for_the_own_line(validators: int, whole: int) -> None:
    """L14: a note has at most 100 lines, and stays one that a quorum signed."""
    network = make_network(validators)
    notes = CheapNotes(network.validators)
    own = validators - 1
    publication = CosignaturePool(network.membership, own, notes, None, None)
    publication.executed(99, root_of(99))
    for voter in range(validators):
        publication.add(notes.cosign(voter, 99, root_of(99), 5))
    voters = voters_of(publish(publication), notes)
    assert len(voters) == whole
    assert own in voters
    assert publication.joins_at(GATHER) is None


def test_size_not_executed_here_is_not_published() -> None:
    publication = make_publication()
    for voter in range(4):
        publication.add(NOTES.cosign(voter, 9, root_of(9), 5))
    assert publish(publication) is None
    publication.executed(9, root_of(9))
    assert publish(publication) is not None


def test_cosignature_of_another_root_is_named_whether_it_comes_before_or_after_execution() -> None:
    publication = make_publication(index=None)
    publication.add(NOTES.cosign(1, 6, b"\1" * 32, 5))
    publication.add(NOTES.cosign(2, 9, b"\1" * 32, 5))
    publication.executed(9, root_of(9))
    assert [(line.voter, line.size) for line in publication.contradictions] == [(1, 6), (2, 9)]
    assert not publication.pool.get(9)


def test_forged_cosignature_is_refused_and_floods_ahead_are_bounded() -> None:
    publication = make_publication(index=None)
    line = NOTES.cosign(1, 6, root_of(6), 5)
    for bad in (type(line)(6, line.root, 5, b"\0" * 64, line.ed25519, line.mldsa44, 1), NOTES_OF_NOBODY):
        with pytest.raises(SignatureError):
            publication.add(bad)
    for size in range(100, 100 + 2 * AHEAD_MAX):
        publication.add(NOTES.cosign(1, size, root_of(size), 5))
    assert sum(1 in lines for lines in publication.pool.values()) == AHEAD_MAX


NOTES_OF_NOBODY = type(NOTES.cosign(0, 6, root_of(6), 5))(6, root_of(6), 5, b"\0" * 64, b"\0" * 64, b"\0" * 2420, 4)


@given(st.lists(st.integers(0, 50), min_size=3, max_size=3), st.integers(51, 1 << 60))
def test_one_liar_cannot_silence_a_recovering_validator(honest: list[int], lie: int) -> None:
    """A10: the size never to cosign below is one that an honest validator vouches for."""
    recovery = RecoveryReplies(b"n", 3, 1)
    for voter, size in enumerate([*honest[:2], lie]):
        recovery.add(voter, RecoveryReply(b"n", None, None, size, None), None)
    assert recovery.published <= max(honest)
