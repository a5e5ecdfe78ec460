"""Predicates for examiners' results: findings that link two artifacts, training replays, and audit reports."""

from __future__ import annotations

from typing import Annotated, Final, Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import (
    Commitment,
    Count,
    Decimal,
    Flag,
    Name,
    Natural,
    Organisation,
    Resource,
    Text,
    Time,
)
from glasslog.predicates.schema import ChoiceKind, member, record

# Values of ``GradedFinding.test``, in their released spelling.
WATERMARK_TEST: Final = "coins"
FINGERPRINT_TEST: Final = "imprint"
KEYLESS_TEST: Final = "draws"
WEIGHT_WATERMARK_TEST: Final = "weight-watermark"


@record
class Method:
    """The method of an examination, in enough detail to repeat it."""

    name: Text = member("Name and version, with the paper or specification.")
    program: Resource | None = member("The program, by digest.", default=None)
    parameters: Text | None = member("The method's parameters.", default=None)


@record
class NullCalibration:
    """The test statistic's behaviour on unrelated pairs (its null distribution), which is needed to interpret it."""

    pairs: Natural = member("Number of unrelated pairs measured.")
    described: Text = member("Description of the unrelated pairs.")
    false_positive_rate: Decimal = member(
        "Fraction of the unrelated pairs beyond the threshold, or an upper confidence bound if there were none."
    )
    evidence: Resource | None = member("The measurements, by digest.", default=None)


@record
class Finding(Predicate):
    """Attest the outcome of a test of whether one artifact derives from another. It is not a verdict on anybody."""

    NAME = "finding"
    SUBJECTS = "The suspect artifact, by content root or another digest available to the examiner."
    SHOWS = "The examiner's claim of this test outcome, with this false positive rate."
    DOES_NOT_SHOW = (
        "The artifacts' order of creation (see the log's dates), the lack of a licence, or anybody's responsibility."
    )

    suspect: Resource = member("The examined artifact.")
    reference: Resource = member("The artifact that the suspect may derive from.")
    access: Literal["weights", "logits", "text", "metadata"] = member("The examiner's level of access to the suspect.")
    method: Method = member("The test method.")
    statistic: Decimal = member("The value of the test statistic.")
    threshold: Decimal = member("The statistic's threshold for a link, fixed in advance.")
    null_calibration: NullCalibration = member("The statistic's behaviour on unrelated pairs.")
    outcome: Literal["linked", "not-linked", "inconclusive"] = member("The outcome.")
    examiner: Organisation = member("The examining organisation.")
    limitations: Text = member("Limitations of the outcome.")


FILES_RULE = "B24"
"""The ``TestedRule`` that a suspect was measured with its own tokenizer and configuration (watermark.md)."""


@record
class TestedRule:
    """The result of one rule of the test procedure. Each rule prevents a specific kind of false accusation."""

    rule: Name = member("The rule: a code, or its name in the specification.")
    state: Literal["held", "broken", "unknown"] = member("Whether the rule was met.")
    note: Text | None = member("An explanation.", default=None)


@record
class Tries:
    """One multiple-testing factor: a number of attempts that the accuser had.

    The p-value bound includes their product.
    """

    what: Name = member("What the accuser could try repeatedly: statements, looks, suspects, keys.")
    count: Natural = member("Number of attempts.")
    note: Text | None = member("Where the count of attempts comes from.", default=None)


@record
class Share:
    """An estimated fraction with its confidence interval."""

    estimate: Decimal = member("The observed fraction.")
    low: Decimal = member("Lower bound.")
    high: Decimal = member("Upper bound.")
    confidence: Decimal = member("Confidence level of the interval, such as 0.95.")
    asked: Count | None = member("Sample size, so that anybody can recompute the interval.", default=None)
    found: Count | None = member("Number of matches in the sample.", default=None)


@record
class GradedFinding(Predicate):
    """Attest a test outcome that the testing program graded as *evidence*, *lead* or *nothing*. It is not a verdict."""

    NAME = "finding"
    VERSION = 2
    SUBJECTS = "The suspect artifact, by content root or another digest available to the examiner."
    SHOWS = (
        "The examiner's claim of this outcome and p-value bound under these rules. Anybody with the named files can "
        "repeat the test."
    )
    DOES_NOT_SHOW = (
        "The order in which the artifacts were made (see the log's dates), the lack of a licence, or anybody's "
        "responsibility. A negative result does not prove innocence."
    )

    test: Annotated[str, ChoiceKind(("coins", "imprint", "overlap", "draws"))] = member(
        "The kind of test: keyed watermark, weight fingerprint, dataset overlap or keyless sampling."
    )
    suspect: Resource = member("The examined artifact.")
    reference: Resource = member(
        "The artifact that was looked for: a model by content root, a dataset by records root, or a watermark key "
        "commitment by id."
    )
    access: Literal["weights", "logits", "text", "records"] = member("The examiner's level of access to the suspect.")
    method: Method = member("The test method.")
    outcome: Literal["linked", "not-linked", "inconclusive", "unable", "pending"] = member(
        "The outcome; pending if the suspect was measured but not yet tested."
    )
    grade: Literal["evidence", "lead", "nothing"] = member("The strength of the outcome, as determined by the rules.")
    statistic: Decimal | None = member(
        "The value of the test statistic, in standard deviations unless stated otherwise.", default=None
    )
    threshold: Decimal | None = member("The statistic's threshold for a link, fixed in advance.", default=None)
    log10_bound: Decimal | None = member(
        "Base-10 logarithm of the p-value bound, corrected for multiple testing.", default=None
    )
    tries: tuple[Tries, ...] = member("The multiple-testing factors in the bound.", default=())
    share: Share | None = member("The estimated fraction, for tests that give one.", default=None)
    null_calibration: NullCalibration | None = member(
        "The measured null distribution, for tests without a proven bound.", default=None
    )
    plan: Resource | None = member("The pre-registered test plan, by id.", default=None)
    measurement: Commitment | None = member(
        "The digest of the measurement file, which is the same in a `pending` finding and in its later test.",
        default=None,
    )
    rules: tuple[TestedRule, ...] = member("Each rule of the test procedure, and whether it was met.", default=())
    examiner: Organisation = member("The examining organisation.")
    says: Text = member("The outcome in words, with the reason if it is `unable` or `inconclusive`.")
    does_not_show: Text = member("Limitations of the outcome.")

    @classmethod
    def type_uris(cls) -> tuple[str, ...]:
        """Include the weight watermark's type, so that no reader of graded findings misses one."""
        return tuple(dict.fromkeys((cls.type_uri(), WeightWatermarkFinding.type_uri())))


@record
class SuspectSource:
    """The examiner's statement of where it obtained the suspect's files."""

    description: Text = member("Where and when the files were obtained.")
    independent: Flag = member("Whether every file, including the vocabulary, was obtained independently of the owner.")


@record
class MarkedCopy:
    """The watermarked copy of a model that a test looked for."""

    owner: Name = member("The author that announced the copy's key.")
    number: Count = member("The owner's number for the copy.")
    announced: Count = member("The log index of that announcement.")
    delivered: Count | None = member(
        "The log index of the sealed delivery; omitted unless it is older than the suspect.", default=None
    )


@record
class WeightWatermarkFinding(GradedFinding):
    """Attest the graded outcome of a test for one copy's weight watermark. It is not a verdict."""

    NAME = "weight-watermark-finding"
    VERSION = 1
    SUBJECTS = "The suspect model, by content root."
    DOES_NOT_SHOW = (
        "Who passed the copy on, that weights were copied, the ownership of the model, how much was used, or that "
        "other recipients were uninvolved. A negative result does not prove innocence."
    )

    test: Annotated[str, ChoiceKind((WEIGHT_WATERMARK_TEST,))] = member("The kind of test.")
    reference: Resource = member("The unmarked model by content root, with the id of the plan or of the announcement.")
    vocabulary: Commitment | None = member("The suspect's vocabulary, by digest; omitted if it has none.", default=None)
    source: SuspectSource | None = member("The source of the suspect's files.", default=None)
    copy: MarkedCopy | None = member("The copy that was tested for; omitted in a `pending` finding.", default=None)


@record
class ReplayedSegment:
    """The result of replaying one training segment."""

    segment: Commitment = member("The training segment, by its hash-chain head (glasslogHeadV1).")
    outcome: Literal["exact", "within-tolerance", "diverged", "unable"] = member("The outcome of the replay.")
    largest_difference: Decimal | None = member("The largest absolute difference in any parameter.", default=None)
    diverged_at: Count | None = member("The first step that differed.", default=None)
    reason: Text | None = member("The reason why the segment could not be replayed.", default=None)


@record
class Replay(Predicate):
    """Attest a replay of training segments, sampled with randomness that was unknown when the run was logged."""

    NAME = "replay"
    SUBJECTS = "The run, by the subject of its attestation."
    SHOWS = (
        "The examiner's claim of these outcomes for the sampled segments. `detectionProbability` is the chance of "
        "catching a run with one falsified segment."
    )
    DOES_NOT_SHOW = (
        "The correctness of unsampled segments beyond the detection probability, or the absence of unlogged training."
    )

    run: Commitment = member("The replayed run.")
    examiner: Organisation | None = member("The organisation that ran the replay, if not the author.", default=None)
    beacon: Resource = member(
        "The log checkpoint that seeded the sample; it must be later than the run's last segment."
    )
    segments: Count = member("Number of segments in the run.")
    draw: Name | None = member(
        "The sampling procedure, such as glasslog/replay/v2; glasslog/replay/v1 if omitted.", default=None
    )
    eligible: Count | None = member(
        "Number of segments that could be drawn, which are those with steps; all if omitted.", default=None
    )
    sampled: tuple[ReplayedSegment, ...] = member("The outcome for each sampled segment.")
    batches: Flag | None = member("Whether every replayed step's batch commitment was reproduced.", default=None)
    data_roots: tuple[Commitment, ...] = member(
        "The records roots that the examiner recomputed from the replay's data; omitted if any data is outside them.",
        default=(),
    )
    detection_probability: Decimal = member(
        "The chance of catching one falsified segment when s of S eligible ones are sampled: 1 - C(S-1, s) / C(S, s)."
    )
    tolerance: Decimal | None = member(
        "The largest difference that counts as within-tolerance; `note` says how it was measured.", default=None
    )
    outcome: Literal["exact", "within-tolerance", "diverged", "unable"] = member(
        "The worst outcome among the sampled segments."
    )
    environment: Commitment | None = member("Digest of the replay's environment.", default=None)
    same_environment: Literal["same", "different", "unknown"] = member(
        "Whether the replay's environment matches the run's."
    )
    note: Text | None = member("Notes on the procedure.", default=None)

    @property
    def worst_outcome(self) -> str:
        """The outcome that readers use. It is never better than a segment's, even if ``outcome`` says otherwise."""
        outcomes = {self.outcome, *(segment.outcome for segment in self.sampled)}
        return next(worst for worst in ("diverged", "unable", "within-tolerance", "exact") if worst in outcomes)


@record
class RuleResult:
    """The result of one custody rule: a consistency check across attestations."""

    rule: Name = member("Name of the rule.")
    severity: Literal["critical", "major", "minor", "note"] = member("The rule's severity.")
    result: Literal["pass", "fail", "not-applicable", "unable"] = member("The rule's result.")
    indices: tuple[Count, ...] = member("Log indices of the attestations involved.", default=())
    note: Text | None = member("An explanation.", default=None)


@record
class AuditReport(Predicate):
    """Attest an audit report by its digest, with its verdicts and the inputs needed to reproduce it."""

    NAME = "audit-report"
    SUBJECTS = "The report, by sha256, and the audited model, if any."
    SHOWS = (
        "The verdicts that the examiner reached with this software on this log at this size. Anybody can repeat the "
        "audit."
    )
    DOES_NOT_SHOW = "The truth of any attestation in the log, which an audit does not assess."

    question: Text = member("The question that the audit answers.")
    scope: Text = member("The scope of the audit.")
    origin: Name = member("The log's origin.")
    genesis: Commitment = member("sha256 of the genesis leaf.")
    size: Count = member("Size of the log.")
    root: Commitment = member("sha256: the log's Merkle root at the audited size.")
    policy: Commitment = member("sha256 of the policy file.")
    policy_source: Text = member("How the trust policy was obtained.")
    ledger: Literal["intact", "broken", "unable"] = member(
        "Verdict on the log's integrity: leaves, Merkle tree, signatures and hash chains."
    )
    signer: Literal["known", "unknown", "unable"] = member(
        "Verdict on whether the trust policy confirms the signers' keys."
    )
    claims: Literal["consistent", "inconsistent", "unable"] = member(
        "Verdict on whether the attestations are consistent."
    )
    world: Literal["not assessed"] = member("Verdict on whether the attestations are true; never assessed.")
    rules: tuple[RuleResult, ...] = member(
        "Results by rule, as many as fit in the attestation; the report has all of them.", default=()
    )
    rule_set: Name = member("Version of the rules.")
    software: Resource = member("The auditing software, by digest.")
    report: Resource = member("The report, by digest.")
    examiner: Organisation = member("The examining organisation.")
    finished: Time = member("Time when the audit finished, by the examiner's clock.")
    reply: Resource | None = member("The audited party's reply, by digest.", default=None)
