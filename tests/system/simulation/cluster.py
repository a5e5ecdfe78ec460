"""A whole network in one thread: a seeded heap of events over real replicas (consensus.md, "The step function").

First the safety phase: everything that may go wrong does, and the oracle judges after every event. At ``heal_at``
the faults end, except for f faulty validators, and the liveness phase asks for finality within bounded time.
"""

from __future__ import annotations

import heapq
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from hashlib import sha256
from random import Random

from glasslog.consensus.config import ReplicaConfig
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.effects import (
    Audience,
    Broadcast,
    Cosign,
    CosignatureMade,
    Effect,
    Event,
    EvidenceFound,
    Now,
    PeerDown,
    PeerMessage,
    PeerUp,
    Persist,
    Record,
    RollbackDetected,
    SavedCertificate,
    Send,
    Serve,
    Tick,
)
from glasslog.consensus.equivocation_evidence import Fault, decode_evidence
from glasslog.consensus.messages import BlockRequest, ChainRequest, Cosignature, Message, RunRequest
from glasslog.consensus.replica import Replica
from glasslog.ledger import budget
from glasslog.ledger.block_body import Block
from system.simulation.authors import Desk, Forker, Lab
from system.simulation.byzantine.behaviour import Byzantine
from system.simulation.byzantine.registry import make_byzantine
from system.simulation.invariants import Oracle, Violation
from system.simulation.links import Links
from system.simulation.node import Node, fresh_disk, member_of
from system.simulation.rest import Rest
from system.simulation.suite import CheapNotes, make_network, signer
from system.simulation.swarm import Swarm
from system.simulation.transcript import Transcript
from system.simulation.weather import Weather

WALL_AT_START = 100 * 86_400_000  # ms: clocks may be slow by many days
JUDGE_EVERY = 250
VIEWS_TO_FINALITY = 20
PUBLICATION_GAP_MAX = 4_000
LINES_GAP_MAX = 2_000

MakeReplica = Callable[[ReplicaConfig, DurableState], Replica]


class Cluster:
    """One run of one seed. ``run`` returns normally or raises ``Violation``."""

    def __init__(self, swarm: Swarm, make_replica: MakeReplica = Replica, transcript: Transcript | None = None) -> None:
        self.swarm = swarm
        self.random = Random(f"cluster {swarm.stream}")
        self.transcript = transcript
        authors = ("forker", "lab") if swarm.forker else ("lab",)
        newcomers = tuple(f"n{number}" for number in range(swarm.newcomers))
        self.network = make_network(swarm.validators, authors, newcomers + ("watch",) * swarm.observer)
        if not swarm.online:
            self.network = self.network.under_rules(swarm.rules)
        if swarm.spent:
            spent = tuple([(name, WALL_AT_START + budget.BURST_MS) for name in self.network.names])
            self.network = replace(self.network, paid_until=spent)
        self.notes = CheapNotes(self.network.validators)
        self.now = 0
        self.events = 0
        self.faults: Counter[str] = Counter()
        self.deeds: Counter[str] = Counter()  # of faulty validators
        self.evidence: Counter[str] = Counter()  # in the ledger at the end, by what it convicts of
        self.reached = set[str]()  # situations that occurred in this run
        self.blocks: dict[bytes, Block] = {}
        faulty = self.network.validators[swarm.validators - len(swarm.behaviours) :]
        self.honest = [name for name in self.network.names if name not in faulty and name != "forker"]
        self.oracle = Oracle(swarm, self.network, set(self.honest), self.blocks)
        self.nodes = {name: self._make_node(name, make_replica) for name in self.network.names if name != "forker"}
        self.nodes |= {
            name + "'": self._make_node(name + "'", make_replica)
            for name, behaviour in zip(faulty, swarm.behaviours, strict=True)
            if behaviour == "twins"
        }
        self.byzantine: dict[str, Byzantine] = {
            seat: make_byzantine(dict(zip(faulty, swarm.behaviours, strict=True))[node.member], self, node)
            for seat, node in self.nodes.items()
            if node.member in faulty
        }
        for seat, node in self.nodes.items():
            node.detects_rollback = (
                swarm.wary and seat not in self.byzantine
            )  # a twin would give way to the other (A20)
        self.labs = [Lab(self, "lab")]
        if swarm.authoring_validator and not swarm.lost:
            self.labs.append(Lab(self, self.network.validators[0]))
        self.forker = Forker(self, swarm.forker) if swarm.forker else None
        self._entered: set[tuple[str, Fault]] = set()
        self.queue: list[tuple[int, int, Callable[[], None]]] = []
        self._count = 0
        self._has_twins = "twins" in swarm.behaviours
        self.links = Links(self)
        self.weather = Weather(self)
        self.rest = Rest(self)
        self.healed_after: int | None = None  # ms until all was final and published for the first time
        self.views_used = 0  # until then
        self._awaited_from = self._awaited_until = self._from_view = self._from_height = self._healed_view = 0
        self._unpublished: deque[tuple[int, int]] = deque()  # (when it was final, size), oldest first
        self._healed_size = 0
        self._level_at: dict[int, int] = {}  # when all had published a size, and some note lacked lines
        self.is_done = False

    def _make_node(self, name: str, make_replica: MakeReplica) -> Node:
        pen = self.oracle.dates.pen(signer(member_of(name), "vote"), lambda: WALL_AT_START + self.now)
        choices = self.swarm.without_haves
        without_haves = choices[self.network.names.index(member_of(name)) % len(choices)]
        timing = replace(self.swarm.timing, far_behind=self.swarm.far_behind, without_haves=without_haves)
        return Node(name, self.network, self.notes, timing, fresh_disk(self.network), make_replica, pen)

    # --- time -------------------------------------------------------------------------------------

    @property
    def is_chaos(self) -> bool:
        return self.now < self.swarm.heal_at

    @property
    def wall(self) -> int:
        """The true time."""
        return WALL_AT_START + self.now

    def later(self, delay: float, action: Callable[[], None]) -> None:
        self._count += 1
        heapq.heappush(self.queue, (self.now + int(delay), self._count, action))

    def run(self) -> None:
        """Run the seed to its end."""
        for name in self.nodes:
            self.boot(name)
        for lab in self.labs:
            lab.start()
        if self.forker is not None:
            self.forker.start()
        for behaviour in self.byzantine.values():
            behaviour.start()
        self.later(self.swarm.heal_at, self._heal)
        self.weather.start()
        while not self.is_done:
            self.take_next()
        self.evidence.update(self.oracle.judge_end())

    def take_next(self) -> None:
        """Go on to the next thing that happens."""
        self.now, _, action = heapq.heappop(self.queue)
        action()

    # --- stepping ---------------------------------------------------------------------------------

    def step(self, name: str, *events: Event) -> None:
        """Give one node events in one step, and carry out what it answers."""
        node = self.nodes[name]
        if node.backlog is not None:
            node.backlog.append(partial(self.step, name, *events))
            return
        for event in events:
            self._note(node, event)
        self._take(node, node.replica.step_all(self._clock(node), events))

    def _note(self, node: Node, event: Event) -> None:
        name = node.name
        self.events += 1
        if self.transcript is not None:
            self.transcript.event(self.now, name, event)
        if isinstance(event, PeerMessage):
            if name in self.byzantine:
                self.byzantine[name].received(event.message)
        elif isinstance(event, PeerUp):
            node.peers.add(event.peer)
        elif isinstance(event, PeerDown):
            node.peers.discard(event.peer)

    def _clock(self, node: Node) -> Now:
        return Now((self.now - node.booted_at) * node.rate // 1_000, WALL_AT_START + self.now + node.skew)

    def _take(self, node: Node, effects: Sequence[Effect]) -> None:
        node.outbox.extend(effects)
        self._flush(node)
        if not node.alive or node.replica.deadline is None:
            return
        at = node.booted_at - (-node.replica.deadline * 1_000 // node.rate)
        if node.tick_at is None or at < node.tick_at:
            node.tick_at = at
            self.later(max(at - self.now, 0), partial(self._tick, node, node.life, at))

    def _tick(self, node: Node, life: int, at: int) -> None:
        if node.alive and node.life == life and node.tick_at == at:
            node.tick_at = None
            deadline = node.replica.deadline
            if deadline is not None and node.booted_at - (-deadline * 1_000 // node.rate) > self.now:
                self._take(node, ())
            elif deadline is not None:
                self.step(node.name, Tick())

    # --- the outbox: one FIFO, records durable before anything that follows them (A8) ---------------

    def _flush(self, node: Node) -> None:
        if node.in_sync is not None:
            return
        outbox = node.outbox
        while outbox and node.alive:
            if not isinstance(outbox[0], Persist):
                self._carry_out(node, outbox.popleft())
                continue
            batch = list(outbox)
            outbox.clear()
            if time := self.weather.draw_sync(node):
                node.in_sync = batch
                self.later(time, partial(self._synced, node, node.life))
                return
            self._carry_out_all(node, batch, grouped=False)

    def _synced(self, node: Node, life: int) -> None:
        if node.backlog is not None:
            node.backlog.append(partial(self._synced, node, life))
        elif node.alive and node.life == life and node.in_sync is not None:
            batch, node.in_sync = node.in_sync, None
            self._carry_out_all(node, batch, grouped=True)
            self._flush(node)

    def _carry_out_all(self, node: Node, batch: list[Effect], *, grouped: bool) -> None:
        """Make a batch durable and send it; a drawn crash loses everything from one boundary on."""
        if grouped:
            batch = [effect for effect in batch if isinstance(effect, Persist)] + [
                effect for effect in batch if not isinstance(effect, Persist)
            ]
        boundary = self.weather.draw_boundary(node, batch, grouped=grouped)
        for position, effect in enumerate(batch):
            if position == boundary:
                break
            self._carry_out(node, effect)
            if not node.alive:
                return
        if boundary is not None:
            self.crash(node)

    def _carry_out(self, node: Node, effect: Effect) -> None:  # noqa: PLR0912 - one arm for each effect
        if self.transcript is not None:
            self.transcript.effect(self.now, node.name, effect)
        is_honest = node.name not in self.byzantine
        match effect:
            case Persist(records):
                for record in records:
                    if is_honest:
                        self.judge_record(node, record)
                node.persist(records)
                for record in records:
                    if is_honest and isinstance(record, EvidenceFound):
                        self._enter(node.name, record.evidence)
                    elif not is_honest and isinstance(record, SavedCertificate):
                        self.byzantine[node.name].received(record.certificate)  # few are sent, so it makes its own
            case Send(peer, message):
                self._emit(node, (peer,), message, is_honest)
            case Broadcast(audience, message):
                names = node.network.validators if audience is Audience.VALIDATORS else self.nodes
                self._emit(node, [name for name in names if name in node.peers], message, is_honest)
            case Serve():
                self._serve(node, effect, is_honest)
            case Cosign():
                line = self.cosign(node, effect)
                self.later(self.random.randint(1, 5), partial(self._deliver, node, node.life, CosignatureMade(line)))
            case RollbackDetected():
                self.faults["own vote shown that the disk lacks"] += 1
                self.take_down(node, 0)
            case _:
                pass
        if is_honest:
            self.judge_effect(node, effect)

    # --- what is another's where members change (changes.py) ------------------------------------------

    def judge_record(self, node: Node, record: Record) -> None:
        """Show the oracle what an honest member makes durable."""
        self.oracle.on_record(node.name, record)

    def judge_effect(self, node: Node, effect: Effect) -> None:
        """Show the oracle what an honest member does."""
        self.oracle.on_effect(node.name, effect)

    def judge_message(self, node: Node, message: Message) -> None:
        """Show the oracle what an honest member says."""
        self.oracle.on_send(node.name, message)

    def cosign(self, node: Node, effect: Cosign) -> Cosignature:
        """Sign a checkpoint as the member."""
        assert node.index is not None
        return self.notes.cosign(node.index, effect.size, effect.root, effect.time)

    def _enter(self, name: str, evidence: bytes) -> None:
        """A14: the first honest member that finds it, may author and will not lose its place, states it."""
        names, found = self.network.validators, decode_evidence(evidence)
        if name in self.network.observers or (self.swarm.lost and name in names[: self.swarm.losers]):
            return
        if (found.accused, found.fault) in self._entered:
            return  # every node states its own; a copy for each of them would cost as much as all the rest of a run
        self._entered.add((found.accused, found.fault))
        desk = next((lab for lab in self.labs if lab.name == name), None)
        if desk is None:
            desk = Desk(self, name)
            self.labs.append(desk)
        desk.enter(evidence)

    def _serve(self, node: Node, effect: Serve, is_honest: bool) -> None:
        served: Sequence[Message | None]
        match effect.request:
            case RunRequest(height):
                served = node.disk.serve_run(height)
            case ChainRequest(epoch, view, digest):
                served = [node.disk.serve_chain(epoch, view, digest)]
            case BlockRequest(_, first_seq, _, last_hash):
                served = node.disk.serve_blocks(first_seq, last_hash, self.blocks)
        for message in served:
            if message is not None:
                self._emit(node, (effect.peer,), message, is_honest)

    def _deliver(self, node: Node, life: int, event: Event) -> None:
        if node.alive and node.life == life:
            self.step(node.name, event)

    # --- the network ------------------------------------------------------------------------------

    def _emit(self, node: Node, peers: Iterable[str], message: Message, is_honest: bool) -> None:
        if is_honest:
            self.judge_message(node, message)
        else:
            peers = self.byzantine[node.name].recipients(message, tuple(peers))
        for peer in peers:
            self.send(node.name, peer, message)

    def send(self, sender: str, receiver: str, message: Message) -> None:
        """Put one message on its way, or lose it. What is addressed to twins reaches those that the masks let it."""
        if not self._has_twins:
            self._transmit(sender, receiver, message)
            return
        for seat in (receiver, receiver + "'") if receiver + "'" in self.nodes else (receiver,):
            if self._is_masked(seat, sender) or self._is_masked(sender, seat):
                self.deeds["twins: messages masked"] += 1
            else:
                self._transmit(sender, seat, message)

    def _is_masked(self, seat: str, peer: str) -> bool:
        behaviour = self.byzantine.get(seat)
        return behaviour is not None and not behaviour.reaches(member_of(peer))

    def _transmit(self, sender: str, receiver: str, message: Message) -> None:
        if receiver not in self.nodes:
            return
        if self.is_chaos:
            self.links.transmit(sender, receiver, message)
        elif (sender, receiver) not in self.links.cut:
            self.later(2 + self.random.random() * 14, partial(self.arrive, sender, receiver, message))

    def arrive(self, sender: str, receiver: str, message: Message) -> None:
        """What was sent is here."""
        node = self.nodes[receiver]
        if node.is_full:
            self.faults["lost from a full queue"] += 1
        elif node.alive and not self.swarm.busy:
            self.step(receiver, PeerMessage(member_of(sender), message))
        elif node.alive:
            if not node.inbox:
                self.later(self.random.randint(0, self.swarm.busy), partial(self._read_inbox, node))
            node.inbox.append(PeerMessage(member_of(sender), message))

    def _read_inbox(self, node: Node) -> None:
        events, node.inbox = node.inbox, []
        if events:
            self.step(node.name, *events)

    # --- starts and crashes ---------------------------------------------------------------------------

    def may_fail(self, node: Node) -> bool:
        """Faulty validators are spared the weather: they are trouble enough."""
        return node.name not in self.byzantine

    def boot(self, name: str) -> None:
        """Start a node from its disk, and connect it to the others that are up."""
        node = self.nodes[name]
        if node.alive:
            return
        node.boot(self.now)
        if self.transcript is not None:
            self.transcript.note(self.now, name, "starts")
        self._take(node, node.replica.start(self._clock(node), node.wishes))
        for peer in self.nodes.values():
            if peer.member != node.member and peer.alive:
                self.later(self.random.randint(1, 30), partial(self._connect, node, node.life, peer, peer.life))

    def _connect(self, one: Node, life: int, other: Node, other_life: int) -> None:
        if one.alive and other.alive and (one.life, other.life) == (life, other_life):
            self.step(one.name, PeerUp(other.member))
            self._deliver(other, other_life, PeerUp(one.member))
            if not self.is_chaos:
                # A node that starts at the healing has no connections yet, and misses the cosignatures until now.
                self._healed_size = self.oracle.size

    def crash(self, node: Node) -> None:
        """Take a node down, sometimes all honest ones, and have them come back."""
        if not node.alive:
            return
        self.faults["unsynced write lost"] += node.in_sync is not None
        node.crash()
        self.faults["crash"] += 1
        if self.transcript is not None:
            self.transcript.note(self.now, node.name, "crashes")
        delay = self.random.expovariate(1 / 400)
        self.later(max(delay, node.full_until - self.now), partial(self.boot, node.name))
        self._tell_peers(node)
        if self.random.random() < self.swarm.storm:
            self.faults["everybody crashes"] += 1
            for other in self.nodes.values():
                if self.may_fail(other) and other.alive:
                    self.faults["unsynced write lost"] += other.in_sync is not None
                    other.crash()
                    self.later(delay + self.random.expovariate(1 / 100), partial(self.boot, other.name))

    def take_down(self, node: Node, time: int) -> None:
        """Stop a node, and start it again after a while."""
        node.crash()
        self.later(time, partial(self.boot, node.name))
        self._tell_peers(node)

    def _tell_peers(self, node: Node) -> None:
        """Have the others see that a node is down."""
        for peer in self.nodes.values():
            if peer.alive:
                self.later(self.random.randint(1, 200), partial(self._lose_peer, peer, peer.life, node, node.life))

    def _lose_peer(self, node: Node, life: int, peer: Node, peer_life: int) -> None:
        is_gone = not peer.alive or peer.life == peer_life
        if node.alive and node.life == life and is_gone and peer.member in node.peers:
            self.step(node.name, PeerDown(peer.member))

    # --- the liveness phase -------------------------------------------------------------------------

    def _heal(self) -> None:
        """End all faults that the network is allowed to wait out; wake the dead; repair the clocks."""
        self.links.join()
        if self.transcript is not None:
            self.transcript.note(self.now, "network", "heals")
        for node in self.nodes.values():
            self.weather.mend_clock(node)
            self.weather.resume(node, node.life)
            self.boot(node.name)
        self._healed_view, self._healed_size = self.highest_view(), self.oracle.size
        self.expect_end(self.swarm.deadline + max(map(self.weather.pause_of, self.network.validators)))
        for lab in self.labs:
            lab.finish()
        self.later(JUDGE_EVERY, self._judge)

    def expect_end(self, limit: int) -> None:
        """From now on it may take so long until all is final and published, and everybody votes."""
        self._awaited_from, self._awaited_until = self.now, self.now + limit
        self.expect_finality()

    def expect_finality(self) -> None:
        """From now on it may take so many views; those that passed while all was final do not count."""
        self._from_view, self._from_height = self.highest_view(), len(self.oracle.chain)

    def highest_view(self) -> int:
        """The highest view that an honest validator is in."""
        return max(self.nodes[name].replica.view for name in self.network.validators if name in self.honest)

    def _judge(self) -> None:
        """Whether the network has come to where it must come, and in time."""
        self._judge_publication()
        lacking = self._lacking()
        if not lacking:
            if self.healed_after is None:
                self.healed_after = self.now - self.swarm.heal_at
                self.views_used = self.highest_view() - self._healed_view
            quiet = self.rest.go_on()
            self.is_done = quiet is None
            self.later(quiet or 0, self._judge)
            return
        self.later(JUDGE_EVERY, self._judge)
        heights = len(self.oracle.chain) - self._from_height
        if self._count_views() > VIEWS_TO_FINALITY + self.rest.views_asked_for + heights:
            raise Violation(f"LIVENESS after {self._count_views()} views: {lacking}")
        if self.now > self._awaited_until:
            raise Violation(f"LIVENESS after {(self.now - self._awaited_from) / 1000:.1f} s: {lacking}")

    def _judge_publication(self) -> None:
        """A published checkpoint must follow finality closely, also while heights keep coming (L9).

        Not where more than f clocks were wrong: who cosigned a time of the future is silent until it has come (O7).
        """
        if not self.oracle.dates.are_bound:
            return
        published = max(self.nodes[name].replica.publication.published_size for name in self.honest)
        size = self.oracle.size
        if self.oracle.chain and (not self._unpublished or self._unpublished[-1][1] < size):
            self._unpublished.append((self.now, size))
        while self._unpublished and self._unpublished[0][1] <= published:
            self._unpublished.popleft()
        if not self._unpublished:
            return
        at, size = self._unpublished[0]
        if self.now - max(at, self.rest.all_back_at) > PUBLICATION_GAP_MAX + self._grace():
            raise Violation(f"LIVENESS size {size}, final since {at}, is not published at {self.now}")

    def _grace(self) -> int:
        """What was cosigned before healing may have been lost, and is only repeated as proof of life."""
        first = self._unpublished[0][0]
        return self.swarm.timing.proof_of_life if first < self.swarm.heal_at + 2 * JUDGE_EVERY else 0

    def _lacking(self) -> str | None:
        for lab in self.labs:
            if not lab.is_final():
                return f"{lab.name} has sealed block {len(lab.sealed)}, final is {lab.final_seq()}"
        size = self.oracle.size
        for name in self.honest:
            node = self.nodes[name]
            replica = node.replica
            if not node.alive:
                return f"{name} is down"
            if replica.recovery is not None:
                return f"{name} has not recovered its state"
            if replica.branches.state.size < size:
                return f"{name} is at height {replica.branches.last_final.height} of {len(self.oracle.chain)}"
            is_due = len(self.oracle.chain) and self.oracle.dates.are_bound
            if is_due and replica.publication.published_size < size:
                return f"{name} knows published size {replica.publication.published_size} of {size}"
        return self._lacking_lines()

    def _lacking_lines(self) -> str | None:
        """L15: soon after the last height each note has the lines of all who are up and may cosign."""
        swarm = self.swarm
        if not self.oracle.chain or swarm.lost or swarm.disks or swarm.astray or swarm.clock_jump:
            return None
        up = {self.network.validators.index(name) for name in self.network.validators if name in self.honest}
        lacking = {name: sorted(up - self.oracle.witnesses[name].noted) for name in sorted(self.honest)}
        if not any(lacking.values()):
            return None
        size = self.oracle.size
        since = self._level_at.setdefault(size, self.now)
        grace = 0 if size > self._healed_size else swarm.timing.proof_of_life  # cosignatures were lost before
        if self.now - since > LINES_GAP_MAX + grace:
            raise Violation(f"L15 all are at size {size} since {since}, and notes lack lines: {lacking}")
        return f"notes lack lines: {lacking}"

    def _count_views(self) -> int:
        """How many views have passed since finality is expected."""
        return max(self.nodes[name].replica.view for name in self.honest) - self._from_view

    def state_hash(self) -> str:
        """A digest of how the run ended on every disk, and of every vote on the way."""
        digest = sha256(f"{self.events} {self.now} {sorted(self.faults.items())}".encode())
        for name in self.honest:
            durable, witness = self.nodes[name].disk.durable, self.oracle.witnesses[name]
            digest.update(repr((name, durable.last_final, durable.edge.root(), durable.published)).encode())
            digest.update(repr(sorted(durable.frontier.items())).encode())
            digest.update(repr(sorted(witness.votes)).encode())
            digest.update(repr(sorted(witness.accused)).encode())
        return digest.hexdigest()
