"""A loop's own save of the trained model is a checkpoint that commits to its weights and files (custody.md, C9)."""

from __future__ import annotations

import copy
import io
import json
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from glasslog.custody import Event, EventKind, Record
from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.checkpoint_files import compute_root, hash_file
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.torch import attach, list_tensors

torch: Any = pytest.importorskip("torch", reason="torch is not installed")
safetensors: Any = pytest.importorskip("safetensors.torch", reason="safetensors is not installed")

JOURNAL = Path("glasslog-records/run.journal")
SETTINGS = [{}, {"level": 0}, {"budget": 0.0001}]


class Loop:
    """A training loop under the recorder, in a project with an output folder that has an older file."""

    def __init__(self, **options: Any) -> None:
        Path("out").mkdir()
        Path("out/notes.txt").write_text("not a checkpoint")
        time.sleep(0.1)  # the recorder tells older files by their change time, which cannot be set
        torch.manual_seed(0)
        self.model = torch.nn.Sequential(torch.nn.Linear(8, 8), torch.nn.Linear(8, 3))
        self.teacher = copy.deepcopy(self.model).eval()
        self.optimizer = torch.optim.AdamW(self.model.parameters(), 0.02)
        self.attached = attach(JOURNAL.parent, **options)

    def train(self, steps: int = 2) -> bytes:
        """Take some steps, and return the root of the weights."""
        for _ in range(steps):
            self.optimizer.zero_grad()
            self.model(torch.randn(4, 8)).square().mean().backward()
            self.optimizer.step()
        return content_root(list_tensors(dict(self.model.named_parameters())))


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., Loop]]:
    monkeypatch.chdir(tmp_path)
    loops = list[Loop]()
    yield lambda **options: loops.append(Loop(**options)) or loops[-1]
    for loop in loops:
        loop.attached.close()


def list_checkpoints() -> list[Event]:
    """Return the checkpoints that commit to files and are in ended segments, as a kill would leave them now."""
    journal = read_journal(JOURNAL)
    assert journal.counts.gaps == 0
    events = (Record.decode(data).event for _, records in journal.segments for data in records)
    return [event for event in events if event.kind is EventKind.CHECKPOINT and event.checkpoint_files]


def root_of(folder: str, *names: str) -> bytes:
    return compute_root({name: hash_file(Path(folder, name)) for name in names})


def save_nested(loop: Loop, path: str) -> None:
    state = {f"_orig_mod.{name}": value.clone() for name, value in loop.model.state_dict().items()}
    torch.save({"model": state, "optimizer": loop.optimizer.state_dict(), "iter_num": 2}, path)


def save_to_stream(loop: Loop, path: str) -> None:
    with Path(path).open("wb") as file:
        torch.save((loop.model.state_dict(), 2), file)


@pytest.mark.parametrize("options", SETTINGS, ids=str)
@pytest.mark.parametrize(
    "save",
    [save_nested, save_to_stream, lambda loop, path: safetensors.save_file(loop.model.state_dict(), path)],
    ids=["nested", "stream", "safetensors"],
)
def test_each_save_over_one_file_is_a_checkpoint_as_soon_as_it_returns(start, options, save) -> None:
    loop, expected = start(**options), list[tuple[int, bytes, bytes]]()
    for step in (2, 4):
        weights = loop.train()
        save(loop, "out/ckpt.pt")
        expected.append((step, weights, root_of("out", "ckpt.pt")))
        assert [(event.step, event.params, event.checkpoint_files) for event in list_checkpoints()] == expected
    loop.attached.close()
    assert len(list_checkpoints()) == 2
    assert read_inputs(JOURNAL).outputs == (str(Path("out/ckpt.pt").absolute()),)


@pytest.mark.parametrize("options", SETTINGS, ids=str)
def test_a_save_through_a_buffer_commits_to_its_weights_at_once_and_to_its_file_by_the_next_step(start, options):
    loop = start(**options)
    weights = loop.train()
    Path("out/.partial").mkdir()
    for model, name in ((loop.model, "model.ckpt"), (loop.teacher, "other.ckpt")):
        with io.BytesIO() as buffer:
            torch.save({"state_dict": dict(model.named_parameters())}, buffer)
            Path("out/.partial", name).write_bytes(buffer.getvalue())
        Path("out/.partial", name).replace(Path("out", name))
    assert read_journal(JOURNAL).commitments[-1][:2] == (2, weights)
    loop.train(1)
    assert [(event.step, event.checkpoint_files) for event in list_checkpoints()] == [(2, root_of("out", "model.ckpt"))]


def test_a_script_that_takes_the_state_at_every_step_is_warned_and_its_saves_are_committed(start, capsys):
    loop = start(budget=0.0001)
    for _ in range(10):
        weights = loop.train(1)
        state = loop.model.state_dict()
    torch.save(state, io.BytesIO())
    assert capsys.readouterr().err.count("RECORD-17 the script calls state_dict after every step") == 1
    commitments = read_journal(JOURNAL).commitments
    assert ([one.step for one in commitments], commitments[-1].root) == ([1, 2, 10], weights)


def test_a_state_that_is_not_the_last_steps_is_not_committed_and_the_lab_is_told(start, capsys):
    loop = start(budget=0.0001)
    loop.train()
    torch.nn.init.zeros_(loop.model[0].bias)
    loop.model.state_dict()
    assert "RECORD-17 the weights that the script took after step 2 are not committed" in capsys.readouterr().err
    assert read_journal(JOURNAL).commitments == []


def test_a_shared_folder_contributes_only_the_saves_of_the_step(start) -> None:
    loop = start(budget=0.0001)
    for step in (2, 4, 6):
        loop.train()
        Path("out/train.log").write_text(str(step))
        names = [f"{kind}-{step}.pt" for kind in ("rng", "model", "optimizer")]
        torch.save(torch.get_rng_state(), f"out/{names[0]}")
        torch.save(loop.model.state_dict(), f"out/{names[1]}")
        torch.save(loop.optimizer.state_dict(), f"out/{names[2]}")
        assert list_checkpoints()[-1].checkpoint_files == root_of("out", *names)
    loop.attached.close()
    assert [event.step for event in list_checkpoints()] == [2, 2, 4, 6]  # it learns to wait for the optimizer


def test_a_folder_of_its_own_is_committed_entirely_under_its_final_name(start) -> None:
    loop = start(budget=0.0001)
    loop.train()
    Path("out/partial").mkdir()
    safetensors.save_file(loop.model.state_dict(), "out/partial/model.safetensors")
    torch.save(loop.optimizer.state_dict(), "out/partial/optimizer.pt")
    Path("out/partial/cursor.json").write_text(json.dumps(2))
    Path("out/partial").rename("out/step-2")
    files = root_of("out/step-2", "model.safetensors", "optimizer.pt", "cursor.json")
    assert list_checkpoints()[-1].checkpoint_files == files
    loop.attached.close()
    assert read_inputs(JOURNAL).outputs[-1] == str(Path("out/step-2").absolute())


def test_a_file_is_committed_under_the_name_that_it_is_renamed_to(start) -> None:
    loop = start(budget=0.0001)
    for _ in range(2):
        weights = loop.train()
        save_nested(loop, "out/ckpt.pt.tmp")
        Path("out/ckpt.pt.tmp").replace("out/ckpt.pt")
        last = list_checkpoints()[-1]
        assert (last.params, last.checkpoint_files) == (weights, root_of("out", "ckpt.pt"))
    loop.attached.close()
    assert read_inputs(JOURNAL).outputs[-1] == str(Path("out/ckpt.pt").absolute())


def test_shards_are_a_checkpoint_once_all_are_saved(start) -> None:
    loop = start()
    loop.train()
    for number, layer in enumerate(loop.model):
        assert list_checkpoints() == []
        safetensors.save_file(layer.state_dict(), f"out/{number}.safetensors")
    assert [event.checkpoint_files for event in list_checkpoints()] == [
        root_of("out", "0.safetensors", "1.safetensors")
    ]


@pytest.mark.parametrize("options", SETTINGS, ids=str)
def test_other_weights_are_no_checkpoint(start, options) -> None:
    loop = start(**options)
    loop.train()
    torch.save(loop.teacher.state_dict(), "out/teacher.pt")
    torch.save(loop.model[0].state_dict(), "out/part.pt")
    for mine, theirs in zip(loop.model.parameters(), loop.teacher.parameters(), strict=True):
        mine.data.copy_(theirs)
    torch.save(loop.model.state_dict(), "out/swapped.pt")
    loop.attached.close()
    assert list_checkpoints() == []


def test_a_file_that_changed_after_its_save_is_not_committed(start, capsys) -> None:
    loop = start(budget=0.0001)
    for step in (2, 4):
        loop.train()
        torch.save(loop.model.state_dict(), "out/model.pt")
        if step == 4:
            Path("out/model.pt").write_bytes(b"something else")
        torch.save(loop.optimizer.state_dict(), "out/optimizer.pt")
    loop.attached.close()
    assert {event.step for event in list_checkpoints()} == {2}
    assert "RECORD-17" in capsys.readouterr().err


def test_a_save_that_the_script_also_reports_is_one_checkpoint(start) -> None:
    loop = start()
    loop.train()
    save_nested(loop, "out/ckpt.pt")
    loop.attached.checkpoint()
    loop.attached.close()
    assert [len(records) for _, records in read_journal(JOURNAL).segments] == [3, 1]
