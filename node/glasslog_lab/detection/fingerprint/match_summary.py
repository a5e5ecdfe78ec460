"""The short text of ``model match``: its leads, why other matches give none, and what it could not compare."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from glasslog.text.plurals import count_of
from glasslog.text.sentences import say
from glasslog_lab.detection.fingerprint.closest import Family
from glasslog_lab.detection.fingerprint.closest_report import SHOWN, describe_unread, list_models, name_model
from glasslog_lab.detection.fingerprint.findings import SearchedLog, count_undecided, describe_doubts, list_unsearched
from glasslog_lab.detection.fingerprint.matrix_comparison import SearchSummary
from glasslog_lab.detection.fingerprint.model_matching import ModelMatch

type Row = tuple[str, str]
"""A label and its text."""

# Each completes "some matrices match these models, but".
_REASONS = {
    "formula": "unrelated models also share {by}",
    "public": "the public {by} has those matrices too",
    "older": "{by}, logged earlier, has those matrices too",
    "unseen": "{by}, logged earlier, may have those matrices too",
    "base": "the common declared base {by} explains that",
    "unmeasured-base": "the common declared base {by}, which was not measured, could explain that",
    "double": "those matrices are duplicates within the fingerprint",
    "start": "a shared initialisation explains that",
    "screened": "the search for earlier models with those matrices reached its limit, which --exhaustive lifts",
    "unreliable": "that fingerprint could be of other weights",
}


def summarise_search(
    traced: Sequence[ModelMatch], families: Sequence[Family], log: SearchedLog, summary: SearchSummary, dropped: int
) -> Iterator[Row]:
    """Yield the rows of the result. ``dropped`` counts the publishers' matches that are not in ``traced``."""
    identical = [member for family in families for member in family.identical]
    if identical:
        yield "identical", list_models(identical)

    own = {member.match.fingerprint.index for member in identical}  # a model is no lead to itself
    matches = [member.match for family in families for member in family.members]
    matches = [match for match in matches if match.fingerprint.index not in own]
    leads = [match for match in matches if match.outcome == "linked"]
    yield from _describe_leads(leads)
    for family in families[:SHOWN]:
        yield from _describe_closest(family)
    yield from _describe_others([match for match in matches if match.outcome != "linked"], has_lead=bool(leads))

    if not matches and not identical:
        compared = sum(match.compared > 0 for match in traced)
        yield "compared", f"{compared} of the {len(traced)} fingerprints in {log.origin} at size {log.size}"
    if dropped:
        yield "note", say("fingerprint.publisher.more", count=dropped)
    for gap in _list_gaps(log, summary):
        yield "limit", gap


def _describe_leads(leads: Sequence[ModelMatch]) -> Iterator[Row]:
    # An untrusted publisher's many fingerprints must not push out a member's.
    ordered = sorted(leads, key=lambda lead: (lead.fingerprint.untrusted is not None, lead.fingerprint.is_pinned))
    shown = ordered[:SHOWN]
    for lead in shown:
        origin = say("fingerprint.origin.or-start" if lead.start == "unknown" else "fingerprint.origin")
        yield "lead", f"{lead.hits} of {lead.left} matrices indicate a {origin} with {name_model(lead.fingerprint)}"
    if more := len(leads) - len(shown):
        yield "", f"and {more} more, which --json lists"

    if any(lead.fingerprint.is_pinned for lead in shown):
        yield "note", say("fingerprint.pin.undated")
    if unsearched := max((lead.unsearched for lead in shown), default=0):
        yield "note", say("fingerprint.unsearched", count=unsearched)
    for doubt in dict.fromkeys(line for lead in shown for line in describe_doubts(lead.doubts[:1])):
        yield "note", doubt


def _describe_closest(family: Family) -> Iterator[Row]:
    """Name the closest of several models around a lead, which is often a later version than the lead itself."""
    others = [member for member in family.members if member not in family.identical]
    if family.best is None or len(others) < 2 or not any(member.match.outcome == "linked" for member in others):
        return
    text = list_models(family.closest)
    if len(family.closest) > 1:
        text = f"a tie between {text}"
    else:
        text += f", with {family.best.share(family.best).percent:g} % equal sign bits"
    if family.unranked:
        text += f"; not ranked, and possibly closer: {list_models(family.unranked)}"
    yield "closest", text


def _describe_others(others: Sequence[ModelMatch], *, has_lead: bool) -> Iterator[Row]:
    """Say why matches give no lead. Beside a lead, only those that the reader can still decide are named."""
    ordered = sorted(others, key=lambda match: (match.fingerprint.untrusted is not None, not _is_open(match)))
    shown = [match for match in ordered if _is_open(match) or not has_lead][:SHOWN]
    by_reason = defaultdict[str, list[str]](list)
    for match in shown:
        by_reason[_explain(match)].append(name_model(match.fingerprint))
    for reason, names in by_reason.items():
        yield "matches", f"{' and '.join(names)}, but {reason}"
    if more := len(others) - len(shown):
        yield "matches", f"{count_of(more, 'other model')}, without a further lead"


def _is_open(match: ModelMatch) -> bool:
    return bool(count_undecided(match) or match.unmeasured_bases or match.unreliable)


def _explain(match: ModelMatch) -> str:
    """Return the main reason why a match gives no lead."""
    if not match.excluded or not (match.resembles or _is_open(match)):
        return f"only in {match.matching} of {match.compared} matrices, which is too few"
    counts = Counter(match.excluded)

    # What is still open comes first, because the other exclusions alone would have left a lead.
    still_open = [each for each in counts if each.reason in ("screened", "unmeasured-base", "unreliable")]
    main = max(still_open or counts, key=lambda exclusion: counts[exclusion])
    reason = _REASONS[main.reason].format(by=main.by)
    if counts[main] >= match.matching:
        return reason
    return f"too few of the {match.matching} matrices are left after exclusions (for {counts[main]}, {reason})"


def _list_gaps(log: SearchedLog, summary: SearchSummary) -> Iterator[str]:
    """Yield each reason why a match may have been missed or cannot be relied on."""
    if log.is_whole and not log.is_confirmed:
        yield "No trust policy confirms this log."
    yield from list_unsearched(log)
    if log.screened:
        yield say("fingerprint.screened", count=log.screened)
    if unread := describe_unread(summary):
        yield unread
