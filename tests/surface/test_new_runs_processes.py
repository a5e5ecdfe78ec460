"""0.2.0, from this repository's history, accepts today's journals and the attestations made from them."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from array import array
from pathlib import Path

import pytest

import glasslog
from glasslog.custody import EventKind
from glasslog.encoding.statement import encode_statement, from_json
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.attestations import PUBLISHABLE, RunDetails, journal_statements, replay_statement
from glasslog_lab.recorder.environment import BUDGET
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.replay.segments import Replayed, replay_run
from support.budgeted_runs import make_saved, make_steps, root_after, save_after, write_run
from support.released_sources import unpack_sources
from surface.stored import RELEASES

CHECK = """
import json, pathlib, glasslog
from glasslog.gate.holding import Gate
from glasslog.predicates.vocabulary import read_statement
from glasslog.statement import decode_statement

items = [path.read_bytes() for path in pathlib.Path().glob("*.cbor")]
Gate().hold(items)
print(json.dumps([glasslog.__file__, sorted({read_statement(decode_statement(item)).NAME for item in items})]))
"""


def run_released(source: Path, *words: str) -> str:
    environment = {**os.environ, "PYTHONPATH": f"{source / 'protocol'}{os.pathsep}{source / 'node'}"}
    done = subprocess.run([sys.executable, *words], env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def record(name: str, **options: object) -> Path:
    recorder = Recorder("glasslog-records", name, **options).begin([Memory("w", "F32", (2,), array("f", [0, 0.5]))])
    for step in range(1, 5):
        recorder.step([Memory("w", "F32", (2,), array("f", [step, 0.5]))], batch=bytes(32), values={"loss": 1.0})
    recorder.close()
    return recorder.path


def test_the_last_release_accepts_new_journals_and_attestations(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unpack_sources(RELEASES[1], tmp_path / "released")
    monkeypatch.chdir(tmp_path)
    ends = [make_saved(kind, step, bytes(32)) for kind, step in ((EventKind.CHECKPOINT, 2), (EventKind.CLOSE, 4))]
    segments = [*make_steps(1, 2, 1), ends[0]], [*make_steps(3, 4), ends[1]]
    sharded = write_run(Path("glasslog-records/sharded.journal"), *segments, world_size=2)
    paths = [record("default", environment={BUDGET: "none"}), record("budgeted", budget=2, publish_loss=True), sharded]

    planned = glasslog.publish(save_after(4, Path("saved")), name="m@1", license="MIT", run=sharded, dry_run=True)
    statements = [from_json(json.dumps(one.statement)) for one in planned.attestations]
    for journal in map(read_journal, paths):
        statements += journal_statements(journal, RunDetails(publish=PUBLISHABLE))
        assert "coverage" in statements[-1]["predicate"]
        outcome = replay_run(
            journal,
            lambda first, last: [Replayed(step, root_after(step)) for step in range(first - 1, last + 1)],
            beacon=bytes(32),
            count=1,
        )
        statements.append(replay_statement(journal, outcome, same_environment="same"))
    assert any("lossCurve" in statement["predicate"] for statement in statements)
    for number, statement in enumerate(statements):
        Path(f"{number}.cbor").write_bytes(encode_statement(statement))

    module, names = json.loads(run_released(tmp_path / "released", "-c", CHECK))
    assert Path(module).is_relative_to(tmp_path)
    assert names == ["model", "release", "replay", "training-run", "training-segment"]
    runs = json.loads(
        run_released(tmp_path / "released", "-m", "glasslog_cli", "journal", "glasslog-records", "--json")
    )
    assert {run["file"]: run["head"] for run in runs["runs"]} == {
        path.name: read_journal(path).end.head.hex() for path in paths
    }
