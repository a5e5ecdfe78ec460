"""Every command that runs until it is stopped ignores SIGHUP, and ends with status 0 on SIGTERM and SIGINT."""

import re
import signal
from contextlib import contextmanager
from pathlib import Path
from subprocess import TimeoutExpired

import pytest

from support.ports import free_ports
from support.single_operator import init_log
from support.waiting import PATIENCE, wait_until

COMMANDS = {
    "node run": "node run --node acme.example/config.toml",
    "node serve-public": "node serve-public --node acme.example/config.toml",
    "node beacon": "node beacon --hourly --node acme.example/config.toml",
    "log witness feed": "log witness feed --config witnesses.toml --log acme.example/data -o witnessed",
    "monitor": "monitor --state state",
    "network testnet up": "network testnet up net --no-beacon",
}


@pytest.fixture(scope="module")
def log(tmp_path_factory):
    log = init_log(tmp_path_factory.mktemp("signals"))
    key = next(line.split()[2] for line in log.policy.read_text().splitlines() if line.startswith("witness "))
    witness = (
        f'[witnessing.witnesses."absent.example"]\nurl = "http://127.0.0.1:{free_ports(1)[0]}"\nkeys = ["{key}"]\n'
    )
    (log.top / "witnesses.toml").write_text(witness)
    log.run("network", "testnet", "new", "net", "--labs", 0)
    return log


def handles_sigterm(process):
    """Return whether the command has installed its signal handlers, which Python does not do by itself."""
    (mask,) = re.findall(r"^SigCgt:\s*(\w+)$", Path(f"/proc/{process.pid}/status").read_text(), re.MULTILINE)
    return bool(int(mask, 16) & 1 << (signal.SIGTERM - 1))


@contextmanager
def run_until_ready(log, command):
    with log.start(*command.split()) as process:
        try:
            wait_until(lambda: process.poll() is not None or handles_sigterm(process))
            assert process.poll() is None, process.stdout.read()
            yield process
        finally:
            process.kill()


@pytest.mark.journey(
    cases=[
        "node run-SIGTERM",
        "node serve-public-SIGINT",
        "node beacon-SIGTERM",
        "log witness feed-SIGINT",
        "monitor-SIGTERM",
        "network testnet up-SIGINT",
    ]
)
@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGINT], ids=lambda number: number.name)
@pytest.mark.parametrize("name", COMMANDS)
def test_sighup_is_ignored_and_the_other_signals_stop_cleanly(log, name, stop):
    with run_until_ready(log, COMMANDS[name]) as process:
        process.send_signal(signal.SIGHUP)
        with pytest.raises(TimeoutExpired):
            process.wait(1)
        process.send_signal(stop)
        output, _ = process.communicate(timeout=PATIENCE)
    assert process.returncode == 0, output
    wait_until(lambda: not log.list_nodes())
