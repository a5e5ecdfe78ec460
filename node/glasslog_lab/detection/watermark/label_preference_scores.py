"""Measure a suspect's preference between two candidate labels or record versions (specs/protocol/watermark.md, B12)."""

from __future__ import annotations

import json
import math
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.detection.watermark.suspect_files import REFERENCE_FILES, SUSPECT_FILES
from glasslog.detection.watermark.token_pair_score_table import Table
from glasslog.predicates.field_types import TENSORS
from glasslog_artifacts.progress_steps import Steps
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.detection.watermark.input_files import Row, find_field, read_number, read_rows
from glasslog_lab.detection.watermark.measurement_plan import Choice, Plan, describe_plan, make_table_header
from glasslog_lab.watermark.classifier_labels import tabulate_choices

if TYPE_CHECKING:
    from glasslog_lab.detection.watermark.language_models import LanguageModel

LOG_ODDS = "log_odds"
PROBABILITY_MIN = 1e-6  # probability floor, so that a few very confident predictions cannot dominate


def compute_log_odds(first: float, second: float) -> float:
    """Return the log-odds of two probabilities."""
    return math.log(max(first, PROBABILITY_MIN) / max(second, PROBABILITY_MIN))


def measure_labels(plan: Plan, suspect: Path, reference: Path | None, root: bytes | None = None) -> Table:
    """Build a classifier's score table from a file with its prediction for each input of the plan.

    ``root`` is the suspect's content root. Without it, the file's digest identifies the suspect.

    Raises:
        OperatingError: COINS-22 if a file does not match the plan; as ``read_rows``.
    """
    odds, digest = read_odds(suspect, plan.inputs)
    known_by = {"sha256": digest} if root is None else {TENSORS: root}
    about = make_table_header(known_by, "logits", describe_plan(plan))
    if reference is None:
        return tabulate_choices(about, odds)
    baseline, known = read_odds(reference, plan.inputs)
    return tabulate_choices(about | {"reference": {"sha256": known.hex()}}, odds, baseline)


def measure_versions(
    plan: Plan, suspect: LanguageModel, root: bytes, reference: LanguageModel, other: bytes, steps: Steps
) -> Table:
    """Build the score table of a watermarked dataset: the model's log-likelihood ratio of each record's two versions.

    ``root`` and ``other`` are the content roots of the suspect and the reference.
    """
    odds = list[list[float]]()
    for number, model in enumerate((suspect, reference)):
        odds.append([])
        for done, (before, candidates) in enumerate(plan.inputs, 1):
            first, second = (
                model.weigh(f"{_plain(before)}\n" if before else "", candidate) for candidate in candidates
            )
            odds[-1].append(first - second)
            steps("records", number * len(plan.inputs) + done, 2 * len(plan.inputs))
    about = make_table_header({TENSORS: root}, "weights", describe_plan(plan)) | {"reference": {TENSORS: other.hex()}}
    about |= {SUSPECT_FILES: suspect.digest_files(), REFERENCE_FILES: reference.digest_files()}
    return tabulate_choices(about, *odds)


def read_odds(path: Path, inputs: Sequence[Choice]) -> tuple[list[float], bytes]:
    """Read the log-odds for each input, and return them with the file's SHA-256.

    A row has either ``log_odds`` or one probability column per candidate.

    Raises:
        OperatingError: COINS-22 for an invalid row; as ``read_rows``.
    """
    found = read_rows(path, as_meant=True)
    if len(found.rows) != len(inputs):
        fact = f"{quote(str(path))} has {len(found.rows)} rows, but the plan has {len(inputs)} inputs"
        refuse("COINS-22", fact, "write one row for each input, in the plan's order")
    rows = enumerate(zip(found.rows, inputs, strict=True), 1)
    return [_read_odds(path, number, row, choice) for number, (row, choice) in rows], found.sha256


def _read_odds(path: Path, number: int, row: Row, choice: Choice) -> float:
    place = f"{quote(str(path))} row {number}"
    named, ready = find_field(row, "input"), find_field(row, LOG_ODDS)
    if named is not None and _plain(row[named]) != _plain(choice.input):
        refuse(
            "COINS-22",
            f"{place} has a different input than the test plan has at that position",
            "put the rows in the plan's order",
        )
    if ready is not None:
        odds = read_number(row[ready])
        if odds is not None and abs(odds) < float("inf"):
            return odds
        refuse("COINS-22", f"{place}: {LOG_ODDS} is not a finite number")
    first, second = (find_field(row, candidate) for candidate in choice.candidates)
    if first is None or second is None or first == second:
        step = f"give each row the {LOG_ODDS} of the first candidate, or one probability column per candidate"
        fact = f"{place} has neither {LOG_ODDS} nor both {' and '.join(map(quote, choice.candidates))}"
        refuse("COINS-22", fact, step)
    probabilities = [read_number(row[name]) for name in (first, second)]
    if any(probability is None or not 0 <= probability <= 1 for probability in probabilities):
        refuse(
            "COINS-22",
            f"{place} has a value that is not a probability from 0 to 1",
            f"correct it, or give {LOG_ODDS} instead",
        )
    return compute_log_odds(*[probability or 0.0 for probability in probabilities])


def _plain(value: object) -> str:
    """Convert a value to text with normalized white space, for comparison with a table cell."""
    return " ".join((value if isinstance(value, str) else json.dumps(value, sort_keys=True, default=str)).split())
