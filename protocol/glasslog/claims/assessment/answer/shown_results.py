"""Choose the weighed results that an answer shows, and tell a test from a mere claim (AN4)."""

from __future__ import annotations

from glasslog.claims.disputes.examiners import QUOTED, Weight
from glasslog.claims.disputes.finding_weighing import WeighedFinding
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_weighing import WeighedResults
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.predicates.examiner_results import FINGERPRINT_TEST


def list_shown_findings(model: LoggedWork, results: WeighedResults) -> list[WeighedFinding]:
    """Return the findings that readers show for a model, each once, in log order."""
    shown = [finding for finding in results.findings if _is_shown(model, finding)]
    # A finding about two works of the lineage was weighed for each of them. The weighing that says most is kept.
    shown.sort(key=lambda each: (not each.flags, each.work is not model, each.later is not each.work))
    by_index: dict[int, WeighedFinding] = {}
    for finding in shown:
        by_index.setdefault(finding.claim.index, finding)
    return [by_index[index] for index in sorted(by_index)]


def _is_shown(model: LoggedWork, finding: WeighedFinding) -> bool:
    """Leave out measurements, searches that found nothing, and what does not count against another's source."""
    if finding.outcome == "pending" or not (finding.reference.digest or finding.is_link or finding.test is None):
        return False
    if finding.work.author != model.author:
        return finding.is_adverse and finding.weight in (Weight.COUNTS, Weight.UNCITED)
    if finding.test is None:
        return True
    return finding.weight is not Weight.ITSELF and (finding.is_link or not finding.is_declared)


def list_opposed(results: WeighedResults, link: WeighedFinding) -> list[WeighedFinding]:
    """Return other examiners' results that count, and found no link by the same test of the same two works (DS4)."""
    pair = (link.test, link.earlier.digest, link.later.digest)
    return [
        each
        for each in results.findings
        if (each.test, each.earlier.digest, each.later.digest) == pair and each.claim.author != link.claim.author
        if each.outcome == "not-linked" and each.weight is Weight.COUNTS
    ]


def is_explained(finding: WeighedFinding) -> bool:
    """Return whether an examiner's test left a resemblance that a common base would explain."""
    if finding.is_link:
        return finding.weight is Weight.COMMON_BASE
    is_compared = (finding.test, finding.outcome, finding.weight) == (FINGERPRINT_TEST, "inconclusive", Weight.COUNTS)
    return is_compared and not finding.is_declared and bool(finding.common_bases)


def is_claim(result: WeighedFinding | WeighedReplay) -> bool:
    """An author's result about its own later work counts against that work. For the earlier one it is only a claim."""
    if result.weight in QUOTED:
        return True
    if isinstance(result, WeighedReplay):
        return False
    return result.later is not result.work and result.claim.author == result.later.author
