"""A log with a family of 500 models, every kind of reference, and short and long runs with all states of a segment."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from glasslog.encoding.statement import Statement
from glasslog.predicates.examiner_results import ReplayedSegment
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Resource
from glasslog.predicates.model import pin_base
from glasslog.predicates.training import LossPoint
from glasslog.predicates.withdrawal import Withdrawal
from support.audit_ledger import LAB, OTHER_LAB, World, make_author
from support.claims_ledger import (
    Said,
    Step,
    Story,
    cite_base,
    dataset,
    evidence,
    fixes,
    model,
    names,
    replay,
    root,
    run,
    segment,
    subject,
    withdrawal,
    withdrawal_of,
)
from support.graded_findings import EXAMINER

Maker = Callable[[Story], Said]
RELATIONS = {"finetune": 300, "adapter": 120, "quantized": 80}
LONG, LOST = 2_000, range(1_200, 1_210)
MISTAKE = Withdrawal(target=names(TENSORS, "hub-finetune-200"), reason="error", since="2027-03-01")
COMMIT = "c0ffee00" * 5


def list_segments(name: str, count: int, lost: range, points: int) -> Iterator[Maker]:
    """Yield a run's segments of 40 steps, with a falling loss. The last one ends in the model ``name``."""
    for number in (number for number in range(1, count + 1) if number not in lost):
        last, is_end = 40 * number, number == count
        steps = range(last - 40 + 40 // points, last + 1, 40 // points)
        curve = tuple(LossPoint(step=step, mean=f"{find_loss(step / (40 * count)):.3f}") for step in steps)
        yield segment(
            f"{name}-{number}",
            f"{name}-run",
            number,
            (last - 39, last),
            "x",
            name if is_end else f"{name} {number}",
            loss_curve=curve,
            closed="finished" if is_end else "continues",
        )


def find_loss(progress: float) -> float:
    return 0.5 + 2 / (1 + 20 * progress) + 0.04 * math.sin(900 * progress)


def replay_of(name: str, count: int, outcomes: Mapping[int, Any]) -> Maker:
    sampled = tuple(ReplayedSegment(segment=fixes(HEAD, f"{name}-{at}"), outcome=how) for at, how in outcomes.items())
    worst = "diverged" if "diverged" in outcomes.values() else "exact"

    def make(story: Story) -> Said:
        said = replay(story)
        assert isinstance(said, tuple)
        changed = replace(said[0], run=fixes(HEAD, f"{name}-run"), segments=count, sampled=sampled, outcome=worst)
        return changed, subject(HEAD, f"{name}-run")

    return make


def add_references(story: Story) -> None:
    """Add "blend", whose base models are pinned, matched by digest, ambiguous and only named."""
    story.add("theirs", Step(OTHER_LAB, model("theirs")))
    story.add("shared", Step(OTHER_LAB, model("shared"))).add("shared-too", Step(EXAMINER, model("shared")))
    bases = pin_base("org/pinned", COMMIT, root("pinned")), names(TENSORS, "theirs"), names(TENSORS, "shared")
    bases += (Resource(name="rumour"),)
    story.add("blend", Step(LAB, model("blend", base_model=bases, base_model_relation="merge")))


def add_findings(story: Story) -> None:
    """Add a copy of "tuned" that a test found, and a finding about "cleared" that its examiner withdrew."""
    for name in ("copy", "cleared"):
        story.add(name, Step(OTHER_LAB, model(name))).add(f"{name}-found", Step(EXAMINER, evidence(name, "tuned")))
    story.add("retraction", Step(EXAMINER, withdrawal_of("cleared-found")))


def add_short_run(story: Story) -> None:
    """Add a run of 8 segments: 2 replayed by its lab, 3 diverged, 4 missing, 5 conflicting, 7 and 8 replayed."""
    story.add("notes", Step(LAB, dataset("notes")))
    story.add("short-run", Step(LAB, run("short-run", "noise", datasets=(names(RECORDS, "notes"),))))
    for place, make in enumerate(list_segments("short", 8, range(4, 5), 20)):
        story.add(f"short-part-{place}", Step(LAB, make))
    story.add("fork", Step(LAB, segment("fork", "short-run", 5, (161, 200), "x", "fork", closed="checkpoint")))
    story.add("planted", Step(OTHER_LAB, segment("planted", "short-run", 4, (121, 160), "x", "planted")))
    story.add("short", Step(LAB, model("short")))
    story.add("by-lab", Step(LAB, replay_of("short", 8, {2: "exact", 3: "exact"})))
    outcomes = {3: "diverged", 6: "unable", 7: "exact", 8: "within-tolerance"}
    story.add("by-examiner", Step(EXAMINER, replay_of("short", 8, outcomes)))
    story.add("mistaken", Step(OTHER_LAB, replay_of("short", 8, {1: "diverged"})))
    story.add("corrected", Step(OTHER_LAB, withdrawal_of("mistaken")))


def add_odd_run(story: Story) -> None:
    """Add a run with extreme losses, a huge segment number, and a curve that is too long."""
    extreme = tuple(LossPoint(step=1, mean=mean) for mean in (f"-1{'0' * 40}", None, "3"))
    too_long = (LossPoint(step=1, mean="7"),) * 33
    story.add("odd-run", Step(LAB, run("odd-run", "noise", datasets=())))
    story.add("odd-1", Step(LAB, segment("odd-1", "odd-run", 1, (1, 3), "x", "x", loss_curve=extreme, records=0)))
    last = segment("odd-2", "odd-run", 2**62, (4, 4), "x", "odd", loss_curve=too_long, closed="finished")
    story.add("odd-2", Step(LAB, last))


def make_story() -> Story:
    story = cite_base(Story())
    story.add("hub", Step(LAB, model("hub")))
    for add in (add_references, add_findings, add_short_run, add_odd_run):
        add(story)
    authors = [make_author(name) for name in (LAB, OTHER_LAB)]
    story.world = world = World(authors=authors, speak=True, governs=True)
    world.add_height(world.say_rules(range(4)))
    story.grow()

    def state(author: str, *makers: Maker) -> None:
        statements = list[Statement]()
        for said in (make(story) for make in makers):
            assert isinstance(said, tuple)
            statements.append(said[0].statement(said[1]))
        for start in range(0, len(statements), 500):
            world.add_height([world.say(author, *statements[start : start + 500])])

    cited = (replace(names(TENSORS, "hub"), digest={TENSORS: root("hub"), **(story.ref("hub").digest or {})}),)
    family = [
        (place / count, model(f"hub-{relation}-{place}", base_model=cited, base_model_relation=relation))
        for relation, count in RELATIONS.items()
        for place in range(count)
    ]
    mixed = [make for _, make in sorted(family, key=lambda pair: pair[0])]
    for start in range(0, len(mixed), 20):
        state(OTHER_LAB, *mixed[start : start + 20])
        world.add_height(world.make_blocks(LAB, [236]))  # so that each entry bundle has 20 of them
    state(OTHER_LAB, withdrawal("hub-adapter-3", TENSORS), lambda _: (MISTAKE, subject(TENSORS, "hub-finetune-200")))
    state(LAB, run("long-run", "noise"), *list_segments("long", LONG, LOST, 4), model("long"))
    state(EXAMINER, replay_of("long", LONG, {500: "exact", 900: "diverged", 1_700: "exact"}))
    return story
