"""Store the watermark experiment's results after each student, so that an interrupted run can resume."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple, Self

from glasslog.detection.grading import EVIDENCE_BOUND
from glasslog.detection.watermark.scoring import log10_p_bound
from glasslog_host.errors import refuse
from glasslog_host.files import read_small, write_whole
from glasslog_trials.calibration.students import EVASIONS, NONE, SHARES, Student

ALL_MODELS = 1 << 21  # the multiple-testing factor for a suspect that was not pre-registered
WAYS = "by_model", "by_text"
_FILE_BYTES_MAX = 1 << 24


class Found(NamedTuple):
    """The z-scores of a group of students, and how many reach evidence with and without pre-registration."""

    students: int
    smallest: float
    median: float
    largest: float
    if_named: int
    among_all: int


@dataclass(slots=True)
class Results:
    """The results so far. ``about`` identifies the corpus and the experiment's sizes."""

    path: Path
    about: Mapping[str, Any]
    students: list[dict[str, Any]] = field(default_factory=list[dict[str, Any]])
    wrong_keys: dict[str, Any] = field(default_factory=dict[str, Any])

    @classmethod
    def open(cls, path: Path, about: Mapping[str, Any]) -> Self:
        """Load a results file, or start empty if it does not exist.

        Raises:
            OperatingError: BENCH-05 if the file is from another experiment.
        """
        if not path.exists():
            return cls(path, about)
        try:
            value = json.loads(read_small(path, _FILE_BYTES_MAX))
            found = cls(path, value["about"], value["students"], value["wrong_keys"])
        except (ValueError, KeyError, TypeError, RecursionError):
            refuse("BENCH-05", f"{path} is not a results file of this benchmark")
        if found.about != about:
            refuse("BENCH-05", f"{path} has results for other texts or sizes")
        return found

    def has(self, student: Student) -> bool:
        """Return whether a student has been measured."""
        fields = student.to_value()
        return any(fields.items() <= row.items() for row in self.students)

    def complete(
        self,
        students: Iterable[Student],
        examine: Callable[[Student], Mapping[str, float]],
        tell: Callable[[dict[str, Any]], None],
    ) -> None:
        """Measure the remaining students, saving each row immediately."""
        for student in students:
            if not self.has(student):
                self.students.append({**student.to_value(), **examine(student)})
                self.write()
                tell(self.students[-1])

    def write(self) -> None:
        """Write the results file, one student per line."""
        rows = ",\n".join(f"  {json.dumps(row)}" for row in self.students)
        about, wrong_keys = json.dumps(self.about), json.dumps(self.wrong_keys)
        text = f'{{"about": {about},\n "wrong_keys": {wrong_keys},\n "students": [\n{rows}\n]}}\n'
        write_whole(self.path, text.encode())

    def summarise(self) -> Iterator[tuple[str, float, dict[str, Found]]]:
        """Yield a summary for each evasion and share of watermarked training data, in the experiment's order."""
        for evasion, share in [(NONE, 0.0), *((NONE, share) for share in SHARES), *EVASIONS]:
            rows = [row for row in self.students if (row["evasion"], row["share"]) == (evasion, share)]
            by_way = {way: [row[way] for row in rows if way in row] for way in WAYS}
            if rows:
                yield evasion, share, {way: _sum_up(values) for way, values in by_way.items() if values}


def _sum_up(values: list[float]) -> Found:
    far = [sum(log10_p_bound(z, tries) <= EVIDENCE_BOUND for z in values) for tries in (1, ALL_MODELS)]
    return Found(len(values), min(values), median(values), max(values), *far)
