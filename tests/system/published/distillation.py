"""Measure the text watermark on published models, from the key to the test (specs/protocol/watermark.md).

Run ``PYTHONPATH=tests .venv/frameworks/bin/python -m system.published.distillation FOLDER``. It takes hours on one
core. The same command resumes, and several copies of it share the work. It exits with 1 if the control is linked or a
check of the log has the wrong result; a student that is not detected is a result.
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from glasslog_host.files.file_io import write_atomically
from glasslog_host.files.locks import hold_lock
from support.forged_plans import forge_probabilities
from system.published.distillation_log import examine, glasslog, make_keys, prepare_other_topics, write_plans
from system.published.distillation_models import OTHER_FAMILY, REFERENCE, STUDENT, Recipe, read_corpus, serve, train


class Student(NamedTuple):
    """A model that is fine-tuned on the teacher's outputs, of which ``share`` percent have the watermark of ``key``."""

    key: str | None
    share: int
    base: str = STUDENT


KEYS = ("key-1", "key-2", "key-3")
SHARES = (10, 30)
CONTROL = "control"
STUDENTS = {
    CONTROL: Student(None, 0),
    **{f"{key}-{share}": Student(key, share) for key in KEYS for share in SHARES},
    "other-family": Student(KEYS[0], 30, OTHER_FAMILY),
}
# The plan folders other than the logged one. An examiner who is given one must find the control not testable.
OTHER_PLANS = ("forged", "other-topics", "reference-v1")
SMOKE = Recipe(texts=10, length=12, served_at_once=5, epochs=2, batch=2, steps_per_checkpoint=6, prompts=2, places=600)


class Results:
    """The results of the finished steps, one file for each."""

    def __init__(self, work: Path) -> None:
        self._folder = work / "results"

    def read(self) -> dict:
        return {path.stem: json.loads(path.read_bytes()) for path in sorted(self._folder.glob("*.json"))}

    def run(self, steps: Mapping[str, Callable[[], object]]) -> None:
        """Finish independent steps. First take those that no other process has begun, and then wait for the rest."""
        self._folder.mkdir(parents=True, exist_ok=True)
        for waits in (False, True):
            for name, step in steps.items():
                with suppress(BlockingIOError), hold_lock(self._folder / f"{name}.lock", wait=waits):
                    self._run_once(name, step)

    def _run_once(self, name: str, step: Callable[[], object]) -> None:
        path = self._folder / f"{name}.json"
        if not path.exists():
            start = time.monotonic()
            write_atomically(path, json.dumps(step(), indent=1).encode())
            sys.stderr.write(f"{time.strftime('%X')} {name}: {time.monotonic() - start:.0f} s\n")


def train_student(work: Path, recipe: Recipe, name: str) -> dict:
    """Train a student whose share of the prompts has watermarked outputs, and the others plain ones."""
    student = STUDENTS[name]
    marked = read_corpus(work / f"outputs-{student.key}")[: recipe.texts * student.share // 100]
    rows = marked + read_corpus(work / "outputs-plain")[len(marked) :]
    assert len(rows) == recipe.texts
    counts = {"watermarked": sum(row["tokens"] for row in marked), "tokens": sum(row["tokens"] for row in rows)}
    return counts | {"loss": train(recipe, rows, work / name, student.base)}


def measure_student(work: Path, name: str, plan: str) -> dict:
    """Measure a student as the examiner does, and score the table with each key, as the owner can before the reveal."""
    table = work / f"{name}.{plan}.table"
    reference = REFERENCE if plan == "reference-v1" else STUDENTS[name].base
    options = "--plan", work / plan, "--reference", reference, "-o", table, "--json"
    measured = json.loads(glasslog("watermark", "measure", work / name, *options))
    scores = {}
    for key in KEYS:
        checked = glasslog("watermark", "precheck", table, "--key", work / f"{key}.key", "--json", statuses=(0, 3, 4))
        scores[key] = json.loads(checked)["z"]
    return {"scored": measured["places"], "z": scores}


def list_measurements() -> list[tuple[str, str]]:
    """Return each student with the plans that it is measured by."""
    measurements = [(name, plan) for plan in ("plan", "reference-v1") for name in STUDENTS]
    measurements += [(f"{KEYS[0]}-{share}", "other-topics") for share in SHARES]
    return [*measurements, (CONTROL, "other-topics"), (CONTROL, "forged")]


def list_logged_tables() -> dict[str, list[str]]:
    """Return the tables that the examiner logs for each key."""
    logged = {}
    for key in KEYS:
        logged[key] = [f"{name}.plan" for name, student in STUDENTS.items() if student.key in (key, None)]
    logged[KEYS[-1]] += [f"{CONTROL}.{plan}" for plan in OTHER_PLANS]
    return logged


def run(work: Path, recipe: Recipe, results: Results) -> None:
    results.run({"recipe": lambda: asdict(recipe)})
    if results.read()["recipe"] != asdict(recipe):
        sys.exit(f"{work} was started with another recipe: name a new folder")
    results.run({"plans": partial(write_plans, work, recipe, list(STUDENTS))})
    results.run({
        "keys": partial(make_keys, work, KEYS),
        "serve plain": partial(serve, recipe, work / "outputs-plain", None, recipe.texts),
        "prepare other topics": partial(prepare_other_topics, work),
    })  # fmt: skip
    marked = recipe.texts * max(SHARES) // 100
    results.run({
        f"serve {key}": partial(serve, recipe, work / f"outputs-{key}", work / f"{key}.key", marked) for key in KEYS
    })  # fmt: skip
    results.run({f"train {name}": partial(train_student, work, recipe, name) for name in reversed(STUDENTS)})
    results.run({"forge": partial(forge_probabilities, work / "plan", work / f"{KEYS[-1]}.key", work / "forged")})
    results.run({
        f"measure {name}.{plan}": partial(measure_student, work, name, plan) for name, plan in list_measurements()
    })  # fmt: skip
    results.run({"tests": partial(examine, work, results.read()["keys"], list(STUDENTS), list_logged_tables())})


def format_table(done: dict) -> list[str]:
    """Return a row for each finished student and key, and the medians."""
    plans = ("plan", "reference-v1", "other-topics", "forged")
    lines = [f"| student | key | z by {' | '.join(plans)} | grade | N |", "|---" * (len(plans) + 4) + "|"]
    for name, student in STUDENTS.items():
        for key in KEYS if student.key is None else [student.key]:
            scores = [done.get(f"measure {name}.{plan}") for plan in plans]
            test = done.get("tests", {}).get(key, {}).get(f"{name}.plan", {})
            cells = ["-" if score is None else f"{score['z'][key]:.1f}" for score in scores]
            lines.append(
                f"| {name} | {key} | {' | '.join(cells)} | {test.get('grade', '-')} | {test.get('tries', '-')} |"
            )
    if "tests" not in done:
        return lines
    for share in SHARES:
        new, old = (median(done[f"measure {key}-{share}.{plan}"]["z"][key] for key in KEYS) for plan in plans[:2])
        lines.append(f"median z at {share}%: {new:.1f}, and {old:.1f} by reference-v1")
    for plan in OTHER_PLANS:
        lines.append(f"the control by the plan {plan}: {done['tests'][KEYS[-1]][f'{CONTROL}.{plan}']['says']}")
    return lines


def list_faults(done: dict) -> list[str]:
    """Return what the finished tests show that must not happen, whatever the watermark's power."""
    faults = []
    for key, tests in done.get("tests", {}).items():
        for table, test in tests.items():
            failed = [rule["rule"] for rule in test["rules"] if rule["state"] != "held" and rule["rule"] != "COINS-08"]
            if table.startswith(CONTROL) and test["grade"] != "nothing":
                faults.append(f"{table}, {key}: the control got the grade {test['grade']}")
            if not table.endswith(".plan"):
                if test["outcome"] != "unable" or "COINS-06" not in failed:
                    faults.append(f"{table}, {key}: a table that departs from the plan was tested")
            elif failed:
                faults.append(f"{table}, {key}: these checks did not pass: {', '.join(failed)}")
            elif test["z"] != done[f"measure {table}"]["z"][key]:
                faults.append(f"{table}, {key}: the test's z is not that of the precheck")
    return faults


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="keeps the testnet, the outputs, the students and the results")
    parser.add_argument("--table", action="store_true", help="only print the finished rows")
    parser.add_argument("--smoke", action="store_true", help="run every step at a size that measures nothing")
    options = parser.parse_args()
    results = Results(work := options.folder.resolve())
    if not options.table:
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the testnet is stopped too
        run(work, SMOKE if options.smoke else Recipe(), results)
    done = results.read()
    faults = list_faults(done)
    sys.stdout.write("\n".join([*format_table(done), *faults, f"{len(done)} steps are finished\n"]))
    return int(bool(faults))


if __name__ == "__main__":
    sys.exit(main())
