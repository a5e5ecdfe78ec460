"""Add to each described link which work it flags, or why it flags nothing (specs/protocol/findings.md, Z8)."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import cast

from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.finding_descriptions import Examination, examine, list_examinations
from glasslog.claims.disputes.finding_weighing import WeighedFinding
from glasslog.claims.disputes.result_sentences import describe_link, explain_weight, name_pair
from glasslog.claims.disputes.result_weighing import WeighedResults
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import WORK_DIGESTS
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.declared_bases import find_work
from glasslog.claims.lineage.lineage import Lineage
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.text.sentences import say


def weigh_all_examinations(claims: Claims) -> list[Examination]:
    """Return every graded finding in the log, with the examiners' first."""
    return [
        _add_weight(claims, test, _weigh_alone(claims, test)) if test.links else test
        for test in _put_examiners_first(claims, list_examinations(claims, None))
    ]


def weigh_examinations(
    claims: Claims, lineage: Lineage, listed: Iterable[Examination], results: WeighedResults
) -> list[Examination]:
    """Return a lineage's ``listed`` findings and any other link that flags it, with the weights of its answer."""
    # A link between two parts of the lineage was weighed for both. Its weight for the later part decides.
    weighed = {each.claim.index: each for each in sorted(results.findings, key=lambda each: each.is_adverse)}
    tests = {test.index: test for test in listed}
    for index, finding in weighed.items():
        if finding.flags and index not in tests:
            tests[index] = examine(claims.logged, _find_claim(claims, index))
    for test in [test for test in tests.values() if test.links]:
        link = weighed.get(test.index) or _weigh_alone(claims, test)
        if test.index not in weighed and link.weight is Weight.COUNTS and link.later.digest in lineage.nodes:
            link.weight = Weight.UNCITED
        tests[test.index] = _add_weight(claims, test, link)
    return _put_examiners_first(claims, tests.values())


def _find_claim(claims: Claims, index: int) -> Claim[GradedFinding]:
    return cast("Claim[GradedFinding]", claims.logged.with_publishers.at(index))


def _put_examiners_first(claims: Claims, tests: Iterable[Examination]) -> list[Examination]:
    """A report lists only the first findings, and no other author may displace an examiner's."""
    return sorted(tests, key=lambda test: not claims.is_examiner(_find_claim(claims, test.index)))


def _weigh_alone(claims: Claims, test: Examination) -> WeighedFinding:
    """Weigh a finding as the page of its suspect does."""
    claim = _find_claim(claims, test.index)
    suspects = [digest for algorithm in WORK_DIGESTS for digest in claim.digests(algorithm)]
    if not suspects:
        return WeighedFinding(claims, claim, find_work(claims, test.reference.digest, called=test.reference_called))
    return WeighedFinding(claims, claim, find_work(claims, suspects[0], called=test.suspect_called))


def _add_weight(claims: Claims, test: Examination, link: WeighedFinding) -> Examination:
    remarks = [say("tested.one-author")] if link.weight is Weight.ITSELF else explain_weight(link)
    if link.weight is Weight.COUNTS:
        test = replace(test, flagged=link.later.digest, headline=describe_link(claims, link)[0])
        if link.earlier is link.suspect:  # otherwise a reader would blame the tested work
            remarks = [say("weighed.link.first", **name_pair(link))]
    brief = " ".join([test.brief, *remarks])
    return replace(test, brief=brief, caveats=(*remarks, *test.caveats), remarks=tuple(remarks))
