"""Verify a folder that has the files of several pins of one commit, or further files that a command will not see."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from glasslog.predicates.pin import HUB_PREFIX
from glasslog_api.verify.files.model_files import ModelFiles
from glasslog_api.verify.request import Request
from glasslog_api.verify.result import VerificationError, name_attested
from glasslog_api.verify.search.hub_snapshot import list_pinned_selections
from glasslog_api.verify.start.accepted_model import VerifiedFiles
from glasslog_host.text_files import quote

_NAMES_SHOWN = 5


def verify_parts(
    files: ModelFiles,
    refusal: VerificationError,
    request: Request,
    verify: Callable[[ModelFiles], VerifiedFiles | VerificationError],
    hides_others: bool,
) -> VerifiedFiles | VerificationError:
    """Verify the files of each pin by themselves, after a ``refusal`` of the whole folder for its files.

    Every file must be in a part that verifies, unless the caller ``hides_others`` from the command. Otherwise the
    result is the failure of a part which is needed, or else the given one.
    """
    pin = refusal.pin
    if pin is None or pin.commit is None or not files.location.is_folder:
        return refusal
    parts, failures = list[VerifiedFiles](), list[tuple[frozenset[str], VerificationError]]()
    unverified = set(files.entries)
    for names in list_pinned_selections(request, pin.source.removeprefix(HUB_PREFIX), pin.commit):
        if names.isdisjoint(unverified) or names.issuperset(files.entries):
            continue
        if isinstance(part := verify(files.select(names)), VerificationError):
            failures.append((names, part))
        else:
            parts.append(part)
            unverified -= names
    if not parts or (unverified and not hides_others):
        is_unpinned = bool(unverified.difference(*(names for names, _ in failures))) and not hides_others
        return next((error for names, error in failures if names & unverified and not is_unpinned), refusal)
    return _combine(parts, sorted(unverified))


def _combine(parts: list[VerifiedFiles], hidden: list[str]) -> VerifiedFiles:
    """Return the verdict on the first part, extended by the others."""
    first, verdicts = parts[0], [part.verdict for part in parts]
    names = sorted({name for part in parts for name in part.names})
    notes = [f"Further files were verified as {name_attested(verdict)}." for verdict in verdicts[1:]]
    if hidden:
        more = f" and {len(hidden) - _NAMES_SHOWN:,} more" if hidden[_NAMES_SHOWN:] else ""
        shown = ", ".join(map(quote, hidden[:_NAMES_SHOWN]))
        notes.append(f"The command does not get these files of the snapshot, which no rule allows: {shown}{more}.")
    verdict = replace(
        first.verdict,
        files=None if any(each.files is None for each in verdicts) else len(names),
        absent=tuple(name for name in first.verdict.absent if name not in names),
        warnings=tuple(dict.fromkeys(warning for each in verdicts for warning in each.warnings)),
        objections=tuple({repr(item): item for each in verdicts for item in each.objections}.values()),
        references=tuple({repr(item): item for each in verdicts for item in each.references}.values()),
        notes=(*first.verdict.notes, *notes),
    )
    return replace(first, verdict=verdict, names=names, referenced=[each for part in parts for each in part.referenced])
