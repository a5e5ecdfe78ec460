"""Networks whose members change while they run (epochs.md): planned changes, and repairs after lost disks.

``Institutes`` are the people: they close, propose, check, approve and apply, each at a moment of its own. Some of the
faulty validators go on voting after they closed, and faulty institutes approve whatever they are shown.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from random import Random

from glasslog.consensus.closing_statement import ClosingStatement, find_tip
from glasslog.consensus.effects import (
    ApplyChange,
    CloseNow,
    Cosign,
    CosignatureMade,
    Drain,
    Effect,
    EpochBegun,
    EpochEnded,
    OperatorRequest,
    OwnClosing,
    OwnVote,
    PeerMessage,
    PeerMisbehaved,
    PeerUp,
    Persist,
    Record,
    RequestRefused,
    Undrain,
    find_transition_cosign,
)
from glasslog.consensus.messages import (
    Certificate,
    Chain,
    Cosignature,
    EndingRun,
    FinalizedRun,
    Message,
    Proposal,
    SignedProposal,
    Vote,
)
from glasslog.consensus.replica import Replica
from glasslog.ledger.entry import Member, Role
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import Approval, Decision, Stopped, approval_bytes
from glasslog.reconfiguration.messages import Change
from system.simulation.cluster import JUDGE_EVERY, WALL_AT_START, Cluster, MakeReplica
from system.simulation.growth import draw_after_one, list_forbidden
from system.simulation.invariants import Oracle, Violation
from system.simulation.links import SPLITS
from system.simulation.node import Node, fresh_disk
from system.simulation.oracles.epochs import Epochs, judge_independence
from system.simulation.oracles.heights import Start
from system.simulation.suite import CheapNotes, Network, make_member, public_key, sign
from system.simulation.swarm import Swarm
from system.simulation.transcript import Transcript

ROUND = 250  # ms between two looks of the institutes
STRANGERS = ("HAVE-01", "BLOCK-02", "BLOCK-04", "BLOCK-05", "BLOCK-09")  # authors that only one of two epochs knows
SETTLED = 90_000  # ms after the last change until all is final and published, and everybody votes


@dataclass(frozen=True)
class Motion:
    """A change that a quorum has approved, as a person applies it."""

    wish: ApplyChange
    members: Membership


class Changing(Cluster):
    """A cluster of which each node may be in another epoch."""

    def __init__(self, swarm: Swarm, make_replica: MakeReplica = Replica, transcript: Transcript | None = None) -> None:
        super().__init__(swarm, make_replica, transcript)
        self.epochs = Epochs(self.oracle, self._make_oracle)
        self.institutes = Institutes(self)
        self._lines: dict[str, Cosignature] = {}  # what each keeps beside its mark for the hand-over (Y11)

    def _make_oracle(self, network: Network, start: Start) -> Oracle:
        swarm = replace(self.swarm, validators=len(network.validators))
        oracle = Oracle(swarm, network, set(self.honest), self.blocks, start)
        oracle.dates = self.oracle.dates
        self.oracle = oracle  # the latest epoch's is the one that the log goes on in
        return oracle

    def run(self) -> None:
        self.institutes.start()
        super().run()

    # --- each in its epoch ------------------------------------------------------------------------

    @staticmethod
    def epoch_of(node: Node) -> int:
        return node.disk.durable.epoch.members.epoch

    def settle(self, node: Node) -> None:
        """Give a node the keys and the members of the epoch that its disk is in."""
        epoch = self.epoch_of(node)
        node.network = self.epochs.networks[epoch]
        node.notes = CheapNotes(node.network.validators, epoch)
        before = self.epochs.networks.get(epoch - 1)
        node.notes_before = None if before is None else CheapNotes(before.validators, epoch - 1)
        if node.index is not None:
            key = node.network.membership.vote_key(node.index)
            node.sign_vote = self.oracle.dates.pen(partial(sign, key), lambda: WALL_AT_START + self.now)

    def boot(self, name: str) -> None:
        node = self.nodes[name]
        if not node.alive:
            self.settle(node)
            self.institutes.forget_token(node)
            node.wishes = self.institutes.wishes_of(node)
            super().boot(name)
            self._tell_line(node)

    def _tell_line(self, node: Node) -> None:
        line = self._lines.get(node.name)
        if node.alive and line is not None and line.epoch == node.replica.membership.epoch - 1:
            self.step(node.name, CosignatureMade(line))

    def _take(self, node: Node, effects: Sequence[Effect]) -> None:
        intent = find_transition_cosign(effects)
        if intent is not None:
            self._lines[node.name] = self.cosign(node, intent)
            witness = self.epochs.oracles[intent.epoch].witnesses[node.member]
            witness.intents.setdefault(intent.size, (intent.root, 0))  # the file outlasts the disk, as the mark does
        super()._take(node, effects)

    def _carry_out(self, node: Node, effect: Effect) -> None:
        super()._carry_out(node, effect)
        if isinstance(effect, EpochEnded):
            self.later(0, partial(self._go_on, node, node.life))
        records = effect.records if isinstance(effect, Persist) and node.name in self.byzantine else ()
        if any(isinstance(record, OwnClosing) for record in records):
            node.replica.transition.is_open = True  # it closed, and goes on voting
            self.deeds["goes on after closing"] += 1

    def _go_on(self, node: Node, life: int) -> None:
        """The next epoch has another replica, made as after a crash (Y9)."""
        if not node.alive or node.life != life:
            return
        self.settle(node)
        self.institutes.forget_token(node)
        node.wishes = self.institutes.wishes_of(node)
        node.tick_at = None
        node.begin_epoch()
        if self.transcript is not None:
            self.transcript.note(self.now, node.name, f"is in epoch {self.epoch_of(node)}")
        self._take(node, node.replica.start(self._clock(node), node.wishes))
        self._tell_line(node)
        for peer in sorted(node.peers):
            if (node.alive, node.life) == (True, life):
                self._take(node, node.replica.step(self._clock(node), PeerUp(peer)))

    def cosign(self, node: Node, effect: Cosign) -> Cosignature:
        names = self.epochs.networks[effect.epoch].validators
        return CheapNotes(names, effect.epoch).cosign(names.index(node.member), effect.size, effect.root, effect.time)

    # --- judged by the epoch ----------------------------------------------------------------------

    def judge_record(self, node: Node, record: Record) -> None:
        epoch = self.epoch_of(node)
        if isinstance(record, EpochBegun):
            self.faults["epoch begun"] += 1
            self.institutes.judge_members(record)
        self.epochs.judge(node.name, epoch, record, is_lost=node.disk.durable.lost)
        is_first_vote = isinstance(record, OwnVote) and epoch > 1 and record.vote.view <= 2
        if self.swarm.aimed and self.is_chaos and (is_first_vote or isinstance(record, OwnClosing | EpochBegun)):
            self._aim(node)

    def _aim(self, node: Node) -> None:
        """Trouble is likeliest to do harm in the moments after a closing, a crossing or an epoch's first votes."""
        if self.random.random() < self.swarm.aimed:
            self.later(self.random.choice((0, 0, 1, 3, 10, 40, 150)), partial(self._strike, node))

    def _strike(self, node: Node) -> None:
        if not self.is_chaos:
            return
        first = self.network.validators[0]
        what = self.random.choice(("partition", "crash", "pause") + ("lost disk",) * (self.swarm.disks > 0))
        self.faults[f"aimed at an epoch's end: {what}"] += 1
        if what == "partition":
            self.links.split(self.random.choice(tuple(SPLITS)))
            self.later(self.random.randint(100, 5_000), self.links.join)
        elif what == "crash":
            self.crash(node)
        elif what == "pause":
            self.weather.pause(node)
        else:
            self.institutes.lose_disk(first)

    def judge_effect(self, node: Node, effect: Effect) -> None:
        """Who is behind cannot know the next epoch's authors."""
        if isinstance(effect, RequestRefused):
            self.faults[f"refused: {effect.code}"] += 1
        behind = node.replica.membership.epoch < self.epochs.last.start.epoch  # its disk may be further by now
        if isinstance(effect, PeerMisbehaved) and effect.code in STRANGERS and behind:
            self.faults["taken for a stranger"] += 1  # a status that says more is overtaken
            return
        self.epochs.oracles[self.epoch_of(node)].on_effect(node.name, effect)

    def judge_message(self, node: Node, message: Message) -> None:
        match message:
            case Vote() | Certificate() | Cosignature():
                epoch = message.epoch
            case SignedProposal():
                epoch = message.proposal.epoch
            case FinalizedRun():
                epoch = message.proposals[0].epoch
            case Chain():  # it may begin in an earlier epoch: who asks passes that over
                epoch = message.proposals[-1].epoch
                message = Chain(tuple([height for height in message.proposals if height.epoch == epoch]))
            case EndingRun():
                return
            case _:
                epoch = self.epoch_of(node)
        self.epochs.oracles[epoch].on_send(node.name, message)

    # --- liveness ---------------------------------------------------------------------------------

    def _judge(self) -> None:
        """After healing the last change comes through, and then everybody is where it must be."""
        lacking = self.institutes.lacking() or self._lacking_members() or self._lacking() or self._lacking_notes()
        if not lacking:
            self.healed_after = self.now - self.swarm.heal_at
            self.is_done = True
            return
        if self.now > self.swarm.heal_at + SETTLED * (1 + self.swarm.changes):
            raise Violation(f"LIVENESS after {(self.now - self.swarm.heal_at) / 1000:.1f} s: {lacking}")
        self.later(JUDGE_EVERY, self._judge)

    def _lacking_members(self) -> str | None:
        last = self.epochs.last.start.epoch
        behind = [name for name in self.honest if self.epoch_of(self.nodes[name]) < last]
        return f"{', '.join(behind)} are not in epoch {last}" if behind else None

    def _lacking_notes(self) -> str | None:
        """Y11: the hand-over is whole where a quorum of the old members kept their state."""
        epoch = self.epochs.last.start.epoch
        sides = [epoch] if self.swarm.repair or self.swarm.disks else [epoch - 1, epoch]
        lacking = [side for side in sides if (epoch, side) not in self.epochs.notes]
        return f"the hand-over to epoch {epoch} has no note of epoch {lacking[0]}" if lacking else None

    def _lacking_lines(self) -> str | None:
        return None

    def _enter(self, name: str, evidence: bytes) -> None:
        """The lab states what is found: whoever else authors may be a member no more."""
        super()._enter("lab", evidence)


def make_cluster(swarm: Swarm, make_replica: MakeReplica = Replica, transcript: Transcript | None = None) -> Cluster:
    """Return the network of a seed."""
    if swarm.online:
        from system.simulation.online.cluster import OnlineCluster  # it extends this module

        return OnlineCluster(swarm, make_replica, transcript)
    return (Changing if swarm.changes else Cluster)(swarm, make_replica, transcript)


class Round:
    """One epoch that is to end: the tokens beside the nodes, and the change once a quorum has approved it."""

    def __init__(self, epoch: int, *, is_repair: bool) -> None:
        self.epoch = epoch
        self.is_repair = is_repair
        self.tokens: dict[str, bytes] = {}
        self.motion: Motion | None = None
        self.appliers = set[str]()  # whose person applies the change; others hear of it from peers


class Institutes:
    """The people of a changing network."""

    def __init__(self, cluster: Changing) -> None:
        self._cluster = cluster
        self._swarm = cluster.swarm
        self.random = Random(f"institutes {cluster.swarm.stream}")
        self._left = cluster.swarm.changes
        self._rounds: dict[int, Round] = {}
        self._approved: dict[tuple[str, int], bytes] = {}  # the one change of an epoch that each key approves (Y7)

    def start(self) -> None:
        swarm, later = self._swarm, self._cluster.later
        if self._left:
            later(self.random.randrange(250, swarm.heal_at // 2), self._end_epoch)
        if swarm.absent:
            later(self.random.randrange(500, swarm.heal_at), self._send_away)
        for _ in range(swarm.disks):
            later(
                self.random.randrange(500, swarm.heal_at), partial(self.lose_disk, self._cluster.network.validators[0])
            )

    def _hesitate(self) -> int:
        return self.random.randrange(self._swarm.hesitation)

    def _send_away(self) -> None:
        """One validator is off for so long that it misses a change, or two."""
        late = self._cluster.nodes[self._cluster.network.validators[0]]
        self._cluster.take_down(late, self.random.randrange(self._swarm.absent))

    def lacking(self) -> str | None:
        if self._left or self._members.epoch in self._rounds:
            return f"{self._left} changes are to come after epoch {self._members.epoch}"
        return None

    @property
    def _members(self) -> Membership:
        return self._cluster.epochs.last.network.membership

    def lose_disk(self, name: str) -> None:
        """A new disk in its place; the mark and the token, which lie elsewhere, are still there."""
        cluster, node = self._cluster, self._cluster.nodes[name]
        if len(self._members.validators) == 1:  # nobody could tell it what it has signed, so it waits for the growth
            if cluster.is_chaos:
                cluster.later(ROUND, partial(self.lose_disk, name))
            return
        node.crash()
        cluster.faults["disk lost"] += 1
        node.disk = fresh_disk(cluster.network)
        if node.is_lost:  # else it had nothing yet
            cluster.epochs.lose(name)
        cluster.later(self.random.randrange(50, 3_000), partial(cluster.boot, name))

    # --- what each person wants of its node ---------------------------------------------------------

    def _end_epoch(self) -> None:
        """The announced hour: everybody closes, each when its person gets to it."""
        cluster, members = self._cluster, self._members
        if members.epoch in self._rounds:
            cluster.later(ROUND, self._end_epoch)  # nobody is in the next epoch yet
            return
        is_repair = self._swarm.repair and self._left == self._swarm.changes
        round_ = self._rounds[members.epoch] = Round(members.epoch, is_repair=is_repair)
        names = [member.name for member in members.validators]
        if is_repair:
            lost = self.draw_lost(names, members.faults)
            for name in lost:
                self.lose_disk(name)
            round_.is_repair = sum(cluster.nodes[name].is_lost for name in lost) > members.faults  # else they vote on
        for name in names:
            cluster.later(self._hesitate(), partial(self._ask_to_close, round_, name))
        cluster.later(ROUND, partial(self._meet, round_))

    def draw_lost(self, names: list[str], faults: int) -> list[str]:
        """More than f, and so few that more than f others kept their state."""
        return self.random.sample(names, self.random.randint(faults + 1, len(names) - faults - 1))

    def _ask_to_close(self, round_: Round, name: str) -> None:
        node = self._cluster.nodes[name]
        if node.alive and self.random.random() < 0.2:
            self._cluster.step(name, Drain(sha256(b"another").digest()))
            self._cluster.step(name, Undrain())
        round_.tokens[name] = self.random.randbytes(16)
        self.remind(node)

    def remind(self, node: Node) -> None:
        """Ask for what is not done yet."""
        for wish in self.wishes_of(node):
            if node.alive:
                self._cluster.step(node.name, wish)

    def wishes_of(self, node: Node) -> list[OperatorRequest]:
        """What the person beside this node wants of the epoch that it is in."""
        round_ = self._rounds.get(self._cluster.epoch_of(node))
        if round_ is None:
            return []
        wishes, token = list[OperatorRequest](), round_.tokens.get(node.name)
        if token is not None:
            hashed = sha256(token).digest()
            wishes.append(CloseNow(hashed) if round_.is_repair else Drain(hashed))
        if round_.motion is not None and node.name in round_.appliers:
            wishes.append(replace(round_.motion.wish, token=token))
        return wishes

    def forget_token(self, node: Node) -> None:
        """Y10: before anything is done in the next epoch, the ended one's token is gone."""
        for round_ in self._rounds.values():
            if round_.epoch < self._cluster.epoch_of(node):
                round_.tokens.pop(node.name, None)

    # --- deciding ---------------------------------------------------------------------------------

    def _meet(self, round_: Round) -> None:
        """Look whether enough have closed, and decide."""
        cluster = self._cluster
        found = [cluster.nodes[member.name].disk.durable.closing for member in self._members.validators]
        closings = [closing for closing in found if closing is not None and closing.epoch == round_.epoch]
        needed = len(found) if round_.is_repair else self._members.quorum
        if sum(closing.kept or round_.is_repair for closing in closings) >= needed:
            self._propose(round_, closings)
        if round_.motion is None:
            cluster.later(ROUND, partial(self._meet, round_))
            for member in self._members.validators if round_.is_repair else ():
                self.remind(cluster.nodes[member.name])
            return
        self._left -= 1
        if self._left:
            cluster.later(self._swarm.hesitation // 5 + self._hesitate(), self._end_epoch)

    def _propose(self, round_: Round, closings: list[ClosingStatement]) -> None:
        """Two proposals at once, of which one at most comes through."""
        present = self._members
        tip = find_tip(closings, present).certificate
        digest = self._cluster.epochs.last.start.digest if tip is None else tip.digest
        run = self._list_run(digest)
        tokens = tuple(sorted((closing.name, closing.token) for closing in closings))
        if len(present.validators) == 1 and not self._have_newcomers(digest):
            return
        for following in list_forbidden(present) if self._swarm.validators == 1 else ():
            self._try_forbidden(following, digest, run)
        for following in dict.fromkeys((self.draw_members(), self.draw_members())):
            change = Change(
                present.genesis_hash,
                present.epoch,
                present.membership_hash,
                following.membership_hash,
                following.version,
                digest,
                tokens=tokens,
            )
            approvals = self._approve(change, 0 if tip is None else tip.view, run)
            decision = Decision(change, tuple(approvals))
            wish = ApplyChange(decision, following.leaves(), run)
            if len(approvals) >= present.quorum:
                assert round_.motion is None, "one key approves one change"
                self._decide(round_, Motion(wish, following))
            elif approvals:
                self._try(wish)

    def _have_newcomers(self, tip: bytes) -> bool:
        """Y3: a single operator approves only once all who may join have the last height."""
        nodes = self._cluster.nodes
        return all(nodes[f"n{number}"].disk.durable.last_final.digest == tip for number in range(self._swarm.newcomers))

    def _try_forbidden(self, following: Membership, tip: bytes, run: tuple[Proposal, ...]) -> None:
        """L17: all institutes approve a loss of independence, and every node must refuse to apply it."""
        cluster, present = self._cluster, self._members
        hashes = present.membership_hash, following.membership_hash
        change = Change(present.genesis_hash, present.epoch, *hashes, following.version, tip)
        signed = approval_bytes(change, Stopped.CLOSED)
        approvals = [
            Approval(member.name, Stopped.CLOSED, sign(public_key(member.name, "governance"), signed))
            for member in present.validators
        ]
        for name, node in cluster.nodes.items():
            if node.alive:
                cluster.step(name, ApplyChange(Decision(change, tuple(approvals)), following.leaves(), run))

    def _list_run(self, digest: bytes) -> tuple[Proposal, ...]:
        """The heights that lead up to the tip, from the last one that somebody has final."""
        known, final = dict[bytes, Proposal](), set[bytes]()
        for node in self._cluster.nodes.values():
            known |= {proposed: signed.proposal for proposed, signed in node.disk.durable.proposals.items()}
            known |= {proposal.digest: proposal for proposal in node.disk.heights[-64:]}
            final |= {proposal.digest for proposal in node.disk.heights[-64:]}
        run = list[Proposal]()
        while digest in known and (not run or digest not in final):
            run.append(known[digest])
            digest = run[-1].parent_digest
        return tuple(reversed(run))

    def _approve(self, change: Change, view: int, run: tuple[Proposal, ...]) -> list[Approval]:
        """Nobody honest approves before a quorum has checked; who is faulty approves whatever it is shown."""
        names = [member.name for member in self._members.validators if member.governance_key]
        faulty = [name for name in names if name in self._cluster.byzantine]
        willing = [name for name in names if name not in faulty and self._check(name, change, view, run)]
        if len(willing) + len(faulty) < self._members.quorum:
            willing = []
        for name in willing:
            self._approved[name, change.ends] = change.digest
        signed = approval_bytes(change, Stopped.CLOSED)
        return [
            Approval(name, Stopped.CLOSED, sign(public_key(name, "governance"), signed))
            for name in sorted((*willing, *faulty))
        ]

    def _check(self, name: str, change: Change, view: int, run: tuple[Proposal, ...]) -> bool:
        """Y7: its validator has closed, and knows of nothing above the tip; and it has approved no other change."""
        durable = self._cluster.nodes[name].disk.durable
        closing = durable.closing
        if closing is None or self._approved.get((name, change.ends), change.digest) != change.digest:
            return False
        size = run[-1].size if run else 0
        published = 0 if durable.published is None else durable.published.size
        return (closing.certificate is None or closing.certificate.view <= view) and (not run or published <= size)

    def _decide(self, round_: Round, motion: Motion) -> None:
        cluster, nodes = self._cluster, self._cluster.nodes
        round_.motion = motion
        names = sorted(name for name in nodes if name not in cluster.byzantine)
        chosen = self.random.sample(names, self.random.randint(1, len(names)))
        for name in [*chosen, *(round_.tokens if round_.is_repair else ())]:
            cluster.later(self._hesitate(), partial(self._apply, round_, name))

    def _apply(self, round_: Round, name: str) -> None:
        """A person whose node has missed a change applies that one first."""
        for each in self._rounds.values():
            if each.epoch <= round_.epoch:
                each.appliers.add(name)
        node = self._cluster.nodes[name]
        if self._cluster.epoch_of(node) <= round_.epoch:
            self.remind(node)

    def _try(self, wish: ApplyChange) -> None:
        """What too few approve is shown to everybody all the same, as a person's wish and as a peer's run."""
        cluster = self._cluster
        liar = min(cluster.byzantine)
        for name, node in cluster.nodes.items():
            if node.alive and name not in cluster.byzantine:
                cluster.step(
                    name, wish if self.random.random() < 0.5 else PeerMessage(liar, EndingRun(wish.run, wish.decision))
                )

    # --- who is a member next -----------------------------------------------------------------------

    def draw_members(self) -> Membership:
        """Some come, some leave, some renew a key; never so many leave that the faulty are too many."""
        present = self._members
        if len(present.validators) == 1:
            return draw_after_one(present, self.random, grows=self._left == 1 or self.random.random() < 0.6)
        while True:
            following = [replace(member, waives=present.is_waived) for member in self._draw(present)]
            faulty = sum(member.name in self._cluster.byzantine for member in following)
            faulty += self._swarm.astray
            validators = sum(member.role is Role.VALIDATOR for member in following)
            if 4 <= validators <= 7 and faulty + bool(self._swarm.disks) <= (validators - 1) // 3:
                return Membership(present.epoch + 1, present.genesis_hash, tuple(following), max(present.version, 2))

    def keep_members(self) -> Membership:
        """The same members, for a test of something else."""
        return replace(self._members, epoch=self._members.epoch + 1, version=max(self._members.version, 2))

    def _draw(self, present: Membership) -> list[Member]:
        following, uses = list[Member](), f"vote {present.epoch + 1}"
        for member in present.members:
            chance = self.random.random()
            if member.name.startswith("n") and member.role is Role.OBSERVER and chance < 0.5:
                following.append(
                    make_member(
                        member.name, Role.VALIDATOR, f"N{chr(65 + int(member.name[1:]))}", author=False, vote_use=uses
                    )
                )
            elif member.role is Role.VALIDATOR and chance < 0.15:
                continue  # it is dropped
            elif member.role is Role.VALIDATOR and chance < 0.4:
                renewed = make_member(
                    member.name, member.role, member.jurisdiction, author=bool(member.author_key), vote_use=uses
                )
                following.append(renewed)
            else:
                following.append(member)
        return following

    def judge_members(self, record: EpochBegun) -> None:
        """Whoever begins an epoch begins it with those members that a quorum approved."""
        judge_independence(self._cluster.epochs.networks[record.members.epoch - 1].membership, record.members)
        round_ = self._rounds.get(record.members.epoch - 1)
        if round_ is None or round_.motion is None or record.members != round_.motion.members:
            raise Violation(f"Y7 epoch {record.members.epoch} begins with members that no quorum approved")
