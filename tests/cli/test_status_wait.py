"""``node status --wait`` returns only when the node has caught up; its other waits follow one problem."""

from __future__ import annotations

import re
from typing import Any

import pytest

from glasslog_cli.node import status
from support.command_line import run_cli
from support.paths import ROOT


class Answers:
    """A node that reports these states in turn."""

    def __init__(self, *states: tuple[bool, int, int, int]) -> None:
        self.states = list(states)

    def request_json(self, _path: str) -> dict[str, Any]:
        ready, height, lag, published = self.states.pop(0)
        return {"ready": ready, "height": height, "lag": lag, "size": 10 * height, "published": published}


def test_a_ready_node_is_awaited_until_it_has_published_what_it_lacked(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(status.time, "sleep", lambda _: None)
    node: Any = Answers((False, 0, 100, 0), (True, 40, 60, 0), (True, 100, 2, 400), (True, 104, 1, 1_020))
    assert status.wait_until_ready(node)["height"] == 104, "a busy log keeps growing, which must not delay the answer"


@pytest.mark.parametrize(("option", "polls"), [("--wait-for", 2), ("--wait-while", 4)])
def test_a_problem_is_awaited_by_its_code(option: str, polls: int, monkeypatch: pytest.MonkeyPatch) -> None:
    clock, other = "CLOCK-01 this machine's clock is ahead", "LAG-01 this is not CLOCK-01 at all"
    reports = [[other], [other, clock]] if option == "--wait-for" else [[clock], [other, clock], [clock], [other]]
    answers = ({"why": why, "poll": number} for number, why in enumerate(reports, 1))
    monkeypatch.setattr(status.time, "sleep", lambda _: None)
    monkeypatch.setattr(status.NodeClient, "request_json", lambda *_: next(answers))
    assert run_cli("node", "status", "--node", "unix:none", option, "CLOCK-01", "--json").json["poll"] == polls


@pytest.mark.parametrize(
    ("words", "fact"),
    [
        ("--wait-while CLOCK-1", "CLOCK-01"),
        ("--wait-for PIN-01", "QUORUM-03"),
        ("--wait --wait-for CLOCK-01", "exclude one another"),
    ],
)
def test_a_wait_that_could_mislead_is_refused(words: str, fact: str) -> None:
    done = run_cli("node", "status", "--node", "unix:none", *words.split())
    assert (done.returncode, fact in done.stderr) == (2, True), done.stderr


def test_every_problem_that_a_node_reports_can_be_awaited() -> None:
    sources = [*ROOT.glob("node/glasslog_node/**/*.py"), *ROOT.glob("protocol/glasslog/consensus/*.py")]
    reported = {code for path in sources for code in re.findall(r'(?:Cause|halt)\(\s*"(\w+-\d+)"', path.read_text())}
    assert {"AGREE-01", "VOTE-11"} <= reported <= set(status.REPORTED_CODES)
