"""What a node says about itself: structured log lines and metrics, defined here and nowhere else.

Log lines go to standard error: console form on a terminal, one JSON object a line elsewhere. Metrics are
pulled, never pushed. Neither ever carries a key, a token or a statement's content.
"""

from __future__ import annotations

import ctypes
import gc
import logging
import os
import re
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Literal, TextIO, cast

import structlog
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, ProcessCollector, generate_latest
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4
from prometheus_client.registry import Collector
from structlog.tracebacks import ExceptionDictTransformer

from glasslog_node.condition import NodeStatus, State

LogFormat = Literal["auto", "json", "console"]
METRICS_CONTENT_TYPE = CONTENT_TYPE_PLAIN_0_0_4
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3  # of mallopt(3)
_SECONDS = (0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.15, 0.2, 0.3, 0.5, 1.0, 2.0, 5.0, 15.0)


def configure_logging(level: str, form: LogFormat, *, stream: TextIO | None = None) -> None:
    """Send this process's log to ``stream`` (standard error), at ``level`` and above, and nothing elsewhere."""
    target = _StandardError() if stream is None else stream
    console = form == "console" or (form == "auto" and target.isatty())
    minimum = logging.getLevelNamesMapping()[level.upper()]
    # Tracebacks without local variables: those hold keys, tokens and what clients submit.
    renderers: list[structlog.typing.Processor] = (
        [structlog.dev.ConsoleRenderer(colors=target.isatty(), exception_formatter=structlog.dev.plain_traceback)]
        if console
        else [
            structlog.processors.ExceptionRenderer(ExceptionDictTransformer(show_locals=False)),
            structlog.processors.JSONRenderer(sort_keys=False),
        ]
    )
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True, key="time"),
            *renderers,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(minimum),
        logger_factory=structlog.PrintLoggerFactory(file=cast("TextIO", target)),
        cache_logger_on_first_use=False,
    )
    # Libraries log through the standard library: warnings and worse belong in the same stream.
    logging.basicConfig(level=max(minimum, logging.WARNING), handlers=[_StructlogHandler()], force=True)


def log_what_python_prints() -> None:
    """Send warnings, and errors that nobody awaits, into the log: Python would print them in a form of its own."""
    logging.captureWarnings(capture=True)
    sys.unraisablehook = lambda found: _log_unawaited(found.exc_value, found.err_msg or "an error nobody could raise")
    threading.excepthook = lambda found: _log_unawaited(found.exc_value, "a thread failed")


def _log_unawaited(error: BaseException | None, event: str) -> None:
    log: structlog.typing.FilteringBoundLogger = structlog.get_logger()
    log.error(event, exc_info=error)


class _StandardError:
    """Standard error, whose failure is not the node's: its terminal closes, its reader ends, its disk is full.

    Unbuffered, since Python would keep what it could not write and end with another status because of it.
    """

    def write(self, text: str) -> int:
        data = text.encode("utf-8", "backslashreplace")
        with suppress(OSError):
            while data:
                data = data[os.write(2, data) :]
        return len(text)

    def flush(self) -> None:
        """Nothing is kept back."""

    def isatty(self) -> bool:
        return os.isatty(2)


class _StructlogHandler(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        try:
            event = record.getMessage()
        except (TypeError, ValueError):  # a library's arguments do not fit its own text
            event = str(record.msg)
        logger: structlog.typing.FilteringBoundLogger = structlog.get_logger()
        logger.log(record.levelno, event, library=record.name, exc_info=record.exc_info)


class Metrics:
    """One process's counters, in a registry of their own, so that a test or a second node has its own too."""

    def __init__(self) -> None:
        self.registry = registry = CollectorRegistry()
        self.outbox = Gauge("glasslog_outbox_depth", "Effects waiting to be carried out", registry=registry)
        self.commit_seconds = Histogram(
            "glasslog_commit_seconds", "Duration of one synced commit", buckets=_SECONDS, registry=registry
        )
        self.publish_seconds = Histogram(
            "glasslog_publish_seconds",
            "From a block's close to the published checkpoint that covers it",
            buckets=_SECONDS,
            registry=registry,
        )
        self.accepted = Counter("glasslog_submitted_entries", "Entries acknowledged by 202", registry=registry)
        self.refused = Counter("glasslog_refused_requests", "Requests refused, by code", ["code"], registry=registry)
        self.blocks = Counter("glasslog_sealed_blocks", "Own blocks closed", registry=registry)
        self.misbehaved = Counter(
            "glasslog_peer_faults", "Peers' messages refused, by peer and code", ["peer", "code"], registry=registry
        )
        self.dropped = Counter(
            "glasslog_peer_dropped", "Peers' messages dropped, over their allowance", ["peer"], registry=registry
        )
        self.sent_bytes = Gauge("glasslog_sent_bytes", "Bytes sent to peers", registry=registry)
        self.received_bytes = Gauge("glasslog_received_bytes", "Bytes received from peers", registry=registry)
        rss = Gauge("glasslog_rss_anonymous_bytes", "Anonymous resident memory of this process", registry=registry)
        rss.set_function(read_anonymous_rss)
        ProcessCollector(registry=registry)  # as every exporter's: start time, CPU, open files

    def show(self, ask: Callable[[], NodeStatus]) -> None:
        """Let a node's state be asked for at each scrape."""
        self.registry.register(NodeGauges(ask))

    def text(self) -> bytes:
        """Return everything in Prometheus' text format."""
        return generate_latest(self.registry)


def read_anonymous_rss() -> float:
    """Return this process's anonymous resident memory in bytes.

    Mapped LMDB pages are the kernel's cache and would drown the figure (specs/storage.md). Where the kernel does
    not tell them apart, psutil's USS is the nearest figure.
    """
    try:
        status = Path("/proc/self/status").read_text(encoding="ascii", errors="replace")
    except OSError:
        status = ""
    if match := re.search(r"^RssAnon:\s+(\d+) kB$", status, re.MULTILINE):
        return float(match[1]) * 1024
    import psutil  # type: ignore[import-untyped]  # publishes no types

    return float(psutil.Process().memory_full_info().uss)


def exempt_startup() -> None:
    """Exempt what the start has loaded from garbage collection: it stays, and is most of what a collection looks at."""
    gc.collect()
    gc.freeze()


def reuse_buffers() -> None:
    """Let glibc keep freed buffers of a block's size until ``release_memory``: fresh pages cost a twentieth of all."""
    tune = getattr(ctypes.CDLL(None), "mallopt", None)
    if tune is not None:
        tune(_M_MMAP_THRESHOLD, 4 << 20)
        tune(_M_TRIM_THRESHOLD, 16 << 20)


def release_memory() -> None:
    """Collect what ended connections leave, and give the heap's free pages back to the system (glibc; nobody else can).

    A connection ends as a cycle of references around its buffers. Python looks for old cycles after thousands of new
    objects, of which a node that awaits more than it makes has few: in five minutes it never did, while dead
    connections held 10 MB. What is freed leaves holes, which are used again but never given back by themselves.
    """
    gc.collect()
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(0)


# Names and their meaning are the interface (specs/monitoring.md). A figure that is not known has no sample.
_PLAIN: tuple[tuple[str, str, Callable[[NodeStatus], float | None]], ...] = (
    ("ready", "1 if clients are served as well here as anywhere", lambda node: node.unready is None),
    ("finalized_height", "Highest finalized height held here", lambda node: node.height),
    ("finalized_size", "Leaves of the finalized log held here", lambda node: node.size),
    ("published_size", "Size of the published checkpoint", lambda node: node.published),
    ("view", "View this replica is in", lambda node: node.view),
    ("epoch", "Epoch this replica is in", lambda node: node.epoch),
    ("spool_entries", "Entries acknowledged and not yet final", lambda node: node.spooled),
    ("peers_connected", "Members connected now", lambda node: sum(peer.connected for peer in node.peers)),
    ("voting", "1 if this validator votes; other members have no such sample", lambda node: node.voting),
    ("recovering", "1 while lost state keeps this node from taking part", lambda node: node.state is State.RECOVERING),
    ("lag_heights", "Heights that others have and this node has not", lambda node: node.lag),
    (
        "finalized_timestamp_seconds",
        "Unix time of the highest finalized height; old in a log where nobody submits",
        lambda node: None if node.final_time_ms is None else node.final_time_ms / 1000,
    ),
    (
        "standstill_seconds",
        "For how long there has been work and no height became final; 0 at rest",
        lambda node: node.standstill_seconds,
    ),
    (
        "clock_offset_seconds",
        "How far this machine's clock is ahead of the validators' common one",
        lambda node: None if node.clock_ms is None else node.clock_ms / 1000,
    ),
    ("store_bytes", "Disk space that the store occupies", lambda node: node.store_bytes),
    ("disk_free_bytes", "Disk space left for the store", lambda node: node.disk_free_bytes),
    ("store_growth_bytes", "By how much the log grew the store in 24 hours", lambda node: node.store_growth_bytes),
    (
        "disk_full_timestamp_seconds",
        "Unix time at which the disk is full, if the log goes on growing as in the last 24 hours",
        lambda node: None if node.disk_full_ms is None else node.disk_full_ms / 1000,
    ),
    (
        "validators_spare",
        "How many more validators may fail before nothing becomes final; below 0 too many did",
        lambda node: node.validators_spare,
    ),
)


class NodeGauges(Collector):
    """What Prometheus hears of a node's state: asked for at each scrape, so that nothing is stale or a false 0."""

    def __init__(self, ask: Callable[[], NodeStatus]) -> None:
        self._ask = ask

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yield every gauge of the node's state."""
        node = self._ask()
        for name, meaning, read in _PLAIN:
            value = read(node)
            if value is not None:
                yield GaugeMetricFamily(f"glasslog_{name}", meaning, float(value))
        yield _labelled("build_info", "1, with the version that runs", ["version"], [((node.version or "",), 1)])
        states = [((state.value,), float(state is node.state)) for state in State]
        yield _labelled("state", "1 for what the node is doing, 0 for all else", ["state"], states)
        connected = [((peer.name,), float(peer.connected)) for peer in node.peers]
        yield _labelled("peer_connected", "1 for each member connected now, 0 for others", ["peer"], connected)
        known = [
            ((peer.name, peer.software or "", str(peer.link)), 1.0) for peer in node.peers if peer.link is not None
        ]
        meaning = "1 for each member met, with the software it names and the version of the link"
        yield _labelled("peer_info", meaning, ["peer", "software", "link"], known)
        offsets = [((peer.name,), peer.clock_ms / 1000) for peer in node.peers if peer.clock_ms is not None]
        meaning = "How far a validator's clock is ahead of the common one"
        yield _labelled("peer_clock_offset_seconds", meaning, ["peer"], offsets)
        proved = sorted({(each.accused, each.fault) for each in node.evidence})
        meaning = "1 for each fault that a member's own signatures prove"
        yield _labelled("evidence", meaning, ["accused", "fault"], [(fault, 1) for fault in proved])


def _labelled(
    name: str, meaning: str, labels: list[str], samples: Iterable[tuple[tuple[str, ...], float]]
) -> GaugeMetricFamily:
    family = GaugeMetricFamily(f"glasslog_{name}", meaning, labels=labels)
    for values, sample in samples:
        family.add_metric(values, sample)
    return family
