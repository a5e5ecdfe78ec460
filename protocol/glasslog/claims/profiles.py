"""What a body of law asks to be documented of a model, and which statements answer it (Q10).

A requirement that is *stated* is one that somebody answered for in the log. Whether the answer is enough, or true, is
for whoever the law appoints. What the log cannot answer is *not assessed*, and counts against nobody.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import TypeAlias

from glasslog.claims.attribution import find_cited
from glasslog.claims.claim import Claim
from glasslog.claims.ledger import Claims
from glasslog.claims.licences import Trait, read_traits
from glasslog.claims.lineage import Lineage, PartKind
from glasslog.claims.rules.releasing import count_flop
from glasslog.claims.runs import list_segments
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.model import Model
from glasslog.predicates.release import ContentSummary, Release
from glasslog.predicates.rights import Rights
from glasslog.predicates.values import TENSORS

SYSTEMIC_RISK = 10**25  # FLOP; presumed above this: Regulation (EU) 2024/1689 Article 51(2)


class Coverage(Enum):
    """What became of a requirement."""

    STATED = "stated"
    MISSING = "missing"
    NOT_ASKED = "not asked"  # the law does not ask it of this model
    NOT_ASSESSED = "not assessed"  # the log cannot answer it


@dataclass(frozen=True, slots=True)
class Documented:
    """What became of it, by the leaves at ``indices``; of what is missing, those that leave it out."""

    coverage: Coverage
    indices: tuple[int, ...] = ()
    note: str = ""


Judge: TypeAlias = Callable[[Claims, Lineage], Documented]


@dataclass(frozen=True, slots=True)
class Requirement:
    """One thing that the law asks for."""

    name: str
    asks: str
    cites: str
    judge: Judge


Requirements: TypeAlias = Sequence[Requirement]


def _answer(found: Iterable[Claim[Predicate]], missing: str = "") -> Documented:
    """Return that it is stated, or what is missing."""
    indices = tuple(sorted({one.index for one in found}))
    return Documented(Coverage.MISSING if missing else Coverage.STATED, indices, missing)


def _up_to_pins(lineage: Lineage, answer: Documented) -> Documented:
    """Note that an answer leaves out what went into a pinned base (Q13)."""
    if not lineage.pins:
        return answer
    bases = ", ".join(str(pin.base) for pin in lineage.pins)
    return replace(answer, note="; ".join(filter(None, (answer.note, f"does not cover the pinned base {bases}"))))


def _models(claims: Claims, lineage: Lineage) -> list[Claim[Model]]:
    return claims.of(Model, TENSORS, lineage.root)


def _releases(claims: Claims, lineage: Lineage) -> list[Claim[Release]]:
    return claims.of(Release, TENSORS, lineage.root)


def _summaries(claims: Claims, lineage: Lineage) -> list[Claim[ContentSummary]]:
    return claims.of(ContentSummary, TENSORS, lineage.root)


def _licensed(claims: Claims, lineage: Lineage) -> list[Claim[Predicate]]:
    return [*(one for one in _models(claims, lineage) if one.said.license), *_releases(claims, lineage)]


def _unassessed(_claims: Claims, _lineage: Lineage) -> Documented:
    return Documented(Coverage.NOT_ASSESSED)


def _use(claims: Claims, lineage: Lineage) -> Documented:
    owners = {one.author for one in (*_models(claims, lineage), *_releases(claims, lineage))}
    terms = [one for one in claims.of(Rights, TENSORS, lineage.root) if one.author in owners]
    policies = [one for one in terms if one.said.assignee is None]
    if policies or not terms:
        return _answer(policies, "" if policies else "no terms of use are stated")
    return _answer(terms, "terms of use are stated for single parties alone")


def _release(claims: Claims, lineage: Lineage) -> Documented:
    found = _releases(claims, lineage)
    return _answer(found, "" if found else "no release is stated")


def _architecture(claims: Claims, lineage: Lineage) -> Documented:
    found = _models(claims, lineage)
    whole = [one for one in found if one.said.architecture]
    if whole or not found:
        return _answer(whole, "" if whole else "the model has no statement")
    return _answer(found, "the architecture is left out, the parameters are stated")


def _licence(claims: Claims, lineage: Lineage) -> Documented:
    found = _licensed(claims, lineage)
    return _answer(found or _models(claims, lineage), "" if found else "no licence is stated")


def _training(claims: Claims, lineage: Lineage) -> Documented:
    open_runs = [
        run.said.name
        for run in lineage.runs.values()
        if not (segments := list_segments(claims, run)) or segments[-1].said.closed not in ("finished", "aborted")
    ]
    note = f"not closed: {', '.join(sorted(open_runs))}" if open_runs else ""
    missing = note if lineage.runs else "no run is stated to have given this model"
    return _up_to_pins(lineage, _answer(lineage.runs.values(), missing))


def _data(_: Claims, lineage: Lineage) -> Documented:
    stated = [claim for found in lineage.datasets.values() for claim in found]
    lacking = {
        "without statement": [root.hex()[:16] for root, found in lineage.datasets.items() if not found],
        "without a source": [claim.said.name for claim in stated if "sourceCategory" in claim.said.declared_unverified],
        "without a number of records": [claim.said.name for claim in stated if claim.said.records is None],
    }
    note = "; ".join(f"{gap}: {', '.join(names)}" for gap, names in lacking.items() if names)
    return _up_to_pins(lineage, _answer(stated, note if lineage.datasets else "no data set is named"))


def _compute(claims: Claims, lineage: Lineage) -> Documented:
    found = [one for one in _summaries(claims, lineage) if one.said.compute is not None]
    if found:
        return _answer(found)
    segments = [list_segments(claims, run) for run in lineage.runs.values()]
    counted = [one for of_run in segments for one in of_run if one.said.flop is not None]
    is_whole = bool(segments) and all(segments) and len(counted) == sum(map(len, segments))
    missing = "" if is_whole else "neither a summary nor every segment of its runs states it"
    return _up_to_pins(lineage, _answer(counted, missing))


def _summary(claims: Claims, lineage: Lineage) -> Documented:
    found = _summaries(claims, lineage)
    return _answer(found, "" if found else "no summary is stated")


def _copyright(claims: Claims, lineage: Lineage) -> Documented:
    found = _summaries(claims, lineage)
    silent = [
        one.said.name
        for stated in lineage.datasets.values()
        for one in stated
        if "crawled" in one.said.source_category
        and (one.said.reservation is None or one.said.reservation.reserved == "not-checked")
    ]
    gaps = [] if found else ["no summary states any measures"]
    gaps += [f"reservations not looked for: {', '.join(sorted(set(silent)))}"] if silent else []
    return _answer(found, "; ".join(gaps))


def _description(claims: Claims, lineage: Lineage) -> Documented:
    described = [claim for claim in _models(claims, lineage) if claim.said.description]
    return _answer(described, "" if described else "no description is stated")


def _downstream(claims: Claims, lineage: Lineage) -> Documented:
    """Answer the points of Annex XII for which attestations have fields."""
    parts = [judge(claims, lineage) for judge in (_description, _use, _release, _architecture, _licence, _data)]
    gaps = [part.note for part in parts if part.coverage is Coverage.MISSING]
    indices = tuple(sorted({index for part in parts for index in part.indices}))
    return _up_to_pins(lineage, Documented(Coverage.MISSING if gaps else Coverage.STATED, indices, "; ".join(gaps)))


def _has_systemic_risk(claims: Claims, lineage: Lineage) -> bool | None:
    """Whether the declared or the recorded training compute is above the threshold; None if it is unknown."""
    declared = [int(claim.said.compute) for claim in _summaries(claims, lineage) if claim.said.compute is not None]
    recorded, gaps = count_flop(claims, lineage)
    if max([recorded, *declared]) > SYSTEMIC_RISK:
        return True
    is_complete = not gaps and all(node.cited for node in lineage.nodes.values() if node.kind is PartKind.RUN)
    return False if declared or is_complete else None


def _if_systemic(judge: Judge) -> Judge:
    """Apply a requirement only to models with systemic risk."""

    def apply(claims: Claims, lineage: Lineage) -> Documented:
        is_systemic = _has_systemic_risk(claims, lineage)
        if is_systemic is None:
            return Documented(Coverage.NOT_ASSESSED, (), "the log does not have the total training compute")
        if is_systemic:
            return judge(claims, lineage)
        note = "the stated training compute is at most 10^25 FLOP; the Commission can still designate the model"
        return Documented(Coverage.NOT_ASKED, (), note)

    return apply


def _evaluations(claims: Claims, lineage: Lineage) -> Documented:
    cited = [
        find_cited(claims, release, Evaluation, reference)
        for release in _releases(claims, lineage)
        for reference in release.said.evaluations
    ]
    found = claims.of(Evaluation, TENSORS, lineage.root)
    found += [claim for claim in cited if claim is not None and lineage.root in claim.digests(TENSORS)]
    return _answer(found, "" if found else "no evaluation is stated")


def _list_exempt_releases(claims: Claims, lineage: Lineage) -> list[Claim[Release]]:
    """Return the releases of weights under a free and open-source licence, unless the model has systemic risk."""
    found = [
        claim
        for claim in _releases(claims, lineage)
        if claim.said.access == "weights" and read_traits(claim.said.license) in (frozenset(), {Trait.SHARE_ALIKE})
    ]
    return [] if found and _has_systemic_risk(claims, lineage) else found


def _unless_open_source(judge: Judge) -> Judge:
    """Apply the exemption of Article 53(2) to a requirement. What is stated anyway remains stated."""

    def apply(claims: Claims, lineage: Lineage) -> Documented:
        answer, releases = judge(claims, lineage), _list_exempt_releases(claims, lineage)
        if answer.coverage is Coverage.STATED or not releases:
            return answer
        note = f"exempt by Article 53(2), as its weights are released under {releases[0].said.license}"
        return Documented(Coverage.NOT_ASKED, (releases[0].index,), note)

    return apply


def _exemption(claims: Claims, lineage: Lineage) -> Documented:
    """Name the conditions of the exemption that the log cannot show."""
    if releases := _list_exempt_releases(claims, lineage):
        note = "it is applied here, and holds only if the model has no systemic risk and is not monetised"
        return Documented(Coverage.NOT_ASSESSED, (releases[0].index,), note)
    if _has_systemic_risk(claims, lineage):
        return Documented(Coverage.NOT_ASKED, (), "there is no exemption for a model with systemic risk")
    return Documented(Coverage.NOT_ASKED, (), "no release of its weights has a licence known to be open source")


_ACT = "Regulation (EU) 2024/1689"
_DOCUMENTATION: Sequence[tuple[str, str, str, Judge]] = (
    ("tasks", "what it is meant to do, and in which AI systems", "Annex XI 1(1)(a)", _unassessed),
    ("acceptable-use", "which policies of acceptable use apply", "Annex XI 1(1)(b)", _use),
    ("release", "when it was released, and how it is distributed", "Annex XI 1(1)(c)", _release),
    ("architecture", "its architecture and number of parameters", "Annex XI 1(1)(d)", _architecture),
    ("modality", "modality and format of inputs and outputs", "Annex XI 1(1)(e)", _unassessed),
    ("licence", "its licence", "Annex XI 1(1)(f)", _licence),
    ("integration", "what it takes to build it into AI systems", "Annex XI 1(2)(a)", _unassessed),
    ("design", "design specifications, and the reasons for them", "Annex XI 1(2)(b)", _unassessed),
    ("training", "how it was trained, run by run", "Annex XI 1(2)(b)", _training),
    ("data", "the training datasets, their sources and numbers of records", "Annex XI 1(2)(c)", _data),
    ("compute", "the floating-point operations of its training", "Annex XI 1(2)(d)", _compute),
    ("energy", "its known or estimated energy consumption", "Annex XI 1(2)(e)", _unassessed),
    (
        "data-curation",
        "test and validation data; the data's type, scope, selection and curation; checks for unsuitability and bias",
        "Annex XI 1(2)(c)", _unassessed,
    ),
    ("training-time", "training time and other computational resources", "Annex XI 1(2)(d)", _unassessed),
    (
        "downstream", "description, acceptable use, release, architecture, licence and data sources, for integrators",
        "Article 53(1)(b), Annex XII 1(b), 1(c), 1(f), 1(h), 2(c)", _downstream,
    ),
    (
        "downstream-integration",
        "tasks, hardware, software versions, inputs and outputs, means of integration, data curation, for integrators",
        "Annex XII 1(a), 1(d), 1(e), 1(g), 2(a), 2(b), 2(c)", _unassessed,
    ),
)  # fmt: skip
_OBLIGATIONS: Sequence[tuple[str, str, str, Judge]] = (
    ("content-summary", "a summary of training content", "Article 53(1)(d); template C(2025) 8311", _summary),
    ("copyright", "a policy that keeps reservations of rights", "Article 53(1)(c)", _copyright),
    (
        "open-source-exemption", "public information on architecture and usage, to be exempt from Annexes XI and XII",
        "Article 53(2), Recital 103", _exemption,
    ),
    ("systemic-risk", "evaluations, of a model with systemic risk", "Article 55(1)(a)", _if_systemic(_evaluations)),
    (
        "systemic-risk-measures", "adversarial testing, risk mitigation, incident reports and cybersecurity",
        "Article 55(1), Annex XI section 2", _if_systemic(_unassessed),
    ),
)  # fmt: skip
PROFILES: dict[str, Requirements] = {
    "eu-gpai": (
        *(Requirement(name, asks, f"{_ACT} {at}", _unless_open_source(by)) for name, asks, at, by in _DOCUMENTATION),
        *(Requirement(name, asks, f"{_ACT} {at}", by) for name, asks, at, by in _OBLIGATIONS),
    )
}
"""Requirements by the profile's name. ``eu-gpai``: general-purpose models in the European Union."""
