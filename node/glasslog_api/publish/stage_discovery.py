"""Follow a model's weights back from run to run, so that ``publish`` attests every stage of its training."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import product
from pathlib import Path

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import HEAD, TENSORS, Commitment, Resource
from glasslog.predicates.model import Model
from glasslog_api.arguments import OnNote
from glasslog_api.parts.model_cards import cite_hub_base
from glasslog_api.publish.provenance import Checkpoint, OtherModels, RecordedRun
from glasslog_api.publish.recorded_inputs import cite_datasets, read_run_models
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.derivation.model_linking import Link, Start, link_model, link_start
from glasslog_lab.derivation.run_catalog import RunCatalog, TrainedWeights, ensure_segment
from glasslog_lab.derivation.run_states import Run
from glasslog_lab.derivation.tensor_reader import Weights
from glasslog_lab.recorder.artifact_locations import RunInputs, read_inputs
from glasslog_lab.recorder.attestations import RunDetails, journal_statements
from glasslog_lab.recorder.environment import DATASETS, describe_claim

_NAME_CHARACTERS = 48


@dataclass(frozen=True, slots=True)
class Base:
    """The model that a run started from. ``weights`` is None if its files are gone, and only its root is known."""

    reference: Resource
    weights: Weights | None
    start: Start


@dataclass(slots=True)
class StageFinder:
    """The search for the runs that led to one model.

    Attributes:
        named: The resolved paths of the journals that the caller named.
        open_base: Hashes the weights at a location.
    """

    catalog: RunCatalog
    named: Collection[Path]
    open_base: Callable[[str], Weights]
    on_note: OnNote
    dry_run: bool
    _bases: dict[Run, Base | None] = field(default_factory=dict[Run, Base | None])
    _unlinked: dict[Run, str] = field(default_factory=dict[Run, str])  # why a run's start has no link

    def list_earlier(self, run: Run) -> list[Run]:
        """Return the runs that a run continues with exactly their weights, newest first."""
        chain = [run]
        while trained := self._find_continued(chain[-1], [each.start.run for each in chain]):
            chain.append(trained.run)
        return chain[1:]

    def set_base(self, run: Run, weights: Weights, start: Start) -> None:
        """Use this base for a run, instead of the one that was recorded."""
        self._bases[run] = Base(cite_base(weights), weights, start)

    def list_stages(self, link: Link, sources: Sequence[Run]) -> list[RecordedRun]:
        """Return the runs that a model is linked to and all runs that led to them, each after its predecessors.

        Raises:
            OperatingError: PUBLISH-06 an earlier run has not yet committed to the weights; RECORD-nn.
        """
        for state, run in product(link.fields["recorded"], sources):
            root = digest_of(state.params_root, TENSORS)
            if root is not None and state.step and digest_of(state.run, HEAD) == run.start.run:
                ensure_segment(run, root, dry_run=self.dry_run)
        found = dict[Run, tuple[Checkpoint, ...]]()
        for source in sources:
            chain, waiting = dict[Run, tuple[Checkpoint, ...]](), [source]
            while waiting:
                run = waiting.pop(0)
                if run not in found and run not in chain:
                    links = list(self._link_to_earlier(run, [each.start.run for each in chain]))
                    chain[run] = tuple(checkpoint for _, checkpoint in links)
                    waiting += [earlier for earlier, _ in links]
            found |= reversed(chain.items())
        for path, error in self.catalog.unreadable.items():
            self.on_note(f"The run in {path} was skipped: {error.fact}.")
        return [self._describe(run, checkpoints, is_source=run in sources) for run, checkpoints in found.items()]

    def _find_continued(self, run: Run, later: Collection[bytes]) -> TrainedWeights | None:
        return self.catalog.find_trainer(run.start.initial_params, self.catalog.list_before(run, later))

    def _link_to_earlier(self, run: Run, later: Collection[bytes]) -> Iterator[tuple[Run, Checkpoint]]:
        """Yield the runs that trained a run's initial weights or its base, each with those weights."""
        continued = self._find_continued(run, later)
        base = self._find_base(run)
        if continued is not None:
            self.on_note(f"Run {quote(run.start.name)} continues {continued.run.label} after step {continued.step}.")
            yield continued.run, self._name_trained(continued, run)
            if continued.is_visible:
                self._unlinked.pop(run, None)  # a later job often names the first job's base, and loads a checkpoint
            else:
                self._unlinked[run] = (
                    f"they are those of step {continued.step} of {continued.run.label}, but a restart in the same "
                    "segment hides that step from the log's readers"
                )
        root = None if base is None else digest_of(base.reference, TENSORS)
        if base is None or root is None or root == run.start.initial_params:
            return
        others = self.catalog.list_before(run, later)
        if (trained := self.catalog.find_trainer(root, others)) is not None:
            self.on_note(f"The base of {run.label} is the state of {trained.run.label} after step {trained.step}.")
            yield trained.run, self._name_trained(trained, run)
        elif base.weights is not None:
            likely = [] if continued is None else [continued.run.path]
            likely += [path for path in others if path.resolve() in self.named or _has_saved(path, base.weights)]
            yield from self._link_saved_copy(base.weights, likely, run)

    def _name_trained(self, trained: TrainedWeights, later: Run) -> Checkpoint:
        run, root = trained.run, trained.root
        self._require_segment(run, trained.step, root, later)
        model = Model(
            name=_name_checkpoint(run, trained.step),
            format="memory",
            content_root=Commitment(digest={TENSORS: root}),
            recorded=(run.name_state(trained.step, root),),
        )
        statement = model.statement(Subject(model.name, {TENSORS: root}))
        return Checkpoint(root, run.start.run, statement, ends_segment=trained.ends_segment)

    def _link_saved_copy(self, base: Weights, journals: Sequence[Path], later: Run) -> Iterator[tuple[Run, Checkpoint]]:
        """Yield the run of which a base is a derived copy, such as a cast or a file without the tied tensors."""
        link = None
        with suppress(OperatingError):  # the base may come from anywhere
            link = link_model(base, [self.catalog.open(path) for path in dict.fromkeys(journals)], None, ())
        if link is None or not link.states:
            return
        state, root = link.states[0], base.listed.root
        self._require_segment(state.run, state.step, state.root, later)
        for line in link.lines:
            self.on_note(line)
        model = Model(
            name=_name_checkpoint(state.run, state.step),
            format="memory",
            content_root=Commitment(digest={TENSORS: root}),
            **link.fields,
        )
        statement = model.statement(Subject(model.name, {TENSORS: root}))
        yield state.run, Checkpoint(root, state.run.start.run, statement, ends_segment=False, recipe=link.recipe)

    def _require_segment(self, run: Run, step: int, root: bytes, later: Run) -> None:
        if not ensure_segment(run, root, dry_run=self.dry_run):
            fact = (
                f"{later.label} started from step {step} of {run.label}, which is still recording that step's segment"
            )
            refuse("PUBLISH-06", fact, "wait until that segment ends, then run the same command again")

    def _find_base(self, run: Run) -> Base | None:
        """Return the base that was recorded for a run, if the run did start from it."""
        if run not in self._bases:
            try:
                self._bases[run] = self._read_base(run)
            except OperatingError as error:
                self._bases[run], self._unlinked[run] = None, error.fact
        return self._bases[run]

    def _read_base(self, run: Run) -> Base | None:
        recorded = read_inputs(run.path).base
        if recorded is None:
            return None
        try:
            weights = self.open_base(recorded.location)
            if recorded.root in (None, weights.measured.content_root):
                return Base(cite_base(weights), weights, link_base(run, weights))
        except OperatingError as error:
            if recorded.root is None or error.code == "MODEL-11":
                raise
        assert recorded.root is not None, "any weights are accepted if no root was recorded"
        # Old checkpoints are routinely deleted or overwritten, and the recorded root still identifies them.
        return Base(Resource(digest={TENSORS: recorded.root}), None, link_base(run, recorded.root))

    def _describe(self, run: Run, checkpoints: tuple[Checkpoint, ...], *, is_source: bool) -> RecordedRun:
        inputs, base, unlinked = read_inputs(run.path), self._bases[run], self._unlinked.get(run)
        if inputs.loaded_from is not None and base is None and not checkpoints:
            unlinked = (
                unlinked or f"no journal that was found commits to {quote(inputs.loaded_from or 'those weights')}"
            )
        location = None if base is None or base.weights is None else base.weights.location
        described = _read_run(run, inputs, location, is_source=is_source)
        described = replace(described, checkpoints=checkpoints, unknown_origin=unlinked)
        if base is None:
            return described
        for line in base.start.lines:
            self.on_note(line)
        return replace(
            described, base=base.reference, base_location=location, start=base.start.statement, recipe=base.start.recipe
        )


def link_base(run: Run, base: Weights | bytes) -> Start:
    """Derive a run's initial weights from its base, as ``link_start``, unless the recorder could not hash them."""
    if run.start.initial_params is None:
        return Start(None, None, (f"{run.label} did not record its initial weights, so its base is self-reported",))
    return link_start(run, base)


def _name_checkpoint(run: Run, step: int) -> str:
    return f"{run.start.name[:_NAME_CHARACTERS]} (step {step})"


def _has_saved(journal: Path, weights: Weights) -> bool:
    """Return whether a run saved weights to the place where these are."""
    with suppress(OperatingError):
        return was_saved_to(read_inputs(journal), weights.location, weights.measured)
    return False


def was_saved_to(inputs: RunInputs, location: Location, measured: ModelMeasurement) -> bool:
    """Return whether a run's outputs include a model's folder or one of its files."""
    outputs = [Path(os.path.realpath(output)) for output in inputs.outputs]
    names = {file.name for file in measured.files}
    folders = [output.parent for output in outputs if output.name in names]  # of saved files that are released
    return location.path is not None and Path(os.path.realpath(location.path)) in (*outputs, *folders)


def _read_run(run: Run, inputs: RunInputs, base: Location | None, *, is_source: bool) -> RecordedRun:
    journal, start, coverage = run.journal, run.start, None
    if journal.end.by_coverage:
        later = " Steps after its last segment are not published." if journal.open_records else ""
        coverage = f"Run {quote(start.name)}: {describe_claim(start, journal.end)}.{later}"

    def attest(datasets: tuple[Resource, ...], parent: Resource | None, others: OtherModels) -> list[Statement]:
        details = RunDetails(
            datasets=cite_datasets(start, inputs, datasets),
            parent=parent,
            other_models=others.references,
            unnamed_models=others.unnamed,
        )
        return list(journal_statements(journal, details))

    models = read_run_models(run.path, start, inputs, None if base is None else base.path)

    return RecordedRun(
        name=start.name,
        head=start.run,
        initial_weights=start.initial_params,
        records=run.path.absolute().parent,
        datasets=inputs.datasets,
        declares_data=bool(start.dataset or start.environment.get(DATASETS)),
        coverage=coverage,
        attest=attest,
        models=replace(models, is_last=is_source),
        is_source=is_source,
    )


def cite_base(weights: Weights) -> Resource:
    """Return how attestations cite a base model. A local path is private, so only its content root is given."""
    return cite_weights(weights.location, weights.measured)


def cite_weights(location: Location, measured: ModelMeasurement) -> Resource:
    """Return how attestations cite a base model. A local path is private, so only its content root is given.

    Raises:
        OperatingError: WEIGHTS-07 it has no content root.
    """
    root = measured.content_root
    if root is None:
        cause = f": {measured.no_root}" if measured.no_root else ""
        step = "give --base the id or log index of the base's model attestation, or weights that have tensors"
        refuse("WEIGHTS-07", f"the base model {location} has no content root{cause}", step)
    if location.pin is not None:
        return cite_hub_base(location, location.pin, root)
    return Resource(digest={TENSORS: root})
