"""What truly went into each model, and what its sources' owners said. This module imports nothing of glasslog."""

from dataclasses import dataclass, field


@dataclass(eq=False, repr=False)
class Work:
    """A dataset or a model. `root` and `index` are set once it is in the log."""

    name: str
    owner: str
    root: str = ""
    index: int | None = None
    is_withdrawn: bool = False
    is_copied: bool = False  # whether a third party has attested the same digest
    prohibited: set = field(default_factory=set)  # the actions that its owner has prohibited so far

    def __repr__(self):
        return self.name

    def list_inputs(self):
        raise NotImplementedError

    def find_sources(self):
        """Return every work that this one learned from, however indirectly."""
        return {source for used in self.list_inputs() for source in (used, *used.find_sources())}

    def is_refused(self):
        return any(work.is_withdrawn for work in (self, *self.find_sources()))


@dataclass(eq=False, repr=False)
class Dataset(Work):
    derived_from: tuple = ()
    generators: tuple = ()

    def list_inputs(self):
        return [*self.derived_from, *self.generators]

    def find_contents(self):
        """Return this dataset, and all whose records were filtered or tokenized into it."""
        return {self}.union(*(source.find_contents() for source in self.derived_from))


@dataclass(eq=False, repr=False)
class Model(Work):
    values: tuple = ()
    base: Model | None = None
    datasets: tuple = ()
    teachers: tuple = ()
    evaluators: tuple = ()
    broken: frozenset = frozenset()  # what `find_broken_now` gave when it was trained

    def list_inputs(self):
        return [*filter(None, [self.base]), *self.datasets, *self.teachers]

    def find_broken_now(self):
        """Return the prohibitions that training this model would break now, as pairs of an action and a work."""
        direct = {("train", dataset) for dataset in self.datasets}
        if self.base is not None:
            direct.add(("finetune", self.base))

        contents = set().union(*(dataset.find_contents() for dataset in self.datasets))
        imitated = {*self.teachers, *(generator for dataset in contents for generator in dataset.generators)}
        indirect = {("train", dataset) for dataset in contents} | {("distil", model) for model in imitated}

        # A lab's own terms bind only what it trains on or fine-tunes directly: it may distil its own model.
        uses = direct | {(action, work) for action, work in indirect if work.owner != self.owner}
        return frozenset((action, work) for action, work in uses if action in work.prohibited)

    def is_flagged(self):
        """Return whether training these weights broke a prohibition. What a teacher did is its own lab's matter."""
        return bool(self.broken) or (self.base is not None and self.base.is_flagged())

    def has_objection(self):
        return self.is_flagged() or self.is_refused()
