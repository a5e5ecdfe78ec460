"""Four institutes found a network as the guide says: each on its own host, and only files are exchanged."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import chdir, contextmanager
from pathlib import Path

import pytest

from glasslog.ledger.entry import Role
from glasslog_node.config import load_config
from glasslog_trials import testnet as testnets
from support.command_line import run_command
from support.manual import read_page
from support.paths import SPECS
from support.running_testnet import declared
from support.waiting import PATIENCE, wait_until
from system.chaos.hosts import Hosts, open_hosts
from system.chaos.test_chaos_namespaces import check_hosts

pytestmark = pytest.mark.fork_server

PAGE = read_page(SPECS / "guides/operators/grow-to-a-consortium.md")
COMMANDS = PAGE.list_lines_for(__file__, "sh")
PLACES = ("DE", "FR", "JP", "BR")  # in the order of the hosts; the page speaks as the first


def speak_as(place: int, command: str) -> str:
    """What the institute of that place types instead: its own name, jurisdiction and address."""
    own = command.replace("institute-de", f"institute-{PLACES[place].lower()}").replace(" DE ", f" {PLACES[place]} ")
    return own.replace("192.0.2.1:", f"192.0.2.{place + 1}:")


def expand(command: str) -> str:
    """As a shell does with an asterisk."""
    words = [sorted(map(str, Path().glob(word))) if "*" in word else [word] for word in command.split()]
    return " ".join(word for found in words for word in found)


def hand_on(homes: Mapping[int, Path], kind: str) -> None:
    for home in homes.values():
        (file,) = home.glob(f"*.{kind}")
        for other in homes.values():
            shutil.copy(file, other / "exchanged")


@contextmanager
def run_nodes(hosts: Hosts, homes: Mapping[int, Path], command: str) -> Iterator[None]:
    nodes = list[subprocess.Popen[bytes]]()
    try:
        for place, home in homes.items():
            with (home / "node.log").open("wb") as log:
                nodes.append(subprocess.Popen(inside(hosts, place, command), cwd=home, stdout=log, stderr=log))
        yield
    finally:
        for node in nodes:
            node.terminate()
        for node in nodes:
            node.wait(PATIENCE)


def inside(hosts: Hosts, place: int, command: str) -> list[str]:
    words = speak_as(place, command).split()
    assert words.pop(0) == "glasslog"
    return [*hosts.inside(place), sys.executable, "-m", "glasslog_cli", *words]


def ask(hosts: Hosts, home: Path, command: str) -> tuple[int, str]:
    done = subprocess.run(
        inside(hosts, 0, command), cwd=home, capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    assert not done.stderr, done.stderr
    return done.returncode, done.stdout


def test_four_institutes_found_a_network_by_files_alone(tmp_path: Path) -> None:
    check_hosts()
    new, found, sign, init, run = COMMANDS
    check, status = (run.replace(" run ", f" {word} ") for word in ("check", "status"))
    homes = {place: tmp_path / code for place, code in enumerate(PLACES)}
    said = list[str]()

    def do(command: str) -> None:
        for place, home in homes.items():
            with chdir(home):
                ended, printed, errors = run_command(expand(speak_as(place, command)).removeprefix("glasslog "))
            assert ended == 0, errors
            said.append(printed)

    def tell(command: str) -> str:
        said.append(ask(hosts, homes[0], command)[1])
        return said[-1]

    for home in homes.values():
        (home / "exchanged").mkdir(parents=True)
    do(new)
    hand_on(homes, "card")
    do(found)
    assert len({(home / "exchanged" / "genesis").read_bytes() for home in homes.values()}) == 1
    do(sign)
    hand_on(homes, "signature")
    do(init)
    with open_hosts(len(PLACES)) as hosts:
        hosts.join("192.0.2")
        ended, printed = ask(hosts, homes[0], check)
        assert ended == 75, printed  # the others do not run yet
        said.append(printed)
        with run_nodes(hosts, homes, run):
            wait_until(lambda: all(len(declared(node)) == len(PLACES) for node in map(load_node, homes.values())))
            wait_until(lambda: {"idle", "3 of 3"} <= set(re.findall("idle|3 of 3", tell(status))))
            ended, printed = ask(hosts, homes[0], check)
            assert ended == 0, printed
    for expected in ("(validator, DE) in ai-log.example: idle", "3 of 3 peers connected", "rules version 4"):
        assert expected in said[-1]


def load_node(home: Path) -> testnets.TestnetNode:
    (path,) = home.glob("*/config.toml")
    return testnets.TestnetNode(path.parent.name, Role.VALIDATOR, home.name, path, load_config(path))
