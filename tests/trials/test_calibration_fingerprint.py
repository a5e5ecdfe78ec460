"""``bench fingerprint``: small models trained here, strangers and copies (specs/protocol/fingerprint.md, F10)."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from glasslog_cli.__main__ import run
from glasslog_lab.detection.fingerprint import findings
from glasslog_trials.calibration.condition_names import describe
from glasslog_trials.calibration.fingerprint import begin, measure_accuracy, train
from support.fingerprint_models import make_model, save
from support.paths import TESTS
from support.weights_files import torch_zip_of

MEASURED = TESTS / "vectors" / "imprints-found.json"


def test_strangers_are_not_linked_and_copies_are(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["bench", "fingerprint", "--pairs", "8", "--copies", "2", "--json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert [(one["pairs"], one["linked"]) for one in found["first"] + found["second"]] == [(1, 0)] * 8
    assert [(one["kind"], one["linked"]) for one in found["copies"] if one["pairs"]] == [
        ("trained on with other data", 1),
        ("rounded to 4 bits", 1),
    ]
    assert found["bound"] == 0.5272  # 1 - 0.05**(1/4), rounded up
    assert [(one["pairs"], one["linked"]) for one in found["unstruck"]] == [(1, 1), (1, 1)]
    assert 0 < found["cost"] < 20
    assert found["trace_cost"] > 1  # it hashes the model too


def test_any_model_shows_which_changes_its_imprint_survives(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    model = save(tmp_path / "model.pt", make_model(1, 4), torch_zip_of)
    assert run(["bench", "fingerprint", "--changes", str(model), "--json"]) == 0
    found = {one["change"]: (one["public"], one["sealed"]) for one in json.loads(capsys.readouterr().out)["changes"]}
    assert found["rounded to 3 bits"] == found["pruned by 80 %"] == found["half of a merge with a stranger"] == (4, 4)
    assert found["rows shuffled, rounded to 4 bits"] == (0, 4)
    assert found["rows and columns shuffled"] == found["rotated"] == (0, 0)


def test_what_is_traced_has_learned() -> None:
    first = begin(1)
    assert measure_accuracy(first) < 0.3
    assert measure_accuracy(train(first, 1)) > 0.8


def write_figures(found: dict[str, Any]) -> Iterator[str]:
    """Yield what the page says of strangers and copies, as it stands there."""
    for both in zip(found["first"], found["second"], strict=True):
        highest = [f"{one['z']:.1f}" if one["z"] else "all excluded" for one in both]
        halves = [f"{one['linked']} of {one['pairs']} | {z}" for one, z in zip(both, highest, strict=True)]
        yield f"| {describe(both[0]['kind'])} | {' | '.join(halves)} |"
    yield f"linked in at most {100 * found['bound']:.1f} % of cases (95 % confidence)."
    for one in found["copies"]:
        yield f"| {describe(one['kind'])} | {one['linked']} of {one['pairs']} | {round(one['z'])} |"


def test_page_and_findings_say_what_was_measured() -> None:
    found = json.loads(MEASURED.read_text())
    page = (MEASURED.parents[2] / "specs" / "protocol/fingerprint.md").read_text()
    assert [said for said in write_figures(found) if said not in page] == []
    assert str(sum(one["pairs"] for one in found["second"])) == findings._PAIRS
    assert found["bound"] <= float(findings._RATE)
