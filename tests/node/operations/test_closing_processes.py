"""Institutes interrupt a closing, close late and split their approvals, and still reach the next epoch."""

import os
import re
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from glasslog_cli.__main__ import run
from glasslog_host.files.reconfiguration_file import load_change
from node.operations.test_reconfiguration_processes import PAGE, ask, is_published, submit
from support.command_line import COMMAND, run_cli
from support.running_testnet import find_free_ports, run_testnet, wait_until_idle
from support.waiting import PATIENCE, wait_until

(SET_RECORD_ASIDE,) = PAGE.list_lines_for(__file__, "sh")


@pytest.fixture
def network(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with run_testnet(tmp_path / "net") as made:
        wait_until_idle(made)
        yield made


def change(node, *words):
    done = run_cli("network", "change", *words, "--node", node.config_path)
    assert done.returncode == 0, done
    return done


def close_words(node):
    return ["network", "change", "close", "--node", str(node.config_path)]


def close(*nodes):
    with ThreadPoolExecutor(len(nodes)) as pool:
        assert set(pool.map(run, map(close_words, nodes))) == {0}
    return [f"{node.name}.closing" for node in nodes]


def approve(node, file):
    fingerprint = load_change(Path(file)).decided().digest.hex()
    options = "--fingerprint", fingerprint, "--governance", f"{node.folder}.governance", "-o", f"{file}.{node.name}"
    return run_cli("network", "change", "approve", file, *options, "--validator", "closed", "--nothing-above")


def apply_everywhere(network, file):
    for node in network.validators:
        change(node, "apply", file, *Path().glob(f"{file}.*"))
    submission = submit(network.labs[0])
    wait_until(lambda: is_published(network.labs[0], submission))


def read_metric(node, name):
    return float(re.search(rf"^glasslog_{re.escape(name)} (.+)", ask(node, "/metrics").text, re.MULTILINE)[1])


@pytest.mark.journey
def test_interrupted_closing_and_a_dead_address_are_reported(network):
    observer, *_, drainer = network.validators
    label = f'{{peer="{drainer.name}"}}'
    wait_until(lambda: read_metric(observer, "validators_spare") == 1)
    wait_until(lambda: read_metric(observer, f"peer_height{label}") == read_metric(drainer, "finalized_height"))
    command = ["env", "--default-signal=INT", *COMMAND, *close_words(drainer)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as closing:
        try:
            wait_until(lambda: read_metric(observer, f"peer_voting{label}") == 0)
        finally:
            closing.send_signal(signal.SIGINT)
        advice = closing.communicate(timeout=PATIENCE)[1].partition("To cancel it: ")[2].split()
    assert [read_metric(node, "validators_spare") for node in (observer, drainer)] == [0, 0]
    assert run_cli(*advice[advice.index("network") :]).returncode == 0
    wait_until(lambda: read_metric(observer, f"peer_voting{label}") == 1)

    dead = f"127.0.0.1:{find_free_ports(network, 1)[0]}"
    observer.config_path.write_text(observer.config_path.read_text().replace(drainer.config.network.listen, dead))
    checked = run_cli("node", "check", "--node", observer.config_path)
    assert checked.returncode == 75
    assert re.findall(r"nothing answers at ([\d.]+:\d+)", checked.stdout) == [dead]


def test_late_validator_approves_the_same_change_and_a_backup_needs_its_keys_or_later_ones(network):
    first, second, third, late = network.validators
    assert run_cli("node", "backup", "before", "--node", first.config_path).returncode == 0
    change(first, "propose", "--self", "-o", "keys")
    change(first, "propose", "keys", *close(first, second, third))
    assert [approve(node, "keys").returncode for node in (first, second)] == [0, 0]
    approved = Path("keys").read_bytes()
    (statement,) = close(late)
    change(late, "check", "keys", "--wait")
    change(late, "propose", "keys", "--closing", statement)
    assert Path("keys").read_bytes() == approved
    assert approve(late, "keys").returncode == 0
    apply_everywhere(network, "keys")

    change(first, "status", "--wait", "--destroy-old-keys")
    spare = shutil.copytree(first.folder, network.folder / "spare", ignore=shutil.ignore_patterns("data*", "*.sock"))
    assert run_cli("node", "restore", "before", "--node", spare / "config.toml").returncode == 0
    shutil.rmtree(spare / "data")
    (spare / "keys/epoch-3").rename(spare / "keys/epoch-2")  # no key is now for a later epoch than the backup's
    refused = run_cli("node", "restore", "before", "--node", spare / "config.toml")
    assert (refused.returncode, refused.stderr[:6], (spare / "data").exists()) == (2, "KEY-09", False)
    restored = run_cli("node", "restore", f"http://{second.config.http.bind}", "--node", spare / "config.toml")
    assert restored.returncode == 0, restored


def test_split_approvals_are_resolved_as_the_guide_says(network):
    nodes = network.validators
    statements = close(*nodes)
    change(nodes[0], "propose", "-o", "chosen", *statements)
    assert (
        "new fingerprint" in change(nodes[0], "propose", "chosen", "--drop", network.labs[0].name, "-o", "other").stderr
    )
    files = "chosen", "chosen", "other", "other"
    assert {approve(node, file).returncode for node, file in zip(nodes, files, strict=True)} == {0}
    refused = approve(nodes[2], "chosen").stderr
    assert "Approvals are split" in refused
    record = re.search(r"/\S+-epoch-2", refused)[0]
    subprocess.run(["sh", "-c", SET_RECORD_ASIDE], env={**os.environ, "RECORD": record}, check=True)
    assert approve(nodes[2], "chosen").returncode == 0
    apply_everywhere(network, "chosen")
