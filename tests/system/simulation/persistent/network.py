"""Real replicas in simulated time, with a node's default timers, quotas, message limits and rate limiter.

Links lose nothing and keep their order, and disks write at once. Both the generated seeds and scripted tests run on
this network. All times are in milliseconds. A script changes these attributes::

    network.delay = lambda sender, receiver: 1_000 if "v3" in (sender, receiver) else 50
    network.bandwidth = lambda sender, receiver: 125  # bytes per millisecond: 1 Mbit/s
    network.send_filters["v3"] = lambda peer, message: isinstance(message, Status)

A fork, a halt, an accusation of a member that is not in ``faulty`` or a broken budget raises ``Violation`` at once.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count

from glasslog.consensus import effects as fx
from glasslog.consensus.config import ReplicaConfig, Timing
from glasslog.consensus.equivocation_evidence import decode_evidence
from glasslog.consensus.messages import BlockRequest, ChainRequest, Cosignature, Message, Proposal, RunRequest, VoteKind
from glasslog.consensus.replica import Replica
from glasslog.consensus.wire import decode_message, encode_message
from glasslog.errors import ProtocolError
from glasslog.ledger.block_body import Block
from glasslog.ledger.entry import Member
from glasslog.ledger.ledger import Tip
from glasslog.limits import BLOCK_BYTES_MAX, BLOCK_ENTRIES_MAX, MESSAGE_BYTES_MAX, RUN_HEIGHTS_MAX
from glasslog.rule_versions import NEWEST
from glasslog_node.network.rate_limit import PeerRateLimiter
from system.simulation import suite
from system.simulation.cluster import WALL_AT_START, MakeReplica
from system.simulation.node import Disk, copy_durable, fresh_disk
from system.simulation.online.operators import DAY, approve
from system.simulation.oracles.budgets import FIRST_RULES, Budgets, charge_for
from system.simulation.oracles.violation import Violation
from system.simulation.persistent.shared_link import SharedLink
from system.simulation.persistent.work import WorkMeter

NODE_TIMING = Timing(delay=300, fetch=1_000, timeout_max=30_000, pace=125)
RECONFIGURATION_MS_MAX = 120_000

Filter = Callable[[str, Message], bool]  # given the peer, whether the message passes
MakeEntries = Callable[[str, int], list[bytes]]  # given the author and the first entry's number


@dataclass
class Submission:
    """A block, and when its author's node submitted it, finalized it, and had a published checkpoint with it."""

    block: Block
    submitted_at: int
    final_at: int | None = None
    published_at: int | None = None
    log_size: int | None = None


@dataclass
class _Process:
    """A node's volatile state around its replica. It survives an epoch transition, but not a restart."""

    limiter: PeerRateLimiter = field(default_factory=PeerRateLimiter)
    tick_at: int | None = None


def tip_of(block: Block) -> Tip:
    return Tip(block.header.seq, block.hash, block.next_entry)


class SimulatedNetwork:
    """The validators ``v0``, ``v1`` and so on, with labs and observers. All but those in ``down`` start at once."""

    def __init__(
        self,
        validators: int = 4,
        *,
        labs: tuple[str, ...] = ("lab",),
        observers: tuple[str, ...] = (),
        faulty: Iterable[str] = (),
        down: Sequence[str] = (),
        delay: int = 20,
        timing: Timing = NODE_TIMING,
        make_replica: MakeReplica = Replica,
        rules: int = NEWEST.version,
        quota_bytes: int = BLOCK_BYTES_MAX,
    ) -> None:
        quota = BLOCK_ENTRIES_MAX, quota_bytes
        self.genesis = suite.make_network(validators, labs, observers, quota).under_rules(rules)
        self.genesis_hash = self.genesis.membership.genesis_hash
        self.validators = self.genesis.validators
        self.faulty = set(faulty)
        self.timing = timing
        self.delay: Callable[[str, str], int] = lambda sender, receiver: delay
        self.bandwidth: Callable[[str, str], float | None] = lambda sender, receiver: None
        self.send_filters: dict[str, Filter] = {}  # by sender; ``send`` bypasses them
        self.receive_filters: dict[str, Filter] = {}  # by receiver
        self.on_arrival: Callable[[str, str, Message], None] | None = None
        self.muted: set[str] = set()  # members that stay connected, and whose messages are all lost
        self.clock_offsets: dict[str, int] = {}  # of wall clocks
        self.wrong_clocks: set[str] = set()  # honest validators whose votes say nothing about a height's time (O3)
        self.meters: dict[str, WorkMeter] = {}  # of the nodes whose steps are bounded, which is slow
        self.budgets = Budgets()
        self.now = 0
        self.events = 0
        self.replicas: dict[str, Replica] = {}  # of the nodes that are running
        self.disks = {name: self.empty_disk() for name in self.genesis.names}
        self.blocks: dict[bytes, Block] = {}  # every block that was signed
        self.final_blocks: set[bytes] = set()
        self.submissions: dict[bytes, Submission] = {}
        self.complaints: Counter[tuple[str, str]] = Counter()  # by the reported peer and the error code
        self.rate_limited: Counter[str] = Counter()  # dropped messages, by sender
        self._make_replica = make_replica
        self._queue: list[tuple[int, int, Callable[[], object]]] = []
        self._order = count()
        self._processes: dict[str, _Process] = {}
        self._cut: set[tuple[str, str]] = set()
        self._links: dict[tuple[str, str], tuple[float, int]] = {}  # when the last message has left, and arrives
        self._downlinks: dict[str, SharedLink] = {}
        self._transition_cosignatures: dict[str, Cosignature] = {}
        self._unpublished: dict[str, list[Submission]] = {name: [] for name in self.disks}
        self._final_proposals: dict[int, Proposal] = {}
        self._final_budgets: dict[int, tuple[tuple[str, int], ...]] = {}
        self._notarized_at: dict[bytes, int] = {}  # by digest
        for name in self.genesis.names:
            if name not in down:
                self.start(name)

    # --- time -------------------------------------------------------------------------------------

    @property
    def clock(self) -> fx.Now:
        return fx.Now(self.now, WALL_AT_START + self.now)

    def clock_of(self, name: str) -> fx.Now:
        return fx.Now(self.now, WALL_AT_START + self.now + self.clock_offsets.get(name, 0))

    def later(self, delay: int, action: Callable[[], object]) -> None:
        heapq.heappush(self._queue, (self.now + delay, next(self._order), action))

    def every(self, period: int, action: Callable[[], object], until: int | None = None) -> None:
        """Repeat an action until this time, or the end of the run."""

        def repeat() -> None:
            if until is None or self.now < until:
                action()
                self.later(period, repeat)

        self.later(period, repeat)

    def run(self, duration: int, until: Callable[[], bool] = lambda: False) -> bool:
        """Run for this long, or until the condition is true. Return whether it became true."""
        end, queue = self.now + duration, self._queue
        while not until():
            if not queue or queue[0][0] > end:
                self.now = end
                return False
            self.now = queue[0][0]
            while queue and queue[0][0] == self.now:
                heapq.heappop(queue)[2]()
        return True

    # --- nodes ------------------------------------------------------------------------------------

    def empty_disk(self) -> Disk:
        return fresh_disk(self.genesis)

    def height(self, name: str) -> int:
        return self.disks[name].durable.last_final.height

    def epoch(self, name: str) -> int:
        return self.disks[name].durable.last_final.epoch

    def published_size(self, name: str) -> int:
        published = self.disks[name].durable.published
        return 0 if published is None else published.size

    def leader(self, name: str) -> str:
        """Return the leader of the view that this node is in."""
        replica = self.replicas[name]
        return replica.membership.validators[replica.membership.leader(replica.view)].name

    def peers(self, name: str) -> list[str]:
        return [peer for peer in self.replicas if peer != name and (name, peer) not in self._cut]

    def start(self, name: str) -> None:
        """Start or restart a node from its disk, and connect it."""
        self.stop(name)
        self._processes[name] = _Process()
        self._start_replica(name)
        for peer in self.peers(name):
            self.step(peer, fx.PeerUp(name))

    def stop(self, name: str) -> None:
        if self.replicas.pop(name, None) is not None:
            del self._processes[name]
            self._links = {link: times for link, times in self._links.items() if link[1] != name}
            for peer in self.peers(name):
                self._lose_peer(peer, name)

    def disconnect(self, one: str, other: str) -> None:
        """Remove the direct link between two nodes. Gossip still passes through a common peer."""
        self._cut |= {(one, other), (other, one)}
        self._lose_peer(one, other)
        self._lose_peer(other, one)

    def connect(self, one: str, other: str) -> None:
        """Restore the link between two running nodes."""
        self._cut -= {(one, other), (other, one)}
        self.step(one, fx.PeerUp(other))
        self.step(other, fx.PeerUp(one))

    def _lose_peer(self, name: str, peer: str) -> None:
        for receiver, sender in ((name, peer), (peer, name)):
            if receiver in self._downlinks:
                self._downlinks[receiver].close(sender)
        if name in self.replicas:
            self._processes[name].limiter.forget_requests(peer)
            self.step(name, fx.PeerDown(peer))

    def _start_replica(self, name: str) -> None:
        disk = self.disks[name]
        members = disk.durable.epoch.members
        notes = [
            suite.CheapNotes([member.name for member in epoch.members.validators], epoch.members.epoch)
            for epoch in disk.durable.epochs[-2:]
        ]
        config = ReplicaConfig(
            name,
            suite.verify,
            notes[-1],
            sign_vote=None if members.index_of(name) is None else suite.signer(name, "vote"),
            boot_nonce=next(self._order).to_bytes(16, "big"),
            timing=self.timing,
            cosigners_before=notes[0] if len(notes) > 1 else None,
            detects_rollback=name not in self.faulty,  # a faulty member also signs votes without its replica
        )
        replica = self.replicas[name] = self._make_replica(config, copy_durable(disk.durable))
        self._execute(name, replica.start(self.clock_of(name)))
        cosignature = self._transition_cosignatures.get(name)
        if cosignature is not None and cosignature.epoch == members.epoch - 1:
            self.step(name, fx.CosignatureMade(cosignature))
        for approved in list(disk.approved.values()):
            self.step(name, fx.PeerMessage(name, approved))
        for peer in self.peers(name):
            self.step(name, fx.PeerUp(peer))

    def step(self, name: str, event: fx.Event) -> None:
        """Give an event to a node, if it is running, and carry out the effects."""
        replica = self.replicas.get(name)
        if replica is None:
            return
        self.events += 1
        now = self.clock_of(name)
        meter = self.meters.get(name)
        self._execute(name, replica.step(now, event) if meter is None else meter.step(replica, now, event))

    def _step_soon(self, name: str, event: fx.Event) -> None:
        replica = self.replicas[name]

        def deliver() -> None:
            if self.replicas.get(name) is replica:
                self.step(name, event)

        self.later(1, deliver)

    def _set_timer(self, name: str) -> None:
        process, deadline = self._processes[name], self.replicas[name].deadline
        if deadline is None:
            return
        due = max(deadline, self.now + 1)  # time passes even if a replica always has more work
        if process.tick_at is None or due < process.tick_at:
            process.tick_at = due
            self.later(due - self.now, partial(self._tick, name, process))

    def _tick(self, name: str, process: _Process) -> None:
        if self._processes.get(name) is not process or process.tick_at != self.now:
            return
        process.tick_at = None
        deadline = self.replicas[name].deadline
        if deadline is not None and deadline <= self.now:
            self.step(name, fx.Tick())
        else:
            self._set_timer(name)

    # --- links ------------------------------------------------------------------------------------

    def limit_downlink(self, name: str, rate: float) -> None:
        """Let all that a node receives share this many bytes per millisecond, in place of ``bandwidth``."""
        self._downlinks[name] = SharedLink(rate, lambda: self.now, self.later)

    def send(self, sender: str, receivers: str | Iterable[str], message: Message) -> bool:
        """Send any message in a member's name. Return False if the receivers' decoder rejects it."""
        data = encode_message(message)
        try:
            decoded = decode_message(data)
        except ProtocolError:
            return False
        for receiver in [receivers] if isinstance(receivers, str) else receivers:
            self._transmit(sender, receiver, decoded, data)
        return True

    def emit(self, sender: str, receivers: Iterable[str], message: Message) -> None:
        """Send a well-formed message through the sender's filter. It is not decoded again, which saves time."""
        passes = self.send_filters.get(sender)
        data = encode_message(message)
        assert len(data) <= MESSAGE_BYTES_MAX, f"{sender} sends a {type(message).__name__} of {len(data)} bytes"
        for receiver in receivers:
            if passes is None or passes(receiver, message):
                self._transmit(sender, receiver, message, data)

    def _transmit(self, sender: str, receiver: str, message: Message, data: bytes) -> None:
        link = sender, receiver
        if receiver == sender or receiver not in self.replicas or link in self._cut or sender in self.muted:
            return
        arrive = partial(self._arrive, link, self._processes[receiver], message, data)
        if receiver in self._downlinks:
            self._downlinks[receiver].send(sender, len(data), partial(self.later, self.delay(*link), arrive))
            return
        left_at, arrives_at = self._links.get(link, (0.0, 0))
        rate = self.bandwidth(sender, receiver)
        left_at = max(left_at, self.now) + (len(data) / rate if rate else 0)
        arrives_at = max(arrives_at, int(left_at) + self.delay(sender, receiver))
        self._links[link] = left_at, arrives_at
        self.later(arrives_at - self.now, arrive)

    def _arrive(self, link: tuple[str, str], process: _Process, message: Message, data: bytes) -> None:
        sender, receiver = link
        if self._processes.get(receiver) is not process or sender not in self.replicas or link in self._cut:
            return
        if not process.limiter.take(sender, data, self.now / 1_000):
            self.rate_limited[sender] += 1
            return
        if self.on_arrival is not None:
            self.on_arrival(sender, receiver, message)
        passes = self.receive_filters.get(receiver)
        if passes is None or passes(sender, message):
            self.step(receiver, fx.PeerMessage(sender, message))

    def _gossip(self, sender: str, message: Message) -> None:
        """Send a message to the sender's peers, which pass it on to the members that the sender cannot reach."""
        passes = self.send_filters.get(sender)
        direct = self.peers(sender)
        for relay in direct:
            if passes is None or passes(relay, message):
                self._transmit(sender, relay, message, encode_message(message))
                if others := [peer for peer in self.peers(relay) if peer != sender and peer not in direct]:
                    self.later(self.delay(sender, relay), partial(self.emit, relay, others, message))

    # --- effects ----------------------------------------------------------------------------------

    def serve(self, name: str, request: Message) -> Sequence[Message]:
        """Return the responses that a node's store gives to a request."""
        disk = self.disks[name]
        match request:
            case RunRequest(height):
                return disk.serve_run(height, RUN_HEIGHTS_MAX) if height > 0 else []
            case ChainRequest(epoch, view, digest):
                chain = disk.serve_chain(epoch, view, digest, RUN_HEIGHTS_MAX)
                return [] if chain is None else [chain]
            case BlockRequest(_, first_seq, _, last_hash):
                return disk.serve_blocks(first_seq, last_hash, self.blocks)
            case _:
                raise NotImplementedError(f"the simulated store cannot serve a {type(request).__name__}")

    def _execute(self, name: str, effects: Sequence[fx.Effect]) -> None:
        replica = self.replicas[name]
        for effect in effects:
            match effect:
                case fx.Persist(records):
                    for record in records:
                        self._persist(name, record)
                case fx.Broadcast(audience, message):
                    peers = self.peers(name)
                    if audience is fx.Audience.VALIDATORS:
                        peers = [peer for peer in peers if replica.membership.index_of(peer) is not None]
                    self.emit(name, peers, message)
                case fx.Send(peer, message):
                    self._processes[name].limiter.record_request(effect)
                    self.emit(name, [peer], message)
                case fx.Gossip(message):
                    self._gossip(name, message)
                case fx.Serve(peer, request):
                    for response in self.serve(name, request):
                        self.emit(name, [peer], response)
                case fx.Cosign():
                    self._cosign(name, effect, ends_epoch=effect is fx.find_transition_cosign(effects))
                case _:
                    self._execute_locally(name, effect)
        self._set_timer(name)

    def _cosign(self, name: str, effect: fx.Cosign, *, ends_epoch: bool) -> None:
        validators = [member.name for member in self.replicas[name].membership.validators]
        notes = suite.CheapNotes(validators, effect.epoch)
        cosignature = notes.cosign(validators.index(name), effect.size, effect.root, effect.time)
        if ends_epoch:
            self._transition_cosignatures[name] = cosignature
        else:
            self._step_soon(name, fx.CosignatureMade(cosignature))

    def _execute_locally(self, name: str, effect: fx.Effect) -> None:
        match effect:
            case fx.CheckpointPublished(size):
                for submission in self._unpublished[name]:
                    if submission.log_size is not None and submission.log_size <= size:
                        submission.published_at = self.now
                self._unpublished[name] = [each for each in self._unpublished[name] if each.published_at is None]
            case fx.KeepChange(approved):
                self.disks[name].approved[approved.terms.digest] = approved
            case fx.SignReadiness(_, statement):
                signed = replace(statement, signature=suite.signer(name, "vote")(statement.signed_bytes()))
                self._step_soon(name, fx.PeerMessage(name, signed))
            case fx.EpochEnded() | fx.RollbackDetected():
                self._start_replica(name)
            case fx.PeerMisbehaved(peer, code, fact) if name not in self.faulty:
                self.complaints[peer, code] += 1
                if peer not in self.faulty:
                    raise Violation(f"ACCUSATION {name} reports the honest {peer}: {code} {fact}")
            case fx.Halt(code, fact) if name not in self.faulty:
                raise Violation(f"HALT {name} halts: {code} {fact}")
            case _:
                pass

    def _persist(self, name: str, record: fx.Record) -> None:
        disk = self.disks[name]
        disk.apply(record)
        match record:
            case fx.FinalHeight():
                self._record_height(name, record)
            case fx.EpochBegun():
                disk.approved.clear()
                for height in record.made_final:
                    self._record_height(name, height)
                self._check_agreement(name, record.proposal)
            case fx.OwnVote(vote) if vote.kind is VoteKind.NOTARIZE:
                if name not in self.faulty and name not in self.wrong_clocks:
                    self._notarized_at.setdefault(vote.digest, self.now)
            case fx.DroppedBlocks(refs):
                for ref in refs:
                    disk.bodies.pop(ref.hash, None)
            case fx.EvidenceFound(evidence):
                accused = decode_evidence(evidence).accused
                if accused not in self.faulty:
                    raise Violation(f"ACCUSATION {name} stores evidence against the honest {accused}")
            case _:
                pass

    def _record_height(self, name: str, height: fx.FinalHeight) -> None:
        self._check_agreement(name, height.proposal)
        if name not in self.faulty:
            self._check_budgets(name, height)
        for ref in height.blocks:
            self.final_blocks.add(ref.hash)
            submission = self.submissions.get(ref.hash)
            if submission is not None and ref.author == name:
                submission.final_at, submission.log_size = self.now, height.proposal.size

    def _check_agreement(self, name: str, proposal: Proposal) -> None:
        if name not in self.faulty and self._final_proposals.setdefault(proposal.height, proposal) != proposal:
            raise Violation(f"FORK {name} finalizes another proposal at height {proposal.height}")

    def _check_budgets(self, name: str, height: fx.FinalHeight) -> None:
        """Charge a height's authors when the first node finalizes it, and require all other nodes to agree."""
        proposal = height.proposal
        if proposal.height in self._final_budgets:
            if self._final_budgets[proposal.height] != height.paid_until:
                raise Violation(f"BUDGET {name} has other budgets than its peers after height {proposal.height}")
            return
        self._final_budgets[proposal.height] = height.paid_until
        disk = self.disks[name]
        members = disk.durable.epochs[proposal.epoch - 1].members
        notarized_at = self._notarized_at.get(height.digest)
        if members.version < FIRST_RULES or notarized_at is None:  # a constructed history has no votes
            return
        for tip in proposal.advance:
            blocks = [disk.bodies[ref.hash] for ref in height.blocks if ref.author == tip.author]
            charged = sum(charge_for(block.header, block.entries) for block in blocks)
            self.budgets.add(tip.author, charged, members.author(tip.author).quota_bytes, notarized_at)

    # --- authors and operators --------------------------------------------------------------------

    def make_block(
        self, author: str, after: Tip | None = None, *, salt: int = 0, entries: MakeEntries | None = None
    ) -> Block:
        """Sign a block, by default after the last one that the author's node has. Another salt gives a fork."""
        replica = self.replicas[author]
        if after is None:
            after = replica.branches.tip(author)
            if pending := replica.block_pool.forward(author, after):
                after = pending[-1].tip
        first = after.next_entry
        leaves = entries(author, first) if entries else suite.make_entries(author, first, 1, salt)
        term = replica.membership.term
        block = suite.seal_block(
            self.genesis_hash, author, after.seq + 1, after.hash, first, leaves, time=5 + salt, term=term
        )
        self.blocks[block.hash] = block
        return block

    def make_chain(self, author: str, length: int, after: Tip | None = None, *, salt: int = 0) -> list[Block]:
        """Sign consecutive blocks without sending them."""
        chain = [self.make_block(author, after, salt=salt)]
        while len(chain) < length:
            chain.append(self.make_block(author, tip_of(chain[-1]), salt=salt))
        return chain

    def submit(self, author: str = "lab", *, entries: MakeEntries | None = None) -> Submission:
        """Give the author's node its next block."""
        block = self.make_block(author, entries=entries)
        submission = self.submissions.setdefault(block.hash, Submission(block, self.now))
        self._unpublished[author].append(submission)
        self.step(author, fx.OwnBlock(block))
        return submission

    def publish(
        self, blocks: int = 1, author: str = "lab", *, within: int = 30_000, entries: MakeEntries | None = None
    ) -> bool:
        """Submit blocks one after another, and return whether each was published in time."""
        return all(self.await_publication(self.submit(author, entries=entries), within) for _ in range(blocks))

    def await_publication(self, submission: Submission, within: int) -> bool:
        """Run until a block is published. Return False if that takes longer than ``within`` from its submission."""
        remaining = max(submission.submitted_at + within - self.now, 0)
        return self.run(remaining, lambda: submission.published_at is not None)

    def finality_latencies(self, author: str = "lab") -> list[int]:
        """Return the times from submission to finality of an author's finalized blocks, in ascending order."""
        own = [each for each in self.submissions.values() if each.block.header.author == author]
        return sorted(each.final_at - each.submitted_at for each in own if each.final_at is not None)

    def offer_reconfiguration(self, members: Iterable[Member], via: str) -> int:
        """Give one node an approved reconfiguration to these members, and return the next epoch's number."""
        present = self.replicas[via].membership
        following = replace(present, epoch=present.epoch + 1, members=tuple(members))
        self.step(via, fx.PeerMessage(via, approve(present, following, self.clock.wall + DAY)))
        return following.epoch

    def reconfigure(self, remove: Sequence[str] = (), via: str = "v1") -> bool:
        """Give one node an approved reconfiguration, and return whether that node entered the next epoch."""
        members = [member for member in self.replicas[via].membership.members if member.name not in remove]
        epoch = self.offer_reconfiguration(members, via)
        return self.run(RECONFIGURATION_MS_MAX, lambda: self.epoch(via) == epoch)
