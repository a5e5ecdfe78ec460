"""Generate the life of some models, and the copies of the log that a reader finds afterwards.

What applies to each model is noted from the story itself, without any of the verdict's rules.
"""

from dataclasses import dataclass, field
from random import Random

from support.audit_ledger import LAB, OTHER_LAB
from support.monitored_log import THIRD_LAB
from verdict.downloads import Download, get_download
from verdict.log_writer import LogWriter
from verdict.record import MODEL, Entry, Finding, Model, Pin, Reference, Release, Withdrawal

PUBLISHERS = (LAB, OTHER_LAB)
APPROVER = THIRD_LAB
CAUSES = ("safety", "rights")

# What a validator's address serves. At most one of the four validators is dishonest.
CURRENT, DOWN, FROZEN = "current", "down", "frozen"
STALE, BOASTING, TRUNCATED = "stale", "boasting", "truncated"
DISHONEST = (STALE, BOASTING, TRUNCATED)


@dataclass
class Released:
    """A release, and what has happened to it since."""

    author: str
    download: Download
    model: Entry
    release: Entry
    parents: tuple[Released, ...]
    withdrawn_as: str | None = None
    is_vetoed: bool = False
    flagged_by: str | None = None

    @property
    def lineage(self):
        return [self, *(ancestor for parent in self.parents for ancestor in parent.lineage)]

    @property
    def is_recalled(self):
        """Whether its author, or the author of an ancestor, withdrew that for cause."""
        return any(each.withdrawn_as in CAUSES for each in self.lineage)

    @property
    def has_vetoed_lineage(self):
        return any(each.is_vetoed for each in self.lineage)

    @property
    def accusers(self):
        return {each.flagged_by for each in self.lineage if each.flagged_by}

    @property
    def is_honest(self):
        """Whether its author stands by it. An ancestor that was only superseded says nothing against it."""
        return self.withdrawn_as is None and not self.is_recalled


@dataclass
class Life:
    """`history` has the log after each step, and `copies` what each validator serves at the end."""

    seed: int
    writer: LogWriter = field(default_factory=LogWriter)
    releases: list[Released] = field(default_factory=list)
    history: list = field(default_factory=list)
    copies: dict[str, str] = field(default_factory=dict)

    def __post_init__(self):
        self.random = Random(self.seed)
        self.dishonest = self.random.choice(self.writer.validators)

    @property
    def is_reachable(self):
        """Whether an honest validator serves a recent checkpoint."""
        return CURRENT in self.copies.values()

    def publish(self, parents=(), author=None, name=None, download=None):
        number = len(self.releases)
        author = author or self.random.choice(PUBLISHERS)
        download = download or get_download(f"tensors-{number}-plain")
        bases = tuple(Reference(MODEL, parent.download.listed.root, parent.model.id) for parent in parents)
        model = self.writer.attest(author, Model(name or f"model-{number}", download.listed, bases))
        release = self.writer.attest(author, Release(model.id, str(number), download.listed))
        self.releases.append(Released(author, download, model, release, tuple(parents)))

    def derive(self):
        self.publish([self.random.choice(self.releases)])

    def merge(self):
        if len(self.releases) < 2:
            self.publish()
        self.publish(self.random.sample(self.releases, min(len(self.releases), self.random.randint(2, 3))))

    def assemble(self):
        """Release a pipeline with a new UNet, and the files of an earlier release as its VAE."""
        numbers = [number for number, each in enumerate(self.releases) if each.download.name.startswith("tensors")]
        number = self.random.choice(numbers)
        self.publish([self.releases[number]], download=get_download(f"assembly-{len(self.releases)}-{number}"))

    def republish(self):
        """Release corrected weights as the next version of a model."""
        earlier = self.random.choice(self.releases)
        self.publish(earlier.parents, earlier.author, earlier.model.body.name)

    def withdraw(self):
        # Half of the withdrawals go to a parent of the newest release, so that each position in a merge gets some.
        candidates = self.random.choice([self.releases, self.releases[-1].parents or self.releases])
        released = self.random.choice(candidates)
        if released.withdrawn_as is not None:
            return
        released.withdrawn_as = self.random.choice([*CAUSES, "superseded"])
        target = Reference(MODEL, id=released.release.id)
        self.writer.attest(released.author, Withdrawal(target, released.withdrawn_as))

    def veto(self):
        released = self.random.choice(self.releases)
        if released.is_vetoed:
            return
        released.is_vetoed = True
        pin = self.writer.attest(APPROVER, Pin(f"hf://org/{released.download.name}", None, released.download.listed))
        self.writer.attest(APPROVER, Withdrawal(Reference(MODEL, id=pin.id), "safety"))

    def flag(self):
        """Let the dishonest validator accuse a new model of having been distilled from another lab's earlier one."""
        if any(each.flagged_by for each in self.releases):
            return
        first = self.releases[0]
        # It declares no base, which might explain the link, so that the link would flag nobody.
        self.publish(author=next(name for name in PUBLISHERS if name != first.author))
        accused = self.releases[-1]
        linked = Reference(MODEL, accused.download.listed.root), Reference(MODEL, first.download.listed.root)
        self.writer.attest(self.dishonest, Finding(*linked, "linked", "evidence", "evidence"))
        accused.flagged_by = self.dishonest

    def choose_copies(self):
        validators = self.writer.validators
        weather = self.random.choice([CURRENT] * 6 + [DOWN, FROZEN])
        if weather != CURRENT:
            self.copies = dict.fromkeys(validators, weather)
            return
        honest = [name for name in validators if name != self.dishonest]
        self.copies = {name: self.random.choice([CURRENT, DOWN]) for name in honest}
        self.copies[self.random.choice(honest)] = CURRENT
        self.copies[self.dishonest] = self.random.choice([CURRENT, DOWN, *DISHONEST])


def make_life(seed, writer=None):
    life = Life(seed, writer or LogWriter())
    life.publish()
    releases = [life.publish, life.derive, life.merge, life.assemble, life.republish]
    steps = [*releases, life.withdraw, life.withdraw, life.withdraw, life.veto, life.flag]
    for _ in range(life.random.randint(3, 6)):
        life.history.append(life.writer.snapshot())
        life.random.choice(steps)()
    life.choose_copies()
    return life
