"""Withdrawn weights never start, and every other approved model does, in a few seeded sequences of real commands."""

import ast
from collections import Counter
from pathlib import Path

import pytest

from system.sequences import model
from system.sequences.runner import run_sequence
from system.sequences.sequence import Sequence
from system.sequences.services import run_services

# Besides every operation, these have a withdrawn variant beside others, a renamed base, a rolled-back mirror,
# a withdrawal that the witness has not cosigned, and one that overlaps an update. In 117, a renamed base has
# another pinner than its fine-tune. In 765, an old mirror lacks only an entry about other files of a pinned model.
SEEDS = (117, 628, 663, 765, 798, 826)


def test_seeded_sequences_agree_with_the_model(tmp_path):
    with run_services(tmp_path / "log") as services:
        reports = [run_sequence(seed, services) for seed in SEEDS]
    for seed, report in zip(SEEDS, reports, strict=True):
        assert not report.failures, "\n".join([f"seed {seed}", *report.steps])

    counts = sum((report.counts for report in reports), Counter())
    outcomes = ("verdict: allowed", "verdict: refused", "refusal: source-withdrawn", "refusal: LIGHT-05")
    assert [name for name in (*Sequence.OPERATIONS, *outcomes, "overlapping commands") if not counts[name]] == []


@pytest.mark.unit
def test_the_model_imports_nothing_of_glasslog():
    nodes = ast.walk(ast.parse(Path(model.__file__).read_text()))
    imports = [ast.unparse(node) for node in nodes if isinstance(node, ast.Import | ast.ImportFrom)]
    assert imports == ["from dataclasses import dataclass"]
