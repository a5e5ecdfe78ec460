"""Run one plan, and judge it by what a user would see: publication, catching up, and the size of a node.

The honest authors wait for every honest node after each round. Continuous load would hide a stuck request, because a
node that falls further behind starts to fetch in another way.
"""

from __future__ import annotations

import traceback
from collections import Counter
from dataclasses import replace
from functools import partial
from pathlib import Path
from random import Random

from glasslog.consensus.messages import Certificate, Message, Vote, VoteKind
from glasslog.consensus.replica import Replica
from system.simulation.cluster import MakeReplica
from system.simulation.node import Disk
from system.simulation.oracles.violation import Violation
from system.simulation.persistent.faulty_member import FaultyMember
from system.simulation.persistent.footprint import Footprint
from system.simulation.persistent.generator import RESPONSES
from system.simulation.persistent.network import NODE_TIMING, SimulatedNetwork, Submission
from system.simulation.persistent.plan import SLOW_FACTOR, Plan

PUBLICATION_MS_MAX = 20_000  # four consecutive views can time out in 15.5 s
CATCH_UP_FACTOR = 10
CATCH_UP_BASE_MS_MIN = NODE_TIMING.status  # even among honest peers, a node may learn this late that it is behind
CATCH_UP_BASE_MS_MAX = 60_000
# A bounded table grows too until it is full. So a run continues while anything grows, and fails after the last period.
GROWTH_PERIODS = (3_000, 6_000, 12_000, 24_000, 48_000, 96_000, 192_000, 384_000)
GROWTH_BYTES_PER_SECOND_MAX = 512
REPEATED_REQUESTS_MAX = 60  # in a second; more means that no timer separates a useless response from the next request
VOTE_LOSS_MS = 500


class Run:
    """One run of a plan. ``account`` lists what happened."""

    def __init__(self, plan: Plan, make_replica: MakeReplica = Replica) -> None:
        self.plan = plan
        self.account: list[str] = []
        self.slowest_publication = 0
        self._make_replica = make_replica
        self._congested_until = 0  # no deadline starts before this time
        self.network = self._make_network()
        self.members = [FaultyMember(self.network, plan, name) for name in plan.faulty]
        self._footprint = Footprint(self.network)
        self._requests: Counter[tuple[int, str, str, Message]] = Counter()
        self.network.send_filters.update({name: partial(self._count_request, name) for name in plan.honest})

    def _make_network(self) -> SimulatedNetwork:
        plan = self.plan
        network = SimulatedNetwork(
            plan.validators,
            labs=plan.labs,
            observers=plan.observers,
            faulty=plan.faulty,
            down=plan.names,
            timing=replace(NODE_TIMING, far_behind=plan.far_behind),
            make_replica=self._make_replica,
            rules=plan.rules,
            quota_bytes=plan.quota_bytes,
        )
        random, honest = Random(f"links {plan.seed}"), plan.honest
        delays = {(one, other): random.randint(plan.delay // 2, plan.delay) for one in honest for other in honest}

        def slowness(*ends: str) -> int:
            return SLOW_FACTOR if plan.slow in ends else 1

        network.delay = lambda *ends: delays.get(ends, plan.faulty_delay) * slowness(*ends)
        network.bandwidth = lambda *ends: None if plan.bandwidth is None else plan.bandwidth / slowness(*ends)
        return network

    def note(self, text: str) -> None:
        self.account.append(f"{self.network.now / 1_000:8.3f} s  {text}")

    def find_violation(self) -> str | None:
        """Run to the end, and return what was violated. An exception is a violation too."""
        try:
            self._run()
        except Violation as violation:
            return str(violation)
        except Exception as error:  # noqa: BLE001 - a campaign reports the seed, and the account has the traceback
            self.note(traceback.format_exc())
            frame = traceback.extract_tb(error.__traceback__)[-1]
            return f"CRASH {type(error).__name__} {error} in {Path(frame.filename).name}:{frame.lineno}"
        return None

    def _run(self) -> None:
        plan, network = self.plan, self.network
        for name in plan.names:
            if name != plan.absent:
                network.start(name)
        network.run(300)
        if plan.faults_begin_early:
            self._begin_faults()
        self._build_history()
        if not plan.faults_begin_early:
            self._begin_faults()
        if plan.absent is not None:
            self._bring_back(plan.absent)
        self._run_rounds()

    def _bring_back(self, absent: str) -> None:
        self.note(f"{absent} starts, {self.network.height('lab')} heights behind")
        self.network.start(absent)
        self._await_honest_nodes()

    def _run_rounds(self) -> None:
        for _ in range(self.plan.rounds - 1):
            self._run_round()
        self._check_growth()
        self._run_round()  # the faults have now lasted for a while

    def _begin_faults(self) -> None:
        self.note("the faults begin")
        for member in self.members:
            member.begin()

    def _build_history(self) -> None:
        """Add the heights and epochs that the absent node misses."""
        plan, network = self.plan, self.network
        for number in range(plan.missed_blocks):
            if plan.lost_votes is not None and number == plan.missed_blocks - 2:
                self._lose_votes(plan.lost_votes)
            self._await_publication(network.submit())
        via = next(name for name in plan.honest if name != plan.absent)
        for _ in range(plan.missed_epochs):
            self._await_honest_nodes()
            if not network.reconfigure(plan.removed, via):
                raise Violation(f"RECONFIGURATION epoch {network.epoch(via)} does not end")
            self.note(f"epoch {network.epoch(via)} begins; removed members: {', '.join(plan.removed) or 'none'}")
            self._await_honest_nodes()
            self._await_publication(network.submit())

    def _lose_votes(self, kind: VoteKind) -> None:
        """Leave a skipped proposal, or heights without their own certificate, in the log's history."""
        network = self.network
        view, end = network.replicas["lab"].view, network.now + VOTE_LOSS_MS
        self.note(f"the honest nodes miss {kind.name.lower()} votes, beginning in view {view}")

        def passes(peer: str, message: Message) -> bool:
            if not isinstance(message, Vote | Certificate) or message.kind is not kind:
                return True
            if kind is VoteKind.FINALIZE:
                return network.now >= end
            return message.view != view or network.now >= end + 2 * NODE_TIMING.timeout

        network.receive_filters.update(dict.fromkeys(self.plan.honest, passes))

    def _run_round(self) -> None:
        plan, network = self.plan, self.network
        for member in self.members:
            member.author_blocks()
        network.run(plan.pause)
        submissions = list[Submission]()
        for _ in range(plan.burst):
            submissions += [network.submit(author) for author in plan.authors]
            network.run(NODE_TIMING.pace)
        for submission in submissions:
            self._await_publication(submission)
        self._await_honest_nodes()
        for name in plan.honest:
            self._footprint.check_blocks(name)

    # --- the oracles ------------------------------------------------------------------------------

    def _count_request(self, sender: str, peer: str, message: Message) -> bool:
        """End a run in which requests and responses trigger each other, which would take minutes to simulate."""
        if type(message) in RESPONSES:
            key = self.network.now // 1_000, sender, peer, message
            self._requests[key] += 1
            if self._requests[key] > REPEATED_REQUESTS_MAX:
                what = f"the same {type(message).__name__} over {REPEATED_REQUESTS_MAX} times"
                raise Violation(f"TRAFFIC {sender} sends {peer} {what} in a second")
        return True

    def _await_publication(self, submission: Submission) -> None:
        block = f"block {submission.block.header.seq} of {submission.block.header.author}"
        limit = PUBLICATION_MS_MAX + max(self._congested_until - submission.submitted_at, 0)
        self.network.await_publication(submission, limit)
        if submission.published_at is None:
            state = "not final" if submission.final_at is None else "final but not published"
            raise Violation(f"PUBLICATION {block} is {state} after {limit} ms")
        waited = submission.published_at - submission.submitted_at
        self.slowest_publication = max(self.slowest_publication, waited)
        self.note(f"{block} is published after {waited} ms")

    def _await_honest_nodes(self) -> None:
        """Wait until every running honest node has the height and the checkpoint that any of them has now."""
        network, began = self.network, self.network.now
        disks = {name: network.disks[name].copy() for name in self.plan.honest if name in network.replicas}
        height, size = max(map(network.height, disks)), max(map(network.published_size, disks))

        def behind(nodes: SimulatedNetwork) -> list[str]:
            return [name for name in disks if nodes.height(name) < height or nodes.published_size(name) < size]

        congestion = max(self._congested_until - began, 0)
        if not network.run(congestion + CATCH_UP_FACTOR * CATCH_UP_BASE_MS_MIN, lambda: not behind(network)):
            control = self._start_control(disks, began)  # only now, because few seeds need it
            if not control.run(CATCH_UP_BASE_MS_MAX, lambda: not behind(control)):
                raise Violation(f"CATCH-UP {behind(control)[0]} stays behind even among honest peers")
            needed = control.now - began
            if not network.run(max(began + CATCH_UP_FACTOR * needed - network.now, 0), lambda: not behind(network)):
                name = behind(network)[0]
                raise Violation(
                    f"CATCH-UP {name} has height {network.height(name)} of {height} and checkpoint "
                    f"{network.published_size(name)} of {size} after {network.now - began} ms; "
                    f"among honest peers it needs {needed} ms"
                )
        self.note(f"the honest nodes have height {height} after {network.now - began} ms")

    def _start_control(self, disks: dict[str, Disk], now: int) -> SimulatedNetwork:
        """Start only the honest nodes, from these disks and with the same links."""
        control = self._make_network()
        control.now, control.blocks = now, self.network.blocks
        control.disks.update(disks)
        for name in disks:
            control.start(name)
        return control

    def _check_growth(self) -> None:
        peaks = self._footprint.measure()
        for period in GROWTH_PERIODS:
            self.network.run(period)
            sizes = self._footprint.measure()
            growth, resource, owner = max((size - peaks[key], *key) for key, size in sizes.items())
            if not self.plan.follows_growth or growth <= GROWTH_BYTES_PER_SECOND_MAX * period // 1_000:
                return
            self.note(f"the {resource.lower()} of {owner} grew by {growth >> 10} KiB in {period} ms")
            peaks = {key: max(size, peaks[key]) for key, size in sizes.items()}
        largest = self._footprint.largest_part(resource, owner)
        raise Violation(f"{resource} of {owner} still grows after {sum(GROWTH_PERIODS)} ms, most is in {largest}")
