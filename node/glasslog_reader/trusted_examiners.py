"""Read and check the examiners whom a reader names with ``--trust`` (specs/protocol/disputes.md).

Every command does that here, because a misspelt name that stood for nobody would hide that examiner's results.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from functools import partial
from typing import TYPE_CHECKING

from glasslog.claims.index.publisher_names import find_author, find_id
from glasslog.predicates.publishers import is_author
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog.audit import Report
    from glasslog.claims.index.attestation_index import Claims
    from glasslog.reconfiguration.epoch_history import EpochHistory

_MEMBERS_SHOWN = 10


def read_trust(given: str | Iterable[str] | None) -> tuple[str, ...]:
    """Return the distinct names and IDs, sorted and spelt as in a log.

    Raises:
        OperatingError: ASSESS-04, a value is empty or cannot be an author.
    """
    names = [each.strip() for each in ([given] if isinstance(given, str) else given or ())]
    for name in names:
        if not (name.isascii() and is_author(name.lower())):
            refuse("ASSESS-04", f"the trusted examiner {quote(name)} is neither a name nor a publisher's ID")
    return tuple(sorted({name.lower() for name in names}))


def check_trust(trust: Iterable[str], epochs: EpochHistory, find_publisher: Callable[[str], object], size: int) -> None:
    """Raise OperatingError ASSESS-04 unless each examiner is a present or former member, or a publisher."""
    members = sorted({member.name for epoch in epochs for member in epoch.members.members})
    for name in trust:
        if name not in members and find_publisher(name) is None:
            fact = f"the trusted examiner {name} is neither a member nor a publisher of the log as of size {size}"
            refuse("ASSESS-04", fact, _advise(name, members))


def _advise(name: str, members: list[str]) -> str:
    from glasslog.predicates.name_suggestions import find_near  # no verdict rests on it

    if (meant := find_near(name, members)) is not None:
        return f"if you mean {meant}, correct the name"
    return f"give a publisher's ID or a member's name, such as {', '.join(members[:_MEMBERS_SHOWN])}"


def view_trusting(claims: Claims, trust: Collection[str]) -> Claims:
    """Return the view of a reader who trusts these examiners, for a part of a log that may not have them all."""
    return claims.with_examiners([find_author(claims, name) for name in trust]) if trust else claims


def apply_trust(claims: Claims, trust: Collection[str], report: Report | None = None) -> Claims:
    """Return ``view_trusting`` for a whole log. Raises as ``check_trust``, unless the audit could not read it all."""
    from glasslog.audit import Verdict  # it imports the auditor, on which no verdict on a download rests

    if trust and (report is None or not (report.verdict is Verdict.BROKEN or report.is_partial)):
        check_trust(trust, claims.epoch_history, partial(find_id, claims), claims.size)
    return view_trusting(claims, trust)
