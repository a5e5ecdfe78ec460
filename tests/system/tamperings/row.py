"""What the table of tamperings is made of: honest originals, and rows that say what is done to one and how it is found.

A row is found where the judge of its original names the row's code, at the row's place and nowhere else, and no code
besides those that the row expects to follow.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from glasslog.errors import ProtocolError
from glasslog_host.errors import OperatingError


@dataclass(frozen=True)
class Found:
    """What the product says: the code of a rule, the place, and the fact. An error's place stands in its fact."""

    code: str
    at: str
    fact: str = ""
    status: int = 1  # of the audit that found it

    def is_at(self, place: str) -> bool:
        """Whether this names the place: ``where``, or ``where: words`` where the fact has to have the words."""
        where, _, words = place.partition(": ") if self.at else ("", "", place)
        return where == self.at and words in self.fact


@dataclass(frozen=True)
class Tampering[T]:
    """One row. ``at`` are places, joined by " and ". ``also`` are the codes of what follows: another root, say."""

    what: str
    code: str
    at: str
    alter: Callable[[T], T]
    also: tuple[str, ...] = ()
    shown: str = ""  # the place as the page has it, where that says more than ``at``
    status: int = 1  # of an audit: 2 where something is missing, 3 where nobody vouches for it

    def check(self, found: Iterable[Found]) -> None:
        """Assert that this is what was found, and nothing else."""
        found = list(found)
        said = [f"{one.code} {one.at}: {one.fact}" for one in found]
        here, places = [one for one in found if one.code == self.code], self.at.split(" and ")
        assert all(any(one.is_at(place) for one in here) for place in places), said
        assert all(any(one.is_at(place) for place in places) for one in here), said
        assert {one.code for one in found} == {self.code, *self.also}, said
        assert {one.status for one in found} == {self.status}, said


@dataclass(frozen=True)
class Original[T]:
    """Something honest. ``make`` gives a copy that may be altered, ``judge`` what the product says of one."""

    title: str
    about: str
    make: Callable[[], T]
    judge: Callable[[T], list[Found]]
    rows: tuple[Tampering[T], ...]

    def find(self, row: Tampering[T]) -> list[Found]:
        """Do what a row says to a copy, and have it judged."""
        return self.judge(row.alter(self.make()))


def refusal(work: Callable[[], object]) -> list[Found]:
    """Return why something is refused, or nothing where it is taken."""
    try:
        work()
    except (ProtocolError, OperatingError) as error:
        return [Found(error.code, "", error.fact)]
    return []
