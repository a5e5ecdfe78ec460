"""Every reader agrees with the oracle on logs with false digests (VD1) and unreadable withdrawals (VD10)."""

import pytest

from support.seeds import divide_seeds
from verdict.compare import compare_readers
from verdict.compare_pins import compare_pinned, expect, list_oracles
from verdict.pin_generator import make_pinned_log

SEEDS = (*range(4), 19)  # the last log has a search index
LANDING_SEEDS = (1, 19)


@pytest.mark.parametrize("compare", [compare_pinned, compare_readers])
@pytest.mark.parametrize("seed", divide_seeds(SEEDS, at_landing=LANDING_SEEDS))
def test_every_reader_agrees_with_the_oracle(seed, compare, tmp_path):
    assert compare(make_pinned_log(seed, is_dishonest=True), tmp_path) == []


def test_the_seeds_reach_the_objections_that_these_entries_cause():
    oracles = [oracle for seed in LANDING_SEEDS for oracle in list_oracles(make_pinned_log(seed, is_dishonest=True))]
    of_pins = {code for oracle in oracles for pin in oracle.pins for code, _ in expect(oracle, pin)}
    of_releases = {code for oracle in oracles for release in oracle.releases for code, _ in expect(oracle, release)}
    assert of_pins >= {"unreadable-withdrawal", "pins-disagree"}
    assert of_releases >= {"unreadable-withdrawal", "version-conflict"}
