"""Check the licence of a release or a pinned model itself, for ``--license`` and for an allowlist's rule."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from glasslog.claims.index.logged_pins import LoggedPin
from glasslog_api.verify.result import Reason
from glasslog_api.verify.search.evidence import Attested


def check_own_licence(attested: Attested, allowed: Sequence[str], next_step: str) -> Iterator[Reason]:
    """Yield a reason unless the licence of a release, or that in a pin's model card, is an allowed one."""
    from glasslog.predicates.licences import is_allowed

    if isinstance(attested, LoggedPin):
        licence, subject = attested.contents.card_license, "the licence in its model card"
    else:
        licence, subject = attested.release.predicate.license, "its licence"
    if licence is None:
        yield Reason("unknown-license", "its licence is unknown: the pin has none from a model card", next_step)
    elif not is_allowed(licence, allowed):
        yield Reason("wrong-license", f"{subject} is {licence}, not {' or '.join(allowed)}", next_step)
