"""Check the author whose claim on some weights a user selects (Q6)."""

from __future__ import annotations

from glasslog.audit import Report, Verdict
from glasslog.claims import Claims
from glasslog.claims.attribution import choose_publisher, list_claimants
from glasslog.errors import ProtocolError
from glasslog_host.errors import OperatingError


def select_publisher(claims: Claims, report: Report, root: bytes, publisher: str | None) -> str | None:
    """Validate the user's choice of publisher (Q6); return None if a broken or partial log merely lacks its claim.

    Raises:
        OperatingError: ASSESS-03, other authors attested the weights and ``publisher`` did not.
    """
    try:
        if publisher is not None:
            choose_publisher(claims, root, list_claimants(claims, root), publisher)
    except ProtocolError as error:  # a usage error: status 1 would mean a contradiction
        if report.verdict is Verdict.BROKEN or report.is_partial:
            return None
        raise OperatingError(error.code, error.fact) from error
    return publisher
