"""Vetoed files never start, and a name starts an allowed commit, in a few seeded sequences of a team's commands."""

from collections import Counter

import pytest

from system.sequences.runner import run_sequence
from system.sequences.sequence import Sequence
from system.sequences.services import run_services
from system.sequences.team_sequence import TeamSequence

pytestmark = pytest.mark.journey

# In 1001, a release with several models is vetoed. In 1013, an approver pins other files with vetoed weights again.
# In 1015, the newest commit has a reference that is not approved. In 1021, the rule needs two pins.
# In 1043, a member repeats a publisher's veto.
SEEDS = (1001, 1010, 1013, 1015, 1021, 1043, 1049)


def check_sequences(seeds, folder):
    with run_services(folder / "log") as services:
        reports = [run_sequence(seed, services) for seed in seeds]
    for seed, report in zip(seeds, reports, strict=True):
        assert not report.failures, "\n".join([f"seed {seed}", *report.steps])
    return reports


def test_one_sequence_keeps_the_invariants_and_agrees_with_the_model(tmp_path):
    """The landing check runs this instead of all seeds."""
    (report,) = check_sequences([1013], tmp_path)
    assert report.counts["veto of a pin"]


@pytest.mark.extended
def test_seeded_sequences_keep_the_invariants_and_agree_with_the_model(tmp_path):
    reports = check_sequences(SEEDS, tmp_path)
    counts = sum((report.counts for report in reports), Counter())
    operations = TeamSequence.OPERATIONS.keys() - Sequence.OPERATIONS.keys()
    outcomes = ("veto of a pin", "veto of a release", "name: starts an earlier commit", "refusal: too-few-pins")
    assert [name for name in (*sorted(operations), *outcomes) if not counts[name]] == []
