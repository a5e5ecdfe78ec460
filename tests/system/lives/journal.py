"""Run a life's commands, and keep their transcript and every broken promise."""

from __future__ import annotations

import os
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from enum import StrEnum
from pathlib import Path

from support.command_line import COMMAND, Outcome, run_cli

TIMED_OUT = 124


class Promise(StrEnum):
    ACKNOWLEDGED = "an acknowledged submission is logged once, or visibly rejected"
    SUCCESS = "a command that exits with 0 has logged or queued all of its input"
    SAME_LOG = "every running node has the same log and transition proofs"
    READERS = "every reader follows the log, and sees a withdrawal"
    MANUAL = "the manual's procedures work"


class Journal:
    """`patience` is the time in seconds after which something that is still awaited counts as a violation."""

    def __init__(self, transcript: Path, patience: float) -> None:
        self.patience = patience
        self.violations: list[str] = []
        self.figures = Counter[str]()
        self.environment = dict(os.environ)  # a copy, because `run_cli` changes the original while threads read it
        self._transcript = transcript
        self._begun = time.monotonic()
        self._step = "founding"

    def note(self, text: str) -> None:
        with self._transcript.open("a", encoding="utf-8") as file:
            file.write(f"[{time.monotonic() - self._begun:.1f} s] {text}\n")

    def begin(self, step: str) -> None:
        self._step = step
        self.note(f"STEP {step}")

    def report(self, promise: Promise, fact: str) -> None:
        self.violations.append(f"{promise.name} at {self._step}: {fact}")
        self.note(f"VIOLATION of '{promise}': {fact}")

    def wait(self, condition: Callable[[], object], extra_seconds: float = 0) -> bool:
        """Return whether the condition became true in time."""
        deadline = time.monotonic() + self.patience + extra_seconds
        while not condition():
            if time.monotonic() > deadline:
                return False
            time.sleep(0.2)
        return True

    def run(self, *words: object, env: dict[str, str] | None = None) -> Outcome:
        """Run a command in this process, which is cheapest. Only the main thread may do so."""
        return self._record(words, run_cli(*words, env=env))

    def succeed(self, *words: object) -> Outcome:
        done = self.run(*words)
        assert done.returncode == 0, f"glasslog {' '.join(map(str, words))}: {describe(done)}"
        return done

    def run_process(self, *words: object, stdin: str = "") -> Outcome:
        """Run a command that might wait for ever, or that runs beside others."""
        try:
            done = subprocess.run(
                [*COMMAND, *map(str, words)],
                input=stdin,
                env=self.environment,
                timeout=self.patience,
                capture_output=True,
                text=True,
                check=False,
            )
        except subprocess.TimeoutExpired:
            return self._record(words, Outcome(TIMED_OUT, "", "the command did not end"))
        return self._record(words, Outcome(done.returncode, done.stdout, done.stderr))

    def _record(self, words: tuple[object, ...], done: Outcome) -> Outcome:
        self.note(f"$ glasslog {' '.join(map(str, words))}  # exit {done.returncode}\n{done.stdout}{done.stderr}")
        return done


def describe(done: Outcome) -> str:
    return f"exit {done.returncode}: {(done.stderr + done.stdout).strip()[:600]}"
