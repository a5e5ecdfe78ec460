"""The graded findings of a report, by suspect and examiner, cut where there are many (specs/report.md, G3 and G12).

That the numbers are the suspect's stays the examiner's word, and a report says so (specs/findings.md, Z6).
"""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.claims.findings import Examination, group_examinations
from glasslog.dating import DateOf
from glasslog.report.document import Examined, ShownTest

TESTS_MAX = 100


def group_tests(examinations: Sequence[Examination], date: DateOf) -> tuple[Examined, ...]:
    """Group the first graded findings by suspect and examiner (G12).

    That the measurements really are the suspect's is self-reported, and the report says so (specs/findings.md, Z6).
    """
    return tuple([_show_group(found, date) for found in group_examinations(examinations[:TESTS_MAX])])


def _show_group(found: Sequence[Examination], date: DateOf) -> Examined:
    suspect, tests = found[0].suspect, tuple([_show_test(test, date) for test in found])
    digest = suspect.digest.hex() or None
    return Examined(found[0].suspect_called, suspect.kind.value, digest, found[0].examiner, found[0].author, tests)


def _show_test(test: Examination, date: DateOf) -> ShownTest:
    dated = date(test.index, test.time)
    return ShownTest(
        test.index, dated.moment, dated.basis, test.test, test.outcome, test.grade, test.stated_grade, test.brief,
        test.facts, test.says, test.does_not_show,
    )  # fmt: skip
