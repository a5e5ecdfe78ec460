"""A network that ran the release, stopped, goes on with today's code; its nodes answer as they did.

``test_network_0_3_processes.py`` checks the same for later releases, so that each network starts only once.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from support.command_line import run_command
from surface.changed import list_unexplained
from surface.outputs import TRUST
from surface.recording import describe_network, load_released
from surface.stored import RELEASES, SINCE_0_3, run_network, unpack_stored


@dataclass(frozen=True)
class Asked:
    """The folder of the network, stopped again, and how it answered."""

    release: str
    folder: Path
    expected: dict[str, Any]
    answers: dict[str, Any]


@pytest.fixture(scope="module", params=[release for release in RELEASES if release not in SINCE_0_3])
def asked(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Asked:
    folder = tmp_path_factory.mktemp("network")
    expected = unpack_stored(request.param, folder)
    with run_network(folder / "network") as testnet:
        answers = describe_network(folder, testnet, expected["places"])
    return Asked(request.param, folder, expected, answers)


@pytest.mark.parametrize("part", ["commands", "requests"])
def test_node_answers_as_released(asked: Asked, part: str) -> None:
    released = load_released(asked.release)["network"][part]
    assert list_unexplained(asked.release, released, asked.answers[part], f"network > {part}") == []


def test_log_goes_on_from_what_was_stored(asked: Asked, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(asked.folder)
    status, printed, said = run_command(f"audit network/institute-de.example/data {TRUST} --against replica --json")
    assert status == 0, printed + said
    audited = json.loads(printed)
    assert audited["published"] > asked.expected["audit"]["size"]
    assert [each["contradicts"] for each in audited["comparisons"]] == [False]
