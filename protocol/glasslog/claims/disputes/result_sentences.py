"""Word a weighed finding or replay. A link has the same sentences on the pages of both works (disputes.md, DS1)."""

from __future__ import annotations

from dataclasses import replace
from typing import cast

from glasslog.claims.disputes.examiners import QUOTED, Weight
from glasslog.claims.disputes.finding_weighing import WeighedFinding, has_other_files, marks_records
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_weighing import WeighedResults
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.detection.finding_text import NamedSide, name_side, name_test, summarize_link
from glasslog.detection.grading import grade_logged
from glasslog.predicates.examiner_results import (
    KEYLESS_TEST,
    WATERMARK_TEST,
    WEIGHT_WATERMARK_TEST,
    GradedFinding,
    Replay,
)
from glasslog.text.sentences import say

_REPRODUCED = ("exact", "within-tolerance")


def name_work(work: LoggedWork) -> str:
    """Return a work's logged name with its version and author."""
    return name_side(NamedSide(work.name, work.author, work.version))


def name_pair(finding: WeighedFinding) -> dict[str, str]:
    """Return the placeholders of a sentence about a finding. They do not depend on which work the examiner tested."""
    is_of_records = marks_records(finding.key)
    work = replace(finding.earlier, author=finding.earlier.author or finding.owner)
    earlier = say("finding.records", owner=finding.owner) if is_of_records else name_work(work)
    test = "" if finding.test is None else name_test(finding.test, marks_records=is_of_records)
    return {"author": finding.claim.author, "suspect": name_work(finding.later), "reference": earlier, "test": test}


def describe_link(claims: Claims, finding: WeighedFinding) -> list[str]:
    """Return a link with its grade, its figure and its caveats."""
    claim, graded = finding.claim, cast("GradedFinding", finding.claim.predicate)
    tested, sought = finding.later, finding.earlier
    if finding.test in (WATERMARK_TEST, WEIGHT_WATERMARK_TEST, KEYLESS_TEST):  # these measure only one of the two
        tested, sought = finding.suspect, finding.reference
    owner = sought.author if finding.key is None else finding.owner
    suspect = NamedSide(tested.name, tested.author, tested.version)
    reference = NamedSide(sought.name, owner, sought.version, marks_records(finding.key))
    link = summarize_link(graded, claim.author, grade_logged(graded, claims.labels, claim.index), suspect, reference)
    figure = [say("finding.figure", figure=link.figure)] if link.figure else []
    return [link.headline, *figure, *link.caveats]


def describe_replay(replay: WeighedReplay) -> str:
    """Return what a replay's author says. An examiner's numbers are those of the segments in the log."""
    stated = replay.claim.predicate
    total = stated.eligible or stated.segments if replay.weight is Weight.UNTRUSTED else replay.total
    is_checked = replay.outcome != "diverged" and replay.weight not in QUOTED
    return describe_sample(replay.claim, total, len(replay.list_heads(*_REPRODUCED)) if is_checked else None)


def describe_sample(claim: Claim[Replay], total: int, reproduced: int | None = None) -> str:
    """Return the outcome of a replay of a run with ``total`` segments. Skipped segments are counted apart.

    ``reproduced`` is the number of logged segments that it reproduced, if the reader does not only quote the replay.
    """
    outcome, outcomes = claim.predicate.worst_outcome, [each.outcome for each in claim.predicate.sampled]
    skipped = outcomes.count("unable")
    count = len(outcomes) - skipped if reproduced is None else reproduced
    if not (skipped and count):
        count = count if outcome in _REPRODUCED else len(outcomes)
        return say(f"model.replay.{outcome}", author=claim.author, count=count, segments=total)
    outcome = next(worst for worst in ("diverged", "within-tolerance", "exact") if worst in (outcome, *outcomes))
    sentences = [say(f"model.replay.{outcome}", author=claim.author, count=count, segments=total)]
    sentences.append(say("model.sample.skipped", count=skipped))
    left = total - count - skipped
    return " ".join([*sentences, say("model.sample.others", count=left)] if left > 0 else sentences)


def mark_former(results: WeighedResults, result: WeighedFinding | WeighedReplay) -> list[str]:
    """Return the sentence that marks a result as being about earlier weights of the model's name, if it is."""
    former = results.former.get(result.claim.index)
    return [] if former is None else [say("weighed.former", model=name_work(former), digest=former.digest.hex()[:16])]


def explain_weight(result: WeighedFinding | WeighedReplay) -> list[str]:
    """Return why a result does not count; nothing if it does."""
    if result.weight is Weight.COUNTS:
        return []
    reason: str = result.weight.value
    if result.weight is Weight.FAULTY:
        if isinstance(result, WeighedReplay):
            reason += f".{result.fault or 'segment'}"
        else:
            reason += ".files" if has_other_files(result.claim) else ".key"
    return [say(f"weighed.discounted.{reason}", author=result.claim.author)]
