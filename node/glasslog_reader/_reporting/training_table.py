"""Tabulate the stages of a model's training: a selection for a report's first page, and all of them later (G13)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from glasslog.claims.assessment.source_names import list_names
from glasslog.claims.assessment.training_summary import (
    NAMES_SHOWN,
    STAGES_MAX,
    STAGES_SHOWN,
    ShownDataset,
    ShownStage,
    TrainingSummary,
)
from glasslog.text.quoting import truncate
from glasslog.text.sentences import format_log_indices, say
from glasslog_reader._reporting.blocks import Block, Table, Text, quote

_SHORT_TABLE_MAX = 3  # stages
_HEADS = ("stage", "steps", "data", "sources", "history")


class _Limits(NamedTuple):
    """The most stages in a table, names in a cell, and characters in a cell's names and in a run's name."""

    stages: int
    names: int
    letters: int
    run_letters: int


_FIRST_PAGE, _SECTION = _Limits(STAGES_SHOWN, NAMES_SHOWN, 48, 24), _Limits(STAGES_MAX, 10, 800, 80)


def has_long_table(training: TrainingSummary | None) -> bool:
    """Return whether the first page's table of stages leaves room only for a compact family."""
    return training is not None and training.stages_count > _SHORT_TABLE_MAX


def lay_out_stages(training: TrainingSummary, author: str) -> Iterator[Block]:
    """Yield the first page's table of the stages that led to this author's model, and notes on what it omits."""
    shown = training.select(_FIRST_PAGE.stages)
    rows = [
        _describe_stage(stage, _FIRST_PAGE, "" if stage.author == author else f", by {quote(stage.author, 80)}")
        for stage in shown
    ]
    yield Table(say("page.stages"), _list_heads(), rows, (13, 7, 24, 25, 31))
    notes = [quote(sentence, 1200) for sentence in training.describe_notes(shown)]
    if any(_describe_stage(stage, _FIRST_PAGE, "") != _describe_stage(stage, _SECTION, "") for stage in shown) or (
        len(shown) < training.stages_count
    ):
        notes.append(say("page.stages.more", section=say("section.lineage")))
    if notes:
        yield Text(" ".join(notes), "note")


def lay_out_all_stages(training: TrainingSummary) -> Iterator[Block]:
    """Yield the table of all stages in the report, each with its author and log index."""
    rows = [
        _describe_stage(stage, _SECTION, f"\n{quote(stage.author, 80)}{format_log_indices([stage.index])}")
        for stage in training.stages
    ]
    yield Table(say("page.stages"), _list_heads(), rows, (20, 8, 25, 25, 22))
    if notes := training.describe_notes(training.stages):
        yield Text(" ".join(quote(sentence, 1200) for sentence in notes), "note")


def _list_heads() -> list[str]:
    return [say(f"page.stages.head.{head}") for head in _HEADS]


def _describe_stage(stage: ShownStage, limits: _Limits, attribution: str) -> list[str]:
    unstated = say("model.claims.unstated")
    return [
        f"{stage.number}. {quote(truncate(stage.run, limits.run_letters))}{attribution}",
        say("page.stages.unknown") if stage.steps is None else f"{stage.steps:,}",
        _name_datasets(stage.datasets, stage.datasets_count, limits) or unstated,
        _name_datasets(stage.raw_sources, stage.raw_sources_count, limits) or unstated,
        " ".join(quote(sentence) for sentence in stage.describe_history()),
    ]


def _name_datasets(datasets: Sequence[ShownDataset], count: int, limits: _Limits) -> str:
    """Return as many names as fit, and at least the start of the first, and count the others."""
    names = [truncate(dataset.name, limits.letters) for dataset in datasets[: limits.names]]
    while len(names) > 1 and len(", ".join(names)) > limits.letters:
        names.pop()
    return list_names([quote(name) for name in names], limits.names, count)
