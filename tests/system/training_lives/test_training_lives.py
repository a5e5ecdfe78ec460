"""A sample of the generated lives of a lab that pretrains."""

import pytest

from system.training_lives.life import run_life

pytestmark = pytest.mark.fork_server

REPLAYS_A_BRANCH, RESUME_ENDS_A_SEGMENT = 198, 419


@pytest.mark.journey(cases=["1", "198", "419"])
@pytest.mark.parametrize("seed", [*range(1, 9), REPLAYS_A_BRANCH, RESUME_ENDS_A_SEGMENT])
def test_releases_keep_their_lineage_and_their_result(seed, tmp_path):
    life = run_life(tmp_path, seed)
    assert life.violations == [], "\n".join(life.story)
    assert life.figures["releases"]
