"""Today's code replays both jobs of a run that a release recorded, from that release's kits (C17)."""

from __future__ import annotations

from pathlib import Path

import pytest

from frameworks.test_replayed_jobs import replay
from surface.test_stored_pretraining import FIRST_JOB_STEPS, RELEASES, STEPS, unpack_pretraining

pytestmark = pytest.mark.processes


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize(("job", "last_step"), [(1, 2), (2, FIRST_JOB_STEPS + 1), (2, STEPS - 1)])
def test_released_kit_replays_exactly(release: str, job: int, last_step: int, tmp_path: Path) -> None:
    folder = unpack_pretraining(release, tmp_path)
    done = replay(["replay", str(folder / "glasslog-records"), "--data", str(folder / "tokens.bin")], last_step)
    assert done.returncode == 0, done.stderr
    assert done.json["predicate"]["outcome"] == "exact"
    assert f"with the kit of job {job}" in done.stderr
