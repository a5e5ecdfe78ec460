"""Decide which warnings refuse a model (specs/protocol/verdict.md, VD5).

Any validator can log evidence, a diverged replay or a pin with other bytes, and up to f validators may be dishonest
(T1). If that refused a model, one of them could stop any model for everybody. It therefore only warns, until it comes
from f + 1 validators or from an author whom the reader has chosen to rely on.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.compromised_keys import find_enough_validators
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.verdict.objections import Code, Level, Objection
from glasslog.predicates.base import Predicate


def corroborate(claims: Claims, found: Sequence[Objection], relied_on: Collection[str]) -> list[Objection]:
    """Return the objections in the same order, with those warnings made refusals that are corroborated.

    ``relied_on`` are the work's author and the authors whom the reader accepts. ``claims`` has those whom it trusts.
    """
    warnings = [objection for objection in found if objection.level is Level.WARNING]
    agreed_codes = _list_agreed_codes(claims, warnings)

    weighed: list[Objection] = []
    for objection in found:
        if objection.level is not Level.WARNING:
            weighed.append(objection)
            continue
        # Each warning is weighed by its own author. Otherwise a reader who has accepted the result of a trusted
        # examiner could be stopped again by any validator.
        author = _find_cause(claims, objection).author
        is_relied_on = author in relied_on or author in claims.examiners
        weighed.append(replace(objection, is_corroborated=is_relied_on or objection.code in agreed_codes))
    return weighed


def _list_agreed_codes(claims: Claims, warnings: Sequence[Objection]) -> set[Code]:
    """Return the codes of which f + 1 validators have each caused a warning, so that at least one is honest."""
    if not claims.epoch_history:
        return set()  # A proof file does not show how many validators an epoch has.

    causes_by_code: dict[Code, list[Claim[Predicate]]] = {}
    for warning in sorted(warnings, key=lambda objection: objection.indices):
        causes_by_code.setdefault(warning.code, []).append(_find_cause(claims, warning))
    return {code for code, causes in causes_by_code.items() if find_enough_validators(claims.epoch_history, causes)}


def _find_cause(claims: Claims, warning: Objection) -> Claim[Predicate]:
    """Return the finding, the replay or the other pin that a warning reports."""
    cause = claims.everyone.logged.with_publishers.at(warning.indices[0])
    assert cause is not None, "the checks have read that entry"
    return cause
