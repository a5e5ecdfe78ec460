"""When the disk is full: by how the log grew, and unknown where it is unknown."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from glasslog_cli.node.status import describe_status
from glasslog_node.operations.health import DAY_MS, forecast_full, measure_growth
from glasslog_node.operations.status import status_value
from glasslog_store import Store, create_guard, default_guard_path
from node.operations.test_telemetry import NODE
from node.store_world import World

FIRST_MS = 10_001  # when the first height of ``World`` ends; each later one does a millisecond later


def test_growth_is_that_of_the_last_day(tmp_path: Path) -> None:
    world = World()
    create_guard(default_guard_path(tmp_path / "s"), world.genesis_hash)
    with Store.open(tmp_path / "s", create=True, genesis=world.genesis) as store:
        assert measure_growth(store, 1_000, DAY_MS * 9) is None, "there is no height"
        sizes = []
        for count in (3, 600, 1, 40, 7):
            store.commit(world.height(world.block("lab-a", count)))
            sizes.append(store.size)
        assert measure_growth(store, 1_000, FIRST_MS + DAY_MS - 1) is None, "the log is younger than a day"
        assert measure_growth(store, None, FIRST_MS + DAY_MS) is None
        for place, size in enumerate(sizes):
            grown = measure_growth(store, 1_000_000, FIRST_MS + DAY_MS + place)
            assert grown == 1_000_000 * (sizes[-1] - size) // sizes[-1]
        assert grown == 0


def test_forecast_needs_growth_and_free_space() -> None:
    assert forecast_full(10, 5, 100) == 100 + 2 * DAY_MS
    assert [forecast_full(None, 5, 0), forecast_full(10, None, 0), forecast_full(10, 0, 0)] == [None, None, None]


def test_status_says_when_or_why_not() -> None:
    def say(free: int | None, growth: int | None, full: int | None) -> list[str]:
        node = replace(NODE, disk_free_bytes=free, store_growth_bytes=growth, disk_full_ms=full)
        return [line for line in describe_status(status_value(node)) if line.startswith("disk")]

    assert say(None, 5, None) == []
    assert say(10**10, None, None) == ["disk: 10.0 GB free, no forecast until the log is a day old"]
    assert say(10**10, 0, None) == ["disk: 10.0 GB free, and the log did not grow in the last 24 hours"]
    soon = int(datetime.now(UTC).timestamp() * 1000) + 30 * DAY_MS
    day = datetime.fromtimestamp(soon / 1000, UTC).date()
    assert say(10**10, 5, soon) == [f"disk: 10.0 GB free, full on {day} at the growth of the last 24 hours"]
    assert "more than ten years" in say(10**10, 5, 10**18)[0]
