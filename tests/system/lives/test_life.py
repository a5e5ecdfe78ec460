"""One short generated life. `python -m system.lives` runs many long ones."""

import pytest

from system.lives.life import run_life
from system.lives.plan import draw_plan

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]

SEED, CHANGES = 53, 4


def test_nothing_is_lost_and_every_reader_follows(tmp_path):
    kinds = {event.kind for event in draw_plan(SEED, CHANGES)}
    assert kinds >= {"join", "remove", "rotate", "cut_quota", "go_offline", "restore"}, "choose another seed"
    journal = run_life(tmp_path, SEED, CHANGES)
    assert not journal.violations, "\n".join([*journal.violations, f"See the transcript in {tmp_path}"])
    assert journal.figures["proxy failures"] > 0
    assert journal.figures["batches rejected"] > 0
    assert journal.figures["readers that saw the withdrawal"] > 0
