"""From a journal to the ledger: the run and its segments, once each, whenever and however often they are stated."""

from __future__ import annotations

import json
import os
import threading
from pathlib import Path
from typing import Any

import pytest
from typer.testing import Result

from glasslog.encoding.statement import Statement, decode_statement, from_json
from glasslog.predicates.base import statement_id
from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.field_types import Resource
from glasslog.predicates.model import Model, pin_base
from glasslog.predicates.registry import read_statement
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.replay.segments import Replayed
from support.command_line import invoke
from support.hub_server import serve_hub
from support.waiting import PATIENCE
from support.weights_files import make_raw_safetensors

REPLAY = "lab_replay_here:function"


class Training:
    """One tensor, and a step that anybody can take again."""

    def __init__(self, step: int = 0) -> None:
        self.weights = bytearray(64)
        self.weights[0] = step

    def state(self) -> list[Memory]:
        return [Memory("w", "F32", (16,), memoryview(self.weights))]

    def run(self, recorder: Recorder, steps: int) -> None:
        for _ in range(steps):
            self.weights[0] += 1
            recorder.step(self.state(), tokens=3)
            writer = recorder._writer
            assert writer is not None
            while writer._queue.unfinished_tasks:
                os.sched_yield()


def record(folder: Path, steps: int = 7) -> Path:
    training = Training()
    with Recorder(folder, every=3, strict=True, hyperparameters={"lr": "0.1"}).begin(training.state()) as recorder:
        training.run(recorder, steps)
    return folder / "run.journal"


def spooled(folder: Path) -> list[Statement]:
    return [decode_statement(path.read_bytes()) for path in sorted(folder.glob("*.cbor"))]


def test_stating_a_run_again_states_the_same(tmp_path: Path) -> None:
    journal = record(tmp_path / "records")
    for _ in range(2):
        done = invoke("attest", "run", str(journal), "--spool", str(tmp_path / "spool"), "--json")
        assert done.exit_code == 0, done.output
    said = [read_statement(one) for one in spooled(tmp_path / "spool")]
    assert [isinstance(one, TrainingRun) for one in said].count(True) == 1
    segments = {one.number: one for one in said if isinstance(one, TrainingSegment)}
    assert sorted(segments) == [1, 2, 3]
    assert all(segments[number].head == segments[number + 1].previous_head for number in (1, 2))
    assert len(json.loads(done.output)["statements"]) == 4


def test_a_folder_is_all_its_runs_and_what_was_not_watched(tmp_path: Path) -> None:
    said: list[dict[str, Any]] = [
        {"environment": {"weights": "First (1 tensor)"}, "world_size": 2},
        {"environment": {"weights": "First (1 tensor)", "same-run-as": "rank 0"}, "world_size": 2, "rank": 1},
        {"environment": {"weights": "Second", "not-watched": "sharded"}, "level": 0},
    ]
    paths = list[Path]()
    for options in said:
        with Recorder(tmp_path, strict=True, **options).begin(
            Training().state(), apart_from=[path.stem for path in paths]
        ) as recorder:
            Training().run(recorder, 2)
        paths.append(tmp_path / f"{recorder.start.name}.journal")
    shown = invoke("verify", str(tmp_path)).output
    assert "\n1 run of world size 2; 1 model not watched\nrun.journal:\n" in shown
    assert "every update of rank 1's copy of First (1 tensor) up to step 2 is committed" in shown
    assert "Second: not watched, sharded" in shown
    runs = json.loads(invoke("verify", str(tmp_path), "--json").output)["runs"]
    assert [one.pop("file") for one in runs] == [path.name for path in paths]
    assert runs[0] == json.loads(invoke("verify", str(paths[0]), "--json").output)
    for more in ([], ["--follow"]):
        done = invoke("attest", "run", str(tmp_path), "--spool", str(tmp_path / "spool"), *more)
        assert done.exit_code == 0, done.output
        stated = [read_statement(one) for one in spooled(tmp_path / "spool")]
        assert sorted(one.name for one in stated if isinstance(one, TrainingRun)) == ["run", "run-3"]


def test_what_is_published_is_what_was_chosen_and_is_shown_before(tmp_path: Path) -> None:
    journal = record(tmp_path)
    shown = invoke("attest", "run", str(journal), "--dry-run", "--author", "lab.example")
    assert shown.exit_code == 0
    assert '"lr"' not in shown.output
    shown = invoke(
        "attest",
        "run",
        str(journal),
        "--publish",
        "hyperparameters",
        "--parent",
        "aa" * 32,
        "--dataset",
        "bb" * 32,
        "--json",
    )
    run = read_statement(from_json(json.dumps(json.loads(shown.stdout)["statements"][0]["statement"]).encode()))
    assert isinstance(run, TrainingRun)
    assert run.build_definition.external_parameters == {"lr": "0.1"}
    assert run.parent is not None
    assert run.datasets[0].digest == {"glasslogRecordsV1": b"\xbb" * 32}


@pytest.mark.extended
def test_a_run_is_followed_to_its_close_and_what_was_sent_before_is_not_sent_again(tmp_path: Path) -> None:
    journal, spool = tmp_path / "records" / "run.journal", tmp_path / "spool"
    training = Training()
    recorder = Recorder(tmp_path / "records", every=3, strict=True).begin(training.state())
    training.run(recorder, 4)
    assert invoke("attest", "run", str(journal), "--spool", str(spool)).exit_code == 0
    assert len(spooled(spool)) == 2
    results = list[Result]()
    follower = threading.Thread(
        target=lambda: results.append(invoke("attest", "run", str(journal), "--follow", "--spool", str(spool)))
    )
    follower.start()
    training.run(recorder, 4)
    recorder.close()
    follower.join(PATIENCE)
    assert [one.exit_code for one in results] == [0]
    assert len(spooled(spool)) == 4, "the run, and its segments of 3, 3 and 2 steps"


@pytest.mark.parametrize(
    ("code", "arguments"),
    [
        ("RECORD-08", ["--publish", "secrets"]),
        ("RECORD-09", ["--follow"]),
        ("RECORD-10", ["--dataset", "no root"]),
        ("RECORD-10", ["--parent", "ab"]),
    ],
)
def test_options_that_make_no_sense_are_refused(tmp_path: Path, code: str, arguments: list[str]) -> None:
    done = invoke("attest", "run", str(record(tmp_path)), *arguments)
    assert str(done.exception).startswith(f"{code} ")
    assert "\n" not in str(done.exception)


@pytest.mark.parametrize(
    ("code", "arguments"),
    [
        ("RECORD-06", ["--name", "../out"]),
        ("RECORD-06", ["--hyperparameter", "notes=" + "x" * 70_000]),
        ("RECORD-10", ["--dataset", "no root"]),
        ("RECORD-11", ["--hyperparameter", "rate"]),
    ],
)
def test_what_no_run_could_begin_with_is_refused_before_the_training(code: str, arguments: list[str]) -> None:
    done = invoke("record", *arguments, "--", "false")
    assert str(done.exception).startswith(f"{code} ")


def test_what_is_no_journal_is_refused(tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(b"not one")
    assert str(invoke("attest", "run", str(tmp_path / "x")).exception).startswith("RECORD-02 ")
    assert str(invoke("attest", "run", str(tmp_path / "none")).exception).startswith("FILE-01 ")


def test_a_replay_is_stated_with_its_probability(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    module = type(os)("lab_replay_here")
    module.function = lambda first, last: [  # type: ignore[attr-defined]  # a module made on the spot
        Replayed(step, content_root(Training(step).state())) for step in range(first - 1, last + 1)
    ]
    monkeypatch.setitem(__import__("sys").modules, "lab_replay_here", module)
    journal = record(tmp_path)
    done = invoke("replay", str(journal), REPLAY, "--beacon", "00" * 32, "--count", "2", "--json")
    assert done.exit_code == 0, done.output
    said = read_statement(from_json(json.dumps(json.loads(done.stdout)["statements"][0]["statement"]).encode()))
    assert isinstance(said, Replay)
    assert (said.outcome, said.segments, said.detection_probability) == ("exact", 3, "0.666666666666")
    assert said.same_environment == "same"
    assert "2 of 3 segments replayed" in done.stderr
    heads = [segment.head for segment, _ in read_journal(journal).segments]
    assert {one.segment.digest["glasslogHeadV1"] for one in said.sampled} <= set(heads)
    for beacon in ("zz", "00"):
        refused = invoke("replay", str(journal), REPLAY, "--beacon", beacon)
        assert str(refused.exception).startswith("REPLAY-03 ")


def record_tied(folder: Path) -> bytes:
    """Record a run whose output layer is tied to the embedding, save its base without it, return the base's root."""
    header = {"embed.weight": {"dtype": "F32", "shape": [4, 4], "data_offsets": [0, 64]}}
    for name, value in (("base", 1), ("other", 9)):
        (folder / f"{name}.safetensors").write_bytes(make_raw_safetensors(header, bytes([value]) * 64))

    def state(value: int) -> list[Memory]:
        return [Memory(name, "F32", (4, 4), bytes([value]) * 64) for name in ("embed.weight", "lm_head.weight")]

    tied = {"tied-tensors": "embed.weight=lm_head.weight"}
    with Recorder(folder / "records", strict=True, environment=tied).begin(state(1)) as recorder:
        recorder.step(state(2))
    return content_root(state(1)[:1])


@pytest.fixture
def hub(tmp_path: Path):
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.mark.parametrize("given", ["weights", "attestation", "root", "snapshot", "followed"])
def test_a_parent_also_attests_the_initial_weights_as_derived_from_it(tmp_path: Path, hub, given: str) -> None:
    hub.commit("org/base", {})  # only a public repository is named
    root, base, commit = record_tied(tmp_path), tmp_path / "base.safetensors", "ab" * 20
    snapshot = tmp_path / "models--org--base" / "snapshots" / commit
    snapshot.mkdir(parents=True)
    (snapshot / "model.safetensors").write_bytes(base.read_bytes())
    assert invoke("attest", "model", str(base), "--license", "MIT", "-o", str(tmp_path / "base.json")).exit_code == 0
    parent = {"attestation": tmp_path / "base.json", "root": root.hex(), "snapshot": snapshot}.get(given, base)
    words = ["--parent", str(parent), "--spool", str(tmp_path / "spool"), *["--follow"] * (given == "followed")]
    done = invoke("attest", "run", str(tmp_path / "records"), *words)
    assert done.exit_code == 0, done.output
    statements = spooled(tmp_path / "spool")
    assert str(tmp_path) not in repr(statements)
    (model,) = [said for said in map(read_statement, statements) if isinstance(said, Model)]
    (run,) = [said for said in map(read_statement, statements) if isinstance(said, TrainingRun)]
    assert model.content_root == run.initial_weights
    assert model.derivation is not None
    assert [source.digest for source in model.derivation.sources] == [{"glasslogTensorsV1": root}]
    pinned = pin_base("org/base", commit, root)
    digests = {"glasslogTensorsV1": root}
    if given == "attestation":
        digests["glasslogStatementV1"] = statement_id(from_json((tmp_path / "base.json").read_bytes()))
    assert run.parent == (pinned if given == "snapshot" else Resource(digest={**digests}))


@pytest.mark.parametrize(("parent", "code"), [("other.safetensors", "MODEL-11"), ("cd" * 32, "MODEL-12")])
def test_a_parent_that_does_not_explain_the_run_is_a_warning_and_no_derivation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, parent: str, code: str
) -> None:
    record_tied(tmp_path)
    monkeypatch.chdir(tmp_path)
    done = invoke("attest", "run", "records", "--parent", parent, "--spool", "spool")
    assert done.exit_code == 0, done.output
    assert f"not linked to --parent: {code}" in done.stderr
    assert not any(isinstance(read_statement(statement), Model) for statement in spooled(tmp_path / "spool"))
