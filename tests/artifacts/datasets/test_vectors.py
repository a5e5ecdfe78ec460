"""Roots, record shapes and refusals equal those that release 0.8.0 computed (D3, D4, D15, D16, D28)."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from support.generated_datasets import DATASETS, LINE_WAYS, judge_awkward_lines, judge_mutated_lines, measure_each_way

VECTORS = json.loads(Path(__file__).with_name("vectors.json").read_text())


@pytest.mark.parametrize("name", DATASETS)
def test_a_dataset_has_its_frozen_roots(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.fsync", lambda _file: None)  # which waits for all that other tests write
    assert measure_each_way(tmp_path, name) == VECTORS["datasets"][name]


def test_awkward_lines_have_their_frozen_keys_and_refusals() -> None:
    assert judge_awkward_lines() == VECTORS["awkward lines"]


@pytest.mark.parametrize("way", LINE_WAYS)
def test_mutated_lines_have_their_frozen_keys_and_refusals(way: str) -> None:
    assert judge_mutated_lines(way) == VECTORS["mutated lines"][way]
