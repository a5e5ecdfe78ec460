"""Tell a lab, before anything is sent, which logged terms concern how its model was made (claims.md, Q7)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.lineage.prohibitions import Breach, ProhibitedUse, list_prohibited_uses
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import list_subjects
from glasslog.predicates.training import ModelRole, TrainingRun, read_role
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.verify.result import Reason
from glasslog_host.text_files import quote
from glasslog_reader.lineage_rules_precheck import Problem, precheck

_FOUND_ROLES = (ModelRole.PART, ModelRole.UNSTATED)  # the recorder finds these, and the lab names the others
_PROHIBITED, _ROLE_NOT_STATED = "prohibited-use", "role-not-stated"


def list_terms_warnings(claims: Claims, root: bytes, own: OwnEntries) -> Iterator[Reason]:
    """Yield a warning for each prohibition in a model's lineage. ``claims`` include the unsent attestations."""
    assert own.lookup is not None, "terms are in a log"
    for prohibited in list_prohibited_uses(claims.effective(), root):
        use = prohibited.use
        is_sent = use.by.index < own.lookup.size
        if prohibited.breach is Breach.BROKEN and not is_sent and use.is_bound_by_own_terms:
            continue  # the custody rules have reported it as a conflict with a base or a part
        yield _describe(prohibited, own.author, is_sent=is_sent)


def _describe(prohibited: ProhibitedUse, author: str, *, is_sent: bool) -> Reason:
    use = prohibited.use
    terms = prohibited.terms
    source = use.digest.hex()[:16]
    if use.source.attestation is not None:
        source = f"{quote(use.source.attestation.predicate.name)} ({source})"
    user = f"{'run ' if isinstance(use.by.predicate, TrainingRun) else ''}{quote(use.by.predicate.name)}"
    if use.by.author != author:
        user += f" of {use.by.author}"
    fact = f"the terms of {terms.author} at log index {terms.index} prohibit {prohibited.action} of {source}"
    permission = f"ask {terms.author} whether you may publish this model"
    match prohibited.breach:
        case Breach.BROKEN:
            return Reason(_PROHIBITED, f"{fact}, which {user} did, and assessments will say so", permission)
        case Breach.CONDITIONAL:
            fact = f"{fact} under conditions that the log cannot check, and {user} made that use"
            return Reason(_PROHIBITED, fact, "read the conditions, and check that they do not apply")
        case Breach.LOGGED_LATER:
            return Reason(_PROHIBITED, f"{fact}, and claim to apply to {user}, which was logged before", permission)
        case Breach.ROLE_NOT_STATED:
            fact = f"{fact}, and {user} loaded that model without stating its role"
            step = "name it with --teacher if its outputs affected the updates, or else with --evaluator"
            if use.by.author != author:
                step = f"ask {use.by.author} whether it was a teacher"
            elif is_sent:
                step = f"withdraw attestation {use.by.id.hex()} as an error, then {step}"
            return Reason(_ROLE_NOT_STATED, fact, step)


def list_unasked_conflicts(
    statements: Sequence[Statement], problems: Sequence[Problem], own: OwnEntries
) -> list[Problem]:
    """Return the contradictions that exist only because unsent runs cite the models that the recorder found.

    The lab did not ask for these citations, so they must not stop a publication.
    """
    conflicts = [problem for problem in problems if problem.is_contradiction]
    if not conflicts:
        return []
    uncited = list(map(_drop_found_models, statements))
    if uncited == list(statements):
        return []
    remaining = precheck(uncited, own.author, own.lookup)
    return [problem for problem in conflicts if problem not in remaining]


def _drop_found_models(statement: Statement) -> Statement:
    if statement["predicateType"] != TrainingRun.type_uri():
        return statement
    run = TrainingRun.read(statement)
    others = tuple(model for model in run.other_models if read_role(model) not in _FOUND_ROLES)
    if others == run.other_models:
        return statement
    return replace(run, other_models=others).statement(*list_subjects(statement))
