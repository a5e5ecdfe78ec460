"""Compute N, the multiple-testing factor: how many attempts an accuser could have made (B17).

The finding lists each factor with its source. Counting needs a full copy of the log, because a case file contains only
the entries that its owner chose.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from glasslog.detection.watermark.key_commitment_proof import CaseEntry, VerifiedCase
from glasslog.predicates.examiner_results import WATERMARK_TEST, WEIGHT_WATERMARK_TEST, GradedFinding, Tries
from glasslog.predicates.field_types import STATEMENT, TENSORS
from glasslog.predicates.watermark import WatermarkPlan
from glasslog.text.sentences import say

SUSPECTS = 1 << 21  # a generous count of all public models, which an owner can test privately
KEYS = 1 << 40  # allowance for keys that an owner and a block proposer could grind


@dataclass(frozen=True, slots=True)
class LogCounts:
    """Facts about a case that only a full copy of the log provides, up to log size ``size``.

    Attributes:
        owners: The authors in the owner's organisation; for a publisher also its sponsors and their organisations.
        statements: The number of secrets announced for this kind of watermark before the reveal: by ``owners``, or by
            all publishers (PB13).
        opened: The first log index of the height that shows the secret as revealed.
        drawn: The log index of the institute's first beacon value after the announcement.
        suspect: The findings about the suspect, its first other entry, and its first entry by another member.
        reference: The first entry about the reference model, by a member or the owner.
        tables: The number of score tables that members committed for this secret or plan before the reveal.
        sealed: The number of hidden entries by each member since the key has existed.
        publishers_tables: As ``tables``, by members and publishers together.
        publishers_sealed: As ``sealed``, by all publishers together.
        sponsors: The sponsors of an owner that is a publisher.
        is_disowned: Whether the owner has disowned the announcement (PB7).
        models: The model attestations of the suspect, which list its files.
    """

    size: int
    owners: frozenset[str]
    statements: int
    opened: int | None = None
    drawn: int | None = None
    suspect: tuple[CaseEntry, ...] = ()
    reference: CaseEntry | None = None
    tables: int = 0
    sealed: Mapping[str, int] = field(default_factory=dict[str, int])
    publishers_tables: int = 0
    publishers_sealed: int = 0
    sponsors: frozenset[str] = frozenset()
    is_disowned: bool = False
    models: tuple[CaseEntry, ...] = ()


def list_tries(
    case: VerifiedCase,
    entries: Sequence[CaseEntry],
    logged: CaseEntry | None,
    counted: LogCounts | None,
    *,
    named: int = 0,
) -> tuple[Tries, ...]:
    """Return the counts whose product is N, the multiple-testing factor.

    ``entries`` are the log entries about the suspect, and ``logged`` is the finding that committed to the table.
    ``named`` is the length of the plan's suspect list if the suspect is on that list, otherwise 0.
    """
    if counted is None:
        statements, where = 1, say("finding.watermark.tries.uncounted")
        announced = where
    else:
        statements, where = max(1, counted.statements), say("finding.watermark.tries.counted", size=counted.size)
        announced = say("finding.watermark.tries.announced", size=counted.size, owner=case.owner)
        if case.publisher is not None:
            announced = say("detection.publisher.tries", size=counted.size)
    looks = _count_measurements(case, entries, logged, counted, named=named)
    tries = [
        Tries(what=say("finding.watermark.tries.statements"), count=str(statements), note=announced),
        Tries(what=say("finding.watermark.tries.looks"), count=str(looks), note=where),
    ]
    if named and case.plan.suspects is not None:
        suspects, note = max(1, case.plan.suspects.count, named), say("finding.watermark.tries.suspects.named")
    else:
        suspects, note = SUSPECTS, say("finding.watermark.tries.suspects.allowed")
    tries.append(Tries(what=say("finding.watermark.tries.suspects"), count=str(suspects), note=note))
    if case.beacon is None:
        note = say("finding.watermark.tries.keys.allowed")
        tries.append(Tries(what=say("finding.watermark.tries.keys"), count=str(KEYS), note=note))
    return tuple(tries)


def _count_measurements(
    case: VerifiedCase, entries: Sequence[CaseEntry], logged: CaseEntry | None, counted: LogCounts | None, *, named: int
) -> int:
    """Count the suspect's measurements before the reveal, plus one for each additional reference model.

    If the commitment was hidden, every hidden entry by its author since the key has existed counts. For a ``named``
    suspect, every table logged for the secret counts, because each outputs file gives a model another digest.
    Publishers' measurements count only against a table that a publisher logged, and then all of them do (PB13).
    """
    end = None if counted is None else counted.opened
    by_publisher = logged is not None and not logged.is_by_member
    tables, sealed = 0, 0
    if counted is not None:
        tables = counted.publishers_tables if by_publisher else counted.tables
        sealed = counted.publishers_sealed if by_publisher else counted.sealed.get(logged.author if logged else "", 0)
    looks = {
        None if entry.predicate.measurement is None else tuple(sorted(entry.predicate.measurement.digest.items()))
        for entry in entries
        if isinstance(entry.predicate, GradedFinding)
        and is_for_case(entry.predicate, case)
        and (end is None or entry.index < end)
        and not entry.is_sealed
        and (by_publisher or entry.is_by_member)
    }
    found = max(len(looks), tables if named else 0)
    if logged is not None and logged.is_sealed:
        found += max(1, sealed)
    references = case.plan.references if isinstance(case.plan, WatermarkPlan) else ()
    return max(1, found) + max(0, len(references) - 1)


def is_for_case(finding: GradedFinding, case: VerifiedCase) -> bool:
    """Return whether a finding is about the watermark secret or the test plan of this case file.

    Residuals serve every key and plan of their master, so all findings that name the master count (WW10).
    """
    if not isinstance(case.plan, WatermarkPlan):
        return finding.test == WEIGHT_WATERMARK_TEST and (finding.reference.digest or {}).get(TENSORS) == case.master
    named = {
        (resource.digest or {}).get(STATEMENT) for resource in (finding.reference, finding.plan) if resource is not None
    }
    return finding.test == WATERMARK_TEST and not named.isdisjoint(case.ids)
