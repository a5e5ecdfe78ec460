"""Date a log's entries without an audit, from its epochs and its validators' clock-rule declarations (O5)."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from glasslog.ledger.clock_rule import ClockRuleTracker
from glasslog.ledger.timestamps import ClockDeclaration, Voting, read_clock_declaration
from glasslog.reconfiguration.epoch_history import EpochHistory


def track_dates(
    epochs: EpochHistory, declarations: Iterable[tuple[int, bytes]], find_height_end: Callable[[int], int | None]
) -> ClockRuleTracker:
    """Return what dates a log's entries, from the log indices and leaves of its clock-rule declarations."""
    followers = ClockRuleTracker(*epochs[0].voting)
    changes: list[tuple[int, ClockDeclaration | Voting]] = [(epoch.begins - 1, epoch.voting) for epoch in epochs[1:]]
    for index, leaf in declarations:
        if (declaration := read_clock_declaration(leaf)) is not None and (end := find_height_end(index)) is not None:
            changes.append((end, declaration))
    for index, change in sorted(changes, key=lambda each: each[0]):
        followers.add(index, change)
    return followers
