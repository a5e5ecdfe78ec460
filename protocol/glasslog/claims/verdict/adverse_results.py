"""Turn weighed replays and findings into a verdict's objections (verdict.md, VD4)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_weighing import WeighedResults, weigh_results
from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.declared_bases import LoggedWork, name_entry
from glasslog.claims.lineage.pinned_sources import PinnedSource
from glasslog.claims.verdict.objections import Code, Objection, describe_work
from glasslog.predicates.base import Predicate
from glasslog.text.quoting import quote_title

if TYPE_CHECKING:
    from glasslog.claims.disputes.finding_weighing import WeighedFinding

_UNCOUNTED = {
    Weight.FAULTY: "that result contradicts the log, so it does not count",
    Weight.PARTY: "{author} is a party to the dispute, so that is only its claim",
    Weight.UNTRUSTED: (
        "{author} was no validator, so that is only its claim; if you rely on it as an examiner, add --trust {author} "
        "to `verify` or `model assess`, or name it under trust in your allowlist"
    ),
    Weight.DECLARED: "the lineage declares that relation",
    Weight.REPLACED: "the same examiner's later result replaces it",
    Weight.OUTVOTED: "more validators than can be dishonest have replayed the same segments exactly",
    Weight.COMMON_BASE: "both declare a base that the test did not exclude",
    Weight.UNORDERED: "the log does not show that either came from the other",
    Weight.UNCITED: "the lineage does not cite that attestation",
    Weight.ELSEWHERE: "those segments did not lead to this model",
}


def check_tests(
    claims: Claims, work: Claim[Predicate], digests: Iterable[bytes | None], card_bases: Sequence[PinnedSource] = ()
) -> Iterator[Objection]:
    """Report the diverged replays, and the links that point at the work or a source. Only those that count can warn.

    ``digests`` include the roots that the reader measured, because a copier can release its files without their root.
    """
    bases = frozenset(LoggedPin(pin).root for source in card_bases for pin in source.pins)
    for digest in dict.fromkeys(filter(None, digests)):
        results = _weigh_once(claims, name_entry(claims, digest, work), bases)
        yield from _list_objections(claims, work, digest, results)


@cached
def _weigh_once(claims: Claims, work: LoggedWork, bases: frozenset[bytes | None]) -> WeighedResults:
    """All releases of the same weights have the same results."""
    return weigh_results(claims, work, bases)


def _list_objections(
    claims: Claims, work: Claim[Predicate], digest: bytes, results: WeighedResults
) -> Iterator[Objection]:
    for replay in results.replays:
        if replay.outcome == "diverged":
            yield _describe_replay(claims, replay, is_former=replay.claim.index in results.former)
    for finding in results.findings:
        if finding.is_adverse and finding.weight is not Weight.ITSELF:
            about = work if finding.work.digest == digest or finding.work.entry is None else finding.work.entry
            yield _describe_link(claims, about, finding, is_former=finding.claim.index in results.former)


def _qualify(fact: str, result: WeighedFinding | WeighedReplay, *, is_former: bool) -> str:
    if is_former:
        fact += "; that concerns the earlier weights of this name and version"
    if result.weight is not Weight.COUNTS:
        fact += f"; {_UNCOUNTED[result.weight].format(author=result.claim.author)}"
    return fact


def _describe_replay(claims: Claims, replay: WeighedReplay, *, is_former: bool) -> Objection:
    """A replay of a run in the lineage gave another result."""
    run, examiner, index = replay.run, replay.claim.author, replay.claim.index
    fact = (
        f"{examiner} {'replayed' if replay.flags else 'says that it replayed'} {describe_work(claims, run)} of "
        f"{run.author} and got a different result (log index {index})"
    )
    fact = _qualify(fact, replay, is_former=is_former)
    if not replay.flags:
        return Objection(Code.RELATED_RESULT, fact, "", run, (index,))
    return Objection(
        Code.REPLAY_DIVERGED,
        fact,
        f"ask {run.author} and {examiner} to explain the difference",
        run,
        (index,),
        flags=True,
    )


def _describe_link(claims: Claims, about: Claim[Predicate], link: WeighedFinding, *, is_former: bool) -> Objection:
    """A test links the model or one of its sources to an earlier work or to a watermark."""
    index, earlier = link.claim.index, link.earlier
    other = quote_title(earlier.name, earlier.version) if link.key is None else f"a watermark of {link.owner}"
    fact = (
        f"a test by {link.claim.author} links {describe_work(claims, about)} to {other} (log index {index}), "
        f"which is {'a lead, not proof' if link.grade == 'lead' else 'graded as evidence'}"
    )
    code = Code.LEAD if link.grade == "lead" else Code.EVIDENCE if link.flags else Code.RELATED_RESULT
    step = "read the finding in the model's assessment, and ask the publisher" if code is Code.EVIDENCE else ""
    return Objection(code, _qualify(fact, link, is_former=is_former), step, about, (index,), flags=link.flags)
