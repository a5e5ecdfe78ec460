"""The audit's rules, findings and report, with its verdict."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict, dataclass, field, replace
from enum import Enum

from glasslog.audit.fork_proof import Culprit
from glasslog.audit.log_fork_detection import Comparison, collect_culprits
from glasslog.bundle.verifier import Finalizer
from glasslog.ledger.clock_rule import ClockRuleTracker
from glasslog.ledger.independence import EpochLabels, name_jurisdiction
from glasslog.ledger.timestamps import DATE_WITHIN_SECONDS, Date
from glasslog.withholding.withheld_entry import WithheldEntry

NO_TRUTH = "No audit shows that an attestation is true."
NO_ARCHIVE = "certificates and proposals: this is the log alone, without a node's archive"
NEVER_CHECKED = "signatures inside third parties' signed statements, and the node's own lookup tables"
_HISTORIES = {"AUDIT-22", "AUDIT-23"}  # broken only by two copies together
_FORMATS = {"AUDIT-02", "AUDIT-04", "AUDIT-25"}  # broken by leaves of an unknown format
FINDINGS_MAX = 100  # one flipped byte makes few; a forged replica would make millions
_WITHHELD_NAMED = 5


@dataclass(frozen=True, slots=True)
class AuditRule:
    """A condition that an audit checks, and the numbers of the specification rules that require it."""

    holds: str
    sources: str


RULES: dict[str, AuditRule] = {
    code: AuditRule(holds, sources)
    for code, holds, sources in (
        ("AUDIT-01", "all leaves must be present, without gaps, and correctly framed", "L2"),
        ("AUDIT-02", "the log must begin with its genesis leaf and the members that it commits to", "L1"),
        ("AUDIT-03", "every leaf must be at a position that its kind allows", "L7"),
        ("AUDIT-04", "every entry must be canonical and carry its author's next number", "L2, L6"),
        ("AUDIT-05", "every block's entries must be those that its author signed", "L6"),
        ("AUDIT-06", "every block header must be canonical and signed by an admitted author for this network", "L6"),
        ("AUDIT-07", "each author's blocks must form a chain by block number, previous hash and first entry", "L6"),
        ("AUDIT-08", "a height's blocks must be grouped by author, in ascending order", "L7"),
        (
            "AUDIT-09",
            "blocks and heights must stay within their limits, and authors within their quotas and budgets",
            "L6, L8, L18",
        ),
        ("AUDIT-10", "height-end leaves must be consistent in height, view, time and number of blocks", "L7"),
        ("AUDIT-11", "height-end leaves must state the epoch and the hash of its membership", "L1, L7"),
        ("AUDIT-12", "stored tiles, full and partial, must match the leaves on every level", "L3"),
        ("AUDIT-13", "the published checkpoint must be of this log, with no signature line that does not count", "L10"),
        ("AUDIT-14", "the published checkpoint must end at a height and state the leaves' Merkle root", "L9, L10"),
        ("AUDIT-15", "a quorum of the log's own validators must have cosigned the published checkpoint", "L10"),
        ("AUDIT-16", "a quorum of the policy's validators must have cosigned the published checkpoint", "L10"),
        ("AUDIT-17", "archived proposals must match the leaves, and each must extend the previous proposal", "A2, A17"),
        ("AUDIT-18", "archived certificates must be signed by a quorum", "A15, A16"),
        ("AUDIT-19", "archived certificates must not contradict each other or the finalized heights", "A4, A16"),
        ("AUDIT-20", "archived evidence must prove misbehaviour by the accused", "A14"),
        ("AUDIT-21", "the stored tips and budgets must follow from the authors' chains", "L6, L18"),
        ("AUDIT-22", "two checkpoints that quorums cosigned must be consistent", "L9, L10, T1"),
        ("AUDIT-23", "the certificates of two copies must not conflict", "A4, A14, A16"),
        ("AUDIT-24", "stored approvals must be by a quorum, and for the logged reconfiguration", "Y7, Y8"),
        ("AUDIT-25", "a reconfiguration must extend the previous height, and commit to the next members", "Y2, Y8"),
        ("AUDIT-26", "the stub of every withheld entry must have a confirmed notice", "WH3, WH7"),
        ("AUDIT-27", "a stub and its notices must describe the entry that another copy has", "WH2, WH7"),
    )
}


class Verdict(Enum):
    """An audit's verdict.

    *intact*: all checks passed, and the trust policy confirms the log. *broken*: the data proves a fault. *unable*:
    undetermined.
    """

    INTACT = "intact"
    BROKEN = "broken"
    UNABLE = "unable"


class FindingKind(Enum):
    """The kind of an audit finding.

    *broken*: the data contradicts a signature, itself or the log's rules. *missing*: data is absent, truncated or
    unreadable. *unconfirmed*: the data is complete, but the trust policy does not vouch for it.
    """

    BROKEN = "broken"
    MISSING = "missing"
    UNCONFIRMED = "unconfirmed"


@dataclass(frozen=True, slots=True)
class Finding:
    """A violated audit rule. ``leaf`` is the log index, or None if no single leaf is concerned."""

    rule: str
    where: str
    fact: str
    leaf: int | None = None
    shows: FindingKind = FindingKind.BROKEN

    @property
    def line(self) -> str:
        """The finding in one line."""
        return f"{self.rule} {self.where}: {self.fact}"

    def to_value(self) -> dict[str, object]:
        """Return the finding as JSON for a report."""
        rule = RULES[self.rule]
        value: dict[str, object] = {"rule": self.rule, "where": self.where, "leaf": self.leaf, "fact": self.fact}
        details = {"shows": self.shows.value, "must_hold": rule.holds, "specified_by": rule.sources.split(", ")}
        return value | details


@dataclass(slots=True)
class Findings:
    """The first findings of an audit, and their total count."""

    kept: list[Finding] = field(default_factory=list[Finding])
    count: int = 0
    # Beyond the limit, the first finding of each rule and kind, so that the verdict covers them too.
    rest: dict[tuple[str, FindingKind], Finding] = field(default_factory=dict[tuple[str, FindingKind], Finding])

    def add(
        self, rule: str, where: str, fact: str, leaf: int | None = None, shows: FindingKind = FindingKind.BROKEN
    ) -> None:
        """Record a violated rule."""
        assert rule in RULES, "a finding cites an unknown audit rule"
        self.count += 1
        finding = Finding(rule, where, fact, leaf, shows)
        if len(self.kept) < FINDINGS_MAX:
            self.kept.append(finding)
        else:
            self.rest.setdefault((rule, shows), finding)

    def at_leaf(self, rule: str, index: int, fact: str, shows: FindingKind = FindingKind.BROKEN) -> None:
        """Record a rule that is violated at one leaf."""
        self.add(rule, f"leaf {index}", fact, index, shows)

    def downgrade(self, follows: Callable[[Finding], bool]) -> None:
        """Downgrade the *broken* findings for which ``follows`` is true to *missing*."""

        def weigh(finding: Finding) -> Finding:
            return (
                replace(finding, shows=FindingKind.MISSING)
                if finding.shows is FindingKind.BROKEN and follows(finding)
                else finding
            )

        self.kept = [weigh(finding) for finding in self.kept]
        self.rest = {key: weigh(finding) for key, finding in self.rest.items()}

    @property
    def most_severe(self) -> Finding | None:
        """The first finding of the most severe kind, which determines the verdict and its stated cause."""
        found = [*self.kept, *self.rest.values()]
        return next((finding for shows in FindingKind for finding in found if finding.shows is shows), None)


@dataclass(frozen=True, slots=True)
class ClockFinding:
    """A notice about clocks, which is not a fault (O6): its CLOCK-nn code, its subject and its leaf, if any."""

    code: str
    where: str
    leaf: int | None
    fact: str

    @property
    def line(self) -> str:
        """The finding in one line."""
        return f"{self.code} {self.where}: {self.fact}"


@dataclass(frozen=True, slots=True)
class ProvenEquivocation:
    """Valid evidence of equivocation, logged at ``index``; ``fault`` is one of the names of A14."""

    index: int
    accused: str
    fault: str


@dataclass(frozen=True, slots=True)
class AuditedEpoch:
    """The audit's summary of a reconfigured epoch, which starts at leaf ``begins``.

    Of the remaining members, ``renewed`` rotated a key, and ``altered`` changed role, jurisdiction or quota.
    ``approved_by`` is None if the copy stores no approvals.
    """

    epoch: int
    begins: int
    version: int
    validators: int
    quorum: int
    joined: tuple[str, ...]
    left: tuple[str, ...]
    renewed: tuple[str, ...]
    altered: tuple[str, ...]
    by_copies: bool
    approved_by: tuple[str, ...] | None

    def to_value(self) -> dict[str, object]:
        """Return the epoch's summary as JSON for a report."""
        return asdict(self)

    @property
    def sentence(self) -> str:
        """The epoch's summary as text."""
        approved = self.approved_by
        return self.describe(
            "this copy does not store the approvals" if approved is None else f"approved by {', '.join(approved)}"
        )

    def describe(self, *approvals: str) -> str:
        """Return the changes of members as text, with these clauses about their approval."""
        moves = (
            ("joined", self.joined),
            ("left", self.left),
            ("with new keys", self.renewed),
            ("with another role, jurisdiction or quota", self.altered),
        )
        clauses = [*(f"{what}: {', '.join(names)}" for what, names in moves if names), *approvals]
        if self.by_copies:
            clauses.append("too few validators had kept their state, so entries finalized before may be missing")
        count = "1 validator" if self.validators == 1 else f"{self.validators} validators, a quorum of {self.quorum}"
        return "; ".join([count, *clauses])


@dataclass(slots=True)
class Report:
    """The result of an audit.

    ``published`` and ``certified`` are the sizes finalized by checkpoint and by certificate, or 0. ``sealed`` is the
    last height's time in milliseconds. ``cosigned`` is a time, in seconds, by which an honest validator had signed the
    published checkpoint. ``hole`` is the first leaf of a gap. ``epochs`` omits the first epoch. ``outdated`` is True if
    the trust policy is of an earlier epoch than the checkpoint; ``renewal`` is the command that updates it.
    ``labels`` say how independent each epoch's validators were (L17). ``withheld`` are the copy's stubs (WH7).
    """

    label: str
    findings: Findings = field(default_factory=Findings)
    hole: int | None = None
    network: str | None = None
    origin: str | None = None
    genesis_hash: bytes | None = None
    size: int = 0
    root: bytes = b""
    height: int = 0
    members: int = 0
    blocks: int = 0
    entries: int = 0
    published: int = 0
    published_root: bytes | None = None
    published_height: int | None = None
    certified: int = 0
    certified_height: int = 0
    certificates: int = 0
    sealed: int | None = None
    cosigned: int | None = None
    followers: ClockRuleTracker = field(default_factory=lambda: ClockRuleTracker((), 1))
    clocks: list[ClockFinding] = field(default_factory=list[ClockFinding])
    finalized_by: tuple[Finalizer, ...] = ()
    policy_confirms: bool = False
    notices: list[str] = field(default_factory=list[str])
    unchecked: list[str] = field(default_factory=list[str])
    comparisons: list[Comparison] = field(default_factory=list[Comparison])
    convicted: list[ProvenEquivocation] = field(default_factory=list[ProvenEquivocation])
    epochs: list[AuditedEpoch] = field(default_factory=list[AuditedEpoch])
    labels: EpochLabels = field(default_factory=EpochLabels)
    withheld: list[WithheldEntry] = field(default_factory=list[WithheldEntry])
    outdated: bool = False
    advice: str | None = None  # the next step, if the trust policy's witnesses do not confirm the log
    renewal: str = "glasslog log policy update --policy POLICY --log LOG"
    is_audited: bool = True  # False if only the checkpoint was verified, and the entries that the index found

    @property
    def state(self) -> str:
        """The verdict's JSON value. Only an audit can call a log intact, and only if it has read every entry."""
        if not self.is_audited:
            return "unaudited"
        return "intact-except-withheld" if self.withheld and self.verdict is Verdict.INTACT else self.verdict.value

    @property
    def has_unexplained_stub(self) -> bool:
        """Whether an entry is withheld, and too few validators confirm what it is."""
        return any(not entry.is_explained for entry in self.withheld)

    @property
    def withheld_sentences(self) -> list[str]:
        """A sentence that names the withheld entries; none if there are none."""
        titles = [entry.title for entry in self.withheld[:_WITHHELD_NAMED]]
        if len(self.withheld) > _WITHHELD_NAMED:
            titles.append(f"{len(self.withheld) - _WITHHELD_NAMED:,} more")
        return [f"This copy withholds {', '.join(titles)}."] if titles else []

    @property
    def is_confirmed(self) -> bool:
        """Whether the trust policy's validators signed this log and the audit has no findings."""
        return self.policy_confirms and not self.findings.count

    def date(self, leaf: int, time: int) -> Date:
        """Return the date of a leaf whose height has this time, in milliseconds (O4).

        The date is bounded only if the trust policy confirms the validators and the height is final.
        """
        is_final = self.is_confirmed and leaf < max(self.published, self.certified)
        date = self.followers.date(leaf, time)
        return date if is_final else replace(date, is_bounded=False)

    def no_later_than(self, leaf: int, date: Date) -> int | None:
        """Return a time, in milliseconds, at which a leaf was certainly in the log; None where none is known."""
        bounds = [date.time + 1000 * DATE_WITHIN_SECONDS] if date.is_bounded else []
        if self.cosigned is not None and leaf < self.published:
            bounds.append(1000 * self.cosigned)
        return min(bounds, default=None)

    @property
    def newest(self) -> Date | None:
        """The date of the last height, and so of every entry in it."""
        return None if self.sealed is None else self.date(self.size - 1, self.sealed)

    @property
    def culprits(self) -> list[Culprit]:
        """The members that signed conflicting messages, sorted by name, with each offence once."""
        return collect_culprits(self.comparisons)

    @property
    def undecided(self) -> list[Comparison]:
        """The comparisons with other copies of the log that were inconclusive."""
        return [comparison for comparison in self.comparisons if comparison.undecided and not comparison.contradicts]

    @property
    def shows(self) -> FindingKind | None:
        """The most severe kind among the findings, or None if there are none."""
        most_severe = self.findings.most_severe
        return None if most_severe is None else most_severe.shows

    @property
    def is_partial(self) -> bool:
        """Whether part of the copy is missing or unreadable, so that the absence of an entry proves nothing."""
        return self.shows is FindingKind.MISSING

    @property
    def has_unknown_format(self) -> bool:
        """Whether a partly read copy has leaves that this software cannot read, although none is missing."""
        return self.hole is None and any(finding.rule in _FORMATS for finding in self.findings.kept)

    @property
    def is_whole(self) -> bool:
        """Whether the copy is complete and self-consistent, whether or not the trust policy confirms it."""
        return self.shows in (None, FindingKind.UNCONFIRMED)

    @property
    def verdict(self) -> Verdict:
        """The verdict. *intact* needs a trust policy, because anyone can forge a self-consistent log."""
        if self.shows is not None:
            return Verdict.BROKEN if self.shows is FindingKind.BROKEN else Verdict.UNABLE
        return Verdict.INTACT if self.policy_confirms and not self.undecided else Verdict.UNABLE

    @property
    def is_split(self) -> bool:
        """Whether the only proven fault is a fork: this copy is valid, but so is a conflicting one."""
        proved = {finding.rule for finding in self.findings.kept if finding.shows is FindingKind.BROKEN}
        return bool(proved) and proved <= _HISTORIES

    @property
    def status(self) -> int:
        """The exit status: 0 intact, 1 broken, 2 incomplete, 3 complete but unconfirmed or undecided."""
        return 2 if self.is_partial else {Verdict.INTACT: 0, Verdict.BROKEN: 1, Verdict.UNABLE: 3}[self.verdict]

    @property
    def sentence(self) -> str:
        """The verdict and its limits, as text."""
        return " ".join([self.conclusion, *self.withheld_sentences, *self.labels.cautions(), NO_TRUTH])

    @property
    def conclusion(self) -> str:
        """The verdict as text."""
        names = ", ".join(f"{signer.name} ({name_jurisdiction(signer.jurisdiction)})" for signer in self.finalized_by)
        match self.verdict:
            case Verdict.INTACT if self.withheld:
                shown = (
                    f"The log {self.origin} up to size {self.published} is what {names} finalized, where it was read."
                )
            case Verdict.INTACT:
                shown = f"The log {self.origin} up to size {self.published} is what {names} finalized, leaf by leaf."
            case Verdict.BROKEN if self.is_split:
                shown = f"The log {self.origin} has forked: validators finalized two versions. Rely on neither for now."
            case Verdict.BROKEN if self._is_caused_by("AUDIT-27"):
                shown = f"A withheld entry is described falsely: {self._cause}."
            case Verdict.BROKEN:
                shown = "This copy is not what its authors and validators signed: do not rely on it."
            case Verdict.UNABLE if self.is_partial:
                shown = (
                    f"This copy cannot be read completely: {self._cause}. That does not show that anybody altered it."
                )
            case Verdict.UNABLE if self._is_caused_by("AUDIT-26"):
                shown = f"Nothing can be concluded from what this copy lacks: {self._cause}."
            case Verdict.UNABLE if self.shows is FindingKind.UNCONFIRMED:
                shown = f"This copy is complete, but the trust policy does not confirm it: {self._cause}."
            case Verdict.UNABLE if self.policy_confirms:
                shown = f"The log {self.origin} is self-consistent, but the check for a split view was inconclusive."
            case Verdict.UNABLE:
                shown = (
                    "This copy is self-consistent. Without a trust policy that confirms it, anybody may have made it."
                )
        return shown

    def _is_caused_by(self, rule: str) -> bool:
        most_severe = self.findings.most_severe
        return most_severe is not None and most_severe.rule == rule

    @property
    def _cause(self) -> str:
        most_severe = self.findings.most_severe
        assert most_severe is not None, "only called if there is a finding"
        if self.is_partial and self.hole is not None:
            return f"leaf {self.hole} is missing"  # the cause of the other findings
        return f"{most_severe.where}: {most_severe.fact}"

    @property
    def next_step(self) -> str | None:
        """Advice for the user, or None if the log is intact."""
        match self.verdict:
            case Verdict.INTACT:
                return None
            case Verdict.BROKEN if self.is_split:
                return "repeat this with --evidence-out evidence, and send that folder to the log's members"
            case Verdict.BROKEN:
                return "keep this copy unchanged, ask another member for its copy, and run `glasslog log compare`"
            case Verdict.UNABLE if self.is_partial:
                if self.has_unknown_format:
                    return "check that this is the right log, and that your glasslog is up to date"
                return "repeat this; if the same data is missing, ask another member or mirror for its copy"
            case Verdict.UNABLE:
                return self._confirming_step

    @property
    def _confirming_step(self) -> str:
        if self._is_caused_by("AUDIT-26"):
            return "audit another copy, and check this one's stubs against it with --against"
        if self.outdated:
            return f"update the trust policy, and repeat this: {self.renewal}"
        if self.advice is not None:
            return self.advice
        if self.shows is FindingKind.UNCONFIRMED:
            return (
                "ask a member of this log for its newest trust policy, or the one of the copy's time, and repeat this"
            )
        if self.policy_confirms:
            return "compare with a complete copy that reaches the largest of these checkpoints"
        if self.published_root is None:
            return "repeat this when the log has published a checkpoint"
        return "ask any member of the log for its trust policy, and repeat this with --policy"

    def to_value(self) -> dict[str, object]:
        """Return the report as a JSON object."""
        return {
            "verdict": self.state if self.withheld else self.verdict.value,
            "status": self.status,
            "path": self.label,
            "network": self.network,
            "origin": self.origin,
            "genesis_hash": _hex(self.genesis_hash),
            "size": self.size,
            "root": self.root.hex(),
            "height": self.height,
            **({"date": None, "date_basis": None} if self.newest is None else self.newest.to_value()),
            "epoch": 1 + len(self.epochs),
            "epochs": [epoch.to_value() for epoch in self.epochs],
            **self.labels.to_value(),
            "members": self.members,
            "blocks": self.blocks,
            "entries": self.entries,
            "published": self.published,
            "published_root": _hex(self.published_root),
            "published_height": self.published_height,
            "unpublished": self.size - self.published,
            "certified": self.certified,
            "certified_height": self.certified_height,
            "certificates": self.certificates,
            "finalized_by": [
                {"name": signer.name, "jurisdiction": signer.jurisdiction, "time": signer.time}
                for signer in self.finalized_by
            ],
            "origin_confirmed": self.policy_confirms,
            "findings": [finding.to_value() for finding in self.findings.kept],
            "findings_count": self.findings.count,
            "clock_findings": [asdict(note) for note in self.clocks],
            **({"withheld": [entry.to_value() for entry in self.withheld]} if self.withheld else {}),
            "notices": self.notices,
            "not_checked": self.unchecked,
            "comparisons": [comparison.to_value() for comparison in self.comparisons],
            "culprits": [culprit.to_value() for culprit in self.culprits],
            "sentence": self.sentence,
            "next": self.next_step,
        }


def _hex(data: bytes | None) -> str | None:
    return None if data is None else data.hex()


@dataclass(frozen=True, slots=True)
class Software:
    """The software that ran an audit or made a report; ``digest`` is SHA-256 over its installed files (G6)."""

    name: str
    version: str
    digest: str
