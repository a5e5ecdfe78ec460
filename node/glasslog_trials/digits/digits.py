"""The example program: ``python -m glasslog_trials.digits.digits train FOLDER``, and ``replay FOLDER``.

``train`` writes the datasets, the recorder's journal, checkpoints, ``digits.safetensors`` and numbered attestation
files to FOLDER. With ``--json`` it prints one event per line, including the attestations, so that a parent process can
submit them during training.
"""

from __future__ import annotations

import json as json_text
import sys
from collections.abc import Callable, Generator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.encoding.statement import to_json
from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement, measure_dataset
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_write
from glasslog_lab.recorder.attestations import replay_statement
from glasslog_lab.recorder.journal import Journal, read_journal
from glasslog_lab.recorder.replay.segments import replay_run
from glasslog_trials.digits import attestations
from glasslog_trials.digits.attestations import Attestation
from glasslog_trials.digits.data import Digit, load_digits, read_digits, write_digits
from glasslog_trials.digits.perceptron import PARAMETERS
from glasslog_trials.digits.training import BATCH, NAME, Training, replay_steps, state_paths
from glasslog_trials.digits.weights_file import write_tensors

STEPS = 320
STEPS_A_SEGMENT = 40
EXIT_DIVERGED = 1

app = typer.Typer(add_completion=False, no_args_is_help=True, pretty_exceptions_enable=False, rich_markup_mode=None)

Emit = Callable[[dict[str, Any]], None]
Json = Annotated[bool, typer.Option("--json", help="Print one JSON object per line.")]
Folder = Annotated[Path, typer.Argument(help="The folder for all files of the run.")]


@dataclass(slots=True)
class Pipeline:
    """One run of the example, from the datasets to the release."""

    folder: Path
    emit: Emit
    steps: int = STEPS
    every: int = STEPS_A_SEGMENT
    lie: int = 0
    _written: int = 0
    _segments: int = 0
    _right: list[int] = field(default_factory=list[int])
    _losses: list[float] = field(default_factory=list[float])

    @property
    def journal(self) -> Journal:
        """The recorder's journal, read from its file and verified."""
        return read_journal(self.folder / f"{NAME}.journal")

    def run(self, begin: Callable[[], None] | None) -> None:
        """Run the pipeline. ``begin`` is called after the initial commitments, and training starts when it returns."""
        (self.folder / "statements").mkdir(parents=True, exist_ok=True)
        to_train, to_test = load_digits()
        train, measured = self._state_data(to_train, "train", "The training set.")
        test, _ = self._state_data(to_test, "test", "The held-out test set.")
        training = Training(to_train, self.steps, self.lie)
        recorder = training.recorder(self.folder, measured, self.every)
        run = attestations.attest_run(self.journal, train.resource)
        self._state("training-run", run)
        bar = attestations.attest_threshold(run.resource, test.resource)
        self._state("evaluation-bar", bar)
        about: dict[str, Any] = {
            "event": "ready",
            "digits": len(to_train),
            "test": len(to_test),
            "parameters": PARAMETERS,
            "steps": self.steps,
            "batch": BATCH,
            "threshold": str(attestations.THRESHOLD),
        }
        self.emit(about)
        if begin is not None:
            begin()
        for progress in training.run(recorder, self.folder / "states", self.every):
            self._right.append(progress.right)
            self._losses.append(progress.loss)
            self.emit(
                {"event": "step", "step": progress.step, "loss": round(progress.loss, 6), "right": progress.right}
            )
            if progress.step > (self._segments + 1) * self.every:  # written in the background, a step later
                self._state_segments()
        self.emit({"event": "recorded", "line": recorder.close()})
        self._state_segments()
        self._release(training, to_test, run, bar, test)

    def _release(
        self, training: Training, to_test: list[Digit], run: Attestation, bar: Attestation, test: Attestation
    ) -> None:
        network = training.network
        path = self.folder / f"{NAME}.safetensors"
        write_tensors(path, network.parameters)
        model = attestations.attest_model(path, NAME)
        self._state("model", model)
        answers = [network.answer(digit) for digit in to_test]
        right = sum(digit.label == answer for digit, answer in zip(to_test, answers, strict=True))
        evaluation = attestations.attest_evaluation(model.resource, bar, test.resource, right, len(to_test))
        self._state("evaluation", evaluation)
        self._state("release", attestations.attest_release(model, run.resource, evaluation, path))
        for step in range(self.every, self.steps, self.every):  # the checkpoints that the segments refer to
            kept = attestations.attest_model(state_paths(self.folder / "states", step)[0], f"{NAME}, after step {step}")
            self._state("model", kept)
        self.emit({"event": "done", "right": right, "test": len(to_test), "model": str(path)})

    def _state_data(self, digits: list[Digit], name: str, description: str) -> tuple[Attestation, DatasetMeasurement]:
        path = self.folder / f"{name}.csv"
        write_digits(digits, path)
        measured = measure_dataset(path, self.folder / f"{name}.index")
        stated = attestations.attest_dataset(measured, name, description)
        self._state("dataset", stated)
        return stated, measured

    def _state_segments(self) -> None:
        journal = self.journal
        for segment, records in journal.segments[self._segments :]:
            self._segments += 1
            self._state("training-segment", attestations.attest_segment(journal, segment, records))
            losses = self._losses[segment.first_step - 1 : segment.last_step]
            right = self._right[segment.first_step - 1 : segment.last_step]
            self.emit(
                {
                    "event": "segment",
                    "number": segment.index + 1,
                    "first": segment.first_step,
                    "last": segment.last_step,
                    "head": segment.head.hex(),
                    "gaps": segment.counts.gaps,
                    "loss": round(sum(losses) / len(losses), 6),
                    "right": sum(right),
                    "seen": BATCH * len(right),
                }
            )

    def _state(self, kind: str, stated: Attestation) -> None:
        self._written += 1
        text = to_json(stated.statement)
        (self.folder / "statements" / f"{self._written:02d}-{kind}.json").write_text(text)
        self.emit({"event": "statement", "kind": kind, "statement": json_text.loads(text)})


@app.callback()
def example() -> None:
    """Train a small network on handwritten digits, and record every update."""


@app.command()
def train(
    folder: Folder,
    steps: Annotated[int, typer.Option(min=1, max=10_000, help="The number of training steps.")] = STEPS,
    every: Annotated[int, typer.Option(min=1, help="The number of steps per segment.")] = STEPS_A_SEGMENT,
    hold: Annotated[
        bool, typer.Option("--hold", help="Wait for a line of input before the first step, to log the run first.")
    ] = False,
    lie: Annotated[int, typer.Option(help="Train this step on wrong labels without recording that.", hidden=True)] = 0,
    json: Json = False,
) -> None:
    """Train, and write the weights and attestations to FOLDER."""
    with exiting():
        if folder.exists() and (not folder.is_dir() or any(folder.iterdir())):
            raise OperatingError("EXAMPLE-05", f"{folder} is not empty")
        try:
            Pipeline(folder, print_json if json else print_line, steps, every, lie).run(
                _wait_for_line if hold else None
            )
        except OSError as error:
            raise cannot_write(folder, error) from error


@app.command()
def replay(
    folder: Folder,
    beacon: Annotated[str, typer.Option(help="The hexadecimal root of a log checkpoint published after the run.")],
    count: Annotated[int, typer.Option(help="The number of segments to replay.")] = 1,
    json: Json = False,
) -> None:
    """Replay randomly chosen segments of the run in FOLDER, and report whether they reproduce exactly."""
    with exiting():
        journal = read_journal(folder / f"{NAME}.journal")
        training = Training(read_digits(folder / "train.csv"), journal.end.last_step)
        try:
            chosen_by = bytes.fromhex(beacon)
        except ValueError as error:
            raise OperatingError("REPLAY-03", "the beacon is not hexadecimal") from error
        again = partial(replay_steps, training, folder / "states", journal)
        outcome = replay_run(journal, again, beacon=chosen_by, count=count)
        result: dict[str, Any] = {
            "state": outcome.state,
            "segments": outcome.segments,
            "sampled": [index + 1 for index in outcome.sampled],
            "first_diverged": outcome.first_diverged,
            "detection": f"{float(outcome.detection):.4f}",
            "reasons": [segment.detail or segment.reason for segment in outcome.outcomes if segment.reason],
            "statement": json_text.loads(to_json(replay_statement(journal, outcome, same_environment="same"))),
        }
    where = "" if outcome.first_diverged is None else f" at step {outcome.first_diverged}"
    line = f"{outcome.state}{where}: replayed {len(outcome.sampled)} of {outcome.segments} segments"
    typer.echo(json_text.dumps(result) if json else line)
    if outcome.state != "exact":
        raise typer.Exit(EXIT_DIVERGED)


@contextmanager
def exiting() -> Generator[None]:
    """Print an ``OperatingError`` to standard error.

    Raises:
        typer.Exit: with status 2.
    """
    try:
        yield
    except OperatingError as error:
        typer.echo(str(error), err=True)
        raise typer.Exit(2) from error


def print_line(event: dict[str, Any]) -> None:
    """Print an event as text."""
    match event["event"]:
        case "ready":
            typer.echo(f"{event['digits']} digits, {event['parameters']} parameters, {event['steps']} steps")
        case "segment":
            share = 100 * event["right"] / event["seen"]
            typer.echo(f"steps {event['first']} to {event['last']}: loss {event['loss']:.3f}, accuracy {share:.1f}%")
        case "recorded":
            typer.echo(f"recorded: {event['line']}")
        case "done":
            typer.echo(f"{event['right']} of {event['test']} test digits are classified correctly: {event['model']}")
        case _:
            pass


def print_json(event: dict[str, Any]) -> None:
    """Print an event as one line of JSON."""
    sys.stdout.write(json_text.dumps(event) + "\n")
    sys.stdout.flush()


def _wait_for_line() -> None:
    if not sys.stdin.readline():
        raise OperatingError("EXAMPLE-06", "standard input closed before the run's commitment was confirmed as logged")


if __name__ == "__main__":
    app(prog_name="digits")
