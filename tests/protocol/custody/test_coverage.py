"""C2, C6: a run's coverage counts its weight commitments, and never overstates them."""

from __future__ import annotations

from dataclasses import replace
from functools import reduce
from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.custody import Chain, Event, EventKind, Level, RunStart, end_of, verify_run, verify_segments
from glasslog.custody.run_records import Counts
from glasslog.predicates.coverage import Coverage
from support.budgeted_runs import ENVIRONMENT, SALT, make_saved, make_steps, root_after

pytestmark = pytest.mark.main

START = RunStart(
    name="run", level=Level.L0, commits=(), salt=SALT, initial_params=root_after(0), environment=ENVIRONMENT
)
FROZEN = "frozen tensors reread 0 times, their digests reused otherwise"


def record(*events: Event, start: RunStart = START) -> Chain:
    chain = Chain(start)
    for event in events:
        chain.extend(event)
    return chain


def back(kind: EventKind, last: int, to: int, *, is_stated: bool = True) -> Event:
    return Event(kind=kind, step=to + 1, count=last - to, params=root_after(to) if is_stated else None)


@pytest.mark.parametrize(
    ("events", "said"),
    [
        (make_steps(1, 2, 1, 2), f"2 steps chained; weights hashed after every step; {FROZEN}"),
        (make_steps(1, 3), "3 steps chained; weights hashed after none"),
        (
            [*make_steps(1, 9, 2), make_saved(EventKind.CHECKPOINT, 9), make_saved(EventKind.CLOSE, 9)],
            (
                "9 steps chained; weights hashed after 2, at most 7 steps apart; frozen tensors reread 2 times, their "
                "digests reused otherwise"
            ),
        ),
        (
            make_steps(1, 5, 1),
            (
                f"5 steps chained; weights hashed after 1, at most 4 steps apart; {FROZEN}; no weight commitment for "
                "the last 4 steps"
            ),
        ),
        (
            [*make_steps(1, 1, 1), Event(kind=EventKind.GAP, step=2, count=5), *make_steps(7, 7, 7)],
            f"2 steps chained; weights hashed after 2, at most 6 steps apart; {FROZEN}; 1 declared gap",
        ),
        (
            [*make_steps(1, 4, 1), back(EventKind.ROLLBACK, 4, 1), *make_steps(2, 2, 2)],
            f"5 steps chained; weights hashed after 2, at most 3 steps apart; {FROZEN}",
        ),
        (
            [*make_steps(1, 4, 1, 4), back(EventKind.RESUME, 4, 3), *make_steps(4, 6, 6)],
            (
                f"7 steps chained; weights hashed after 3, at most 5 steps apart; {FROZEN}; continued once from "
                "weights without a commitment"
            ),
        ),
    ],
)
def test_wording(events: list[Event], said: str) -> None:
    chain = record(*events)
    assert chain.coverage.describe() == said
    assert end_of(chain, Counts()).every_update_committed == ("every step" in said)


def test_every_update_needs_initial_weights_bound_restarts_and_the_budget_key() -> None:
    steps = make_steps(1, 2, 1, 2)
    assert end_of(record(*steps, back(EventKind.RESUME, 2, 1)), Counts()).every_update_committed
    for chain in (
        record(*steps, back(EventKind.RESUME, 2, 1, is_stated=False)),
        record(*steps, Event(kind=EventKind.GAP, step=3)),
        record(*steps, start=replace(START, initial_params=None)),
        record(*steps, start=replace(START, environment={})),
    ):
        assert not end_of(chain, Counts()).every_update_committed


def test_segments_without_records_have_no_coverage() -> None:
    chain = Chain(START)
    records = [chain.extend(event) for event in make_steps(1, 2, 1, 2)]
    segment = chain.end_segment(0)
    assert verify_run(START, [(segment, records)]).every_update_committed
    end = verify_segments(START, [segment])
    assert (end.coverage, end.every_update_committed) == (None, False)


@settings(derandomize=True, deadline=None, max_examples=40)
@given(
    st.lists(
        st.tuples(st.sampled_from(["plain", "hashed", "gap", "back"]), st.integers(0, 70), st.booleans()), max_size=25
    )
)
def test_segments_add_up_and_bound_the_distances_of_the_final_history(actions: list[tuple[str, int, bool]]) -> None:
    chain, parts, hashed = Chain(START), [Coverage()], {0}
    for action, count, ends in actions:
        step = chain.step + 1
        if action == "gap":
            chain.extend(Event(kind=EventKind.GAP, step=step, count=count))
        elif action == "back":
            to = max(0, chain.step - count)
            chain.extend(back(EventKind.ROLLBACK, chain.step, to, is_stated=to in hashed))
            hashed = {known for known in hashed if known <= to}
        else:
            chain.extend(Event(kind=EventKind.STEP, step=step, params=root_after(step) if action == "hashed" else None))
            hashed |= {step} if action == "hashed" else set()
        parts += [chain.end_segment(0).coverage] if ends else []
    parts += [chain.end_segment(0).coverage] if chain.pending else []
    assert reduce(Coverage.then, parts) == chain.coverage
    marks = [*sorted(hashed), chain.step]
    assert chain.coverage.trailing == marks[-1] - marks[-2]
    assert chain.coverage.distance >= max(later - earlier for earlier, later in pairwise(marks))
