"""The findings of a dataset run so far, apart from the record keys."""

from __future__ import annotations

from dataclasses import dataclass, field

from glasslog_artifacts.datasets.execution.scheduler import FilePosition, TaskResult
from glasslog_artifacts.datasets.index.index_file import DatasetFile
from glasslog_artifacts.datasets.options import ReaderNotes, ReadPlan
from glasslog_artifacts.datasets.record_schema import ShapeCollector


@dataclass(slots=True)
class RunSummary:
    """A dataset run's results so far, without record keys: the finished ``files``, and the next up to ``mark``."""

    files: list[DatasetFile] = field(default_factory=list[DatasetFile])
    md5: dict[str, bytes] = field(default_factory=dict[str, bytes])
    mark: FilePosition | None = None
    records: int = 0
    in_files: int = 0  # records in the finished files
    sequences: int = 0
    without_text: int = 0
    urls: int = 0
    shapes: ShapeCollector = field(default_factory=ShapeCollector)
    notes: ReaderNotes = field(default_factory=ReaderNotes)

    def add(self, result: TaskResult, planned: ReadPlan) -> None:
        """Append the result of the next task for the files ``planned``."""
        for records, size, digest, md5 in result.ends:
            source, form = planned[len(self.files)]
            before, self.in_files = self.in_files, self.records + records
            count = None if form is None else self.in_files - before
            self.files.append(DatasetFile(source.name, size, digest, count))
            if md5 is not None:
                self.md5[source.name] = md5
        self.mark = result.mark
        self._add_counts(result)

    def extend(self, later: RunSummary) -> None:
        """Append the summary of the following files. Both summaries end at the end of a file."""
        self.files += later.files
        self.md5 |= later.md5
        self._add_counts(later)
        self.in_files = self.records

    def _add_counts(self, later: TaskResult | RunSummary) -> None:
        self.records += later.records
        self.sequences += later.sequences
        self.without_text += later.without_text
        self.urls += later.urls
        self.shapes.merge(later.shapes)
        self.notes.merge(later.notes)
