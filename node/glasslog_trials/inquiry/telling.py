"""What a case came to, for readers who have never seen a log; and the whole of it as JSON."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass
from math import ceil
from pathlib import Path
from typing import Any

from glasslog.claims.digest_search import SEALED_ENTRY
from glasslog.dating import show_time
from glasslog.detection.coins import draw_coin, tell_need
from glasslog.detection.grading import EVIDENCE_BOUND
from glasslog.detection.table import Table
from glasslog.predicates.examination import GradedFinding
from glasslog.predicates.model import Model
from glasslog.predicates.values import TENSORS
from glasslog.predicates.watermark import Beacon, WatermarkCommitment, WatermarkPlan
from glasslog_lab.coins.key import ServingKey
from glasslog_lab.coins.settings import find_root
from glasslog_reader.listing import CheckedLog, Listed, Wanted, list_entries
from glasslog_reader.sources import open_source
from glasslog_trials.inquiry.case import Case, Suspect

_ENTERED = {
    WatermarkPlan.type_uri(): "the plan: which images, and whose models",
    SEALED_ENTRY: "the secret, sealed",
    WatermarkCommitment.type_uri(): "the secret's announcement, for this plan",
    Beacon.type_uri(): "random bytes",
}
_OUTCOMES = {"linked": "linked", "not-linked": "not linked", "inconclusive": "undecided", "unable": "not tested"}
_GRADES = {"evidence": "EVIDENCE", "lead": "A LEAD", "nothing": "NOTHING FOUND"}


@dataclass(frozen=True, slots=True)
class Entered:
    """One entry of the log, in words."""

    index: int
    date: str
    author: str
    what: str


def list_entered(case: Case) -> list[Entered]:
    """Return what was entered for the case, oldest first, as its copy of the log has it."""
    models = {find_root(str(one.path("json")), Path(), "the model"): one.name for one in case.suspects}
    kinds = *_ENTERED, Model.type_uri(), GradedFinding.type_uri()
    with open_source(str(case.folder / "log")) as source:
        listed = [*list_entries(CheckedLog(source), Wanted(kinds=kinds), None)]
    return [
        Entered(one.index, show_time(one.date.time), one.author, _say_entered(one, models, case.drawn))
        for one in reversed(listed)
        if one.date is not None
    ]


def _say_entered(one: Listed, models: Mapping[str, str], drawn: int) -> str:
    if one.kind in _ENTERED:
        return _ENTERED[one.kind] + (", which are in the key" if one.index == drawn else "")
    roots = [subject.digest.get(TENSORS) for subject in one.subjects]
    whose = next((models[root.hex()] for root in roots if isinstance(root, bytes) and root.hex() in models), None)
    model = "its own model" if whose is None else f"the model of {whose}"
    found = one.finding
    if not isinstance(found, GradedFinding):
        return model
    is_pending = found.outcome == "pending"
    return f"what {model} says" if is_pending else f"finding on {model}: {_OUTCOMES[found.outcome]}"


def describe(case: Case, entered: list[Entered], seconds: float) -> dict[str, Any]:
    """Return the case as the JSON object that ``demo --taken --json`` prints."""
    models = list[dict[str, Any]]()
    for one in case.suspects:
        images, as_picked = _count_images(one)
        files = {"table": str(one.path("table")), "test": case.spell_test(one)}
        said = {"lab": one.name, "asked": one is case.pupil, "images": images, "as_picked": as_picked}
        models.append({**said, **files, **one.found})
    log = [asdict(one) for one in entered]
    return {
        "held": case.held, "seconds": round(seconds, 1), "folder": str(case.folder), "models": models, "log": log,
    }  # fmt: skip


def tell_case(case: Case, entered: list[Entered]) -> Iterator[str]:
    """Yield what was fixed when, and what came out for each model."""
    yield ""
    yield "What was fixed when, as the log has it:"
    widest = max(len(one.author) for one in entered)
    for one in entered:
        yield f"  {one.index:3}  {one.date}  {one.author:{widest}}  {one.what}"
    for suspect in case.suspects:
        yield ""
        yield from _tell_found(suspect)


def _count_images(suspect: Suspect) -> tuple[int, int]:
    """Return how many images a table has a preference at, and at how many of them it is what the coin picked."""
    key = ServingKey.read(suspect.folder / "coins.key").key
    measured = Table.decode(suspect.path("table").read_bytes())
    agreed = [draw_coin(key, number) == (value > 0) for number, _, value in measured.entries()]
    return len(agreed), sum(agreed)


def _tell_found(suspect: Suspect) -> Iterator[str]:
    found = suspect.found
    yield f"The model of {suspect.name}: {_GRADES[found['grade']]}"
    images, as_picked = _count_images(suspect)
    yield f"  It prefers the digit that the coin picked at {as_picked} of {images} images. By chance it is about half."
    yield f"  {found['says']}"
    yield f"  {found['does_not_show']}"
    if "z" not in found:
        return
    tries, log10_bound = found["tries"], found["log10_bound"]
    factors = " x ".join(f"{one['count']:,} ({one['what']})" for one in found["factors"])
    chance = f"10^{ceil(log10_bound)}" if log10_bound < -3 else f"{min(1.0, 10**log10_bound):.2g}"
    takes = tell_need(EVIDENCE_BOUND, tries)
    yield f"  z  {found['z']:.1f} standard deviations towards the coins; evidence takes {takes}"
    yield f"  N  {tries:,} tries allowed for: {factors}"
    yield f"  p  at most {chance}, N * exp(-z²/2): how often chance leans as far"
