"""Graded findings as readers meet them: what a test came to, what that is worth, and what it does not show (Z1, Z3).

The outcome is told in our sentences, from the members of the statement alone. The examiner's own words stand beside it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from typing import NamedTuple

from glasslog.claims.claim import Claim, digest_of
from glasslog.claims.ledger import Claims
from glasslog.claims.lineage import Lineage, Node, PartKind
from glasslog.detection.checking import work_out
from glasslog.detection.grading import Grade
from glasslog.detection.telling import cut, name_alone, tell_finding, tell_worth
from glasslog.predicates.coins import Coins, CoinsPlan
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examining import GradedFinding
from glasslog.predicates.model import Model
from glasslog.predicates.values import STATEMENT, Resource
from glasslog.sentences import say

_WORDS_MAX = 1_000  # characters of an examiner's words; the log has all
_ENTERED_MAX = 4  # other names for one side of a finding
_SUSPECTS = (PartKind.MODEL, PartKind.DATASET)


@dataclass(frozen=True, slots=True)
class Examination:
    """A graded finding with the two that it is about. ``grade`` is what its own numbers bear (specs/findings.md, Z5).

    It is *nothing* where the author withdrew the finding.

    ``brief`` is the outcome in a sentence or two; ``facts`` say how often chance does the same, which rules were
    broken or not looked at, and where the statement claims too much; ``says`` and ``does_not_show`` are the examiner's,
    and so are the names ``suspect_called`` and ``reference_called``.
    """

    index: int
    time: int
    author: str
    examiner: str
    test: str
    outcome: str
    grade: Grade
    stated_grade: Grade
    suspect: Node
    reference: Node
    brief: str
    facts: tuple[str, ...]
    says: str
    does_not_show: str
    is_tested_later: bool
    suspect_called: str
    reference_called: str

    @property
    def links(self) -> bool:
        """Whether it is a reason to think that the two are related."""
        return self.outcome == "linked" and self.grade != "nothing"

    def to_value(self) -> dict[str, object]:
        """Return the JSON object of a report."""
        return {
            "index": self.index, "author": self.author, "examiner": self.examiner, "test": self.test,
            "outcome": self.outcome, "grade": self.grade, "stated_grade": self.stated_grade,
            "suspect": _to_value(self.suspect, self.suspect_called),
            "reference": _to_value(self.reference, self.reference_called), "sentence": self.brief,
            "facts": list(self.facts), "says": self.says, "does_not_show": self.does_not_show,
        }  # fmt: skip


def list_examinations(claims: Claims, lineage: Lineage | None) -> list[Examination]:
    """Return the graded findings about a model and what went into it, and those that looked for it in others.

    Without a lineage, return all. One examiner's on one suspect follow one another, in the order of the log
    (specs/findings.md, Z4).
    """
    claims = claims.logged  # a withdrawn finding is listed as withdrawn
    found: Iterable[Claim[GradedFinding]] = claims.every(GradedFinding)
    if lineage is not None:
        parts = [node for node in lineage.nodes.values() if node.kind in _SUSPECTS]
        about = [claims.of(GradedFinding, node.kind.algorithm, node.digest) for node in parts]
        found = chain(*about, _list_looking_for(claims, lineage.root))
    findings = {one.index: one for one in found}
    tests = _find_tests(findings.values())
    told = [examine(claims, claim, tests.get(index)) for index, claim in findings.items()]
    return [one for group in group_examinations(told) for one in group]


def group_examinations(examinations: Iterable[Examination]) -> list[list[Examination]]:
    """Return what one examiner found of one suspect together, in the order of the log."""
    groups: dict[tuple[bytes, str, str, str], list[Examination]] = {}
    for one in examinations:
        groups.setdefault((one.suspect.digest, one.suspect.name, one.author, one.examiner), []).append(one)
    return [sorted(group, key=lambda one: one.index) for group in groups.values()]


def list_links(lineage: Lineage, examinations: Iterable[Examination]) -> list[Examination]:
    """Return those that link a part of a lineage with something; no statement of its authors has to say so (Z8)."""
    return [one for one in examinations if one.links and one.suspect.digest in lineage.nodes]


def tell_link(one: Examination) -> str:
    """Return that a test links two, in words that say neither which came from which nor that it was declared."""
    values = {"suspect": one.suspect_called, "reference": one.reference_called, "author": one.author}
    return say("finding.link", grade=say(f"finding.grade.{one.grade}"), test=say(f"finding.test.{one.test}"), **values)


def examine(claims: Claims, claim: Claim[GradedFinding], test: int | None = None) -> Examination:
    """Return a finding as readers meet it, with what the log knows of both sides.

    ``test`` is the log index of the finding that tests what this one measured.
    """
    said, borne = claim.said, work_out(claim.said)
    suspect = _find_side(claims, claim, replace(said.suspect, name=said.suspect.name or claim.subjects[0].name))
    reference = _find_side(claims, claim, said.reference)
    if test is None:
        brief = tell_finding(said, claim.author, borne, suspect.called, reference.called)
    else:
        values = {"test": say(f"finding.test.{said.test}"), "suspect": suspect.called}
        brief = say("finding.measured", author=claim.author, index=test, **values)
    brief = " ".join([brief, *_tell_interest(claims, claim, suspect, reference)])
    withdrawn = next(iter(claims.withdrawing(claim)), None)
    if withdrawn is not None:
        values = {"since": withdrawn.said.since, "reason": withdrawn.said.reason}
        brief = say("finding.withdrawn", author=claim.author, told=brief, **values)
    return Examination(
        claim.index, claim.time, claim.author, said.examiner.name, said.test, said.outcome,
        borne.grade if withdrawn is None else "nothing", said.grade, suspect.node, reference.node, brief,
        (*tell_worth(said, borne), *_tell_entered(suspect), *_tell_entered(reference)), cut(said.says, _WORDS_MAX),
        cut(said.does_not_show, _WORDS_MAX), test is not None, suspect.called, reference.called,
    )  # fmt: skip


class _Side(NamedTuple):
    """One side of a finding: the examiner's name for it, and each author's first attestation of it."""

    node: Node
    called: str
    entered: Sequence[Claim[Model] | Claim[Dataset]] = ()


def _find_side(claims: Claims, finding: Claim[GradedFinding], what: Resource) -> _Side:
    """Return the model or dataset that is meant; for a watermark key, the model whose outputs carry it.

    Its node is the attestation that the examiner cites or made, else that of the only author who entered it.
    What is neither a model nor a dataset has no digest.
    """
    named = claims.by_id(digest_of(what, STATEMENT))
    if named is not None and isinstance(named.said, Coins):
        named = claims.stated(CoinsPlan, digest_of(named.said.plan, STATEMENT))
    digests = [(kind, digest_of(what, kind.algorithm)) for kind in _SUSPECTS]
    digests += [(kind, named.digest(kind.algorithm)) for kind in _SUSPECTS if named is not None]
    for kind, digest in digests:
        if digest is None:
            continue
        firsts: dict[str, Claim[Model] | Claim[Dataset]] = {}
        models, datasets = claims.of(Model, kind.algorithm, digest), claims.of(Dataset, kind.algorithm, digest)
        entries: list[Claim[Model] | Claim[Dataset]] = [*models, *datasets]
        for entry in entries:
            firsts.setdefault(entry.author, entry)
        entered, cited = list(firsts.values()), firsts.get((named or finding).author)
        own = what.name if digest_of(what, kind.algorithm) else None  # else it is the name of a key or a plan
        name = own or (cited and cited.said.name) or (named and named.subjects[0].name) or what.name or ""
        shown = cited or (entered[0] if len(entered) == 1 else None)
        node = Node(kind, digest, name) if shown is None else Node.of(kind, digest, shown)
        return _Side(node, cut(name) or f"{digest.hex()[:16]}…", entered)
    return _Side(Node(PartKind.MODEL, b"", name_alone(what)), name_alone(what))


# --- gathering ----------------------------------------------------------------------------------------


def _list_looking_for(claims: Claims, root: bytes) -> Iterator[Claim[GradedFinding]]:
    """Yield the findings of tests that looked for a model in others: for its weights, or for coins in its answers."""
    algorithm = PartKind.MODEL.algorithm
    for one in claims.mentioning(GradedFinding, algorithm, root):
        if digest_of(one.said.reference, algorithm) == root:
            yield one
    for plan in claims.of(CoinsPlan, algorithm, root):
        for coins in claims.mentioning(Coins, STATEMENT, plan.id):
            yield from claims.mentioning(GradedFinding, STATEMENT, coins.id)


def _find_tests(findings: Iterable[Claim[GradedFinding]]) -> dict[int, int]:
    """Return, by log index, which finding tests what another measured: the next on the same file by the same author."""
    tests, following = dict[int, int](), dict[tuple[str, frozenset[tuple[str, bytes | str]]], int]()
    for one in sorted(findings, key=lambda one: one.index, reverse=True):
        if one.said.measurement is None:
            continue
        measured = one.author, frozenset(one.said.measurement.digest.items())
        if one.said.outcome != "pending":
            following[measured] = one.index
        elif measured in following:
            tests[one.index] = following[measured]
    return tests


# --- telling ------------------------------------------------------------------------------------------


def _tell_interest(claims: Claims, claim: Claim[GradedFinding], suspect: _Side, reference: _Side) -> Iterator[str]:
    """Yield which side the examiner entered itself, if any."""
    named = claims.by_id(digest_of(claim.said.reference, STATEMENT))
    if any(entry is not None and entry.author == claim.author for entry in (named, *reference.entered)):
        yield say("finding.interest.reference", author=claim.author)
    if any(entry.author == claim.author for entry in suspect.entered):
        yield say("finding.interest.suspect", author=claim.author)


def _tell_entered(side: _Side) -> Iterator[str]:
    """Yield who entered one side under another name than the examiner's."""
    for entry in side.entered[:_ENTERED_MAX]:
        if cut(entry.said.name) != side.called:
            yield say("finding.entered", called=side.called, author=entry.author, name=cut(entry.said.name))


def _to_value(node: Node, called: str) -> dict[str, object]:
    return {"kind": node.kind.value, "digest": node.digest.hex() or None, "name": node.name or None, "called": called}
