"""The common clock, and which times a validator votes for (O1, O2)."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.consensus.config import Timing
from glasslog.consensus.effects import Cosign, Now, PeerMessage, PeerMisbehaved, PeerUp, Tick
from glasslog.consensus.messages import Have, Status, VoteKind
from glasslog.consensus.peer_state import STALE_MS, Clocks
from glasslog.consensus.replica import Replica
from glasslog.ledger.timestamps import DATE_WITHIN_SECONDS
from glasslog.limits import CLOCK_SKEW_MS_MAX
from support.replica_harness import ONE, TIMING, WALL, Bench, body, own_kinds
from system.simulation.node import copy_durable

pytestmark = pytest.mark.main

HOUR = 3_600_000
TRUE = 100 * HOUR


def common(faults: int, own: int, *others: int) -> int:
    """How far the common clock is ahead of the true time, where these clocks are by so much."""
    clocks = Clocks(faults)
    for index, ahead in enumerate(others):
        clocks.heard(index, TRUE + ahead, Now(0, 0))
    return clocks.common(Now(0, TRUE + own)) - TRUE


def test_own_clock_counts_unless_more_of_the_others_agree_on_another() -> None:
    assert common(1, 700) == 700
    assert common(1, 700, 0, 200, 400) == 700
    assert common(1, HOUR, 0, 200, 400) == 200
    assert common(1, -30 * 24 * HOUR, 0, 200) == 0
    assert common(1, HOUR, 0) == HOUR, "one other may be the liar"
    assert common(1, 0, HOUR, HOUR - 5_000, 100) == 0, "two against two"


def test_jump_of_the_own_wall_clock_moves_nothing() -> None:
    clocks = Clocks(1)
    for index in range(3):
        clocks.heard(index, TRUE, Now(5_000, TRUE))
    assert clocks.common(Now(15_000, TRUE + 10_000 + HOUR)) == TRUE + 10_000
    assert clocks.own_error(Now(15_000, TRUE + 10_000 + HOUR)) == HOUR
    assert clocks.common(Now(5_000 + STALE_MS, TRUE + HOUR)) == TRUE + HOUR, "nobody was heard for a minute"


def test_names_whose_clock_is_wrong() -> None:
    clocks = Clocks(1)
    for index, ahead in enumerate((0, 100, HOUR)):
        clocks.heard(index, TRUE + ahead, Now(0, TRUE))
    assert clocks.skewed(Now(0, TRUE + 50)) == {2: HOUR - 50}
    assert clocks.own_error(Now(0, TRUE + 50)) == 0


@given(st.data())
def test_f_liars_move_no_honest_clock_by_more_than_the_skew(data: st.DataObject) -> None:
    """O2: honest clocks lie within a second; whatever f others say, each honest common clock stays within 11 s."""
    faults = data.draw(st.integers(1, 5))
    honest = data.draw(st.lists(st.integers(-1_000, 1_000), min_size=2 * faults + 1, max_size=2 * faults + 1))
    near = st.integers(-25_000, 25_000)
    lies = data.draw(st.lists(near | st.integers(-HOUR, HOUR), min_size=faults, max_size=faults))
    heard = data.draw(st.integers(0, len(honest) - 1))
    moved = common(faults, honest[0], *honest[1 : 1 + heard], *lies)
    assert abs(moved) <= CLOCK_SKEW_MS_MAX + 1_000


def notarized(bench: Bench, view: int, ahead: int) -> bool:
    signed = bench.proposal(view, ONE, time=WALL + bench.clock + ahead)
    return VoteKind.NOTARIZE in own_kinds(bench.hear("v1", body(ONE), signed))


def test_votes_for_no_time_that_is_too_new_or_too_old() -> None:
    """O1: 10 s ahead; behind, also what the view's timer allows for the way."""
    limit = CLOCK_SKEW_MS_MAX + TIMING.timeout
    assert notarized(Bench(), 1, CLOCK_SKEW_MS_MAX)
    assert not notarized(Bench(), 1, CLOCK_SKEW_MS_MAX + 1)
    assert notarized(Bench(), 1, -limit)
    assert not notarized(Bench(), 1, -limit - 1)


def test_long_timer_makes_no_date_later_than_it_says() -> None:
    """O1, O5: a date holds within 30 s, 5 s of them for the errors of honest clocks, whatever the settings."""
    limit = 1000 * DATE_WITHIN_SECONDS - 5_000
    for behind, votes in ((limit, True), (limit + 1, False)):
        bench = Bench()
        timing = Timing(delay=10_000, fetch=10_000, timeout_max=60_000)
        bench.replica.config = replace(bench.replica.config, timing=timing)
        assert notarized(bench, 1, -behind) is votes


def test_view_of_a_time_that_is_too_old_is_given_up_at_once_and_nobody_is_accused() -> None:
    bench = Bench()
    bench.hear("v2", Have((ONE.ref,)))
    signed = bench.proposal(1, ONE, time=WALL - HOUR)
    effects = bench.hear("v1", body(ONE), Have((ONE.ref,)), signed)
    assert own_kinds(effects) == [VoteKind.NULLIFY]
    assert [effect for effect in effects if isinstance(effect, PeerMisbehaved)] == []


def test_votes_by_the_clock_of_all_where_its_own_is_wrong() -> None:
    bench = Bench()
    for voter in (1, 2, 3):
        bench.hear(f"v{voter}", Status(1, 1, 0, 0, 6, 0, clock=WALL - HOUR))
    assert not notarized(bench, 1, 0)
    bench = Bench()
    for voter in (1, 2, 3):
        bench.hear(f"v{voter}", Status(1, 1, 0, 0, 6, 0, clock=WALL - HOUR))
    assert notarized(bench, 1, -HOUR)


def test_cosigns_nothing_after_a_start_until_others_can_tell_that_its_clock_is_wrong() -> None:
    """O7: else it states a time of the future for good, and has to be silent until that has come."""
    bench = Bench()
    bench.finalize(1, ONE)
    config = bench.replica.config
    alone = Replica(config, copy_durable(bench.durable))
    effects = alone.start(Now(0, WALL + HOUR)) + alone.step(Now(10, WALL + HOUR + 10), PeerUp("v1"))
    assert [effect for effect in effects if isinstance(effect, Cosign)] == []
    for peer in ("v1", "v2"):
        effects = alone.step(Now(20, WALL + HOUR + 20), PeerMessage(peer, Status(1, 2, 1, 1, 9, 0, clock=WALL + 20)))
    assert [effect.time for effect in effects if isinstance(effect, Cosign)] == [WALL // 1_000]


def test_who_hears_nobody_cosigns_nothing_however_long_that_lasts() -> None:
    """O7: nothing can be published then, and a time of the future would silence it until that has come."""
    bench = Bench()
    bench.finalize(1, ONE)
    alone = Replica(bench.replica.config, copy_durable(bench.durable))
    effects = alone.start(Now(0, WALL + HOUR))
    while alone.deadline is not None and alone.deadline < 10 * TIMING.proof_of_life:
        effects += alone.step(Now(alone.deadline, WALL + HOUR + alone.deadline), Tick())
    assert [effect for effect in effects if isinstance(effect, Cosign)] == []


def test_own_clock_is_backed_only_by_a_peer_that_agrees() -> None:
    clocks, now = Clocks(1), Now(0, TRUE)
    assert not clocks.is_backed(now)
    clocks.heard(1, TRUE, now)
    assert clocks.is_backed(now)
    assert clocks.common(now) == TRUE
    clocks.heard(1, TRUE + HOUR, now)
    assert not clocks.is_backed(now)
