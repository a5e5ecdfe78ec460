"""What one seed is: every seed draws its whole configuration, so that rare mixes of faults are met too."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from random import Random

from glasslog.consensus.config import Timing
from glasslog.ledger import budget
from glasslog.rule_versions import BUDGETS_FROM, NEWEST
from system.simulation.byzantine import registry
from system.simulation.links import DISTRIBUTIONS, SPLITS
from system.simulation.suite import QUOTA_BYTES

BEHAVIOURS = tuple(registry.BEHAVIOURS)
FORKERS = ("forking", "one-copy", "misnumbering")
LOSSES = ("wiped", "rolled back", "without its mark")
IMAGE = "rolled back with its mark"
REST = 25_000  # ms without a height: a leader that dates back has all of it before it
RESTFUL = ("silent", "withholding", "replaying", "flooding", "dating", "asking")  # leave no evidence to be entered
RULES = (1, 3, 4, 4)  # what a campaign's seeds choose from
BLOCK_COST_MS = budget.compute_cost(QUOTA_BYTES, [0])  # every simulated block is charged the minimum
SPENT_BLOCKS_MAX = 8  # an author with more blocks keeps its savings, or its seed would take minutes

CLOSING_LIARS = ("silent", "double-voting", "nullify-and-finalize", "withholding", "replaying")  # go on in any epoch

# The stages of an online reconfiguration, as one member passes through them.
STAGES = ("approved", "ready", "proposed", "notarized", "finalized", "crossed", "voted in the next epoch")
SCENARIOS = (
    "byzantine first",
    "disks",
    "closing",
    "expiring",
    "byzantine",
    "disks",
    "second crossing",
    "unready",
    "closing",
    "disks",
    "byzantine first",
    "expiring",
    "old tip",
    "skipped",
    "disks",
    "byzantine first",
    "closing",
    "disks",
    "byzantine first",
)


@dataclass(frozen=True)
class Swarm:
    """One run's configuration. Times in milliseconds of simulated time, probabilities in 0..1."""

    validators: int
    seed: int
    chance: int = 0  # which of many runs with this configuration
    heal_at: int = 6_000
    deadline: int = 45_000  # after healing, until all is final and published; see longest_way
    rules: int = NEWEST.version  # a closing adopts at least 2, and an online reconfiguration needs at least 3
    spent: bool = False  # the authors begin without savings, so that a few blocks reach their byte budgets (L18)
    # Links. Each directed one has these, or, where uneven, multiples of its own.
    uneven: bool = False
    loss: float = 0.0
    duplicate: float = 0.0
    late: float = 0.0  # of a message being held back for up to 3 s
    reorder: float = 0.0  # of a message being overtaken by the next few
    delay: float = 30.0  # mean
    distribution: str = "exponential"  # of delays; mixed: every link another
    bandwidth: float = 0.0  # bytes a millisecond; 0: no limit
    partition: float = 0.0  # of a new partition, a second
    split: str = "any"  # which kind of partition
    moving: bool = False  # partitions move on by one member now and then
    cut_off: int = 0  # the first validator is heard by nobody and hears nobody for so long before healing
    # Nodes.
    busy: int = 0  # what arrives waits up to this, and all that came meanwhile is one step
    crash: float = 0.0  # of a node, a second
    crash_at_boundary: float = 0.0  # between two effects of a step that persists something
    storm: float = 0.0  # of a crash taking every honest node with it
    pause: float = 0.0  # of a node being stopped for up to 8 s, a second
    sync: int = 0  # a synced write takes up to this; 0: at once, and a crash may fall between any two effects
    slow_disk: float = 0.0  # of a node's synced writes taking up to 3 s for a while, a second
    full_disk: float = 0.0  # of a node's writes failing for a while, a second
    clock_skew: int = 0  # wall clocks are off by up to this
    clock_jump: bool = False  # before healing wall clocks jump by up to an hour
    drift: int = 0  # monotonic clocks are off by up to this, per thousand
    astray: int = 0  # the first so many validators' clocks are wrong by up to weeks, jump, and stay so after healing
    lost: str | None = None  # how a validator loses its state, see LOSSES
    losers: int = 1  # the first so many validators may be the one
    losses: int = 1  # so many times
    disks: int = 0  # when all is final and nobody submits, so many validators lose theirs, one after another
    absent: int = 0  # and another validator is down meanwhile, for up to this
    # Members.
    behaviours: tuple[str, ...] = ()  # of the faulty validators, which are the last ones
    forker: str | None = None  # a faulty author's behaviour
    blocks: int = 3  # an author publishes before healing
    tail: int = 1  # and after
    tail_gap: int = 400
    authoring_validator: bool = False
    observer: bool = False
    changes: int = 0  # so many epochs end before healing (changes.py)
    newcomers: int = 0  # observers that may become validators
    repair: bool = False  # one of the changes mends a network of which more than f validators lost their disks
    hesitation: int = 10_000  # people take up to this to close or to apply
    aimed: float = 0.0  # of a fault right after a node closed, crossed or first voted in an epoch
    online: str | None = None  # one of SCENARIOS: consensus decides the changes (online/cluster.py)
    competing: int = 1  # reconfigurations that are approved at the same time
    obstructed: int = 0  # reconfiguration proposals whose votes the network drops
    victims: tuple[str, ...] = ()  # members that lose their disks, up to ``losses`` times each
    loss_stage: str | None = None  # when they lose them: one of STAGES, or "closed"
    closing_stage: str | None = None  # when the operators begin a closing that races the reconfiguration
    wary: bool = False  # honest validators look for own votes that their disks lack, as nodes do (A20, A21)
    far_behind: int = Timing().far_behind  # heights (A22); smaller in some seeds, because simulated logs are short
    # Bytes that a leader proposes without Haves (A9), by validator and repeated. Simulated blocks are small, so smaller
    # values stand for large blocks, and 0 for a validator of 0.3.0.
    without_haves: tuple[int, ...] = (Timing().without_haves,)
    quorum_judged: int = 0  # certificates are judged by this quorum instead; only a planted fault changes it
    timing: Timing = field(default_factory=Timing)

    @property
    def stream(self) -> str:
        """What all chance in a run comes from."""
        return f"{self.validators} {self.seed} {self.chance}"

    @property
    def faults(self) -> int:
        """f, by the simulation's own arithmetic."""
        return (self.validators - 1) // 3

    @property
    def liars(self) -> int:
        """How many validators may say what is not so. Who is silent lies to nobody."""
        return sum(behaviour != "silent" for behaviour in self.behaviours)

    @property
    def quorum(self) -> int:
        """n - f, by the simulation's own arithmetic."""
        return self.quorum_judged or self.validators - self.faults


def longest_way(faults: int, timing: Timing) -> int:
    """Return the milliseconds in which a healed network has to come to an end.

    Views may have grown to the longest timeout while nothing worked. The one that healing finds runs out, then the
    leaders that cannot propose (faulty or lost, f of them) may come one after another, and one view more catches up.
    """
    return (faults + 2) * timing.timeout_max


def draw(validators: int, seed: int, *, lost: bool = False) -> Swarm:
    """Draw a configuration with at most f faulty validators; who loses its state counts among them (A10)."""
    rng = Random(f"{validators} {seed} {lost}")
    tolerated = (validators - 1) // 3
    losers = rng.randint(1, tolerated) if lost else 1
    faulty = min(tolerated - losers * lost, rng.choice((0, 1, 1, 2, tolerated)))
    # A few runs are long and quiet: clocks drift apart, members rest, and statuses keep coming.
    is_long = rng.random() < 0.05
    return Swarm(
        validators,
        seed,
        heal_at=rng.randrange(60_000, 240_000) if is_long else rng.randrange(1_500, 9_000),
        deadline=longest_way(tolerated, Timing()),
        uneven=rng.random() < 0.4,
        loss=rng.choice((0.0, 0.02, 0.1, 0.25)),
        duplicate=rng.choice((0.0, 0.0, 0.05)),
        late=rng.choice((0.0, 0.0, 0.02, 0.1)),
        reorder=rng.choice((0.0, 0.0, 0.1)),
        delay=rng.choice((5.0, 20.0, 40.0, 120.0)),
        distribution=rng.choice((*DISTRIBUTIONS, "mixed")),
        bandwidth=rng.choice((0.0, 0.0, 0.0, 2.0, 20.0)),
        partition=rng.choice((0.0, 0.1, 0.5)),
        split=rng.choice(("any", *SPLITS)),
        moving=rng.random() < 0.3,
        crash=rng.choice((0.0, 0.02, 0.1)),
        crash_at_boundary=rng.choice((0.0, 0.005, 0.03, 0.1)),
        storm=rng.choice((0.0, 0.1, 0.7)),
        pause=rng.choice((0.0, 0.0, 0.02, 0.2)),
        sync=rng.choice((0, 0, 2, 15, 100)),
        slow_disk=rng.choice((0.0, 0.0, 0.05)),
        full_disk=rng.choice((0.0, 0.0, 0.05)),
        clock_skew=rng.choice((0, 100, 4_000)),
        clock_jump=rng.random() < 0.1,
        drift=rng.choice((0, 0, 1, 50)),
        lost=rng.choice(LOSSES) if lost else None,
        losers=losers,
        losses=rng.choice((1, 1, 2, 3)),
        behaviours=tuple(rng.choice(BEHAVIOURS) for _ in range(faulty)),
        forker=rng.choice((None, None, *FORKERS)),
        blocks=rng.randrange(1, 5),
        tail=rng.choice((0, 1, 1, 2)),
        authoring_validator=rng.random() < 0.2,
        observer=rng.random() < 0.3,
        wary=rng.random() < 0.7,
        busy=rng.choice((0, 0, 3, 30)),
        far_behind=rng.choice((1, 2, Swarm.far_behind, Swarm.far_behind)),
        without_haves=rng.choice(((0,), (500,), (0, *Swarm.without_haves), Swarm.without_haves, Swarm.without_haves)),
    )


def draw_clocks(validators: int, seed: int) -> Swarm:
    """Draw clocks that are wrong for good and leaders that date their heights: at most f together (O3).

    Others may be dead, and f in all be faulty: then the log needs those whose clocks are wrong (O2).
    """
    swarm, rng = draw(validators, seed), Random(f"clocks {validators} {seed}")
    astray = rng.randint(0, swarm.faults)
    liars = rng.randint(0 if astray else 1, swarm.faults - astray)
    dead = rng.randint(0, swarm.faults - liars)
    return replace(
        swarm,
        heal_at=min(swarm.heal_at, 9_000),
        deadline=swarm.deadline + 4 * REST,
        clock_jump=False,  # else more than f may be wrong
        astray=astray,
        behaviours=(
            *(rng.choice(("dating", "dating", "dating", rng.choice(BEHAVIOURS))) for _ in range(liars)),
            *("silent",) * dead,
        ),
        tail=4,
        tail_gap=rng.choice((400, REST, REST)),
    )


def draw_quiet(validators: int, seed: int) -> Swarm:
    """Draw lost state on a log on which nobody submits anything any more (A10, A12)."""
    swarm, rng = draw(validators, seed, lost=True), Random(f"quiet {validators} {seed}")
    return replace(
        swarm,
        heal_at=min(swarm.heal_at, 9_000),
        behaviours=tuple(rng.choice(RESTFUL) for _ in swarm.behaviours),
        tail=0,
        disks=rng.choice((0, 1, 2, validators)),
        absent=rng.choice((0, 0, 10_000, 60_000)),
    )


def draw_behind(validators: int, seed: int) -> Swarm:
    """Draw one validator that is cut off under load, while f others finalize nothing and later fall silent (A18)."""
    swarm, rng = draw(validators, seed), Random(f"behind {validators} {seed}")
    cut_off = rng.randrange(4_000, 12_000)
    return Swarm(
        validators,
        seed,
        heal_at=cut_off + 1_000,
        deadline=swarm.deadline,
        uneven=swarm.uneven,
        loss=min(swarm.loss, 0.02),
        delay=rng.choice((3.0, 10.0)),
        distribution=swarm.distribution,
        cut_off=cut_off,
        sync=min(swarm.sync, 2),
        clock_skew=swarm.clock_skew,
        behaviours=("never-final",) * swarm.faults,
        blocks=cut_off // 100,
        tail=2,
        tail_gap=8_000,
        wary=swarm.wary,
        far_behind=swarm.far_behind,
    )


def draw_changes(validators: int, seed: int) -> Swarm:
    """Draw a network whose members change under load (specs/protocol/epochs.md).

    Its faulty validators close and go on voting, or one loses its disk, comes late or has a wrong clock, or a change
    has to mend more than f lost disks. In most seeds people are brisk: then the weather meets the epoch's end, and a
    seed costs little else. In every tenth they are slow, and there are more changes, members and blocks.
    """
    swarm, rng = draw(validators, seed), Random(f"changes {validators} {seed}")
    trouble = rng.choice(("liars", "liars", "disks", "repair", "late", "clocks", "none"))
    is_slow = seed % 10 == 9
    heal_at = rng.randrange(8_000, 40_000) if is_slow else rng.randrange(2_000, 6_000)
    return replace(
        swarm,
        heal_at=heal_at,
        clock_jump=False,
        astray=swarm.faults if trouble == "clocks" else 0,
        changes=rng.choice((1, 2, 2, 3) if is_slow else (1, 1, 1, 2)),
        hesitation=10_000 if is_slow else rng.choice((20, 300, 1_000)),
        aimed=rng.choice((0.0, 0.1, 0.35)),
        newcomers=rng.randrange(4) if is_slow else rng.choice((0, 0, 1)),
        observer=swarm.observer and is_slow,
        repair=trouble == "repair",
        disks=rng.randint(1, 3) if trouble == "disks" else 0,
        absent=(60_000 if is_slow else 8_000) * (trouble == "late"),
        behaviours=tuple(rng.choice(CLOSING_LIARS) for _ in range(swarm.faults)) if trouble == "liars" else (),
        forker=None,
        blocks=heal_at // rng.choice((500, 2_000, 8_000)) if is_slow else rng.randint(1, 3),
        tail=3 if is_slow else 1,
        tail_gap=rng.choice((400, 4_000)),
        authoring_validator=False,
    )


def draw_growth(_validators: int, seed: int) -> Swarm:
    """Draw a single operator's log (L17), which in three seeds of four grows to four validators (growth.py).

    One validator tolerates no Byzantine fault and no lost disk, so a disk is lost only after the growth.
    """
    swarm, rng = draw(1, seed), Random(f"growth {seed}")
    if seed % 4 == 0:
        return swarm
    is_slow = seed % 10 == 9
    heal_at = rng.randrange(8_000, 40_000) if is_slow else rng.randrange(6_000, 16_000)
    trouble = rng.choice(("disks", "late", "none"))
    return replace(
        swarm,
        heal_at=heal_at,
        clock_jump=False,
        changes=rng.choice((1, 1, 2, 3)),
        hesitation=10_000 if is_slow else rng.choice((20, 300, 1_000)),
        aimed=rng.choice((0.1, 0.35, 0.7)),
        newcomers=3,
        observer=False,
        disks=rng.randint(1, 3) if trouble == "disks" else 0,
        absent=8_000 * (trouble == "late"),
        forker=None,
        blocks=heal_at // 2_000 if is_slow else rng.randint(1, 3),
        authoring_validator=swarm.authoring_validator and trouble != "disks",
    )


def draw_online(validators: int, seed: int) -> Swarm:
    """Draw online reconfigurations (RC1 to RC8). The seed selects a scenario, and other faults are added at random."""
    swarm, rng = draw(validators, seed), Random(f"online {validators} {seed}")
    scenario = SCENARIOS[seed % len(SCENARIOS)]
    if rng.random() < 0.65 or scenario in ("second crossing", "skipped"):  # these need a reliable network
        swarm = Swarm(validators, seed, delay=10.0, sync=min(swarm.sync, 2), wary=swarm.wary, busy=20)
    races = scenario == "closing" or (scenario == "disks" and rng.random() < 0.2)
    has_losses = scenario in ("disks", "second crossing") or (races and rng.random() < 0.4)
    names = rng.sample(("n0", "v0", "v1", "v2"), swarm.faults)
    victims = tuple(names[: rng.choice((1, 1, 2))]) if has_losses else ()
    others = [rng.choice(("reconfiguring", *CLOSING_LIARS[1:])) for _ in range(swarm.faults)]
    swarm = replace(
        swarm,
        online=scenario,
        heal_at=rng.randrange(4_000, 9_000),
        clock_jump=False,
        changes=2 if rng.random() < 0.1 else 1,
        competing=rng.choice((1, 2, 2) if scenario == "byzantine first" else (1, 1, 2)),
        obstructed=rng.choice((3, 8, 20) if races else (validators,) if scenario == "byzantine" else (0, 0, 1, 2)),
        hesitation=rng.choice((20, 300)),
        aimed=rng.choice((0.0, 0.0, 0.15)),
        newcomers=1 if "n0" in victims else rng.choice((0, 0, 0, 0, 0, 1, 1, 2)),
        victims=victims,
        loss_stage=rng.choice(STAGES + ("closed",) * 5 * races),
        losses=rng.choice((1, 1, 2)),
        closing_stage=rng.choice(STAGES[1:4]) if races else None,
        behaviours=("reconfiguring", *others)[: swarm.faults - len(victims)],
        blocks=0 if scenario == "old tip" else rng.choice((0, 4, 4) if scenario in ("expiring", "unready") else (0, 2)),
        tail=0,
        forker=None,
        observer=False,
        authoring_validator=False,
        # A short drain lets validators close while a reconfiguration proposal is still undecided.
        timing=Timing(drain_max=rng.choice((50, 500, 2_000))) if races else Timing(),
    )
    if scenario == "skipped":
        return replace(swarm, heal_at=14_000, obstructed=0, aimed=0.0)
    if scenario == "second crossing":
        return replace(
            swarm, victims=("v1",), loss_stage=STAGES[-1], heal_at=14_000, obstructed=0, aimed=0.0, changes=1
        )
    return swarm


def draw_rules(about: str, seed: int) -> int:
    """Draw a rules version apart from all else, so that a seed has the same faults under each version."""
    if about == "magnitudes":
        return max(RULES)  # without budgets, a flood halts the log
    return Random(f"rules {seed}").choice(RULES)


def under_rules(swarm: Swarm, rules: int) -> Swarm:
    """Return a seed's configuration under this rules version. If that has budgets, they are spent in half the seeds."""
    blocks = swarm.blocks + swarm.tail
    if rules < BUDGETS_FROM or blocks > SPENT_BLOCKS_MAX or Random(f"spent {swarm.seed}").random() < 0.5:
        return replace(swarm, rules=rules)
    return replace(swarm, rules=rules, spent=True, deadline=swarm.deadline + blocks * BLOCK_COST_MS)


DRAWS: dict[str, Callable[[int, int], Swarm]] = {  # what a seed may be about
    "any": draw,
    "lost": partial(draw, lost=True),
    "clocks": draw_clocks,
    "quiet": draw_quiet,
    "behind": draw_behind,
    "changes": draw_changes,
    "growth": draw_growth,
    "online": draw_online,
}
