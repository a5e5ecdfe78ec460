"""Replay: exact, within tolerance, diverged; a tampered segment is found whenever it is sampled (custody.md)."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from fractions import Fraction
from hashlib import sha256
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.custody import Level, detection_probability
from glasslog.custody.replay_sampling import draw_segments
from glasslog.encoding import codec
from glasslog.predicates.examiner_results import Replay as ReplayPredicate
from glasslog.predicates.registry import read_statement
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.attestations import format_probability, replay_statement
from glasslog_lab.recorder.digests import batch_digest, content_root, read_state
from glasslog_lab.recorder.journal import Journal, read_journal
from glasslog_lab.recorder.replay.plan import History, UnableError
from glasslog_lab.recorder.replay.results import Result, list_differences
from glasslog_lab.recorder.replay.segments import Replayed, draw_sample, load_function, replay_run

pytestmark = pytest.mark.main

DECIMAL = re.compile(r"0(\.[0-9]*[1-9])?|1")


def state(step: int, tampered: int | None = None) -> list[Memory]:
    value = step * 7 + (1 if step == tampered else 0)
    return [Memory("w", "I64", (1,), value.to_bytes(8, "little"))]


def record(folder: Path, steps: int = 20, every: int = 4, tampered: int | None = None) -> Journal:
    recorder = Recorder(folder, every=every, strict=True).begin(state(0))
    for step in range(1, steps + 1):
        recorder.step(state(step, tampered))
        wait_for(recorder)
    recorder.close()
    return read_journal(folder / "run.journal")


def wait_for(recorder: Recorder) -> None:
    """Until what was recorded is written, so that segments end where they are expected to."""
    assert recorder._writer is not None
    while recorder._writer._queue.unfinished_tasks:
        os.sched_yield()


def honest(first: int, last: int) -> Iterator[Replayed]:
    yield from (Replayed(step, content_root(state(step))) for step in range(first - 1, last + 1))


def with_batches(first: int, last: int, wrong: int | None = None) -> Iterator[Replayed]:
    for step in range(first - 1, last + 1):
        yield Replayed(step, content_root(state(step)), batch=batch(step + (step == wrong)) if step >= first else None)


def batch(step: int) -> bytes:
    return batch_digest([Memory("x", "U8", (1,), bytes([step]))])


def drifting(first: int, last: int) -> Iterator[Replayed]:
    yield from (Replayed(step, bytes(32), 0.25) for step in range(first - 1, last + 1))


def failing(first: int, last: int) -> Iterator[Replayed]:
    raise FileNotFoundError(f"no checkpoint at {first - 1}")


def test_an_honest_run_is_exact(tmp_path: Path) -> None:
    outcome = replay_run(record(tmp_path), honest, beacon=b"beacon", count=3)
    assert (outcome.state, outcome.first_diverged, len(outcome.sampled)) == ("exact", None, 3)
    assert sum(one.steps for one in outcome.outcomes) == 12


def test_a_tampered_step_is_found_exactly_when_its_segment_is_sampled(tmp_path: Path) -> None:
    journal = record(tmp_path, tampered=10)
    total = sum(bool(one.counts.steps) for one, _ in journal.segments)
    (bad,) = [one.index for one, _ in journal.segments if one.first_step <= 10 <= one.last_step]
    found = 0
    for number in range(60):
        beacon = number.to_bytes(4, "big")
        outcome = replay_run(journal, honest, beacon=beacon, count=2)
        sampled = draw_segments(beacon, journal.chain.start.run, range(total), 2)
        assert (outcome.state == "diverged") == (bad in sampled)
        assert outcome.first_diverged == (10 if bad in sampled else None)
        assert outcome.detection == detection_probability(total, 1, 2) == Fraction(2, total)
        found += outcome.state == "diverged"
    assert 0 < found < 60


def test_a_segment_replayed_from_parameters_put_in_its_place_diverges(tmp_path: Path) -> None:
    """Each step is computed honestly, but the third segment starts from a state that no step made."""
    swapped = 100

    def run(step: int) -> list[Memory]:
        return state(step if step <= 8 else step + swapped)

    recorder = Recorder(tmp_path, every=4, strict=True).begin(run(0))
    for step in range(1, 17):
        recorder.step(run(step))
        wait_for(recorder)
    recorder.close()
    journal = read_journal(tmp_path / "run.journal")

    def lying(first: int, last: int) -> Iterator[Replayed]:
        """What the lab would give an examiner: the swapped checkpoint, and honest steps from there."""
        offset = swapped if first > 8 else 0
        yield from (Replayed(step, content_root(state(step + offset))) for step in range(first - 1, last + 1))

    outcome = replay_run(journal, lying, beacon=b"", count=len(journal.segments))
    assert (outcome.state, outcome.first_diverged) == ("diverged", 9)
    assert [one.state for one in outcome.outcomes].count("diverged") == 1


def test_a_replay_on_another_batch_diverges_there(tmp_path: Path) -> None:
    recorder = Recorder(tmp_path, every=4, strict=True).begin(state(0))
    for step in range(1, 9):
        recorder.step(state(step), batch=batch(step))
        wait_for(recorder)
    recorder.close()
    journal = read_journal(tmp_path / "run.journal")
    count = len(journal.segments)
    assert replay_run(journal, with_batches, beacon=b"beacon", count=count).state == "exact"
    assert replay_run(journal, honest, beacon=b"beacon", count=count).state == "exact", "it says no batch"
    outcome = replay_run(journal, lambda a, b: with_batches(a, b, wrong=6), beacon=b"beacon", count=count)
    assert (outcome.state, outcome.first_diverged) == ("diverged", 6)
    assert [one.reason for one in outcome.outcomes if one.reason] == ["step 6 was done with another batch"]


def test_a_deviation_is_within_tolerance_or_diverges(tmp_path: Path) -> None:
    journal = record(tmp_path)
    near = replay_run(journal, drifting, beacon=b"", count=len(journal.segments), tolerance=0.5)
    assert (near.state, max(one.bound or 0 for one in near.outcomes)) == ("within-tolerance", 0.25)
    far = replay_run(journal, drifting, beacon=b"", count=len(journal.segments), tolerance=0.1)
    assert (far.state, far.first_diverged) == ("diverged", 1)


def test_what_cannot_be_replayed_is_unable_never_exact(tmp_path: Path) -> None:
    outcome = replay_run(record(tmp_path), failing, beacon=b"", count=1)
    assert outcome.state == "unable"
    assert "no checkpoint" in outcome.outcomes[0].detail
    assert outcome.outcomes[0].reason == "the replay function raised FileNotFoundError", "public, so without paths"


def test_a_segment_without_update_is_not_drawn_and_one_without_parameters_is_unable(tmp_path: Path) -> None:
    recorder = Recorder(tmp_path / "a", strict=True).begin(state(0))
    recorder.step(state(1))
    recorder.checkpoint()
    wait_for(recorder)
    recorder.close()
    journal = read_journal(tmp_path / "a" / "run.journal")
    assert journal.segments[-1][0].counts.steps == 0, "the close alone"
    outcome = replay_run(journal, failing, beacon=b"", count=2)
    assert (outcome.sampled, outcome.state, outcome.eligible, outcome.detection) == ((0,), "unable", 1, 0)
    recorder = Recorder(tmp_path / "b", level=Level.L0, strict=True).begin()
    recorder.step()
    recorder.close()
    assert replay_run(read_journal(tmp_path / "b" / "run.journal"), honest, beacon=b"", count=1).state == "unable"


def test_a_thousand_beacons_draw_no_empty_segment(tmp_path: Path) -> None:
    with Recorder(tmp_path, strict=True).begin(state(0)) as recorder:
        for step in range(1, 5):
            recorder.step(state(step))
            recorder.checkpoint()
            recorder.checkpoint()
    journal = read_journal(tmp_path / "run.journal")
    assert len(journal.segments) == 9
    drawn = Counter(draw_sample(journal, number.to_bytes(32), 1) for number in range(1_000))
    assert sorted(drawn) == [(0,), (2,), (4,), (6,)]
    assert min(drawn.values()) > 150


def test_a_run_without_steps_is_refused(tmp_path: Path) -> None:
    with pytest.raises(OperatingError, match=r"REPLAY-01.*no segment of the run has a step"):
        replay_run(record(tmp_path, 0), honest, beacon=b"", count=1)


def test_the_draw_follows_the_specification_and_a_larger_count_only_adds_segments() -> None:
    eligible, run = [1, 4, 5, 9, 11, 12, 20], bytes(32)
    for beacon in (bytes([number]) * 32 for number in range(20)):
        seed = sha256(b"glasslog/replay/v2\0" + codec.encode([beacon, run, 7, 0])).digest()
        samples = [set(draw_segments(beacon, run, eligible, count)) for count in range(1, 8)]
        assert samples[0] == {eligible[int.from_bytes(seed[:8]) % 7]}
        assert all(smaller < larger for smaller, larger in pairwise(samples))


@pytest.mark.parametrize(("tampered", "states"), [(None, "exact exact unable"), (2, "diverged diverged unable")])
def test_a_function_runs_from_one_weight_commitment_to_the_next(tmp_path: Path, tampered: int, states: str) -> None:
    with Recorder(tmp_path, level=Level.L0, every=4, strict=True).begin(state(0)) as recorder:
        for step in range(1, 13):
            recorder.step(state(step, tampered) if step in (2, 5, 9) else None)
            wait_for(recorder)
    calls = []

    def function(first: int, last: int) -> Iterator[Replayed]:
        calls.append((first, last))
        return honest(first, last)

    outcome = replay_run(read_journal(tmp_path / "run.journal"), function, beacon=b"", count=3)
    assert calls == [(1, 5), (3, 9), (6, 9)]
    assert [one.state for one in outcome.outcomes] == states.split()
    assert outcome.outcomes[2].reason == "no weight commitment follows step 10"


def test_a_route_leaves_out_what_a_resume_discarded_and_repeats_a_rollback(tmp_path: Path) -> None:
    with Recorder(tmp_path, strict=True).begin(state(0)) as recorder:
        for step in range(1, 5):
            recorder.step(state(step))
            if step == 2:
                recorder.checkpoint(files=bytes(32))
    with Recorder(tmp_path, strict=True).begin(state(2)) as recorder:
        recorder.step(state(3))
        recorder.skip()
        recorder.step(state(4))
        recorder.rollback(3, state(3))
        recorder.step(state(4))
        recorder.declare_change(state(50), "clamped")
        recorder.step(state(5))
    journal = read_journal(tmp_path / "run.journal")

    def describe(index: int, *, from_start: bool = False) -> list[object]:
        routes = History(journal).list_routes(index, from_start=from_start, to_checkpoint=False)
        return [(one.origin and one.origin.step, [e.step for e in one.steps.values()], one.seam) for one in routes]

    assert describe(0) == [(None, [1, 2], None)]
    assert describe(1) == [(2, [3, 4], None)]
    assert describe(2) == [(2, [3, 4, 4, 5], 3)]
    assert describe(2, from_start=True) == [(None, [1, 2, 3, 4, 4, 5], 3)]


def test_a_weight_commitment_that_the_replay_did_not_make_is_not_taken_as_equal(tmp_path: Path) -> None:
    journal = record(tmp_path, steps=2)
    (route,) = History(journal).list_routes(0, from_start=False, to_checkpoint=False)
    result = Result(journal.chain.start, tuple(route.steps.values()), (None, None), {}, read_state(state(2)), ())
    assert not list(list_differences(route, result))
    with pytest.raises(UnableError, match="did not record the weights of step 1"):
        list(list_differences(route, replace(result, steps=(replace(route.steps[1], params=None), route.steps[2]))))


def test_steps_left_out_by_the_lab_count_as_diverged(tmp_path: Path) -> None:
    journal = record(tmp_path)
    outcome = replay_run(journal, lambda first, last: list(honest(first, last))[:-1], beacon=b"", count=5)
    assert outcome.state == "diverged"


@pytest.mark.parametrize("count", [0, 99])
def test_more_segments_than_there_are_is_refused(tmp_path: Path, count: int) -> None:
    with pytest.raises(OperatingError, match="REPLAY-01"):
        replay_run(record(tmp_path, 4), honest, beacon=b"", count=count)


@pytest.mark.parametrize("name", ["", "json", "json:none", "no_such_module:f", "json:__name__"])
def test_a_function_that_is_not_there_is_refused(name: str) -> None:
    with pytest.raises(OperatingError, match="REPLAY-02"):
        load_function(name)


def test_a_function_is_loaded_by_its_name() -> None:
    assert load_function("json:dumps") is not None


def test_the_statement_of_a_replay_says_what_came_out(tmp_path: Path) -> None:
    journal = record(tmp_path, tampered=10)
    outcome = replay_run(journal, honest, beacon=bytes(32), count=len(journal.segments))
    said = read_statement(replay_statement(journal, outcome, same_environment="same"))
    assert isinstance(said, ReplayPredicate)
    assert (said.outcome, said.detection_probability, said.segments) == ("diverged", "1", len(journal.segments))
    assert [one.diverged_at for one in said.sampled].count(10) == 1
    one = replay_run(journal, drifting, beacon=bytes(32), count=len(journal.segments), tolerance=0.5)
    said = read_statement(replay_statement(journal, one, same_environment="different", note="another machine"))
    assert isinstance(said, ReplayPredicate)
    assert (said.tolerance, said.sampled[0].largest_difference) == ("0.5", "0.25")


@given(st.fractions(0, 1))
def test_a_probability_is_never_rounded_up(value: Fraction) -> None:
    text = format_probability(value)
    assert 0 <= value - Fraction(text) < Fraction(1, 10**12)
    assert DECIMAL.fullmatch(text)
