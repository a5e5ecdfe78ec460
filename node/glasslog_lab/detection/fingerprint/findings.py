"""Report fingerprint matches as text and as finding attestations, graded as leads at most, never proof (F9, F10)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.detection.grading import grade
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import FINGERPRINT_TEST, GradedFinding, Method, NullCalibration, TestedRule
from glasslog.predicates.field_types import TENSORS, Organisation, Resource
from glasslog.text.sentences import say
from glasslog_host.version import NAME, read_version
from glasslog_lab.detection.fingerprint.attestations import METHOD, LoggedFingerprint
from glasslog_lab.detection.fingerprint.declared_lineage import DeclaredLineage
from glasslog_lab.detection.fingerprint.extraction import LEFT_MIN
from glasslog_lab.detection.fingerprint.model_matching import ModelMatch, Outcome
from glasslog_lab.detection.fingerprint.significance import MATCH

_PAIRS, _RATE = "300", "0.01"  # unrelated pairs measured, and the false-positive bound (F10)
_NAMED_MAX = 10
_NAME_MAX = 255  # characters of a resource's name; a pin's source can be longer
_UNRELIABLE = {
    None: "",
    "late": "the fingerprint is self-reported and was logged after the suspect or its base, so it could be of those",
    "third-party": "the fingerprint is by neither that model's author nor an examiner, so it could be of other weights",
}


@dataclass(frozen=True, slots=True)
class SearchedLog:
    """The log whose fingerprints were searched.

    ``is_confirmed`` means that it was read completely and verified against a trust policy, and ``is_whole`` that no
    part was missing. ``strange`` counts unsupported fingerprints, ``sealed`` entries with hidden content, and
    ``screened`` fingerprints that were not searched in full.
    """

    origin: str
    size: int
    root: bytes
    is_confirmed: bool
    authors: Mapping[int, str]  # the author of each fingerprint, by log index
    strange: int = 0
    sealed: int | None = 0  # None if they were not counted
    is_whole: bool = True
    screened: int = 0


@dataclass(frozen=True, slots=True)
class Suspect:
    """The name and content root of the examined model, the examiner's name, and the number of unreadable tensors."""

    name: str
    root: bytes
    examiner: str
    unreadable: int = 0

    @property
    def resource(self) -> Resource:
        """The suspect model as an attestation's resource descriptor."""
        return Resource(name=self.name, digest={TENSORS: self.root})


@dataclass(frozen=True, slots=True)
class MissingBase:
    """A declared ``base`` that the Hub does not have, so that it cannot be compared with the ``earlier`` model."""

    base: LoggedWork
    earlier: LoggedWork
    sentence: str

    def make_finding(self, examiner: str) -> Statement:
        """Return the finding that this comparison could not run."""
        reference = Resource(name=self.earlier.name, digest={TENSORS: self.earlier.digest})
        suspect = Suspect(self.base.name, self.base.digest, examiner)
        return _make_finding(suspect, reference, "unable", self.sentence, [], None)


def describe_outcome(traced: ModelMatch) -> str:
    """Describe the outcome in one sentence, without claiming which model derives from which."""
    fingerprint = traced.fingerprint
    name = fingerprint.name
    if fingerprint.is_pinned:
        name = say("fingerprint.pin.name", name=name, author=fingerprint.author)
    values: dict[str, object] = {"name": name, "index": fingerprint.index, "left": traced.left}
    match traced.outcome:
        case "linked":
            origin = say("fingerprint.origin.or-start" if traced.start == "unknown" else "fingerprint.origin")
            return say("fingerprint.linked", hits=traced.hits, origin=origin, **values)
        case "not-linked":
            return say("fingerprint.not-linked", hits=traced.hits, **values)
        case "inconclusive":
            return say("fingerprint.inconclusive", compared=traced.compared, **values)


def describe_exclusions(traced: ModelMatch, log: SearchedLog, suspect: Suspect) -> Iterator[str]:
    """Yield why matrices were excluded, and which other logged models also match."""
    if traced.fingerprint.root == suspect.root:
        yield say("fingerprint.same")
    yield from describe_reasons(traced, log)
    yield from describe_named(traced, [model for model in traced.named if model.root != suspect.root], _NAMED_MAX)


def describe_reasons(traced: ModelMatch, log: SearchedLog) -> Iterator[str]:
    """Yield whether exclusions may have been missed, and each reason for exclusions with the number of matrices."""
    if traced.fingerprint.is_pinned and traced.outcome == "linked":
        yield say("fingerprint.pin.undated")
    if traced.unsearched:
        yield say("fingerprint.unsearched", count=traced.unsearched)
    for exclusion, count in Counter(traced.excluded).items():
        values: dict[str, object] = {"count": count}
        if exclusion.reason in ("formula", "public", "older", "unseen", "base", "unmeasured-base"):
            values["by"] = exclusion.by
        if exclusion.reason == "public":
            values["root"] = exclusion.root.hex()[:16]
        if exclusion.reason in ("older", "unseen", "base"):
            values |= {"index": exclusion.index, "author": log.authors[exclusion.index or 0]}
        if exclusion.reason in ("base", "unmeasured-base"):
            yield say("fingerprint.base.measured" if exclusion.root else "fingerprint.base.unmeasured", **values)
        elif exclusion.reason == "unreliable":
            yield f"{count} excluded: {_UNRELIABLE[traced.unreliable]}"
        else:
            yield say(f"fingerprint.struck.{exclusion.reason}", **values)


def count_undecided(traced: ModelMatch) -> int:
    """Count the matrices that were excluded only because the search for earlier models reached its limit."""
    return sum(exclusion.reason == "screened" for exclusion in traced.excluded)


def describe_named(traced: ModelMatch, models: Sequence[LoggedFingerprint], most: int) -> Iterator[str]:
    """Yield the first of these models, which match the fingerprint but exclude nothing, and count the rest."""
    for model in models[:most]:
        kind = "own" if model.author == traced.fingerprint.author else "younger"
        yield say(f"fingerprint.{kind}", name=model.name, index=model.index, author=model.author)
    if len(models) > most:
        yield say("fingerprint.named.more", count=len(models) - most)


def describe_match(traced: ModelMatch, log: SearchedLog, suspect: Suspect) -> Iterator[str]:
    """Yield a finding's sentences, then untrusted publishers' older matching models, which change no finding (PB13)."""
    yield describe_outcome(traced)
    yield from describe_exclusions(traced, log, suspect)
    yield from describe_doubts(traced.doubts)


def describe_doubts(models: Sequence[LoggedFingerprint]) -> Iterator[str]:
    """Yield untrusted publishers' earlier models, with the option that would let them exclude matrices."""
    for model in models:
        publisher = (model.untrusted or b"").hex()
        yield say("fingerprint.publisher.older", name=model.name, index=model.index, author=model.author, id=publisher)


def describe_no_match(traced: Sequence[ModelMatch], log: SearchedLog) -> str:
    """Report that no fingerprint matches, and how many could be compared."""
    compared = sum(result.compared > 0 for result in traced)
    none = say("fingerprint.none", count=len(traced), log=log.origin, size=log.size, compared=compared)
    return " ".join([none, *list_unsearched(log)])


def list_unsearched(log: SearchedLog) -> list[str]:
    """Return a sentence for each part of the log whose fingerprints could not be compared."""
    sentences = [] if log.is_whole else [say("fingerprint.partial")]
    sentences += [say("fingerprint.strange", count=log.strange)] if log.strange else []
    sentences += [say("fingerprint.sealed", count=log.sealed)] if log.sealed else []
    sentences += ["Sealed entries were not searched."] if log.sealed is None else []
    return sentences


def make_findings(
    traced: Sequence[ModelMatch], log: SearchedLog, suspect: Suspect, lineage: DeclaredLineage | None = None
) -> list[Statement]:
    """Build a finding for each model that the test concerns, or one for the whole log if there is none (F10)."""
    is_contested = lineage is not None and lineage.is_contested
    others = [result for result in traced if is_contested or result.fingerprint.root != suspect.root]
    concerned = _select_concerned(others, lineage)
    findings = [] if concerned else [_make_log_finding(others, log, suspect, omits_own=len(others) < len(traced))]

    # An author who is no examiner gets an answer about its own fingerprint, which changes no other finding.
    accusers = set[tuple[str, bytes | None]]() if lineage is None else lineage.accusers
    answered = {each.fingerprint.root for each in concerned}
    asked = (each for each in others if (each.fingerprint.author, each.fingerprint.root) in accusers)
    concerned += [each for each in asked if each.fingerprint.root not in answered]

    # Anybody can log a further fingerprint under a root, and its result would replace the lead (DS3).
    linked = {each.fingerprint.root for each in concerned if each.outcome == "linked"}
    kept = (each for each in concerned if each.outcome == "linked" or each.fingerprint.root not in linked)
    return [*(_make_match_finding(each, log, suspect, lineage) for each in kept), *findings]


def _make_log_finding(
    others: Sequence[ModelMatch], log: SearchedLog, suspect: Suspect, *, omits_own: bool
) -> Statement:
    notes = [say("fingerprint.own-left-out")] if omits_own else []
    whole = Resource(name=f"the {'other ' if notes else ''}fingerprints in {log.origin}", digest={"sha256": log.root})
    explained = sum(result.resembles for result in others)
    is_decided = any(result.compared for result in others) and not suspect.unreadable and not explained
    notes += [say("fingerprint.explained", count=explained)] if explained else []
    gaps = [say("fingerprint.screened", count=log.screened)] if log.screened else []
    gaps += [say("fingerprint.unreadable", count=suspect.unreadable)] if suspect.unreadable else []
    says, rules = " ".join([*notes, describe_no_match(others, log), *gaps]), [_rule_log("F5", log, " ".join(gaps))]
    return _make_finding(suspect, whole, "not-linked" if is_decided else "inconclusive", says, rules, None)


def _select_concerned(traced: Sequence[ModelMatch], lineage: DeclaredLineage | None) -> list[ModelMatch]:
    """Return the links, also those that are left undecided, and the models in dispute, but no bystander.

    Without any, a resemblance that exclusions explain is returned if it is with exactly one older model.
    """
    disputed = set[bytes | None]() if lineage is None else lineage.disputed
    concerned = [
        each
        for each in traced
        if each.outcome == "linked"
        or count_undecided(each)
        or each.unreliable == "late"
        or each.fingerprint.root in disputed
    ]
    explained = [each for each in traced if each.resembles and (lineage is None or lineage.is_older(each.fingerprint))]
    return concerned or (explained if len(explained) == 1 else [])


def _make_match_finding(
    traced: ModelMatch, log: SearchedLog, suspect: Suspect, lineage: DeclaredLineage | None
) -> Statement:
    fingerprint = traced.fingerprint
    gap = say("fingerprint.unsearched", count=traced.unsearched) if traced.unsearched else ""
    gap = gap or (say("fingerprint.struck.screened", count=count) if (count := count_undecided(traced)) else "")
    gap = gap or (say("fingerprint.rule.base") if traced.unmeasured_bases else "")
    gap = say("fingerprint.rule.pin") if fingerprint.is_pinned else gap
    outcome, sentence = traced.outcome, describe_outcome(traced)
    if outcome == "not-linked" and traced.is_screened:  # it must not replace the lead of an exhaustive search
        outcome, sentence = "inconclusive", say("fingerprint.screened", count=1)
        gap = sentence
    if lineage is not None and (unreliable := lineage.find_unreliable(fingerprint)):  # nor must this replace a lead
        outcome, gap = "inconclusive", _UNRELIABLE[unreliable]
        sentence = sentence if traced.unreliable else f"The comparison with {fingerprint.name} is inconclusive: {gap}"
    rules = [TestedRule(rule="F6", state="held"), _rule_log("F7", log, gap), _rule_start(traced)]
    rules.append(TestedRule(rule="F10", state="unknown", note=say("fingerprint.rule.calibration")))
    reference = Resource(name=fingerprint.name[:_NAME_MAX], digest={TENSORS: fingerprint.root})
    unread = [say("fingerprint.unreadable", count=suspect.unreadable)] if suspect.unreadable else []
    sentences = [sentence, *unread, *describe_exclusions(traced, log, suspect)]
    says = " ".join(f"{sentence.removesuffix('.')}." for sentence in sentences)
    evidence = tuple(Resource(name=name[:_NAME_MAX], digest={TENSORS: root}) for root, name in traced.evidence.items())
    z = traced.z if traced.left >= LEFT_MIN else None
    return _make_finding(suspect, reference, outcome, says, rules, z, evidence)


def _rule_log(rule: str, log: SearchedLog, gap: str) -> TestedRule:
    """Return the state of a rule that needs the whole log to be searched. ``gap`` says what the search left out."""
    note = gap if log.is_confirmed and not log.strange else say("fingerprint.rule.log")
    return TestedRule(rule=rule, state="unknown" if note else "held", note=note or None)


def _rule_start(traced: ModelMatch) -> TestedRule:
    if traced.start == "unknown":
        return TestedRule(rule="F8", state="unknown", note=say("fingerprint.rule.start"))
    return TestedRule(
        rule="F8", state="held", note=say("fingerprint.rule.rebuilt") if traced.start == "rebuilt" else None
    )


def _make_finding(
    suspect: Suspect,
    reference: Resource,
    outcome: Outcome | Literal["unable"],
    says: str,
    rules: list[TestedRule],
    z: float | None,
    evidence: tuple[Resource, ...] = (),
) -> Statement:
    finding = GradedFinding(
        test=FINGERPRINT_TEST,
        suspect=suspect.resource,
        reference=reference,
        access="weights",
        method=Method(name=METHOD, program=Resource(name=f"{NAME} {read_version()}")),
        outcome=outcome,
        grade=grade(outcome, None, rules, at_best="lead"),
        statistic=None if z is None else f"{z:.1f}",
        threshold=f"{MATCH:.0f}",
        null_calibration=NullCalibration(
            pairs=_PAIRS, described=say("fingerprint.calibration"), false_positive_rate=_RATE
        ),
        rules=tuple(rules),
        examiner=Organisation(name=suspect.examiner),
        says=says[:2000],
        does_not_show=say("fingerprint.does-not-show"),
        evidence=evidence,
    )
    return finding.statement(Subject(suspect.name, {TENSORS: suspect.root}))
