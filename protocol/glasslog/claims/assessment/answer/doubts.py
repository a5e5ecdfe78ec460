"""Say why the absence of flags shows nothing, which turns NOT FLAGGED into UNKNOWN (AN1).

A doubt never removes a flag: what an old or unconfirmed copy of the log has against a model still counts.
"""

from __future__ import annotations

from dataclasses import dataclass

from glasslog.audit.report import Report, Verdict
from glasslog.claims.verdict.copy_age import check_age
from glasslog.ledger.timestamps import format_timestamp
from glasslog.text.sentences import say


@dataclass(frozen=True, slots=True, kw_only=True)
class Recency:
    """What a reader knows about the entries that its copy of the log may lack.

    Attributes:
        now: The reader's time, in seconds since 1970. None if the copy's age does not matter: it is the operator's own
            store, or the reader asks about the past.
        max_age: The reader's limit on that age in seconds, if it is not the default.
        witnessed_at: When the witnesses that the trust policy requires had cosigned, in seconds since 1970.
        is_past: Whether the reader chose the log's size.
        has_unwitnessed_refusal: Whether an entry that no witness has cosigned yet refuses the model (N10).
    """

    now: float | None = None
    max_age: float | None = None
    witnessed_at: int | None = None
    is_past: bool = False
    has_unwitnessed_refusal: bool = False

    def find_signed_ms(self, report: Report) -> int | None:
        """Return the time from which the copy's age is measured; None if the trust policy does not confirm it."""
        if not report.policy_confirms or report.cosigned is None:
            return None
        if self.witnessed_at is None:
            return 1_000 * report.cosigned
        return 1_000 * min(report.cosigned, self.witnessed_at)

    def find_excess_age(self, report: Report) -> float | None:
        """Return the copy's age in seconds if the reader does not accept it. It is negative if it is dated ahead."""
        signed_ms = self.find_signed_ms(report)
        if self.now is None or signed_ms is None:
            return None
        if check_age(signed_ms, self.now, self.max_age) is None:
            return None
        return self.now - signed_ms / 1_000

    def find_date_to_state(self, report: Report, last_height_ms: int) -> int | None:
        """Return the time of an answer that the reader has allowed to be old; None if it is about the present."""
        if self.is_past:
            return last_height_ms
        signed_ms = self.find_signed_ms(report)
        if self.now is None or signed_ms is None or self.find_excess_age(report) is not None:
            return None
        is_old_by_default = check_age(signed_ms, self.now) is not None
        return signed_ms if is_old_by_default else None


def list_doubts(report: Report, recency: Recency, *, lacks_documentation: bool) -> list[str]:
    """Return a sentence for each reason why a model without flags is UNKNOWN."""
    doubts: list[str] = []
    if report.verdict is not Verdict.INTACT:
        doubts.append(say("answer.why.unconfirmed"))

    signed_ms, age = recency.find_signed_ms(report), recency.find_excess_age(report)
    if signed_ms is not None and age is not None:
        doubts.append(say("answer.why.ahead" if age < 0 else "answer.why.stale", time=format_timestamp(signed_ms)))

    if recency.has_unwitnessed_refusal:
        doubts.append(say("answer.why.unwitnessed"))
    if lacks_documentation:
        doubts.append(say("answer.why.gaps"))
    return doubts
