"""Build the finding of an overlap test: the estimate, its interval and the rule results (H12)."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Literal

from glasslog.detection.grading import grade
from glasslog.detection.log_order import check_order
from glasslog.detection.overlap.challenge_file_formats import Challenge
from glasslog.detection.overlap.confidence_interval import (
    COMMON,
    FEW,
    WHOLE,
    Bounds,
    bound_share,
    format_percent,
    is_rare,
    write_share,
)
from glasslog.detection.overlap.overlap_inputs import (
    PUBLIC_EPOCH,
    AttestedIndex,
    CaseAttestation,
    OverlapCase,
    Side,
    draw_from,
)
from glasslog.detection.publisher_checks import check_trust
from glasslog.errors import MissingError, ProofError
from glasslog.predicates.examiner_results import GradedFinding, Method, Share, TestedRule, Tries
from glasslog.predicates.field_types import RECORDS, Commitment, Organisation, Resource
from glasslog.predicates.publishers import is_publisher_name
from glasslog.records.unicode import PINNED_READING
from glasslog.text.sentences import say

METHOD = "word sequences v{} (specs/protocol/overlap.md)"


@dataclass(frozen=True, slots=True)
class ChallengeParties:
    """The parties to an overlap challenge: the n-grams' owner, the other dataset, and that dataset's queried index."""

    owner: Side
    other: Side
    index: AttestedIndex


def find_parties(case: OverlapCase, questions: Challenge) -> ChallengeParties:
    """Check that a challenge belongs to this case, and return its parties.

    Raises:
        ProtocolError: OVERLAP-02 if it was sampled differently; OVERLAP-04 if the case is about other datasets or lacks
            the index's attestation; OVERLAP-05.
    """
    owner = case.find_side(questions.owner)
    other = case.find_other(owner)
    index = next((candidate for candidate in other.indexes if candidate.root == questions.index), None)
    if index is None:
        fact = f"the case has no attestation of the index {questions.index.hex()}, which the challenge queries"
        raise MissingError("OVERLAP-04", fact)
    drawn, known = case.draw_questions(index), draw_from(index, b"")
    if drawn.beacon is None and questions.draw != known:
        raise MissingError("OVERLAP-04", "the case lacks the beacon value from which the challenge was sampled")
    if (questions.epoch, questions.one_in) != (index.epoch, index.one_in) or questions.draw not in {drawn.value, known}:
        raise ProofError("OVERLAP-02", "the challenge was not sampled with this case's epoch, rate and seed")
    return ChallengeParties(owner, other, index)


def make_finding(
    case: OverlapCase,
    questions: Challenge,
    found: Sequence[bool],
    *,
    examiner: str,
    pairs: int | None,
    measurement: bytes,
    trusted: Collection[bytes] = (),
) -> GradedFinding:
    """Build and grade the finding of an overlap test.

    ``found`` has the result of each question. ``pairs`` is the self-reported number of version pairs of these datasets
    that were tested, and ``measurement`` the SHA-256 of the response file. ``trusted`` has the IDs of the
    publishers that the examiner trusts (PB13).

    Raises:
        ProtocolError: as ``find_parties``.
    """
    asked = find_parties(case, questions)
    rules: tuple[TestedRule, ...] = (
        _check_epoch(case, asked.index),
        _check_sampling(case, asked, questions),
        _check_examiner(asked.owner, questions, examiner),
        _check_pairs(pairs),
    )
    count, matches = len(found), sum(found)
    bounds = bound_share(matches, count, pairs or 1)
    outcome = classify_overlap(bounds)
    if outcome == "linked":
        rules = (*rules, _check_significance(matches, count, pairs or 1))
    stated = (side.stated for side in (asked.owner, asked.other))
    rules += check_trust({entry.publisher: entry.author or "" for entry in stated if entry.publisher}, trusted)
    rules += _check_log(case, asked)
    estimate = min(max(matches * WHOLE // count, bounds.low), bounds.high)
    version = 1 if asked.index.reading < PINNED_READING else 2
    return GradedFinding(
        test="overlap",
        suspect=Resource(name=asked.other.name, digest={RECORDS: asked.other.root}),
        reference=Resource(name=asked.owner.name, digest={RECORDS: asked.owner.root}),
        access="records",
        method=Method(name=METHOD.format(version), parameters=_describe_parameters(questions)),
        outcome=outcome,
        grade=grade(outcome, None, rules),
        tries=(Tries(what="pairs of versions", count=str(pairs or 1), note=rules[3].note),),
        share=Share(
            estimate=write_share(estimate),
            low=write_share(bounds.low),
            high=write_share(bounds.high),
            confidence="0.95",
            asked=count,
            found=matches,
        ),
        measurement=Commitment(digest={"sha256": measurement}),
        rules=rules,
        examiner=Organisation(name=examiner),
        says=_describe(
            asked,
            questions,
            matches,
            bounds,
            is_fresh=rules[0].state == "held" and _find_draw(case, asked, questions) is not None,
        ),
        does_not_show=say("finding.overlap.does-not-show"),
    )


def classify_overlap(bounds: Bounds) -> Literal["linked", "not-linked", "inconclusive"]:
    """Classify an overlap interval, allowing for quotations and stock phrases that unrelated texts share (H11)."""
    if bounds.low >= COMMON:
        return "linked"
    return "not-linked" if bounds.high <= FEW else "inconclusive"


def _check_epoch(case: OverlapCase, index: AttestedIndex) -> TestedRule:
    drawn = case.draw_epoch()
    if drawn.beacon is not None and drawn.value == index.epoch:
        note = say("finding.overlap.rule.epoch", institute=drawn.beacon.author, leaf=drawn.beacon.leaf)
        return TestedRule(rule="H6", state="held", note=note)
    if index.epoch != PUBLIC_EPOCH:
        raise MissingError("OVERLAP-04", "the case lacks the beacon value from which the index's epoch was derived")
    return TestedRule(rule="H6", state="broken", note=say("finding.overlap.rule.public-epoch"))


def _check_sampling(case: OverlapCase, asked: ChallengeParties, questions: Challenge) -> TestedRule:
    """Check that the queried dataset had exactly one committed index before the challenge was predictable (H7)."""
    first = next(index for index in asked.other.indexes if index.epoch == asked.index.epoch)
    if first.root != asked.index.root:
        note = say("finding.overlap.rule.second-index", other=asked.other)
        return TestedRule(rule="H7", state="broken", note=note)
    author = first.stated.author
    if author is None:
        return TestedRule(rule="H7", state="broken", note=say("finding.overlap.rule.no-author", other=asked.other))
    if first.stated.identity == asked.owner.stated.identity:
        return TestedRule(rule="H7", state="broken", note=say("finding.overlap.rule.one-author", author=author))
    for sponsor, side in ((author, asked.owner), (asked.owner.stated.author, asked.other)):
        if sponsor in side.sponsors:
            note = say("detection.publisher.sponsor", sponsor=sponsor, name=side.stated.author)
            return TestedRule(rule="H7", state="broken", note=note)
    if (beacon := _find_draw(case, asked, questions)) is not None:
        note = say("finding.overlap.rule.draw", institute=beacon.author, leaf=beacon.leaf, author=author)
        return TestedRule(rule="H7", state="held", note=note)
    return TestedRule(rule="H7", state="broken", note=say("finding.overlap.rule.known-draw"))


def _find_draw(case: OverlapCase, asked: ChallengeParties, questions: Challenge) -> CaseAttestation | None:
    """Return the beacon attestation that seeded the challenge, or None if the seed was predictable."""
    drawn = case.draw_questions(asked.index)
    return drawn.beacon if drawn.value == questions.draw else None


def _check_examiner(owner: Side, questions: Challenge, examiner: str) -> TestedRule:
    """Check that an examiner other than the owner read all of the owner's records (H8)."""
    names = {name.casefold() for name in (owner.stated.author, owner.issuer) if name is not None}
    if {questions.examiner.casefold(), examiner.casefold()} & names:
        return TestedRule(rule="H8", state="broken", note=say("finding.overlap.rule.owner", name=questions.examiner))
    for name in (questions.examiner.casefold(), examiner.casefold()):
        if name in owner.sponsors:
            note = say("detection.publisher.sponsor", sponsor=name, name=owner.stated.author)
            return TestedRule(rule="H8", state="broken", note=note)
        if is_publisher_name(name):
            return TestedRule(rule="H8", state="broken", note=say("detection.publisher.examiner", name=name))
    if questions.examiner != examiner:
        return TestedRule(rule="H8", state="unknown", note=say("finding.overlap.rule.word", name=questions.examiner))
    return TestedRule(rule="H8", state="held", note=say("finding.overlap.rule.examiner", name=examiner))


def _check_log(case: OverlapCase, asked: ChallengeParties) -> tuple[TestedRule, ...]:
    """Check that a consortium ordered the two datasets, the index and the beacon values (Z11)."""
    beacons = case.draw_epoch().beacon, case.draw_questions(asked.index).beacon
    entries = (asked.owner.stated, asked.other.stated, asked.index.stated, *beacons)
    return check_order(entry.place for entry in entries if entry is not None and entry.place is not None)


def _check_pairs(pairs: int | None) -> TestedRule:
    if pairs is None:
        return TestedRule(rule="H10", state="unknown", note=say("finding.overlap.rule.no-pairs"))
    return TestedRule(rule="H10", state="held", note=say("finding.overlap.rule.pairs", pairs=pairs))


def _check_significance(matches: int, count: int, pairs: int) -> TestedRule:
    """Check that the matches are significant, so that one common phrase cannot link two datasets (H11)."""
    if is_rare(matches, count, pairs):
        return TestedRule(rule="H11", state="held", note=say("finding.overlap.rule.rare"))
    return TestedRule(rule="H11", state="broken", note=say("finding.overlap.rule.chance", found=matches, asked=count))


def _describe(asked: ChallengeParties, questions: Challenge, matches: int, bounds: Bounds, *, is_fresh: bool) -> str:
    text = say(
        "finding.overlap.found" if matches else "finding.overlap.none",
        asked=len(questions.asked),
        found=matches,
        owner=asked.owner,
        other=asked.other,
        drawn=say("finding.overlap.drawn") if is_fresh else "",
        low=format_percent(bounds.low, up=False),
        high=format_percent(bounds.high, up=True),
    )
    if not is_fresh:
        text += " " + say("finding.overlap.prepared")
    if struck := sum(corpus.struck for corpus in questions.public):
        text += " " + say("finding.overlap.struck", struck=struck)
    return text


def _describe_parameters(questions: Challenge) -> str:
    public = "".join(f"; without what is in {corpus.name} ({corpus.root.hex()})" for corpus in questions.public)
    text = f"one in {questions.one_in} sequences; linked from {COMMON / 100} % on{public}"
    return text if len(text.encode()) < _PARAMETERS_BYTES_MAX else f"{text[: _PARAMETERS_BYTES_MAX // 4]} …"


_PARAMETERS_BYTES_MAX = 2_000
