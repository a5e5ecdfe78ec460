"""The operator of a log of 0.4.0 or later continues it with today's code, and updates the stored mirror."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from surface.changed import list_unexplained
from surface.outputs_0_4 import ALLOWLIST, ANY_AGE, MIRROR, PINNED, describe_changes, describe_verdict
from surface.recording import load_released
from surface.stored import ADDED_IN_0_4, SINCE_0_4, unpack_single_operator


@pytest.mark.parametrize("release", SINCE_0_4)
def test_log_continues_and_readers_see_the_changes(release: str, tmp_path: Path) -> None:
    folder = unpack_single_operator(release, tmp_path)
    shutil.copytree(folder / "mirror", folder / "stored-mirror", symlinks=True)

    ends = describe_changes(folder)
    assert list_unexplained(release, load_released(release)[ADDED_IN_0_4], ends, ADDED_IN_0_4) == []

    def verify(model: str, options: str = ALLOWLIST) -> tuple[int, str | None]:
        verdict = describe_verdict(folder, f"verify models/{model} {options}")
        return verdict["exit code"], verdict.get("reasons[0].code")

    assert verify("next") == (0, None)
    assert verify("base") == verify("unsafe") == (1, "withdrawn")
    assert verify("tuned") == (1, "source-withdrawn")
    assert verify("pinned-again") == (0, None)
    assert verify("without-root-unsafe", f"{PINNED} {MIRROR} {ANY_AGE}") == (0, None)

    audited = describe_verdict(folder, f"audit {MIRROR} --against stored-mirror")
    assert (audited["verdict"], audited["comparisons[0].contradicts"]) == ("intact", False)
