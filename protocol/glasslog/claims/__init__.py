"""Check the attestations of an audited log for consistency, with the custody rules (specs/protocol/claims.md)."""

from typing import TYPE_CHECKING

from glasslog.lazy_exports import export_lazily

if TYPE_CHECKING:
    from glasslog.claims.assessment.mistaken_digests import identify
    from glasslog.claims.index.attestation_index import Claims, ClaimsReader
    from glasslog.claims.index.digest_search import Hit, Search
    from glasslog.claims.lineage.lineage import Lineage, trace
    from glasslog.claims.lineage.usage_terms import Terms, list_terms
    from glasslog.claims.rules import CUSTODY_RULES
    from glasslog.claims.rules.rule_engine import RULE_SET, Outcome, Question, Result, Severity
    from glasslog.claims.rules.verdicts import (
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
            "glasslog.claims.index.attestation_index": ["Claims", "ClaimsReader"],
            "glasslog.claims.index.digest_search": ["Hit", "Search"],
            "glasslog.claims.lineage.lineage": ["Lineage", "trace"],
            "glasslog.claims.assessment.mistaken_digests": ["identify"],
            "glasslog.claims.rules.rule_engine": ["RULE_SET", "Outcome", "Question", "Result", "Severity"],
            "glasslog.claims.rules": ["CUSTODY_RULES"],
            "glasslog.claims.lineage.usage_terms": ["Terms", "list_terms"],
            "glasslog.claims.rules.verdicts": [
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
