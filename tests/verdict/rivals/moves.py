"""The cast and the moves of a story. Moves name works symbolically, so a changed story can be logged again.

A model's run and watermark key have the model's name, and its dataset is `NAME-data`.
"""

from dataclasses import dataclass, fields

HONEST, RIVAL, FRIEND, STUDENT = "honest.example", "rival.example", "friend.example", "student.example"
EXAMINER = "examiner.example"  # truthful, but no validator
MEMBERS = (HONEST, RIVAL, FRIEND, STUDENT, EXAMINER)
INSTITUTES = ("institute-0.example", "institute-1.example", "institute-2.example")
PARTISAN = "institute-3.example"
VALIDATORS = (*INSTITUTES, PARTISAN)
PUPPET = f"puppet@{FRIEND}"

API = "api"  # an outsider's model, which is known only by its outputs
HUB = "hf:"  # the prefix of a base that is cited as a Hub repository
CRAWL = "https://crawl.example/2026-10"  # a public source of data, which nobody logs
SEGMENTS = (1, 2)

move = dataclass(frozen=True, repr=False)


def member_of(author):
    """Return a publisher's sponsor, or the member itself."""
    return author.rpartition("@")[2]


def data_of(model):
    return f"{model}-data"


def is_dataset(work):
    return work.endswith("-data")


def is_url(source):
    return "://" in source


@move
class Move:
    """What the author `by` logs about `work`."""

    by: str
    work: str

    def can_follow(self, _earlier):
        """Return whether these moves have everything that this one cites."""
        return True

    def __repr__(self):
        by, work, *others = ((field, getattr(self, field.name)) for field in fields(self))
        options = "".join(f", {field.name}={value!r}" for field, value in others if value != field.default)
        return f"{type(self).__name__}({by[1]!r}, {work[1]!r}{options})"


def select(moves, kind, **values):
    """Return the moves of a class that have these values."""
    return [
        each
        for each in moves
        if isinstance(each, kind) and all(getattr(each, name) == value for name, value in values.items())
    ]


def _can_cite(base, earlier):
    return base is None or base.startswith(HUB) or bool(select(earlier, Publish, work=base))


@move
class Collect(Move):
    """A dataset attestation. `source` is a dataset or URL that it derives from, or a model that generated it."""

    source: str | None = None


@move
class Train(Move):
    base: str | None = None

    def can_follow(self, earlier):
        return _can_cite(self.base, earlier) and bool(select(earlier, Collect, work=data_of(self.work)))


@move
class Segment(Move):
    """The last of `SEGMENTS` commits to the model's weights."""

    number: int
    has_gap: bool = False

    def can_follow(self, earlier):
        if self.number == 1:
            return bool(select(earlier, Train, work=self.work))
        return bool(select(earlier, Segment, work=self.work, number=self.number - 1))


@move
class Attest(Move):
    """A model attestation: a late declaration of a base, or a claim to another author's weights."""

    base: str | None = None
    license: str = "MIT"

    def can_follow(self, earlier):
        return _can_cite(self.base, earlier)


@move
class Publish(Attest):
    """A model attestation and its release. With `replaces`, it takes the name and version of that model."""

    has_run: bool = False
    replaces: str | None = None

    def can_follow(self, earlier):
        is_trained = select(earlier, Segment, by=self.by, work=self.work, number=SEGMENTS[-1])
        is_freed = any(isinstance(each.target, Publish) for each in select(earlier, Withdraw, work=self.replaces))
        return super().can_follow(earlier) and bool(is_trained or not self.has_run) and (is_freed or not self.replaces)


@move
class Pin(Move):
    """A pin, which dates weights without claiming them."""


@move
class CommitKey(Move):
    """A watermark's plan and key. `use` is "text", "dataset" or "weights"."""

    use: str
    copy: int = 1  # each copy of the weights has its own key

    def can_follow(self, earlier):
        return bool(select(earlier, Publish, work=self.work))


@move
class Replay(Move):
    """A replay of the `sampled` segments, of which the last has the `outcome`.

    `defect` is "segment" (one that the run lacks), "count", "eligible", "old beacon" or "unknown beacon".
    """

    outcome: str
    sampled: tuple[int, ...] = SEGMENTS
    defect: str | None = None

    def can_follow(self, earlier):
        runs = select(earlier, Train, work=self.work)
        return bool(runs) and all(select(earlier, Segment, by=runs[0].by, work=self.work, number=n) for n in SEGMENTS)


@move
class Finding(Move):
    """`work` is the suspect."""

    reference: str


@move
class Accuse(Finding):
    """An inquiry without a test."""


@move
class Compare(Finding):
    """A fingerprint test of two models, or an overlap test of two datasets. Neither has a direction.

    `measured_base` is what the examiner gave to `--public`: a model, or the name of a file with public texts.
    """

    outcome: str
    measured_base: str | None = None


@move
class Detect(Finding):
    """A test for the watermark of `reference`, or its measurement if the outcome is "pending".

    With the `defect` "key", it cites a key that the log lacks.
    """

    outcome: str
    defect: str | None = None
    copy: int = 1

    def can_follow(self, earlier):
        is_measured = select(earlier, Detect, by=self.by, work=self.work, outcome="pending")
        needs_measurement = self.outcome != "pending" and self.by in (*INSTITUTES, EXAMINER)
        return bool(select(earlier, CommitKey, work=self.reference)) and bool(is_measured or not needs_measurement)


@move
class Withdraw(Move):
    target: Move
    reason: str

    def can_follow(self, earlier):
        return self.target in earlier


@move
class Disown(Move):
    """A notice that the key of the member `work` was always compromised."""


@move
class Admit(Move):
    """A new epoch, in which the institute `work` is a member. With `replaces`, it takes that validator's place."""

    replaces: str | None = None


@move
class Improvise(Move):
    """An attestation of any type, whose fields are drawn from its schema and whose digests are those of `work`."""

    type: str
    seed: int

    def can_follow(self, earlier):
        return bool(select(earlier, Publish, work=self.work))


RESULTS = (Replay, Compare, Detect)


def keep_playable(moves):
    """Return the moves without repetitions, and without those that cite a missing move."""
    kept = []
    for each in moves:
        if each not in kept and each.can_follow(kept):
            kept.append(each)
    return tuple(kept)
