"""litewitness, Debian's package torchwood, cosigns our log where it is installed: public witnesses run it."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from glasslog.trust.witness_protocol import demand_witnesses
from reader.witnessing.test_feeder import Mirror, feed_once, served, settings
from support.independent_policy import judge
from support.ports import free_ports
from support.small_log import ORIGIN, make_policy, make_validators
from support.waiting import wait_until

TOOLS = ("litewitness", "witnessctl", "ssh-agent", "ssh-add", "ssh-keygen")


@contextmanager
def running(*command: object, log: Path) -> Iterator[None]:
    with log.open("wb") as file, subprocess.Popen([*map(str, command)], stdout=file, stderr=file) as process:
        try:
            yield
        finally:
            process.terminate()


@pytest.fixture
def litewitness(tmp_path: Path) -> Iterator[dict[str, Any]]:
    """The witness's entry for the configuration. It signs with a key that an ssh-agent of its own holds."""
    if missing := [tool for tool in TOOLS if shutil.which(tool) is None]:
        pytest.skip(f"not installed: {', '.join(missing)}")
    database, agent, log = tmp_path / "db", tmp_path / "agent", tmp_path / "log"

    def do(*command: object) -> str:
        environment = {**os.environ, "SSH_AUTH_SOCK": str(agent)}
        return subprocess.run([*map(str, command)], env=environment, capture_output=True, text=True, check=True).stdout

    do("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key")
    do("witnessctl", "add-log", "-db", database, "-origin", ORIGIN)
    for validator in make_validators(4):
        do("witnessctl", "add-key", "-db", database, "-origin", ORIGIN, "-key", validator.cosigner.log.format())
    fingerprint = do("ssh-keygen", "-lf", tmp_path / "key").split()[1]
    address = f"127.0.0.1:{free_ports(1)[0]}"
    with ExitStack() as stack:
        stack.enter_context(running("ssh-agent", "-D", "-a", agent, log=tmp_path / "agent.log"))
        wait_until(agent.exists)
        do("ssh-add", tmp_path / "key")
        options = (
            "-db",
            database,
            "-key",
            fingerprint,
            "-name",
            "lite.example",
            "-listen",
            address,
            "-ssh-agent",
            agent,
        )
        stack.enter_context(running("litewitness", *options, log=log))
        wait_until(lambda: log.exists() and "listening" in log.read_text())
        key = re.search(r"vkey=(\S+)", log.read_text())
        assert key is not None
        yield {"url": f"http://{address}", "keys": [key[1]]}


def test_growing_log_is_cosigned_by_litewitness(tmp_path: Path, litewitness: dict[str, Any]) -> None:
    mirror, out, witnessing = Mirror(tmp_path / "mirror"), tmp_path / "out", settings({"lite": litewitness})
    for size in (3, 256, 700):
        mirror.publish(size)
        assert feed_once(mirror, witnessing, out) == (True, {"lite": None})
    mirror.publish(900)
    assert feed_once(mirror, witnessing, tmp_path / "new")[0], "after a conflict, as this folder knows nothing"
    policy = demand_witnesses(make_policy(4), {"lite": witnessing.witnesses["lite"].verifier_keys}, 1)
    assert served(out).size == 700
    assert judge(policy.format(), (out / "checkpoint").read_bytes())[0]
