"""A single operator has no peers, so its node repairs itself from a mirror, and never signs a fork."""

import signal
from pathlib import Path

import pytest

from glasslog_host.files.last_checkpoint import locate_last_checkpoint, read_last_size
from glasslog_node.config import load_config
from glasslog_store import schema
from support.single_operator import init_log
from support.waiting import PATIENCE, wait_until
from support.web_server import serve_folder
from system.lying_disk.faults import flip_text, flip_value, write_at

pytestmark = pytest.mark.fork_server


def publish(log, name):
    (log.top / name).mkdir()
    (log.top / name / "model.bin").write_bytes(name.encode() * 100)
    log.run("publish", name, "--name", f"{name}@1", "--license", "MIT", "--no-run", "--no-fingerprint")
    wait_until(lambda: not log.list_nodes())


def test_a_damaged_tree_signs_no_fork_and_a_damaged_entry_comes_from_the_mirror(tmp_path):
    log = init_log(tmp_path)
    data = load_config(log.config).data
    publish(log, "first-model")
    log.run("log", "mirror", "export", "site")
    wait_until(lambda: not log.list_nodes())
    flip_value(data, b"meta", schema.META_EDGE, 43)
    publish(log, "second-model")
    assert "FORK" not in log.run("log", "compare", "site", data, "--policy", log.policy)

    flip_text(data / "data.mdb", b"first-model")
    with serve_folder(tmp_path / "site") as address:
        Path(load_config(log.config).explorer.copies).write_text(f"mirror.example {address}\n")
        with log.start("node", "run", "--node", log.config) as node:
            try:
                log.run("node", "status", "--wait", "--node", log.config)
                with log.start("node", "check", "--scrub", "--node", log.config) as check:
                    output, _ = check.communicate(timeout=PATIENCE)
            finally:
                node.send_signal(signal.SIGTERM)
                node.communicate(timeout=PATIENCE)
    assert "scrub: found: " in output or "no damage" in output  # a read may have met it first
    assert "WRONG  scrub" not in output
    log.run("audit", "--log", data, "--policy", log.policy, "--log-only")


def test_a_saved_checkpoint_with_too_large_a_size_is_replaced(tmp_path):
    log = init_log(tmp_path)
    data = load_config(log.config).data
    publish(log, "first-model")
    saved = locate_last_checkpoint(data)
    origin, size, rest = saved.read_bytes().split(b"\n", 2)
    write_at(saved, 0, b"\n".join([origin, b"9" * len(size), rest]))
    publish(log, "second-model")
    assert int(size) < read_last_size(data) != int(b"9" * len(size))


def test_an_entry_that_no_copy_has_is_named_as_the_cause_and_a_withdrawal_stays_possible(tmp_path):
    log = init_log(tmp_path)
    data = load_config(log.config).data
    publish(log, "first-model")
    publish(log, "second-model")
    release = max(entry["index"] for entry in log.run_json("log", "list", "--type", "release")["entries"])
    wait_until(lambda: not log.list_nodes())
    flip_text(data / "data.mdb", b"first-model")
    with log.start("node", "run", "--node", log.config) as node:
        try:
            log.run("node", "status", "--wait", "--node", log.config)
            assert "DISK-03" in fail(log, "node", "check", "--scrub", "--node", log.config)
            assert "damaged-disk.md" in fail(log, "withdraw", "second-model@1", "--reason", "safety", "--yes")
            log.run(
                "attest",
                "withdrawal",
                "--about",
                release,
                "--reason",
                "safety",
                "--since",
                "2027-01-01",
                "--wait",
                "--node",
                log.config,
            )
        finally:
            node.send_signal(signal.SIGTERM)
            node.communicate(timeout=PATIENCE)
    assert "DISK-03" in fail(log, "node", "check", "--node", log.config)


def fail(log, *words):
    with log.start(*words) as process:
        printed = "".join(filter(None, process.communicate(timeout=PATIENCE)))
    assert process.returncode == 2, printed
    return printed
