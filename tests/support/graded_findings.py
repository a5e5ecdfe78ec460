"""A case in a log: an owner's coins, imprint and data, a suspect, and what an institute found of it by each test."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields, replace

from glasslog.detection.p_value_bound import log10_p_bound
from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.examiner_results import (
    GradedFinding,
    MarkedCopy,
    Method,
    NullCalibration,
    Share,
    SuspectSource,
    TestedRule,
    Tries,
    WeightWatermarkFinding,
)
from glasslog.predicates.field_types import RECORDS, SEALED, TENSORS, Organisation, Resource
from glasslog.predicates.watermark import WatermarkCommitment, WatermarkPlan
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import (
    BUILD,
    EXAMINER,
    Said,
    Step,
    Story,
    dataset,
    fixes,
    model,
    names,
    run,
    segment,
    subject,
)

EXAMINER_ORG = Organisation(name="Institute for Examinations", jurisdiction="CH")
TRIES = (
    Tries(what="coins statements", count="1"),
    Tries(what="looks at this suspect", count="2"),
    Tries(what="public models", count="2097152"),
)


def rule(name: str, state: str, note: str | None = None) -> TestedRule:
    return TestedRule(rule=name, state=state, note=note)  # type: ignore[arg-type]  # one of its words


COINS_RULES = tuple(rule(f"COINS-0{number}", "held") for number in range(1, 9))
OTHER_FILES = {"grade": "lead", "rules": (*COINS_RULES, rule("B24", "broken", "another tokenizer"))}
Z = "9.42"


def say_bound(z: str, tries: int = 2 * 2**21) -> str:
    return f"{log10_p_bound(float(z), tries):.2f}"


GRADED = GradedFinding(
    test="coins",
    suspect=names(TENSORS, "student"),
    reference=Resource(name="coins of lab-1"),
    access="weights",
    method=Method(name="glasslog coins test"),
    outcome="linked",
    grade="evidence",
    statistic=Z,
    log10_bound=say_bound(Z),
    tries=TRIES,
    measurement=fixes("sha256", "table"),
    rules=COINS_RULES,
    examiner=EXAMINER_ORG,
    says="The model leans to the words that lab-1's secret chose. So text chosen under this secret, or text of a model"
    " that learned from it, was in its training or in its parents'.",
    does_not_show="Who asked, that anything was forbidden, or that its makers knew.",
)


def plan(_: Story) -> Said:
    said = WatermarkPlan(
        texts=fixes("sha256", "texts"), program=Resource(name="glasslog 1"), window=1, layers=6, weighting="expected"
    )
    return said, subject(TENSORS, "tuned")


def coins(story: Story) -> Said:
    said = WatermarkCommitment(secret=fixes(SEALED, "secret"), plan=story.ref("plan"), institute=EXAMINER, use="text")
    return said, subject(SEALED, "secret")


def graded(about: Subject | None = None, /, **members: object) -> Callable[[Story], Said]:
    """A finding on the student, or on another suspect; members that are callables are given the story."""

    def say(story: Story) -> tuple[Predicate, Subject]:
        given = {name: value(story) if callable(value) else value for name, value in members.items()}
        said = replace(GRADED, **{"reference": replace(story.ref("coins"), name="coins of lab-1"), **given})  # type: ignore[arg-type]  # any members
        return said, about or subject(TENSORS, "student")

    return say


OF_DATA = {
    "test": "overlap",
    "suspect": names(RECORDS, "harvest"),
    "reference": names(RECORDS, "corpus"),
    "access": "records",
    "method": Method(name="glasslog overlap verify"),
    "statistic": None,
    "log10_bound": None,
    "tries": (),
    "share": Share(estimate="0.4075", low="0.360", high="0.456", confidence="0.95", asked=400, found=163),
    "rules": tuple(rule(name, "held") for name in ("H6", "H7", "H8", "H10", "H11")),
    "says": "Of 400 sequences of data set 1, drawn after both sets were fixed, 163 are in data set 41.",
    "does_not_show": "Who had them first.",
}
OF_WEIGHTS = {
    "test": "imprint",
    "reference": names(TENSORS, "tuned"),
    "grade": "lead",
    "method": Method(name="matrices-v1"),
    "statistic": "24",
    "threshold": "3",
    "log10_bound": None,
    "tries": (),
    "measurement": None,
    "null_calibration": NullCalibration(pairs="6", described="unrelated models", false_positive_rate="0.35"),
    "rules": (rule("common start", "unknown", "no imprint of the first weights is logged"),),
    "says": "24 of 24 matrices are of common origin or common start with model 52.",
    "does_not_show": "Which came from which.",
}
NEGATIVE = {
    "outcome": "not-linked",
    "grade": "nothing",
    "statistic": "0.31",
    "log10_bound": "0",
    "measurement": fixes("sha256", "second table"),
    "says": "The model does not lean to the coins.",
    "does_not_show": "That no answers were used: below 5 % of the training this test finds nothing.",
}
UNTESTED = {
    "outcome": "pending",
    "grade": "nothing",
    "statistic": None,
    "log10_bound": None,
    "tries": (),
    "rules": (),
    "says": "Measured; the secret is not opened yet.",
    "does_not_show": "Anything, until it is tested.",
}
UNABLE = {
    "outcome": "unable",
    "grade": "nothing",
    "statistic": None,
    "log10_bound": None,
    "tries": (),
    "rules": (rule("COINS-03", "broken"),),
    "says": "It was not tested.",
    "does_not_show": "Anything.",
}

LEAK = WeightWatermarkFinding(
    **{
        **{field.name: getattr(GRADED, field.name) for field in fields(GRADED)},
        "test": "weight-watermark",
        "reference": names(TENSORS, "tuned"),
        "says": "Linked.",
        "does_not_show": "Nothing.",
        "rules": tuple(rule(f"COINS-{number:02}", "held") for number in (1, 2, 3, 4, 5, 7, 8, 32, 33)),
        "source": SuspectSource(description="a public mirror", independent=True),
        "copy": MarkedCopy(owner=LAB, number=7, announced=41, delivered=44),
    }
)
"""A weight watermark's finding, whose examiner mentions none of the caveats."""
CAVEATS = (
    "directly, through a merge or intermediate model, or by training on its outputs",
    "owner can produce the same copy, so a link does not show who passed it on",
    "Nor does it show that weights were copied",
    "created or owns the model",
    "how much of the copy was used",
    "other recipients were uninvolved",
)


def make_leak() -> Story:
    """The student is linked with a watermarked copy of lab 1's model."""
    return make_story().add("leak", Step(EXAMINER, lambda _: (LEAK, subject(TENSORS, "student"))))


def make_story() -> Story:
    """Lab 1's answers, lab 2's student, and nothing tested yet. The student's run is on data that lab 2 gathered."""
    story = Story()
    story.add("plan", Step(LAB, plan)).add("coins", Step(LAB, coins))
    story.add("harvest", Step(OTHER_LAB, dataset("harvest")))
    build = replace(BUILD, resolved_dependencies=())
    on_it = {"datasets": (names(RECORDS, "harvest"),), "data_order": None, "build_definition": build}
    story.add("study", Step(OTHER_LAB, run("study", "chance", **on_it)))
    story.add("study-1", Step(OTHER_LAB, segment("study-1", "study", 1, (1, 9), "study", "student", closed="finished")))
    return story.add("student", Step(OTHER_LAB, model("student")))


def make_case() -> Story:
    """A whole case (Z9): coins are evidence, an imprint is a lead, data overlap; one is negative and one pending."""
    story = make_story()
    found = {
        "measured": graded(**UNTESTED),
        "by-imprint": graded(**OF_WEIGHTS),
        "by-coins": graded(),
        "by-overlap": graded(subject(RECORDS, "harvest"), **OF_DATA),
        "negative": graded(**NEGATIVE),
        "pending": graded(**{**UNTESTED, "measurement": fixes("sha256", "third table")}),
    }
    for name, make in found.items():
        story.add(name, Step(EXAMINER, make))
    return story
