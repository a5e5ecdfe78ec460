"""Build the report document from an audit and the custody rules' results, truncating long lists (report.md, G3)."""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, replace
from hashlib import sha256

from glasslog.audit.fork_proof import Culprit
from glasslog.audit.log_fork_detection import Comparison
from glasslog.audit.report import RULES, FindingKind, Report, Software, Verdict
from glasslog.claims import RULE_SET, Claims, Judgement, Outcome, Result, check_claims
from glasslog.claims.assessment.answer.doubts import Recency
from glasslog.claims.assessment.model_assessment import Assessment, assess
from glasslog.claims.assessment.weighed_examinations import weigh_all_examinations
from glasslog.claims.disputes.finding_descriptions import Examination, group_examinations
from glasslog.claims.disputes.result_weighing import find_model
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import Basis
from glasslog.claims.lineage.lineage import Lineage, Node
from glasslog.claims.rules.provenance import count_unrevealed
from glasslog.claims.rules.verdicts import WORLD
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.ledger.timestamps import BY_OPERATOR, DATE_WITHIN_SECONDS, DateOf, format_timestamp
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.reconfiguration.epoch_history import EpochHistory
from glasslog.reconfiguration.former_authors import note_former_authors
from glasslog.report.document import (
    FORMAT,
    Clock,
    CopyComparison,
    CustodyRuleResult,
    DerivedPart,
    Equivocation,
    ExaminedLog,
    Examiner,
    Finalizer,
    Instance,
    LedgerRule,
    MissingInput,
    NamedLink,
    NotChecked,
    Notice,
    PolicySummary,
    ProvenFacts,
    ReliedKey,
    Reply,
    ReportDocument,
    ReportQuestion,
    RuleFinding,
    Seals,
    ShownLineage,
    ShownLink,
    ShownPart,
    ShownTest,
    SigningKey,
    TestedLink,
    TestGroup,
    Verdicts,
)
from glasslog.report.family import list_descendants
from glasslog.report.lineage_notes import list_notes
from glasslog.report.summary import count_others, describe_standing, list_stated, summarize
from glasslog.text.sentences import say
from glasslog.trust.policy import Bft, Policy, select_validators

_SECONDS_MAX = 253_402_300_800  # the year 10000
PARTS_MAX = 200
LINKS_MAX = 400
MISSING_MAX = 100
TESTED_MAX = 20
NAMED_MAX = 20
DERIVED_MAX = 20
NOTES_MAX = 300
TESTS_MAX = 100
INDICES_MAX = 50  # of one instance
NOTICES_MAX = 100
KEY_NOTICES_MAX = 20  # about one key
_ARCHIVE_RULES = {"AUDIT-17", "AUDIT-18", "AUDIT-19", "AUDIT-20", "AUDIT-21"}
_CHECKPOINT_RULES = {"AUDIT-13", "AUDIT-14", "AUDIT-15", "AUDIT-16"}

KEY_VALIDITY = (
    "Validators' keys are known only from the examiner's trust policy.",
    "Authors' keys are known from the log's first entries, which the validators signed.",
    "Key compromises are reported in the log itself, as compromise notices.",
    "No revocation service outside the log was consulted, and none is known to exist.",
    "A signature proves that a key was used, not who controlled it.",
)
_FOLLOWED_KEYS = (
    "Validators' keys are known from the examiner's trust policy, and from transition proofs, in which a quorum of each"
    " epoch's validators signed the keys of the next."
)
_CLOCKS = (
    Clock(
        "date of an attestation",
        "the time of the height that logged it, proposed by one validator, the leader."
        f" A date is labelled “within {DATE_WITHIN_SECONDS} s” if a quorum of validators had attested that they"
        " reject heights whose time is far from their clocks; any quorum that voted for this height shares an honest"
        " validator with them (specs/protocol/times.md, O4 and O5). Otherwise it is labelled “claimed by the leader”,"
        " who may have backdated it",
    ),
    Clock(
        "no later than",
        "the validators' own clocks: by then an honest validator had signed a checkpoint with the"
        f" attestation; or the date plus {DATE_WITHIN_SECONDS} s, if that bound applies and is earlier",
    ),
    Clock("finalized", "each validator's own clock, under its own signature"),
    Clock("dates inside attestations", "self-reported by the author"),
    Clock("examination finished", "the examiner's own clock, unverified"),
)
_CONTROLLED_CLOCKS = Clock(
    "the three above, while one operator or one jurisdiction controlled the log",
    "only as reliable as that party, because no validator need have been honest. A single operator's dates are labelled"
    f" “{BY_OPERATOR}”",
)


def truncate_lineage(traced: Lineage, date: DateOf, examinations: Sequence[Examination] = ()) -> ShownLineage:
    """Truncate a lineage for reports and drawings, adding node depths and the links that flag one of its parts."""
    depths = _depths(traced)
    ordered = sorted(traced.nodes.values(), key=lambda node: (depths[node.digest], node.digest))
    parts = [_part(node, depths[node.digest], date) for node in ordered[:PARTS_MAX]]
    shown = {part.digest for part in parts}
    links = [
        ShownLink(
            edge.source.hex(),
            edge.target.hex(),
            edge.relation,
            edge.index,
            edge.basis is Basis.DIGEST,
            traced.describe_other_source(edge),
            edge.key or "base",
        )
        for edge in traced.edges
    ]
    links = list(dict.fromkeys(links))
    kept = [link for link in links if link.source in shown and link.target in shown][:LINKS_MAX]
    missing = [MissingInput(fact, None if index < 0 else index) for fact, index in traced.missing]
    root, named = traced.root.hex(), tuple(missing[:MISSING_MAX])
    tested = [
        TestedLink(test.flagged.hex(), _part(test.earlier, 0, date), test.test, test.grade, test.index)
        for test in examinations
        if test.flagged and test.flagged.hex() in shown
    ]
    by_name = [
        NamedLink(
            link.kind.value, link.name, link.target.hex(), say(f"lineage.relation.{link.key}"), link.index, link.key
        )
        for link in traced.named
        if link.target.hex() in shown
    ]
    return ShownLineage(
        root,
        tuple(parts),
        len(traced.nodes),
        tuple(kept),
        len(links),
        named,
        len(missing),
        tuple(tested[:TESTED_MAX]),
        tuple(by_name[:NAMED_MAX]),
    )


def _show_family(claims: Claims, assessment: Assessment, date: DateOf) -> ShownLineage:
    """Return a model's lineage with the first of its descendants and of its notes."""
    found = list_descendants(claims, assessment.lineage, assessment.examinations)
    derived = [
        DerivedPart(
            _part(child.node, -1, date), child.key, child.index, child.is_matched, child.grade, child.is_unweighed
        )
        for child in found[:DERIVED_MAX]
    ]
    counted = [test for test in assessment.examinations if test.index not in assessment.discounted]
    lineage = truncate_lineage(assessment.lineage, date, counted)
    if assessment.cards and assessment.lineage.publisher is None:
        model, *sources = lineage.parts
        lineage = replace(
            lineage, parts=(replace(model, name=find_model(claims, None, assessment.root).name), *sources)
        )
    notes = list_notes(assessment)
    return replace(
        lineage,
        derived=tuple(derived),
        derived_count=len({child.node.digest for child in found}),
        notes=tuple(notes[:NOTES_MAX]),
        notes_count=len(notes),
    )


def _part(node: Node, depth: int, date: DateOf) -> ShownPart:
    pin = None if node.pin is None else str(node.pin)
    part = ShownPart(node.kind.value, node.digest.hex(), node.name, node.author, depth, pin=pin, version=node.version)
    if node.leaf is None:
        return part
    dated = date(node.leaf, node.time)
    return replace(part, date=dated.moment, date_basis=dated.basis)


def _depths(traced: Lineage) -> dict[bytes, int]:
    """Return each node's shortest distance from the model."""
    above: dict[bytes, list[bytes]] = {}
    for edge in traced.edges:
        above.setdefault(edge.target, []).append(edge.source)
    depths, waiting = {traced.root: 0}, deque([traced.root])
    while waiting:
        here = waiting.popleft()
        for source in above.get(here, ()):
            if source not in depths:
                depths[source] = depths[here] + 1
                waiting.append(source)
    return depths


def group_tests(examinations: Sequence[Examination], date: DateOf) -> tuple[TestGroup, ...]:
    """Group the first test results (graded findings) by suspect model and examiner (G12).

    The report notes that only the examiner vouches that the measurements are the suspect's (Z6).
    """
    return tuple([_show_group(found, date) for found in group_examinations(examinations[:TESTS_MAX])])


def _show_group(found: Sequence[Examination], date: DateOf) -> TestGroup:
    suspect, tests = found[0].suspect, tuple([_show_test(test, date) for test in found])
    digest = suspect.digest.hex() or None
    return TestGroup(found[0].suspect_name, suspect.kind.value, digest, found[0].examiner, found[0].author, tests)


def _show_test(test: Examination, date: DateOf) -> ShownTest:
    dated = date(test.index, test.time)
    return ShownTest(
        test.index,
        dated.moment,
        dated.basis,
        test.test,
        test.outcome,
        test.grade,
        test.stated_grade,
        test.brief,
        test.facts,
        test.says,
        test.does_not_show,
        test.headline,
        test.figure,
        test.caveats,
        test.test_name,
        None if test.flagged is None else test.flagged.hex(),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportInputs:
    """The inputs of a report other than the log. The same inputs and log give the same document (G2).

    ``policy`` and ``reply`` are file contents, ``model`` is a content root, and ``finished`` is RFC 3339 in UTC.
    ``trust`` has the examiners whom the reader named; the attestations must be viewed with them.
    ``max_age`` is the examiner's limit on the log's age in seconds, if it is not the default. ``is_own_store`` means
    that the examiner read the operator's own store, which is current at any age. ``witnessed_at`` is when the policy's
    witnesses cosigned, in seconds since 1970; a bundle has their cosignatures instead.
    """

    question: str
    scope: str
    policy: bytes
    policy_source: str
    model: bytes | None
    examiners: tuple[str, ...]
    keys: tuple[SigningKey, ...]
    finished: str
    software: Software
    reply: bytes | None
    publisher: str | None = None
    trust: tuple[str, ...] = ()
    max_age: int | None = None
    is_own_store: bool = False
    witnessed_at: int | None = None

    @property
    def now(self) -> int:
        """The report's own time in seconds since 1970, at which every age is measured, also in a replay."""
        # Timestamps sort as their times do, so this inverts their format, whatever text a manifest has.
        return bisect_left(range(_SECONDS_MAX), self.finished, key=lambda seconds: format_timestamp(1000 * seconds))

    @property
    def recency(self) -> Recency:
        """What the examiner knew about the entries that the copy may lack."""
        if self.is_own_store:
            return Recency()
        return Recency(now=self.now, max_age=self.max_age, witnessed_at=self.witnessed_at)


def build_report(claims: Claims, report: Report, order: ReportInputs, followed: Policy | None = None) -> ReportDocument:
    """Build the report. The log must have been audited under ``order.policy``, without a node's archive.

    ``followed`` is that policy after the log's transition proofs, if the audit used them (U11).
    If the report is about one model, the rules run only on its lineage, as in ``assess``.

    Raises:
        ProofError: POLICY-nn, the trust policy is malformed.
        ProtocolError: as ``assess``.
        UnicodeDecodeError: the reply is not UTF-8.
    """
    claims = claims.unguarded  # the model's state and each rule's outcome say whether a withheld entry may change them
    assessment = None
    if order.model is not None:
        assessment = assess(claims, report, order.model, publisher=order.publisher, recency=order.recency)
    judgement = check_claims(claims, report) if assessment is None else assessment.judgement
    given = select_validators(Policy.parse(order.policy))
    followed = followed or given
    bft = followed.bft()
    rules = tuple([_custody_rule(result) for result in judgement.results])
    examinations = weigh_all_examinations(claims) if assessment is None else assessment.examinations
    stated, stated_count = list_stated(judgement, order.model, examinations)
    lineage = None if assessment is None else _show_family(claims, assessment, report.date)
    reply = None if order.reply is None else Reply(sha256(order.reply).hexdigest(), order.reply.decode())
    verdicts = Verdicts(judgement.ledger.value, judgement.signer.value, judgement.consistency.value, WORLD)
    summary = summarize(judgement, assessment, linked_by={test.test for test in examinations if test.links})
    if assessment is not None and (publisher := assessment.lineage.publisher):
        former = note_former_authors(claims.epoch_history, assessment.size, [publisher])
        summary = replace(summary, does_not_show=(*former, *summary.does_not_show))
    return ReportDocument(
        format=FORMAT,
        asked=ReportQuestion(
            order.question,
            order.scope,
            None if order.model is None else order.model.hex(),
            order.publisher,
            order.trust,
        ),
        examiner=Examiner(order.examiners, order.finished, order.keys),
        summary=replace(summary, unexamined=_count_unexamined(report, bft)),
        verdicts=verdicts,
        result=judgement.result.value,
        standing=ProvenFacts(describe_standing(judgement), stated, stated_count),
        log=_log(judgement),
        policy=PolicySummary(
            sha256(order.policy).hexdigest(), order.policy_source, len(bft.members), bft.quorum, report.policy_confirms
        ),
        comparisons=tuple([_compared(comparison) for comparison in report.comparisons]),
        signed_both=tuple([_signed_both(culprit) for culprit in report.culprits]),
        keys=_list_keys(claims, given, followed),
        key_validity=KEY_VALIDITY if followed.earlier == given.earlier else (_FOLLOWED_KEYS, *KEY_VALIDITY[1:]),
        ledger_rules=_ledger_rules(report),
        ledger_status=report.status,
        findings_count=report.findings.count,
        clock_findings=tuple(report.clocks),
        notices=tuple(report.notices[:NOTICES_MAX]),
        rule_set=RULE_SET,
        custody_rules=rules,
        lineage=lineage,
        examined=group_tests(examinations, report.date),
        tests_count=len(examinations),
        seals=_seals(judgement),
        not_checked=(*_not_checked(judgement), *_list_unweighed(claims, assessment)),
        clocks=_list_clocks(report),
        software=order.software,
        reply=reply,
        labels=report.labels,
    )


def _count_unexamined(report: Report, bft: Bft) -> int:
    """Return by how many leaves the longest checkpoint that a quorum signed exceeds the examined log."""
    sizes = [
        Checkpoint.parse(Note.parse(comparison.second.note).text).size
        for comparison in report.comparisons
        if comparison.second.note is not None and len(comparison.signers[1]) >= bft.quorum
    ]
    return 0 if report.is_split else max([report.size, *sizes]) - report.size


def _list_clocks(report: Report) -> tuple[Clock, ...]:
    return _CLOCKS if report.labels.is_consortium else (*_CLOCKS[:3], _CONTROLLED_CLOCKS, *_CLOCKS[3:])


def _log(judgement: Judgement) -> ExaminedLog:
    report = judgement.report
    signed = [
        (validator.name, validator.jurisdiction, format_timestamp(1000 * validator.time))
        for validator in report.finalized_by
    ]
    genesis = None if report.genesis_hash is None else report.genesis_hash.hex()
    newest = report.newest
    moment, basis = (None, None) if newest is None else (newest.moment, newest.basis)
    return ExaminedLog(
        report.origin,
        report.network,
        genesis,
        report.size,
        report.root.hex(),
        report.height,
        moment,
        basis,
        report.entries,
        report.blocks,
        len(judgement.claims),
        judgement.claims.sealed_entries,
        report.published,
        tuple([Finalizer(*row) for row in signed]),
    )


def _compared(comparison: Comparison) -> CopyComparison:
    first, second = comparison.first, comparison.second
    result = "fork" if comparison.contradicts else "undecided" if comparison.undecided else comparison.relation.value
    return CopyComparison(
        first.label,
        _digest(first.note),
        second.label,
        _digest(second.note),
        result,
        comparison.undecided or comparison.fact,
    )


def _signed_both(culprit: Culprit) -> Equivocation:
    lines = [str(signed.get("line") or signed["header"]) for signed in (culprit.first, culprit.second)]
    return Equivocation(culprit.name, culprit.jurisdiction, culprit.place, culprit.key, *lines)


def _digest(data: bytes | None) -> str | None:
    return None if data is None else sha256(data).hexdigest()


def _custody_rule(result: Result) -> CustodyRuleResult:
    value, rule = {outcome.value: count for outcome, count in result.counts.items()}, result.rule
    instances = [
        Instance(found.outcome.value, found.indices[:INDICES_MAX], found.fact, found.author, found.model, found.line)
        for found in result.kept
    ]
    return CustodyRuleResult(
        rule.name,
        rule.severity.value,
        rule.question.value,
        result.outcome.value,
        rule.holds,
        rule.cites,
        rule.shows,
        rule.does_not_show,
        value["pass"],
        value["fail"],
        value["unable"],
        tuple(instances),
    )


def _ledger_rules(report: Report) -> tuple[LedgerRule, ...]:
    """Return the result of every audit rule; *unable* if it was skipped or may have unlisted findings."""
    found: dict[str, list[RuleFinding]] = {}
    broken = {finding.rule for finding in report.findings.kept if finding.shows is FindingKind.BROKEN}
    for finding in report.findings.kept:
        found.setdefault(finding.rule, []).append(RuleFinding(finding.where, finding.leaf, finding.fact))
    all_listed = report.findings.count == len(report.findings.kept)
    # An audit of a broken or incomplete log may have stopped before checking everything.
    sound = report.shows is not FindingKind.MISSING and (report.verdict is not Verdict.BROKEN or report.is_split)
    passed_over = _ARCHIVE_RULES | {"AUDIT-23"}  # only a node's archive has the votes
    if report.undecided or not report.comparisons:
        passed_over |= {"AUDIT-22"}
    if report.published_root is None:
        passed_over |= _CHECKPOINT_RULES
    if any(epoch.approved_by is None for epoch in report.epochs):
        passed_over |= {"AUDIT-24"}
    rules: list[LedgerRule] = []
    for code, rule in RULES.items():
        if code in broken:
            result = "fail"
        elif code in found or code in passed_over or not (all_listed and sound):
            result = "unable"
        else:
            result = "pass"
        rules.append(LedgerRule(code, result, rule.holds, rule.sources, tuple(found.get(code, ()))))
    return tuple(rules)


def _seals(judgement: Judgement) -> tuple[Seals, ...]:
    claims = judgement.claims
    places = {
        member.name: member.jurisdiction for epoch_info in claims.epoch_history for member in epoch_info.members.members
    }
    return tuple(
        Seals(author, places.get(author, ""), count, first) for author, count, first in count_unrevealed(claims)
    )


def _not_checked(judgement: Judgement) -> tuple[NotChecked, ...]:
    report = judgement.report
    others = count_others(report)
    compared = "no second copy of the log was given" if not others else f"the log was compared only with {others}"
    out = [
        NotChecked("whether the attestations are true", "a log cannot prove that"),
        NotChecked("whether anybody was shown a different history of this log", compared),
        NotChecked(
            "consensus votes, certificates and proposals",
            "a report uses only the published log, so that anybody can reproduce it",
        ),
        NotChecked("signatures inside third parties' signed statements", "the log does not know who owns those keys"),
        NotChecked("the content of documents that attestations cite by digest", "they are kept outside the log"),
    ]
    unseen = [(result.rule.name, note) for result in judgement.results for note in result.notes]
    out += [
        NotChecked(f"{rule} beyond a Hub base", note.fact)
        for rule, note in unseen
        if note.outcome is Outcome.NOT_APPLICABLE
    ]
    if judgement.claims.sealed_entries:
        out.append(NotChecked("the content of unrevealed sealed entries", "their authors have not revealed them"))
    if judgement.claims.others:
        fact = f"{judgement.claims.others} attestations of unknown types"
        out.append(NotChecked(fact, "no custody rule covers these types"))
    covered = ("certificates and proposals", "signatures inside third parties")
    out += [
        NotChecked(item, "the audit could not check this") for item in report.unchecked if not item.startswith(covered)
    ]
    return tuple(out)


def _list_unweighed(claims: Claims, assessment: Assessment | None) -> list[NotChecked]:
    """Return the publishers' attestations that the verdicts leave out (PB11)."""
    if assessment is not None:
        why = "it has no weight, because anybody can have many publisher identities"
        return [NotChecked(line, why) for line in assessment.lineage.unweighed.describe()]
    if not claims.store.has_publishers:
        return []
    what = f"publishers' attestations ({claims.store.count_publishers()[1]:,})"
    return [NotChecked(what, "they affect no verdict on the whole log; a report on one model checks its publisher's")]


def _list_keys(claims: Claims, given: Policy, followed: Policy) -> tuple[ReliedKey, ...]:
    """Return the keys that the audit relied on: the trust policy's, their successors', then the authors' (G5)."""
    notices: dict[bytes, list[Notice]] = {}
    for claim in claims.every(CompromiseNotice):
        about = digest_of(claim.predicate.key, "sha256")
        if about is not None and len(notices.setdefault(about, [])) < KEY_NOTICES_MAX:
            notices[about].append(_notice(claim))
    rows: list[tuple[str, str, str, bytes, str]] = []
    validators = dict.fromkeys(given.bft().members, "the trust policy")
    crossed = [member for epoch in followed.earlier if epoch not in given.earlier for member in epoch.members]
    for member in (*crossed, *followed.bft().members):
        validators.setdefault(member, "a transition proof")
    for member, known in validators.items():
        for use, key in (
            ("signs the log (Ed25519)", member.log),
            ("finalizes (Ed25519)", member.ed25519),
            ("finalizes (ML-DSA-44)", member.mldsa44),
        ):
            rows.append((member.name, member.jurisdiction, use, key, known))
    rows += _author_keys(claims.epoch_history)
    return tuple(
        [
            ReliedKey(owner, where, use, sha256(key).hexdigest(), known, tuple(notices.get(sha256(key).digest(), ())))
            for owner, where, use, key, known in rows
        ]
    )


def _author_keys(epoch_history: EpochHistory) -> list[tuple[str, str, str, bytes, str]]:
    """Return each distinct author key of any epoch; an author that rotated its key has several."""
    rows: dict[bytes, tuple[str, str, str, bytes, str]] = {}
    for epoch_info in epoch_history:
        known = (
            "the log's first entries"
            if epoch_info.change is None
            else f"the reconfiguration that began epoch {epoch_info.epoch}"
        )
        for member in epoch_info.members.members:
            if member.author_key is not None:
                row = (member.name, member.jurisdiction, "signs attestations (Ed25519)", member.author_key, known)
                rows.setdefault(member.author_key, row)
    return list(rows.values())


def _notice(claim: Claim[CompromiseNotice]) -> Notice:
    return Notice(claim.index, claim.author, claim.predicate.since, claim.predicate.cause)
