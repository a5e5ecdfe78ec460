"""Where a model comes from, as ``publish`` attests it: its training runs, its base and the derivations between."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NamedTuple

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.encoding.statement import Statement
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.training import ModelRole
from glasslog_api.publish.base_commit import is_recomputed
from glasslog_artifacts.files.locations import Location
from glasslog_lab.dataset_input import DatasetInput


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """Weights that one run trained and a later run started from.

    Attributes:
        root: Their content root.
        run: The head of the run that trained them.
        statement: A model attestation that links them to that run.
        ends_segment: Whether a segment of that run names them, so that readers find the link without ``statement``.
        recipe: The recipe that ``statement`` cites, if they are a cast or another copy of the recorded weights.
    """

    root: bytes
    run: bytes
    statement: Statement
    ends_segment: bool
    recipe: bytes | None = None


class RecordedModel(NamedTuple):
    """One of a run's other models, as the recorder noted it. ``is_changed`` says that its files have changed since."""

    location: str
    root: bytes | None
    role: ModelRole
    cited: Resource | None
    is_changed: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class RunModels:
    """What a journal says about the other models of its run.

    Attributes:
        name: The run's name.
        recorded: Its other models.
        start_roots: The content roots of its base and its initial weights.
        unlisted: The weights files in its replay kit, if its recorder did not list models.
        is_last: Whether no later stage continues it.
    """

    name: str
    recorded: tuple[RecordedModel, ...] = ()
    start_roots: frozenset[bytes] = frozenset()
    unlisted: tuple[str, ...] = ()
    is_last: bool = True


class OtherModels(NamedTuple):
    """The fields ``otherModels`` and ``unnamedModels`` of a run's attestation."""

    references: tuple[Resource, ...] = ()
    unnamed: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedRun:
    """What a publication needs of a training run's journal.

    Attributes:
        name: The run's name.
        head: The first head of its hash chain, which identifies it.
        initial_weights: The content root of its weights before the first step.
        records: The folder of its journal.
        datasets: Its datasets, as the recorder noted them.
        declares_data: Whether it committed to datasets when it started.
        coverage: A note for the user on which steps are covered, if the run claims its level by coverage.
        attest: Returns the attestations of the run and of its segments, given its datasets, its parent, its other
            models and the log.
        models: What the recorder noted about its other models.
        is_source: Whether the model is linked to this run directly, and not through a later run.
        checkpoints: The weights of earlier runs that it started from.
        base: The reference to the model that it started from.
        base_location: Where that model's weights were read.
        start: The attestation that derives its initial weights from ``base``, if the two differ.
        recipe: The recipe that ``start`` cites.
        unknown_origin: Why its initial weights have no known origin, if it is known to have loaded them.
    """

    name: str
    head: bytes
    initial_weights: bytes | None
    records: Path
    datasets: Sequence[DatasetInput]
    declares_data: bool
    coverage: str | None
    attest: Callable[[tuple[Resource, ...], Resource | None, OtherModels], Sequence[Statement]]
    models: RunModels
    is_source: bool = True
    checkpoints: tuple[Checkpoint, ...] = ()
    base: Resource | None = None
    base_location: Location | None = None
    start: Statement | None = None
    recipe: bytes | None = None
    unknown_origin: str | None = None

    def starts_from(self, root: bytes | None) -> bool:
        """Return whether a content root is that of the run's base or of its initial weights."""
        return root is not None and root in (digest_of(self.base, TENSORS), self.initial_weights)

    def is_checkpoint(self, reference: Resource | None) -> bool:
        """Return whether a reference is to weights that this run took from an earlier one."""
        return any(checkpoint.root == digest_of(reference, TENSORS) for checkpoint in self.checkpoints)


@dataclass(frozen=True, slots=True)
class Provenance:
    """The runs, base model and derivations that a model comes from.

    Attributes:
        stages: The runs that led to the model, each after those that it continues.
        base_reference: How attestations cite the base model.
        base_location: Where the base model's weights were read.
        fields: The fields of the model attestation that link it to the run or the base.
        recipes: The recipes that these fields cite.
        base_is_output: The base model is the run's own output, which was then exported. The run started from
            ``run_base``.
        other_parents: How attestations cite the model's parents other than that base.
    """

    stages: tuple[RecordedRun, ...] = ()
    base_reference: Resource | None = None
    base_location: Location | None = None
    fields: dict[str, Any] = field(default_factory=dict[str, Any])
    recipes: tuple[bytes, ...] = ()
    base_is_output: bool = False
    run_base: Resource | None = None
    other_parents: tuple[Resource, ...] = ()

    @property
    def sources(self) -> list[RecordedRun]:
        """The runs that the model is linked to directly: one, or those of an average."""
        return [stage for stage in self.stages if stage.is_source]

    @property
    def based_stages(self) -> list[RecordedRun]:
        """The runs that started from ``run_parent``. If the weights do not tell, it is the first of a single chain."""
        root = digest_of(self.run_parent, TENSORS)
        if started := [stage for stage in self.stages if stage.starts_from(root)]:
            return started
        return [stage for stage in self.stages[:1] if stage.base is None and len(self.sources) == 1]

    @property
    def run_parent(self) -> Resource | None:
        """How attestations cite the model that the training started from."""
        return self.run_base if self.base_is_output else self.base_reference

    @property
    def is_base_recomputed(self) -> bool:
        """Whether the tensors show that the base's weights were used, for the model or for the start of its run."""
        if not self.stages or self.base_is_output:
            return self.base_is_output or is_recomputed(self.fields.get("derivation"))
        starts = [stage.start for stage in self.based_stages]
        return any(start is None or is_recomputed(Model.read(start).derivation) for start in starts)

    def with_base_of(self, roots: Sequence[bytes]) -> Provenance:
        """Return this provenance with the base of the stage that started from one of these roots, if there is one."""
        started = [stage for stage in self.stages if any(map(stage.starts_from, roots))]
        if not started or self.base_is_output or digest_of(self.base_reference, TENSORS) in roots:
            return self
        return replace(self, base_reference=started[0].base, base_location=started[0].base_location)

    def with_output_as_base(self, reference: Resource | None, location: Location | None) -> Provenance:
        """Return this provenance for a model that was made from an output of its run, which is cited as its base."""
        return replace(
            self, base_is_output=True, run_base=self.run_parent, base_reference=reference, base_location=location
        )
