"""Logs are one JSON object a line; metrics have the names that dashboards use."""

from __future__ import annotations

import ctypes
import io
import json
import logging
import mmap
import weakref
from collections.abc import Iterator
from dataclasses import replace

import pytest
import structlog

from glasslog_node.operations.status import Accusation, Cause, NodeStatus, PeerStatus, State
from glasslog_node.operations.telemetry import Metrics, configure_logging, read_anonymous_rss, release_memory
from support.paths import SPECS


@pytest.fixture(autouse=True)
def restored() -> Iterator[None]:
    root = logging.getLogger()
    handlers, level = root.handlers[:], root.level
    yield
    structlog.reset_defaults()
    root.handlers[:], root.level = handlers, level


def test_json_lines_hold_what_was_said() -> None:
    stream = io.StringIO()
    configure_logging("info", "auto", stream=stream)
    log = structlog.get_logger()
    log.info("finalized", height=3)
    log.debug("unseen")
    logging.getLogger("some.package").warning("odd\nthing %s", 7)
    logging.getLogger("some.package").info("unseen")
    lines = [json.loads(line) for line in stream.getvalue().splitlines()]
    assert [(line["event"], line["level"]) for line in lines] == [("finalized", "info"), ("odd\nthing 7", "warning")]
    assert lines[0]["height"] == 3
    assert lines[1]["library"] == "some.package"


def test_exception_is_one_line() -> None:
    stream = io.StringIO()
    configure_logging("info", "json", stream=stream)
    structlog.get_logger().error("bug", exc_info=ValueError("why"))
    (line,) = stream.getvalue().splitlines()
    assert "why" in line
    assert json.loads(line)["exception"]


def test_console_form_is_for_people() -> None:
    stream = io.StringIO()
    configure_logging("warning", "console", stream=stream)
    structlog.get_logger().warning("disk is slow", seconds=2)
    assert "disk is slow" in stream.getvalue()
    assert not stream.getvalue().startswith("{")


NODE = NodeStatus(
    "v1",
    "validator",
    "DE",
    "testnet",
    "o",
    State.CATCHING_UP,
    1,
    9,
    7,
    20,
    bytes(32),
    12,
    5,
    (
        PeerStatus("v2", "lab", "FR", True, 7, 1.0, None, "votes", -250, 2, "glasslog 1"),
        PeerStatus("v3", "lab", "JP", False, None, None, "refused"),
    ),
    causes=(Cause("LAG-01", "70 heights are missing", "wait"),),
    version="1.2",
    voting=True,
    final_time_ms=1_500,
    standstill_seconds=2.5,
    lag=70,
    evidence=(Accusation("v3", "double-notarize", 1),),
    store_bytes=4096,
    clock_ms=12_000,
    store_growth_bytes=0,
    validators_spare=-1,
)


def samples(metrics: Metrics) -> dict[str, float]:
    lines = metrics.text().decode().splitlines()
    return {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in lines if not line.startswith("#")}


def test_metrics_say_what_the_node_says_when_they_are_asked_for() -> None:
    metrics, nodes = Metrics(), [NODE]
    metrics.show(lambda: nodes[0])
    metrics.commit_seconds.observe(0.003)
    found = samples(metrics)
    expected = {
        "ready": 0,
        "finalized_height": 7,
        "finalized_size": 20,
        "published_size": 12,
        "view": 9,
        "epoch": 1,
        "spool_entries": 5,
        "peers_connected": 1,
        "voting": 1,
        "recovering": 0,
        "lag_heights": 70,
        "finalized_timestamp_seconds": 1.5,
        "standstill_seconds": 2.5,
        "store_bytes": 4096,
        "outbox_depth": 0,
        "store_growth_bytes": 0,
        "validators_spare": -1,
        'build_info{version="1.2"}': 1,
        'state{state="catching-up"}': 1,
        'state{state="idle"}': 0,
        'peer_connected{peer="v2"}': 1,
        'peer_connected{peer="v3"}': 0,
        "clock_offset_seconds": 12,
        'peer_clock_offset_seconds{peer="v2"}': -0.25,
        'peer_info{link="2",peer="v2",software="glasslog 1"}': 1,
        'evidence{accused="v3",fault="double-notarize"}': 1,
        'commit_seconds_bucket{le="0.005"}': 1,
    }
    assert {name: found[f"glasslog_{name}"] for name in expected} == expected
    assert "glasslog_disk_free_bytes" not in found, "what is not known is not 0"
    assert found["glasslog_rss_anonymous_bytes"] > 0
    nodes[0] = replace(NODE, height=8, causes=(), voting=None)
    found = samples(metrics)
    assert (found["glasslog_finalized_height"], found["glasslog_ready"]) == (8, 1)
    assert "glasslog_voting" not in found


def test_two_registries_are_apart() -> None:
    one, two = Metrics(), Metrics()
    one.accepted.inc()
    assert samples(two)["glasslog_submitted_entries_total"] == 0


def test_every_metric_is_explained() -> None:
    metrics = Metrics()
    metrics.show(lambda: replace(NODE, disk_free_bytes=1, disk_full_ms=1))
    text = metrics.text().decode()
    names = {
        line.split()[2].removesuffix("_total") for line in text.splitlines() if line.startswith("# HELP glasslog_")
    }
    page = (SPECS / "reference/metrics.md").read_text()
    assert [name for name in sorted(names) if f"`{name}" not in page and not name.endswith("_created")] == []


def test_anonymous_memory_grows_with_what_is_allocated() -> None:
    before = read_anonymous_rss()
    with mmap.mmap(-1, 32 << 20, flags=mmap.MAP_PRIVATE) as held:  # the allocator could reuse resident pages
        held.write(b"\x01" * len(held))
        assert read_anonymous_rss() - before > 16 << 20


def test_holes_that_ended_connections_leave_go_back_to_the_system() -> None:
    if not hasattr(ctypes.CDLL(None), "malloc_trim"):
        pytest.skip("this system's allocator cannot be asked to")
    buffers = [bytearray(b"\x01" * 100_000) for _ in range(400)]
    kept = buffers[::2]  # as large as what goes, so that they lie between
    del buffers
    held = read_anonymous_rss()
    release_memory()
    assert held - read_anonymous_rss() > 10 << 20
    assert len(kept) == 200


class _Connection:
    """As one ends: in a cycle, with its buffer."""

    def __init__(self) -> None:
        self.itself = self
        self.buffer = bytearray(96 << 10)


def test_connections_that_ended_are_collected_although_hardly_anything_is_allocated() -> None:
    gone = [weakref.ref(_Connection()) for _ in range(20)]
    release_memory()
    assert all(each() is None for each in gone)
