"""Describe a test's finding from its structured fields, not the examiner's prose (specs/protocol/findings.md, Z3).

A caller with the log supplies the names of the suspect and the reference. Otherwise the attestation's names are used.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from glasslog.codes import list_families
from glasslog.detection.grading import SupportedGrade, count_tries, format_count, format_odds
from glasslog.predicates.examiner_results import (
    FINGERPRINT_TEST,
    KEYLESS_TEST,
    WATERMARK_TEST,
    WEIGHT_WATERMARK_TEST,
    GradedFinding,
    MarkedCopy,
    TestedRule,
    WeightWatermarkFinding,
)
from glasslog.predicates.field_types import Resource
from glasslog.text.quoting import quote_name, truncate
from glasslog.text.sentences import say

_WHY_MAX = 300  # characters of a reason
_LISTED = 12  # rules and multiple-testing factors listed individually
_TRIES_MAX = 10**41  # display cap: Python cannot print an integer with thousands of digits
_EXPLAINED = ("unable", "inconclusive")


def describe_finding(
    finding: GradedFinding,
    author: str,
    supported: SupportedGrade,
    suspect: str,
    reference: str | None,
    marked_by: str | None = None,
) -> str:
    """Describe a finding's outcome in neutral words (Z7).

    ``suspect`` and ``reference`` are their names in the log. ``reference`` is None if only the attestation is known.
    ``marked_by`` is the owner of the key, if the test was for a dataset watermark.
    """
    copy, what = _find_copy(finding), _describe_sought(finding, reference)
    if marked_by is not None:
        what = say("finding.records", owner=marked_by)
    test = name_test(finding.test, marks_records=marked_by is not None)
    values = {"author": author, "test": test, "suspect": truncate(suspect), "what": what}
    if finding.outcome == "pending" and reference is None:  # only the log shows whether the test has run since
        return say("finding.pending.alone", **values)
    if finding.outcome == "linked":
        sentences = [say(f"finding.linked.{supported.grade}", **values), *list_caveats(finding.test)]
        if copy is not None and copy.delivered is not None:
            sentences.append(say("finding.weights.delivered", owner=truncate(copy.owner), index=copy.delivered))
        return " ".join(sentences)
    sentence = say(f"finding.{finding.outcome}", **values)
    if finding.outcome not in _EXPLAINED:
        return sentence
    broken = [why for rule in finding.rules if rule.state == "broken" and (why := _explain(rule))]
    reasons = "; ".join(broken[:_LISTED]) or truncate(finding.says, _WHY_MAX).rstrip(".")
    return f"{sentence} {say('finding.why', why=reasons)}"


def name_test(test: str, *, marks_records: bool = False) -> str:
    """Return the name of a kind of test. A text watermark and a dataset watermark differ only in their key."""
    return say(f"finding.test.{'dataset-watermark' if marks_records else test}")


def _find_copy(finding: GradedFinding) -> MarkedCopy | None:
    return finding.copy if isinstance(finding, WeightWatermarkFinding) else None


def _describe_sought(finding: GradedFinding, reference: str | None) -> str:
    sought = name_resource(finding.reference) if reference is None else reference
    if finding.test == WEIGHT_WATERMARK_TEST:
        return describe_copy(_find_copy(finding), sought)
    if finding.test in (WATERMARK_TEST, KEYLESS_TEST):
        is_secret = finding.test == WATERMARK_TEST and reference is None
        return say("finding.answers.secret" if is_secret else "finding.answers", name=sought)
    return f"“{sought}”"


class LinkSummary(NamedTuple):
    """A link as one sentence and one number (empty if it has none), with what must be shown beside them (Z10)."""

    headline: str
    figure: str = ""
    caveats: tuple[str, ...] = ()


class NamedSide(NamedTuple):
    """One side of a link: its logged name and its author, or only the examiner's name for it if it is not logged."""

    name: str
    author: str | None
    version: str | None = None
    marks_records: bool = (
        False  # the side is the records that ``author`` watermarked, and not the model that wrote them
    )


def name_side(side: NamedSide, phrase: str | None = None) -> str:
    """Return a work's quoted name, or a phrase that ends with that name, followed by its version and author."""
    phrase = phrase or say("site.claims.quoted", name=side.name)
    if side.version is not None:
        is_plain = quote_name(side.version) == side.version
        version = side.version if is_plain else say("site.claims.quoted", name=truncate(side.version))
        phrase = say("finding.with-version", name=phrase, version=version)
    return name_with_author(phrase, side.author)


def name_with_author(phrase: str, author: str | None) -> str:
    """Add its author to a phrase that names a work, because two authors may choose the same name."""
    return phrase if author is None else say("finding.with-author", name=phrase, author=author)


def summarize_link(
    finding: GradedFinding, author: str, supported: SupportedGrade, suspect: NamedSide, reference: NamedSide
) -> LinkSummary:
    """Summarise a finding whose recomputed grade is evidence or a lead (Z10)."""
    test = WATERMARK_TEST if finding.test == WEIGHT_WATERMARK_TEST else finding.test
    sought = _describe_sought(finding, reference.name)
    if reference.marks_records:
        sought = say("finding.records", owner=reference.author)
    elif _find_copy(finding) is None:  # the description of a copy names its owner
        sought = name_side(reference, sought)
    claim = say(f"finding.claim.{test}", suspect=name_side(suspect), what=sought)
    limit = "outputs" if test in (WATERMARK_TEST, KEYLESS_TEST) else test
    caveats = list_caveats(finding.test) or [say(f"finding.limit.{limit}")]
    if limit == "outputs" and finding.access != "weights":
        caveats.append(say("finding.watermark.does-not-show.answers"))
    headline = say(f"finding.headline.{supported.grade}", author=author, claim=claim)
    return LinkSummary(headline, describe_figure(finding, supported), (*caveats, *supported.faults))


def _is_doubted(finding: GradedFinding, supported: SupportedGrade) -> bool:
    """Return whether a link's p-value bound rests on an assumption that failed or is unchecked."""
    return supported.is_order_doubted or any(rule.state != "held" for rule in finding.rules)


def describe_figure(finding: GradedFinding, supported: SupportedGrade) -> str:
    """Return the one number that stands for a link; empty if it has none (Z10)."""
    if finding.test == FINGERPRINT_TEST:
        score, threshold = finding.statistic, finding.threshold
        return say("finding.figure.score", score=score, threshold=threshold) if score and threshold else ""
    if finding.test == "overlap" and (share := finding.share) is not None:
        if share.asked is None or share.found is None:
            return say("finding.figure.share", low=_percent(share.low), high=_percent(share.high))
        return say("finding.figure.counted", found=share.found, asked=share.asked)
    if (log10_bound := supported.log10_bound) is None:
        return ""
    is_doubted = _is_doubted(finding, supported)
    return say("finding.figure.doubted" if is_doubted else "finding.figure.chance", odds=format_odds(log10_bound))


def describe_copy(copy: MarkedCopy | None, master: str) -> str:
    """Name the watermarked copy of ``master`` that a test looked for; None stands for any of its copies."""
    if copy is None:
        return say("finding.weights.any-copy", name=master)
    values = {"number": copy.number, "owner": truncate(copy.owner), "index": copy.announced}
    return say("finding.weights.copy", name=master, **values)


def list_caveats(test: str) -> list[str]:
    """Return the sentences that must accompany every mention of a link that this test found (Z7)."""
    return [say("finding.weights.caveats")] if test == WEIGHT_WATERMARK_TEST else []


def describe_standalone(finding: GradedFinding, author: str, supported: SupportedGrade, subject: str) -> str:
    """Describe a finding from its attestation alone, including any overstated claims."""
    return " ".join(
        [describe_finding(finding, author, supported, finding.suspect.name or subject, None), *supported.faults]
    )


def describe_grade(finding: GradedFinding, supported: SupportedGrade) -> Iterator[str]:
    """Yield the reasons for a finding's grade: overstated claims, overlap interval, p-value bound, rule results."""
    yield from supported.faults
    share, null = finding.share, finding.null_calibration
    if share is not None:
        values = {"low": _percent(share.low), "high": _percent(share.high), "confidence": _percent(share.confidence)}
        if share.asked is None or share.found is None:
            yield say("finding.share", **values)
        else:
            yield say("finding.share.counted", asked=share.asked, found=share.found, **values)
    if supported.log10_bound is not None:
        yield from _describe_bound(finding, supported, supported.log10_bound)
    elif null is not None:
        described = truncate(null.described, _WHY_MAX).rstrip(".")
        yield say("finding.calibrated", pairs=null.pairs, rate=_percent(null.false_positive_rate), described=described)
    elif finding.outcome == "linked" and share is None:
        yield say("finding.chance.unknown")
    yield from _describe_rules(finding)


def name_resource(what: Resource) -> str:
    """Return a resource's name or URI, or else the start of a digest."""
    digest = next(iter((what.digest or {}).values()), b"")
    text = digest.hex() if isinstance(digest, bytes) else digest
    return truncate(what.name or what.uri or f"{text[:16]}…")


def _describe_bound(finding: GradedFinding, supported: SupportedGrade, log10_bound: float) -> Iterator[str]:
    if log10_bound > -1:
        yield say("finding.chance.often")
        return
    is_doubted = finding.outcome == "linked" and _is_doubted(finding, supported)
    yield say("finding.chance.doubted" if is_doubted else "finding.chance", odds=format_odds(log10_bound))
    if finding.tries:
        each = ", ".join(
            f"{truncate(factor.what)} {format_count(int(factor.count))}" for factor in finding.tries[:_LISTED]
        )
        yield say("finding.tries", count=format_count(min(count_tries(finding.tries), _TRIES_MAX)), each=each)


def _describe_rules(finding: GradedFinding) -> Iterator[str]:
    for state in ("broken", "unknown"):
        for rule in [result for result in finding.rules if result.state == state][:_LISTED]:
            why = _explain(rule)
            sentence = say(f"finding.rule.{state}", rule=rule.rule)
            guards = state == "unknown" and not rule.note  # the code's meaning describes a risk, not a known failure
            yield f"{sentence} {say('finding.rule.guards' if guards else 'finding.why', why=why)}" if why else sentence
    held = [result.rule for result in finding.rules if result.state == "held"]
    if held:
        yield say("finding.rules.held", count=len(held), rules=", ".join(held[:_LISTED]))


def _explain(rule: TestedRule) -> str:
    """Return why a rule failed: its note, or else the meaning of its error code, or an empty string."""
    family = list_families().get(rule.rule.partition("-")[0])
    code = None if family is None else family.codes.get(rule.rule)
    return truncate(rule.note or (code.meaning if code else ""), _WHY_MAX).rstrip(".")


def _percent(share: str) -> str:
    return f"{float(share) * 100:.3g}"
