"""Describe logged test results (graded findings): their outcome, strength as evidence, and limits (Z1, Z3).

The description is generated from the attestation's fields alone. The examiner's own text is shown separately.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from typing import NamedTuple

from glasslog.claims.disputes.finding_weighing import find_key, marks_records
from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.examiner_checks import list_watermark_tests
from glasslog.claims.index.logged_releases import find_version
from glasslog.claims.index.root_commitments import only_dates
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import is_searchable
from glasslog.claims.lineage.declared_bases import find_work
from glasslog.claims.lineage.lineage import Lineage, Node
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.detection.finding_text import (
    LinkSummary,
    NamedSide,
    describe_finding,
    describe_grade,
    list_caveats,
    name_resource,
    name_test,
    summarize_link,
)
from glasslog.detection.grading import Grade, grade_logged
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.watermark import WatermarkCommitment, WatermarkPlan
from glasslog.predicates.weight_watermark import WeightWatermarkPlan
from glasslog.text.quoting import add_version, truncate
from glasslog.text.sentences import say

_WORDS_MAX = 1_000  # characters shown of the examiner's text
_ENTERED_MAX = 4  # other names for one side of a finding
_SUSPECTS = (PartKind.MODEL, PartKind.DATASET)


@dataclass(frozen=True, slots=True)
class Examination:
    """A graded finding with its suspect and reference, prepared for display.

    ``grade`` is recomputed from the finding's numbers and epoch (Z5, Z11), and is *nothing* if it was withdrawn.
    ``brief`` summarises the outcome. ``facts`` give the p-value bound, broken or unchecked rules, and overstatements.
    ``says``, ``does_not_show``, ``suspect_called`` and ``reference_called`` are the examiner's own text.
    ``headline``, ``figure`` and ``caveats`` are a link's short form (Z10); without a link, ``headline`` is ``brief``.
    ``suspect_name`` and ``reference_name`` are the logged names. Once a link is weighed, ``flagged`` is the digest of
    the work that it flags, and ``remarks`` say why that is not its suspect.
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
    log10_bound: float | None = None
    is_withdrawn: bool = False
    headline: str = ""
    figure: str = ""
    caveats: tuple[str, ...] = ()
    test_name: str = ""
    suspect_name: str = ""
    reference_name: str = ""
    flagged: bytes | None = None
    remarks: tuple[str, ...] = ()

    @property
    def earlier(self) -> Node:
        """The work that a link does not flag."""
        return self.suspect if self.flagged == self.reference.digest else self.reference

    @property
    def later(self) -> Node:
        """The work that a link flags, or else its suspect."""
        return self.reference if self.flagged == self.reference.digest else self.suspect

    @property
    def links(self) -> bool:
        """Whether the test result indicates that the suspect is related to the reference it was tested against."""
        return self.outcome == "linked" and self.grade != "nothing"

    def to_value(self) -> dict[str, object]:
        """Return the test result as JSON for a report."""
        return {
            "index": self.index,
            "author": self.author,
            "examiner": self.examiner,
            "test": self.test,
            "outcome": self.outcome,
            "grade": self.grade,
            "stated_grade": self.stated_grade,
            "suspect": _to_value(self.suspect, self.suspect_called),
            "reference": _to_value(self.reference, self.reference_called),
            "sentence": self.brief,
            "facts": list(self.facts),
            "says": self.says,
            "does_not_show": self.does_not_show,
            "log10_bound": self.log10_bound,
        }


def list_examinations(claims: Claims, lineage: Lineage | None) -> list[Examination]:
    """Return the graded findings about a lineage, and those that tested other models against it; all, if it is None.

    Findings are grouped by examiner and suspect, and in log order within a group (specs/protocol/findings.md, Z4).
    """
    claims = claims.logged  # a withdrawn finding is listed as withdrawn
    found: Iterable[Claim[GradedFinding]] = claims.every(GradedFinding)
    if lineage is not None:
        claims = claims.trusting([lineage.publisher or ""])
        parts = [node for node in lineage.nodes.values() if node.kind in _SUSPECTS]
        about = [claims.of(GradedFinding, node.kind.algorithm, node.digest) for node in parts]
        about.append(claims.of(GradedFinding, "sha256", lineage.root))
        found = chain(*about, _list_looking_for(claims, lineage.root))
    findings = {claim.index: claim for claim in found}
    tests = _find_tests(findings.values())
    examined = [examine(claims, claim, tests.get(index)) for index, claim in findings.items()]
    return [test for group in group_examinations(examined) for test in group]


def group_examinations(examinations: Iterable[Examination]) -> list[list[Examination]]:
    """Group findings by suspect and examiner, each group in log order."""
    groups: dict[tuple[bytes, str, str, str], list[Examination]] = {}
    for test in examinations:
        groups.setdefault((test.suspect.digest, test.suspect.name, test.author, test.examiner), []).append(test)
    return [sorted(group, key=lambda test: test.index) for group in groups.values()]


def list_links(lineage: Lineage, examinations: Iterable[Examination]) -> list[Examination]:
    """Return the test results that relate a model or dataset of the lineage to another, declared or not (Z8)."""
    nodes = lineage.nodes
    return [test for test in examinations if test.links and nodes.keys() & {test.suspect.digest, test.reference.digest}]


def describe_link(test: Examination) -> str:
    """Describe a relation between two artifacts that a test found, without implying a direction or a declaration."""
    suspect, reference = _distinguish(
        NamedSide(test.suspect_name, test.suspect.author), NamedSide(test.reference_name, test.reference.author)
    )
    values = {"suspect": suspect, "reference": reference, "author": test.author}
    link = say("finding.link", grade=say(f"finding.grade.{test.grade}"), test=test.test_name, **values)
    return " ".join([f"{link}.", *test.remarks, *list_caveats(test.test)]).removesuffix(".")


def _distinguish(one: NamedSide, other: NamedSide) -> tuple[str, str]:
    """Return the names of both sides, with their versions or authors if the names alone are equal."""
    if (one.name, one.author) == (other.name, other.author) and one.version != other.version:
        return add_version(one.name, one.version), add_version(other.name, other.version)
    if one.name != other.name or one.author == other.author or not (one.author and other.author):
        return one.name, other.name
    return f"{one.name} ({one.author})", f"{other.name} ({other.author})"


def examine(claims: Claims, claim: Claim[GradedFinding], test: int | None = None) -> Examination:
    """Prepare a finding for display, adding the log's attestations of its suspect and reference.

    ``test`` is the log index of the later finding that tests this finding's measurement.
    """
    claims, finding = claims.citing(claim), claim.predicate
    recomputed = grade_logged(finding, claims.labels, claim.index)
    suspect = _find_side(claims, claim, replace(finding.suspect, name=finding.suspect.name or claim.subjects[0].name))
    reference = _find_side(claims, claim, finding.reference)
    key = find_key(claims, claim)
    if key is not None:
        reference = reference._replace(
            named=reference.named._replace(author=key.author, marks_records=marks_records(key))
        )
    test_name = name_test(finding.test, marks_records=marks_records(key))
    if test is None:
        names = _distinguish(suspect.named, reference.named)
        marked_by = reference.named.author if marks_records(key) else None
        brief = describe_finding(finding, claim.author, recomputed, *names, marked_by)
    else:
        values = {"test": test_name, "suspect": suspect.named.name}
        brief = say("finding.measured", author=claim.author, index=test, **values)
    interests = list(_describe_interest(claims, claim, suspect, reference))
    brief = " ".join([brief, *interests])
    withdrawn = next(iter(claims.withdrawing(claim)), None)
    if withdrawn is not None:
        values = {"since": withdrawn.predicate.since, "reason": withdrawn.predicate.reason}
        brief = say("finding.withdrawn", author=claim.author, told=brief, **values)
    if claim.disowned_at is not None:
        brief = say("model.disowned", author=claim.author, index=claim.disowned_at, told=brief)
    counts = withdrawn is None and claim.disowned_at is None
    short = LinkSummary(brief)
    if counts and recomputed.grade != "nothing":
        short = summarize_link(finding, claim.author, recomputed, suspect.named, reference.named)
        short = short._replace(caveats=(*short.caveats, *interests))
    return Examination(
        claim.index,
        claim.time,
        claim.author,
        finding.examiner.name,
        finding.test,
        finding.outcome,
        recomputed.grade if counts else "nothing",
        finding.grade,
        suspect.node,
        reference.node,
        brief,
        (*describe_grade(finding, recomputed), *_describe_aliases(suspect), *_describe_aliases(reference)),
        truncate(finding.says, _WORDS_MAX),
        truncate(finding.does_not_show, _WORDS_MAX),
        test is not None,
        suspect.called,
        reference.called,
        recomputed.log10_bound,
        not counts,
        *short,
        test_name,
        suspect.named.name,
        reference.named.name,
    )


class _Side(NamedTuple):
    """A finding's suspect or reference: the examiner's name for it, its logged name, and each author's claim on it."""

    node: Node
    called: str
    named: NamedSide
    entered: Sequence[Claim[Model] | Claim[Dataset]] = ()


def _find_side(claims: Claims, finding: Claim[GradedFinding], resource: Resource) -> _Side:
    """Return the model or dataset that a finding names; for a watermark key, the model whose outputs carry it.

    The node is the attestation that the examiner cites or made, else that of the only author who attested it. A suspect
    that is known only by a file, such as an API's outputs, has that file's digest, and any other target an empty one.
    """
    named = claims.by_id(digest_of(resource, STATEMENT))
    if named is not None and isinstance(named.predicate, WatermarkCommitment):
        plan = digest_of(named.predicate.plan, STATEMENT)
        named = claims.stated(WatermarkPlan, plan) or claims.stated(WeightWatermarkPlan, plan)
    digests = [(kind, digest_of(resource, kind.algorithm)) for kind in _SUSPECTS]
    digests += [(kind, named.digest(kind.algorithm)) for kind in _SUSPECTS if named is not None]
    for kind, digest in digests:
        if digest is None:
            continue
        firsts = _find_first_works(claims, kind.algorithm, digest)
        entered, cited = list(firsts.values()), firsts.get((named or finding).author)
        own = resource.name if digest_of(resource, kind.algorithm) else None  # else it is the name of a key or a plan
        name = own or (cited and cited.predicate.name) or (named and named.subjects[0].name) or resource.name or ""
        shown = cited or (entered[0] if len(entered) == 1 else None)
        node = Node(kind, digest, name) if shown is None else Node.of(kind, digest, shown)
        node = node if shown is None else replace(node, version=find_version(claims.everyone.by(shown.author), shown))
        work = find_work(claims, digest, None if cited is None else cited.author, name)
        logged = NamedSide(work.name, work.author, work.version)
        return _Side(node, truncate(name) or f"{digest.hex()[:16]}…", logged, entered)
    called, file = name_resource(resource), digest_of(resource, "sha256")
    digest = file if file is not None and file in finding.digests("sha256") else b""
    return _Side(Node(PartKind.MODEL, digest, called), called, NamedSide(called, None))


@cached
def _find_first_works(claims: Claims, algorithm: str, digest: bytes) -> Mapping[str, Claim[Model] | Claim[Dataset]]:
    """Return each author's first attestation of a model or dataset."""
    firsts: dict[str, Claim[Model] | Claim[Dataset]] = {}
    works: list[Claim[Model] | Claim[Dataset]] = [
        *claims.of(Model, algorithm, digest),
        *claims.of(Dataset, algorithm, digest),
    ]
    for entry in works:
        if is_searchable(digest, entry):
            firsts.setdefault(entry.author, entry)
    return {author: entry for author, entry in firsts.items() if not only_dates(claims, entry, digest)}


def _list_looking_for(claims: Claims, root: bytes) -> Iterator[Claim[GradedFinding]]:
    """Yield the findings that tested other models for this model's weights or watermark."""
    algorithm = PartKind.MODEL.algorithm
    for finding in claims.mentioning(GradedFinding, algorithm, root):
        if digest_of(finding.predicate.reference, algorithm) == root:
            yield finding
    yield from list_watermark_tests(claims, root, None)


def _find_tests(findings: Iterable[Claim[GradedFinding]]) -> dict[int, int]:
    """Map each untested measurement's log index to that of its test: the author's next finding on the same file."""
    tests, following = dict[int, int](), dict[tuple[str, frozenset[tuple[str, bytes | str]]], int]()
    for finding in sorted(findings, key=lambda finding: finding.index, reverse=True):
        if finding.predicate.measurement is None:
            continue
        measured = finding.author, frozenset(finding.predicate.measurement.digest.items())
        if finding.predicate.outcome != "pending":
            following[measured] = finding.index
        elif measured in following:
            tests[finding.index] = following[measured]
    return tests


def _describe_interest(claims: Claims, claim: Claim[GradedFinding], suspect: _Side, reference: _Side) -> Iterator[str]:
    """Disclose a conflict of interest: the examiner itself attested the suspect or the reference."""
    named = claims.by_id(digest_of(claim.predicate.reference, STATEMENT))
    if any(entry is not None and entry.author == claim.author for entry in (named, *reference.entered)):
        yield say("finding.interest.reference", author=claim.author)
    if any(entry.author == claim.author for entry in suspect.entered):
        yield say("finding.interest.suspect", author=claim.author)
    if claim.credit is not None:
        yield say("finding.by-publisher", author=claim.author)


def _describe_aliases(side: _Side) -> Iterator[str]:
    """Yield the other names under which authors attested the suspect or reference."""
    for entry in side.entered[:_ENTERED_MAX]:
        if truncate(entry.predicate.name) != side.called:
            yield say("finding.entered", called=side.called, author=entry.author, name=truncate(entry.predicate.name))


def _to_value(node: Node, called: str) -> dict[str, object]:
    return {"kind": node.kind.value, "digest": node.digest.hex() or None, "name": node.name or None, "called": called}
