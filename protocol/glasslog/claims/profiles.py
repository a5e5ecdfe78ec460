"""What a body of law asks to be documented of a model, and which statements answer it (Q10).

A requirement that is *stated* is one that somebody answered for in the log. Whether the answer is enough, or true, is
for whoever the law appoints. What no type of statement can say is *not assessed*, and nobody left it out.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import TypeAlias

from glasslog.claims.claim import Claim
from glasslog.claims.ledger import Claims
from glasslog.claims.lineage import Lineage, list_segments
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.model import Model
from glasslog.predicates.release import ContentSummary, Release
from glasslog.predicates.rights import Rights
from glasslog.predicates.values import TENSORS

SYSTEMIC_RISK = 10**25  # FLOP: Regulation (EU) 2024/1689 Article 51(2)


class Coverage(Enum):
    """What became of a requirement."""

    STATED = "stated"
    MISSING = "missing"
    NOT_ASKED = "not asked"  # the law does not ask it of this model
    NOT_ASSESSED = "not assessed"  # no type of statement has a member for it


@dataclass(frozen=True, slots=True)
class Documented:
    """What became of it, by the leaves at ``indices``; of what is missing, those that leave it out."""

    coverage: Coverage
    indices: tuple[int, ...] = ()
    note: str = ""


@dataclass(frozen=True, slots=True)
class Requirement:
    """One thing that the law asks for."""

    name: str
    asks: str
    cites: str
    judge: Callable[[Claims, Lineage], Documented]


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
    gaps = [root.hex()[:16] for root, found in lineage.datasets.items() if not found]
    note = f"without statement: {', '.join(gaps)}" if gaps else ""
    stated = [one for found in lineage.datasets.values() for one in found]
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


def _downstream(claims: Claims, lineage: Lineage) -> Documented:
    described = [one for one in _models(claims, lineage) if one.said.description]
    licensed = _licensed(claims, lineage)
    gaps = [name for name, found in (("description", described), ("licence", licensed)) if not found]
    return _answer([*described, *licensed], f"no {' and no '.join(gaps)} is stated" if gaps else "")


def _risk(claims: Claims, lineage: Lineage) -> Documented:
    declared = max((int(one.said.compute or 0) for one in _summaries(claims, lineage)), default=0)
    if declared < SYSTEMIC_RISK:
        return Documented(Coverage.NOT_ASKED, (), "no training compute of 10^25 FLOP is declared")
    found = claims.of(Evaluation, TENSORS, lineage.root)
    return _answer(found, "" if found else "no evaluation is stated")


_ACT = "Regulation (EU) 2024/1689"
_GENERAL, _PROCESS = f"{_ACT} Annex XI 1(1)", f"{_ACT} Annex XI 1(2)"
PROFILES: dict[str, Requirements] = {
    "eu-gpai": (
        Requirement("tasks", "what it is meant to do, and in which AI systems", f"{_GENERAL}(a)", _unassessed),
        Requirement("acceptable-use", "which policies of acceptable use apply", f"{_GENERAL}(b)", _use),
        Requirement("release", "when it was released, and how it is distributed", f"{_GENERAL}(c)", _release),
        Requirement("architecture", "its architecture and number of parameters", f"{_GENERAL}(d)", _architecture),
        Requirement("modality", "modality and format of inputs and outputs", f"{_GENERAL}(e)", _unassessed),
        Requirement("licence", "its licence", f"{_GENERAL}(f)", _licence),
        Requirement("integration", "what it takes to build it into AI systems", f"{_PROCESS}(a)", _unassessed),
        Requirement("design", "design specifications, and the reasons for them", f"{_PROCESS}(b)", _unassessed),
        Requirement("training", "how it was trained, run by run", f"{_PROCESS}(b)", _training),
        Requirement("data", "what it was trained on, and where that is from", f"{_PROCESS}(c)", _data),
        Requirement("compute", "the computational resources of its training", f"{_PROCESS}(d)", _compute),
        Requirement("energy", "its known or estimated energy consumption", f"{_PROCESS}(e)", _unassessed),
        Requirement("content-summary", "a summary of training content", f"{_ACT} Article 53(1)(d)", _summary),
        Requirement("copyright", "a policy that keeps reservations of rights", f"{_ACT} Article 53(1)(c)", _copyright),
        Requirement(
            "downstream", "information for who builds on it", f"{_ACT} Article 53(1)(b), Annex XII", _downstream
        ),
        Requirement("systemic-risk", "evaluations, of a model with systemic risk", f"{_ACT} Article 55(1)(a)", _risk),
    )
}
"""Requirements by the profile's name. ``eu-gpai``: general-purpose models in the European Union."""
