"""Run the watermark demo from key setup to both findings, with the commands that each party would type."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import trio

from glasslog.detection.grading import EVIDENCE_BOUND
from glasslog_host.shell_commands import format_command
from glasslog_lab.detection.watermark.measurement_plan import Choice
from glasslog_trials.demo.cli_driver import (
    PATIENCE_SECONDS,
    describe_failure,
    gather,
    log_as,
    make_environment,
    require,
)
from glasslog_trials.testnet_runner import Fleet
from glasslog_trials.watermark_demo.classifier import Classifier
from glasslog_trials.watermark_demo.simulated_labs import (
    IMAGES,
    Answer,
    Labs,
    find_ambiguous,
    question,
    serve,
    write_plan,
)

KEY_FILE = "coins.key"
SUSPECTS = "lab-2.example", "lab-3.example"
_TESTED = (0, 1, 3, 4)  # exit statuses of `watermark test` that are verdicts
_WAITS = re.compile(rb"announced at log index (\d+)\n.*waiting for", re.DOTALL)  # from `watermark init`

PrintLine = Callable[[str], None]


@dataclass(slots=True)
class Suspect:
    """A suspect lab, the folder with its files, and the JSON result of its watermark test."""

    name: str
    folder: Path
    found: dict[str, Any] = field(default_factory=dict[str, Any])

    def path(self, kind: str) -> Path:
        """Return the path of this suspect's file with the given suffix."""
        return self.folder / f"{self.name.partition('.')[0]}.{kind}"


class WatermarkDemo:
    """A demo with two suspect classifiers: ``student`` is distilled from the owner's outputs, ``unrelated`` is not."""

    def __init__(self, fleet: Fleet, folder: Path, tell: PrintLine) -> None:
        self.fleet, self.folder, self.tell = fleet, folder, tell
        self.drawn = 0  # the log index of the key's beacon value
        (self.owner,) = fleet.testnet.labs
        self.beacon_operator, self.examiner, self.witness = fleet.testnet.validators[:3]
        self.suspects = self.student, self.unrelated = (Suspect(SUSPECTS[0], folder), Suspect(SUSPECTS[1], folder))

    @property
    def held(self) -> bool:
        """Whether the test gave evidence against the student and did not link the unrelated model."""
        found, other = self.student.found, self.unrelated.found
        is_found = (found["outcome"], found["grade"]) == ("linked", "evidence")
        return is_found and found["log10_bound"] <= EVIDENCE_BOUND and other["outcome"] == "not-linked"

    def format_test_command(self, suspect: Suspect) -> str:
        """Return the command that repeats a suspect's test from the files alone."""
        return format_command(*self._test_arguments(suspect, self.folder / "log"))

    async def play(self) -> None:
        """Run the whole demo.

        Raises:
            OperatingError: DEMO-09 if a command fails; FLEET-nn.
        """
        shutil.copyfile(self.fleet.testnet.policy_path, self.folder / "policy")
        await self.fleet.wait_until_connected(PATIENCE_SECONDS)
        labs = Labs.deal_out()
        reader = labs.train_owner()
        choices = find_ambiguous(reader, labs.shared)
        right = 100 * labs.unseen.count_right(reader) / len(labs.unseen.labels)
        self.tell(
            f"{self.owner.name} serves a digit classifier with {right:.0f}% accuracy. Can it detect a model that was "
            "trained on its outputs?"
        )
        self.tell(
            f"All labs have the same {IMAGES} blurred, unlabelled images. On {len(choices)} of them the classifier is "
            "torn between two digits, so either is an acceptable label."
        )
        setup = await self._prepare(reader, choices)
        picking = "--plan", self.folder / "plan", "--key", self.folder / KEY_FILE, "-o", self.folder / "picked.jsonl"
        await require("watermark", "apply", *picking)
        self.tell(f"{self.owner.name} starts serving. On those images it returns the digit that the key picks.")
        readers = self._train(labs, partial(serve, reader, self.folder / "picked.jsonl"))
        await self._measure([*zip(self.suspects, readers, strict=True)], setup["coins"])
        await self._open(setup["secret"])
        await self._wait_for_all_nodes(await gather([self._test(suspect) for suspect in self.suspects]))
        await require("node", "backup", self.folder / "log", "--node", self.examiner.config_path)

    # --- key setup, before serving ---------------------------------------------------------------------

    async def _prepare(self, reader: Classifier, choices: Sequence[Choice]) -> dict[str, Any]:
        """Commit the test plan and a secret, obtain a beacon value, and return the output of `watermark init`."""
        weights, attestation = self.folder / "lab-1.safetensors", self.folder / "lab-1.json"
        reader.write(weights)
        meant = [f"{suspect.name}: its next digit classifier" for suspect in self.suspects]
        write_plan(self.folder / "plan", choices, self.folder / "suspects", meant)
        attested = require("attest", "model", weights, "-o", attestation, "--node", self.owner.config_path, "--json")
        vault = require("vault", "new", self.folder / "vault")
        drawn, *_ = await gather([self._draw(), attested, vault])
        await self.fleet.wait_for_size(drawn["index"] + 1, PATIENCE_SECONDS)
        setup = await self._make_key(attestation)
        self.drawn = setup["drawn"]
        self.tell(
            f"Before serving, {self.owner.name} logs a test plan with these {len(choices)} images and a list of "
            f"suspects, and commits to a secret (log index {setup['index']})."
        )
        self.tell(
            f"Then {self.beacon_operator.name} logs an unpredictable beacon value (log index {self.drawn}). "
            "The secret and the beacon give the watermark key: one pseudorandom bit per image."
        )
        return setup

    async def _draw(self) -> dict[str, Any]:
        return await require("node", "beacon", "--node", self.beacon_operator.config_path, "--json")

    async def _make_key(self, model: Path) -> dict[str, Any]:
        """Run `watermark init`, and have the institute log a beacon value once the command waits for it."""
        words = (
            "watermark",
            "init",
            "--model",
            model,
            "--plan",
            self.folder / "plan",
            "--vault",
            self.folder / "vault",
            "--institute",
            self.beacon_operator.name,
            "-o",
            self.folder / KEY_FILE,
            "--node",
            self.owner.config_path,
            "--json",
        )
        errors, printed, has_drawn = b"", b"", False
        async with trio.open_nursery() as nursery:
            command = [sys.executable, "-P", "-m", "glasslog_cli", *map(str, words)]
            start = partial(trio.run_process, command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, check=False)
            process: trio.Process = await nursery.start(partial(start, env=make_environment()))
            assert process.stderr is not None, "stderr is a pipe"
            assert process.stdout is not None, "likewise"
            async for data in process.stderr:
                errors += data
                if not has_drawn and (waits := _WAITS.search(errors)) is not None:
                    has_drawn = True
                    await self.fleet.wait_for_size(
                        int(waits[1]) + 1, PATIENCE_SECONDS
                    )  # an earlier value would not count
                    await self._draw()
            async for data in process.stdout:
                printed += data
        if process.returncode:
            raise describe_failure(
                words, process.returncode, errors.decode("utf-8", "replace").strip().rpartition("\n")[2]
            )
        setup: dict[str, Any] = json.loads(printed)
        return setup

    # --- training and testing the suspects -------------------------------------------------------------

    def _train(self, labs: Labs, answer: Answer) -> tuple[Classifier, Classifier]:
        """Train both suspects: one on the owner's labels, the other on labels from its own model."""
        first, second = labs.others
        student = labs.train_other(first, answer)
        self.tell(f"{self.student.name} queries the service with all {IMAGES} images and trains a model on the labels.")
        alone = labs.train_alone(second)
        unrelated = labs.train_other(second, lambda images: alone.weigh(images).argmax(axis=1))
        self.tell(f"{self.unrelated.name} trains on the same images, but labels them with a model of its own.")
        return student, unrelated

    async def _measure(self, readers: Sequence[tuple[Suspect, Classifier]], announcement: str) -> None:
        """Attest both suspects, measure them without the secret, and commit to their score tables."""
        places = 0
        for suspect, reader in readers:
            reader.write(suspect.path("safetensors"))
            places = question(reader, self.folder / "plan", suspect.path("answers.jsonl"))
        await self._wait_for_all_nodes(await gather([self._attest(suspect) for suspect in self.suspects]))
        await self._wait_for_all_nodes(
            await gather([self._log_table(suspect, announcement) for suspect in self.suspects])
        )
        self.tell(
            f"{self.witness.name} attests both models, which dates them independently. The examiner, "
            f"{self.examiner.name}, measures them on the {places} images without knowing the secret, and commits to "
            "the scores in the log."
        )

    async def _attest(self, suspect: Suspect) -> dict[str, Any]:
        """Have a neutral member attest a suspect model, because only that proves its date (B18)."""
        words = "attest", "model", suspect.path("safetensors"), "--name", f"digits, {suspect.name}"
        return await require(*words, "-o", suspect.path("json"), *log_as(self.witness))

    async def _log_table(self, suspect: Suspect, announcement: str) -> dict[str, Any]:
        answers, whose = suspect.path("answers.jsonl"), ("--of", suspect.path("json"))
        fixed = (
            "--plan",
            self.folder / "plan",
            "--attest",
            "--watermark",
            announcement,
            "--examiner",
            self.examiner.name,
        )
        words = "watermark", "measure", answers, *whose, *fixed, "-o", suspect.path("table")
        return await require(*words, *log_as(self.examiner))

    async def _open(self, secret: str) -> None:
        """Have the owner reveal its secret and write the case file."""
        opening, copy = self.folder / "secret.opening", self.owner.config.data
        await require("vault", "reveal", secret, "--vault", self.folder / "vault", "-o", opening)
        words = "watermark", "reveal", self.folder / KEY_FILE, "--log", copy, "--policy", self.folder / "policy"
        await require(*words, "--opening", opening, "-o", self.folder / "case", "--json")
        self.tell(
            f"Only now does {self.owner.name} reveal the secret, so anyone can check whether a model's predictions "
            "correlate with the key. A model that never saw the outputs can do so only by chance."
        )

    async def _test(self, suspect: Suspect) -> dict[str, Any]:
        """Test a suspect and log the finding."""
        words = self._test_arguments(suspect, self.examiner.config.data)
        suspect.found = await require(*words, *log_as(self.examiner), fine=_TESTED)
        return suspect.found

    def _test_arguments(self, suspect: Suspect, copy: Path) -> Sequence[object]:
        beside = "--policy", self.folder / "policy", "--suspects", self.folder / "suspects"
        return "watermark", "test", suspect.path("table"), "--case", self.folder / "case", "--log", copy, *beside

    async def _wait_for_all_nodes(self, sent: Sequence[dict[str, Any]]) -> None:
        """Wait until every node has published the submitted entries."""
        sizes = [receipt["checkpoint"] for result in sent for receipt in result["submissions"]]
        await self.fleet.wait_for_size(max(sizes), PATIENCE_SECONDS)
