"""What a comparison with imprints came to, in words and as graded findings: leads at best (F9, F10)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from glasslog.detection.grading import grade
from glasslog.predicates.base import Subject
from glasslog.predicates.examination import GradedFinding, Method, NullCalibration, TestedRule
from glasslog.predicates.values import TENSORS, Organisation, Resource
from glasslog.sentences import say
from glasslog.statement import Statement
from glasslog_host.version import NAME, read_version
from glasslog_lab.imprints.chance import MATCH
from glasslog_lab.imprints.judging import Outcome, Traced
from glasslog_lab.imprints.statements import METHOD
from glasslog_lab.imprints.taking import LEFT_MIN

_PAIRS, _RATE = "300", "0.01"  # of strangers, and what share of them may be linked (specs/imprints.md, F10)


@dataclass(frozen=True, slots=True)
class Searched:
    """The log whose imprints a suspect was compared with.

    ``is_confirmed``: it was read whole, and a policy says whose it is. ``strange`` counts imprints that cannot be
    compared, and ``sealed`` the entries of which nobody here knows what they are. ``is_whole``: no part was missing.
    """

    origin: str
    size: int
    root: bytes
    is_confirmed: bool
    authors: Mapping[int, str]  # of its imprints, by log index
    strange: int = 0
    sealed: int = 0
    is_whole: bool = True


@dataclass(frozen=True, slots=True)
class Suspect:
    """Whose weights are examined, and by whom."""

    name: str
    root: bytes
    examiner: str

    @property
    def resource(self) -> Resource:
        """The suspect as a statement names it."""
        return Resource(name=self.name, digest={TENSORS: self.root})


def tell_outcome(traced: Traced) -> str:
    """Return the outcome in a sentence: never which came from which."""
    imprint = traced.imprint
    values: dict[str, object] = {"name": imprint.name, "index": imprint.index, "left": traced.left}
    match traced.outcome:
        case "linked":
            origin = say("imprint.origin.or-start" if traced.start == "unknown" else "imprint.origin")
            return say("imprint.linked", hits=traced.hits, origin=origin, **values)
        case "not-linked":
            return say("imprint.not-linked", hits=traced.hits, **values)
        case "inconclusive":
            return say("imprint.inconclusive", compared=traced.compared, **values)


def tell_reasons(traced: Traced, log: Searched, suspect: Suspect) -> Iterator[str]:
    """Yield what was struck and why, and which models of others match as well."""
    if traced.imprint.root == suspect.root:
        yield say("imprint.same")
    for strike, count in Counter(traced.struck).items():
        values: dict[str, object] = {"count": count}
        if strike.reason in ("formula", "public", "older", "unseen"):
            values["by"] = strike.by
        if strike.reason == "public":
            values["root"] = strike.root.hex()[:16]
        if strike.reason in ("older", "unseen"):
            values |= {"index": strike.index, "author": log.authors[strike.index or 0]}
        yield say(f"imprint.struck.{strike.reason}", **values)
    for one in traced.named:
        if one.root != suspect.root:
            kind = "own" if one.author == traced.imprint.author else "younger"
            yield say(f"imprint.{kind}", name=one.name, index=one.index, author=one.author)


def tell_none(traced: Sequence[Traced], log: Searched) -> str:
    """Return in words that no imprint matches, and how many could be compared."""
    compared = sum(one.compared > 0 for one in traced)
    said = [say("imprint.none", count=len(traced), log=log.origin, size=log.size, compared=compared)]
    said += [] if log.is_whole else [say("imprint.partial")]
    said += [say("imprint.strange", count=log.strange)] if log.strange else []
    said += [say("imprint.sealed", count=log.sealed)] if log.sealed else []
    return " ".join(said)


def tell_limits(traced: Sequence[Traced]) -> Iterator[str]:
    """Yield what all of it is worth, and what it does not show."""
    if any(one.outcome == "linked" for one in traced):
        yield say("imprint.lead")
    yield say("imprint.limits", limits=say("imprint.does-not-show"))


def state_findings(traced: Sequence[Traced], log: Searched, suspect: Suspect) -> list[Statement]:
    """Return a finding for each imprint that matched anywhere; where none did, one for all of them."""
    matching = [one for one in traced if one.matching]
    if matching:
        return [_state_one(one, log, suspect) for one in matching]
    whole = Resource(name=f"the imprints in {log.origin}", digest={"sha256": log.root})
    outcome: Outcome = "not-linked" if any(one.compared for one in traced) else "inconclusive"
    return [_state(suspect, whole, outcome, tell_none(traced, log), [_rule_log("F5", log)], None)]


def _state_one(traced: Traced, log: Searched, suspect: Suspect) -> Statement:
    imprint = traced.imprint
    rules = [TestedRule(rule="F6", state="held"), _rule_log("F7", log), _rule_start(traced)]
    rules.append(TestedRule(rule="F10", state="unknown", note=say("imprint.rule.calibration")))
    reference = Resource(name=imprint.name, digest={TENSORS: imprint.root})
    says = ". ".join([tell_outcome(traced).rstrip("."), *tell_reasons(traced, log, suspect)]) + "."
    public = {one.root: Resource(name=one.by, digest={TENSORS: one.root}) for one in traced.struck if one.root}
    z = traced.z if traced.left >= LEFT_MIN else None
    return _state(suspect, reference, traced.outcome, says, rules, z, tuple(public.values()))


def _rule_log(rule: str, log: Searched) -> TestedRule:
    if log.is_confirmed and not log.strange:
        return TestedRule(rule=rule, state="held")
    return TestedRule(rule=rule, state="unknown", note=say("imprint.rule.log"))


def _rule_start(traced: Traced) -> TestedRule:
    if traced.start == "unknown":
        return TestedRule(rule="F8", state="unknown", note=say("imprint.rule.start"))
    return TestedRule(rule="F8", state="held", note=say("imprint.rule.rebuilt") if traced.start == "rebuilt" else None)


def _state(
    suspect: Suspect,
    reference: Resource,
    outcome: Outcome,
    says: str,
    rules: list[TestedRule],
    z: float | None,
    evidence: tuple[Resource, ...] = (),
) -> Statement:
    finding = GradedFinding(
        test="imprint",
        suspect=suspect.resource,
        reference=reference,
        access="weights",
        method=Method(name=METHOD, program=Resource(name=f"{NAME} {read_version()}")),
        outcome=outcome,
        grade=grade(outcome, None, rules, at_best="lead"),
        statistic=None if z is None else f"{z:.1f}",
        threshold=f"{MATCH:.0f}",
        null_calibration=NullCalibration(pairs=_PAIRS, described=say("imprint.calibration"), false_positive_rate=_RATE),
        rules=tuple(rules),
        examiner=Organisation(name=suspect.examiner),
        says=says[:2000],
        does_not_show=say("imprint.does-not-show"),
        evidence=evidence,
    )
    return finding.statement(Subject(suspect.name, {TENSORS: suspect.root}))
