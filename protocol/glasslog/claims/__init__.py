"""Check the attestations of an audited log for consistency, with the custody rules (specs/protocol/claims.md)."""

from typing import TYPE_CHECKING

from glasslog.lazy_exports import export_lazily

if TYPE_CHECKING:
    from glasslog.claims.attestation_index import Claims, ClaimsReader
    from glasslog.claims.digest_search import Hit, Search
    from glasslog.claims.lineage import Lineage, trace
    from glasslog.claims.mistaken_digests import identify
    from glasslog.claims.model_summary import Answer
    from glasslog.claims.rule_engine import RULE_SET, Outcome, Question, Result, Severity
    from glasslog.claims.rules import CUSTODY_RULES
    from glasslog.claims.usage_terms import Terms, list_terms
    from glasslog.claims.verdicts import (
        ClaimsResult,
        ClaimsVerdict,
        Judgement,
        SignerVerdict,
        check_claims,
        standing_sentence,
    )
else:
    __getattr__ = export_lazily(
        __name__,
        {
            "glasslog.claims.attestation_index": ["Claims", "ClaimsReader"],
            "glasslog.claims.digest_search": ["Hit", "Search"],
            "glasslog.claims.lineage": ["Lineage", "trace"],
            "glasslog.claims.mistaken_digests": ["identify"],
            "glasslog.claims.model_summary": ["Answer"],
            "glasslog.claims.rule_engine": ["RULE_SET", "Outcome", "Question", "Result", "Severity"],
            "glasslog.claims.rules": ["CUSTODY_RULES"],
            "glasslog.claims.usage_terms": ["Terms", "list_terms"],
            "glasslog.claims.verdicts": [
                "ClaimsResult",
                "ClaimsVerdict",
                "Judgement",
                "SignerVerdict",
                "check_claims",
                "standing_sentence",
            ],
        },
    )

__all__ = [
    "CUSTODY_RULES",
    "RULE_SET",
    "Answer",
    "Claims",
    "ClaimsReader",
    "ClaimsResult",
    "ClaimsVerdict",
    "Hit",
    "Judgement",
    "Lineage",
    "Outcome",
    "Question",
    "Result",
    "Search",
    "Severity",
    "SignerVerdict",
    "Terms",
    "check_claims",
    "identify",
    "list_terms",
    "standing_sentence",
    "trace",
]
