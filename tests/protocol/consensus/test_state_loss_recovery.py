"""Lost state: what a validator that may have forgotten votes says, and what it costs the others (A10, A12)."""

from __future__ import annotations

from itertools import pairwise

import pytest

from glasslog.consensus.effects import AuthorRecovered, Cosign, Effect, PeerMisbehaved, StateRecovered
from glasslog.consensus.messages import (
    BlockRequest,
    Have,
    Participation,
    RecoveryReply,
    RecoveryRequest,
    SignedProposal,
    Status,
    VoteKind,
)
from glasslog.consensus.state_loss_recovery import RecoveryThrottle
from glasslog.ledger.ledger import Tip
from support.replica_harness import GENESIS_HASH, ONE, TIMING, TWO, Bench, body, certify, own_kinds, records, sent
from system.simulation.suite import make_block

pytestmark = pytest.mark.main

DAY = 86_400_000


def answer(bench: Bench, voter: int, view: int, published: int = 0) -> list[Effect]:
    certificate = certify(view, VoteKind.NULLIFY) if view else None
    return bench.hear(f"v{voter}", RecoveryReply(b"n" * 16, certificate, None, published, None))


def ask(bench: Bench, goal: int = 0) -> list[Effect]:
    return bench.hear("v1", RecoveryRequest(b"x" * 16, None, 1, goal))


def questions(effects: list[Effect]) -> list[RecoveryRequest]:
    return [message for message in sent(effects) if isinstance(message, RecoveryRequest)]


# --- whoever lost it ------------------------------------------------------------------------------------


def test_votes_again_once_a_view_two_above_all_answers_has_passed() -> None:
    """A10: W = 3, so a certificate of view 4 is not enough, one of view 5 is, of whatever kind."""
    bench = Bench(lost=True)
    for voter, view in ((1, 2), (2, 3), (3, 0)):
        answer(bench, voter, view)
    bench.hear("v1", certify(4, VoteKind.NULLIFY))
    assert bench.durable.lost
    effects = bench.hear("v1", certify(5, VoteKind.NULLIFY))
    assert [record.view for record in records(effects) if isinstance(record, StateRecovered)] == [5]
    assert (bench.durable.lost, bench.durable.closed) == (False, 5)


def test_signs_nothing_in_the_views_it_may_have_signed_in_also_after_a_restart() -> None:
    """A10: a notarize certificate of view 5 would have anybody else sign finalize there."""
    bench = Bench(lost=True)
    for voter in (1, 2, 3):
        answer(bench, voter, 3)
    signed = bench.proposal(5, ONE)
    notarized = certify(5, VoteKind.NOTARIZE, signed.proposal.digest)
    assert own_kinds(bench.hear("v1", body(ONE), signed, notarized)) == []
    assert bench.replica.recovery is None
    assert own_kinds(bench.boot()) == []
    assert own_kinds(bench.hear("v1", bench.proposal(6, ONE), certify(6, VoteKind.NOTARIZE, bytes(32)))) == [
        VoteKind.FINALIZE
    ]


def test_later_answers_do_not_move_the_goal() -> None:
    """A10: while views go on, whoever answers last would always name a view of its own."""
    bench = Bench(lost=True)
    for voter in (1, 2, 3):
        answer(bench, voter, 3)
    answer(bench, 1, 4)
    assert bench.replica.recovery is not None
    assert bench.replica.recovery.goal == 5


def test_asks_until_it_has_recovered_and_names_its_goal() -> None:
    bench = Bench(lost=True)
    assert {question.goal for question in questions(bench.wait(2 * TIMING.status))} == {0}
    for voter in (1, 2, 3):
        answer(bench, voter, 3)
    assert {question.goal for question in questions(bench.wait(2 * TIMING.status))} == {5}
    bench.hear("v1", certify(5, VoteKind.NULLIFY))
    assert questions(bench.wait(2 * TIMING.status)) == []


def test_silent_until_all_of_n_minus_f_have_answered() -> None:
    """A10: two of four are no quorum, however low what they certified."""
    bench = Bench(lost=True)
    for voter in (1, 2):
        answer(bench, voter, 0)
    assert own_kinds(bench.finalize(4, ONE)) == []
    assert bench.replica.recovery is not None


def test_rests_before_it_cosigns_what_it_may_have_cosigned_before() -> None:
    """A10: a height of a view that it can have signed in; its own clock may have been fast when it did."""
    bench = Bench(lost=True)
    for voter in (1, 2, 3):
        answer(bench, voter, 1)
    effects = bench.finalize(3, ONE) + bench.wait(TIMING.cosign_rest - 1)
    assert bench.replica.recovery is None
    assert [effect for effect in effects if isinstance(effect, Cosign)] == []
    assert [effect for effect in bench.wait(2) if isinstance(effect, Cosign)]


def test_cosigns_at_once_what_is_final_after_its_recovery() -> None:
    bench = Bench(lost=True)
    for voter in (1, 2, 3):
        answer(bench, voter, 1)
    bench.hear("v1", certify(3, VoteKind.NULLIFY))
    assert [effect for effect in bench.finalize(4, ONE) if isinstance(effect, Cosign)]


def test_liar_about_the_published_size_does_not_silence_whoever_recovered() -> None:
    """A10: of n-f answers the (f+1)-th highest size counts."""
    bench = Bench(lost=True)
    for voter, published in ((1, 1 << 60), (2, 0), (3, 0)):
        answer(bench, voter, 1, published)
    bench.hear("v1", certify(3, VoteKind.NULLIFY))
    assert [effect for effect in bench.finalize(4, ONE) if isinstance(effect, Cosign)]


# --- the others -----------------------------------------------------------------------------------------


def test_question_on_a_quiet_log_is_work_until_four_views_have_passed() -> None:
    """A12: at once, without a timer's wait, and then everything rests again."""
    bench = Bench()
    assert own_kinds(bench.wait(60_000)) == []
    effects = ask(bench)
    for view in (1, 2, 3, 4):
        assert own_kinds(effects) == [VoteKind.NULLIFY]
        effects = bench.hear("v1", certify(view, VoteKind.NULLIFY))
    assert own_kinds(effects + bench.wait(60_000)) == []


def test_views_given_up_for_an_asker_lengthen_no_timer() -> None:
    """A6: else the first submission after lost state would wait for ten seconds. Timers that ended do lengthen it."""
    bench = Bench()
    ask(bench)
    for view in (1, 2, 3, 4):
        bench.hear("v1", certify(view, VoteKind.NULLIFY))
    for peer in ("v2", "v3"):
        bench.hear(peer, body(ONE), Have((ONE.ref,)))
    for view, timer in ((5, TIMING.timeout), (6, int(TIMING.timeout * TIMING.timeout_growth))):
        for peer in ("v1", "v2", "v3"):  # heard, and still nobody proposes
            bench.hear(peer, Status(1, view, 0, 0, 0, 0, clock=bench.now.wall))
        assert own_kinds(bench.wait(timer - 1)) == []
        assert own_kinds(bench.wait(1)) == [VoteKind.NULLIFY]
        bench.hear("v1", certify(view, VoteKind.NULLIFY))


def test_leader_that_lost_its_state_is_given_up_at_once() -> None:
    """A6: it says that it does not vote, so its timer would be waited for in vain."""
    bench = Bench()
    lost = Status(1, 0, 0, 0, 0, 0, clock=bench.now.wall, participation=Participation.LOST)
    assert own_kinds(bench.hear("v1", lost)) == []
    work = [bench.hear(peer, body(ONE), Have((ONE.ref,))) for peer in ("v2", "v3")]
    assert own_kinds([effect for effects in work for effect in effects]) == [VoteKind.NULLIFY]


def test_questions_count_more_and_more_seldom() -> None:
    """A12: after 8 s, 16 s, and so on up to 68 minutes; after a quiet day, after 8 s again."""
    asker, counted = RecoveryThrottle(), list[int]()
    for second in range(0, 4 * 3_600, 2):
        asker.until = 0
        asker.take(0, 7, DAY + 1_000 * second, 8_000)
        if asker.until == 11:
            counted.append(second)
    assert [later - earlier for earlier, later in pairwise(counted)] == [*(8 * 2**k for k in range(10)), 4096]
    for second in (0, 8):
        asker.until = 0
        asker.take(0, 7, 3 * DAY + 1_000 * second, 8_000)
        assert asker.until == 11


def test_question_that_names_a_goal_counts_once_in_each_pause() -> None:
    """A12: it had waited for the last answers; the goal is near, and the pause may be an hour."""
    asker = RecoveryThrottle()
    asker.take(0, 7, DAY, 8_000)
    counts = list[bool]()
    for second in (1, 2, 3, 9, 10):
        asker.until = 0
        asker.take(9, 7, DAY + 1_000 * second, 8_000)
        counts.append(asker.until == 11)
    assert counts == [True, False, False, True, False]
    asker.until = 0
    asker.take(9, 9, 9 * DAY, 8_000)
    assert asker.until == 0, "the answer brings the certificate that it waits for"


def test_empty_height_is_due_after_64_views_given_up() -> None:
    """A12: so nobody keeps the certificates of a whole quiet year."""
    bench = Bench("v1")
    for view in range(1, 65):
        assert own_kinds(bench.hear("v2", certify(view, VoteKind.NULLIFY, signers=(0, 2, 3)))) == []
    proposed = bench.wait(2 * TIMING.delay)
    assert own_kinds(proposed) == [VoteKind.NOTARIZE]
    made = next(message.proposal for message in sent(proposed) if isinstance(message, SignedProposal))
    assert (made.view, made.height, made.advance) == (65, 1, ())


# --- authors --------------------------------------------------------------------------------------------


def test_author_that_lost_state_goes_on_after_the_last_block_that_anybody_shows() -> None:
    """A10: not before what was proved final is final here, and the blocks above it are here."""
    bench = Bench("lab", lost=True)
    signed = bench.proposal(1, ONE)
    final = certify(1, VoteKind.FINALIZE, signed.proposal.digest)
    for voter in (1, 2, 3):
        tip = TWO.leaf if voter == 3 else None
        bench.hear(f"v{voter}", RecoveryReply(b"n" * 16, final, final, 0, tip))
    assert not [effect for effect in bench.wait(TIMING.status) if isinstance(effect, AuthorRecovered)]
    effects = bench.hear("v1", body(ONE), signed) + bench.wait(TIMING.status)
    assert BlockRequest("lab", 2, 2, TWO.hash) in sent(effects)
    effects = bench.hear("v3", body(TWO)) + bench.wait(TIMING.status)
    assert [effect.tip for effect in effects if isinstance(effect, AuthorRecovered)] == [Tip(2, TWO.hash, 2)]


def test_validator_that_shows_a_block_and_withholds_it_cannot_stop_an_authors_recovery() -> None:
    bench = Bench("lab", lost=True)
    for voter in (3, 2, 1):
        bench.hear(f"v{voter}", RecoveryReply(b"n" * 16, None, None, 0, ONE.leaf if voter == 3 else None))
    bench.wait(120_000)
    assert bench.durable.lost, "only two replies are usable"
    bench.hear("v0", RecoveryReply(b"n" * 16, None, None, 0, None))
    assert not bench.durable.lost


@pytest.mark.parametrize("is_author", [True, False])
def test_who_does_not_vote_recovers_on_a_quiet_log(is_author: bool) -> None:
    """A10: no view passes for its sake."""
    bench = Bench("lab" if is_author else "watch", lost=True)
    for voter in (1, 2, 3):
        assert bench.durable.lost
        bench.hear(f"v{voter}", RecoveryReply(b"n" * 16, None, None, 0, None))
    assert not bench.durable.lost


def test_no_liar_can_make_an_author_wait_for_a_block_it_never_signed() -> None:
    bench = Bench("lab", lost=True)
    other = make_block(GENESIS_HASH, "v2", 1, GENESIS_HASH, 0, 1)
    forged = TWO.leaf[:-1] + bytes([TWO.leaf[-1] ^ 1])
    refused = bench.hear(
        "v1", RecoveryReply(b"n" * 16, None, None, 0, forged), RecoveryReply(b"n" * 16, None, None, 0, other.leaf)
    )
    assert [effect.code for effect in refused if isinstance(effect, PeerMisbehaved)] == ["BLOCK-05", "RECOVER-03"]
    nullify = certify(1, VoteKind.NULLIFY)
    refused = bench.hear("v1", RecoveryReply(b"n" * 16, None, nullify, 0, None))
    assert [effect.code for effect in refused if isinstance(effect, PeerMisbehaved)] == ["RECOVER-02"]
    effects: list[Effect] = []
    for voter in (1, 2, 3):
        effects += bench.hear(f"v{voter}", RecoveryReply(b"n" * 16, None, None, 0, None))
    assert [effect.tip for effect in effects if isinstance(effect, AuthorRecovered)] == [Tip(0, GENESIS_HASH, 0)]


def test_answers_to_an_earlier_boot_count_for_nothing() -> None:
    bench = Bench(lost=True)
    for voter in (1, 2, 3):
        bench.hear(f"v{voter}", RecoveryReply(b"o" * 16, None, None, 0, None))
    bench.finalize(5, ONE)
    assert bench.replica.recovery is not None
