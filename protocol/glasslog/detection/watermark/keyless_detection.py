"""Keyless distillation test: use a model's own sampling randomness in place of a watermark (B19).

The lab knows the distribution from which each output token was sampled. A suspect that never saw the outputs cannot
predict the samples better than that distribution, except by chance. The distribution is self-reported, so the best
grade is a lead.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, Literal, NamedTuple

from glasslog.crypto.merkle import hash_leaf, root
from glasslog.detection.grading import LEAD_BOUND, Grade, grade
from glasslog.encoding.statement import Statement
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import KEYLESS_TEST, GradedFinding, Method, TestedRule, Tries
from glasslog.predicates.field_types import Commitment, Organisation, Resource
from glasslog.predicates.usage_terms_and_reports import ApiUsage
from glasslog.text.sentences import say

type Outcome = Literal["linked", "not-linked", "inconclusive", "unable"]

STRENGTHS = (0.01, 0.03, 0.1, 0.3, 1.0)
"""Betting fractions of the e-value mixture. Small fractions detect weak distillation best."""
LOG_RATIO_MAX = 6.0  # clip for one token's log-likelihood ratio
Z_THRESHOLD = 4.0  # z-score threshold
OUTPUTS_MIN = 20  # outputs on each side of a comparison; fewer give no variance estimate
DAY_METHOD = "draws-v1"  # of a sketch in `api-usage`
_METHOD = "exact draws v1 (specs/coins.md)"


class Fit(NamedTuple):
    """Test statistics of per-token scores against the sampled tokens, summed over token positions.

    ``surplus`` is the sampled tokens' score minus its expectation, and ``variance`` its variance under the null
    hypothesis. ``gains`` has the log e-value for each of ``STRENGTHS``.
    """

    places: int
    surplus: float
    variance: float
    gains: tuple[float, ...] = ()

    @property
    def z(self) -> float:
        """The z-score of the sampled tokens' total score, relative to its expectation under the null hypothesis."""
        if self.variance > 0:
            return self.surplus / math.sqrt(self.variance)
        return math.copysign(math.inf, self.surplus) if self.surplus else 0.0

    @property
    def log10_e(self) -> float:
        """log10 of the mean e-value. Under the null hypothesis it reaches x with probability at most 10^-x."""
        if not self.gains:
            return 0.0
        most = max(self.gains)
        average = math.fsum(math.exp(gain - most) for gain in self.gains) / len(self.gains)
        return (most + math.log(average)) / math.log(10)


def deviation(fit: Fit) -> float:
    """Return, as a z-score, how much better than chance the suspect predicts the sampled tokens.

    With ``gains``, the z-score is derived from the e-value, so it stays valid when a few tokens dominate.
    """
    return math.sqrt(2 * math.log(10) * max(0.0, fit.log10_e)) if fit.gains else abs(fit.z)


def sum_fits(fits: Iterable[Fit]) -> Fit:
    """Sum the test statistics of several sets of token positions."""
    parts = [*fits]
    gains = tuple([math.fsum(column) for column in zip(*(fit.gains for fit in parts), strict=True)])
    return Fit(
        sum(fit.places for fit in parts),
        math.fsum(fit.surplus for fit in parts),
        math.fsum(fit.variance for fit in parts),
        gains,
    )


def compare(group: Sequence[Fit], others: Sequence[Fit]) -> float | None:
    """Return the z-score by which the suspect fits ``group`` better than ``others``, or None for too few outputs.

    Variances are estimated from the outputs, so an error in the sampling distribution cancels. No bound is proven.
    """
    if min(len(group), len(others)) < OUTPUTS_MIN:
        return None
    (rate, variance), (other_rate, other_variance) = _find_rate(group), _find_rate(others)
    return (rate - other_rate) / math.sqrt(variance + other_variance) if variance + other_variance else 0.0


def _find_rate(fits: Sequence[Fit]) -> tuple[float, float]:
    """Return a ratio estimate of the fit (total surplus over total variance), and its squared standard error."""
    total = sum_fits(fits)
    if not total.variance:
        return 0.0, 0.0
    rate = total.surplus / total.variance
    squares = math.fsum((fit.surplus - rate * fit.variance) ** 2 for fit in fits)
    return rate, squares / total.variance**2 * len(fits) / (len(fits) - 1)


# --- daily commitment to served outputs -----------------------------------------------------------------


def digest_day(answers: Iterable[tuple[str, str]]) -> bytes:
    """Return the Merkle root of prompt and output pairs, independent of their order."""
    hashes = (sha256(text.encode("utf-8", "surrogatepass")).digest() for pair in answers for text in pair)
    return root(b"".join(sorted(hash_leaf(prompt + answer) for prompt, answer in zip(hashes, hashes, strict=True))))


def check_day(answers: Iterable[tuple[str, str]], usage: ApiUsage, author: str, seconds: int, leaf: int) -> TestedRule:
    """Check outputs against the daily commitment in an ``api-usage`` attestation (COINS-26)."""
    committed = [sketch.commitment.digest.get("sha256") for sketch in usage.sketches if sketch.method == DAY_METHOD]
    values = {"author": author, "time": format_timestamp(seconds * 1000), "leaf": leaf}
    if digest_day(answers) in committed:
        return TestedRule(rule="COINS-26", state="held", note=say("finding.draws.rule.day.held", **values))
    return TestedRule(rule="COINS-26", state="broken", note=say("finding.draws.rule.day.broken", **values))


def skip_day_check() -> TestedRule:
    """Return an *unknown* rule result, for a test that was given no logged commitment to the day's outputs."""
    return TestedRule(rule="COINS-26", state="unknown", note=say("finding.draws.rule.day.unknown"))


# --- evaluation -----------------------------------------------------------------------------------------


class GroupMeasurement(NamedTuple):
    """Measurements of a set of outputs: the suspect's fit to each output, and control statistics.

    ``checks`` do not involve the suspect. They stay near zero if the assumed sampling distribution is correct.
    """

    fits: Sequence[Fit] = ()
    checks: Sequence[Fit] = ()


@dataclass(frozen=True, slots=True)
class KeylessResult:
    """The result of a keyless distillation test.

    ``difference`` is the z-score of the account group's outputs against the other outputs.
    """

    outcome: Outcome
    grade: Grade
    says: str
    does_not_show: str
    fit: Fit
    log10_bound: float
    difference: float | None
    tries: int
    rules: tuple[TestedRule, ...]


def evaluate(group: GroupMeasurement, others: GroupMeasurement, day: TestedRule, tries: int = 1) -> KeylessResult:
    """Test one account group's outputs against the other outputs of the same day.

    ``tries`` is the total number of group and suspect combinations that were examined.
    """
    fit, difference = sum_fits(group.fits), compare(group.fits, others.fits)
    log10_bound = min(0.0, math.log10(tries) - fit.log10_e)
    distribution = _check_distribution(group.checks, others.checks)
    compared = _check_others(difference, len(group.fits), len(others.fits))
    broken = next((rule for rule in (distribution, day) if rule.state == "broken"), None)
    outcome: Outcome = "linked"
    if broken is not None:
        outcome, says = "unable", say("finding.watermark.unable", why=broken.note)
    elif log10_bound > LEAD_BOUND:
        outcome, says = "not-linked", say("finding.draws.not-linked")
    elif compared.state != "held":
        outcome, says = "inconclusive", say("finding.draws.inconclusive", why=compared.note)
    else:
        says = say("finding.draws.linked")
    missing = {
        "linked": say("finding.draws.does-not-show"),
        "unable": say("finding.watermark.does-not-show.unable"),
    }.get(outcome, say("finding.watermark.does-not-show.nothing"))
    rules = (distribution, compared, day)
    final_grade = grade(outcome, log10_bound, rules, at_best="lead")
    return KeylessResult(outcome, final_grade, says, missing, fit, log10_bound, difference, tries, rules)


def _check_distribution(group: Sequence[Fit], others: Sequence[Fit]) -> TestedRule:
    """Check that the tokens are consistent with the reconstructed sampling distribution (COINS-24)."""
    both = [sum_fits(pair) for pair in zip(group, others, strict=False)]
    farthest = max(map(deviation, (*group, *others, *both)), default=math.inf)
    if farthest <= Z_THRESHOLD:
        note = say("finding.draws.rule.chances.held", z=f"{farthest:.1f}")
        return TestedRule(rule="COINS-24", state="held", note=note)
    note = say("finding.draws.rule.chances.broken", z=f"{farthest:.1f}")
    return TestedRule(rule="COINS-24", state="broken", note=note)


def _check_others(difference: float | None, count: int, others: int) -> TestedRule:
    """Check that the suspect fits the group's outputs better than the other outputs of that day (COINS-25)."""
    if difference is None:
        note = say("finding.draws.rule.others.unknown", count=count, others=others, least=OUTPUTS_MIN)
        return TestedRule(rule="COINS-25", state="unknown", note=note)
    values = {"others": others, "z": f"{difference:.1f}"}
    if difference >= Z_THRESHOLD:
        return TestedRule(rule="COINS-25", state="held", note=say("finding.draws.rule.others.held", **values))
    return TestedRule(rule="COINS-25", state="broken", note=say("finding.draws.rule.others.broken", **values))


def make_finding(
    result: KeylessResult,
    suspect: Subject,
    own: Resource,
    *,
    answers: bytes,
    used: Sequence[Resource],
    parameters: str,
    examiner: Organisation,
) -> Statement:
    """Build the finding attestation of a keyless test, with numbers rounded conservatively.

    ``own`` is the lab's model, ``answers`` the SHA-256 of the group's file, and ``used`` the other inputs needed to
    repeat the test.

    Raises:
        DecodeError: PRED-nn, STMT-nn.
    """
    finding = GradedFinding(
        test=KEYLESS_TEST,
        suspect=Resource(name=suspect.name, digest=suspect.digest),
        reference=own,
        access="weights",
        method=Method(name=_METHOD, parameters=parameters),
        outcome=result.outcome,
        grade=result.grade,
        **_format_numbers(result),
        tries=(Tries(what=say("finding.draws.tries"), count=str(result.tries), note=say("finding.draws.tries.note")),),
        measurement=Commitment(digest={"sha256": answers}),
        rules=result.rules,
        evidence=tuple(used),
        examiner=examiner,
        says=result.says,
        does_not_show=result.does_not_show,
    )
    return finding.statement(suspect)


def _format_numbers(result: KeylessResult) -> dict[str, Any]:
    """Return the finding's numeric fields, or none if the test could not run."""
    if result.outcome == "unable":
        return {}
    numbers: dict[str, Any] = {"log10_bound": f"{math.ceil(result.log10_bound * 1_000) / 1_000 + 0.0:.3f}"}
    if result.difference is None:
        return numbers
    statistic = f"{math.floor(result.difference * 10_000) / 10_000 + 0.0:.4f}"
    return {**numbers, "statistic": statistic, "threshold": f"{Z_THRESHOLD:.4f}"}
