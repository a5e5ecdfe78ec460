"""Under a budget, a checkpoint from the middle of a run is published with that run, however it was written (C9)."""

import shutil
import sys
from functools import cache
from pathlib import Path

import pytest

from frameworks.stack_processes import TWO_RANKS, require, run_python
from support.single_operator import OPERATOR, init_log

require()
pytestmark = [pytest.mark.processes, pytest.mark.xdist_group("ways-to-save")]

WHOLE = "plain", "buffer", "as_bytes", "bfloat16"
ONE_PROCESS = [f"one-{way}" for way in (*WHOLE, "moved", "later_copy", "deprecated_saver", "hugging_face_writer")]
TWO_PROCESSES = [
    *(f"ddp-{way}" for way in (*WHOLE, "later_copy")),
    *(f"fsdp-{way}" for way in (*WHOLE, "distributed", "deprecated_saver", "without_collectives")),
    "fsdp-one_file_for_each_rank",
]


@pytest.fixture(scope="module")
def record(tmp_path_factory):
    @cache
    def run(is_distributed):
        folder = tmp_path_factory.mktemp("saves")
        shutil.copy(Path(__file__).with_name("ways_to_save.py"), folder)
        script = (
            [*TWO_RANKS, "ways_to_save.py", *TWO_PROCESSES] if is_distributed else ["ways_to_save.py", *ONE_PROCESS]
        )
        return folder, run_python(
            folder, "-m", "glasslog_cli", "record", "--budget", "0.01", "--", sys.executable, *script
        )

    return run


@pytest.fixture(scope="module")
def log(tmp_path_factory):
    return init_log(tmp_path_factory.mktemp("log"))


@pytest.mark.parametrize("way", [*ONE_PROCESS, *TWO_PROCESSES])
def test_a_checkpoint_is_published_with_its_run(way, record, log):
    folder, printed = record(way in TWO_PROCESSES)
    assert "RECORD-" not in printed, printed
    saved = folder / "out" / way
    log.run("publish", saved, "--name", f"{way}@1", "--license", "MIT", "--run", folder / "glasslog-records", "--yes")
    (run,) = log.run_json("verify", saved, "--publisher", OPERATOR, "--require", "run")["release"]["runs"]
    assert run.endswith(", step 5")
