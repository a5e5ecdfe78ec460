"""What an overlap comes to: a share with its bounds, the rules that held, and the words (specs/overlap.md, H12)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from glasslog.detection.grading import grade
from glasslog.detection.overlap.asking import Questions
from glasslog.detection.overlap.case import PUBLIC_EPOCH, Case, Index, Side, Stated, draw_from
from glasslog.detection.overlap.shares import (
    COMMON,
    FEW,
    WHOLE,
    Bounds,
    bound_share,
    is_rare,
    tell_percent,
    write_share,
)
from glasslog.errors import MissingError, ProofError
from glasslog.predicates.examining import GradedFinding, Method, Share, TestedRule, Tries
from glasslog.predicates.values import RECORDS, Commitment, Organisation, Resource
from glasslog.records.unicode import PINNED_READING
from glasslog.sentences import say

METHOD = "word sequences v{} (specs/overlap.md)"


@dataclass(frozen=True, slots=True)
class Asked:
    """Whom questions concern: the owner of the sequences, the other side, and the index that was asked."""

    owner: Side
    other: Side
    index: Index


def find_asked(case: Case, questions: Questions) -> Asked:
    """Return whom questions concern, once they are shown to be those of this case.

    Raises:
        ProtocolError: OVERLAP-02, they were drawn otherwise; OVERLAP-04, the case is of other data sets, or lacks the
            statement of the index; OVERLAP-05.
    """
    owner = case.find_side(questions.owner)
    other = case.find_other(owner)
    index = next((one for one in other.indexes if one.root == questions.index), None)
    if index is None:
        fact = f"no statement in the case has the index {questions.index.hex()}, which the questions are for"
        raise MissingError("OVERLAP-04", fact)
    drawn, known = case.draw_questions(index), draw_from(index, b"")
    if drawn.beacon is None and questions.draw != known:
        raise MissingError("OVERLAP-04", "the case does not hold the random bytes that the questions rest on")
    if (questions.epoch, questions.one_in) != (index.epoch, index.one_in) or questions.draw not in {drawn.value, known}:
        raise ProofError("OVERLAP-02", "the questions were not drawn as this case says")
    return Asked(owner, other, index)


def make_finding(
    case: Case, questions: Questions, found: Sequence[bool], *, examiner: str, pairs: int | None, measurement: bytes
) -> GradedFinding:
    """Return the finding of an overlap, graded by its rules alone.

    ``found`` says of each question whether the sequence is there. ``pairs`` is how many pairs of roots of these data
    sets were asked about, where the examiner says it; ``measurement`` the SHA-256 of the answers' file.

    Raises:
        ProtocolError: as ``find_asked``.
    """
    asked = find_asked(case, questions)
    rules: tuple[TestedRule, ...] = (
        _judge_epoch(case, asked.index),
        _judge_draw(case, asked, questions),
        _judge_examiner(asked.owner, questions, examiner),
        _judge_pairs(pairs),
    )
    count, there = len(found), sum(found)
    bounds = bound_share(there, count, pairs or 1)
    outcome = judge_share(bounds)
    if outcome == "linked":
        rules = (*rules, _judge_chance(there, count, pairs or 1))
    estimate = min(max(there * WHOLE // count, bounds.low), bounds.high)
    version = 1 if asked.index.reading < PINNED_READING else 2
    return GradedFinding(
        test="overlap",
        suspect=Resource(name=asked.other.name, digest={RECORDS: asked.other.root}),
        reference=Resource(name=asked.owner.name, digest={RECORDS: asked.owner.root}),
        access="records",
        method=Method(name=METHOD.format(version), parameters=_tell_parameters(questions)),
        outcome=outcome,
        grade=grade(outcome, None, rules),
        tries=(Tries(what="pairs of versions", count=str(pairs or 1), note=rules[3].note),),
        share=Share(
            estimate=write_share(estimate),
            low=write_share(bounds.low),
            high=write_share(bounds.high),
            confidence="0.95",
            asked=count,
            found=there,
        ),
        measurement=Commitment(digest={"sha256": measurement}),
        rules=rules,
        examiner=Organisation(name=examiner),
        says=_tell(
            asked,
            questions,
            there,
            bounds,
            is_fresh=rules[0].state == "held" and _find_draw(case, asked, questions) is not None,
        ),
        does_not_show=say("finding.overlap.does-not-show"),
    )


def judge_share(bounds: Bounds) -> Literal["linked", "not-linked", "inconclusive"]:
    """Return what a share comes to: unrelated texts have quotations and set phrases in common too (H11)."""
    if bounds.low >= COMMON:
        return "linked"
    return "not-linked" if bounds.high <= FEW else "inconclusive"


def _judge_epoch(case: Case, index: Index) -> TestedRule:
    drawn = case.draw_epoch()
    if drawn.beacon is not None and drawn.value == index.epoch:
        note = say("finding.overlap.rule.epoch", institute=drawn.beacon.author, leaf=drawn.beacon.leaf)
        return TestedRule(rule="H6", state="held", note=note)
    if index.epoch != PUBLIC_EPOCH:
        raise MissingError("OVERLAP-04", "the case does not hold the random bytes that the epoch of the index rests on")
    return TestedRule(rule="H6", state="broken", note=say("finding.overlap.rule.public-epoch"))


def _judge_draw(case: Case, asked: Asked, questions: Questions) -> TestedRule:
    """Judge whether the other side made the index, and no second one, before anybody could know the questions."""
    first = next(one for one in asked.other.indexes if one.epoch == asked.index.epoch)
    if first.root != asked.index.root:
        note = say("finding.overlap.rule.second-index", other=asked.other)
        return TestedRule(rule="H7", state="broken", note=note)
    author = first.stated.author
    if author is None:
        return TestedRule(rule="H7", state="broken", note=say("finding.overlap.rule.no-author", other=asked.other))
    if author == asked.owner.stated.author:
        return TestedRule(rule="H7", state="broken", note=say("finding.overlap.rule.one-author", author=author))
    if (beacon := _find_draw(case, asked, questions)) is not None:
        note = say("finding.overlap.rule.draw", institute=beacon.author, leaf=beacon.leaf, author=author)
        return TestedRule(rule="H7", state="held", note=note)
    return TestedRule(rule="H7", state="broken", note=say("finding.overlap.rule.known-draw"))


def _find_draw(case: Case, asked: Asked, questions: Questions) -> Stated | None:
    """Return the random bytes that the questions rest on; None where anybody could know them beforehand."""
    drawn = case.draw_questions(asked.index)
    return drawn.beacon if drawn.value == questions.draw else None


def _judge_examiner(owner: Side, questions: Questions, examiner: str) -> TestedRule:
    """Judge whether somebody other than the owner went through all of its records (H8)."""
    names = {name.casefold() for name in (owner.stated.author, owner.issuer) if name is not None}
    if {questions.examiner.casefold(), examiner.casefold()} & names:
        return TestedRule(rule="H8", state="broken", note=say("finding.overlap.rule.owner", name=questions.examiner))
    if questions.examiner != examiner:
        return TestedRule(rule="H8", state="unknown", note=say("finding.overlap.rule.word", name=questions.examiner))
    return TestedRule(rule="H8", state="held", note=say("finding.overlap.rule.examiner", name=examiner))


def _judge_pairs(pairs: int | None) -> TestedRule:
    if pairs is None:
        return TestedRule(rule="H10", state="unknown", note=say("finding.overlap.rule.no-pairs"))
    return TestedRule(rule="H10", state="held", note=say("finding.overlap.rule.pairs", pairs=pairs))


def _judge_chance(there: int, count: int, pairs: int) -> TestedRule:
    """Judge whether unrelated texts hardly ever have so much in common: one phrase that is asked for is enough else."""
    if is_rare(there, count, pairs):
        return TestedRule(rule="H11", state="held", note=say("finding.overlap.rule.rare"))
    return TestedRule(rule="H11", state="broken", note=say("finding.overlap.rule.chance", found=there, asked=count))


def _tell(asked: Asked, questions: Questions, there: int, bounds: Bounds, *, is_fresh: bool) -> str:
    said = say(
        "finding.overlap.found" if there else "finding.overlap.none",
        asked=len(questions.asked), found=there, owner=asked.owner, other=asked.other,
        drawn=say("finding.overlap.drawn") if is_fresh else "",
        low=tell_percent(bounds.low, up=False), high=tell_percent(bounds.high, up=True),
    )  # fmt: skip
    if not is_fresh:
        said += " " + say("finding.overlap.prepared")
    if struck := sum(one.struck for one in questions.public):
        said += " " + say("finding.overlap.struck", struck=struck)
    return said


def _tell_parameters(questions: Questions) -> str:
    public = "".join(f"; without what is in {one.name} ({one.root.hex()})" for one in questions.public)
    said = f"one in {questions.one_in} sequences; linked from {COMMON / 100} % on{public}"
    return said if len(said.encode()) < _PARAMETERS_BYTES_MAX else f"{said[: _PARAMETERS_BYTES_MAX // 4]} …"


_PARAMETERS_BYTES_MAX = 2_000
