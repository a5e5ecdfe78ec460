"""A journal that a release wrote always gives the same attestations."""

from __future__ import annotations

import json
import lzma
from pathlib import Path

import pytest

from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.journal import read_journal
from support.command_line import run_cli
from surface.stored import COMMITS, FOLDER, find_releases, make_cases, read_expected, unpack_sample

# What 0.7.0 attested of each journal, by release and by ARCHIVE/PATH.
ATTESTED = json.loads(lzma.decompress((FOLDER / COMMITS["0.7.0"] / "journal_attestations.json.xz").read_bytes()))


def attest(journal: Path) -> object:
    return run_cli("attest", "run", journal, "--json", cwd=journal.parent.parent).json["statements"]


@pytest.mark.parametrize("release", make_cases(list(ATTESTED)))
def test_journal_gives_the_attestations_of_0_7(release: str, tmp_path: Path) -> None:
    for archive in {Path(name).parts[0] for name in ATTESTED[release]}:
        unpack_sample(release, archive.removesuffix(".tar.xz"), tmp_path / archive)
    for name, statements in ATTESTED[release].items():
        assert statements
        assert attest(tmp_path / name) == statements, name


@pytest.mark.parametrize("release", find_releases("two_optimizers"))
def test_run_with_two_optimizers_gives_its_released_attestations(release: str, tmp_path: Path) -> None:
    """``tests/frameworks/test_resumed_jobs.py`` continues and replays these runs."""
    unpack_sample(release, "two_optimizers", tmp_path)
    assert attest(tmp_path / "glasslog-records/run.journal") == read_expected(tmp_path)["statements"]


@pytest.mark.parametrize(("version", "step_rule", "steps"), [("0.7.0", None, 8), ("0.8.0", "2", 4)])
def test_step_rule_2_counts_the_calls_of_two_optimizers_once(
    version: str, step_rule: str | None, steps: int, tmp_path: Path
) -> None:
    journal = read_journal(unpack_sample(COMMITS[version], "two_optimizers", tmp_path) / "glasslog-records/run.journal")
    assert (journal.chain.start.environment.get("step-rule"), journal.counts.steps) == (step_rule, steps)


def test_run_lists_its_other_models_and_cited_datasets(tmp_path: Path) -> None:
    unpack_sample(COMMITS["0.8.0"], "two_optimizers", tmp_path)
    inputs = read_inputs(tmp_path / "glasslog-records/run.journal")
    assert [(model.role, Path(model.location).name) for model in inputs.models] == [("evaluator", "judge")]
    assert len(inputs.cited_datasets) == 1
