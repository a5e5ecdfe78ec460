"""``node status --wait`` returns only when the node has caught up."""

from __future__ import annotations

from typing import Any

import pytest

from glasslog_cli.node import status


class Answers:
    """A node that reports these states in turn."""

    def __init__(self, *states: tuple[bool, int, int, int]) -> None:
        self.states = list(states)

    def get_json(self, _path: str) -> dict[str, Any]:
        ready, height, lag, published = self.states.pop(0)
        return {"ready": ready, "height": height, "lag": lag, "size": 10 * height, "published": published}


def test_a_ready_node_is_awaited_until_it_has_published_what_it_lacked(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(status.time, "sleep", lambda _: None)
    node: Any = Answers((False, 0, 100, 0), (True, 40, 60, 0), (True, 100, 2, 400), (True, 104, 1, 1_020))
    assert status.wait_until_ready(node)["height"] == 104, "a busy log keeps growing, which must not delay the answer"
