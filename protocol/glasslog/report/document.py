"""Define the report's data model, from which the JSON, HTML and PDF are rendered without additions (G1).

Digests are lower-case hexadecimal and times are RFC 3339 in UTC. Lists whose length a log's authors control are
truncated (G3), and have a count field with their full length.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field, fields, is_dataclass
from hashlib import sha256
from typing import Any, cast

from glasslog.audit.report import ClockFinding, Software
from glasslog.claims.assessment import model_cards
from glasslog.claims.assessment.answer.rows import AnswerRow, ModelAnswer
from glasslog.claims.assessment.training_summary import TrainingSummary
from glasslog.ledger.independence import EpochLabels
from glasslog.text.quoting import add_version
from glasslog.text.sentences import say

FORMAT = "glasslog-report/3"


@dataclass(frozen=True, slots=True)
class SigningKey:
    """A public key that the examiner signs the report with."""

    algorithm: str
    key: str
    fingerprint: str


@dataclass(frozen=True, slots=True)
class Examiner:
    """The examiners' names and keys, and when they finished by their own clock."""

    names: tuple[str, ...]
    finished: str
    keys: tuple[SigningKey, ...]


@dataclass(frozen=True, slots=True)
class ReportQuestion:
    """The audit's question in the examiner's words; ``model`` is the content root of the model that it concerns.

    ``publisher`` is the author whose claim on those weights the examiner selected, if any.
    ``trust`` has the members and publishers whose results the examiner chose to count, besides the validators'.
    """

    question: str
    scope: str
    model: str | None
    publisher: str | None = None
    trust: tuple[str, ...] = ()

    def describe_trust(self) -> list[str]:
        """Return the sentence that names the trusted examiners, if there are any."""
        return [say("page.trust", names=", ".join(self.trust))] if self.trust else []


@dataclass(frozen=True, slots=True)
class VerdictAnswer:
    """One of the report's four verdicts: a one-word result, a sentence, and supporting points.

    For the verdict on claims, readers are shown ``result`` in place of ``word``.
    """

    of: str
    word: str
    sentence: str
    points: tuple[str, ...]
    result: str | None = None


@dataclass(frozen=True, slots=True)
class ShownClaim:
    """One author's claim on the weights, in that author's words. ``index`` and the date are of its first entry."""

    author: str
    name: str
    licence: str
    origin: str
    withdrawal: str
    index: int
    date: str
    date_basis: str


@dataclass(frozen=True, slots=True)
class ShownClaims:
    """Several authors' claims on the same weights, in log order. ``shown`` says which claim the report follows."""

    heading: str
    notes: tuple[str, ...]
    rows: tuple[ShownClaim, ...]
    shown: str
    is_contested: bool


@dataclass(frozen=True, slots=True)
class Quotation:
    """An author's own words at a log index. ``kind`` is organisation, description or withdrawal."""

    kind: str
    author: str
    text: str
    index: int


@dataclass(frozen=True, slots=True)
class Summary:
    """The report's results in plain sentences.

    ``warning`` reports a fork and its signers, and is shown first. ``claims`` is set if several authors attested the
    weights. ``notices`` and ``cards`` are the model's flags and cards (Q16, Q17). ``unexamined`` counts the leaves that
    only another copy has (G10). ``training`` has the stages that led to the model. ``answer`` is what the first page
    shows of a model (AN2), and ``details`` are the items that its verbose form adds (AN10).
    """

    warning: tuple[str, ...]
    answers: tuple[VerdictAnswer, ...]
    does_not_show: tuple[str, ...]
    claims: ShownClaims | None = None
    notices: tuple[model_cards.Notice, ...] = ()
    cards: tuple[model_cards.Card, ...] = ()
    quotations: tuple[Quotation, ...] = ()
    unexamined: int = 0
    training: TrainingSummary | None = None
    answer: ModelAnswer | None = None
    details: tuple[AnswerRow, ...] = ()


@dataclass(frozen=True, slots=True)
class Finalizer:
    """A validator that signed the examined checkpoint, with the time by its own clock."""

    name: str
    jurisdiction: str
    time: str


@dataclass(frozen=True, slots=True)
class ExaminedLog:
    """The identity and size of the examined log. The date is that of its last height, None before the first."""

    origin: str | None
    network: str | None
    genesis: str | None
    size: int
    root: str
    heights: int
    date: str | None
    date_basis: str | None
    entries: int
    blocks: int
    statements: int
    sealed: int
    finalized_size: int
    finalized_by: tuple[Finalizer, ...]


@dataclass(frozen=True, slots=True)
class PolicySummary:
    """The trust policy: ``digest`` is SHA-256 of its file, ``source`` how the examiner says it was obtained."""

    digest: str
    source: str
    validators: int
    quorum: int
    confirms: bool


@dataclass(frozen=True, slots=True)
class Equivocation:
    """Proof of equivocation: a validator's signatures on two conflicting checkpoints.

    For an author, ``first`` and ``second`` are the hexadecimal headers of two blocks with the same number.
    """

    name: str
    jurisdiction: str
    place: str
    key: str
    first: str
    second: str


@dataclass(frozen=True, slots=True)
class CopyComparison:
    """A comparison of two copies of the log: *same*, *prefix* (one extends the other), *fork* or *undecided*.

    The digests are SHA-256 of their signed checkpoints, None for a copy without one.
    """

    first: str
    first_digest: str | None
    second: str
    second_digest: str | None
    result: str
    fact: str


@dataclass(frozen=True, slots=True)
class Notice:
    """A logged notice that a key is, or may be, compromised."""

    index: int
    by: str
    since: str
    cause: str


@dataclass(frozen=True, slots=True)
class ReliedKey:
    """A key whose signatures the audit relied on, with any compromise notices."""

    owner: str
    jurisdiction: str
    use: str
    fingerprint: str
    known_from: str
    notices: tuple[Notice, ...]


@dataclass(frozen=True, slots=True)
class Verdicts:
    """The audit report's four separate verdicts (Q2)."""

    ledger: str
    signer: str
    claims: str
    world: str


@dataclass(frozen=True, slots=True)
class ShownAttestation:
    """An attestation about the requested model; ``sentence`` says what the log proves of it (Q4), if anything.

    ``said`` summarises its content, and may be empty. ``date`` is its height's time and ``date_basis`` how reliable
    that is (O4). ``no_later_than`` is a proven upper bound on the date.
    """

    index: int
    author: str
    predicate: str
    said: str
    date: str
    date_basis: str
    no_later_than: str | None
    sentence: str | None


@dataclass(frozen=True, slots=True)
class ProvenFacts:
    """The facts that the log proves: ``general`` for all attestations, ``stated`` for the requested model's."""

    general: str
    stated: tuple[ShownAttestation, ...]
    stated_count: int


@dataclass(frozen=True, slots=True)
class RuleFinding:
    """A violation of an audit rule, with its location in the log."""

    where: str
    leaf: int | None
    fact: str


@dataclass(frozen=True, slots=True)
class LedgerRule:
    """The result of one audit rule: *pass*, *fail*, or *unable* if it was skipped or is undetermined."""

    rule: str
    result: str
    must_hold: str
    cites: str
    findings: tuple[RuleFinding, ...]


@dataclass(frozen=True, slots=True)
class Instance:
    """A failed or undetermined instance of a custody rule (a cross-attestation check), with its log indices.

    ``line`` is ``fact`` prefixed with the model and the author.
    """

    result: str
    indices: tuple[int, ...]
    fact: str
    author: str | None = None
    model: str | None = None
    line: str = ""


@dataclass(frozen=True, slots=True)
class CustodyRuleResult:
    """The result of one custody rule, with what a failure does and does not prove."""

    rule: str
    severity: str
    verdict: str
    result: str
    must_hold: str
    cites: str
    shows: str
    does_not_show: str
    passed: int
    failed: int
    unable: int
    instances: tuple[Instance, ...]


@dataclass(frozen=True, slots=True)
class NotChecked:
    """Something that the audit did not check, with the reason."""

    what: str
    why: str


@dataclass(frozen=True, slots=True)
class Seals:
    """The count of an author's unrevealed sealed entries; ``first`` is the log index of the earliest."""

    author: str
    jurisdiction: str
    unopened: int
    first: int


@dataclass(frozen=True, slots=True)
class Clock:
    """A kind of timestamp in the report, and the clock that it comes from."""

    time: str
    by: str


@dataclass(frozen=True, slots=True)
class Reply:
    """The audited party's reply to the report, verbatim."""

    digest: str
    text: str


@dataclass(frozen=True, slots=True)
class ShownPart:
    """A model, training run or dataset in a lineage; ``author`` is empty if no attestation was resolved for it.

    The date is the attestation's. ``pin`` says who cites a Hub base, by which repository and commit (Q13).
    """

    kind: str
    digest: str
    name: str
    author: str
    depth: int
    date: str | None = None
    date_basis: str | None = None
    pin: str | None = None
    version: str | None = None

    @property
    def title(self) -> str:
        """The name with a model's version; empty if there is no name."""
        return self.name and add_version(self.name, self.version)


@dataclass(frozen=True, slots=True)
class ShownLink:
    """A lineage edge: ``source`` is an input of ``target``, according to the attestation at ``index``.

    ``is_matched`` is true if the source was matched by digest and not cited. ``resolved_to`` is the source's name and
    author, if the reference leads to another author than the node shows. ``key`` identifies the relation.
    """

    source: str
    target: str
    relation: str
    index: int
    is_matched: bool = False
    resolved_to: str | None = None
    key: str = "base"


@dataclass(frozen=True, slots=True)
class NamedLink:
    """An input of ``target`` that the attestation at ``index`` identifies only by name or URL."""

    kind: str
    name: str
    target: str
    relation: str
    index: int
    key: str = "base"


@dataclass(frozen=True, slots=True)
class MissingInput:
    """A lineage input without an attestation; ``index`` is the attestation that names it, None for the model itself."""

    fact: str
    index: int | None


@dataclass(frozen=True, slots=True)
class TestedLink:
    """An undirected link that a test found between a lineage node and another artifact, declared or not."""

    part: str
    other: ShownPart
    test: str
    grade: str
    index: int


@dataclass(frozen=True, slots=True)
class DerivedPart:
    """Something that the attestation at ``index`` derives from the requested model, by the relation ``key``.

    ``is_matched`` is true if it names the weights without citing the claim that the report follows. If a test found the
    link, ``key`` is the test and ``grade`` its grade. ``is_unweighed`` marks another publisher's claim (PB11).
    """

    part: ShownPart
    key: str
    index: int
    is_matched: bool
    grade: str | None
    is_unweighed: bool = False


@dataclass(frozen=True, slots=True)
class ShownLineage:
    """The requested model's lineage as attested; links found by tests are kept apart in ``tested`` (G12).

    ``derived_count`` counts distinct artifacts, of which ``derived`` may link one several times. ``notes`` are
    sentences on its licences, pins, publishers and runs, and ``notes_count`` counts all of them.
    """

    model: str
    parts: tuple[ShownPart, ...]
    parts_count: int
    links: tuple[ShownLink, ...]
    links_count: int
    missing: tuple[MissingInput, ...]
    missing_count: int
    tested: tuple[TestedLink, ...] = ()
    named_only: tuple[NamedLink, ...] = ()
    derived: tuple[DerivedPart, ...] = ()
    derived_count: int = 0
    notes: tuple[str, ...] = ()
    notes_count: int = 0


@dataclass(frozen=True, slots=True)
class ShownTest:
    """A derivation test's result: ``sentence``, ``facts`` and ``grade`` are recomputed from its numbers.

    ``stated_grade``, ``says`` and ``does_not_show`` are the examiner's own. ``headline``, ``figure`` and ``caveats``
    are the result in one sentence, its one number, and its limits. ``flagged`` is the digest of the work that it flags.
    A link that flags nothing has the reason in ``sentence`` and ``caveats``.
    """

    index: int
    date: str
    date_basis: str
    test: str
    outcome: str
    grade: str
    stated_grade: str
    sentence: str
    facts: tuple[str, ...]
    says: str
    does_not_show: str
    headline: str
    figure: str
    caveats: tuple[str, ...]
    test_name: str = ""
    flagged: str | None = None

    @property
    def links(self) -> bool:
        """Whether the result indicates that the suspect is related to its reference."""
        return self.outcome == "linked" and self.grade != "nothing"


@dataclass(frozen=True, slots=True)
class TestGroup:
    """One examiner's tests of one suspect, in log order; ``author`` logged them."""

    suspect: str
    kind: str
    digest: str | None
    examiner: str
    author: str
    tests: tuple[ShownTest, ...]


@dataclass(frozen=True, slots=True)
class ReportDocument:
    """A complete audit report."""

    format: str
    asked: ReportQuestion
    examiner: Examiner
    summary: Summary
    verdicts: Verdicts
    result: str
    standing: ProvenFacts
    log: ExaminedLog
    policy: PolicySummary
    comparisons: tuple[CopyComparison, ...]
    signed_both: tuple[Equivocation, ...]
    keys: tuple[ReliedKey, ...]
    key_validity: tuple[str, ...]
    ledger_rules: tuple[LedgerRule, ...]
    ledger_status: int
    findings_count: int
    clock_findings: tuple[ClockFinding, ...]
    notices: tuple[str, ...]
    rule_set: str
    custody_rules: tuple[CustodyRuleResult, ...]
    lineage: ShownLineage | None
    examined: tuple[TestGroup, ...]
    tests_count: int
    seals: tuple[Seals, ...]
    not_checked: tuple[NotChecked, ...]
    clocks: tuple[Clock, ...]
    software: Software
    reply: Reply | None
    labels: EpochLabels = field(default_factory=EpochLabels)

    def to_value(self) -> dict[str, object]:
        """Return the JSON object, with fields in declaration order.

        A consortium's labels and an empty ``trust`` are left out (G1, G2).
        """
        value = {each.name: _plain(getattr(self, each.name)) for each in fields(self) if each.name != "labels"}
        if not self.asked.trust:
            del cast("dict[str, object]", value["asked"])["trust"]
        return value if self.labels.is_consortium else value | self.labels.to_value()

    def to_json(self) -> bytes:
        """Return the report's canonical JSON: indented, and ASCII only so that no character can hide another (G1)."""
        return (json.dumps(self.to_value(), indent=2, ensure_ascii=True, allow_nan=False) + "\n").encode("ascii")

    def differing(self, other: bytes) -> tuple[str, ...]:
        """Return the top-level fields in which another report's JSON differs; ``form`` if only the formatting does."""
        own = self.to_json()
        if own == other:
            return ()
        try:
            parsed = json.loads(other)
        except ValueError, RecursionError:
            return ("form",)
        value = json.loads(own)
        if not isinstance(parsed, dict):
            return ("form",)
        theirs = cast("dict[str, object]", parsed)
        return tuple([name for name in value if theirs.get(name) != value[name]]) or ("form",)

    def concludes_otherwise(self, other: bytes) -> bool:
        """Return whether another report's JSON has another state, other flags or other verdicts."""
        try:
            theirs = json.loads(other)
            their_answer = theirs["summary"].get("answer")  # there was none before 0.8.0
            if their_answer and self.summary.answer and their_answer["state"] != self.summary.answer.state:
                return True
            return _read_conclusion(theirs) != _read_conclusion(self.to_value())
        except ValueError, RecursionError, LookupError, TypeError, AttributeError:
            return False  # it is no report, which `differing` says

    @property
    def digest(self) -> bytes:
        """The SHA-256 of the JSON, which the examiner signs and an attestation cites."""
        return sha256(self.to_json()).digest()


def _read_conclusion(report: dict[str, Any]) -> tuple[object, ...]:
    """Return what every version of a report concludes. An older one may lack fields (versions.md)."""
    summary = report["summary"]
    flags = {notice["kind"] for notice in summary.get("notices", ())}
    return report["verdicts"], flags, summary.get("unexamined", 0)


def _plain(value: object) -> object:
    if is_dataclass(value):
        return {each.name: _plain(getattr(value, each.name)) for each in fields(value)}
    if isinstance(value, tuple):
        return [_plain(item) for item in cast("tuple[object, ...]", value)]
    return value
