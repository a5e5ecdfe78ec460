"""Diagnose a running node: compute its status, its readiness, and the cause and remedy of each problem.

Ready means that submissions can be finalized and reads are up to date. A node that has not heard from a quorum of
validators is not ready; an idle node is.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from math import ceil, inf
from pathlib import Path

import trio

from glasslog.codes import find_next_step
from glasslog.consensus.messages import Participation, VoteKind
from glasslog.consensus.replica import Replica
from glasslog.ledger.entry import Member
from glasslog.ledger.independence import name_jurisdiction
from glasslog_host.errors import StoreError
from glasslog_host.shell_commands import format_command
from glasslog_host.version import read_version
from glasslog_node.network.transport import PeerState
from glasslog_node.operations.connection_advice import suggest_for_missing
from glasslog_node.operations.lone_validator import explain_state_loss
from glasslog_node.operations.status import (
    Accusation,
    CatchUpStatus,
    Cause,
    NodeStatus,
    PeerStatus,
    RecoveryStatus,
    State,
)
from glasslog_node.operations.waiting_work import explain_changes, explain_loss, explain_queue, list_changes
from glasslog_node.repair.file_watch import FileWatch
from glasslog_node.repair.scrub_record import ScrubRecord
from glasslog_node.runtime import Runtime, now
from glasslog_node.withholding.erasure import Erasure
from glasslog_store.damage import UnreadableLogError
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.lmdb_environment import FULL_BYTES, LOW_BYTES, free_bytes, used_bytes
from glasslog_store.spool_rejections import RejectedTotal

DAY_MS = 86_400_000
STALLED_SECONDS = 3.0  # pending work without a finalized height for this long is reported
STANDSTILL_SECONDS = 60.0  # and after this long the node is not ready; longer than several view timeouts
DISK_STALL_SECONDS = 5.0  # a write or read that is blocked for this long makes the node not ready
_DISK_WAIT_SECONDS = 0.5  # a request waits this long for fresh disk readings, then uses the previous ones
LAGGING_HEIGHTS = 64
STUCK_SECONDS = 10.0  # a small lag is reported after this long without progress
_RATE_SAMPLES = 30  # one a second, from which the rate of a catch-up is estimated
TWIN_SECONDS = 600.0  # how long a rejected duplicate node stays in the status
FORGOTTEN_SECONDS = 86_400.0
NO_MEMBER = "none"  # the role of a future or former member
_STARTING_SECONDS = 5.0  # peers usually connect within a second
# Prefixes of the last error of a peer that is running with incompatible software or another genesis.
_INCOMPATIBLE = ("LINK-02", "LINK-03", "LINK-04", "LINK-05", "does not speak ")


def measure_growth(ledger: Ledger, store_bytes: int | None, now_ms: int) -> int | None:
    """Estimate the store's growth in bytes over the last 24 hours; None if the log is younger or its size unknown.

    Each new leaf is assumed to have the average size of all leaves, including archived ones.
    """
    height, day_ago = ledger.height, now_ms - DAY_MS
    first = ledger.finalized_height(1)
    if store_bytes is None or first is None or first.proposal.time > day_ago:
        return None
    before, after = 1, height + 1  # the last height older than a day is in [before, after)
    while after - before > 1:
        middle = (before + after) // 2
        found = ledger.finalized_height(middle)
        if found is not None and found.proposal.time <= day_ago:
            before = middle
        else:
            after = middle
    then = ledger.finalized_height(before)
    total_bytes = store_bytes + (0 if ledger.archived is None else ledger.archived.moved_bytes)
    return None if then is None else total_bytes * (ledger.size - then.proposal.size) // ledger.size


def forecast_full(free_bytes: int | None, growth: int | None, now_ms: int) -> int | None:
    """Return the Unix time in ms at which the disk will be full; None if unknown or the log is not growing."""
    return None if free_bytes is None or not growth else now_ms + free_bytes * DAY_MS // growth


def _unless_unreadable(read: Callable[[], int | None]) -> int | None:
    """Return a number from the log; None, which means unknown, while that part of the log is damaged."""
    try:
        return read()
    except UnreadableLogError:
        return None


@dataclass(frozen=True, slots=True)
class _DiskReadings:
    """The parts of a node's status that need disk access."""

    spooled: int
    oldest_waiting_ms: int | None
    rejected: RejectedTotal
    submissions_lost_ms: int | None
    store_bytes: int | None
    free_bytes: int | None
    growth_bytes: int | None
    lost_reason: str | None
    published_height: int | None  # the height at which the published checkpoint ends


class HealthMonitor:
    """A running node's health. ``watch`` must run to distinguish an idle log from a stalled one.

    ``status`` reads only memory, so it works while the disk hangs; ``refresh`` reads the disk in a thread.
    """

    def __init__(
        self,
        runtime: Runtime,
        scrubs: ScrubRecord | None = None,
        files: FileWatch | None = None,
        erasure: Erasure | None = None,
    ) -> None:
        self._erasure = erasure
        self._files = files
        self._runtime = runtime
        self._scrubs = scrubs
        self._version = read_version()
        self._began_at = trio.current_time()
        self._moved_at = inf  # while there is nothing to do
        self._samples = deque[tuple[float, int, int]](maxlen=_RATE_SAMPLES)  # time, height and lag, while behind
        self._disk_thread = trio.CapacityLimiter(1)
        self._read_started_at = inf
        self._readings = self._read_disk()

    async def refresh(self) -> None:
        """Update the disk readings, waiting only briefly. A hung disk holds at most one thread."""
        if self._read_seconds() < _DISK_WAIT_SECONDS:
            with trio.move_on_after(_DISK_WAIT_SECONDS):
                await trio.to_thread.run_sync(self._update_readings, abandon_on_cancel=True, limiter=self._disk_thread)

    def _update_readings(self) -> None:
        self._read_started_at = time.monotonic()
        try:
            self._readings = self._read_disk()
        except StoreError as error:
            if error.code == "STORE-03":
                self._runtime.store.damage.add(error)
            raise
        finally:
            self._read_started_at = inf

    def _read_seconds(self) -> float:
        return max(0.0, time.monotonic() - self._read_started_at)

    def _read_disk(self) -> _DiskReadings:
        store = self._runtime.store
        store_bytes, published = used_bytes(store.environment.path), store.published_size
        now_ms = time.time_ns() // 1_000_000
        return _DiskReadings(
            spooled=store.count_unfinal(),
            oldest_waiting_ms=store.oldest_waiting_ms(),
            rejected=store.rejected_total(),
            submissions_lost_ms=None if self._runtime.author is None else self._runtime.author.lost_before_ms(),
            store_bytes=store_bytes,
            free_bytes=free_bytes(store.environment.path),
            growth_bytes=_unless_unreadable(lambda: measure_growth(store, store_bytes, now_ms)),
            lost_reason=store.lost_reason,
            published_height=_unless_unreadable(lambda: store.height_of_index(published - 1)) if published else 0,
        )

    async def watch(self) -> None:
        """Track once a second whether the node makes progress while it has work."""
        while True:
            height = -1
            while self._replica.has_work() or self._lag():
                if height != self._replica.branches.state.height:
                    height, self._moved_at = self._replica.branches.state.height, trio.current_time()
                if lag := self._lag():
                    self._samples.append((trio.current_time(), height, lag))
                    self._runtime.publishing.postpone(trio.current_time())
                else:
                    self._samples.clear()
                await trio.sleep(1)
            self._moved_at = inf
            self._samples.clear()
            await self._runtime.acted.wait()

    @property
    def _replica(self) -> Replica:
        return self._runtime.replica

    @property
    def _validators(self) -> Sequence[Member]:
        return self._replica.membership.validators

    def status(self) -> NodeStatus:
        """Return the node's status from the replica's state and the latest disk readings."""
        replica, runtime, disk = self._replica, self._runtime, self._readings
        member = replica.membership.member(runtime.name)
        state, folder = replica.branches.state, runtime.store.environment.path
        causes = tuple(self._causes(folder))
        moment, links = now(), runtime.transport.peers()
        clocks = {self._validators[index].name: ms for index, ms in replica.clocks.offsets(moment).items()}
        is_busy = (
            replica.has_work() or disk.spooled > 0
        )  # the replica does not see spooled entries until they are in a block
        return NodeStatus(
            name=runtime.name,
            role=NO_MEMBER if member is None else member.role.name.lower(),
            jurisdiction="" if member is None else member.jurisdiction,
            network=replica.genesis.network,
            origin=replica.genesis.origin,
            state=next((cause.state for cause in causes if cause.state), State.FINALIZING if is_busy else State.IDLE),
            epoch=replica.membership.epoch,
            view=replica.view,
            height=state.height,
            size=state.size,
            root=state.root,
            published=replica.publication.published_size,
            spooled=disk.spooled,
            peers=tuple(
                self._peer(name, replica.membership.member(name), links.get(name), clocks.get(name))
                for name in sorted({member.name for member in replica.membership.members} | {*links})
                if name != runtime.name
            ),
            causes=causes,
            version=self._version,
            rules=replica.membership.version,
            voting=None if replica.index is None else replica.may_sign,
            final_time_ms=replica.branches.last_final.time if state.height else None,
            standstill_seconds=round(max(self._standstill(), self._queue_standstill(), self._unpublished_seconds()), 1),
            lag=self._lag(),
            evidence=tuple(Accusation(*accused) for accused in sorted(replica.accused)),
            store_bytes=disk.store_bytes,
            disk_free_bytes=disk.free_bytes,
            clock_ms=moment.wall - replica.clocks.common(moment) if replica.clocks.is_known(moment) else None,
            recovery=self._recovering(),
            store_growth_bytes=disk.growth_bytes,
            disk_full_ms=forecast_full(disk.free_bytes, disk.growth_bytes, moment.wall),
            validators_spare=self._count_appending() - len(self._list_not_cosigning()) - replica.membership.quorum,
            catch_up=self._catching_up(),
            independence=replica.membership.independence.to_value(),
            waiting_changes=list_changes(replica.change_pool),
            oldest_submission_seconds=round(self._oldest_seconds(), 1),
            budget_wait_seconds=0 if runtime.author is None else runtime.author.forecast_wait(),
            rejected=disk.rejected.count,
            rejected_ms=disk.rejected.latest_ms if disk.rejected.count else None,
            submissions_lost_ms=disk.submissions_lost_ms,
            scrub=None if self._scrubs is None else self._scrubs.summarize(),
        )

    def _unpublished_seconds(self) -> float:
        return self._runtime.publishing.measure_wait(trio.current_time())

    def _list_not_cosigning(self) -> list[Member]:
        """Return the validators that vote for new entries, but do not cosign them."""
        replica = self._replica
        appending = self._validators_with(Participation.VOTES)
        if replica.index is not None and replica.may_sign and not replica.transition.is_draining:
            appending.append(self._validators[replica.index])
        silent = self._runtime.publishing.list_silent(trio.current_time())
        return [member for member in appending if member.name in silent]

    def _oldest_seconds(self) -> float:
        """Return for how long the oldest submission has waited. Waiting for the byte budget is no fault."""
        accepted_ms = self._readings.oldest_waiting_ms
        if accepted_ms is None:
            return 0.0
        seconds = time.time() - accepted_ms / 1000
        if self._runtime.author is not None:
            seconds = min(seconds, trio.current_time() - self._runtime.author.throttled_until)
        return max(0.0, seconds)

    def _queue_standstill(self) -> float:
        """Return for how long a submission has waited without any height. A closed epoch's replica sees no work."""
        return min(self._oldest_seconds(), trio.current_time() - max(self._runtime.finalized_at, self._began_at))

    def _catching_up(self) -> CatchUpStatus | None:
        """Estimate the time left from how fast the lag has shrunk, which allows for a log that keeps growing."""
        if not (lag := self._lag()):
            return None
        goal = self._replica.branches.state.height + lag
        if len(self._samples) < 2:
            return CatchUpStatus(goal, None, None)
        seconds, fetched, grown = (
            last - first for first, last in zip(self._samples[0], self._samples[-1], strict=True)
        )
        return CatchUpStatus(goal, round(fetched / seconds, 1), ceil(lag * seconds / -grown) if grown < 0 else None)

    def _recovering(self) -> RecoveryStatus | None:
        recovery = self._replica.recovery
        if recovery is None:
            return None
        return RecoveryStatus(
            why=self._readings.lost_reason,
            needed=recovery.needed,
            answered=tuple(self._validators[index].name for index in sorted(recovery.replies)),
            goal=recovery.goal,
            seconds=round(trio.current_time() - self._began_at, 1),
            is_possible=len(self._lost()) <= self._replica.membership.faults or bool(self._list_joining()),
        )

    def _peer(self, name: str, member: Member | None, connection: PeerState | None, clock_ms: int | None) -> PeerStatus:
        status = self._replica.peers.statuses.get(name)
        return PeerStatus(
            name=name,
            role=NO_MEMBER if member is None else member.role.name.lower(),
            jurisdiction="" if member is None else member.jurisdiction,
            connected=connection is not None and connection.connected,
            height=None if status is None else status.height,
            round_trip_ms=None if connection is None else connection.round_trip_ms,
            last_error=None if connection is None else connection.last_error,
            standing=None if status is None else status.participation.name.lower(),
            clock_ms=clock_ms,
            link=None if connection is None else connection.link,
            software=None if connection is None else connection.software,
            rules=None if connection is None else connection.rules,
        )

    # --- problems, the most severe first --------------------------------------------------------------

    def _causes(self, folder: Path) -> Iterator[Cause]:
        halt, failure = self._replica.halted, self._runtime.store.failure
        if halt is not None:
            step = f"contact the other institutes, keep the store, and audit it: {format_command('audit', log=folder)}"
            yield Cause(halt.code, halt.fact, step, State.HALTED)
        if failure is not None:
            yield Cause(failure.code, failure.fact, failure.next_step, State.FAILED)
        if self._files is not None and (problem := self._files.problem) is not None:
            yield Cause(problem.code, problem.fact, problem.next_step, State.FAILED)
        yield from self._runtime.token.explain()
        twin = self._twin()
        yield from twin
        yield from self._disk(folder)
        if self._erasure is not None and (problem := self._erasure.problem) is not None:
            yield Cause(problem.code, problem.fact, problem.next_step, blocks=False)
        if not any(cause.blocks for cause in twin):  # otherwise the peers are not down, but connected to the duplicate
            yield from self._lone_loss(folder) or (*self._recovery(), *self._quorum())
            yield from self._lagging()
            yield from self._stalled()
            yield from self._unpublished()
        yield from self._unrepaired()
        yield from explain_changes(list_changes(self._replica.change_pool))
        yield from explain_queue(self._oldest_seconds(), self._readings.rejected, now().wall)
        yield from explain_loss(self._readings.submissions_lost_ms, now().wall)
        yield from self._forgotten()
        yield from self._clocks()
        yield from self._twins_of_others()

    def _disk(self, folder: Path) -> Iterator[Cause]:
        seconds, access = max((self._runtime.store.write_seconds, "write to"), (self._read_seconds(), "read from"))
        if seconds > DISK_STALL_SECONDS:
            fact = f"the disk is stalled: a {access} {folder} has been blocked for {seconds:.0f} s"
            yield Cause("DISK-02", fact, find_next_step("DISK-02"), State.FAILED)
        free = self._readings.free_bytes
        if free is None or free >= LOW_BYTES:
            return
        is_full = free < FULL_BYTES
        fact = f"only {free >> 20} MiB are free for {folder}"
        yield Cause("DISK-01", fact, "free disk space", State.FAILED if is_full else None, blocks=is_full)

    def _unrepaired(self) -> Iterator[Cause]:
        """Report damage that no copy has supplied. The node stays ready, because it logs and serves everything else."""
        facts = [] if self._scrubs is None else list(self._scrubs.state.unrepaired.values())
        if facts:
            more = f" (and {len(facts) - 1} more)" if len(facts) > 1 else ""
            yield Cause("DISK-03", f"{facts[0]}{more}", find_next_step("DISK-03"), blocks=False)

    def _unpublished(self) -> Iterator[Cause]:
        """Report finalized entries that stay unpublished although a quorum votes."""
        seconds = self._unpublished_seconds()
        if seconds <= STANDSTILL_SECONDS or self._count_voting() < self._replica.membership.quorum:
            return
        fact = f"finalized entries have not been published for {seconds:.0f} s"
        if silent := self._list_not_cosigning():
            fact += f"; cosignatures are missing from {_names(silent)}"
        yield Cause("QUORUM-07", fact, find_next_step("QUORUM-07"), State.WAITING)

    def _twin(self) -> list[Cause]:
        """Report another process with this node's keys. The node is unready only if f + 1 validators report it."""
        witnesses = [member for member in self._validators if member.name in self._replica.duplicate_reporters]
        if not witnesses:
            return []
        is_believed = len(witnesses) > self._replica.membership.faults
        fact = f"another process runs with this node's keys: {_names(witnesses)} are connected to it instead"
        step = "stop one of the two; if you run only one, your keys were copied: contact the other institutes"
        return [Cause("TWIN-01", fact, step, State.REFUSED if is_believed else None, blocks=is_believed)]

    def _forgotten(self) -> Iterator[Cause]:
        """Report a detected store rollback for a day, so that an operator sees it even after recovery."""
        found = self._runtime.forgotten
        if found is not None and trio.current_time() - found.at < FORGOTTEN_SECONDS:
            fact = f"this node's key voted in view {found.view}, but its store did not have that vote"
            yield Cause("TWIN-02", fact, find_next_step("TWIN-02"), blocks=False)

    def _twins_of_others(self) -> Iterator[Cause]:
        for name, peer in self._runtime.transport.peers().items():
            if peer.twin_refused_at is not None and time.time() - peer.twin_refused_at < TWIN_SECONDS:
                fact = f"two processes run with the keys of {name}; the newer one is rejected here"
                yield Cause("TWIN-01", fact, "tell that institute that its keys may have been copied", blocks=False)

    def _list_joining(self) -> list[str]:
        """Return a single operator's peers that are not members here, but may be in an epoch that its store lacks."""
        members = self._replica.membership
        peers = self._runtime.transport.peers() if members.independence.operator == self._runtime.name else ()
        return sorted(name for name in peers if members.member(name) is None)

    def _lone_loss(self, folder: Path) -> list[Cause]:
        """Report that the only validator lost its state: no recovery request can be answered."""
        if self._replica.recovery is None or self._replica.membership.independence.operator != self._runtime.name:
            return []
        error = explain_state_loss(folder, self._readings.lost_reason or "the cause is unknown")
        step = f"stop the node; {error.next_step}"
        if joining := self._list_joining():
            step = f"if the log has grown, wait until this node has fetched it from {', '.join(joining)}; else {step}"
        return [Cause(error.code, error.fact, step, State.RECOVERING)]

    def _recovery(self) -> Iterator[Cause]:
        replica, recovery = self._replica, self._replica.recovery
        if recovery is None:
            return
        if self._runtime.lacks_epoch_keys:
            fact = f"state was lost, and this node no longer has its keys of epoch {replica.membership.epoch}"
            step = "wait until it has fetched the next epoch; if there is none, put those keys back and restart"
            yield Cause("VOTE-11", fact, step, State.RECOVERING)
            return
        if recovery.goal is None:
            missing = recovery.needed - len(recovery.replies)
            fact = f"state was lost: recovery needs replies from {missing} more validators"
            missing_step = self._suggest_for_missing(absent) if (absent := self._validators_with(None)) else None
            yield Cause(
                "VOTE-11", fact, "wait" if missing_step is None else f"wait, or {missing_step}", State.RECOVERING
            )
            return
        until = f"not voting before view {recovery.goal} has passed"
        if replica.index is None:
            until = "not creating blocks until its earlier blocks have been fetched from peers"
        fact = f"restored at view {replica.branches.last_final.view}; {until}"
        yield Cause("VOTE-10", fact, "wait", State.RECOVERING)

    def _clocks(self) -> Iterator[Cause]:
        clocks, moment = self._replica.clocks, now()
        if error := clocks.own_error(moment):
            fact = f"this machine's clock is {_format_offset(error)} that of the validators"
            yield Cause("CLOCK-01", fact, "enable NTP: timedatectl set-ntp true", blocks=False)
        astray = [
            f"{self._validators[index].name} ({_format_offset(by)} it)"
            for index, by in sorted(clocks.skewed(moment).items())
        ]
        if astray:
            fact = f"some validators' clocks differ from the common time: {', '.join(astray)}"
            yield Cause("CLOCK-02", fact, "tell these institutes", blocks=False)

    def _validators_with(self, standing: Participation | None) -> list[Member]:
        """Return the other validators that report this participation state; for None, those not heard from."""
        reported = {name: status.participation for name, status in self._replica.peers.statuses.items()}
        return [
            validator
            for validator in self._validators
            if validator.name != self._runtime.name and reported.get(validator.name) is standing
        ]

    def _lost(self) -> list[Member]:
        """Return the validators that lost their consensus state, including this node if it is one of them."""
        replica, others = self._replica, self._validators_with(Participation.LOST)
        return (
            others if replica.recovery is None or replica.index is None else [*others, self._validators[replica.index]]
        )

    def _count_voting(self) -> int:
        others = len(self._validators_with(Participation.VOTES)) + len(self._validators_with(Participation.DRAINS))
        return others + self._replica.may_sign

    def _count_appending(self) -> int:
        """Count the validators that vote for new entries. A draining one votes only for empty heights (Y4)."""
        is_appending = self._replica.may_sign and not self._replica.transition.is_draining
        return len(self._validators_with(Participation.VOTES)) + is_appending

    def _quorum(self) -> Iterator[Cause]:
        """Report a missing quorum, naming the validators that are unreachable, recovering or halted."""
        replica = self._replica
        missing, lost, halted = self._validators_with(None), self._lost(), self._validators_with(Participation.CLOSED)
        if self._is_founding():
            yield from self._founders(missing)
            return
        if not replica.transition.appends and replica.halted is None:
            yield self._ending(len(halted) + (replica.transition.closing is not None))
            return
        live, need = self._count_voting(), replica.membership.quorum
        if live >= need:
            yield from self._drains()
            return
        state = State.WAITING if replica.branches.state.height else State.FOUNDING
        if len(lost) > replica.membership.faults and not self._runtime.lacks_epoch_keys:
            fact = f"{_names(lost)} lost their state, and {need} of {len(self._validators)} validators must vote"
            yield Cause("QUORUM-03", fact, find_next_step("QUORUM-03"), state)
            return
        incompatible = self._list_incompatibilities(missing)
        facts = [f"{live} of {need} validators needed are reachable"]
        facts += [f"missing: {_names(missing)}"] if missing else []
        facts += [f"recovering lost state: {_names(lost)}"] if lost else []
        facts += [f"halted, or closed the epoch: {_names(halted)}"] if halted else []
        step = self._suggest_for_missing(missing) if missing else "wait"
        if halted:
            step = "contact these institutes: their nodes have halted, or a reconfiguration is in progress"
        if incompatible:
            step = "run the same release with the same genesis on every node"
        elif trio.current_time() - self._began_at < _STARTING_SECONDS:
            step = "wait, this node has just started"
        yield Cause("QUORUM-01", "; ".join(facts + incompatible), step, state)

    def _is_founding(self) -> bool:
        """Return whether the founders ended epoch 1 at the genesis, and no quorum has begun epoch 2 yet (Y19)."""
        replica = self._replica
        if replica.halted is not None or replica.recovery is not None or replica.publication.published_size:
            return False
        if replica.transition.closing is not None or replica.transition.is_draining:
            return False
        place = replica.membership.epoch, replica.branches.state.height
        return place == (2, 1) or (place == (1, 0) and not replica.transition.is_open)

    def _founders(self, missing: Sequence[Member]) -> Iterator[Cause]:
        live, need = len(self._validators) - len(missing), self._replica.membership.quorum
        if live >= need:
            fact = "the validators have not signed the log's first checkpoint yet"
            step = "wait; if this lasts, ask every founder to run `glasslog node status`"
        else:
            facts = [f"{live} of {need} validators needed are reachable", f"missing: {_names(missing)}"]
            fact, step = "; ".join(facts + self._list_incompatibilities(missing)), self._suggest_for_missing(missing)
        yield Cause("QUORUM-01", fact, step, State.FOUNDING)

    def _suggest_for_missing(self, missing: Sequence[Member]) -> str:
        return suggest_for_missing(missing, self._runtime.transport.peers())

    def _list_draining(self) -> list[Member]:
        """Return the validators, this one included, that were asked to close this epoch and still vote in it."""
        replica = self._replica
        draining = {
            name
            for name, status in replica.peers.statuses.items()
            if status.participation is Participation.DRAINS and status.epoch == replica.membership.epoch
        } | ({self._runtime.name} if replica.transition.is_draining else set[str]())
        return [member for member in self._validators if member.name in draining]

    def _is_stopped_by_drains(self) -> bool:
        """Return whether a quorum votes, but not for new entries, because some of it is draining."""
        voting = self._count_voting()
        return voting >= self._replica.membership.quorum > voting - len(self._list_draining())

    def _drains(self) -> Iterator[Cause]:
        if not (draining := self._list_draining()):
            return
        fact = f"draining, because an operator asked to close the epoch: {_names(draining)}"
        undo = find_next_step("QUORUM-05")
        if not self._is_stopped_by_drains():
            yield Cause("QUORUM-05", f"{fact}; the others still finalize", undo, blocks=False)
            return
        left, need = self._count_voting() - len(draining), self._replica.membership.quorum
        fact = f"{fact}; only {left} of {need} validators needed still accept entries, so submissions are queued"
        yield Cause("QUORUM-04", fact, f"{find_next_step('QUORUM-04')}; {undo}", State.WAITING)

    def _ending(self, closed: int) -> Cause:
        fact = (
            f"the epoch is ending: {closed} of {len(self._validators)} validators have closed it, and submissions "
            "are queued"
        )
        if draining := self._list_draining():
            fact += f"; draining at their operators' request: {_names(draining)}"
        return Cause("QUORUM-04", fact, "continue the reconfiguration: glasslog network change status", State.WAITING)

    def _list_incompatibilities(self, missing: Sequence[Member]) -> list[str]:
        """Return the connection errors of missing validators that are running but incompatible."""
        links = self._runtime.transport.peers()
        errors = {member.name: links[member.name].last_error or "" for member in missing if member.name in links}
        return [
            error if name in error else f"{name} {error}"
            for name, error in errors.items()
            if error.startswith(_INCOMPATIBLE)
        ]

    def _lag(self) -> int | None:
        """Return by how many heights this node lags behind at least f + 1 validators, and so behind an honest one."""
        replica = self._replica
        statuses = replica.peers.statuses
        heights = sorted(statuses[member.name].height for member in self._validators if member.name in statuses)
        if len(heights) <= replica.membership.faults:
            return None
        return max(0, heights[-1 - replica.membership.faults] - replica.branches.state.height)

    def _count_unreadable(self) -> int:
        """Count the stored heights beyond this node's checkpoint, provided f + 1 validators published a larger one."""
        replica, own = self._replica, self._replica.publication.published_size
        statuses = replica.peers.statuses
        larger = sum(member.name in statuses and statuses[member.name].published > own for member in self._validators)
        covered = self._readings.published_height if own else 0
        if larger <= replica.membership.faults or covered is None:
            return 0
        return replica.branches.state.height - covered

    def _lagging(self) -> Iterator[Cause]:
        lag = self._lag() or 0
        if lag > LAGGING_HEIGHTS:
            fact = f"this node is {lag} heights behind"
            if (progress := self._catching_up()) is not None:
                fact += f": at height {progress.goal_height - lag} of {progress.goal_height}{_format_rate(progress)}"
            yield Cause("LAG-01", fact, "wait", State.CATCHING_UP)
        elif (unread := self._count_unreadable()) > LAGGING_HEIGHTS:
            fact = f"{unread} heights are stored, but no checkpoint covers them yet"
            yield Cause("LAG-01", fact, "wait", State.CATCHING_UP)
        elif lag and self._standstill() > STUCK_SECONDS:
            fact = f"this node is {lag} heights behind, and has received none for {self._standstill():.0f} s"
            yield Cause("LAG-02", fact, "restart this node, and report a bug if that helps", State.CATCHING_UP)

    def _standstill(self) -> float:
        """Return the seconds for which work has been pending without a height being finalized."""
        if not (self._replica.has_work() or self._lag()):
            return 0.0
        return max(0.0, trio.current_time() - self._moved_at)

    def _stalled(self) -> Iterator[Cause]:
        """Report a stall in finalization, naming the validators whose votes are missing."""
        replica, seconds = self._replica, self._standstill()
        if not replica.transition.appends or not replica.has_work() or seconds <= STALLED_SECONDS:
            return
        if self._is_stopped_by_drains():  # that is the cause, and it is reported
            return
        voted = {
            voter
            for round_ in replica.tally.rounds.values()
            if round_.view >= replica.view
            for kind in VoteKind
            for voter in round_.votes[kind]
        }
        silent = [member for index, member in enumerate(self._validators) if index not in voted]
        fact = (
            f"no height was finalized for {seconds:.0f} s; view {replica.view} is waiting for votes from "
            f"{_names(silent)}"
        )
        step = "ask these institutes to run `glasslog node status` on their nodes"
        if len(self._validators) == 1:
            step = f"check the clock, the disk and the log of {self._validators[0].name}"
        yield Cause("QUORUM-02", fact, step, State.WAITING, blocks=seconds > STANDSTILL_SECONDS)


def _format_rate(progress: CatchUpStatus) -> str:
    rate = "" if progress.heights_per_second is None else f", fetching {progress.heights_per_second:g} a second"
    if (left := progress.seconds_left) is None:
        return rate
    return f"{rate}, about {f'{left} s' if left < 120 else f'{round(left / 60)} min'} left"


def _format_offset(milliseconds: int) -> str:
    return f"{round(abs(milliseconds) / 1000)} s {'ahead of' if milliseconds > 0 else 'behind'}"


def _names(members: Sequence[Member]) -> str:
    return (
        ", ".join(f"{member.name} ({name_jurisdiction(member.jurisdiction)})" for member in members) or "no validator"
    )
