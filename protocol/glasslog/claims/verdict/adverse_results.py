"""Turn weighed replays and findings into a verdict's objections (verdict.md, VD4).

``glasslog.claims.disputes`` gives each result a *weight*, which says whether it counts or why it does not. A result
that counts can warn or refuse. Any other is a note that gives that reason, so that no adverse result is hidden.
"""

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

_WHY_NOT_COUNTED = {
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
    """Report the diverged replays, and the links that point at the work or a source. Only those that count object.

    ``digests`` include the roots that the reader measured, because a copier can release its files without their root.
    """
    base_roots: set[bytes | None] = set()
    for base in card_bases:
        base_roots.update(LoggedPin(pin).root for pin in base.pins)

    known_digests = [digest for digest in digests if digest]
    for digest in dict.fromkeys(known_digests):  # each one once, in order
        tested = name_entry(claims, digest, work)
        results = _weigh_once(claims, tested, frozenset(base_roots))
        yield from _list_objections(claims, work, digest, results)


@cached
def _weigh_once(claims: Claims, work: LoggedWork, bases: frozenset[bytes | None]) -> WeighedResults:
    """Return ``weigh_results`` from a cache, because all releases of the same weights have the same results."""
    return weigh_results(claims, work, bases)


def _list_objections(
    claims: Claims, work: Claim[Predicate], digest: bytes, results: WeighedResults
) -> Iterator[Objection]:
    for replay in results.replays:
        if replay.outcome == "diverged":
            is_former = replay.claim.index in results.former
            yield _describe_replay(claims, replay, is_former=is_former)

    for finding in results.findings:
        if not finding.is_adverse or finding.weight is Weight.ITSELF:
            continue
        # The finding is about the work, unless it tested a source that has an attestation of its own.
        about = work
        if finding.work.digest != digest and finding.work.entry is not None:
            about = finding.work.entry
        is_former = finding.claim.index in results.former
        yield _describe_finding(claims, about, finding, is_former=is_former)


def _add_caveats(fact: str, result: WeighedFinding | WeighedReplay, *, is_former: bool) -> str:
    """Add to a fact that the result is about the version's earlier weights (``is_former``), or does not count."""
    if is_former:
        fact += "; that concerns the earlier weights of this name and version"
    if result.weight is not Weight.COUNTS:
        reason = _WHY_NOT_COUNTED[result.weight].format(author=result.claim.author)
        fact += f"; {reason}"
    return fact


def _describe_replay(claims: Claims, replay: WeighedReplay, *, is_former: bool) -> Objection:
    """A replay of a run in the lineage gave another result."""
    run = replay.run
    examiner = replay.claim.author
    index = replay.claim.index

    if replay.flags:
        action = f"{examiner} replayed"
    else:
        action = f"{examiner} says that it replayed"
    fact = f"{action} {describe_work(claims, run)} of {run.author} and got a different result (log index {index})"
    fact = _add_caveats(fact, replay, is_former=is_former)

    if not replay.flags:
        return Objection(Code.RELATED_RESULT, fact, about=run, indices=(index,))
    step = f"ask {run.author} and {examiner} to explain the difference"
    return Objection(Code.REPLAY_DIVERGED, fact, step, about=run, indices=(index,), flags=True)


def _describe_finding(
    claims: Claims, about: Claim[Predicate], finding: WeighedFinding, *, is_former: bool
) -> Objection:
    """A test links the model or one of its sources to an earlier work or to a watermark."""
    index = finding.claim.index
    if finding.key is None:
        other = quote_title(finding.earlier.name, finding.earlier.version)
    else:
        other = f"a watermark of {finding.owner}"

    fact = f"a test by {finding.claim.author} links {describe_work(claims, about)} to {other} (log index {index})"
    if finding.grade == "lead":
        fact += ", which is a lead, not proof"
    else:
        fact += ", which is graded as evidence"
    fact = _add_caveats(fact, finding, is_former=is_former)

    if finding.grade == "lead":
        return Objection(Code.LEAD, fact, about=about, indices=(index,), flags=finding.flags)
    if not finding.flags:
        return Objection(Code.RELATED_RESULT, fact, about=about, indices=(index,))
    step = "read the finding in the model's assessment, and ask the publisher"
    return Objection(Code.EVIDENCE, fact, step, about=about, indices=(index,), flags=True)
