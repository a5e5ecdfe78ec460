"""Tabulate the stages of a model's training for a report's appendix on the lineage (G13)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from glasslog.claims.assessment.source_names import list_names
from glasslog.claims.assessment.training_summary import ShownDataset, ShownStage, TrainingSummary
from glasslog.text.quoting import truncate
from glasslog.text.sentences import format_log_indices, say
from glasslog_reader.reporting.blocks import Block, Table, Text, quote

_HEADS = ("stage", "steps", "data", "sources", "history")
_NAMES_MAX = 10  # in a cell
_LETTERS_MAX = 80  # of a name


def lay_out_stages(training: TrainingSummary) -> Iterator[Block]:
    """Yield the table of all stages in the report, each with its author and log index."""
    heads = [say(f"page.stages.head.{head}") for head in _HEADS]
    rows = [_describe_stage(stage) for stage in training.stages]
    yield Table(say("page.stages"), heads, rows, (20, 8, 25, 25, 22))
    if notes := training.describe_notes(training.stages):
        yield Text(" ".join(quote(sentence, 1200) for sentence in notes), "note")


def _describe_stage(stage: ShownStage) -> list[str]:
    run = quote(truncate(stage.run, _LETTERS_MAX))
    return [
        f"{stage.number}. {run}\n{quote(stage.author, 80)}{format_log_indices([stage.index])}",
        say("page.stages.unknown") if stage.steps is None else f"{stage.steps:,}",
        _name_datasets(stage.datasets, stage.datasets_count),
        _name_datasets(stage.raw_sources, stage.raw_sources_count),
        " ".join(quote(sentence) for sentence in stage.describe_history()),
    ]


def _name_datasets(datasets: Sequence[ShownDataset], count: int) -> str:
    """Return the first names, and count the others."""
    names = [quote(dataset.name) for dataset in datasets[:_NAMES_MAX]]
    return list_names(names, _NAMES_MAX, count) or say("model.claims.unstated")
