"""``bench watermark`` with its real models, made so small that they learn in seconds."""

from __future__ import annotations

import gzip
import json
from pathlib import Path

import numpy as np
import pytest

from support.command_line import invoke
from support.paths import SPECS

torch = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytest.importorskip("tokenizers", reason="tokenizers is not installed: `deploy/run frameworks` has it")

PAGES = SPECS


@pytest.fixture
def texts(tmp_path: Path) -> Path:
    folder = tmp_path / "texts"
    folder.mkdir()
    for number, page in enumerate(sorted(PAGES.rglob("*.md"))):
        data = page.read_bytes()
        if number % 2:
            (folder / f"{number}-{page.stem}.dict.dz").write_bytes(gzip.compress(data))
        else:
            (folder / f"{number}-{page.stem}.txt").write_bytes(data.decode().encode("utf-16"))
    return folder


def test_a_trial_runs_through_and_a_second_run_adds_nothing(
    texts: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """So little training teaches nobody anything; that coins fell is seen in the answers themselves."""
    from glasslog_trials.calibration.watermark import experiment, model_training
    from glasslog_trials.calibration.watermark import experiment as examination
    from glasslog_trials.calibration.watermark import results as students
    from glasslog_trials.calibration.watermark.null_distribution import derive_all_g_values
    from glasslog_trials.calibration.watermark.training_text_loader import read_texts

    for module, name, value in (
        (model_training, "LEARNT_FIRST", 400),
        (model_training, "LEARNT_LAST", 128),
        (model_training, "_LEARNT_BY_TOKENIZER", 500),
        (examination, "LEARNT_LAST", 128),
        (examination, "READ", 48),
        (examination, "ANSWERED", 48),
        (students, "SEEDS", range(1)),
        (students, "SHARES", (1.0,)),
        (experiment, "WRONG_KEYS", 50),
    ):
        monkeypatch.setattr(module, name, value)
    path = tmp_path / "results.json"
    words = ["bench", "watermark", "--texts", str(texts), "-o", str(path)]
    shown = invoke(*words, catch_exceptions=False).stdout
    results = json.loads(path.read_text())
    assert len(results["students"]) == 4 + 2 * len(students.EVASIONS)
    for row in results["students"]:
        assert abs(row["by_text"]) < 5.3
        assert ("by_model" in row) == (row["evasion"] != students.TOKENIZER)
    assert results["wrong_keys"]["by_model"]["guilty"]["students"] == 2
    assert "50 wrong keys, 2 students, innocent: z by its text has mean" in shown

    before = path.read_bytes()
    said = invoke(*words, "--json", catch_exceptions=False).stdout
    assert json.loads(said)["students"] == results["students"]
    assert path.read_bytes() == before

    here = model_training.ModelFactory(read_texts(texts), path.with_suffix(".kept"))
    answers = here.answers(1)[:, model_training.PROMPT - 1 :]
    fallen = [
        np.bitwise_count(derive_all_g_values(here.key(one), 512) & 63)[answers[:, :-1], answers[:, 1:]]
        for one in (1, 2)
    ]
    assert fallen[0].mean() > 3.2 > fallen[1].mean() > 2.8  # of six coins
