"""What a seed draws: the members, the log's history, and each faulty member's behaviour.

A behaviour is a random set of independent faults. Most combine a message type, a change to its content, a way of
delivering it and some peers. Each seed leaves most combinations out, so that one fault does not hide another (swarm
testing). Each message type has its own random stream, so a new type leaves the other faults of a seed unchanged.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import Enum
from random import Random

from glasslog.consensus.messages import BlockBody, RunRequest, SignedProposal, VoteKind
from glasslog.limits import BLOCK_BYTES_MAX, PENDING_BLOCKS_PER_AUTHOR_MAX
from glasslog.rule_versions import ONLINE_CHANGES_FROM
from system.simulation.persistent.generator import BUILDERS, RESPONSES
from system.simulation.persistent.network import NODE_TIMING

PERIODS = (150, 400, 400, 600, 900, 2_500)  # ms, on both sides of a node's timers
WEIGHTS: dict[type, int] = {BlockBody: 6, SignedProposal: 2}  # replicas wait for these types, and store them
SLOW_FACTOR = 10
BULK_AUTHOR = "bulk"


class Content(Enum):
    """How a faulty member changes a message."""

    UNCHANGED = "unchanged"
    TRUNCATED = "truncated"
    MUTATED = "with an extreme or invented field"
    INFLATED = "with a list of invented elements"
    REPLAYED = "replaced by an earlier one"
    REBUILT = "replaced by another plausible one"


class Delivery(Enum):
    """When a faulty member sends a message."""

    NEVER = "never"
    PROMPT = "at once"
    LATE = "after {} ms"
    DRIPPED = "one every {} ms"
    REPEATED = "again every {} ms"


class Replay(Enum):
    """What a faulty member makes of the views that a node has missed."""

    NULLIFIED = "nullify certificates"
    NOTARIZED = "notarize certificates"
    FINALIZED = "finalize certificates"
    RUNS = "runs of one height"
    OLD_PARENT = "proposals on that node's last height"


@dataclass(frozen=True)
class Tampering:
    """Changes the messages of one type that the member's replica sends, including its responses."""

    member: str
    peers: tuple[str, ...]
    kind: type
    content: Content
    delivery: Delivery
    period: int

    def __str__(self) -> str:
        kind, peers = self.kind.__name__, ", ".join(self.peers)
        if self.delivery is Delivery.NEVER:
            return f"{self.member} withholds each {kind} from {peers}"
        when = self.delivery.value.format(self.period)
        return f"{self.member} sends each {kind} to {peers} {self.content.value}, {when}"


@dataclass(frozen=True)
class WrongResponse:
    """Answers one type of request with generated messages, in place of the member's replica."""

    member: str
    request: type
    kind: type
    content: Content
    pieces: int = 1
    is_early: bool = False  # also as soon as a peer's status shows that it is behind

    def __str__(self) -> str:
        what = f"{self.pieces} generated {self.kind.__name__}, {self.content.value}"
        early = ", even before it is asked" if self.is_early else ""
        return f"{self.member} answers each {self.request.__name__} with {what}{early}"


@dataclass(frozen=True)
class Unsolicited:
    """Keeps sending generated messages that nobody requested."""

    member: str
    peers: tuple[str, ...]
    kind: type
    content: Content
    period: int

    def __str__(self) -> str:
        what = f"a generated {self.kind.__name__}, {self.content.value},"
        return f"{self.member} sends {what} to {', '.join(self.peers)} every {self.period} ms"


@dataclass(frozen=True)
class Authoring:
    """Signs chains of blocks whenever an honest author is about to submit, and deals them out to the validators."""

    member: str
    length: int
    forks: int
    leader_only: bool
    newest_first: bool
    in_own_view: bool  # only when the member leads the current view
    drip: int | None  # ms between the blocks that each validator was not given at first
    repeat: int | None  # ms between repetitions of the member's last finalized block

    def __str__(self) -> str:
        receivers = "the leader" if self.leader_only else "each validator"
        order = "newest" if self.newest_first else "oldest"
        rest = "" if self.drip is None else f", and a block of the other chains every {self.drip} ms"
        if self.repeat is not None:
            rest += f", and repeats its last finalized block every {self.repeat} ms"
        chains = f"{self.forks} chain(s) of {self.length} block(s)"
        when = " when it leads" if self.in_own_view else ""
        return f"{self.member} signs {chains}{when}, gives one to {receivers}, {order} block first{rest}"


@dataclass(frozen=True)
class Abstention:
    """Stops sending some kinds of vote after a while."""

    member: str
    kinds: tuple[VoteKind, ...]
    after: int

    def __str__(self) -> str:
        kinds = ", ".join(kind.name.lower() for kind in self.kinds)
        return f"{self.member} stops voting ({kinds}) {self.after} ms after the faults begin"


@dataclass(frozen=True)
class Replaying:
    """Sends the absent node messages about the gap when it returns."""

    member: str
    what: Replay
    count: int
    delay: int = 0

    def __str__(self) -> str:
        return f"{self.member} sends the returning node {self.count} {self.what.value} after {self.delay} ms"


@dataclass(frozen=True)
class Flooding:
    """Signs valid blocks as fast as the log takes them, while the flood lasts."""

    member: str
    peers: tuple[str, ...]
    ahead: int = 4  # blocks that are not final
    blocks_per_quota: int = 1

    def __str__(self) -> str:
        blocks = f"{self.ahead} blocks of 1/{self.blocks_per_quota} of its quota"
        return f"{self.member} keeps {blocks} waiting at {', '.join(self.peers)}"


@dataclass(frozen=True)
class Dating:
    """Dates its heights as early or as late as the voters allow, or later, while the flood lasts."""

    member: str
    period: int

    def __str__(self) -> str:
        return f"{self.member} chooses another time for its heights every {self.period} ms"


Fault = Tampering | WrongResponse | Unsolicited | Authoring | Abstention | Replaying | Flooding | Dating


@dataclass(frozen=True)
class Gap:
    """The history that the absent node has missed before a run begins."""

    views: int
    heights: int


@dataclass(frozen=True)
class Flood:
    """A period in which authors use their full quota. At its end, all faulty members fall silent."""

    duration: int
    has_honest_bulk: bool = False  # an honest author also logs all that it can pay for
    restarts: int = 0
    reconfigurations: int = 0
    clock_steps: int = 0
    wrong_clocks: tuple[str, ...] = ()  # honest validators whose clocks may step by up to an hour
    disconnects: bool = True  # otherwise the faulty members keep their connections


@dataclass(frozen=True)
class Plan:
    """One run. Times are in milliseconds."""

    validators: int
    seed: int
    rules: int = ONLINE_CHANGES_FROM
    faulty: tuple[str, ...] = ()  # validators and labs
    faults: tuple[Fault, ...] = ()
    authors: tuple[str, ...] = ("lab",)  # the honest members that submit blocks
    delay: int = 20  # between honest members; each link has between half of this and all of it
    faulty_delay: int = 20
    bandwidth: int | None = None  # bytes per millisecond
    absent: str | None = None  # an honest validator or the observer "watch", which is down at first
    missed_blocks: int = 0
    missed_epochs: int = 0
    removed: tuple[str, ...] = ()  # faulty members that the first reconfiguration removes
    lost_votes: VoteKind | None = None  # honest validators miss these for a moment, before the faults begin
    faults_begin_early: bool = True  # otherwise when the absent node returns
    far_behind: int = NODE_TIMING.far_behind  # heights; smaller in some seeds, because simulated logs are short
    rounds: int = 3  # of honest submissions, once every honest node is running
    burst: int = 1  # blocks of each honest author in a round
    pause: int = 300  # before each round
    follows_growth: bool = True  # the run continues while a node's memory or disk grows, which can take long
    # Magnitudes (magnitude_plan.py).
    quota_bytes: int = BLOCK_BYTES_MAX
    slow: str | None = None  # an honest validator whose links have ten times the delay and a tenth of the bandwidth
    gap: Gap | None = None
    flood: Flood | None = None

    @property
    def labs(self) -> tuple[str, ...]:
        bulk = (BULK_AUTHOR,) if self.flood is not None and self.flood.has_honest_bulk else ()
        return ("lab", *bulk, *(name for name in self.faulty if name.endswith("-lab")))

    @property
    def observers(self) -> tuple[str, ...]:
        return ("watch",) if self.absent == "watch" else ()

    @property
    def names(self) -> tuple[str, ...]:
        return (*(f"v{number}" for number in range(self.validators)), *self.labs, *self.observers)

    @property
    def honest(self) -> tuple[str, ...]:
        return tuple(name for name in self.names if name not in self.faulty)

    def __str__(self) -> str:
        rate = "unlimited bandwidth" if self.bandwidth is None else f"{self.bandwidth} kB/s"
        lines = [
            f"seed {self.seed} under rules version {self.rules}",
            f"honest are {', '.join(self.honest)}; faulty are {', '.join(self.faulty)}",
            f"links take up to {self.delay} ms, and {self.faulty_delay} ms for faulty members, with {rate}",
            f"a node is far behind after {self.far_behind} heights",
        ]
        if self.slow is not None:
            lines.append(f"the links of {self.slow} are {SLOW_FACTOR} times slower")
        if self.gap is not None:
            lines.append(f"{self.absent} has missed {self.gap.heights} heights in {self.gap.views} views")
        if self.flood is not None:
            lines.append(f"the quota is {self.quota_bytes} bytes; {self.flood}")
        return "\n".join([*lines, *(f"  {fault}" for fault in self.faults)])


def draw_plan(validators: int, seed: int, rules: int = ONLINE_CHANGES_FROM) -> Plan:
    """Draw a run in which the honest validators that are running form a quorum whenever faults are active."""
    random = Random(f"persistent {validators} {seed}")
    names, tolerated = [f"v{number}" for number in range(validators)], (validators - 1) // 3
    random.shuffle(names)
    byzantine = sorted(names[: random.choice((0, 1, tolerated))])
    # The names sort before and after the honest ones, in case a replica breaks ties by name.
    labs = random.sample(("bad-lab", "worse-lab"), random.choice((0, 0, 0, 1) if byzantine else (1, 1, 1, 2)))
    delay = random.choice((10, 20, 50, 100))
    plan = Plan(
        validators,
        seed,
        rules=max(rules, ONLINE_CHANGES_FROM),
        faulty=(*byzantine, *labs),
        authors=("lab", names[-1]) if random.random() < 0.2 else ("lab",),
        delay=delay,
        faulty_delay=random.choice((4, 4, delay)),
        bandwidth=random.choice((None, None, 1_250)),
        rounds=validators,
        burst=random.choice((1, 1, 1, 2)),
        pause=random.choice((0, 300, 800)),
        follows_growth=seed % 4 == 0,
    )
    if random.random() < 0.5:
        absent = random.choice(("watch", names[-2]))
        lost_votes = random.choice((None, VoteKind.FINALIZE, *[VoteKind.NOTARIZE if absent == "watch" else None] * 2))
        has_quorum = absent == "watch" or len(byzantine) < tolerated
        removable = [*labs, *(byzantine[:1] if validators > 4 else [])]
        plan = replace(
            plan,
            absent=absent,
            missed_blocks=random.choice((2, 3, 5, 10)),
            missed_epochs=random.choice((0, 0, 1, 1, 2)),
            removed=tuple(name for name in removable if random.random() < 0.5),
            lost_votes=lost_votes,
            faults_begin_early=has_quorum and lost_votes is None and random.random() < 0.5,
            far_behind=random.choice((1, 2, plan.far_behind)),
            rounds=2,
        )
    return replace(plan, faults=tuple(fault for member in plan.faulty for fault in draw_faults(plan, member)))


def draw_faults(plan: Plan, member: str) -> Iterator[Fault]:
    """Draw a member's faults in single messages and in authoring."""
    stream = f"persistent {plan.validators} {plan.seed} {member}"
    random = Random(stream)
    victim = plan.absent or random.choice([name for name in plan.honest if name != "lab"])
    some = tuple(name for name in plan.honest if name == victim or random.random() < 0.5)
    audiences = ((victim,), (victim,), some, plan.honest)
    tampering, unsolicited = random.choice((0.1, 0.1, 0.3)), random.choice((0.0, 0.0, 0.04, 0.1))
    # Other faults get a member's blocks rejected or fetched elsewhere, so some labs misbehave only as authors.
    only_authors = member in plan.labs and plan.absent is None and random.random() < 0.3
    lengths = (6,) if only_authors else (1, 1, 1, 1, 2, 6)
    if only_authors or random.random() < (0.3 if plan.absent else 0.85):
        yield Authoring(
            member,
            length=random.choice((*lengths, PENDING_BLOCKS_PER_AUTHOR_MAX)),
            forks=random.choice((1, 2, plan.validators, 2 if member in plan.labs else 1)),
            leader_only=random.random() < 0.3,
            newest_first=random.random() < 0.7,
            in_own_view=member not in plan.labs and random.random() < 0.6,
            drip=random.choice(PERIODS) if random.random() < 0.7 else None,
            repeat=random.choice((None, None, 150, 150, 400)),
        )
    if only_authors:
        return
    if member not in plan.labs and random.random() < 0.5:
        kinds = random.choice((tuple(VoteKind), (random.choice(list(VoteKind)),)))
        yield Abstention(member, kinds, random.choice((0, random.randrange(5_000))))
    for kind in BUILDERS:
        random, weight = Random(f"{stream} {kind.__name__}"), WEIGHTS.get(kind, 1)
        if random.random() < tampering * weight:
            content = random.choice((Content.UNCHANGED, Content.TRUNCATED, *Content))
            delivery = random.choice((Delivery.NEVER, Delivery.REPEATED, Delivery.REPEATED, *Delivery))
            yield Tampering(member, random.choice(audiences), kind, content, delivery, random.choice(PERIODS))
        if random.random() < unsolicited * weight:
            peers = random.choice(audiences)
            period = random.choice((40, 150, 400) if len(peers) == 1 else PERIODS)
            contents = (Content.UNCHANGED, Content.MUTATED, Content.TRUNCATED, Content.INFLATED, Content.REPLAYED)
            content = random.choice((*contents[:2], *contents))
            if content is Content.INFLATED:
                period = max(period, 400)  # large messages are costly to simulate
            yield Unsolicited(member, peers, kind, content, period)
        if kind in RESPONSES and random.random() < 0.4:
            content = random.choice((Content.UNCHANGED, Content.UNCHANGED, Content.MUTATED, Content.TRUNCATED))
            response = random.choice((RESPONSES[kind][0], random.choice(RESPONSES[kind])))
            is_early = kind is RunRequest and random.random() < 0.6
            yield WrongResponse(member, kind, response, content, random.choice((1, 3, 6)), is_early)
