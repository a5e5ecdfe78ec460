"""The example's training loop and its replay. Recording adds one call per step."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from glasslog.custody import EventKind, Record
from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import Level, Recorder
from glasslog_lab.recorder.digests import batch_digest, content_root
from glasslog_lab.recorder.journal import Journal
from glasslog_lab.recorder.replay.segments import Replayed
from glasslog_trials.digits.data import CLASSES, Digit
from glasslog_trials.digits.perceptron import (
    HIDDEN,
    LEARNING_RATE,
    MOMENTUM,
    PARAMETERS,
    Perceptron,
    batch_memories,
    memories,
)
from glasslog_trials.digits.weights_file import read_tensors, write_tensors

NAME = "digits"
SEED = 1
BATCH = 32
FLOP_PER_STEP = 6 * PARAMETERS * BATCH  # the usual estimate: 2 forward and 4 backward per parameter and sample


class Progress(NamedTuple):
    """A finished step: its number, and the batch's loss and correct predictions before the update."""

    step: int
    loss: float
    right: int


@dataclass(slots=True)
class Training:
    """A deterministic training run that cycles through its data in order."""

    digits: Sequence[Digit]
    steps: int
    lie: int = 0  # the step that trains on other labels than it records; 0 for none
    network: Perceptron = field(default_factory=lambda: Perceptron.initial(SEED))

    def batch(self, step: int) -> list[Digit]:
        """Return the batch for a step, counted from 1."""
        return [self.digits[place % len(self.digits)] for place in range((step - 1) * BATCH, step * BATCH)]

    def recorder(self, folder: Path, dataset: DatasetMeasurement, every: int) -> Recorder:
        """Start the run's recorder. Each segment has ``every`` steps and a checkpoint."""
        hyperparameters = {
            "architecture": f"64-{HIDDEN}-10, ReLU",
            "batch": str(BATCH),
            "learning-rate": str(LEARNING_RATE),
            "loss": "half squared error",
            "momentum": str(MOMENTUM),
            "steps": str(self.steps),
        }
        return Recorder(
            folder,
            NAME,
            level=Level.L2,
            commits=("gradients", "optimizer"),
            every=every + 1,  # records per segment, including the checkpoint that ends it
            seconds=3_600,
            strict=True,
            seed=SEED,
            dataset=dataset.records_root,
            data_order=dataset.order_root,  # the data is not shuffled
            hyperparameters=hyperparameters,
            publish_loss=True,
        ).begin(memories(self.network.parameters), first_step=1)

    def run(self, recorder: Recorder, folder: Path, every: int) -> Iterator[Progress]:
        """Train and record every step, saving a checkpoint every ``every`` steps."""
        network = self.network
        keep_state(network, folder, 0)
        for step in range(1, self.steps + 1):
            batch = self.batch(step)
            learned = batch if step != self.lie else [Digit(digit.ink, (digit.label + 1) % CLASSES) for digit in batch]
            gradients, loss, right = network.update(learned)
            recorder.step(
                memories(network.parameters),
                batch=batch_memories(batch),
                gradients=memories(gradients),
                optimizer=memories(network.momentum),
                values={"loss": loss},
                tokens=BATCH,
                flop=FLOP_PER_STEP,
            )
            if step % every == 0:
                keep_state(network, folder, step)
                if step < self.steps:  # the last segment ends with the run
                    recorder.checkpoint(memories(network.parameters), memories(network.momentum))
            yield Progress(step, loss, right)


def state_paths(folder: Path, step: int) -> tuple[Path, Path]:
    """Return the paths of the parameters and the momentum saved after ``step``."""
    return folder / f"step-{step:06d}.safetensors", folder / f"step-{step:06d}.momentum.safetensors"


def keep_state(network: Perceptron, folder: Path, step: int) -> None:
    """Save the parameters and the momentum after ``step``, as a starting point for replays."""
    folder.mkdir(exist_ok=True)
    for path, tensors in zip(state_paths(folder, step), (network.parameters, network.momentum), strict=True):
        write_tensors(path, tensors)


def replay_steps(training: Training, states: Path, journal: Journal, first: int, last: int) -> Iterable[Replayed]:
    """Replay the steps ``first`` to ``last`` from the preceding checkpoint, and yield each step's content root.

    Raises:
        OperatingError: EXAMPLE-03 if the checkpoint is missing; EXAMPLE-04 if a step recorded another batch.
    """
    events = [Record.decode(data).event for _, segment in journal.segments for data in segment]
    committed = {event.step: event.batch for event in events if event.kind is EventKind.STEP}
    network = Perceptron(*(read_tensors(path) for path in state_paths(states, first - 1)))
    yield Replayed(first - 1, content_root(memories(network.parameters)))
    for step in range(first, last + 1):
        batch = training.batch(step)
        if committed.get(step) != batch_digest(batch_memories(batch)):
            raise OperatingError("EXAMPLE-04", f"step {step} was recorded with a different batch")
        network.update(batch)
        yield Replayed(step, content_root(memories(network.parameters)))
