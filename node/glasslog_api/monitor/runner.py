"""Run a monitor: read the copies of a log in turn, queue the alerts, and report the log's health (MN9, MN11)."""

from __future__ import annotations

import math
import sqlite3
import time
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path

from glasslog.errors import ProtocolError
from glasslog.light.epoch_transitions import Head
from glasslog_api.monitor.allowlist_watch import AllowlistWatch, Reported
from glasslog_api.monitor.following import Follower, UnreliableLogError
from glasslog_api.monitor.log_index import LogIndex
from glasslog_api.monitor.matching import match_new
from glasslog_api.monitor.outbox import Alert, Outbox, open_outbox
from glasslog_api.monitor.ownership import Prepared
from glasslog_api.monitor.sinks import Delivery, Sink
from glasslog_api.monitor.watchlist import Watchlist
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_write, make_private_folder
from glasslog_host.files.locks import hold_lock
from glasslog_host.on_demand_node import is_own_current_store
from glasslog_reader.auditing.auditor import measure_software

OUTAGE_SECONDS = 60.0  # for which a running monitor's copy may be unreadable without an alert
_RETRY_SECONDS_MAX = 300.0
_LAST_TIME = datetime(9999, 1, 1, tzinfo=UTC).timestamp()  # that can be written as a date
_BATCH = 256  # alerts per transaction
_HALTED = "halted"
_REPORTED, _ALLOWLIST_HEALTH = "inventory", "allowlist health"
_STALE_SHARE = 0.5  # of an allowlist's max_age, which leaves the other half for a repair
_REPAIR = "check the permissions and the disk; if the state is damaged, give --state a new folder"
_STATE_ERRORS = ("LIGHT-01", "LIGHT-13")


@dataclass(frozen=True, slots=True)
class MonitorOptions:
    """The copies of the log to follow, and the age in seconds at which a copy's checkpoint is stale.

    With an ``allowlist``, the first copy is its log.
    """

    copies: Sequence[str]
    policy: Path
    state: Path
    watchlist: Watchlist
    max_age: float
    allowlist: AllowlistWatch | None = None


@dataclass(slots=True)
class _Copy:
    """A copy's last checkpoint or failure. The times are on the monotonic clock."""

    name: str
    head: Head | None = None
    failure: str = ""
    failing_since: float | None = None
    retry_at: float = 0.0

    def fail(self, error: OperatingError | ProtocolError, began: float) -> None:
        """Record the failure of an attempt that began at this time."""
        self.head, self.failure = None, f"{error.code} {error.fact}. Next: {error.next_step}"
        now = time.monotonic()  # a copy that hangs gets only a fifth of the time
        self.retry_at = now + min(4 * (now - began), _RETRY_SECONDS_MAX)


class Monitor:
    """A monitor with its state open. ``note`` gets the messages about its own progress, which are not alerts."""

    def __init__(
        self,
        options: MonitorOptions,
        index: LogIndex,
        outbox: Outbox,
        sinks: Mapping[str, Sink],
        note: Callable[[str], None],
    ) -> None:
        self._options, self._index, self._outbox, self._note = options, index, outbox, note
        self._deliveries = [Delivery(name, sink, outbox, note) for name, sink in sinks.items()]
        self._copies = [_Copy(name) for name in options.copies]
        self.follower = Follower(options.state / "trusted", options.policy, index)
        self._prepared: Prepared = {}
        self._reported = Reported.decode(outbox.condition(_REPORTED))
        self._inventory = _Copy("inventory")
        self.is_healthy = False
        for sink, count in outbox.count_queued().items():
            if sink not in sinks:
                note(f"warning: alerts wait for the {sink} of an earlier run, and are kept until it is given: {count}")

    @property
    def halted(self) -> str:
        """The reason why the log is no longer followed; empty if it is."""
        return self._outbox.condition(_HALTED)

    @property
    def delivered(self) -> int:
        """The number of deliveries in this run."""
        return sum(delivery.delivered for delivery in self._deliveries)

    @property
    def undelivered(self) -> int:
        """The number of deliveries that this run's sinks still lack."""
        queued = self._outbox.count_queued()
        return sum(queued.get(delivery.name, 0) for delivery in self._deliveries)

    def run_once(self) -> None:
        """Read every copy to its end, and then try to deliver every queued alert."""
        self._poll(0.0)
        for delivery in self._deliveries:
            delivery.is_last = True
            delivery.start()
        for delivery in self._deliveries:
            delivery.join()
        self._check_deliveries()

    def run(self, interval: float) -> None:
        """Poll and deliver, until the log has proved unreliable and all alerts are delivered."""
        for delivery in self._deliveries:
            delivery.start()
        try:
            while not self.halted or self.undelivered:
                was_healthy = self.is_healthy
                self._poll(OUTAGE_SECONDS)
                if self.is_healthy and not was_healthy:
                    self._note(f"Verified the log up to size {self.follower.size:,}. Watching for new entries.")
                time.sleep(interval)
                self._check_deliveries()
        finally:
            for delivery in self._deliveries:
                delivery.is_last = True
                delivery.wake.set()
                delivery.join(1.0)  # an interrupted delivery is repeated by the next run

    def _check_deliveries(self) -> None:
        for delivery in self._deliveries:
            if delivery.error is not None:
                raise delivery.error

    def _poll(self, grace: float) -> None:
        self.is_healthy = False
        if self.halted:
            return
        try:
            for copy in self._copies:
                if time.monotonic() >= copy.retry_at:
                    self._read(copy)
                if self.follower.is_current:  # the next copy may be slow
                    self._raise(match_new(self._index, self._options.watchlist, self.follower.size, self._prepared))
                    self._index.commit()  # after the alerts: a crash in between finds the same ones again
        except UnreliableLogError as error:
            text = f"{error.fact}. The log is no longer followed. Next: {error.next_step}"
            self._raise([Alert(error.kind, (error.fact,), text)], {_HALTED: text})
            return
        self.follower.check_policy([copy.failure.partition(" ")[0] for copy in self._copies])
        if self.follower.caution:
            text = f"The validators changed while the log was not followed, and {self.follower.caution}."
            self._raise([Alert("members", ("caution", self.follower.trusted.epochs[-1].number), text)])
            self.follower.caution = ""
        checked = [] if self._options.allowlist is None else [self._check_allowlist(self._options.allowlist, grace)]
        checked += [self._check_health(copy, grace) for copy in self._copies]
        self.is_healthy = all(checked)

    def _check_allowlist(self, watch: AllowlistWatch, grace: float) -> bool:
        """Raise alerts for the models whose verdicts changed, and return whether the verdicts can be followed."""
        watch.reload()
        copy, inventory = self._copies[0], self._inventory
        if copy.head is not None and self.follower.is_current and time.monotonic() >= inventory.retry_at:
            began = time.monotonic()
            try:
                self._compare_inventory(watch, copy.head, self.follower.unread[copy.name])
                inventory.failure = ""
            except (OperatingError, ProtocolError) as error:
                inventory.fail(error, began)
        problem = watch.problem or inventory.failure or self._reported.problem
        now = time.monotonic()
        if not problem:
            inventory.failing_since = None
        elif inventory.failing_since is None:
            inventory.failing_since = now
            self._note(f"warning: cannot follow {watch.path}: {problem}")
        health = "unreadable" if problem else ""
        is_due = inventory.failing_since is None or now - inventory.failing_since >= grace
        is_known = bool(problem) or copy.head is not None  # without the log, a recovery cannot be confirmed
        if is_due and is_known and self._outbox.condition(_ALLOWLIST_HEALTH) != health:
            text = f"{watch.path} cannot be followed: {problem}" if problem else f"{watch.path} is followed again."
            key, details = (str(watch.path), time.time_ns()), {"allowlist": str(watch.path)}
            self._raise([Alert(health or "recovered", key, text, details=details)], {_ALLOWLIST_HEALTH: health})
        return not problem

    def _compare_inventory(self, watch: AllowlistWatch, head: Head, unread: int) -> None:
        alerts, reported = watch.compare(self._reported, head, unread, str(self._index.get("software")))
        if reported is not self._reported:
            wanted = [alert for alert in alerts if alert.kind not in self._options.watchlist.ignored]
            self._queue(wanted, {_REPORTED: reported.encode()})  # in one transaction, so that a crash loses none
            self._reported = reported

    def _read(self, copy: _Copy) -> None:
        self.follower.accepts_stubs = all(other.failure for other in self._copies if other is not copy)
        while True:
            before, began = self.follower.size, time.monotonic()
            try:
                copy.head, copy.failure = self.follower.visit(copy.name), ""
            except (OperatingError, ProtocolError) as error:
                if isinstance(error, UnreliableLogError) or error.code in _STATE_ERRORS:
                    raise
                copy.fail(error, began)
                return
            if not before < self.follower.size < copy.head.checkpoint.size:
                return
            self._note(f"Read {self.follower.size:,} of {copy.head.checkpoint.size:,} leaves.")

    def _check_health(self, copy: _Copy, grace: float) -> bool:
        """Raise alerts if a copy has become unreadable or stale, or has recovered. Return whether it is healthy."""
        failure, now, trusted = copy.failure, time.monotonic(), self.follower.trusted.head
        largest = max((each.head.checkpoint.size for each in self._copies if each.head is not None), default=0)
        if copy.head is not None and trusted is not None and largest < trusted.checkpoint.size:
            sizes = f"{copy.head.checkpoint.size:,} leaves, but {trusted.checkpoint.size:,} were seen before"
            failure = f"LIGHT-05 it has only {sizes}. Next: try another node or mirror"
        if failure or copy.head is None:
            if copy.failing_since is None:
                copy.failing_since = now
                self._note(f"warning: cannot follow {copy.name}: {failure}")
            if now - copy.failing_since >= grace:
                self._set_health(copy, "unreadable", f"{copy.name} cannot be followed, and may have news: {failure}")
            return False
        copy.failing_since = None
        watch = self._options.allowlist if copy is self._copies[0] else None
        max_age = min(self._options.max_age, math.inf if watch is None else _STALE_SHARE * watch.max_age)
        # An idle single-operator log signs no checkpoints, and its own store is current all the same.
        if time.time() - copy.head.time > max_age and not is_own_current_store(copy.name):
            causes = "the log has halted, this copy withholds newer entries, or this machine's clock is wrong"
            text = f"The newest checkpoint of {copy.name} was signed at {_format_time(copy.head.time)}: {causes}."
            if watch is not None and (ends := copy.head.time + watch.max_age) < _LAST_TIME:
                text += f" Without a newer one, {watch.path} allows no model after {_format_time(ends)}."
            self._set_health(copy, "stale", text)
            return False
        self._set_health(copy, "", f"{copy.name} is followed again, and the log is verified up to size {largest:,}.")
        return True

    def _set_health(self, copy: _Copy, health: str, text: str) -> None:
        if self._outbox.condition(name := f"health of {copy.name}") != health:
            alert = Alert(health or "recovered", (copy.name, time.time_ns()), text, details={"copy": copy.name})
            self._raise([alert], {name: health})

    def _raise(self, alerts: Iterable[Alert], conditions: Mapping[str, str] | None = None) -> None:
        left = iter(alerts)
        while batch := list(islice(left, _BATCH)):
            self._queue(batch, conditions)

    def _queue(self, alerts: Sequence[Alert], conditions: Mapping[str, str] | None) -> None:
        trusted = self.follower.trusted
        origin = trusted.epochs[-1].policy.bft().origin
        self._outbox.add([alert.to_value(origin, trusted.genesis_hash) for alert in alerts], conditions)
        for delivery in self._deliveries:
            delivery.wake.set()


def _format_time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


@contextmanager
def open_monitor(options: MonitorOptions, sinks: Mapping[str, Sink], note: Callable[[str], None]) -> Generator[Monitor]:
    """Lock and open the state folder, creating it if needed.

    Raises:
        OperatingError: MONITOR-01, it is in use; MONITOR-02, it is newer, damaged or cannot be written; FILE-08.
    """
    folder = options.state
    make_private_folder(folder)
    with ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(folder / "lock", wait=False))
        except BlockingIOError:
            refuse("MONITOR-01", f"another monitor is using {folder}")
        except OSError as error:
            raise cannot_write(folder, error) from error
        try:
            outbox = stack.enter_context(open_outbox(folder / "alerts.sqlite", list(sinks)))
            database = sqlite3.connect(folder / "index.sqlite", isolation_level=None)
            stack.callback(database.close)
            database.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; BEGIN IMMEDIATE")
            yield Monitor(options, LogIndex(database, measure_software().digest), outbox, sinks, note)
        except sqlite3.DatabaseError as error:
            raise OperatingError("MONITOR-02", f"the state in {folder} cannot be used: {error}", _REPAIR) from error
        except ProtocolError as error:  # as such, it would end the command with the status of a fork
            if error.code not in _STATE_ERRORS:
                raise
            fact = f"the state in {folder} cannot be used: {error.fact} ({error.code})"
            raise OperatingError("MONITOR-02", fact, _REPAIR) from error
