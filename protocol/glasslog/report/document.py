"""The report as data: one tree, from which JSON, pages and print are made and to which none adds (G1).

Digests are lower-case hexadecimal and times RFC 3339 in UTC, as in every face of it. Lists that a ledger's authors can
make long are cut (G3); the count beside each says how many there were.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, fields, is_dataclass
from hashlib import sha256
from typing import cast

from glasslog.audit.report import ClockFinding
from glasslog.claims.answers import Answer

FORMAT = "glasslog-report/2"  # 1 had no dates, and took the time of a height for one that validators vouch for


@dataclass(frozen=True, slots=True)
class Software:
    """What the report was made with: ``digest`` is SHA-256 over the installed files (G6)."""

    name: str
    version: str
    digest: str


@dataclass(frozen=True, slots=True)
class SigningKey:
    """A public key that the examiner signs the report with."""

    algorithm: str
    key: str
    fingerprint: str


@dataclass(frozen=True, slots=True)
class Examiner:
    """Who examined, and when they were done by their own clock."""

    names: tuple[str, ...]
    finished: str
    keys: tuple[SigningKey, ...]


@dataclass(frozen=True, slots=True)
class Asked:
    """The question in the examiner's words; ``model`` is the content root that it is about.

    ``publisher`` is the author whose claim on those weights the examiner selected, if any.
    """

    question: str
    scope: str
    model: str | None
    publisher: str | None = None


@dataclass(frozen=True, slots=True)
class VerdictAnswer:
    """One of the four verdicts: in a word, in a sentence, and by the points that it rests on.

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
    """Several authors' claims on the same weights, in log order. ``shown`` says which one the rest is about."""

    heading: str
    notes: tuple[str, ...]
    rows: tuple[ShownClaim, ...]
    shown: str
    is_contested: bool


@dataclass(frozen=True, slots=True)
class Summary:
    """The report in plain sentences, for who reads one page of it; ``model`` answers questions about the asked one.

    ``warning`` comes before all else: that two histories were signed, and by whom. Empty where none is known of.
    ``claims`` is set where several authors entered the weights, and comes before the answers.
    """

    warning: tuple[str, ...]
    model: tuple[Answer, ...]
    answers: tuple[VerdictAnswer, ...]
    does_not_show: tuple[str, ...]
    claims: ShownClaims | None = None


@dataclass(frozen=True, slots=True)
class Finalizer:
    """A validator whose signature stands under the log at this size, and when by its own clock."""

    name: str
    jurisdiction: str
    time: str


@dataclass(frozen=True, slots=True)
class ExaminedLog:
    """Which log, and how much of it. The date is that of the last height, None before the first."""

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
class Trusted:
    """The policy: ``digest`` is SHA-256 of its file, ``source`` how the examiner says it was obtained."""

    digest: str
    source: str
    validators: int
    quorum: int
    confirms: bool


@dataclass(frozen=True, slots=True)
class SignedBoth:
    """A validator whose key stands under two checkpoints that no one log has both, with the two signed lines.

    Or an author whose key stands under two blocks with one number, with their header leaves in hexadecimal.
    """

    name: str
    jurisdiction: str
    place: str
    key: str
    first: str
    second: str


@dataclass(frozen=True, slots=True)
class Compared:
    """Two copies of the log beside one another: *same*, *prefix* (one goes on from the other), *fork*, *undecided*.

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
    """A statement in the ledger that a key is, or may be, in other hands."""

    index: int
    by: str
    since: str
    cause: str


@dataclass(frozen=True, slots=True)
class ReliedKey:
    """A key whose signatures were relied on, and what the ledger says against it."""

    owner: str
    jurisdiction: str
    use: str
    fingerprint: str
    known_from: str
    notices: tuple[Notice, ...]


@dataclass(frozen=True, slots=True)
class Verdicts:
    """Four answers to four questions, never merged (Q2)."""

    ledger: str
    signer: str
    claims: str
    world: str


@dataclass(frozen=True, slots=True)
class Stated:
    """One statement about the asked model, with the standing sentence (Q4); None where the ledger does not bear it.

    ``said`` is what it states, in words; empty where there is no such sentence, or no more to say. ``date`` is the time
    of its height, ``date_basis`` what that rests on (O4); by ``no_later_than`` it was there in any case.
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
class Standing:
    """What the log shows at best. ``general`` speaks of all authors, ``stated`` of the asked model."""

    general: str
    stated: tuple[Stated, ...]
    stated_count: int


@dataclass(frozen=True, slots=True)
class RuleFinding:
    """A place at which a rule of the ledger does not hold."""

    where: str
    leaf: int | None
    fact: str


@dataclass(frozen=True, slots=True)
class LedgerRule:
    """One rule of the ledger's audit: *pass*, *fail*, or *unable* where it was not looked at or cannot be said."""

    rule: str
    result: str
    must_hold: str
    cites: str
    findings: tuple[RuleFinding, ...]


@dataclass(frozen=True, slots=True)
class Instance:
    """One place that did not pass a custody rule, with the log indices that it rests on.

    ``line`` is the fact after the ``model`` and the ``author`` that it concerns.
    """

    result: str
    indices: tuple[int, ...]
    fact: str
    author: str | None = None
    model: str | None = None
    line: str = ""


@dataclass(frozen=True, slots=True)
class JudgedRule:
    """One custody rule, what it gave, and what a failure shows and does not show."""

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
    """What was not looked at, and why."""

    what: str
    why: str


@dataclass(frozen=True, slots=True)
class Seals:
    """An author's sealed entries that nothing in the log opens; ``first`` is the log index of the first."""

    author: str
    jurisdiction: str
    unopened: int
    first: int


@dataclass(frozen=True, slots=True)
class Clock:
    """A kind of time in this report, and whose clock it is by."""

    time: str
    by: str


@dataclass(frozen=True, slots=True)
class Reply:
    """What the other side says to it: its own words, whole."""

    digest: str
    text: str


@dataclass(frozen=True, slots=True)
class ShownPart:
    """A model, training run or dataset in a lineage; ``author`` is empty where no attestation was resolved for it.

    The date is that of the statement. ``pin`` says who cites a pinned base, by which repository and commit (Q13).
    """

    kind: str
    digest: str
    name: str
    author: str
    depth: int
    date: str | None = None
    date_basis: str | None = None
    pin: str | None = None


@dataclass(frozen=True, slots=True)
class ShownLink:
    """``source`` went into ``target``, as the statement at ``index`` says.

    ``is_matched`` if that statement cites no attestation, and the source's name and author come from a digest match.
    ``resolved_to`` is the source's name and author if the reference leads to another author than the part shows.
    """

    source: str
    target: str
    relation: str
    index: int
    is_matched: bool = False
    resolved_to: str | None = None


@dataclass(frozen=True, slots=True)
class NamedLink:
    """Something went into ``target`` for which the statement at ``index`` gives only a name or URL."""

    kind: str
    name: str
    target: str
    relation: str
    index: int


@dataclass(frozen=True, slots=True)
class Missing:
    """What a lineage names and the log has no statement of; ``index`` is of who names it, None for what was asked."""

    fact: str
    index: int | None


@dataclass(frozen=True, slots=True)
class TestedLink:
    """A test links a part with something that nobody need have declared; which came from which is not said."""

    part: str
    other: ShownPart
    test: str
    grade: str
    index: int


@dataclass(frozen=True, slots=True)
class ShownLineage:
    """What went into the asked model, as far as authors stated it; ``tested`` is apart from that (G12)."""

    model: str
    parts: tuple[ShownPart, ...]
    parts_count: int
    links: tuple[ShownLink, ...]
    links_count: int
    missing: tuple[Missing, ...]
    missing_count: int
    tested: tuple[TestedLink, ...] = ()
    named_only: tuple[NamedLink, ...] = ()


@dataclass(frozen=True, slots=True)
class ShownTest:
    """A graded finding: ``sentence`` and ``facts`` are worked out from its numbers, the last two are the examiner's.

    ``grade`` is what those numbers bear, ``stated_grade`` what the statement says.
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


@dataclass(frozen=True, slots=True)
class Examined:
    """What one examiner tested one suspect for, in the order of the log; ``author`` entered it."""

    suspect: str
    kind: str
    digest: str | None
    examiner: str
    author: str
    tests: tuple[ShownTest, ...]


@dataclass(frozen=True, slots=True)
class ReportDocument:
    """A whole report."""

    format: str
    asked: Asked
    examiner: Examiner
    summary: Summary
    verdicts: Verdicts
    result: str
    standing: Standing
    log: ExaminedLog
    policy: Trusted
    comparisons: tuple[Compared, ...]
    signed_both: tuple[SignedBoth, ...]
    keys: tuple[ReliedKey, ...]
    key_validity: tuple[str, ...]
    ledger_rules: tuple[LedgerRule, ...]
    ledger_status: int
    findings_count: int
    clock_findings: tuple[ClockFinding, ...]
    notices: tuple[str, ...]
    rule_set: str
    custody_rules: tuple[JudgedRule, ...]
    lineage: ShownLineage | None
    examined: tuple[Examined, ...]
    tests_count: int
    seals: tuple[Seals, ...]
    not_checked: tuple[NotChecked, ...]
    clocks: tuple[Clock, ...]
    software: Software
    reply: Reply | None

    def to_value(self) -> dict[str, object]:
        """Return the JSON object, members in the order in which they are declared."""
        return {each.name: _plain(getattr(self, each.name)) for each in fields(self)}

    def to_json(self) -> bytes:
        """Return the report's one spelling as JSON: indented, ASCII alone, so that no letter hides another (G1)."""
        return (json.dumps(self.to_value(), indent=2, ensure_ascii=True, allow_nan=False) + "\n").encode("ascii")

    def differing(self, other: bytes) -> tuple[str, ...]:
        """Return the members in which another report's JSON says otherwise; ``form`` where only the spelling is."""
        own = self.to_json()
        if own == other:
            return ()
        try:
            said = json.loads(other)
        except (ValueError, RecursionError):
            return ("form",)
        value = json.loads(own)
        if not isinstance(said, dict):
            return ("form",)
        told = cast("dict[str, object]", said)
        return tuple([name for name in value if told.get(name) != value[name]]) or ("form",)

    @property
    def digest(self) -> bytes:
        """SHA-256 of the JSON: what is signed, and by what a statement names the report."""
        return sha256(self.to_json()).digest()


def _plain(value: object) -> object:
    if is_dataclass(value):
        return {each.name: _plain(getattr(value, each.name)) for each in fields(value)}
    if isinstance(value, tuple):
        return [_plain(one) for one in cast("tuple[object, ...]", value)]
    return value
