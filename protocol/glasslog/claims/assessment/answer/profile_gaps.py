"""Word the gaps that count against a model only for a reader who gave a profile (AN1, AN10)."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.claims.assessment.answer.rows import AnswerItem, choose_limit, count_others, make_item
from glasslog.claims.assessment.compliance_profiles import Coverage, Requirement, RequirementResult
from glasslog.claims.lineage.lineage import Lineage
from glasslog.claims.rules.rule_engine import Outcome
from glasslog.claims.rules.verdicts import Judgement
from glasslog.text.sentences import say

_GAPS_MAX = 3  # in the lineage and the rules; a profile has a fixed number of requirements


def list_profile_gaps(
    documented: Sequence[tuple[Requirement, RequirementResult]],
    lineage: Lineage,
    judgement: Judgement,
    *,
    verbose: bool,
) -> list[AnswerItem]:
    """Return the missing documentation, the lineage's gaps and the undetermined rules; nothing without a profile."""
    if not documented:
        return []
    missing: list[AnswerItem] = []
    for requirement, result in documented:
        if result.coverage is Coverage.MISSING:
            text = f"{requirement.name}: {requirement.asks} [{requirement.cites}]"
            if result.note:
                text += f": {result.note}"
            missing.append(make_item([text], result.indices))

    gaps: list[AnswerItem] = []
    for fact, index in lineage.missing:
        indices = [index] if index >= 0 else []
        gaps.append(make_item([say("answer.profile.lineage", fact=fact)], indices))
    for checked in judgement.weighing:
        undetermined = [each for each in checked.kept if each.outcome is Outcome.UNABLE]
        for first in undetermined[:1]:
            sentence = say("answer.profile.rule", rule=checked.rule.name, fact=first.line.rstrip("."))
            gaps.append(make_item([sentence], first.indices))
    shown = gaps[: choose_limit(_GAPS_MAX, verbose=verbose)]
    return [*missing, *shown, *count_others(len(gaps) - len(shown))]
