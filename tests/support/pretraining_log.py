"""A lab's log of a pretraining run, from raw text to a chat model, built from statements.

web, books and maths are each attested as raw, filtered and token datasets. The stages are:

| stage | run | steps | data | released as |
|---|---|---|---|---|
| 1 | pre | 70, after 2 restarts that discarded 14; one other branch | web, books | tiny@step70 |
| 2 | mix | 20, without a declared parent | web, books, maths | tiny@step90 |
| 3 | long | 10, from tiny@step90 | books | |
| 4, 5 | anneal-1, anneal-2 | 20 each, from stage 3 | maths | their average is tiny-base@1 |
| 6 | sft | 10 | chat | tiny-chat@1 |

The run "pre" also trains on after step 70. ``root(CHAT)`` and its like are the models' content roots.
"""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.predicates.coverage import Coverage
from glasslog.predicates.examiner_results import Replay, ReplayedSegment
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Derivation, Operation, RecordedState
from glasslog.predicates.release import Release
from glasslog.predicates.training import BuildDefinition, Seam
from support.audit_ledger import LAB
from support.claims_ledger import (
    BUILD,
    EXAMINER,
    LAB_ORG,
    Said,
    Step,
    Story,
    dataset,
    fixes,
    model,
    names,
    root,
    run,
    segment,
    subject,
)

STEP_70, STEP_90, BASE, CHAT = "tiny@step70", "tiny@step90", "tiny-base@1", "tiny-chat@1"
RAW = ("web-raw", "books-raw", "maths-raw")
_BUILD = BuildDefinition(build_type=BUILD.build_type, external_parameters={})


def make_empty() -> Story:
    """Return a story without any statement."""
    story = Story()
    return story.drop(*story.steps)


def add_corpus(story: Story, name: str, **members: object) -> None:
    """Attest NAME-raw, NAME-filtered and NAME-tokens, each derived from the one before."""
    sources: tuple[Resource, ...] = ()
    for form in (f"{name}-raw", f"{name}-filtered", f"{name}-tokens"):
        story.add(form, Step(LAB, dataset(form, derived_from=sources, **members)))
        sources = (names(RECORDS, form),)


def add_run(story: Story, key: str, initial: str, data: Sequence[str], parent: str | None = None) -> None:
    """Attest a run that starts from the weights ``initial``, and may declare the model ``parent``."""
    said = run(
        key,
        initial,
        datasets=tuple(names(RECORDS, name) for name in data),
        data_order=fixes(ORDER, data[0], "order"),
        build_definition=_BUILD,
        parent=parent and _cite(parent),
    )
    story.add(key, Step(LAB, said))


def add_segment(
    story: Story, of: str, number: int, steps: tuple[int, int], weights: str, *, key: str = "", **members: object
) -> None:
    """Attest the segment RUN-NUMBER, or ``key``, which continues the one with the number before."""
    key, before = key or f"{of}-{number}", f"{of}-{number - 1}" if number > 1 else of
    count = steps[1] - steps[0] + 1
    members = {"closed": "checkpoint", "coverage": Coverage(steps=count, committed=count, distance=1), **members}
    story.add(key, Step(LAB, segment(key, of, number, steps, before, weights, **members)))


def add_release(story: Story, title: str, runs: Sequence[str], **members: object) -> None:
    """Attest and release the weights ``title``, which is NAME@VERSION. As in `publish`, the release has the version."""
    name, _, version = title.partition("@")
    story.add(title, Step(LAB, model(title, **members))).change(title, name=name)

    def release(told: Story) -> Said:
        said = Release(
            purl=f"pkg:generic/{title}",
            version=version,
            model=told.ref(title),
            license="Apache-2.0",
            runs=tuple(names(HEAD, each) for each in runs),
            placed="2027-02-01",
            access="weights",
            provider=LAB_ORG,
        )
        return said, subject(TENSORS, title)

    story.add(f"release of {title}", Step(LAB, release))


def add_replay(story: Story, of: str, outcomes: Sequence[str], segments: int) -> None:
    """Attest an institute's replay of a run's first segments, when the log had ``segments`` of them."""

    def replay(told: Story) -> Said:
        sampled = tuple(
            ReplayedSegment(segment=fixes(HEAD, f"{of}-{number}"), outcome=outcome)  # type: ignore[arg-type]  # any outcome
            for number, outcome in enumerate(outcomes, 1)
        )
        worst = next(each for each in ("diverged", "unable", "within-tolerance", "exact") if each in outcomes)
        said = Replay(
            run=fixes(HEAD, of),
            beacon=Resource(digest={"sha256": told.roots[f"{of}-{segments}"]}),
            segments=segments,
            sampled=sampled,
            detection_probability="0.5",
            outcome=worst,
            same_environment="same",
        )
        return said, subject(HEAD, of)

    story.add(f"replay of {of}", Step(EXAMINER, replay))


def _cite(title: str) -> Resource:
    return Resource(name=title.partition("@")[0], digest={TENSORS: root(title)})


def make_pretraining() -> Story:
    """Return the log that this module's table describes."""
    story = make_empty()
    for name in ("web", "books", "maths"):
        add_corpus(story, name)
    _add_first_stage(story)
    add_run(story, "mix", STEP_70, ["web-tokens", "books-tokens", "maths-tokens"])
    add_segment(story, "mix", 1, (1, 20), STEP_90, closed="finished")
    add_release(story, STEP_90, ["mix"])
    add_run(story, "long", STEP_90, ["books-tokens"], parent=STEP_90)
    add_segment(story, "long", 1, (1, 10), "long weights", closed="finished")
    branches = ("anneal-1", "anneal-2")
    for branch in branches:
        add_run(story, branch, "long weights", ["maths-tokens"])
        add_segment(story, branch, 1, (1, 20), f"{branch} weights", closed="finished")
    ends = {branch: fixes(TENSORS, f"{branch} weights") for branch in branches}
    add_release(
        story,
        BASE,
        branches,
        operations=(Operation(name="average", repeated="exact"),),
        recorded=tuple(RecordedState(run=fixes(HEAD, each), step=20, params_root=ends[each]) for each in branches),
        derivation=Derivation(sources=tuple(ends.values()), new_parameters=0, dropped_parameters=0, checked="exact"),
    )
    story.add("chat", Step(LAB, dataset("chat", source_category=("synthetic",), license="CC0-1.0")))
    add_run(story, "sft", BASE, ["chat"], parent=BASE)
    add_segment(story, "sft", 1, (1, 10), CHAT, closed="finished")
    add_release(story, CHAT, ["sft"], base_model=(_cite(BASE),), base_model_relation="finetune")
    add_segment(story, "pre", 5, (71, 80), "step 80", closed="finished")
    return story


def _add_first_stage(story: Story) -> None:
    add_run(story, "pre", "noise", ["web-tokens", "books-tokens"])
    add_segment(story, "pre", 1, (1, 24), "step 24")
    add_segment(story, "pre", 2, (21, 40), "spike", seams=(Seam(kind="resume", step=21, lost=4),))
    add_segment(story, "pre", 3, (31, 50), "step 50", seams=(Seam(kind="rollback", step=31, lost=10),))
    add_segment(story, "pre", 4, (51, 70), STEP_70)
    add_release(story, STEP_70, ["pre"])
    resume = Seam(kind="resume", step=41, lost=0)  # in a copy of the records folder
    add_segment(story, "pre", 3, (41, 45), "abandoned", key="pre-other-3", closed="aborted", seams=(resume,))


def make_long_training(*, stages: int = 1, restarts: int = 0, datasets: int = 1, prefix: str = "") -> Story:
    """Return a log in which the model CHAT comes from a chain of stages, each on ``datasets`` token datasets.

    Stage N has 100 * N steps. The first has ``restarts``, each of which discards a step. All names have the ``prefix``.
    """
    story, data = make_empty(), [f"{prefix}part-{number}-tokens" for number in range(datasets)]
    for name in data:
        raw = name.removesuffix("-tokens") + "-raw"
        story.add(raw, Step(LAB, dataset(raw)))
        story.add(name, Step(LAB, dataset(name, derived_from=(names(RECORDS, raw),))))
    for number in range(1, stages + 1):
        key, weights = f"{prefix}stage-{number}", CHAT if number == stages else f"after {number}"
        seams = tuple(Seam(kind="resume", step=step + 2, lost=1) for step in range(restarts if number == 1 else 0))
        add_run(story, key, f"after {number - 1}", data)
        add_segment(story, key, 1, (1, 100 * number), weights, closed="finished", seams=seams)
    add_release(story, CHAT, [f"{prefix}stage-{stages}"])
    return story
