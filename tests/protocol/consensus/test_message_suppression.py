"""What a replica does not send, and that it sends it after all to whoever needs it (A7, A9; wire.md, W6; L15)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from glasslog.consensus.effects import (
    CloseNow,
    CosignatureMade,
    Effect,
    EpochClosed,
    Gossip,
    OwnBlock,
    PeerDown,
    PeerMessage,
    PeerMisbehaved,
    PeerUp,
    PublishedNote,
    Send,
    Serve,
)
from glasslog.consensus.messages import (
    BlockRequest,
    Certificate,
    CheckpointMessage,
    Cosignature,
    Have,
    NoteRequest,
    Participation,
    RecoveryReply,
    RecoveryRequest,
    Status,
    VoteKind,
)
from glasslog.ledger.block_body import Block
from support.replica_harness import (
    GENESIS_HASH,
    NETWORK,
    ONE,
    THREE,
    TIMING,
    TWO,
    WALL,
    Bench,
    body,
    certify,
    records,
    sent,
    vote,
)
from system.simulation.suite import make_block

pytestmark = pytest.mark.main


def receivers(effects: list[Effect], kind: type) -> list[str]:
    return [effect.peer for effect in effects if isinstance(effect, Send) and isinstance(effect.message, kind)]


def served(effects: list[Effect]) -> list[object]:
    return [effect.request for effect in effects if isinstance(effect, Serve)]


def line(bench: Bench, voter: int) -> Cosignature:
    state = bench.replica.branches.state
    return bench.notes.cosign(voter, state.size, state.root, WALL // 1_000)


def published(bench: Bench) -> Bench:
    """Height 1 is final, and published with the lines of v0, v1 and v2."""
    bench.finalize(1, ONE)
    bench.step(CosignatureMade(line(bench, 0)))
    bench.hear("v1", line(bench, 1))
    bench.hear("v2", line(bench, 2))
    assert bench.replica.publication.published_size == bench.replica.branches.state.size
    return bench


# --- certificates -----------------------------------------------------------------------------------


def test_certificate_is_passed_on_once_a_delay_later_to_who_has_not_gone_on() -> None:
    bench, certificate = Bench(), certify(1, VoteKind.NULLIFY)
    early = bench.hear("v1", certificate) + bench.hear("v2", vote(2, 2, VoteKind.NULLIFY))
    assert receivers(early + bench.wait(TIMING.delay - 1), Certificate) == []
    assert receivers(bench.wait(1), Certificate) == ["v1", "v3"]
    assert receivers(bench.hear("v3", certificate) + bench.wait(5 * TIMING.delay), Certificate) == []


def test_notarization_goes_to_who_has_not_voted_to_finalize() -> None:
    bench = Bench()
    signed = bench.proposal(1, ONE)
    digest = signed.proposal.digest
    bench.hear("v1", body(ONE), signed, certify(1, VoteKind.NOTARIZE, digest), vote(1, 1, VoteKind.FINALIZE, digest))
    assert receivers(bench.wait(TIMING.delay), Certificate) == ["v2", "v3"]


def test_last_final_certificate_goes_to_who_has_neither_cosigned_nor_said_that_it_is_there() -> None:
    bench = Bench()
    bench.finalize(1, ONE)
    bench.hear("v3", line(bench, 3))  # one height too early
    bench.finalize(2, TWO)
    bench.hear("v1", line(bench, 1))
    bench.hear("v2", Status(1, 3, 2, 2, 0, 0, clock=WALL))
    passed = [one for one in bench.wait(TIMING.delay) if receivers([one], Certificate)]
    assert passed == [Send("v3", certify(2, VoteKind.FINALIZE, bench.replica.branches.last_final.digest))]


def test_validator_that_connects_anew_has_shown_nothing() -> None:
    bench = Bench()
    bench.finalize(1, ONE)
    for voter in (1, 2, 3):
        bench.hear(f"v{voter}", line(bench, voter))
    bench.step(PeerUp("v2"))
    assert receivers(bench.wait(TIMING.delay), Certificate) == ["v2"]


def test_member_without_a_vote_gets_finality_at_once_from_the_leader_and_the_f_after_it() -> None:
    told = {name: receivers(Bench(name).finalize(3, ONE), Certificate) for name in ("v0", "v1", "v2", "v3", "lab")}
    assert told == {"v0": ["lab"], "v1": [], "v2": [], "v3": ["lab"], "lab": []}


def test_vote_or_status_behind_the_floor_is_answered_only_once_that_is_no_mere_lateness() -> None:
    bench = Bench()
    bench.finalize(1, ONE)
    late, behind = vote(2, 1, VoteKind.NULLIFY), Status(1, 1, 0, 0, 0, 0, clock=WALL)
    assert receivers(bench.hear("v2", late) + bench.hear("lab", behind), Certificate) == []
    bench.wait(TIMING.delay)
    assert receivers(bench.hear("v2", late) + bench.hear("lab", behind), Certificate) == ["v2", "lab"]


# --- blocks -----------------------------------------------------------------------------------------


def test_author_does_not_send_again_what_is_on_its_way() -> None:
    bench, request = Bench("lab"), BlockRequest("lab", 1, 2, TWO.hash)
    bench.step(OwnBlock(ONE))
    bench.step(OwnBlock(TWO))
    assert served(bench.hear("v1", request)) == []
    bench.step(PeerDown("v2"))
    bench.step(PeerUp("v2"))
    assert served(bench.hear("v2", request)) == [request], "its link ended, and with it what was in it"
    bench.wait(TIMING.once)
    assert served(bench.hear("v1", request)) == [request], "it may have dropped them"


def test_author_answers_for_the_part_that_it_has_not_sent() -> None:
    bench, request = Bench("lab"), BlockRequest("lab", 1, 2, TWO.hash)
    bench.step(OwnBlock(ONE))
    assert served(bench.hear("v1", request)) == [replace(request, first_seq=2)]


def test_block_is_announced_where_a_validator_has_no_link_to_its_author() -> None:
    bench = Bench("lab")
    assert not any(isinstance(effect, Gossip) for effect in bench.step(OwnBlock(ONE)))
    bench.step(PeerDown("v3"))
    assert any(isinstance(effect, Gossip) for effect in bench.step(OwnBlock(TWO)))


def test_nobody_asks_for_blocks_that_it_holds() -> None:
    bench = Bench()
    bench.hear("lab", body(ONE), body(TWO), Have((THREE.ref,)))
    flow = TIMING.have_flow + TWO.body_bytes // 128  # and the last block's time at 1 Mbit/s
    asked = [message for message in sent(bench.wait(flow)) if isinstance(message, BlockRequest)]
    assert set(asked) == {BlockRequest("lab", 3, 3, THREE.hash)}


def test_blocks_of_one_step_get_one_have() -> None:
    bench = Bench()
    effects = bench.replica.step_all(bench.now, [PeerMessage("lab", body(block)) for block in (ONE, TWO, THREE)])
    assert [message for message in sent(effects) if isinstance(message, Have)] == [Have((THREE.ref,))]


# --- notes ------------------------------------------------------------------------------------------


def test_checkpoint_goes_only_to_who_asks() -> None:
    bench = published(Bench())
    size, behind = bench.replica.publication.published_size, Status(1, 2, 1, 1, 0, 0, clock=WALL)
    assert receivers(bench.hear("lab", behind, NoteRequest(size)), CheckpointMessage) == []
    assert receivers(bench.hear("lab", NoteRequest(size - 1)), CheckpointMessage) == ["lab"]


def test_missed_note_is_asked_of_one_peer_and_then_of_another() -> None:
    bench = Bench("lab")
    bench.finalize(1, ONE)
    ahead = replace(bench.replica.status(), published=bench.replica.branches.state.size)
    bench.hear("v3", replace(ahead, published=2**63))
    for peer in ("v0", "v1", "v2"):
        assert receivers(bench.hear(peer, ahead), NoteRequest) == []
    assert [receivers(bench.wait(TIMING.fetch_retry), NoteRequest) for _ in range(3)] == [["v0"], ["v1"], ["v2"]]


def test_note_whose_lines_come_by_themselves_is_not_asked_for() -> None:
    bench, size = Bench(), published(Bench()).replica.publication.published_size
    bench.hear("v1", Status(1, 1, 0, 0, 0, size, clock=WALL))
    assert receivers(published(bench).wait(TIMING.status), NoteRequest) == []


def test_line_behind_a_quorum_is_verified_before_it_joins_the_note() -> None:
    for is_true in (True, False):
        bench = published(Bench())
        late = line(bench, 3) if is_true else replace(line(bench, 3), log=bytes(64))
        effects = bench.hear("v3", late) + bench.wait(TIMING.gather)
        notes = [record.note for record in records(effects) if isinstance(record, PublishedNote)]
        assert [len(bench.notes.read_note(note)) for note in notes] == [4] * is_true
        assert [(one.peer, one.code) for one in effects if isinstance(one, PeerMisbehaved)] == (
            [] if is_true else [("v3", "COSIGN-02")]
        )


def test_line_under_anothers_name_does_not_take_its_place() -> None:
    bench = published(Bench())
    refused = bench.hear("v1", replace(line(bench, 3), log=bytes(64)))
    assert [one.peer for one in refused if isinstance(one, PeerMisbehaved)] == ["v1"]
    effects = bench.hear("v3", line(bench, 3)) + bench.wait(TIMING.gather)
    notes = [record.note for record in records(effects) if isinstance(record, PublishedNote)]
    assert [len(bench.notes.read_note(note)) for note in notes] == [4]


# --- notes in quick succession ----------------------------------------------------------------------


class Rush:
    """Heights of one block each, 50 ms apart, which every validator cosigns."""

    def __init__(self, name: str = "v0") -> None:
        self.bench, self.effects = Bench(name), list[Effect]()
        self._last: Block | None = None
        self.go(TIMING.burst * 2)
        self.effects.clear()

    def go(self, heights: int, change: Callable[[Cosignature], Cosignature] = lambda one: one) -> None:
        bench = self.bench
        for _ in range(heights):
            seq = bench.replica.branches.last_final.height + 1
            self._last = make_block(
                GENESIS_HASH, "lab", seq, self._last.hash if self._last else GENESIS_HASH, seq - 1, 1
            )
            self.effects += bench.wait(50) + bench.finalize(seq, self._last)
            for voter, name in enumerate(NETWORK.validators):
                made = line(bench, voter)
                is_own = name == bench.name
                self.effects += bench.step(CosignatureMade(made)) if is_own else bench.hear(name, change(made))

    def fall_behind(self, change: Callable[[Cosignature], Cosignature] = lambda one: one) -> None:
        """Wait until a note was just made, and go two heights further."""
        self.effects += self.bench.wait(self.bench.replica.checkpoints.deferred.until - self.bench.clock)
        assert not self.behind
        self.go(2, change)
        assert self.behind

    @property
    def behind(self) -> int:
        return self.bench.replica.branches.state.size - self.bench.replica.publication.published_size

    @property
    def sizes(self) -> set[int]:
        return {record.size for record in records(self.effects) if isinstance(record, PublishedNote)}


def test_under_lasting_load_two_notes_a_second_are_made_and_the_last_one_whole() -> None:
    rush = Rush()
    rush.go(100)
    assert 9 <= len(rush.sizes) <= 11
    rush.fall_behind()
    ahead = replace(rush.bench.replica.status(), published=rush.bench.replica.branches.state.size)
    rush.effects += rush.bench.hear("lab", ahead)
    rush.effects += rush.bench.wait(TIMING.gather)
    assert (rush.behind, receivers(rush.effects, NoteRequest)) == (0, [])
    rush.bench.wait(TIMING.gather)
    assert rush.bench.durable.published is not None
    assert len(rush.bench.notes.read_note(rush.bench.durable.published.note)) == 4


def test_after_a_rest_every_size_is_published_again() -> None:
    rush = Rush()
    rush.bench.wait((TIMING.burst + 2) * TIMING.gather)
    rush.go(TIMING.burst)
    assert (len(rush.sizes), rush.behind) == (TIMING.burst, 0)


def test_an_author_passes_over_no_size_with_its_entries() -> None:
    rush = Rush("lab")
    rush.go(20)
    assert (len(rush.sizes), rush.behind) == (20, 0)


def test_who_recovers_is_told_the_size_that_was_deferred() -> None:
    rush = Rush()
    rush.fall_behind()
    replies = [
        one for one in sent(rush.bench.hear("v1", RecoveryRequest(b"n" * 16, None))) if isinstance(one, RecoveryReply)
    ]
    assert [reply.published for reply in replies] == [rush.bench.replica.branches.state.size]
    rush.bench.wait(2 * TIMING.gather)
    assert rush.bench.durable.published is not None
    assert len(rush.bench.notes.read_note(rush.bench.durable.published.note)) == 4, "the last line joins all the same"


def test_a_closing_statement_tells_the_size_that_was_deferred() -> None:
    rush = Rush()
    rush.go(100)
    rush.fall_behind()
    for peer in ("v1", "v2"):
        rush.bench.hear(peer, replace(rush.bench.replica.status(), participation=Participation.CLOSED))
    assert rush.behind
    closed = [one.statement for one in rush.bench.step(CloseNow(bytes(32))) if isinstance(one, EpochClosed)]
    assert [statement.published for statement in closed] == [rush.bench.replica.branches.state.size]


def test_deferred_lines_are_verified_and_a_contradiction_is_named_whatever_its_size() -> None:
    rush = Rush()
    rush.fall_behind(lambda one: rush.bench.notes.cosign(2, one.size, bytes(32), one.time) if one.voter == 2 else one)
    rush.go(1, lambda one: replace(one, log=bytes(64)) if one.voter == 1 else one)
    rush.effects += rush.bench.wait(2 * TIMING.gather)
    named = [(one.peer, one.code) for one in rush.effects if isinstance(one, PeerMisbehaved)]
    assert (sorted(named), rush.behind) == ([("v1", "COSIGN-02"), *[("v2", "COSIGN-03")] * 2], 0)
