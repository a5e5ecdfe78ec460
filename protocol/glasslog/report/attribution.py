"""Several authors' claims on the same weights, as reports, drawings and commands show them (Q6, G1)."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.audit.report import Report, Verdict
from glasslog.claims.answers import describe_base
from glasslog.claims.attribution import Claimant
from glasslog.claims.lineage import Lineage
from glasslog.dating import DateOf
from glasslog.detection.telling import cut
from glasslog.report.document import ShownClaim, ShownClaims
from glasslog.sentences import format_log_indices, say

CLAIMS_MAX = 10  # shown besides the publisher's claim
_LISTED = 3  # items in a cell


def show_claims(lineage: Lineage, report: Report) -> ShownClaims | None:
    """Return competing claims on the weights in log order (Q6, G1); None if there are none or the log is unusable."""
    claimants, publisher, conflicts = lineage.claimants, lineage.publisher, lineage.conflicts
    if report.verdict is Verdict.BROKEN or report.is_partial or all(c.author == publisher for c in claimants):
        return None
    notes = [say("model.claims.order")]
    notes += [say("model.claims.contested.licence")] if "licences" in conflicts else []
    notes += [say("model.claims.contested.run")] if "runs" in conflicts else []
    rows = [
        _show(claimant, report.date)
        for place, claimant in enumerate(claimants)
        if place < CLAIMS_MAX or claimant.author == publisher
    ]
    heading, shown = say("model.claims.heading", count=len(claimants)), say("model.claims.shown", author=publisher)
    return ShownClaims(heading, tuple(notes), tuple(rows), shown, bool(conflicts))


def _show(claimant: Claimant, date: DateOf) -> ShownClaim:
    origins = [say("model.origin.run", name=cut(run.predicate.name)) for run in claimant.runs]
    origins += [describe_base(relation, base) for relation, base in claimant.bases]
    withdrawals = [
        say("model.claims.withdrawn", since=claim.predicate.since, reason=claim.predicate.reason)
        + format_log_indices([claim.index])
        for claim in claimant.withdrawals
    ]
    first, unstated = claimant.first, say("model.claims.unstated")
    entered = date(first.index, first.time)
    return ShownClaim(
        claimant.author, cut(claimant.name), _join([cut(licence) for licence in claimant.licences]) or unstated,
        _join(origins) or unstated, _join(withdrawals) or say("model.claims.standing"), first.index, entered.moment,
        entered.basis,
    )  # fmt: skip


def _join(items: Sequence[str]) -> str:
    distinct = list(dict.fromkeys(items))
    return "; ".join([*distinct[:_LISTED], *(["…"] if len(distinct) > _LISTED else [])])
