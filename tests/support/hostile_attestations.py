"""What a stranger may state to spoil the history of another's model (specs/protocol/claims.md, Q6)."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Organisation
from support.audit_ledger import LAB, OTHER_LAB, World, make_author
from support.claims_ledger import (
    Said,
    Step,
    Story,
    dataset,
    model,
    names,
    run,
    segment,
    subject,
    withdrawal,
    withdrawal_of,
)
from support.graded_findings import OF_WEIGHTS, graded

STRANGER = "stranger.example"


def make_unspoilt() -> Story:
    """The honest history, with more of lab 1: a withdrawal, data that it does not describe, and an unrelated model."""
    story = Story()
    story.world = World(authors=[make_author(LAB), make_author(OTHER_LAB), make_author(STRANGER)], speak=True)
    story.change("tune-run", datasets=(names(RECORDS, "corpus"), names(RECORDS, "own data")))
    story.add("aside-run", Step(LAB, run("aside-run", "chance", datasets=(names(RECORDS, "holdout"),))))
    story.add("aside-1", Step(LAB, segment("aside-1", "aside-run", 1, (1, 2), "aside-run", "aside", closed="finished")))
    story.add("aside", Step(LAB, model("aside")))
    tested = {**OF_WEIGHTS, "suspect": names(TENSORS, "aside"), "reference": names(TENSORS, "elsewhere")}
    story.add("aside-tested", Step(OTHER_LAB, graded(subject(TENSORS, "aside"), **tested)))
    return story.add("gone", Step(LAB, withdrawal("tuned", TENSORS)))


def _withdraw(story: Story) -> Story:
    for number in range(4):
        story.add(f"not-gone-{number}", Step(STRANGER, withdrawal("tuned", TENSORS)), after="withdrawal")
    return story.add("not-gone", Step(STRANGER, withdrawal_of("tuned")))


def _grant(story: Story) -> Story:
    for number in range(4):
        story.copy(f"grant-{number}", "agreement", assignee=Organisation(name=f"Buyer {number}"))
        story.by(f"grant-{number}", STRANGER)
    return story


def _release(story: Story) -> Story:
    story.copy("low", "evaluation", value="0.01", passed=None).by("low", STRANGER).move("low", after="tuned")
    story.copy("again", "release", runs=(names(HEAD, "aside-run"),), evaluations=lambda told: (told.ref("low"),))
    return story.by("again", STRANGER)


def _train(story: Story) -> Story:
    story.add("false-run", Step(STRANGER, run("false-run", "x", datasets=(names(RECORDS, "loot"),))))
    last = segment("false-1", "false-run", 1, (1, 2), "false-run", "tuned", closed="finished")
    return story.add("false-1", Step(STRANGER, last))


def _state(name: str, make: Callable[[Story], Said]) -> Callable[[Story], Story]:
    return lambda story: story.add(name, Step(STRANGER, make))


SPOILERS: Mapping[str, Callable[[Story], Story]] = {
    "withdraws it": _withdraw,
    "grants terms for it": _grant,
    "releases it as of another run": _release,
    "says to have trained it": _train,
    "gives it another base": _state("taken", model("tuned", base_model=(names(TENSORS, "aside"),), license="MIT")),
    "gives its data a source": _state("made", dataset("corpus", generated_by=(names(TENSORS, "aside"),))),
}
