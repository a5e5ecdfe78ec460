"""Run the watermark experiment: train, measure and test every student, with the code that examiners use."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.watermark.score_table import Table
from glasslog.detection.watermark.scoring import correlate
from glasslog_host.files import cannot_write, read_small, write_whole
from glasslog_trials.calibration.examination import ANSWERED, READ, measure_answers, measure_model
from glasslog_trials.calibration.keys import lean_to_keys, list_wrong_keys
from glasslog_trials.calibration.results import WAYS, Results
from glasslog_trials.calibration.school import LEARNT_FIRST, LEARNT_LAST, School
from glasslog_trials.calibration.students import TEACHERS, TOKENIZER, Part, Student, list_students
from glasslog_trials.calibration.texts import ROW, VOCABULARY, read_texts

WRONG_KEYS = 1_000
_TABLE_BYTES_MAX = 1 << 24


def run_trial(texts: Path, path: Path, only: Part | None, tell: Callable[[dict[str, Any]], None]) -> Results:
    """Complete the results file at ``path``, caching models and tables in a folder next to it.

    Raises:
        OperatingError: BENCH-04 if the texts are unusable; BENCH-05 if the file is from another experiment; FILE-08.
    """
    read = read_texts(texts)
    about = {
        "texts": sha256(b"".join(sha256(text).digest() for text in read)).hexdigest(), "vocabulary": VOCABULARY,
        "tokens": ROW, "learnt_first": LEARNT_FIRST, "learnt_last": LEARNT_LAST, "read": READ, "answered": ANSWERED,
    }  # fmt: skip
    results, folder = Results.open(path, about), path.with_suffix(".kept")
    try:
        folder.mkdir(exist_ok=True)
    except OSError as error:
        raise cannot_write(folder, error) from error
    examine = partial(_examine, School(read, folder), folder)
    if only != "evasions":
        results.complete(list_students("power"), examine, tell)
    if only in {None, "null"}:
        _try_wrong_keys(results, folder)
    if only in {None, "evasions"}:
        results.complete(list_students("evasions"), examine, tell)
    return results


def _examine(school: School, folder: Path, student: Student) -> dict[str, float]:
    model, others = school.teach(student), student.evasion == TOKENIZER
    tables = {"by_text": measure_answers(school, model, student.number, others=others)}
    if not others:
        tables["by_model"] = measure_model(school, model)
    for way, table in tables.items():
        write_whole(folder / f"{student.number}.{way}", table.encode())
    key, other = school.key(student.teacher), school.key(sum(TEACHERS) - student.teacher)
    found = {way: round(correlate(table, key).z, 2) for way, table in tables.items()}
    return {**found, "other_teachers_key": round(correlate(tables.get("by_model", tables["by_text"]), other).z, 2)}


def _try_wrong_keys(results: Results, folder: Path) -> None:
    """Record the z-scores under wrong keys for the students without an evasion."""
    plain = list(list_students("power"))
    results.wrong_keys = {"keys": WRONG_KEYS}
    for way in WAYS:
        tables = [Table.decode(read_small(folder / f"{student.number}.{way}", _TABLE_BYTES_MAX)) for student in plain]
        found = lean_to_keys(tables, list_wrong_keys(WRONG_KEYS), VOCABULARY)
        guilty = np.array([student.share > 0 for student in plain])
        results.wrong_keys[way] = {"innocent": _describe(found[:, ~guilty]), "guilty": _describe(found[:, guilty])}
    results.write()


def _describe(found: NDArray[np.float64]) -> dict[str, float]:
    about = {"mean": found.mean(), "deviation": found.std(), "largest": found.max()}
    return {"students": found.shape[1], **{name: round(float(value), 2) for name, value in about.items()}}
