"""Check the attestations of an audited log for consistency, with the custody rules (specs/claims.md)."""

from glasslog.claims.answers import Answer
from glasslog.claims.assessing import Assessment, assess
from glasslog.claims.ledger import Claims, ClaimsReader, identify
from glasslog.claims.lineage import Lineage, trace
from glasslog.claims.profiles import PROFILES, Coverage
from glasslog.claims.rule import CUSTODY_RULES, RULE_SET, Outcome, Question, Result, Severity
from glasslog.claims.search import Hit, Search
from glasslog.claims.terms import Terms, list_terms
from glasslog.claims.verdicts import (
    ClaimsResult,
    ClaimsVerdict,
    Judgement,
    SignerVerdict,
    judge_claims,
    standing_sentence,
)

__all__ = [
    "CUSTODY_RULES", "PROFILES", "RULE_SET", "Answer", "Assessment", "Claims", "ClaimsReader", "ClaimsResult",
    "ClaimsVerdict", "Coverage", "Hit", "Judgement", "Lineage", "Outcome", "Question", "Result", "Search", "Severity",
    "SignerVerdict", "Terms", "assess", "identify", "judge_claims", "list_terms", "standing_sentence",
    "trace",
]  # fmt: skip
