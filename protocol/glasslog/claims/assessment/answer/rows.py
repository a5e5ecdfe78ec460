"""The parts of an answer, and the selection of the few items that a row has room for (AN2)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from glasslog.text.sentences import say

type State = Literal["withdrawn", "flagged", "unknown", "not-flagged"]
type RowKey = Literal[
    "why", "rules", "other-claims", "made-from", "training", "tests", "evaluation", "statements", "not-stated"
]

QUOTED_MAX = 200  # characters of an author's own words
VERBOSE_MAX = 100  # items or names in one list of a verbose answer (AN10)
_INDICES_MAX = 4  # of one item


@dataclass(frozen=True, slots=True)
class AnswerItem:
    """One fact in English, with the log indices that support it."""

    text: str
    indices: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class AnswerRow:
    """The facts of one kind. Programs rely on ``key``, and people read ``label``."""

    key: RowKey
    label: str
    items: tuple[AnswerItem, ...]


@dataclass(frozen=True, slots=True)
class ModelAnswer:
    """What the log has about one model.

    Attributes:
        state: Whether the log has something against it (AN1).
        heading: The first line: the state in capitals, and the model's name and author.
        rows: The rows that are not empty.
        caveat: What no answer shows.
    """

    state: State
    heading: str
    rows: tuple[AnswerRow, ...]
    caveat: str

    def to_value(self) -> dict[str, object]:
        """Return the answer as JSON values, with the fields that it has in a report."""
        rows: list[dict[str, object]] = []
        for row in self.rows:
            items = [{"text": item.text, "indices": list(item.indices)} for item in row.items]
            rows.append({"key": row.key, "label": row.label, "items": items})
        return {"state": self.state, "heading": self.heading, "rows": rows, "caveat": self.caveat}

    def list_additions(self, shorter: ModelAnswer) -> tuple[AnswerRow, ...]:
        """Return the rows with only those items that a shorter form of this answer lacks."""
        shown = {(row.key, item.text) for row in shorter.rows for item in row.items}
        rows: list[AnswerRow] = []
        for row in self.rows:
            items = tuple(item for item in row.items if (row.key, item.text) not in shown)
            if items:
                rows.append(replace(row, items=items))
        return tuple(rows)


class Candidate(NamedTuple):
    """An item that competes for a place in a row, with the author on whose word it rests.

    ``details`` are the items that follow it in a verbose answer.
    """

    author: str
    item: AnswerItem
    details: Sequence[AnswerItem] = ()


def choose_limit(usual: int, *, verbose: bool) -> int:
    """Return how many items or names a list has room for."""
    if verbose:
        return VERBOSE_MAX
    return usual


def make_item(sentences: Iterable[str], indices: Iterable[int] = ()) -> AnswerItem:
    """Return an item that consists of these sentences."""
    distinct = list(dict.fromkeys(indices))
    return AnswerItem(" ".join(sentences), tuple(distinct[:_INDICES_MAX]))


def make_row(key: RowKey, items: Iterable[AnswerItem]) -> AnswerRow:
    """Return a row with its label."""
    return AnswerRow(key, say(f"answer.row.{key}"), tuple(items))


def select(candidates: Sequence[Candidate], most: int) -> tuple[list[Candidate], int]:
    """Return at most ``most`` different candidates in their given order, and the number of the others.

    The candidates come strongest first. Every author gets one place before any gets a second, so that nobody can
    displace another's item by logging many.
    """
    distinct: dict[str, Candidate] = {}
    for candidate in candidates:
        distinct.setdefault(candidate.item.text, candidate)
    ranked = list(distinct.values())

    earlier_items = Counter[str]()
    turns: list[tuple[int, int]] = []
    for place, candidate in enumerate(ranked):
        turns.append((earlier_items[candidate.author], place))
        earlier_items[candidate.author] += 1

    places = sorted(place for _, place in sorted(turns)[:most])
    return [ranked[place] for place in places], len(ranked) - len(places)


def list_items(candidates: Iterable[Candidate]) -> list[AnswerItem]:
    """Return each candidate's item, followed by those of its details that no earlier candidate has."""
    items: list[AnswerItem] = []
    told: set[str] = set()
    for candidate in candidates:
        items.append(candidate.item)
        items += [detail for detail in candidate.details if detail.text not in told]
        told.update(detail.text for detail in candidate.details)
    return items


def count_others(count: int) -> list[AnswerItem]:
    """Return the item that counts what a row has no room for; none if it has room for all."""
    if count == 0:
        return []
    return [make_item([say("answer.more", count=format_count(count))])]


def format_count(count: int) -> int | str:
    """Return a number with thousands separators. The number 1 stays a number, because it selects the singular."""
    if count == 1:
        return count
    return f"{count:,}"
