"""Runs as MLflow's SQLite store and W&B's folders keep them, made here in their forms."""

from __future__ import annotations

import json
import sqlite3
import struct
from contextlib import closing
from pathlib import Path

import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.formats.autodetect import ImportOptions, import_path
from glasslog_lab.formats.import_result import RunFacts
from glasslog_lab.formats.sigstore import TrustedSigners
from glasslog_lab.formats.to_attestations import make_attestations
from glasslog_lab.formats.wandb import import_wandb

pytest.importorskip("yaml", reason="PyYAML is in the lab extra")

TABLES = """
CREATE TABLE runs (run_uuid TEXT, name TEXT, start_time BIGINT, end_time BIGINT, lifecycle_stage TEXT);
CREATE TABLE params ("key" TEXT, value TEXT, run_uuid TEXT);
CREATE TABLE tags ("key" TEXT, value TEXT, run_uuid TEXT);
CREATE TABLE latest_metrics ("key" TEXT, value FLOAT, timestamp BIGINT, step BIGINT, is_nan BOOLEAN, run_uuid TEXT);
CREATE TABLE inputs (source_type TEXT, source_id TEXT, destination_id TEXT);
CREATE TABLE datasets (dataset_uuid TEXT, name TEXT, digest TEXT, dataset_source_type TEXT, dataset_source TEXT);
INSERT INTO runs VALUES ('a1', 'first', 1760000000000, NULL, 'active'), ('b2', 'second', 1, 2, 'active'),
    ('c3', 'gone', 1, 2, 'deleted');
INSERT INTO params VALUES ('lr', '0.1', 'a1'), ('lr', '0.2', 'b2');
INSERT INTO tags VALUES ('mlflow.user', 'somebody', 'a1');
INSERT INTO latest_metrics VALUES ('loss', 0.25, 1, 2, 0, 'a1'), ('acc', 0, 1, 2, 1, 'a1');
INSERT INTO inputs VALUES ('DATASET', 'd', 'a1');
INSERT INTO datasets VALUES ('d', 'digits', '1234', 'local', '{}');
"""


def read(path: Path, run_id: str | None = None) -> RunFacts:
    (run,) = import_path(path, ImportOptions(trust=TrustedSigners(), run_id=run_id)).runs
    return run


def test_run_is_read_out_of_a_store_that_is_being_written(tmp_path: Path) -> None:
    path = tmp_path / "my #1 store.db"
    with closing(sqlite3.connect(path)) as store:
        store.execute("PRAGMA journal_mode = WAL")
        store.executescript(TABLES)
        before = {one.name: one.read_bytes() for one in tmp_path.iterdir()}
        assert len(before) == 3
        run = read(path, "a1")
        assert {one.name for one in tmp_path.iterdir()} == before.keys()
        assert path.read_bytes() == before[path.name]
    assert (run.name, run.parameters, run.metrics) == ("first", {"lr": "0.1"}, {"loss": "0.25"})
    assert (run.started, run.finished) == ("2025-10-09T08:53:20Z", None)
    assert [one.name for one in run.dependencies] == ["digits"]
    at_rest = [one.name for one in tmp_path.iterdir()]
    assert read(path, "second").parameters == {"lr": "0.2"}  # by its name, and from a store that nobody has open
    assert [one.name for one in tmp_path.iterdir()] == at_rest
    assert read(path, "c3").name == "gone"
    with pytest.raises(OperatingError, match=r"IMPORT-17 .*has 2 runs: a1 \(first\), b2 \(second\)\. Next: .*--run-id"):
        read(path)
    with pytest.raises(OperatingError, match=r"IMPORT-17 .*has no run 'x', but 2 runs: a1"):
        read(path, "x")


def test_database_that_is_not_mlflow_s_is_named(tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / "other.db")) as store:
        store.executescript("CREATE TABLE photos (name TEXT); CREATE VIEW runs AS SELECT 1;")
    with pytest.raises(OperatingError, match=r"IMPORT-04 .*SQLite database without the tables of MLflow's runs"):
        read(tmp_path / "other.db")
    (tmp_path / "cut.db").write_bytes((tmp_path / "other.db").read_bytes()[:200])
    with pytest.raises(OperatingError, match=r"FILE-01 .*cannot be read as SQLite"):
        read(tmp_path / "cut.db")


def test_folder_of_several_runs_and_answers_with_several_ask_which(tmp_path: Path) -> None:
    for name in "ab":
        run = tmp_path / "mlruns" / "1" / (name * 32)
        (run / "params").mkdir(parents=True)
        (run / "meta.yaml").write_text(f"run_id: {name * 32}\nrun_name: r-{name}\n")
        (run / "params" / "p").write_text(name)
    (tmp_path / "mlruns" / "1" / "meta.yaml").write_text("experiment_id: '1'\nartifact_location: x\n")
    for place in (tmp_path, tmp_path / "mlruns", tmp_path / "mlruns" / "1"):
        with pytest.raises(OperatingError, match=r"IMPORT-17 .*has 2 runs"):
            read(place)
        assert read(place, "b" * 32).parameters == {"p": "b"}
    info = [{"info": {"run_id": name, "run_name": f"r-{name}"}} for name in "ab"]
    (tmp_path / "search.json").write_text(json.dumps({"runs": info}))
    with pytest.raises(OperatingError, match=r"IMPORT-17 .*has 2 runs: a \(r-a\), b \(r-b\)"):
        read(tmp_path / "search.json")
    assert read(tmp_path / "search.json", "r-b").invocation == "b"
    (tmp_path / "search.json").write_text(json.dumps({"runs": info[:1]}))
    assert read(tmp_path / "search.json").invocation == "a"


# --- W&B ------------------------------------------------------------------------------------------


def make_files(run: Path) -> Path:
    files = run / "files"
    files.mkdir(parents=True)
    (files / "config.yaml").write_text(
        "_wandb:\n  value:\n    cli_version: 0.20.0\nlr:\n  desc: null\n  value: 0.1\nnet:\n  value: {depth: 3}\n"
    )
    (files / "wandb-summary.json").write_text('{"loss": 0.5, "best": {"acc": 1}, "_step": 9, "note": "NaN"}')
    (files / "wandb-metadata.json").write_text(
        '{"startedAt": "2026-01-02T03:04:05.678901Z", "args": ["--key", "K"], "email": "x@example.org", "host": "h"}'
    )
    return run


def test_folder_of_a_synced_run_is_read(tmp_path: Path) -> None:
    run = make_files(tmp_path / "wandb" / "run-20260102_030405-abc123")
    (tmp_path / "wandb" / "latest-run").symlink_to(run.name)
    for place in (run, run / "files", run.parent, run.parent / "latest-run", tmp_path):
        facts = read(place)
        assert (facts.name, facts.parameters) == ("abc123", {"lr": 0.1, "net": {"depth": 3}})
        assert (facts.metrics, facts.started) == ({"loss": "0.5", "best.acc": "1"}, "2026-01-02T03:04:05.678901+00:00")
    entered = make_attestations(import_path(run, ImportOptions(trust=TrustedSigners())), publish=["environment"])
    assert set(entered.withheld) == {"lr", "net.depth", "best.acc", "email"}
    make_files(tmp_path / "wandb" / "run-20260102_030406-def456")
    with pytest.raises(OperatingError, match=r"IMPORT-17 .*has 2 runs: abc123, def456"):
        read(tmp_path / "wandb")
    assert read(tmp_path / "wandb", "def456").invocation == "def456"


def test_link_out_of_a_run_s_folder_is_refused(tmp_path: Path) -> None:
    run = make_files(tmp_path / "run-20260102_030405-abc123")
    (tmp_path / "secret").write_text("{}")
    (run / "files" / "wandb-summary.json").unlink()
    (run / "files" / "wandb-summary.json").symlink_to(tmp_path / "secret")
    with pytest.raises(OperatingError, match="IMPORT-11"):
        read(run)


def member(number: int, value: bytes | str | int) -> bytes:
    """A member of a message in Protocol Buffers, shorter than 128 bytes."""
    data = value.encode() if isinstance(value, str) else value
    key = number << 3 | (0 if isinstance(data, int) else 2)
    head = bytes([key]) if key < 128 else bytes([key & 127 | 128, key >> 7])
    return head + (bytes([data]) if isinstance(data, int) else bytes([len(data)]) + data)


def item(name: str, value: object) -> bytes:
    return member(1, member(1, name) + member(16, json.dumps(value)))


def log_of(*records: bytes) -> bytes:
    """Records as LevelDB writes logs, the last of them in two parts."""
    parts = [(1, one) for one in records[:-1]] + [(2, records[-1][:5]), (4, records[-1][5:])]
    return b":W&B\xe1\xbe\0" + b"".join(struct.pack("<IHB", 0, len(one), kind) + one for kind, one in parts)


def test_offline_run_is_read_out_of_its_log(tmp_path: Path) -> None:
    nested = member(1, member(2, "a") + member(2, "b") + member(16, "7"))
    run = member(17, member(1, "abc123") + member(4, item("lr", 0.1)) + member(17, member(1, 60)))
    records = (
        run,
        member(5, item("epochs", 3)),
        member(26, member(6, "train.py") + member(5, "--fast")),
        member(3, item("loss", 0.5)),
        member(3, item("loss", 0.25) + nested),
    )
    folder = tmp_path / "offline-run-20260102_030405-abc123"
    folder.mkdir()
    log = folder / "run-abc123.wandb"
    log.write_bytes(log_of(*records) + b"\x01\x02")
    facts = read(folder)
    assert (facts.invocation, facts.parameters, facts.started) == (
        "abc123",
        {"lr": 0.1, "epochs": 3},
        "1970-01-01T00:01:00Z",
    )
    assert facts.metrics == {"loss": "0.25", "a.b": "7"}
    assert facts.internal == {"program": "train.py", "args": ["--fast"]}
    log.write_bytes(log_of(member(17, b"\x0a\x7f")))
    with pytest.raises(OperatingError, match=r"IMPORT-05 .*damaged"):
        read(folder)
    with pytest.raises(OperatingError, match=r"IMPORT-04 .*the log of a W&B run\. Next: give the folder of the run"):
        read(log)


def test_reference_in_an_artifact_has_an_address_and_no_digest() -> None:
    entries = {
        "x.bin": {"ref": "s3://bucket/x.bin", "digest": "3f2-7", "size": 9},
        "y": {"ref": "https://e.org/y", "digest": "W/"},
    }
    manifest = json.dumps({"storagePolicy": "x", "contents": entries}).encode()
    first, second = import_wandb(manifest, "manifest.json").models[0].files
    assert (first.uri, first.size, first.digests) == ("s3://bucket/x.bin", 9, {})
    assert second.uri == "https://e.org/y"
