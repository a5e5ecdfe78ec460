"""No stub makes a reader's verdict more favourable, and an unrelated or restated one changes none (WH3 to WH7).

`GLASSLOG_LIVES` sets the number of generated lives.
"""

import os
from collections import Counter

import pytest

from support.seeds import divide_seeds
from verdict.withheld_lives import WithheldLife

SEEDS = range(int(os.environ.get("GLASSLOG_LIVES", "72")))


@pytest.mark.parametrize("seed", divide_seeds(SEEDS, at_landing=SEEDS[:12]))
def test_a_stub_never_helps_a_model(seed, tmp_path):
    assert WithheldLife(seed, tmp_path).run() == []


def test_the_lives_reach_every_situation_that_matters(tmp_path):
    reached = Counter()
    for seed in (0, 9):
        (folder := tmp_path / str(seed)).mkdir()
        life = WithheldLife(seed, folder)
        life.run()
        reached += life.reached
    for reader in ("verify", "assess", "register"):
        assert reached[f"{reader}: bad became unknown"]
        assert reached[f"{reader}: good became good"]
