"""A run publishes its loss only if it chose to, as a bounded curve (C6)."""

from __future__ import annotations

import math
from collections.abc import Iterable
from pathlib import Path

import pytest

from glasslog.encoding.statement import Statement, encode_statement
from glasslog.predicates.training import TrainingSegment
from glasslog_lab.recorder import Level, Recorder
from glasslog_lab.recorder.attestations import journal_statements
from glasslog_lab.recorder.journal import read_journal


def record(folder: Path, losses: Iterable[float | None], first_step: int = 1, **options: bool) -> list[Statement]:
    """Return the attestations of a run's segments."""
    recorder = Recorder(folder, level=Level.L0, every=10_000, seconds=600, **options).begin(first_step=first_step)
    for loss in losses:
        recorder.step(values={} if loss is None else {"loss": loss})
    recorder.close()
    return journal_statements(read_journal(recorder.path))[1:]


def list_points(segment: Statement) -> list[tuple[int, str | None]]:
    return [(point.step, point.mean) for point in TrainingSegment.read(segment).loss_curve]


def test_the_loss_is_private_by_default(tmp_path: Path) -> None:
    (segment,) = record(tmp_path, [1.2345])
    assert b"loss" not in encode_statement(segment)


def test_a_long_segment_has_32_means_that_cover_every_step(tmp_path: Path) -> None:
    (segment,) = record(tmp_path / "public", map(float, range(1, 1_001)), publish_loss=True)
    points = list_points(segment)
    assert (len(points), points[0], points[3], points[-1]) == (32, (31, "16"), (125, "109.5"), (1_000, "984.5"))
    (private,) = record(tmp_path / "private", map(float, range(1, 1_001)))
    assert len(encode_statement(segment)) - len(encode_statement(private)) < 700


def test_any_loss_gives_a_valid_attestation(tmp_path: Path) -> None:
    losses = [1.23456, None, -0.5, math.nan, -math.inf, 1e300, 9.99999e39, 1e-300, -0.0, 1.23456e-30]
    (segment,) = record(tmp_path, losses, publish_loss=True)
    assert list_points(segment) == [
        (1, "1.235"),
        (3, "-0.5"),
        (4, None),
        (5, None),
        (6, None),
        (7, f"1{'0' * 40}"),
        (8, "0"),
        (9, "0"),
        (10, f"0.{'0' * 29}1235"),
    ]


def test_a_run_without_losses_has_no_curve(tmp_path: Path) -> None:
    (segment,) = record(tmp_path, [None], publish_loss=True)
    assert b"loss" not in encode_statement(segment)


@pytest.mark.parametrize("is_public", [True, False])
def test_a_resumed_run_keeps_its_choice_and_says_so(
    tmp_path: Path, capfd: pytest.CaptureFixture[str], is_public: bool
) -> None:
    record(tmp_path, [2.0], publish_loss=is_public)
    assert "loss curve" not in capfd.readouterr().err
    *_, last = record(tmp_path, [1.0], first_step=2, publish_loss=not is_public)
    assert list_points(last) == ([(2, "1")] if is_public else [])
    assert f"with a {'public' if is_public else 'private'} loss curve" in capfd.readouterr().err
