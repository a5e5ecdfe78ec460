"""Check which legal documentation requirements (EU AI Act) a model's attestations cover (Q10).

A requirement is *stated* if an attestation addresses it; whether that is sufficient or true is for the regulator to
decide. A requirement that the log cannot answer is *not assessed*, and counts against nobody.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_attribution import find_cited
from glasslog.claims.lineage.lineage import Lineage
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.lineage.usage_terms import Trait, read_traits
from glasslog.claims.rules.releases import count_flop, count_flop_error
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import ContentSummary, Release
from glasslog.predicates.usage_terms_and_reports import Rights

SYSTEMIC_RISK = 10**25  # FLOP; presumed above this: Regulation (EU) 2024/1689 Article 51(2)


class Coverage(Enum):
    """The status of a documentation requirement."""

    STATED = "stated"
    MISSING = "missing"
    NOT_ASKED = "not asked"  # the law does not require it for this model
    NOT_ASSESSED = "not assessed"  # the log cannot answer it


@dataclass(frozen=True, slots=True)
class RequirementResult:
    """A requirement's status, and the log indices of the attestations that cover it or omit the information."""

    coverage: Coverage
    indices: tuple[int, ...] = ()
    note: str = ""


type Check = Callable[[Claims, Lineage], RequirementResult]


@dataclass(frozen=True, slots=True)
class Requirement:
    """A documentation requirement: its text (``asks``), its legal source (``cites``) and its check."""

    name: str
    asks: str
    cites: str
    check: Check


type Requirements = Sequence[Requirement]


def _answer(found: Iterable[Claim[Predicate]], missing: str = "") -> RequirementResult:
    """Mark a requirement *missing*, with the note ``missing``, if that note is given; otherwise mark it *stated*."""
    indices = tuple(sorted({claim.index for claim in found}))
    return RequirementResult(Coverage.MISSING if missing else Coverage.STATED, indices, missing)


def _up_to_pins(lineage: Lineage, answer: RequirementResult) -> RequirementResult:
    """Note that a result does not cover the inputs of base models cited only by repository and commit (Q13)."""
    if not lineage.pins:
        return answer
    bases = ", ".join(str(pin.base) for pin in lineage.pins)
    return replace(answer, note="; ".join(filter(None, (answer.note, f"does not cover the Hub base {bases}"))))


def _models(claims: Claims, lineage: Lineage) -> list[Claim[Model]]:
    return claims.of(Model, TENSORS, lineage.root)


def _releases(claims: Claims, lineage: Lineage) -> list[Claim[Release]]:
    return claims.of(Release, TENSORS, lineage.root)


def _summaries(claims: Claims, lineage: Lineage) -> list[Claim[ContentSummary]]:
    return claims.of(ContentSummary, TENSORS, lineage.root)


def _licensed(claims: Claims, lineage: Lineage) -> list[Claim[Predicate]]:
    return [*(claim for claim in _models(claims, lineage) if claim.predicate.license), *_releases(claims, lineage)]


def _unassessed(_claims: Claims, _lineage: Lineage) -> RequirementResult:
    return RequirementResult(Coverage.NOT_ASSESSED)


def _use(claims: Claims, lineage: Lineage) -> RequirementResult:
    owners = {claim.author for claim in (*_models(claims, lineage), *_releases(claims, lineage))}
    terms = [claim for claim in claims.of(Rights, TENSORS, lineage.root) if claim.author in owners]
    policies = [claim for claim in terms if claim.predicate.assignee is None]
    if policies or not terms:
        return _answer(policies, "" if policies else "no terms of use are stated")
    return _answer(terms, "terms of use are stated only for individual parties")


def _release(claims: Claims, lineage: Lineage) -> RequirementResult:
    found = _releases(claims, lineage)
    return _answer(found, "" if found else "no release is stated")


def _architecture(claims: Claims, lineage: Lineage) -> RequirementResult:
    found = _models(claims, lineage)
    whole = [claim for claim in found if claim.predicate.architecture]
    if whole or not found:
        return _answer(whole, "" if whole else "the model has no attestation")
    return _answer(found, "the parameter count is stated, but not the architecture")


def _licence(claims: Claims, lineage: Lineage) -> RequirementResult:
    found = _licensed(claims, lineage)
    return _answer(found or _models(claims, lineage), "" if found else "no licence is stated")


def _training(claims: Claims, lineage: Lineage) -> RequirementResult:
    open_runs = [stage.run.predicate.name for stage in lineage.list_run_stages(claims) if not stage.has_ended]
    note = f"not closed: {', '.join(sorted(open_runs))}" if open_runs else ""
    missing = note if lineage.runs else "no training run is attested for this model"
    return _up_to_pins(lineage, _answer(lineage.runs.values(), missing))


def _data(_: Claims, lineage: Lineage) -> RequirementResult:
    stated = [claim for found in lineage.datasets.values() for claim in found]
    lacking = {
        "without an attestation": [root.hex()[:16] for root, found in lineage.datasets.items() if not found],
        "without a source": [
            claim.predicate.name for claim in stated if "sourceCategory" in claim.predicate.declared_unverified
        ],
        "without a record count": [claim.predicate.name for claim in stated if claim.predicate.records is None],
    }
    note = "; ".join(f"{gap}: {', '.join(names)}" for gap, names in lacking.items() if names)
    return _up_to_pins(lineage, _answer(stated, note if lineage.datasets else "no dataset is named"))


def _compute(claims: Claims, lineage: Lineage) -> RequirementResult:
    found = [claim for claim in _summaries(claims, lineage) if claim.predicate.compute is not None]
    if found:
        return _answer(found)
    stages = lineage.list_run_stages(claims)
    segments = [claim for stage in stages for claim in stage.segments]
    counted = [claim for claim in segments if claim.predicate.flop is not None or claim.predicate.compute_estimate]
    missing = ""
    if not counted or any(not stage.segments or stage.totals.without_flop for stage in stages):
        missing = "neither a content summary nor every training segment states the compute"
    elif any(stage.totals.lower_bounds for stage in stages):
        missing = "the recorded compute is only a lower bound, and no content summary states the compute"
    return _up_to_pins(lineage, _answer(counted, missing))


def _summary(claims: Claims, lineage: Lineage) -> RequirementResult:
    found = _summaries(claims, lineage)
    return _answer(found, "" if found else "no content summary is attested")


def _copyright(claims: Claims, lineage: Lineage) -> RequirementResult:
    found = _summaries(claims, lineage)
    silent = [
        claim.predicate.name
        for stated in lineage.datasets.values()
        for claim in stated
        if "crawled" in claim.predicate.source_category
        and (claim.predicate.reservation is None or claim.predicate.reservation.reserved == "not-checked")
    ]
    gaps = [] if found else ["no content summary states copyright measures"]
    gaps += [f"no check of rights reservations is attested: {', '.join(sorted(set(silent)))}"] if silent else []
    return _answer(found, "; ".join(gaps))


def _description(claims: Claims, lineage: Lineage) -> RequirementResult:
    described = [claim for claim in _models(claims, lineage) if claim.predicate.description]
    return _answer(described, "" if described else "no description is stated")


def _downstream(claims: Claims, lineage: Lineage) -> RequirementResult:
    """Check those items of the EU AI Act's Annex XII that attestations have fields for."""
    parts = [check(claims, lineage) for check in (_description, _use, _release, _architecture, _licence, _data)]
    gaps = [part.note for part in parts if part.coverage is Coverage.MISSING]
    indices = tuple(sorted({index for part in parts for index in part.indices}))
    return _up_to_pins(
        lineage, RequirementResult(Coverage.MISSING if gaps else Coverage.STATED, indices, "; ".join(gaps))
    )


def _has_systemic_risk(claims: Claims, lineage: Lineage) -> bool | None:
    """Whether declared or recorded training compute exceeds the systemic-risk threshold; None if it is unknown."""
    declared = [
        int(claim.predicate.compute) for claim in _summaries(claims, lineage) if claim.predicate.compute is not None
    ]
    recorded, gaps = count_flop(claims, lineage)
    error = count_flop_error(claims, lineage)
    if max([recorded - error, *declared]) > SYSTEMIC_RISK:
        return True
    if recorded + error > SYSTEMIC_RISK and (not declared or recorded > SYSTEMIC_RISK):
        return None  # an estimate this close to the threshold decides nothing
    is_complete = not gaps and all(node.cited for node in lineage.nodes.values() if node.kind is PartKind.RUN)
    return False if declared or is_complete else None


def _if_systemic(check: Check) -> Check:
    """Apply a requirement only to models with systemic risk."""

    def apply(claims: Claims, lineage: Lineage) -> RequirementResult:
        is_systemic = _has_systemic_risk(claims, lineage)
        if is_systemic is None:
            return RequirementResult(Coverage.NOT_ASSESSED, (), "the log does not have the total training compute")
        if is_systemic:
            return check(claims, lineage)
        note = "the stated training compute is at most 10^25 FLOP; the Commission can still designate the model"
        return RequirementResult(Coverage.NOT_ASKED, (), note)

    return apply


def _evaluations(claims: Claims, lineage: Lineage) -> RequirementResult:
    cited = [
        find_cited(claims, release, Evaluation, reference)
        for release in _releases(claims, lineage)
        for reference in release.predicate.evaluations
    ]
    found = claims.of(Evaluation, TENSORS, lineage.root)
    found += [claim for claim in cited if claim is not None and lineage.root in claim.digests(TENSORS)]
    return _answer(found, "" if found else "no evaluation is stated")


def _list_exempt_releases(claims: Claims, lineage: Lineage) -> list[Claim[Release]]:
    """Return the releases of weights under a free and open-source licence, unless the model has systemic risk."""
    found = [
        claim
        for claim in _releases(claims, lineage)
        if claim.predicate.access == "weights"
        and read_traits(claim.predicate.license) in (frozenset(), {Trait.SHARE_ALIKE})
    ]
    return [] if found and _has_systemic_risk(claims, lineage) else found


def _unless_open_source(check: Check) -> Check:
    """Apply the open-source exemption of Article 53(2) to a requirement, unless the requirement is covered anyway."""

    def apply(claims: Claims, lineage: Lineage) -> RequirementResult:
        answer, releases = check(claims, lineage), _list_exempt_releases(claims, lineage)
        if answer.coverage is Coverage.STATED or not releases:
            return answer
        note = f"exempt by Article 53(2), as its weights are released under {releases[0].predicate.license}"
        return RequirementResult(Coverage.NOT_ASKED, (releases[0].index,), note)

    return apply


def _exemption(claims: Claims, lineage: Lineage) -> RequirementResult:
    """Report the conditions of the AI Act's open-source exemption that cannot be checked from the log."""
    if releases := _list_exempt_releases(claims, lineage):
        note = "applied here, but valid only if the model has no systemic risk and is not monetised"
        return RequirementResult(Coverage.NOT_ASSESSED, (releases[0].index,), note)
    if _has_systemic_risk(claims, lineage):
        return RequirementResult(Coverage.NOT_ASKED, (), "there is no exemption for a model with systemic risk")
    return RequirementResult(Coverage.NOT_ASKED, (), "no release of its weights has a licence known to be open source")


_ACT = "Regulation (EU) 2024/1689"
_DOCUMENTATION: Sequence[tuple[str, str, str, Check]] = (
    ("tasks", "intended tasks, and the AI systems it can be integrated into", "Annex XI 1(1)(a)", _unassessed),
    ("acceptable-use", "acceptable use policies", "Annex XI 1(1)(b)", _use),
    ("release", "release date and methods of distribution", "Annex XI 1(1)(c)", _release),
    ("architecture", "its architecture and number of parameters", "Annex XI 1(1)(d)", _architecture),
    ("modality", "modality and format of inputs and outputs", "Annex XI 1(1)(e)", _unassessed),
    ("licence", "its licence", "Annex XI 1(1)(f)", _licence),
    ("integration", "technical means for integration into AI systems", "Annex XI 1(2)(a)", _unassessed),
    ("design", "design specifications, and the reasons for them", "Annex XI 1(2)(b)", _unassessed),
    ("training", "the training process, run by run", "Annex XI 1(2)(b)", _training),
    ("data", "the training datasets, their sources and numbers of records", "Annex XI 1(2)(c)", _data),
    ("compute", "the floating-point operations of its training", "Annex XI 1(2)(d)", _compute),
    ("energy", "its known or estimated energy consumption", "Annex XI 1(2)(e)", _unassessed),
    (
        "data-curation",
        "test and validation data; the data's type, scope, selection and curation; checks for unsuitability and bias",
        "Annex XI 1(2)(c)",
        _unassessed,
    ),
    ("training-time", "training time and other computational resources", "Annex XI 1(2)(d)", _unassessed),
    (
        "downstream",
        "description, acceptable use, release, architecture, licence and data sources, for integrators",
        "Article 53(1)(b), Annex XII 1(b), 1(c), 1(f), 1(h), 2(c)",
        _downstream,
    ),
    (
        "downstream-integration",
        "tasks, hardware, software versions, inputs and outputs, means of integration, data curation, for integrators",
        "Annex XII 1(a), 1(d), 1(e), 1(g), 2(a), 2(b), 2(c)",
        _unassessed,
    ),
)
_OBLIGATIONS: Sequence[tuple[str, str, str, Check]] = (
    ("content-summary", "a summary of training content", "Article 53(1)(d); template C(2025) 8311", _summary),
    ("copyright", "a copyright policy that respects rights reservations", "Article 53(1)(c)", _copyright),
    (
        "open-source-exemption",
        "public information on architecture and usage, to be exempt from Annexes XI and XII",
        "Article 53(2), Recital 103",
        _exemption,
    ),
    ("systemic-risk", "evaluations, for a model with systemic risk", "Article 55(1)(a)", _if_systemic(_evaluations)),
    (
        "systemic-risk-measures",
        "adversarial testing, risk mitigation, incident reports and cybersecurity",
        "Article 55(1), Annex XI section 2",
        _if_systemic(_unassessed),
    ),
)
PROFILES: dict[str, Requirements] = {
    "eu-gpai": (
        *(Requirement(name, asks, f"{_ACT} {at}", _unless_open_source(by)) for name, asks, at, by in _DOCUMENTATION),
        *(Requirement(name, asks, f"{_ACT} {at}", by) for name, asks, at, by in _OBLIGATIONS),
    )
}
"""Requirements by the profile's name. ``eu-gpai``: general-purpose models in the European Union."""
