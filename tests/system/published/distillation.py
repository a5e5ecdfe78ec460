"""Measure the text watermark on published models, from the key to the test (specs/protocol/watermark.md).

Run ``PYTHONPATH=tests .venv/frameworks/bin/python -m system.published.distillation FOLDER``. It takes 75 minutes on
one core, and the same command resumes. It exits with 1 if the innocent student is linked or a check of the log fails;
a student that is not detected is a result.
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

import numpy as np

from glasslog.detection.grading import EVIDENCE_BOUND
from glasslog.detection.p_value_bound import log10_p_bound, required_z_score
from glasslog.detection.watermark.g_value_scoring import correlate
from glasslog.detection.watermark.multiple_testing import SUSPECTS
from glasslog_host.files.file_io import write_atomically
from glasslog_lab._detection.watermark.key_file import ServingKey
from glasslog_lab._detection.watermark.language_models import LanguageModel
from glasslog_lab._detection.watermark.measurement_plan import read_plan
from glasslog_lab._detection.watermark.model_outputs import read_usable_outputs
from glasslog_lab._detection.watermark.pair_scores import Passage, measure_passages
from glasslog_lab._detection.watermark.tokenization import Tokenizer, split_outputs
from system.published.distillation_log import examine, glasslog, make_key, write_plan
from system.published.distillation_models import REFERENCE, Recipe, read_corpus, serve, train

INNOCENT = "student-0"
SHARES = {"student-100": 100, INNOCENT: 0, "student-30": 30, "student-10": 10}  # percent; the most informative first
TRIES = len(SHARES) ** 2  # with a suspect list, every listed suspect counts, and every logged table (B17)
SMOKE = Recipe(texts=10, length=12, served_at_once=5, epochs=2, batch=2, steps_per_checkpoint=6, prompts=2)
_OUTPUTS_PER_POINT = 8


class Results:
    """The results of the finished steps, saved after each."""

    def __init__(self, work: Path) -> None:
        self._path = work / "results.json"
        self.done = json.loads(self._path.read_bytes()) if self._path.exists() else {}

    def run(self, name: str, step: Callable[[], object]):
        """Return a step's result, and run the step first if it has none."""
        if name not in self.done:
            start = time.process_time()
            self.done[name] = step()
            write_atomically(self._path, json.dumps(self.done, indent=1).encode())
            sys.stderr.write(f"{time.strftime('%X')} {name}: {time.process_time() - start:.0f} CPU seconds\n")
        return self.done[name]


@dataclass
class RememberedReference:
    """A reference model that reads each passage once, so that measuring more and more outputs stays cheap."""

    model: LanguageModel
    ranked: dict
    passages: Sequence[Passage] = ()
    tokens_at_once: int = 1 << 30

    def read(self, passages: Sequence[Passage]) -> RememberedReference:
        return RememberedReference(self.model, self.ranked, passages)

    def rank(self, count: int):
        if new := [passage for passage in self.passages if (passage.text, passage.begin) not in self.ranked]:
            ends = np.cumsum([len(passage.tokens) - passage.first for passage in new])[:-1]
            tokens, scores = (np.split(part, ends) for part in self.model.read(new).rank(count))
            self.ranked |= {(item.text, item.begin): rest for item, *rest in zip(new, tokens, scores, strict=True)}
        parts = [self.ranked[passage.text, passage.begin] for passage in self.passages]
        return tuple(map(np.concatenate, zip(*parts, strict=True)))


def train_student(work: Path, recipe: Recipe, name: str) -> dict:
    """Train a student whose share of the prompts has watermarked answers, and the others plain ones."""
    marked = read_corpus(work / "watermarked")[: recipe.texts * SHARES[name] // 100]
    rows = marked + (read_corpus(work / "plain")[len(marked) :] if len(marked) < recipe.texts else [])
    assert len(rows) == recipe.texts
    counts = {"watermarked": sum(row["tokens"] for row in marked), "tokens": sum(row["tokens"] for row in rows)}
    return counts | {"loss": train(recipe, rows, work / name)}


def measure_student(work: Path, name: str) -> dict:
    """Measure a student as the examiner does, and score the table as the owner can before the reveal."""
    table, given = work / f"{name}.table", ("--plan", work / "plan", "--reference", REFERENCE)
    measured = json.loads(glasslog("watermark", "measure", work / name, *given, "-o", table, "--json"))
    checked = glasslog("watermark", "precheck", table, "--key", work / "coins.key", "--json", statuses=(0, 3, 4))
    return {"scored": measured["places"], "z": json.loads(checked)["z"]}


def trace_z(work: Path, name: str, final: float) -> list[tuple[int, float]]:
    """Return the scored tokens and z of the student's first 8, 16, … outputs. The last z must be the command's."""
    plan, key = read_plan(work / "plan"), ServingKey.read(work / "coins.key")
    tokenizer, reference = Tokenizer(plan.tokenizer), RememberedReference(LanguageModel.open(REFERENCE), {})
    outputs = read_usable_outputs(work / f"{name}.table.answers.jsonl", plan.settings.length, as_text=True)
    passages = list(split_outputs(outputs.arrange(plan.prompts).answers, tokenizer, plan.settings))
    points = []
    for start in range(0, len(passages), _OUTPUTS_PER_POINT):
        first = passages[: start + _OUTPUTS_PER_POINT]
        found = measure_passages(
            first, reference=reference, suspect=None, kept=plan.settings.kept, words=tokenizer.eligible
        )
        points.append((found.places, correlate(found.tabulate({}, key.layers), key.key).z))
    assert abs(points[-1][1] - final) < 0.01, (points[-1], final)
    return points


def run(work: Path, recipe: Recipe, results: Results) -> None:
    if results.run("recipe", lambda: asdict(recipe)) != asdict(recipe):
        sys.exit(f"{work} was started with another recipe: name a new folder")
    results.run("plan", partial(write_plan, work, recipe, list(SHARES)))
    key = results.run("key", partial(make_key, work))
    results.run("serve watermarked", partial(serve, recipe, work / "watermarked", work / "coins.key"))
    for name, share in SHARES.items():
        if share < 100:
            results.run("serve plain", partial(serve, recipe, work / "plain", None))
        results.run(f"train {name}", partial(train_student, work, recipe, name))
        results.run(f"measure {name}", partial(measure_student, work, name))
    results.run("tests", partial(examine, work, key, list(SHARES)))
    for name, share in SHARES.items():
        z = results.done[f"measure {name}"]["z"]
        if share == 100 or z >= required_z_score(EVIDENCE_BOUND, TRIES):
            results.run(f"trace {name}", partial(trace_z, work, name, z))


def format_score(z: float) -> str:
    power = log10_p_bound(z, TRIES)
    return f"{z:.1f} | " + (f"{10**power:.2g}" if power > -3 else f"10^{power:.1f}")


def format_needed(done: dict, name: str, tries: int) -> str:
    """Return the number of scored tokens from which z stayed at the threshold of evidence or above."""
    measured, least = done[f"measure {name}"], required_z_score(EVIDENCE_BOUND, tries)
    if measured["z"] < least:
        return f"not detected within {measured['scored']:,}"
    if (points := done.get(f"trace {name}")) is None:
        return f"at most {measured['scored']:,}"
    below = max((scored for scored, z in points[:-1] if z < least), default=0)
    return f"{min(scored for scored, _ in points if scored > below):,}"


def format_table(done: dict) -> list[str]:
    scores = "watermarked share | watermarked training tokens | z | p | innocent z | innocent p"
    lines = [f"| {scores} | scored tokens needed, named | not named |", "|---" * 8 + "|"]
    innocent = format_score(done[step]["z"]) if (step := f"measure {INNOCENT}") in done else "unfinished | unfinished"
    for name, share in SHARES.items():
        if share and (measured := done.get(f"measure {name}")):
            cells = f"{share} %", f"{done[f'train {name}']['watermarked']:,}", format_score(measured["z"]), innocent
            needed = (format_needed(done, name, tries) for tries in (TRIES, SUSPECTS))
            lines.append(f"| {' | '.join([*cells, *needed])} |")
    lines.append("")
    for name, test in done.get("tests", {}).items():
        lines.append(f"{name}: {test['outcome']} ({test['grade']}), N = {test.get('tries')}")
    for name in SHARES:
        if points := done.get(f"trace {name}"):
            shown = points[:: -max(1, len(points) // 8)][::-1]
            lines.append(f"{name}, z by scored tokens: " + "; ".join(f"{scored:,}: {z:.1f}" for scored, z in shown))
    return lines


def list_faults(done: dict) -> list[str]:
    """Return what the finished tests show that must not happen, whatever the watermark's power."""
    faults = []
    for name, test in done.get("tests", {}).items():
        failed = [rule for rule in test["rules"] if rule["state"] != "held" and rule["rule"] != "COINS-08"]
        faults += [f"{name}: {rule['rule']} is {rule['state']}: {rule['note']}" for rule in failed]
        if (test.get("z"), test.get("tries")) != (done[f"measure {name}"]["z"], TRIES):
            faults.append(f"{name}: the test's z or N is not that of the table")
        if name == INNOCENT and test["grade"] != "nothing":
            faults.append(f"{name}: the innocent student got the grade {test['grade']}")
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
        work.mkdir(parents=True, exist_ok=True)
        run(work, SMOKE if options.smoke else Recipe(), results)
    faults = list_faults(results.done)
    sys.stdout.write("\n".join([*format_table(results.done), *faults, f"finished: {', '.join(results.done)}\n"]))
    return int(bool(faults))


if __name__ == "__main__":
    sys.exit(main())
