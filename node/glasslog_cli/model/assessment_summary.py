"""Format the parts of an assessment that several commands print: its result, its headline and rival claims."""

from __future__ import annotations

import textwrap
from itertools import groupby, zip_longest

from glasslog.audit import Report, Verdict
from glasslog.claims.assessment.model_assessment import Assessment
from glasslog.claims.disputes.headline import Headline
from glasslog.claims.lineage.lineage import Lineage
from glasslog.claims.rules.verdicts import ClaimsResult
from glasslog.report.document import ShownClaims
from glasslog.report.summary import show_claims
from glasslog.text.sentences import format_log_indices, say
from glasslog_cli.output import printable
from glasslog_reader.reporting.shared_wording import tabulate_claims

_PER_ROW, _LABEL, _CELL = 2, 15, 28  # claims per row and column widths, chosen to fit 80 columns
CHOOSE = "Select another with --publisher NAME."


def describe_result(assessment: Assessment) -> list[str]:
    """Return the result of the custody rules, with whatever that result alone would hide."""
    result = assessment.result
    flags = dict.fromkeys(notice.title for notice in assessment.notices if notice.kind != result.value)
    if not assessment.known and result is not ClaimsResult.UNDETERMINED:
        if flags:
            unconfirmed = "" if assessment.judgement.ledger is Verdict.INTACT else " in an unconfirmed log"
            return [f"UNCLAIMED{unconfirmed}, and FLAGGED: {'; '.join(flags)}"]
        return ["NO CLAIM FOUND: glasslog can read no claim on these weights in this log."]
    headline, meaning = say(f"result.{result.value}").upper(), say(f"result.{result.value}.means")
    if assessment.judgement.ledger is not Verdict.INTACT and result is not ClaimsResult.UNDETERMINED:
        headline += " in an unconfirmed log"
    if flags:
        return [f"{headline}, and FLAGGED: {'; '.join(flags)}", meaning]
    return [f"{headline}: {meaning}"]


def describe_headline(headline: Headline | None) -> list[str]:
    """Return a model's headline and the facts behind it; nothing if no test, replay or gap gives a conclusion."""
    if headline is None or not headline.sentence:
        return []
    lines = [headline.sentence]
    for section, points in groupby(headline.points, lambda point: point.section):
        lines.append(f"  {say(f'headline.section.{section}')}")
        lines += [f"    {point.sentence}{format_log_indices(point.indices)}" for point in points]
    return lines


def describe_claims(claims: ShownClaims | None, closing: str | None = None) -> list[str]:
    """Format rival claims on the same weights. ``closing`` replaces the line that names the claim followed."""
    if claims is None:
        return []
    heads, *rows = tabulate_claims(claims)
    lines = [claims.heading, *claims.notes]
    for start in range(0, len(rows), _PER_ROW):
        lines += [""] if start else []
        for head, *cells in zip(heads, *rows[start : start + _PER_ROW], strict=True):
            columns = [textwrap.wrap(printable(cell), _CELL, break_on_hyphens=False) for cell in cells]
            for label, *parts in zip_longest([head], *columns, fillvalue=""):
                lines.append(f"  {label:<{_LABEL}}| {'| '.join(part.ljust(_CELL + 1) for part in parts)}".rstrip())
    return [*lines, f"{claims.shown} {CHOOSE}" if closing is None else closing]


def describe_rival_claims(lineage: Lineage, report: Report, closing: str | None = None) -> list[str]:
    """Format the claims of several authors on the weights of a lineage, as ``describe_claims`` does."""
    return describe_claims(show_claims(lineage, report), closing)
