"""Define the watermark experiment's students, by teacher, share of watermarked training data and evasion."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, dataclass
from hashlib import sha256
from typing import Any, Literal, TypeAlias

Part: TypeAlias = Literal["power", "null", "evasions"]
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
    (WASHED, 0.2), (STRIPPED, 0.2), *((evasion, 0.2) for evasion in (*REWRITTEN, *COOLED)), (TOKENIZER, 0.05),
    (TOKENIZER, 0.2), (TOKENIZER, 1.0), (SECOND, 1.0), (WASHED, 1.0), (STRIPPED, 1.0),
)  # fmt: skip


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
    """Yield a part's students, ordered so that the first few already cover every share or evasion."""
    if part == "power":
        for seed in SEEDS:
            for share in (0.0, *SHARES):
                yield from (Student(teacher, share, seed) for teacher in TEACHERS)
    else:
        for teacher in TEACHERS:
            yield from (Student(teacher, share, 0, evasion) for evasion, share in EVASIONS)
