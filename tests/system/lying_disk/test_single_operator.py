"""A single operator has no peers, so its node repairs itself from a mirror, and never signs a fork."""

import json
import shutil
import signal
from contextlib import contextmanager
from pathlib import Path

import httpx2
import pytest

from glasslog_host.files.last_checkpoint import locate_last_checkpoint, read_last_size
from glasslog_host.files.locks import is_held
from glasslog_host.keys.key_files import Purpose, key_path, read_token
from glasslog_node.config import load_config
from glasslog_store import schema
from support.consortium import LOAD_TYPE
from support.single_operator import init_log
from support.waiting import PATIENCE, wait_until
from support.web_server import serve_folder
from system.lying_disk.faults import flip_text, flip_value, write_at
from system.lying_disk.network import make_statement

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
    wait_until(lambda: not log.list_nodes())
    flip_text(data / "data.mdb", b"first-model")
    with log.start("node", "run", "--node", log.config) as node:
        try:
            log.run("node", "status", "--wait", "--node", log.config)
            assert "DISK-03" in fail(log, "node", "check", "--scrub", "--node", log.config)
            assert "attest withdrawal --target" in fail(log, "withdraw", "first-model@1", "--reason", "safety", "--yes")
            withdrawn = log.run("withdraw", "second-model@1", "--reason", "safety", "--yes")
            assert "Withdrew second-model@1" in withdrawn
            assert "once the log is repaired" in withdrawn
        finally:
            node.send_signal(signal.SIGTERM)
            node.communicate(timeout=PATIENCE)
    assert "DISK-03" in fail(log, "node", "check", "--node", log.config)
    assert "Already withdrew" in log.run("withdraw", "second-model@1", "--reason", "safety", "--yes")  # from the folder


@pytest.mark.parametrize("lost", ["data/data.mdb", "data", "data.mark", "data.spool", "data/lock.mdb", "admin.sock"])
def test_a_file_that_is_deleted_under_the_node_is_put_back(tmp_path, lost):
    log = init_log(tmp_path)
    path = log.folder / lost
    with running_node(log):
        log.run("log", "submit", write_statement(log, "before"), "--key", "before", "--wait")
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()
        log.run("log", "submit", write_statement(log, "after"), "--key", "after", "--wait")
        wait_until(path.exists)
    for key in ("before", "after"):
        assert log.run_json("log", "submit", write_statement(log, key), "--key", key, "--wait")["repeated"]
    assert len(log.run_json("log", "list", "--type", LOAD_TYPE)["entries"]) == 2
    wait_until(lambda: not log.list_nodes())
    log.run("audit", "--log", log.folder / "data", "--policy", log.policy, "--log-only")


def test_a_node_locks_again_if_its_lock_is_deleted(tmp_path):
    log = init_log(tmp_path)
    with running_node(log):
        (log.folder / "data.running").unlink()
        wait_until(lambda: is_held(log.folder / "data.running"))


def test_an_emptied_store_is_reported_as_lost_and_restored_from_a_mirror(tmp_path):
    log = init_log(tmp_path)
    log.run("log", "submit", write_statement(log, "before"), "--key", "before", "--wait")
    log.run("log", "mirror", "export", tmp_path / "mirror")
    wait_until(lambda: not log.list_nodes())
    file = log.folder / "data/data.mdb"
    file.write_bytes(b"")
    assert "node restore" in fail(log, "node", "check", "--scrub", "--node", log.config)
    assert "VOTE-12" in fail(log, "node", "run", "--node", log.config)
    assert file.read_bytes() == b""
    log.run("node", "restore", tmp_path / "mirror", "--node", log.config, "--yes")
    assert log.run_json("log", "submit", write_statement(log, "before"), "--key", "before", "--wait")["repeated"]


def test_a_node_without_one_of_its_keys_acknowledges_nothing_until_it_is_back(tmp_path):
    log = init_log(tmp_path)
    key = key_path(log.folder / "keys", Purpose.AUTHOR)
    with running_node(log):
        key.rename(tmp_path / "away")
        wait_until(lambda: "DISK-07" in log.start("node", "status", "--node", log.config).communicate()[0])
        headers = {"authorization": f"Bearer {read_token(log.folder / 'token')}"}
        url = f"http://{load_config(log.config).http.bind}/v1/submissions"
        refused = httpx2.post(url, json=make_statement("refused"), headers=headers, trust_env=False)
        assert (refused.status_code, refused.json()["code"]) == (503, "DISK-07")
        assert key.name in refused.json()["fact"]
        (tmp_path / "away").rename(key)
        log.run("node", "status", "--wait", "--node", log.config)
        log.run("log", "submit", write_statement(log, "after"), "--wait")


@contextmanager
def running_node(log):
    with log.start("node", "run", "--node", log.config) as node:
        try:
            log.run("node", "status", "--wait", "--node", log.config)
            yield
        finally:
            node.send_signal(signal.SIGTERM)
            output, _ = node.communicate(timeout=PATIENCE)
    assert node.returncode == 0, output


def write_statement(log, name):
    path = log.top / f"{name}.json"
    path.write_text(json.dumps(make_statement(name)))
    return path


def fail(log, *words):
    with log.start(*words) as process:
        printed = "".join(filter(None, process.communicate(timeout=PATIENCE)))
    assert process.returncode == 2, printed
    return printed
