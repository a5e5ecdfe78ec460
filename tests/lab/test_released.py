"""A released file is found in its run: which step it is, by what the framework left out, and the proof (K13, K14)."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner, Result

from glasslog.custody import Chain, Event, EventKind, Level, RunStart
from glasslog.encoding.statement import from_json
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model
from glasslog.weights.tensors import content_root
from glasslog_artifacts.weights.model_digests import measure
from glasslog_cli.command_dispatch import build_app
from glasslog_host.errors import OperatingError
from glasslog_lab.derivation.model_linking import Weights, link_start, redo
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.journal import BOUNDARY, MAGIC, RECORD, START, frame
from support.weights_files import Given, make_given, make_safetensors, tensors_of

STEPS = 7


def state(step: int) -> dict[str, Given]:
    """A language model whose output is tied to its table, as its state dict has it."""
    table = make_given("F32", (6, 2), step)
    return {"model.embed.weight": table, "model.norm.weight": make_given("F32", (2,), step), "lm_head.weight": table}


def root(step: int) -> bytes:
    return content_root(tensors_of(state(step)))


def write_journal(path: Path, events: Sequence[Event], first: int, ties: str | None) -> Chain:
    """Write the journal of a run in segments of three records."""
    start = RunStart(
        name=path.stem,
        level=Level.L2,
        commits=("parameters",),
        salt=bytes(32),
        initial_params=root(first),
        environment={} if ties is None else {"tied-tensors": ties},
    )
    chain, frames = Chain(start), [frame(START, start.encode())]
    for event in events:
        frames.append(frame(RECORD, chain.extend(event)))
        if chain.pending == 3 or event is events[-1]:
            frames.append(frame(BOUNDARY, chain.end_segment(0).encode()))
    path.write_bytes(MAGIC + b"".join(frames))
    return chain


def write_run(path: Path, ties: str | None, first: int = 0) -> Chain:
    """Write a run of seven steps and its close."""
    steps = [Event(kind=EventKind.STEP, step=step, params=root(first + step)) for step in range(1, STEPS + 1)]
    return write_journal(path, [*steps, Event(kind=EventKind.CLOSE, step=STEPS)], first, ties)


def save(path: Path, model: Mapping[str, Given], *left_out: str, metadata: dict[str, str] | None = None) -> Path:
    path.write_bytes(make_safetensors({name: one for name, one in model.items() if name not in left_out}, metadata))
    return path


def glasslog(*words: object) -> Result:
    return CliRunner().invoke(build_app(), list(map(str, words)))


def attest(path: Path, run: Path, *words: object) -> tuple[dict[str, Any], Model]:
    done = glasslog("attest", "model", path, "--run", run, "--no-cache", "--json", *words)
    assert done.exit_code == 0, done.output
    told = json.loads(done.stdout)
    return told["origin"], Model.read(from_json(json.dumps(told["statements"][0]["statement"])))


def test_a_checkpoint_of_mid_run_is_found_and_proved(tmp_path: Path) -> None:
    chain = write_run(tmp_path / "run.journal", None)
    write_run(tmp_path / "other.journal", None, first=50)
    kept, proof = save(tmp_path / "best.safetensors", state(5)), tmp_path / "best.step"
    origin, said = attest(kept, tmp_path, "--step-proof", proof)
    assert "'run'" in origin["line"]
    assert "after step 5 of 7" in origin["line"]
    [recorded] = said.recorded
    assert (recorded.step, recorded.run.digest, said.operations) == (5, {HEAD: chain.start.run}, ())
    assert said.content_root is not None
    assert recorded.params_root.digest == said.content_root.digest

    stated = tmp_path / "run.jsonl"
    assert glasslog("attest", "run", tmp_path / "run.journal", "-o", stated).exit_code == 0
    done = glasslog("verify", proof, "--statement", stated, "--content", kept)
    assert done.exit_code == 0, done.output
    assert "recorded step 5: record 2 of 3 of its segment" in done.stdout
    other = save(tmp_path / "other.safetensors", state(4))
    refused = glasslog("verify", proof, "--statement", stated, "--content", other)
    assert (refused.exit_code, "STEP-14" in refused.output) == (1, True)
    refused = glasslog("verify", proof, "--root", "00" * 32)
    assert (refused.exit_code, "PROOF-" in refused.output) == (1, True)


@pytest.mark.parametrize(
    ("ties", "left_out", "metadata"),
    [
        ("lm_head.weight=model.embed.weight", "lm_head.weight", None),
        ("lm_head.weight=model.embed.weight", "model.embed.weight", None),
        (None, "lm_head.weight", None),
        (None, "model.embed.weight", {"model.embed.weight": "lm_head.weight"}),
    ],
    ids=["the run says it", "the other is left out", "released before runs said it", "the file says it"],
)
def test_a_file_without_one_of_two_tied_tensors_is_the_end_of_its_run(
    tmp_path: Path, ties: str | None, left_out: str, metadata: dict[str, str] | None
) -> None:
    write_run(tmp_path / "run.journal", ties)
    saved = save(tmp_path / "model.safetensors", state(STEPS), left_out, metadata=metadata)
    origin, said = attest(saved, tmp_path / "run.journal")
    assert "at its end, after step 7 of 7" in origin["line"]
    assert [(one.name, one.repeated) for one in said.operations] == [("tied", "exact")]
    assert said.recorded[0].params_root.digest == {TENSORS: root(STEPS)}


def test_a_first_state_without_a_list_is_linked_to_base_files_but_not_to_a_root(tmp_path: Path) -> None:
    write_run(tmp_path / "run.journal", "lm_head.weight=model.embed.weight")
    path = save(tmp_path / "base.safetensors", state(0), "lm_head.weight")
    base = Weights(path, measure(path))
    start = link_start(tmp_path / "run.journal", base)
    assert start.statement is not None
    assert start.recipe is not None
    assert Model.read(start.statement).derivation == redo(start.recipe, None, [])
    assert Model.read(start.statement).parameters == base.measured.parameters == 14, "tied tensors count once"
    assert link_start(tmp_path / "run.journal", root(0)).statement is None
    with pytest.raises(OperatingError, match=r"MODEL-12 .* only the content root"):
        link_start(tmp_path / "run.journal", base.listed.root)


def test_a_run_that_did_not_watch_its_weights_says_why_it_cannot_be_linked(tmp_path: Path) -> None:
    with Recorder(tmp_path / "run", level=Level.L0, environment={"not-watched": "sharded by ZeRO"}).begin() as recorder:
        recorder.step()
    saved = save(tmp_path / "model.safetensors", state(1))
    done = glasslog("attest", "model", saved, "--run", tmp_path / "run", "--no-cache")
    assert done.exit_code == 1
    assert "has no record of its weights at its end (sharded by ZeRO)" in " ".join(done.stderr.split())


def test_a_step_that_was_done_again_is_no_part_of_what_followed(tmp_path: Path) -> None:
    back = Event(kind=EventKind.ROLLBACK, step=2, count=1, params=root(1))
    first, second, again = (
        Event(kind=EventKind.STEP, step=min(number, 2), params=root(number)) for number in (1, 2, 3)
    )
    write_journal(tmp_path / "run.journal", [first, second, back, again], 0, None)
    left, kept = (save(tmp_path / f"{number}.safetensors", state(number)) for number in (2, 3))
    said = "the run later rolled back and repeated that step"
    assert said in attest(left, tmp_path)[0]["line"]
    assert said not in attest(kept, tmp_path)[0]["line"]


def test_a_run_that_recorded_one_module_is_found_in_the_whole_model(tmp_path: Path) -> None:
    write_run(tmp_path / "run.journal", None)
    whole = {f"net.{name}": one for name, one in state(STEPS).items()} | {"frozen": make_given("F32", (3,))}
    origin, said = attest(save(tmp_path / "model.safetensors", whole), tmp_path)
    assert "3 of its 4 tensors are from that run" in origin["line"]
    assert [(one.name, one.parameters) for one in said.operations] == [("part", {"below": "net.", "others": 1})]


def test_a_model_of_no_recorded_step_is_said_to_be_none_and_not_stated(tmp_path: Path) -> None:
    write_run(tmp_path / "run.journal", None)
    model = save(tmp_path / "model.safetensors", state(90))
    done = glasslog("attest", "model", model, "--run", tmp_path, "--no-cache")
    assert (done.exit_code, done.stdout) == (1, "")
    end = root(STEPS).hex()
    assert f"matches no recorded step: run 'run' ended with {TENSORS} {end} after step 7" in done.stderr
    told = json.loads(glasslog("attest", "model", model, "--run", tmp_path, "--no-cache", "--json").stdout)
    assert told["origin"] is None
