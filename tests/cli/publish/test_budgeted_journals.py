"""What commands say and attest of a journal with weight commitments at some steps (C2, C6, C16)."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

import glasslog
from glasslog.crypto import merkle
from glasslog.custody import EventKind, prove_step
from glasslog.predicates.coverage import Coverage
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_lab.recorder.attestations import journal_statements
from glasslog_lab.recorder.data_order import MicroBatch, OrderFile, commit_batch
from glasslog_lab.recorder.journal import read_journal
from support.budgeted_runs import ENVIRONMENT, SALT, make_saved, make_steps, save_after, write_run
from support.command_line import run_command

HEADS = bytes(range(32))
SEGMENTS = make_steps(1, 4, 2), [*make_steps(5, 8), make_saved(EventKind.CHECKPOINT, 8, HEADS)]
SAID = "11 steps chained; weights hashed after 2, at most 6 steps apart; frozen tensors reread once"


@pytest.fixture
def killed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return write_run(Path("glasslog-records/run.journal"), *SEGMENTS, unended=make_steps(9, 11))


def test_segments_state_coverage_batches_and_rank_heads(killed: Path) -> None:
    run, *segments = journal_statements(read_journal(killed))
    first, second = map(TrainingSegment.read, segments)
    assert TrainingRun.read(run).kit.digest["sha256"].hex() == ENVIRONMENT["kit"]
    assert first.coverage == Coverage(steps=4, committed=1, distance=2, trailing=2, frozen_reused=1)
    assert second.coverage == Coverage(steps=4, committed=1, distance=6, frozen_reads=1)
    assert (first.params_root, first.rank_heads, second.rank_heads.digest) == (None, None, {"sha256": HEADS})
    consumed = first.consumed
    assert consumed.root.digest["sha256"] == merkle.root(merkle.hash_leaves([step.batch for step in SEGMENTS[0]]))
    assert (consumed.batches, consumed.rows, consumed.indexed, consumed.shuffled) == (4, 16, True, True)


def test_unknown_order_is_not_stated_as_unshuffled(tmp_path: Path) -> None:
    plain, bare, lost = make_steps(1, 3)
    steps = [
        replace(plain, values={"batch/rows": 4, "batch/shuffled": 0}),
        replace(bare, values={}),
        replace(lost, batch=None),
    ]
    consumed = TrainingSegment.read(
        journal_statements(read_journal(write_run(tmp_path / "a.journal", steps)))[1]
    ).consumed
    assert (consumed.batches, consumed.rows, consumed.indexed, consumed.shuffled) == (2, 4, False, None)


def test_a_start_without_the_new_keys_gives_no_new_fields(tmp_path: Path) -> None:
    journal = read_journal(write_run(tmp_path / "old.journal", *SEGMENTS, environment={"kit": "my own"}))
    assert not {name for one in journal_statements(journal) for name in one["predicate"]} & {
        "coverage",
        "consumed",
        "rankHeads",
        "kit",
    }


def test_verify_and_attest_give_the_coverage(killed: Path) -> None:
    for command in (f"verify {killed}", "attest run glasslog-records -o run.json"):
        status, printed, said = run_command(command)
        assert status == 0, said
        assert f"not every update is committed ({SAID}" in " ".join((printed + said).split())
    facts = json.loads(run_command(f"verify {killed} --json")[1])
    assert (facts["everyUpdateCommitted"], facts["coverage"]["trailing"], facts["order"]["checked"]) == (False, 3, 0)


@pytest.mark.parametrize("step", [2, 8])
def test_hashed_steps_of_a_killed_run_can_be_published(killed: Path, step: int) -> None:
    planned = glasslog.publish(save_after(step, Path("saved")), name="m@1", license="MIT", dry_run=True)
    assert [one.kind for one in planned.attestations].count("segment") == 2
    assert any(SAID in note and note.endswith("are not published.") for note in planned.notes)


def test_a_step_without_a_commitment_is_linked_to_no_weights(killed: Path) -> None:
    saved = save_after(3, Path("saved"))
    with pytest.raises(glasslog.OperatingError, match="PUBLISH-06"):
        glasslog.publish(saved, name="m@1", license="MIT", run=killed, dry_run=True)
    segment, records = read_journal(killed).segments[0]
    Path("step.proof").write_bytes(prove_step(records, 2).encode())
    status, printed, said = run_command(f"verify step.proof --root {segment.steps_root.hex()} --content saved")
    assert (status, "has no weight commitment" in printed + said) == (1, True)


def test_verify_checks_the_order_file_and_lists_a_steps_rows(tmp_path: Path) -> None:
    batches = [
        [MicroBatch((7, 1), SALT, SALT), MicroBatch((4,), SALT, SALT)],
        [MicroBatch(None, None, SALT, "streamed")],
    ]
    steps = [
        replace(step, batch=commit_batch(SALT, parts)) for step, parts in zip(make_steps(1, 2), batches, strict=True)
    ]
    path, order = write_run(tmp_path / "run.journal", steps), OrderFile()
    order.append(path, 1, batches[0])
    assert "1 are not checked, because run.order lacks them" in run_command(f"verify {path}")[1]
    order.append(path, 2, batches[1])
    (tmp_path / "run.kit").mkdir()
    status, printed, _ = run_command(f"verify {tmp_path} --step 1 --step 2 --step 3")
    assert status == 0
    for said in (
        "indices of 1, and matches",
        "1 commit to tensors only: streamed",
        "step 1, micro-batch 1: 7 1\n",
        "step 3: the journal has no",
    ):
        assert said in printed
    assert json.loads(run_command(f"verify {path} --step 1 --json")[1])["order"]["steps"][0]["indices"] == [[7, 1], [4]]
    path.with_suffix(".order").unlink()
    OrderFile().append(path, 1, batches[1])
    status, printed, said = run_command(f"verify {path}")
    assert (status, "RECORD-14" in printed + said) == (1, True)
