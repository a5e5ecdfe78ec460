"""A checkpoint from the middle of a run on two ranks is published with that run, however the model was split (C8)."""

from __future__ import annotations

import pickle
import shutil
import sys
from pathlib import Path

import pytest

import glasslog
from frameworks.stack_processes import require, run_python
from glasslog.custody import EventKind, Record
from glasslog_lab.recorder._artifact_locations import read_inputs
from glasslog_lab.recorder._checkpoint_files import verify_checkpoint
from glasslog_lab.recorder._digests import Memory, content_root
from glasslog_lab.recorder._environment import SAME_RUN
from glasslog_lab.recorder._journal import read_journal, read_start
from support.command_line import run_cli
from support.published_models import LAB, node_of

require("deepspeed")
pytestmark = pytest.mark.processes

LAUNCH = """
export WORLD_SIZE=2 LOCAL_WORLD_SIZE=2
RANK=1 LOCAL_RANK=1 "$@" & other=$!
RANK=0 LOCAL_RANK=0 "$@" || { kill $other; exit 1; }
wait $other
"""
JOURNAL = Path("glasslog-records/run.journal")
IN_MEMORY = "ddp", "fsdp2"


def read_weights(step: int) -> dict[str, tuple[tuple[int, ...], bytes]]:
    parts = [pickle.loads(Path(f"weights-{step}-{rank}.pickle").read_bytes()) for rank in range(2)]
    return parts[0] | parts[1]


def change_one_tensor(folder: str, step: int) -> None:
    """Change the first two elements of the last layer's weight, wherever the checkpoint keeps them."""
    elements = read_weights(step)["2.weight"][1][:8]
    (file,) = [path for path in Path(folder).iterdir() if elements in path.read_bytes()]
    file.write_bytes(file.read_bytes().replace(elements, bytes(8)))


@pytest.mark.parametrize("kind", ["ddp", "fsdp2", "tensor", "pipeline"])
def test_a_checkpoint_from_the_middle_of_the_run_is_published(kind, shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GLASSLOG_NODE", node_of(shared_network))
    shutil.copy(Path(__file__).with_name("parallel_training.py"), "train.py")
    Path("launch.sh").write_text(LAUNCH)
    command = "sh", "launch.sh", sys.executable, "train.py", kind
    printed = run_python(tmp_path, "-m", "glasslog_cli", "record", "--budget", "0.01", "--", *command)
    codes = [line.split()[0] for line in printed.splitlines() if line.startswith("RECORD-")]
    assert codes == ([] if kind in IN_MEMORY else ["RECORD-19"]), printed

    journal = read_journal(JOURNAL)
    assert [SAME_RUN in read_start(path).environment for path in sorted(JOURNAL.parent.glob("*.journal"))] == [1, 0]
    assert (journal.end.last_step, journal.counts.gaps, journal.end.every_update_committed) == (6, 0, False)
    events = [Record.decode(data).event for _, records in journal.segments for data in records]
    saved = {event.step: event for event in events if event.kind is EventKind.CHECKPOINT and event.checkpoint_files}
    assert list(saved) == [2, 4], printed  # the teacher's save after step 3 is none
    for step, event in saved.items():
        tensors = [Memory(name, "F32", *tensor) for name, tensor in read_weights(step).items()]
        assert event.params == content_root(tensors)
        assert event.rank_heads is not None
        verify_checkpoint(JOURNAL, step, event.checkpoint_files or b"", Path(f"out/step-{step}"))
        assert str(tmp_path / f"out/step-{step}") in read_inputs(JOURNAL).outputs

    def publish(folder: str, version: str):
        return run_cli("publish", folder, "--name", f"{test_label}@{version}", "--license", "MIT", "--yes")

    shutil.copytree("out/step-4", "changed")
    change_one_tensor("changed", 4)
    for folder in ("changed", "out/teacher"):
        refused = publish(folder, "other")
        assert (refused.returncode != 0, "MODEL-06" in refused.stderr) == (True, True), refused.stderr
    for step in saved:
        published = publish(f"out/step-{step}", f"step{step}")
        assert published.returncode == 0, published.stderr
        glasslog.verify(f"out/step-{step}", publisher=LAB, policy=shared_network.policy_path, require="run")
