"""Logs in which a model was trained in stages on as many datasets as ``record`` accepts."""

from __future__ import annotations

from dataclasses import replace
from itertools import groupby

from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import number_entry
from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.withdrawal import Withdrawal
from support.audit_ledger import LAB, OTHER_LAB, World
from support.claims_ledger import BUILD, EXAMINER, Step, Story, dataset, model, names, root, run, segment, subject
from support.graded_findings import OF_DATA, graded

SOURCES = 900
_BLOCK_ENTRIES = 200


class Batched(Story):
    """A story that starts empty, and in which an author's consecutive steps share blocks, as a real mixture's do."""

    def __init__(self) -> None:
        super().__init__()
        self.steps = {}
        self.world = World(speak=True, governs=True)
        self.world.add_height(self.world.say_rules(range(4)))

    def grow(self) -> World:
        for author, group in groupby(self.steps.items(), lambda item: item[1].author):
            steps = list(group)
            for start in range(0, len(steps), _BLOCK_ENTRIES):
                self._add_block(author, steps[start : start + _BLOCK_ENTRIES])
        self.world.publish()
        return self.world

    def _add_block(self, author: str, steps: list[tuple[str, Step]]) -> None:
        entries = []
        for place, (name, step) in enumerate(steps):
            said = self._say(step)
            self.ids[name] = statement_id(said)
            self.indices[name] = len(self.world.leaves) + place
            entries.append(number_entry(author, self.next_number(author) + place, encode_statement(said)))
        self.world.add_height([self.world.make_block(entries, author=author)])


def add_stage(story: Story, author: str, name: str, count: int, base: str | None = None, *, raw: bool = False) -> None:
    """Add the model ``name`` and its run on the datasets ``NAME 1`` and so on. With ``raw``, each has a source."""
    parts = [f"{name} {number}" for number in range(1, count + 1)]
    for part in parts:
        if raw:
            story.steps[f"raw {part}"] = Step(author, dataset(f"raw {part}"))
        story.steps[part] = Step(author, dataset(part, derived_from=(names(RECORDS, f"raw {part}"),) if raw else ()))
    training = f"{name} training"
    members = {
        "datasets": tuple(Resource(digest={RECORDS: root(part)}) for part in parts),
        "data_order": None,
        "build_definition": replace(BUILD, resolved_dependencies=()),
    }
    story.add(training, Step(author, run(training, base or "noise", **members)))
    end = f"{name} end"
    story.add(end, Step(author, segment(end, training, 1, (1, 10), training, name, closed="finished")))
    story.add(name, Step(author, model(name)))
    if base:
        story.change(training, parent=lambda told: _cite(told, base))


def _cite(story: Story, name: str) -> Resource:
    return Resource(name=name, digest={TENSORS: root(name), STATEMENT: story.id(name)})


def withdraw(story: Story, name: str) -> None:
    said = Withdrawal(target=names(RECORDS, name), reason="rights", since="2027-01-20")
    story.add(f"withdrawal of {name}", Step(story.steps[name].author, lambda _: (said, subject(RECORDS, name))))


def add_evidence(story: Story, name: str) -> None:
    """Add an examiner's evidence that a dataset has passages of the older ``corpus``."""
    found = {**OF_DATA, "suspect": names(RECORDS, name)}
    story.add(f"evidence against {name}", Step(EXAMINER, graded(subject(RECORDS, name), **found)))


def make_mixture(*, raw: bool = False, stages: bool = False) -> Story:
    """``base`` has a withdrawn dataset and one with evidence. With ``stages``, another lab continues it twice."""
    story = Batched().add("corpus", Step(OTHER_LAB, dataset("corpus")))
    add_stage(story, LAB, "base", SOURCES, raw=raw)
    if stages:
        add_stage(story, OTHER_LAB, "middle", SOURCES, "base", raw=raw)
        add_stage(story, OTHER_LAB, "last", SOURCES, "middle", raw=raw)
    withdraw(story, f"raw base {SOURCES - 1}" if raw else f"base {SOURCES - 1}")
    add_evidence(story, f"base {SOURCES - 2}")
    return story
