"""A sample of the seeds in which faults last until the end."""

from __future__ import annotations

import pytest

from glasslog.rule_versions import NEWEST
from system.simulation.persistent.command import check
from system.simulation.replay import Tally

FAILED_BEFORE = (108, 174, 180, 382, 562, 982, 2430)  # each found another defect; a change to the generator moves them
SAMPLE = {4: (*range(1, 13), *FAILED_BEFORE), 5: (1, 2), 6: (1,), 7: (1, 2)}


@pytest.mark.main(cases=["4-1", "4-2", "4-3", "4-4"])
@pytest.mark.unit
@pytest.mark.parametrize(("validators", "seed"), [(size, seed) for size, seeds in SAMPLE.items() for seed in seeds])
def test_honest_members_publish_catch_up_and_stay_small(validators: int, seed: int) -> None:
    failure = check("persistent", validators, seed, NEWEST.version, Tally())
    assert failure is None, failure
