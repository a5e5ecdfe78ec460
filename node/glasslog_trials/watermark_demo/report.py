"""Format the watermark demo's results as text and as JSON."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass
from math import ceil
from pathlib import Path
from typing import Any

from glasslog.claims.index.digest_search import SEALED_ENTRY
from glasslog.detection.grading import EVIDENCE_BOUND
from glasslog.detection.p_value_bound import format_required_z_score
from glasslog.detection.watermark.g_value_scoring import derive_g_value
from glasslog.detection.watermark.token_pair_score_table import Table
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.watermark import Beacon, WatermarkCommitment, WatermarkPlan
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.plan_settings import find_root
from glasslog_reader.entry_listing import EntryFilter, ListedEntry, list_entries, open_listing
from glasslog_reader.log_view import LogView
from glasslog_trials.watermark_demo.scenario import KEY_FILE, Suspect, WatermarkDemo

_DESCRIPTIONS = {
    WatermarkPlan.type_uri(): "test plan: the images and the suspects",
    SEALED_ENTRY: "commitment to the secret",
    WatermarkCommitment.type_uri(): "announcement of the secret for this plan",
    Beacon.type_uri(): "beacon value",
}
_OUTCOMES = {"linked": "linked", "not-linked": "not linked", "inconclusive": "inconclusive", "unable": "not tested"}
_GRADES = {"evidence": "EVIDENCE", "lead": "A LEAD", "nothing": "NOTHING FOUND"}


@dataclass(frozen=True, slots=True)
class TimelineEntry:
    """A log entry with a short description."""

    index: int
    date: str
    author: str
    what: str


def list_timeline(case: WatermarkDemo) -> list[TimelineEntry]:
    """List the demo's log entries, oldest first."""
    models = {find_root(str(suspect.path("json")), Path(), "the model"): suspect.name for suspect in case.suspects}
    kinds = *_DESCRIPTIONS, Model.type_uri(), GradedFinding.type_uri()
    with LogView(str(case.folder / "log"), None) as log:
        listed = [*list_entries(open_listing(log.witnessed.source), EntryFilter(kinds=kinds), None)]
    return [
        TimelineEntry(
            entry.index, format_timestamp(entry.date.time), entry.author, _describe_entry(entry, models, case.drawn)
        )
        for entry in reversed(listed)
        if entry.date is not None
    ]


def _describe_entry(entry: ListedEntry, models: Mapping[str, str], drawn: int) -> str:
    if entry.kind in _DESCRIPTIONS:
        return _DESCRIPTIONS[entry.kind] + (", used in the key" if entry.index == drawn else "")
    roots = [subject.digest.get(TENSORS) for subject in entry.subjects]
    whose = next((models[root.hex()] for root in roots if isinstance(root, bytes) and root.hex() in models), None)
    model = "its own model" if whose is None else f"the model of {whose}"
    found = entry.finding
    if not isinstance(found, GradedFinding):
        return model
    is_pending = found.outcome == "pending"
    return f"scores of {model}" if is_pending else f"finding on {model}: {_OUTCOMES[found.outcome]}"


def describe(case: WatermarkDemo, entered: list[TimelineEntry], seconds: float) -> dict[str, Any]:
    """Return the results as the JSON object that ``demo --distillation --json`` prints."""
    models = list[dict[str, Any]]()
    for suspect in case.suspects:
        images, as_picked = _count_images(suspect)
        files = {"table": str(suspect.path("table")), "test": case.format_test_command(suspect)}
        fields = {"lab": suspect.name, "asked": suspect is case.student, "images": images, "as_picked": as_picked}
        models.append({**fields, **files, **suspect.found})
    log = [asdict(entry) for entry in entered]
    return {
        "held": case.held,
        "seconds": round(seconds, 1),
        "folder": str(case.folder),
        "models": models,
        "log": log,
    }


def format_results(case: WatermarkDemo, entered: list[TimelineEntry]) -> Iterator[str]:
    """Yield the lines that show the log's timeline and each suspect's result."""
    yield ""
    yield "The log shows the order of events:"
    widest = max(len(entry.author) for entry in entered)
    for entry in entered:
        yield f"  {entry.index:3}  {entry.date}  {entry.author:{widest}}  {entry.what}"
    for suspect in case.suspects:
        yield ""
        yield from _format_finding(suspect)
    yield ""
    yield (
        "For text, glasslog watermarks with the tournament sampling of SynthID-Text (Dathathri et al., Nature 2024). "
        "It adds that the key, the test plan and the number of attempts are committed in the log before the suspect "
        "exists."
    )


def _count_images(suspect: Suspect) -> tuple[int, int]:
    """Count the scored images, and those on which the suspect prefers the label that the watermark key picks."""
    key = ServingKey.read(suspect.folder / KEY_FILE).key
    measured = Table.decode(suspect.path("table").read_bytes())
    agreed = [derive_g_value(key, number) == (value > 0) for number, _, value in measured.entries()]
    return len(agreed), sum(agreed)


def _format_finding(suspect: Suspect) -> Iterator[str]:
    found = suspect.found
    yield f"The model of {suspect.name}: {_GRADES[found['grade']]}"
    images, as_picked = _count_images(suspect)
    yield f"  It prefers the key's digit on {as_picked} of {images} images. Chance would give about half."
    yield f"  {found['says']}"
    yield f"  {found['does_not_show']}"
    if "z" not in found:
        return
    tries, log10_bound = found["tries"], found["log10_bound"]
    factors = " x ".join(f"{factor['count']:,} ({factor['what']})" for factor in found["factors"])
    p_value = f"10^{ceil(log10_bound)}" if log10_bound < -3 else f"{min(1.0, 10**log10_bound):.2g}"
    takes = format_required_z_score(EVIDENCE_BOUND, tries)
    yield f"  z  {found['z']:.1f} (z-score of the correlation with the key); evidence needs {takes}"
    yield f"  N  {tries:,} (multiple-testing factor): {factors}"
    yield f"  p  at most {p_value} (p-value bound, N * exp(-z²/2))"
