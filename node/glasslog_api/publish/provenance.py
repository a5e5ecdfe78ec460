"""Where a model comes from, as ``publish`` attests it: its training run, its base model and the derivations between."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from glasslog.encoding.statement import Statement
from glasslog.predicates.field_types import Resource
from glasslog.predicates.model import Model
from glasslog_api.publish.base_commit import is_recomputed
from glasslog_lab._dataset_input import DatasetInput
from glasslog_lab._locations import Location


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedRun:
    """What a publication needs of a training run's journal.

    Attributes:
        name: The run's name.
        head: The first head of its hash chain, which identifies it.
        records: The folder of its journal.
        datasets: Its datasets, as the recorder noted them.
        declares_data: Whether it committed to datasets when it started.
        coverage: A note for the user on which steps are covered, if the run claims its level by coverage.
        attest: Returns the attestations of the run and of its segments, given the datasets and the parent to cite.
    """

    name: str
    head: bytes
    records: Path
    datasets: Sequence[DatasetInput]
    declares_data: bool
    coverage: str | None
    attest: Callable[[tuple[Resource, ...], Resource | None], Sequence[Statement]]


@dataclass(frozen=True, slots=True)
class Provenance:
    """The run, base model and derivations that a model comes from.

    Attributes:
        run: The run that produced the model.
        base_reference: How attestations cite the base model.
        base_location: Where the base model's weights were read.
        start: The attestation that derives the run's initial weights from the base, if the two differ.
        fields: The fields of the model attestation that link it to the run or the base.
        recipes: The recipes that these attestations cite.
        base_is_output: The base model is the run's own output, which was then exported. The run started from
            ``run_base``.
    """

    run: RecordedRun | None = None
    base_reference: Resource | None = None
    base_location: Location | None = None
    start: Statement | None = None
    fields: dict[str, Any] = field(default_factory=dict[str, Any])
    recipes: tuple[bytes, ...] = ()
    base_is_output: bool = False
    run_base: Resource | None = None

    @property
    def run_parent(self) -> Resource | None:
        """How attestations cite the model that the run started from."""
        return self.run_base if self.base_is_output else self.base_reference

    @property
    def is_base_recomputed(self) -> bool:
        """Whether the tensors show that the base's weights were used, for the model or for the start of its run."""
        if self.run is None or self.base_is_output:
            return self.base_is_output or is_recomputed(self.fields.get("derivation"))
        return self.start is None or is_recomputed(Model.read(self.start).derivation)

    def with_output_as_base(self, reference: Resource | None, location: Location | None) -> Provenance:
        """Return this provenance for a model that was made from an output of its run, which is cited as its base."""
        return replace(
            self, base_is_output=True, run_base=self.run_parent, base_reference=reference, base_location=location
        )
