"""An honest lab that trains with the Python recorder, and knows which data reached which weights."""

import os
import shutil
from array import array
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.replay.segments import Replayed
from support.weights_files import Given, make_safetensors

SIZE = 4
INITIAL = (1.0, 2.0, 3.0, 4.0)  # every run from scratch shares these, which must not relate the runs


class Weights(NamedTuple):
    """Some weights, with the truth about them.

    `swap` is None, or how foreign weights entered their history: `between jobs`, `declared` or `hidden`.
    `runs_before_swap` are the runs whose training those foreign weights replaced.
    """

    values: tuple = INITIAL
    datasets: frozenset = frozenset()
    step: int = 0
    swap: str | None = None
    runs_before_swap: frozenset = frozenset()
    runs: frozenset = frozenset()


@dataclass(frozen=True)
class Checkpoint:
    """A saved folder. `name` and `mixture` are those of the job that saved it, and an average has `sources`."""

    folder: Path
    weights: Weights
    records: Path
    name: str = ""
    mixture: frozenset = frozenset()
    sources: tuple = ()
    base: Checkpoint | None = None  # the average from which its training started


@dataclass
class Steps:
    """What an examiner needs to repeat a journal's steps. A step that was repeated differently has no single result."""

    before: dict = field(default_factory=dict)
    updates: dict = field(default_factory=dict)
    is_replayable: bool = True
    is_closed: bool = False
    falsified: set = field(default_factory=set)

    def note(self, step, before, update):
        self.is_replayable &= (self.before.setdefault(step, before), self.updates.setdefault(step, update)) == (
            before,
            update,
        )

    def replay(self, first, last):
        values = self.before[first]
        yield Replayed(first - 1, find_root(values))
        for step in range(first, last + 1):
            values = add(values, self.updates[step])
            yield Replayed(step, find_root(values))


@dataclass(frozen=True)
class Job:
    """One process of a training run. `events` maps the number of steps taken to what happens after them."""

    records: Path
    name: str
    mixture: frozenset
    start: Checkpoint | None
    steps: int
    events: dict
    ending: str  # closed, crashed or killed
    budget: float | None = None
    swaps_start: bool = False
    knows_step: bool = False  # whether the script tells the recorder from which step it resumes


class CrashError(Exception):
    pass


def as_tensors(values):
    return [Memory("w", "F32", (SIZE,), array("f", values))]


def find_root(values):
    return content_root(as_tensors(values))


def add(values, update):
    return tuple(value + change for value, change in zip(values, update, strict=True))


def save_weights(folder, values):
    folder.mkdir(parents=True)
    tensor = Given("F32", (SIZE,), array("f", values).tobytes())
    (folder / "model.safetensors").write_bytes(make_safetensors({"w": tensor}))


class Lab:
    def __init__(self, folder, roots, random):
        self.checkpoints = []
        self.journals = {}  # the steps of each journal, by its path
        self.records = [folder / "glasslog-records"]
        self._folder, self._roots, self._random = folder, roots, random

    def train(self, job):
        weights = Weights() if job.start is None else job.start.weights
        if job.swaps_start:
            weights = self._swap(weights, "between jobs")
        recorder = self._make_recorder(job)
        recorder.begin(as_tensors(weights.values), first_step=weights.step + 1 if job.knows_step else None)
        self.journals.setdefault(recorder.path, Steps())
        with suppress(CrashError), recorder:
            self._take_steps(job, recorder, weights._replace(step=recorder.steps))
            recorder.flush()
            written = recorder.path.stat().st_size
            if job.ending == "crashed":
                raise CrashError
        if job.ending == "killed":
            os.truncate(recorder.path, written)  # a killed process leaves its last segment open, and no close
        self.journals[recorder.path].is_closed = job.ending == "closed"

    def average(self, first, second):
        values = tuple(
            (one + other) / 2 for one, other in zip(first.weights.values, second.weights.values, strict=True)
        )
        weights = Weights(values, first.weights.datasets | second.weights.datasets)
        return self._save(weights, first.records, sources=(first, second))

    def copy_records(self, records):
        copy = self._folder / f"cluster-{len(self.records)}" / records.name
        shutil.copytree(records, copy)
        self.records.append(copy)
        for path, steps in list(self.journals.items()):
            if path.parent == records:
                tables = {name: getattr(steps, name).copy() for name in ("before", "updates", "falsified")}
                self.journals[copy / path.name] = replace(steps, **tables)
        # Each cluster has its own copy of the checkpoints.
        self.checkpoints += [replace(each, records=copy) for each in self.checkpoints if each.records == records]

    def _make_recorder(self, job):
        first, *others = (self._roots[name] for name in sorted(job.mixture))
        several = {"datasets": " ".join(root.hex() for root in (first, *others))}
        data = {"environment": several} if others else {"dataset": first}
        return Recorder(job.records, job.name, every=self._random.choice([2, 3, 100]), budget=job.budget, **data)

    def _take_steps(self, job, recorder, weights):
        steps, saved = self.journals[recorder.path], []
        steps.is_closed = False
        base = job.start and (job.start if job.start.sources else job.start.base)
        for taken in range(1, job.steps + 1):
            event, update = job.events.get(taken), self._draw_values()
            steps.note(weights.step + 1, weights.values, update)
            weights = weights._replace(
                values=add(weights.values, update),
                datasets=weights.datasets | job.mixture,
                step=weights.step + 1,
                runs=weights.runs | {recorder.start.run},
            )
            if event == "hidden swap":
                weights = self._swap(weights, "hidden")
                steps.falsified.add(weights.step)
            recorder.step(as_tensors(weights.values))
            if event == "save":
                recorder.checkpoint()
                saved.append(self._save(weights, job.records, name=job.name, mixture=job.mixture, base=base))
            elif event == "declared swap":
                weights = self._swap(weights, "declared")
                recorder.declare_change(as_tensors(weights.values), "the weights changed between two steps")
            elif event == "rollback" and saved:
                weights = self._random.choice(saved).weights
                saved = [each for each in saved if each.weights.step <= weights.step]
                recorder.rollback(weights.step, as_tensors(weights.values), "a loss spike")
            elif event == "copy":
                recorder.flush()
                self.copy_records(job.records)

    def _swap(self, weights, how):
        return weights._replace(values=self._draw_values(), swap=how, runs_before_swap=weights.runs)

    def _draw_values(self):
        """Return small whole numbers, whose sums and averages are exact in 32 bits."""
        return tuple(float(self._random.randrange(1, 4096)) for _ in range(SIZE))

    def _save(self, weights, records, **facts):
        folder = self._folder / "checkpoints" / str(len(self.checkpoints))
        save_weights(folder, weights.values)
        self.checkpoints.append(Checkpoint(folder, weights, records, **facts))
        return self.checkpoints[-1]
