"""The checked arguments of ``publish``."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog_api.arguments import Ask, NoteCollector, OnProgress
from glasslog_api.publish.file_selection import FileSelection
from glasslog_api.publish.other_models import NamedModel
from glasslog_api.publish.plan import EvaluationResult
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.model_layout import is_metadata
from glasslog_artifacts.progress_steps import READING_BYTES, count_steps
from glasslog_artifacts.weights.model_files import Progress, list_entries

if TYPE_CHECKING:
    from glasslog_api.parts.fingerprints import Fingerprinter


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishRequest:
    """The checked arguments of ``publish`` that decide what is attested and sent."""

    location: Location
    files: FileSelection
    name: str
    version: str
    license: str
    description: str | None
    results: Sequence[EvaluationResult]
    harness: str | None
    run: Sequence[Path] | bool | None
    bases: Sequence[str]
    base_publisher: str | None
    adapters: Sequence[Path]
    operation: str | None
    data: Sequence[str]
    named_models: Sequence[NamedModel]
    fingerprint: bool
    main: str | None
    data_facts: dict[str, str]
    dry_run: bool
    as_is: bool
    waivers: frozenset[str]
    on_progress: OnProgress
    on_note: NoteCollector
    confirm: Ask | None
    again: bool
    fingerprinter: Fingerprinter | None = None  # set while the release is measured

    @property
    def names_lineage(self) -> bool:
        """Whether the caller says where the model comes from."""
        return self.run is not None or any((self.bases, self.base_publisher, self.adapters, self.operation, self.data))

    def count_bytes(self, location: Location) -> Progress:
        """Return the callback that reports the progress of reading a location."""
        if location is self.location:
            return count_steps(self.on_progress, READING_BYTES, self.files.size)
        total = sum(entry.size or 0 for entry in list_entries(location, skip=is_metadata))
        return count_steps(self.on_progress, READING_BYTES, total)
