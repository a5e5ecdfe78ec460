"""Define the watermark experiment's students, and store their results so that an interrupted run can resume."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, field
from hashlib import sha256
from pathlib import Path
from statistics import median
from typing import Any, Literal, NamedTuple, Self

from glasslog.detection.grading import EVIDENCE_BOUND
from glasslog.detection.p_value_bound import log10_p_bound
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import read_small, write_atomically

type Part = Literal["power", "null", "evasions"]
"""The experiment's parts: detection power, the null distribution under wrong keys, and evasion attacks."""

TEACHERS = 1, 2
SHARES = 0.05, 0.1, 0.2, 1.0
SEEDS = range(4)

# These strings seed the students and are stored in results files, so they cannot change. See ``labels``.
NONE = ""
WASHED = "trained on with other texts"
SECOND = "student of a student"
STRIPPED = "preferences over the base taken out"
TOKENIZER = "another tokenizer"
COOLED = {"answers at temperature 0.3": 0.3, "answers at temperature 0": 0.0}
REWRITTEN = {
    "another model chose 25 % of the tokens anew": 0.25,
    "another model chose 50 % of the tokens anew": 0.5,
    "another model chose 75 % of the tokens anew": 0.75,
    "another model wrote all answers anew": 1.0,
}
EVASIONS = (
    (WASHED, 0.2),
    (STRIPPED, 0.2),
    *((evasion, 0.2) for evasion in (*REWRITTEN, *COOLED)),
    (TOKENIZER, 0.05),
    (TOKENIZER, 0.2),
    (TOKENIZER, 1.0),
    (SECOND, 1.0),
    (WASHED, 1.0),
    (STRIPPED, 1.0),
)
ALL_MODELS = 1 << 21  # the multiple-testing factor for a suspect that was not pre-registered
WAYS = "by_model", "by_text"
_FILE_BYTES_MAX = 1 << 24


@dataclass(frozen=True, slots=True)
class Student:
    """A student model. ``share`` is the fraction of its fine-tuning data that is the teacher's outputs."""

    teacher: int
    share: float
    seed: int
    evasion: str = NONE

    @property
    def number(self) -> int:
        """The student's random seed, derived from its fields."""
        return int.from_bytes(sha256(repr((self.teacher, self.share, self.seed, self.evasion)).encode()).digest()[:6])

    def to_value(self) -> dict[str, Any]:
        """Return the student as a JSON object."""
        return asdict(self)


def list_students(part: Literal["power", "evasions"]) -> Iterator[Student]:
    """Yield the student models of one experiment part; the first few already cover every data share or attack."""
    if part == "power":
        for seed in SEEDS:
            for share in (0.0, *SHARES):
                yield from (Student(teacher, share, seed) for teacher in TEACHERS)
    else:
        for teacher in TEACHERS:
            yield from (Student(teacher, share, 0, evasion) for evasion, share in EVASIONS)


class ScoreSummary(NamedTuple):
    """A group of student models' z-scores, and how many count as evidence with and without pre-registration."""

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
        except ValueError, KeyError, TypeError, RecursionError:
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
        write_atomically(self.path, text.encode())

    def summarise(self) -> Iterator[tuple[str, float, dict[str, ScoreSummary]]]:
        """Yield a summary for each evasion and share of watermarked training data, in the experiment's order."""
        for evasion, share in [(NONE, 0.0), *((NONE, share) for share in SHARES), *EVASIONS]:
            rows = [row for row in self.students if (row["evasion"], row["share"]) == (evasion, share)]
            by_way = {way: [row[way] for row in rows if way in row] for way in WAYS}
            if rows:
                yield evasion, share, {way: _sum_up(values) for way, values in by_way.items() if values}


def _sum_up(values: list[float]) -> ScoreSummary:
    far = [sum(log10_p_bound(z, tries) <= EVIDENCE_BOUND for z in values) for tries in (1, ALL_MODELS)]
    return ScoreSummary(len(values), min(values), median(values), max(values), *far)
