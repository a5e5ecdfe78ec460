"""Describe an accepted model: its verdict as a ``VerifiedModel``, and the files that the verdict covers."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.verdict.objections import Code, Level
from glasslog.encoding.statement import to_json_value
from glasslog.ledger.timestamps import format_timestamp
from glasslog.publishers.statements import ADMISSION_TYPE, KEY_SET_TYPE
from glasslog_api.verify.result import Reason, VerifiedModel
from glasslog_api.verify.rules.selection import Accepted, Candidate
from glasslog_api.verify.search.evidence import Evidence
from glasslog_api.verify.start.facts import describe_attested, list_weights_claims
from glasslog_artifacts.files.locations import Location

if TYPE_CHECKING:
    from glasslog_api.verify.search.chosen_snapshot import SkippedCommit, Snapshot


@dataclass(frozen=True, slots=True)
class VerifiedFiles:
    """A verdict, with what is needed to give a command exactly the files that it covers.

    Attributes:
        verdict: The verdict.
        candidate: The release or pin that was accepted.
        location: The folder or file that was verified.
        names: The verified files, relative to that folder or to the file's folder.
        snapshot: How the Hub's address was resolved; None for any other location.
        referenced: The verified references.
        skipped: The newer commits that its address, or that of a reference, would mean if they were not refused.
    """

    verdict: VerifiedModel
    candidate: Candidate
    location: Location
    names: Collection[str]
    snapshot: Snapshot | None = None
    referenced: Sequence[VerifiedFiles] = ()
    skipped: Sequence[SkippedCommit] = ()


def describe_accepted(
    accepted: Accepted, path: Path | str, policy: dict[str, str | None] | None, notes: Sequence[str]
) -> VerifiedModel:
    """Return the verdict on an accepted model. ``notes`` are those that neither the files nor the log gave."""
    candidate, allowlist = accepted
    evidence, attested = candidate.evidence, candidate.attested
    claims, contested = (
        ((), False) if isinstance(attested, LoggedPin) else list_weights_claims(evidence.claims, attested)
    )
    release, pin = describe_attested(evidence, attested)
    return VerifiedModel(
        path=path,
        release=release,
        pin=pin,
        allowlist=allowlist,
        files=candidate.match.files,
        absent=candidate.match.absent,
        has_main_weights=candidate.match.has_root,
        origin=evidence.origin,
        independence=evidence.independence[attested.attestation.index].to_value(),
        log_size=evidence.size,
        as_of=format_timestamp(evidence.time_ms),
        withdrawals_checked=not evidence.is_offline,
        trust_policy=policy,
        revocation_checked=None if attested.attestation.credit is None else not evidence.is_offline,
        warnings=tuple(Reason.from_objection(each) for each in candidate.objections if each.level is not Level.NOTE),
        objections=tuple(objection.to_value() for objection in candidate.objections),
        notes=(*candidate.match.notes, *evidence.list_notes(), *notes, *_list_notes(candidate)),
        claims=claims,
        contested=contested,
        statements=_describe_entries(evidence),
    )


def _list_notes(accepted: Candidate) -> Iterator[str]:
    for objection in accepted.objections:
        # Competing claims have a field of their own.
        if objection.level is Level.NOTE and objection.code is not Code.COMPETING_CLAIM:
            yield objection.sentence
    own = (entry for entry in accepted.evidence.lineage if entry.author == accepted.attested.author)
    if indices := sorted(entry.index for entry in own if entry.disowned_at is not None):
        yield f"The publisher disowns {len(indices):,} of the related entries, from log index {indices[0]} on."


def _describe_entries(evidence: Evidence) -> tuple[dict[str, object], ...]:
    return tuple(
        {
            "author": entry.author,
            "log_index": entry.index,
            "statement": to_json_value(entry.statement),
            **({} if entry.credit is None else {"publisher": entry.credit.publisher.hex()}),
        }
        for entry in sorted(evidence.lineage, key=lambda entry: entry.index)
        if entry.disowned_at is None and entry.type not in (KEY_SET_TYPE, ADMISSION_TYPE)
    )
