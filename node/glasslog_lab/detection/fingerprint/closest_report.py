"""The text of ``model match``, with one paragraph for each family of matching models, and their JSON fields (F13)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from glasslog.text.sentences import say
from glasslog_artifacts.weights.logical_tensors import describe_unreadable
from glasslog_lab.detection.fingerprint.attestations import LoggedFingerprint
from glasslog_lab.detection.fingerprint.closest import Family, Relative
from glasslog_lab.detection.fingerprint.extraction import LEFT_MIN
from glasslog_lab.detection.fingerprint.findings import (
    SearchedLog,
    count_undecided,
    describe_doubts,
    describe_named,
    describe_no_match,
    describe_outcome,
    describe_reasons,
)
from glasslog_lab.detection.fingerprint.matrix_comparison import SearchSummary
from glasslog_lab.detection.fingerprint.model_matching import ModelMatch

SHOWN = 3  # items of any list; the rest are counted


def describe_search(
    traced: Sequence[ModelMatch], families: Sequence[Family], log: SearchedLog, summary: SearchSummary, dropped: int
) -> Iterator[str]:
    """Yield the lines of the result, what was compared, and its limits. ``dropped`` counts publishers' matches."""
    paragraphs, lead = describe_families(families, log), say("fingerprint.lead")
    for first, *rest in paragraphs:
        yield from (first, *(f"  {line}" for line in rest))
    if not any(match.matching for match in traced):
        yield describe_no_match(traced, log)
    identical = {member.match.fingerprint.index for family in families for member in family.identical}
    has_lead = any(match.outcome == "linked" and match.fingerprint.index not in identical for match in traced)
    if has_lead and not any(lead in lines for lines in paragraphs):
        yield lead  # the links are among the models that were only counted
    links = {match.fingerprint.is_pinned for match in traced if match.outcome == "linked"}
    if len(links) > 1:
        yield say("fingerprint.pin.excludes-nothing")
    if dropped:
        yield say("fingerprint.publisher.more", count=dropped)
    if any(len(some) > SHOWN for some in (families, *(family.members for family in families))):
        yield say("fingerprint.family.all")
    yield say(
        "fingerprint.summary", matrices=summary.matrices, matched=summary.matched, incomparable=summary.incomparable
    )
    yield describe_unread(summary) or say("fingerprint.readable")
    if log.screened:
        yield say("fingerprint.screened", count=log.screened)
    if any(family.best for family in families):
        yield say("fingerprint.closest.limits")
    yield say("fingerprint.limits", limits=say("fingerprint.does-not-show"))


def describe_unread(summary: SearchSummary) -> str | None:
    """Describe the suspect's tensors that could not be read; None if there are none."""
    fact = describe_unreadable(summary.unreadable)
    return fact and say("fingerprint.not-compared", fact=fact)


def count_matrices(match: ModelMatch) -> dict[str, int]:
    """Count a fingerprint's matrices before exclusions: matching, different, and without a comparable side."""
    incomparable = len(match.fingerprint.matrices) - match.compared
    return {"matching": match.matching, "different": match.compared - match.matching, "incomparable": incomparable}


def describe_families(families: Sequence[Family], log: SearchedLog) -> list[list[str]]:
    """Return a paragraph of sentences for each of the first families, and one that counts the others' models."""
    paragraphs = [_describe_family(family, log) for family in families[:SHOWN]]
    for paragraph in paragraphs[1:]:
        paragraph.insert(0, say("fingerprint.family.other"))
    rest = [member.match for family in families[SHOWN:] for member in family.members]
    return paragraphs + ([[_count_rest(rest)]] if rest else [])


def _describe_family(family: Family, log: SearchedLog) -> list[str]:
    identical = [say("fingerprint.identical", models=list_models(family.identical))] if family.identical else []
    ranking, outcomes = list(_describe_ranking(family)), list(_describe_outcomes(family, log))
    first = [*family.identical, *family.closest, *family.members][0].match
    counts = say("fingerprint.counts", model=name_model(first.fingerprint), **count_matrices(first))
    return [*identical, *(ranking + outcomes if len(family.members) > 1 else outcomes + ranking), counts]


def _describe_ranking(family: Family) -> Iterator[str]:
    if (best := family.best) is None:
        if family.identical:
            return
        if any(len(member.placed) >= LEFT_MIN for member in family.unranked):
            yield say("fingerprint.closest.circular")
        elif any(member.match.matching >= LEFT_MIN for member in family.unranked):
            yield say("fingerprint.closest.none")
        return

    def measure(member: Relative) -> dict[str, object]:
        share = member.share(best)
        return {"model": name_model(member.match.fingerprint), "share": f"{share.percent:g}", "count": share.tensors}

    label = say("fingerprint.closest.next" if family.identical else "fingerprint.closest.label")
    if len(family.closest) == 1:
        yield say("fingerprint.closest", label=label, **measure(best))
    else:
        yield say("fingerprint.closest.tie", label=label, count=len(family.closest))
        for member in family.closest[:SHOWN]:
            yield say("fingerprint.closest", label=say("fingerprint.closest.tied"), **measure(member))
    for member in family.behind[:SHOWN]:
        yield say("fingerprint.closest.behind", best=f"{best.share(member).percent:g}", **measure(member))
    tied, behind = len(family.closest[SHOWN:]), len(family.behind[SHOWN:])
    if tied or behind:
        yield say("fingerprint.closest.more", tied=tied, behind=behind)
    if family.unranked:
        yield say("fingerprint.closest.unranked", models=list_models(family.unranked))


def _describe_outcomes(family: Family, log: SearchedLog) -> Iterator[str]:
    """Yield the outcomes, links first. Those that F7 explains share one sentence, as they would repeat each other."""
    closest = {member.match.fingerprint.index for member in (*family.identical, *family.closest)}
    inside = {member.match.fingerprint.index for member in family.members}
    separate, explained, earlier = list[ModelMatch](), list[Relative](), dict[int, str]()
    for member in family.members:
        match = member.match
        causes = {cause.index or 0: cause.by for cause in match.excluded if cause.reason in ("older", "unseen")}
        if causes and match.outcome != "linked" and not count_undecided(match):
            explained.append(member)
            earlier |= causes
        else:
            separate.append(match)
    separate.sort(
        key=lambda match: (
            match.fingerprint.untrusted is not None,
            match.fingerprint.is_pinned,
            match.outcome != "linked",
            not count_undecided(match),
            match.fingerprint.index not in closest,
        )
    )
    identical = {member.match.fingerprint.index for member in family.identical}  # a model is no lead to itself
    links = (match for match in separate if match.outcome == "linked" and match.fingerprint.index not in identical)
    first_link = next(links, None)
    for match in separate[:SHOWN]:
        yield describe_outcome(match)
        if match is first_link:
            yield say("fingerprint.lead")
        yield from describe_reasons(match, log)
        yield from describe_named(match, [model for model in match.named if model.index not in inside], SHOWN)
        yield from describe_doubts(match.doubts[: SHOWN if match is separate[0] else 1])  # mostly the same for all
    if separate[SHOWN:]:
        yield _count_rest(separate[SHOWN:])
    if explained:
        names = [say("fingerprint.model", name=earlier[at], index=at, author=log.authors[at]) for at in sorted(earlier)]
        yield say("fingerprint.family.explained", models=list_models(explained), earlier=_cut(names))


def _count_rest(rest: Sequence[ModelMatch]) -> str:
    return say("fingerprint.family.more", count=len(rest), linked=sum(match.outcome == "linked" for match in rest))


def name_model(model: LoggedFingerprint) -> str:
    """Return a logged model's name, with its log index and its author or pinner."""
    values = {"name": model.name, "index": model.index, "author": model.author}
    return say("fingerprint.pin.model" if model.is_pinned else "fingerprint.model", **values)


def identify_model(model: LoggedFingerprint) -> dict[str, Any]:
    """Return the JSON fields that identify a logged model. A pinned one has no author, only a pinner."""
    by = {"author": None, "pinned_by": model.author} if model.is_pinned else {"author": model.author}
    return {"index": model.index, **by, "name": model.name, "root": model.root.hex()}


def list_models(members: Sequence[Relative]) -> str:
    """Name the first of these models, and count the rest."""
    return _cut([name_model(member.match.fingerprint) for member in members])


def _cut(names: Sequence[str]) -> str:
    return ", ".join([*names[:SHOWN], *([say("fingerprint.more", count=len(names) - SHOWN)] if names[SHOWN:] else [])])


def to_value(family: Family) -> dict[str, Any]:
    """Return a family as JSON fields, with whole lists. Shares are percentages of the bits that F13 compares."""

    def identify(member: Relative) -> dict[str, Any]:
        return identify_model(member.match.fingerprint)

    def measure(member: Relative) -> dict[str, Any]:
        best = family.best or member
        share, against = member.share(best), best.share(member)
        return identify(member) | {"share": share.percent, "best_share": against.percent, "tensors": share.tensors}

    return {
        "identical": [identify(member) for member in family.identical],
        "closest": [measure(member) for member in family.closest],
        "less_close": [measure(member) for member in family.behind],
        "not_ranked": [identify(member) for member in family.unranked],
    }
