"""Structured logging, Prometheus metrics and memory tuning for a node.

Logs go to standard error, formatted for a console on a terminal and as JSON lines otherwise. Metrics are only pulled.
Neither ever contains a key, a token or an attestation's content.
"""

from __future__ import annotations

import ctypes
import gc
import logging
import os
import re
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Literal, TextIO, cast

import structlog
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, ProcessCollector, generate_latest
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4
from prometheus_client.registry import Collector
from structlog.tracebacks import ExceptionDictTransformer

from glasslog_node.operations.status import NodeStatus, State

LogFormat = Literal["auto", "json", "console"]
_OBJECTS_PER_COLLECTION = 50_000
METRICS_CONTENT_TYPE = CONTENT_TYPE_PLAIN_0_0_4
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3  # of mallopt(3)
_SECONDS = (0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.15, 0.2, 0.3, 0.5, 1.0, 2.0, 5.0, 15.0)


def configure_logging(level: str, form: LogFormat, *, stream: TextIO | None = None) -> None:
    """Send all logging at ``level`` and above to ``stream`` (default: standard error)."""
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


def capture_python_errors() -> None:
    """Route Python warnings and unhandled background exceptions into the structured log."""
    logging.captureWarnings(capture=True)
    sys.unraisablehook = lambda found: _log_unawaited(found.exc_value, found.err_msg or "unraisable exception")
    threading.excepthook = lambda found: _log_unawaited(found.exc_value, "a thread failed")


def _log_unawaited(error: BaseException | None, event: str) -> None:
    log: structlog.typing.FilteringBoundLogger = structlog.get_logger()
    log.error(event, exc_info=error)


class _StandardError:
    """A standard error stream that ignores write errors, so that a closed terminal or pipe cannot stop the node.

    It is unbuffered, because Python would keep unwritten output and change the exit status because of it.
    """

    def write(self, text: str) -> int:
        data = text.encode("utf-8", "backslashreplace")
        with suppress(OSError):
            while data:
                data = data[os.write(2, data) :]
        return len(text)

    def flush(self) -> None:
        """Do nothing, because the stream is unbuffered."""

    def isatty(self) -> bool:
        return os.isatty(2)


class _StructlogHandler(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        try:
            event = record.getMessage()
        except TypeError, ValueError:  # a library's arguments do not match its format string
            event = str(record.msg)
        logger: structlog.typing.FilteringBoundLogger = structlog.get_logger()
        logger.log(record.levelno, event, library=record.name, exc_info=record.exc_info)


class Metrics:
    """A node's Prometheus metrics, in a separate registry so that several nodes can share a process."""

    def __init__(self, read_export_times: Callable[[], Mapping[str, float]] = dict) -> None:
        self.registry = registry = CollectorRegistry()
        self.outbox = Gauge("glasslog_outbox_depth", "Consensus effects waiting to be executed", registry=registry)
        self.commit_seconds = Histogram(
            "glasslog_commit_seconds", "Duration of one synced commit", buckets=_SECONDS, registry=registry
        )
        self.publish_seconds = Histogram(
            "glasslog_publish_seconds",
            "Time from closing a block to publishing a checkpoint that covers it",
            buckets=_SECONDS,
            registry=registry,
        )
        self.accepted = Counter("glasslog_submitted_entries", "Entries accepted with HTTP 202", registry=registry)
        self.relayed = Counter(
            "glasslog_relayed_entries", "Publishers' envelopes and key sets accepted", ["kind"], registry=registry
        )
        self.refused = Counter(
            "glasslog_refused_requests", "HTTP requests rejected, by error code", ["code"], registry=registry
        )
        self.denied = Counter(
            "glasslog_denied_requests", "Requests that access control denied", ["token", "code"], registry=registry
        )
        self.audit_lost = Counter(
            "glasslog_audit_lost_records", "Audit records dropped because the buffer was full", registry=registry
        )
        self.tokens_loaded = Gauge("glasslog_tokens_loaded", "1 if every token file is valid", registry=registry)
        self.token_expiry = Gauge(
            "glasslog_token_expiry_timestamp_seconds",
            "Unix time at which a token expires",
            ["token"],
            registry=registry,
        )
        self.blocks = Counter("glasslog_sealed_blocks", "Blocks closed by this node", registry=registry)
        self.author_bytes = Counter(
            "glasslog_author_bytes", "Bytes of finalized blocks, by author", ["author"], registry=registry
        )
        self.misbehaved = Counter(
            "glasslog_peer_faults",
            "Peer messages rejected, by peer and error code",
            ["peer", "code"],
            registry=registry,
        )
        self.dropped = Counter(
            "glasslog_peer_dropped", "Peer messages dropped by the rate limit", ["peer"], registry=registry
        )
        self.failed_views = Counter(
            "glasslog_failed_views",
            "Views that were nullified although there was work, except shortened ones, by leader; only validators "
            "count them",
            ["leader"],
            registry=registry,
        )
        self.shortened_views = Counter(
            "glasslog_shortened_views",
            "Views that were nullified early because their leader had been slower than the others, by leader; only "
            "validators count them",
            ["leader"],
            registry=registry,
        )
        self.failed_requests = Counter(
            "glasslog_peer_failed_requests",
            "Times that a peer did not deliver requested data in time",
            ["peer"],
            registry=registry,
        )
        self.sent_bytes = Gauge("glasslog_sent_bytes", "Bytes sent to peers", registry=registry)
        self.received_bytes = Gauge("glasslog_received_bytes", "Bytes received from peers", registry=registry)
        rss = Gauge("glasslog_rss_anonymous_bytes", "Anonymous resident memory of this process", registry=registry)
        rss.set_function(read_anonymous_rss)
        registry.register(ExportGauge(read_export_times))
        ProcessCollector(registry=registry)  # the standard process metrics: start time, CPU, open files

    def add_authors(self, names: Iterable[str]) -> None:
        """Start each author's counter at 0, because Prometheus sees no increase in a series' first sample."""
        for name in names:
            self.author_bytes.labels(name)

    def show(self, get_status: Callable[[], NodeStatus]) -> None:
        """Register gauges that read the node's status on each scrape."""
        self.registry.register(NodeGauges(get_status))

    def text(self) -> bytes:
        """Return all metrics in the Prometheus text format."""
        return generate_latest(self.registry)


def read_anonymous_rss() -> float:
    """Return this process's anonymous resident memory in bytes.

    Mapped LMDB pages are page cache and would dominate the total (storage.md). If the kernel does not report them
    separately, psutil's USS is used instead.
    """
    try:
        status = Path("/proc/self/status").read_text(encoding="ascii", errors="replace")
    except OSError:
        status = ""
    if match := re.search(r"^RssAnon:\s+(\d+) kB$", status, re.MULTILINE):
        return float(match[1]) * 1024
    import psutil  # type: ignore[import-untyped]  # publishes no types

    return float(psutil.Process().memory_full_info().uss)


def freeze_startup_objects() -> None:
    """Exempt objects created at start-up from garbage collection; they are permanent and dominate its cost.

    Collections also become rarer, because most new objects are decoded statements, which form no cycles.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(_OBJECTS_PER_COLLECTION)


def reuse_buffers() -> None:
    """Make glibc keep freed block-sized buffers until ``release_memory``; fresh pages cost 5% of CPU time."""
    tune = getattr(ctypes.CDLL(None), "mallopt", None)
    if tune is not None:
        tune(_M_MMAP_THRESHOLD, 4 << 20)
        tune(_M_TRIM_THRESHOLD, 16 << 20)


def release_memory() -> None:
    """Collect garbage and, with glibc, return the heap's free pages to the system.

    A closed connection leaves a reference cycle around its buffers. Python collects old cycles only after many
    allocations, which a mostly idle node may not reach for minutes, and malloc never returns holes in the heap by
    itself.
    """
    gc.collect()
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(0)


# The names and meanings are a stable interface (specs/reference/metrics.md). An unknown value has no sample.
_PLAIN: tuple[tuple[str, str, Callable[[NodeStatus], float | None]], ...] = (
    ("ready", "1 if this node is ready to serve clients", lambda node: node.unready is None),
    ("finalized_height", "Highest finalized height on this node", lambda node: node.height),
    ("finalized_size", "Number of finalized leaves on this node", lambda node: node.size),
    ("published_size", "Size of the published checkpoint", lambda node: node.published),
    ("view", "Current consensus view", lambda node: node.view),
    ("epoch", "Current epoch", lambda node: node.epoch),
    ("spool_entries", "Entries acknowledged and not yet final", lambda node: node.spooled),
    (
        "oldest_submission_seconds",
        "Age of the oldest submission that is acknowledged and not yet final; 0 if there is none",
        lambda node: node.oldest_submission_seconds,
    ),
    ("rejected_entries", "Acknowledged entries that can no longer be logged", lambda node: node.rejected),
    (
        "rejected_timestamp_seconds",
        "Unix time at which an acknowledged entry was last rejected; absent if none is rejected now",
        lambda node: None if node.rejected_ms is None else node.rejected_ms / 1000,
    ),
    (
        "changes_waiting",
        "Approved reconfigurations that have neither taken effect nor expired",
        lambda node: len(node.waiting_changes),
    ),
    ("peers_connected", "Number of connected peers", lambda node: sum(peer.connected for peer in node.peers)),
    ("voting", "1 if this validator is voting; absent for other roles", lambda node: node.voting),
    ("recovering", "1 while this node is recovering lost state", lambda node: node.state is State.RECOVERING),
    ("lag_heights", "Number of finalized heights by which this node is behind", lambda node: node.lag),
    (
        "catch_up_remaining_seconds",
        "Estimated time until this node has caught up; absent unless it is behind and gaining",
        lambda node: None if node.catch_up is None else node.catch_up.seconds_left,
    ),
    (
        "finalized_timestamp_seconds",
        "Unix time of the highest finalized height; does not advance while the log is idle",
        lambda node: None if node.final_time_ms is None else node.final_time_ms / 1000,
    ),
    (
        "standstill_seconds",
        "Seconds with pending work but no finalized height, or with finalized entries but no checkpoint; 0 when idle",
        lambda node: node.standstill_seconds,
    ),
    (
        "clock_offset_seconds",
        "Offset of this machine's clock from the validators' common time",
        lambda node: None if node.clock_ms is None else node.clock_ms / 1000,
    ),
    ("store_bytes", "Disk space that the store occupies", lambda node: node.store_bytes),
    ("disk_free_bytes", "Disk space left for the store", lambda node: node.disk_free_bytes),
    ("store_growth_bytes", "Growth of the store in the last 24 hours", lambda node: node.store_growth_bytes),
    (
        "disk_full_timestamp_seconds",
        "Unix time at which the disk will be full at the growth rate of the last 24 hours",
        lambda node: None if node.disk_full_ms is None else node.disk_full_ms / 1000,
    ),
    (
        "validators_spare",
        "Number of further validator failures that the network tolerates; negative if quorum is lost",
        lambda node: node.validators_spare,
    ),
    (
        "scrub_timestamp_seconds",
        "Unix time at which the last scrub of the store ended; absent before the first",
        lambda node: None if node.scrub is None or node.scrub.ended_ms is None else node.scrub.ended_ms / 1000,
    ),
    (
        "scrub_due_timestamp_seconds",
        "Unix time at which the next scrub should begin, or the running one began",
        lambda node: None if node.scrub is None else node.scrub.due_ms / 1000,
    ),
    (
        "damage_found",
        "Number of times that this node has found damage on its disk; kept across restarts",
        lambda node: None if node.scrub is None else node.scrub.damage_found,
    ),
    (
        "damage_unrepaired",
        "Number of damaged places in the store that no peer or mirror has supplied yet",
        lambda node: None if node.scrub is None else node.scrub.unrepaired,
    ),
    (
        "store_rebuilds",
        "Number of times that this node has rebuilt its store; kept across restarts",
        lambda node: None if node.scrub is None else node.scrub.rebuilds,
    ),
)


class NodeGauges(Collector):
    """Gauges computed from the node's status on each scrape, so that none is stale or a false 0."""

    def __init__(self, get_status: Callable[[], NodeStatus]) -> None:
        self._get_status = get_status

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yield every gauge of the node's state."""
        node = self._get_status()
        for name, help_text, read in _PLAIN:
            value = read(node)
            if value is not None:
                yield GaugeMetricFamily(f"glasslog_{name}", help_text, float(value))
        yield _labelled(
            "build_info", "Always 1, labelled with the running version", ["version"], [((node.version or "",), 1)]
        )
        states = [((state.value,), float(state is node.state)) for state in State]
        yield _labelled("state", "1 for the node's current state, 0 for the others", ["state"], states)
        connected = [((peer.name,), float(peer.connected)) for peer in node.peers]
        yield _labelled("peer_connected", "1 if the peer is connected, otherwise 0", ["peer"], connected)
        heights = [((peer.name,), peer.height) for peer in node.peers if peer.height is not None]
        yield _labelled("peer_height", "Highest finalized height that a connected peer reports", ["peer"], heights)
        voting = [((peer.name,), float(peer.standing == "votes")) for peer in node.peers if peer.role == "validator"]
        help_text = "1 if another validator reports that it votes; 0 if it is not heard, draining, closed or recovering"
        yield _labelled("peer_voting", help_text, ["peer"], voting)
        known = [
            ((peer.name, peer.software or "", str(peer.link)), 1.0) for peer in node.peers if peer.link is not None
        ]
        help_text = "Always 1, labelled with each known peer's software and link version"
        yield _labelled("peer_info", help_text, ["peer", "software", "link"], known)
        offsets = [((peer.name,), peer.clock_ms / 1000) for peer in node.peers if peer.clock_ms is not None]
        help_text = "Offset of a validator's clock from the validators' common time"
        yield _labelled("peer_clock_offset_seconds", help_text, ["peer"], offsets)
        proved = sorted({(accusation.accused, accusation.fault) for accusation in node.evidence})
        help_text = "1 for each proven misbehaviour of a member"
        yield _labelled("evidence", help_text, ["accused", "fault"], [(fault, 1) for fault in proved])


class ExportGauge(Collector):
    """The times of the last exports, which other processes record beside the store."""

    def __init__(self, read_times: Callable[[], Mapping[str, float]]) -> None:
        self._read_times = read_times

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yield the gauge, with one sample for each mirror."""
        help_text = "Unix time of the last successful export of this node's store, for each mirror that is kept current"
        samples = [((mirror,), seconds) for mirror, seconds in self._read_times().items()]
        yield _labelled("export_timestamp_seconds", help_text, ["mirror"], samples)


def _labelled(
    name: str, help_text: str, labels: list[str], samples: Iterable[tuple[tuple[str, ...], float]]
) -> GaugeMetricFamily:
    family = GaugeMetricFamily(f"glasslog_{name}", help_text, labels=labels)
    for values, sample in samples:
        family.add_metric(values, sample)
    return family
