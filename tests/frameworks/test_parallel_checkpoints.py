"""A checkpoint from the middle of a run on two ranks is published with that run, however the model was split (C8)."""

from __future__ import annotations

import pickle
import re
import shutil
import sys
from pathlib import Path

import pytest

import glasslog
from frameworks.stack_processes import require, run_python
from glasslog.custody import Event, EventKind, Record
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.checkpoint_files import verify_checkpoint
from glasslog_lab.recorder.digests import Memory, content_root
from glasslog_lab.recorder.environment import SAME_RUN
from glasslog_lab.recorder.journal import read_journal, read_start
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


def read_weights(step: int) -> dict[str, tuple[str, tuple[int, ...], bytes]]:
    parts = [pickle.loads(Path(f"weights-{step}-{rank}.pickle").read_bytes()) for rank in range(2)]
    return parts[0] | parts[1]


def change_one_tensor(folder: str, step: int) -> None:
    """Change the first two elements of the last layer's weight, wherever the checkpoint keeps them."""
    elements = read_weights(step)["2.weight"][2][:8]
    (file,) = [path for path in Path(folder).iterdir() if elements in path.read_bytes()]
    file.write_bytes(file.read_bytes().replace(elements, bytes(8)))


def record(kind: str, resumed: int = 0) -> list[Event]:
    """Record a job of two ranks, and return the events of the run so far."""
    command = "sh", "launch.sh", sys.executable, "train.py", kind, str(resumed)
    printed = run_python(Path.cwd(), "-m", "glasslog_cli", "record", "--budget", "0.01", "--", *command)
    assert re.findall(r"RECORD-\d+", printed) == ([] if kind in IN_MEMORY else ["RECORD-19"]), printed
    assert "Every update" not in printed
    assert resumed or "--no-run" not in printed  # the resumed job saves nothing
    starts = {path.name: read_start(path) for path in JOURNAL.parent.glob("*.journal")}
    assert [name for name, start in starts.items() if SAME_RUN not in start.environment] == [JOURNAL.name]
    journal = read_journal(JOURNAL)
    assert (len(starts), journal.end.last_step, journal.counts.gaps) == (2, 6, 0)
    return [Record.decode(data).event for _, records in journal.segments for data in records]


@pytest.mark.parametrize("kind", ["ddp", "fsdp2", "tensor", "pipeline", "zero3"])
def test_a_checkpoint_from_the_middle_of_the_run_is_published(kind, shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GLASSLOG_NODE", node_of(shared_network))
    shutil.copy(Path(__file__).with_name("parallel_training.py"), "train.py")
    Path("launch.sh").write_text(LAUNCH)
    saved = {event.step: event for event in record(kind) if event.checkpoint_files}
    if kind in ("fsdp2", "tensor"):
        assert saved.pop(5).params == measure("out/gathered.pt").content_root
    assert list(saved) == [2, 4]  # the teacher's save after step 3 is no checkpoint
    for step, event in saved.items():
        tensors = [Memory(name, *tensor) for name, tensor in read_weights(step).items()]
        assert event.params == content_root(tensors)
        assert event.rank_heads is not None
        verify_checkpoint(JOURNAL, step, event.checkpoint_files or b"", Path(f"out/step-{step}"))
        assert str(tmp_path / f"out/step-{step}") in read_inputs(JOURNAL).outputs

    def publish(folder: str, version: str):
        return run_cli("publish", folder, "--name", f"{test_label}@{version}", "--license", "MIT", "--yes")

    locate = ("{}-fp32" if kind == "zero3" else "out/{}").format
    shutil.copytree(locate("step-4"), "changed")
    change_one_tensor("changed", 4)
    for folder in ("changed", locate("teacher")):
        refused = publish(folder, "other")
        assert (refused.returncode != 0, "MODEL-06" in refused.stderr) == (True, True), refused.stderr
    for step in saved:
        published = publish(locate(f"step-{step}"), f"step{step}")
        assert published.returncode == 0, published.stderr
        glasslog.verify(locate(f"step-{step}"), publisher=LAB, policy=shared_network.policy_path, require="run")

    if kind not in IN_MEMORY:  # these learn from the files which step they resume
        (resume,) = [event for event in record(kind, resumed=4) if event.kind is EventKind.RESUME]
        assert (resume.step, resume.params) == (5, saved[4].params)
