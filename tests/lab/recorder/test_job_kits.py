"""Each job of a run has its own kit, and a replay starts where that job can (specs/protocol/custody.md, C17, C18)."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from glasslog.custody import Record
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.artifact_locations import RunInputs
from glasslog_lab.recorder.checkpoint_files import FileDigest, commit_checkpoint, hash_file
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.kit import JobFacts, Kit, kit_path, write_kit
from glasslog_lab.recorder.replay.checkpoint_copies import CheckpointCopy
from glasslog_lab.recorder.replay.command import CommandReplay
from glasslog_lab.recorder.replay.job_kits import JobKits
from glasslog_lab.recorder.replay.kit_staging import stage_kit
from glasslog_lab.recorder.replay.plan import UnableError
from glasslog_lab.recorder.resume_words import add_resume_words, parse_resume_words
from support.command_line import run_cli

JOURNAL = Path("records/run.journal")
LOAD = "--load", "{}"
SHOW = "replay", JOURNAL, "--beacon", "00" * 32


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def state(step: int) -> list[Memory]:
    return [Memory("w", "U8", (1,), bytes([step]))]


def run_job(steps: Iterable[int], resume_with: tuple[str, ...] | None = LOAD, *, has_kit: bool = True) -> Kit:
    """Record a job that saves after every step, and whose code is its first step's number."""
    first, *_ = steps = list(steps)
    read = {f"/lab/{path}": hash_file(path) for path in Path(f"out/step-{first - 1}").glob("*")}
    code, facts = {"/lab/train.py": b"%d" % first}, JobFacts(1, {}, resume_with)
    kit = Kit("00", ("python", "train.py"), "/lab", "/lab/python", (), code, read, {}, {}, (1, 1), job=facts)
    environment = {"kit": kit.digest} if has_kit else {}
    with Recorder(JOURNAL.parent, strict=True, environment=environment).begin(state(first - 1)) as recorder:
        for step in steps:
            recorder.step(state(step))
            (folder := Path(f"out/step-{step}").absolute()).mkdir(parents=True, exist_ok=True)
            (folder / "model.pt").write_text(f"step {step} of the job that began with step {first}")
            recorder.checkpoint(files=commit_checkpoint(recorder, folder))
            recorder.add_inputs(RunInputs(outputs=(str(folder),)))
    if has_kit:
        write_kit(kit, JOURNAL, is_resumed=first > 1)
    return kit


def plan(step: int, path: Path = JOURNAL, *, from_start: bool = False) -> tuple[int, str | None]:
    """Return the job whose kit replays the last segment with this step, and the checkpoint that it starts from."""
    journal = read_journal(path)
    kits = JobKits(path, journal)
    kits.find_inputs([], print)
    replayer = CommandReplay(
        path=path,
        journal=journal,
        kits=kits,
        inputs=(),
        sandbox=None,
        timeout=1,
        tolerance=0,
        from_start=from_start,
        on_note=print,
    )
    index = max(one.index for one, _ in journal.segments if one.counts.steps and one.last_step == step)
    ((route, checkpoint),) = replayer.prepare(index)
    return route.job.number, checkpoint and checkpoint.path.name


def read_digest() -> str:
    return re.findall(r"(?m)^digest +(\w+)", run_cli(*SHOW).stderr)[0]


def test_a_resume_commits_to_the_jobs_kit_and_one_digest_covers_all_kits() -> None:
    first = run_job([1, 2])
    assert read_digest() == first.digest
    second = run_job([3, 4])
    events = (Record.decode(data).event for _, records in read_journal(JOURNAL).segments for data in records)
    assert [event.kit.hex() for event in events if event.kit] == [second.digest]
    assert read_digest() not in (first.digest, second.digest)
    for digest in first.digest, second.digest:
        refused = run_cli(*SHOW, "--run-code", digest, "--no-sandbox")
        assert ("REPLAY-07" in refused.stderr, refused.stderr.count("file     /lab/train.py")) == (True, 2)
    (kit_path(JOURNAL, second.digest) / "files/lab/train.py").write_text("9")
    assert "REPLAY-04" in run_cli(*SHOW).stderr


def test_a_missing_kit_costs_only_its_job_and_is_not_consented_to() -> None:
    first, second = run_job([1, 2]), run_job([3, 4])
    shutil.rmtree(kit_path(JOURNAL, second.digest))
    assert (read_digest(), plan(2)) == (first.digest, (1, "step-1"))
    with pytest.raises(UnableError, match="the kit of job 2 is missing"):
        plan(4)


@pytest.mark.parametrize(
    ("resume_with", "from_start", "expected"),
    [
        (LOAD, False, [(1, None), (1, "step-1"), (2, "step-2"), (2, "step-3")]),
        (LOAD, True, [(1, None), (1, None), (2, "step-2"), (2, "step-2")]),
        (None, False, [(1, None), (1, None), (2, "step-2"), (2, "step-2")]),
    ],
)
def test_a_replay_starts_as_late_as_the_job_can(resume_with: Any, from_start: bool, expected: list[object]) -> None:
    run_job([1, 2], resume_with), run_job([3, 4], resume_with)
    assert [plan(step, from_start=from_start) for step in (1, 2, 3, 4)] == expected


def test_a_deleted_checkpoint_costs_only_the_segment_that_starts_there() -> None:
    run_job([1, 2]), run_job([3, 4])
    shutil.rmtree("out/step-2")
    assert (plan(4), plan(3, from_start=True)) == ((2, "step-3"), (1, None))
    assert JobKits(JOURNAL, read_journal(JOURNAL)).setups[2].kit.inputs == {}
    with pytest.raises(UnableError, match="the checkpoint of step 2 is missing"):
        plan(3)


def test_a_resume_without_a_kit_uses_the_first_one() -> None:
    first = run_job([1, 2], None)
    run_job([3, 4], has_kit=False)
    assert (read_digest(), plan(4)) == (first.digest, (1, None))


def test_a_pack_has_all_kits_and_both_checkpoints_of_a_repeated_step() -> None:
    run_job([1, 2, 3])
    shutil.copytree("out/step-2", "kept/step-2")
    run_job([2, 3])
    digest, packed = read_digest(), run_cli("replay", JOURNAL, "--pack", "pack", "--checkpoints", "kept", "--json")
    shutil.rmtree("out"), shutil.rmtree("kept")
    shown = run_cli(*shlex.split(packed.json["replay"])[1:], *SHOW[2:], "--count", 5).stderr
    assert (digest in shown, "unable" in shown, len(list(Path("pack").rglob("step-2/model.pt")))) == (True, False, 2)
    assert plan(3, Path("pack/run.journal")) == (2, "step-2")


def test_a_checkpoint_neither_adds_code_nor_replaces_a_file_of_the_kit(tmp_path: Path) -> None:
    kit = replace(run_job([1]), files={"/lab/settings.json": b"reviewed"}, inputs=dict[str, FileDigest]())
    names = "torch.py", "settings.json", "model.pt"
    for name in names:
        Path("out", name).write_text("saved")
    event = Record.decode(read_journal(JOURNAL).segments[0][1][-1]).event
    staged = stage_kit(kit, [], tmp_path / "scratch", CheckpointCopy(event, Path("out"), names, "/lab"))
    assert {path.name: path.read_text() for path in staged.cwd.iterdir()} == {
        "settings.json": "reviewed",
        "model.pt": "saved",
    }


@pytest.mark.parametrize(
    ("command", "words", "expected"),
    [
        ("train 9", "--load {}", "train 9 --load '/a b/c'"),
        ("train --load old 9", "--load {}", "train --load '/a b/c' 9"),
        ("train --load=old 9", "--load {}", "train '--load=/a b/c' 9"),
        ("train --load old", "--load={}/state.pt", "train --load '/a b/c/state.pt'"),
        ("run --load x train --load old", "--load {}", "run --load x train --load '/a b/c'"),
        ("train --loader 2 {}", "--load {}", "train --loader 2 {} --load '/a b/c'"),
        ("train --resume ckpt=old", "ckpt={} --resume", "train --resume 'ckpt=/a b/c'"),
        ("train --set rate=1", "--set load={}", "train --set rate=1 --set 'load=/a b/c'"),
        ("train --from=new", "--from=resume --out={}/..", "train --from=resume '--out=/a b'"),
        ("train", "--resume # {}", "train --resume"),
        ("train", "# {}", "train"),
    ],
)
def test_resume_words_replace_an_option_or_are_appended(command: str, words: str, expected: str) -> None:
    parsed = parse_resume_words(words, command.split())
    assert add_resume_words(command.split(), parsed, "/a b/c") == tuple(shlex.split(expected))


@pytest.mark.parametrize("words", ["", "--load", "--load '{}", "--load {} > log", "--load {} --out $OUT"])
def test_record_refuses_resume_words_that_cannot_work_before_it_trains(words: str) -> None:
    done = run_cli("record", "--resume-with", words, "--", "touch", "started")
    assert (done.returncode, "RECORD-06" in done.stderr, Path("started").exists()) == (2, True, False)


def test_resume_words_need_a_command_that_passes_them_on() -> None:
    assert parse_resume_words("--load {}", ["sh", "-c", 'train "$@"', "sh"]) == LOAD
    with pytest.raises(OperatingError, match="RECORD-06"):
        parse_resume_words("--load {}", ["bash", "-ec", "train"])
