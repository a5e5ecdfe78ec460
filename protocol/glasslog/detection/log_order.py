"""Decide whether a log proves the order of entries that a test depends on (specs/protocol/findings.md, Z11).

Watermark and overlap tests assume that no party could reorder or rewrite their commitments. Whoever controls a log also
admits its members under any name, so outside a consortium the log cannot show that its controller is not a party.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from glasslog.bundle.encoding import PublisherBundle, decode_bundle
from glasslog.bundle.verifier import Verified
from glasslog.ledger.entry import Genesis, decode_leaf
from glasslog.ledger.independence import EpochLabels, Independence
from glasslog.predicates.examiner_results import GradedFinding, TestedRule
from glasslog.text.sentences import say

ORDER_RULE = "Z11"


@dataclass(frozen=True, slots=True)
class LoggedInput:
    """An entry that a test depends on: its log index, its epoch's label, and whether its log began with the waiver."""

    index: int
    independence: Independence
    has_waiver: bool

    @classmethod
    def of(cls, bundle: bytes, verified: Verified) -> LoggedInput:
        """Describe the entry of a verified proof bundle."""
        decoded = decode_bundle(bundle)
        genesis = decode_leaf((decoded.envelope if isinstance(decoded, PublisherBundle) else decoded).genesis)
        return cls(verified.index, verified.independence, isinstance(genesis, Genesis) and genesis.is_waived)


def check_order(inputs: Iterable[LoggedInput]) -> tuple[TestedRule, ...]:
    """Check that a consortium logged all inputs of a test. A log that never had the waiver needs no such check."""
    ordered = sorted(inputs, key=lambda entry: entry.index)
    for index, label in ((entry.index, entry.independence) for entry in ordered):
        if label.operator is not None:
            note = say("detection.order.operator", operator=label.operator, index=index)
            return (TestedRule(rule=ORDER_RULE, state="broken", note=note),)
        if not label.is_consortium:
            return (TestedRule(rule=ORDER_RULE, state="broken", note=say("detection.order.concentrated", index=index)),)
    held = TestedRule(rule=ORDER_RULE, state="held", note=say("detection.order.consortium"))
    return (held,) if any(entry.has_waiver for entry in ordered) else ()


def doubt_order(finding: GradedFinding, labels: EpochLabels, index: int) -> str | None:
    """Return why the finding at a log index cannot be evidence, or None if the log's order is no obstacle.

    A finding follows its inputs, so a reader needs only its own epoch, and the result of ``check_order`` in it.
    """
    if not labels.has_waiver:
        return None
    if not labels.at(index).is_consortium:
        return say("finding.order.controlled")
    return None if any(rule.rule == ORDER_RULE for rule in finding.rules) else say("finding.order.unchecked")
