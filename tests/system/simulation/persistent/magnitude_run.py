"""Run a plan with magnitudes: a node returns after a long gap, and then authors flood the log and stop.

Beside the oracles of every run, this bounds the work of each step of the node that is behind, and the pause after the
flood. The network checks what each author adds in real time (L18).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from random import Random

from glasslog.consensus.effects import PeerMessage
from glasslog.consensus.messages import Message, Status
from glasslog.consensus.replica import Replica
from system.simulation.cluster import MakeReplica
from system.simulation.oracles.budgets import BURST_PERIODS
from system.simulation.oracles.violation import Violation
from system.simulation.persistent.bulk_authors import PERIOD, Flooder, PacedAuthor
from system.simulation.persistent.history import History
from system.simulation.persistent.network import RECONFIGURATION_MS_MAX, Submission
from system.simulation.persistent.plan import BULK_AUTHOR, Dating, Flood, Flooding, Plan, Replay, Replaying
from system.simulation.persistent.replays import list_replayed
from system.simulation.persistent.run import PUBLICATION_MS_MAX, Run
from system.simulation.persistent.work import WorkMeter

HOUR = 3_600_000
DATING_OFFSETS = (9_990, 9_990, -11_800, -11_800, HOUR)  # ms: the limits of O1 with a node's first timeout, and beyond
WRONG_OFFSETS = (HOUR, -HOUR, 20_000, -20_000, 0)
CLOCK_ERROR_MAX = 2_000  # of a clock that counts as right


class MagnitudeRun(Run):
    """One run. ``pause`` is how long an honest author waited after the flood, in ms."""

    def __init__(self, plan: Plan, make_replica: MakeReplica = Replica) -> None:
        super().__init__(plan, make_replica)
        self.pause = 0
        self.catch_up_work = 0
        self._random = Random(f"magnitude run {plan.validators} {plan.seed}")
        self._via = next(name for name in plan.honest if name not in (plan.absent, plan.slow))
        self._awaited_epoch = 0
        self._replays = [fault for fault in plan.faults if isinstance(fault, Replaying)]
        self._history: History | None = None
        if plan.gap is not None and plan.absent is not None:
            self._history = History(self.network, plan.absent, views=plan.gap.views, heights=plan.gap.heights)

    def _build_history(self) -> None:
        """Leave the log in a view whose leader will propose on an old parent, if there is one."""
        super()._build_history()
        leaders = {fault.member for fault in self._replays if fault.what is Replay.OLD_PARENT}
        for _ in self.network.validators:
            if leaders and self.network.leader("lab") not in leaders:
                self._await_publication(self.network.submit())

    def _bring_back(self, absent: str) -> None:
        for fault in self._replays:
            self.network.later(fault.delay, partial(self._replay, fault, absent))
        meter = self.network.meters[absent] = WorkMeter(absent)
        super()._bring_back(absent)
        del self.network.meters[absent]
        self.catch_up_work = meter.total

    def _replay(self, fault: Replaying, victim: str) -> None:
        assert self._history is not None
        member = next(member for member in self.members if member.name == fault.member)
        for message in list_replayed(fault, self._history, member.generator, victim):
            self.network.send(member.name, victim, message)

    def _run_rounds(self) -> None:
        if self.plan.flood is not None:
            self._run_flood(self.plan.flood)
        super()._run_rounds()

    # --- the flood --------------------------------------------------------------------------------

    def _run_flood(self, flood: Flood) -> None:
        plan = self.plan
        network = self.network
        end = network.now + flood.duration
        bulk = PacedAuthor(network, BULK_AUTHOR)
        authors: list[Flooder | PacedAuthor] = [bulk] if flood.has_honest_bulk else []
        for fault in plan.faults:
            if isinstance(fault, Flooding):
                authors.append(Flooder(network, fault))
            elif isinstance(fault, Dating):
                self._begin_dating(fault, end)
        for author in authors:
            network.every(PERIOD, author.act, until=end)
        network.wrong_clocks.update(flood.wrong_clocks)
        self._scatter(flood.restarts, flood.duration, self._restart)
        self._scatter(flood.reconfigurations, flood.duration, self._reconfigure)
        self._scatter(flood.clock_steps, flood.duration, partial(self._step_clock, flood))
        self.note("the flood begins")
        network.run(flood.duration)
        self._silence_faulty_members(flood)
        self._check_pause(len(authors), bulk.last)
        if not network.run(RECONFIGURATION_MS_MAX, lambda: network.epoch(self._via) >= self._awaited_epoch):
            raise Violation(f"RECONFIGURATION epoch {network.epoch(self._via)} does not end")
        self._await_honest_nodes()

    def _scatter(self, count: int, duration: int, action: Callable[[], None]) -> None:
        for _ in range(count):
            self.network.later(self._random.randrange(duration), action)

    def _restart(self) -> None:
        honest = self.plan.honest
        names = honest if self._random.random() < 0.25 else (self._random.choice(honest),)
        self.note(f"restarting: {', '.join(names)}")
        for name in names:
            self.network.stop(name)
        for name in names:
            self.network.start(name)

    def _reconfigure(self) -> None:
        """Approve the next epoch, unless one is approved. It may halve or restore the faulty members' quotas."""
        present = self.network.replicas[self._via].membership
        if present.epoch < self._awaited_epoch:
            return
        quota = self.plan.quota_bytes // self._random.choice((1, 1, 2))
        faulty = self.plan.faulty
        members = [replace(each, quota_bytes=quota) if each.name in faulty else each for each in present.members]
        self._awaited_epoch = self.network.offer_reconfiguration(members, self._via)
        self.note(f"epoch {self._awaited_epoch} is approved, with a quota of {quota} bytes for the faulty members")

    def _step_clock(self, flood: Flood) -> None:
        """Step any lab's or wrong validator's clock by up to an hour, or another honest clock by a little."""
        plan = self.plan
        name = self._random.choice([*plan.labs, *flood.wrong_clocks, self._random.choice(plan.honest)])
        if name in plan.labs or name in flood.wrong_clocks:
            offset = self._random.choice(WRONG_OFFSETS)
        else:
            offset = self._random.choice((-CLOCK_ERROR_MAX, CLOCK_ERROR_MAX))
        self.network.clock_offsets[name] = offset
        self.note(f"the clock of {name} is off by {offset} ms")

    def _begin_dating(self, fault: Dating, end: int) -> None:
        network = self.network
        name = fault.member
        passes = network.receive_filters[name]

        def choose_time() -> None:
            network.clock_offsets[name] = self._random.choice(DATING_OFFSETS)

        def hide_clocks(peer: str, message: Message) -> bool:
            """Keep the member's replica from correcting the chosen time by the clocks of its peers."""
            is_passed = passes(peer, message)
            if is_passed and isinstance(message, Status):
                network.step(name, PeerMessage(peer, replace(message, clock=network.clock_of(name).wall)))
                return False
            return is_passed

        network.receive_filters[name] = hide_clocks
        network.every(fault.period, choose_time, until=end)

    def _silence_faulty_members(self, flood: Flood) -> None:
        network = self.network
        network.muted.update(self.plan.faulty)
        for name in self.plan.faulty if flood.disconnects else ():
            for peer in network.peers(name):
                network.disconnect(name, peer)
        heights = ", ".join(f"{name} at {network.height(name)}" for name in self.plan.honest)
        self.note(f"the flood ends and the faulty members fall silent, with {heights}")

    # --- the oracle for the pause -----------------------------------------------------------------

    def _check_pause(self, bursts: int, last_bulk: Submission | None) -> None:
        """Require publication once the thinnest link has had the time to carry every flooding author's burst."""
        plan = self.plan
        network = self.network
        assert plan.bandwidth is not None
        thinnest = min(network.bandwidth(name, self._via) or plan.bandwidth for name in plan.honest)
        transfer = int(bursts * BURST_PERIODS * plan.quota_bytes / thinnest)
        limit = transfer + PUBLICATION_MS_MAX
        began = network.now
        self._congested_until = began + transfer  # the first block may be published before the bursts have arrived
        if plan.slow is not None:
            network.meters[plan.slow] = WorkMeter(plan.slow)
        is_published = False
        while not is_published:  # the author's node would put the entry into a block of the next epoch
            is_published = self._await_outcome(network.submit(), began, limit)
        network.meters.clear()
        self.pause = network.now - began
        self.slowest_publication = max(self.slowest_publication, self.pause)
        self.note(f"the log continues after {self.pause} ms, of {limit} that are allowed")
        if last_bulk is not None:
            self._await_outcome(last_bulk, began, limit)

    def _await_outcome(self, submission: Submission, began: int, limit: int) -> bool:
        """Return True once a block is published, or False once its epoch has ended without it."""
        network = self.network
        header = submission.block.header

        def has_outcome() -> bool:
            is_dropped = submission.final_at is None and network.epoch(header.author) != header.epoch
            return is_dropped or submission.published_at is not None

        if not network.run(max(began + limit - network.now, 0), has_outcome):
            raise Violation(f"PAUSE block {header.seq} of {header.author} is not published {limit} ms after the flood")
        return submission.published_at is not None
