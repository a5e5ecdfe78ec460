"""Print coloured verdicts, and what the log has against releases and pins."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from glasslog_cli.output import format_row, print_line, print_lines
from glasslog_host.contexts import ENVIRONMENT, OPTION, PolicyUsed

if TYPE_CHECKING:
    from glasslog.claims.assessment.lineage_pins import PinOfPart
    from glasslog.claims.verdict.release_status import ReleaseStatus


def print_with_verdict(lines: Iterable[str], status: int, *, has_warnings: bool = False) -> None:
    """Print lines, colouring the first by an exit status: green for 0 without warnings, red for 1, otherwise yellow."""
    headline, *rest = lines
    print_line(headline, verdict="pass" if status == 0 and not has_warnings else "fail" if status == 1 else "warn")
    print_lines(rest)


def describe_statuses(statuses: Iterable[ReleaseStatus]) -> Iterator[str]:
    """Format what the log has against each release, as ``verify`` reports it. Claims are shown separately."""
    for status in statuses:
        if objections := list(_describe_objections(status)):
            yield f"{status.work.predicate.NAME} {status.title} by {status.work.author} (log index {status.work.index})"
            yield from objections


def describe_pins(pins: Iterable[PinOfPart]) -> Iterator[str]:
    """Format each pin with its model card's claims, and with the objections that ``verify --pinned-by`` reports."""
    from glasslog.claims.assessment.lineage_pins import describe_card  # lazy, for start-up

    for each in pins:
        where = f"{each.status.title} (log index {each.pin.index})"
        yield f"model {each.digest.hex()[:16]}: {each.pin.author} pinned {where}"
        yield f"  {describe_card(each.pin.predicate)}"
        yield from list(_describe_objections(each.status)) or ["  The log has nothing against this pin."]


def _describe_objections(status: ReleaseStatus) -> Iterator[str]:
    from glasslog.claims.verdict.objections import Code, Level  # lazy, for start-up

    labels = {Level.REFUSAL: "REFUSED", Level.WARNING: "WARNING", Level.NOTE: "note"}
    for objection in status.objections:
        if objection.code is not Code.COMPETING_CLAIM:
            yield format_row(labels[objection.level], f"{objection.fact} [{objection.code}]", len("WARNING"))


def describe_operator(name: str) -> str:
    """Return the caution about a single-operator log, short enough for one table row."""
    return f"one operator, {name}, vouches for order and dates"


def describe_policy_briefly(policy: PolicyUsed) -> str:
    """Return the line that names a trust policy. One from a context is named by that context instead of its path."""
    if policy.source in (None, OPTION, ENVIRONMENT) or policy.sha256 is None:
        return policy.line
    return f"Trust policy: {policy.source}, sha256 {policy.sha256[:12]}"


def name_state(value: str) -> str:
    """Return a verdict's JSON value as a word for people."""
    return "undetermined" if value == "unable" else value
