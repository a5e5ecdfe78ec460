"""Find a model's recorded runs, its base model, and the adapter or checkpoint in between, for ``publish``."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from glasslog.predicates.field_types import Resource
from glasslog.predicates.model import EXPORT
from glasslog_api.arguments import OnNote
from glasslog_api.attest.model_origin import link_to_sources
from glasslog_api.attest.origin_request import NoOriginError
from glasslog_api.parts.declared_parents import read_adapter_base
from glasslog_api.publish.base_commit import add_recorded_commit
from glasslog_api.publish.provenance import Provenance, RecordedRun
from glasslog_api.publish.stage_discovery import StageFinder, cite_base, link_base, was_saved_to
from glasslog_artifacts.files.locations import Location, resolve
from glasslog_artifacts.model_layout import PIPELINE_INDEX, RECORDS_FOLDER, is_component
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.derivation.model_linking import Link, Start, link_files, link_model, link_start
from glasslog_lab.derivation.recipe_planner import Planner
from glasslog_lab.derivation.run_catalog import RunCatalog
from glasslog_lab.derivation.run_states import Run
from glasslog_lab.derivation.state_search import UncheckedError, UnrelatedExportError
from glasslog_lab.derivation.tensor_names import is_adapter
from glasslog_lab.derivation.tensor_reader import Weights
from glasslog_lab.derivation.unchecked_links import link_despite, link_to_end
from glasslog_lab.recorder.artifact_locations import RunInputs, read_inputs
from glasslog_lab.recorder.environment import SAME_RUN
from glasslog_lab.recorder.journal import list_journals, read_start, sharing_journals

_ADAPTER_CONFIG = "adapter_config.json"
_SIBLING_PATTERNS = (
    f"*/{_ADAPTER_CONFIG}",
    "*/pytorch_lora_weights.safetensors",
    "*/trainer_state.json",
    "*/checkpoint-*/trainer_state.json",
)
_CONFIG_BYTES_MAX = 1 << 20
_NEXT_IF_UNREAD = "if they are in an archive, unpack it and publish its files"
_PARENTS_SEARCHED = 3


@dataclass(frozen=True, slots=True)
class _Match:
    """A model's link to the runs that it comes from directly.

    Attributes:
        given: The base that the caller named, if training started from it.
        output: The base that the caller named, if it is an output of the run.
    """

    link: Link
    runs: Sequence[Run]
    given: Weights | None = None
    output: Weights | None = None


@dataclass(slots=True)
class ProvenanceFinder:
    """The search for one model's provenance. ``read`` hashes the tensors at a location.

    ``operation`` is what the caller says was done to the run's weights; it is used if no derivation can be checked.
    A ``dry_run`` changes no journal.
    """

    location: Location
    measured: ModelMeasurement
    read: Callable[[Location], ModelMeasurement]
    on_note: OnNote
    operation: str | None = None
    dry_run: bool = False
    _stages: StageFinder = field(init=False)
    _bases: dict[str, Weights] = field(default_factory=dict[str, Weights])
    _produced_base: set[Path] = field(default_factory=set[Path])  # the runs of which the given base is an output

    @sharing_journals()
    def find(self, run: Sequence[Path] | bool | None, base: str | None, adapters: Sequence[Path]) -> Provenance:
        """Return the provenance. ``run`` lists journals or folders of them; None is to search, and False is no run.

        Raises:
            OperatingError: PUBLISH-06 the model is not from the run; PUBLISH-07 the base changed; MODEL-nn.
        """
        base = base and add_recorded_commit(base, map(_read_loaded_base, (self.location, *map(resolve, adapters))))
        given = run if isinstance(run, Sequence) else ()
        named = [journal for path in given for journal in list_journals(path)]
        beside = [journal for path in given if path.is_file() for journal in sorted(path.parent.glob("*.journal"))]
        nearby = [] if run is False else self._list_nearby()
        catalog = RunCatalog([*named, *beside, *nearby])
        resolved = {path.resolve() for path in named}
        self._stages = StageFinder(catalog, resolved, self._open_base, self.on_note, self.dry_run)
        journals = self._order_journals(named or nearby, given)
        match = self._try_average(base, adapters) or self._find_run(journals, base, adapters, is_named=bool(given))
        if match is None:
            if run is None and journals and not self.measured.tensors:
                self.on_note(f"No training run is published: {self._describe_unread()}. Next: {_NEXT_IF_UNREAD}.")
            elif run is None:
                where = f"matches no run in {journals[0][0].parent}" if journals else "has no recorded run nearby"
                self.on_note(f"No training run is published: {self.location} {where}. Give one with --run.")
            return self._without_run(base or self._read_adapter_base(), adapters, is_given=bool(base))
        found = self._describe(match)
        published = {stage.head for stage in found.stages}
        for path in given:
            if path.is_file() and read_start(path).run not in published:
                self.on_note(f"The run in {path} did not lead to {self.location}, and is not published.")
        return found

    def _find_run(
        self, journals: Sequence[tuple[Path, RunInputs]], base: str | None, adapters: Sequence[Path], *, is_named: bool
    ) -> _Match | None:
        """Return the link to the first run that the model derives from; None if no run was expected."""
        errors = dict[Path, OperatingError]()
        for journal, inputs in journals if self.measured.tensors else ():
            try:
                if (found := self._try_run(journal, inputs, base, adapters, fallback=None)) is not None:
                    return found
            except OperatingError as error:
                errors[journal] = error
        own = [path for path, inputs in journals if self._was_saved_by(inputs) or path.resolve() in self._produced_base]
        named = [path for path, _ in journals if is_named]
        if (chosen := self._choose_unchecked([path for path, _ in journals], own or named, errors)) is not None:
            journal, link = chosen
            return self._try_run(journal, dict(journals)[journal], base, adapters, fallback=link)
        failures = dict[Path, OperatingError]()
        for journal, cause in errors.items():
            if journal in (*own, *named) or _is_about_model(cause):
                failures[journal] = cause
            else:
                self.on_note(f"The run in {journal} was skipped: {cause.fact}.")
        if failures:
            journal, cause = next(iter(failures.items()))
            if cause.code.startswith("FILE-") and base is not None and base in cause.fact:
                raise cause  # it would fail without a run too
            step = f"{cause.next_step}; or publish without a run by adding --no-run"
            raise OperatingError(cause.code, cause.fact + self._describe_missing_end(journal), step) from cause
        if expected := own or named:
            if not self.measured.tensors:
                refuse("PUBLISH-06", self._describe_unread(), f"{_NEXT_IF_UNREAD}; otherwise add --no-run")
            if missing := self._describe_missing_end(expected[0]):
                fact = f"{self.location} cannot be linked to the run in {expected[0]}{missing}"
                refuse("PUBLISH-06", fact, "add --no-run, or name another run with --run")
            fact = f"the weights of {self.location} match no recorded step in {expected[0].parent}"
            refuse("PUBLISH-06", fact, "name its run with --run or its adapter with --adapter, or add --no-run")
        return None

    def _describe_unread(self) -> str:
        return f"the weights of {self.location} were not read, so they cannot be compared with a run"

    def _list_nearby(self) -> list[Path]:
        """Return the journals in the records folders of the current folder and of those above the model."""
        path = self.location.path
        above = () if path is None else path.resolve().parents[:_PARENTS_SEARCHED]
        folders = dict.fromkeys(folder / RECORDS_FOLDER for folder in (Path.cwd(), *above))
        return [journal for folder in folders for journal in sorted(folder.glob("*.journal"))]

    def _order_journals(self, paths: Sequence[Path], given: Sequence[Path]) -> list[tuple[Path, RunInputs]]:
        """Return the runs to try: first those that saved to the model's folder, then the newest.

        A run that started from the model comes last: its first steps may have changed nothing, as in a warm-up.
        """
        starts = {path: read_start(path) for path in paths}
        runs = [
            (path, read_inputs(path)) for path in starts if SAME_RUN not in starts[path].environment or path in given
        ]
        if given and not runs:
            refuse("PUBLISH-06", f"{given[0]} has only journals of ranks other than 0", "name the journal of rank 0")

        def rank(run: tuple[Path, RunInputs]) -> tuple[bool, bool, int]:
            start = starts[run[0]]
            return start.initial_params != self.measured.content_root, self._was_saved_by(run[1]), start.started

        return sorted(runs, key=rank, reverse=True)

    def _was_saved_by(self, inputs: RunInputs) -> bool:
        return was_saved_to(inputs, self.location, self.measured)

    def _describe_missing_end(self, journal: Path) -> str:
        """Return a clause that says why a run has no record of its final weights; "" if it has one."""
        run = self._stages.catalog.open(journal)
        return f"; {run.describe_end()}" if run.journal.end.params is None else ""

    def _try_average(self, base: str | None, checkpoints: Sequence[Path]) -> _Match | None:
        """Return the link if the model is the average of several checkpoints, as ``attest model`` checks it.

        Raises:
            OperatingError: MODEL-nn, the caller says that it is their average, and it is not.
        """
        if len(checkpoints) < 2 or self.operation not in (None, "average") or not self.measured.tensors:
            return None
        try:
            link, unrecorded = self._link_average([self._open_base(str(path)) for path in checkpoints])
        except OperatingError as error:
            if self.operation is None:  # they were only places to search
                return None
            if not error.code.startswith("MODEL-"):
                raise
            step = (
                "give --adapter exactly the averaged checkpoints; or leave it out, for a self-reported link to one run"
            )
            raise OperatingError(error.code, error.fact, step) from error
        if self.operation is None and all(operation.name != "average" for operation in link.fields["operations"]):
            return None
        runs = list(dict.fromkeys(state.run for state in link.states))
        given = None if base is None else self._open_base(base)
        if given is not None:
            self._assign_base(given, [each for run in runs for each in (run, *self._stages.list_earlier(run))])
        fields = link.fields | {"base_model": tuple(map(cite_base, unrecorded))}
        return _Match(replace(link, fields=fields), runs, given)

    def _link_average(self, sources: Sequence[Weights]) -> tuple[Link, list[Weights]]:
        """Link the model to its sources, and those to their runs. Also return the sources that no run recorded."""
        catalog, model = self._stages.catalog, Weights(self.location, self.measured)
        paths = sorted(catalog.list_primary(), key=lambda path: path.resolve() not in self._stages.named)
        trainers = [catalog.find_trainer(source.measured.content_root, paths) for source in sources]
        runs = [trained.run for trained in trainers if trained is not None]
        for path in paths if len(runs) < len(sources) else ():  # a source may be a cast of a recorded state
            with suppress(OperatingError):
                runs.append(catalog.open(path))
        try:
            return link_to_sources(model, list(dict.fromkeys(runs)), sources, self.operation)
        except NoOriginError:
            if self._stages.named:
                raise
        return link_to_sources(model, (), sources, self.operation)

    def _choose_unchecked(
        self, paths: Sequence[Path], own: Sequence[Path], errors: Mapping[Path, OperatingError]
    ) -> tuple[Path, Link] | None:
        """Return the one run that a model without a checked derivation belongs to, and the self-reported link to it.

        The ``own`` runs saved the model, produced its base, or were named by the caller.

        Raises:
            OperatingError: PUBLISH-06 an operation is declared, but its run is unknown; MODEL-09.
        """
        model = Weights(self.location, self.measured)
        obstacles = {path: error for path, error in errors.items() if isinstance(error, UncheckedError)}
        fitting = [path for path, error in obstacles.items() if error.has_evidence]
        fitting = fitting or [path for path in own if path in obstacles and _has_last_state(obstacles[path])]
        if len(fitting) == 1 and self.operation in (None, obstacles[fitting[0]].operation):
            return fitting[0], link_despite(model, obstacles[fitting[0]])
        if self.operation is None:
            return None
        if not self.measured.tensors:
            refuse("PUBLISH-06", f"no tensors were read from {self.location}", "leave out --operation")
        possible = fitting or own or list(errors) or paths
        if len(possible) != 1 and self.operation == "average":
            fact = f"{len(possible)} recorded runs could have produced {self.location}, and its sources are not named"
            refuse(
                "PUBLISH-06", fact, "name each averaged checkpoint with --adapter, or the one run's journal with --run"
            )
        if len(possible) != 1:
            fact = f"--operation needs one run, and {len(possible)} recorded runs could have produced {self.location}"
            refuse("PUBLISH-06", fact, "name the run's journal with --run")
        return possible[0], link_to_end(model, [self._stages.catalog.open(possible[0])], self.operation)

    def _try_run(
        self, path: Path, inputs: RunInputs, given: str | None, adapters: Sequence[Path], *, fallback: Link | None
    ) -> _Match | None:
        """Return the link if the model derives from this run, or else the link ``fallback``."""
        model, run, start, output = Weights(self.location, self.measured), self._stages.catalog.open(path), None, None
        candidates = list(dict.fromkeys([*adapters, *self._list_candidates(inputs)]))
        if given is not None:
            given = add_recorded_commit(given, [None if inputs.base is None else inputs.base.location])
            start, output = self._place_base(run, inputs, self._open_base(given), candidates)
        if output is not None:
            given, candidates = None, [*filter(None, [output.location.path]), *candidates]
        base = self._open_base(given) if given else self._open_recorded_base(run, inputs)
        if base is not None and self._is_own(base.measured) and fallback is None and not self._was_saved_by(inputs):
            return None  # the run's base itself is being published
        link = fallback or link_model(model, [run], base, candidates)
        if link is None or not link.fields["recorded"]:
            return None
        if base is not None:
            try:
                self._stages.set_base(run, base, start or link_base(run, base))
            except OperatingError:
                # A later job often names the first job's base, although it starts from a checkpoint.
                earlier = self._stages.list_earlier(run)
                if not self._assign_base(base, earlier) and (given or not (earlier or inputs.is_base_optional)):
                    raise
        return _Match(link, [run], base if given else None, output)

    def _open_recorded_base(self, run: Run, inputs: RunInputs) -> Weights | None:
        """Return the base that a run or the model's adapter names. A run that continues another can do without it."""
        try:
            named = self._read_adapter_base() if inputs.base is None else inputs.base.location
            recorded = None if inputs.base is None else inputs.base.root
            is_pipeline = any(file.name == PIPELINE_INDEX for file in self.measured.files)
            if is_pipeline and named is not None and recorded is None and is_component(Path(named)):
                named = str(Path(named).parent)  # the untrained components come from there too
            base = None if named is None else self._open_base(named)
            if base is not None and recorded not in (None, base.measured.content_root):
                fact = f"the base model {base.location} changed after the run in {run.path} was recorded"
                refuse("PUBLISH-07", fact, "name the base as it was during training with --base")
        except OperatingError:
            if not (self._stages.list_earlier(run) or inputs.is_base_optional):
                raise
            return None
        return base

    def _assign_base(self, base: Weights, runs: Sequence[Run]) -> bool:
        """Make weights the base of each of these runs that started from them; return whether there is one."""
        is_assigned = False
        for run in runs:
            with suppress(OperatingError):
                self._stages.set_base(run, base, link_start(run, base))
                is_assigned = True
        return is_assigned

    def _describe(self, match: _Match) -> Provenance:
        """Return the provenance of a model that is linked to runs, with the stages before them."""
        link, given, output = match.link, match.given, match.output
        stages = self._stages.list_stages(link, match.runs)
        for line in link.lines:
            self.on_note(line)
        reference: Resource | None = None
        location: Location | None = None
        if given is not None:
            reference, location = cite_base(given), given.location
        elif (based := _choose_based_stage(stages)) is not None:
            reference, location = based.base, based.base_location
        recipes = () if link.recipe is None else (link.recipe,)
        found = Provenance(tuple(stages), reference, location, dict(link.fields), recipes)
        return found if output is None else found.with_output_as_base(cite_base(output), output.location)

    def _place_base(
        self, run: Run, inputs: RunInputs, given: Weights, candidates: Sequence[Path]
    ) -> tuple[Start | None, Weights | None]:
        """Return the run's start if it is from the given base; or that base, if it is an output of the run."""
        with suppress(OperatingError):
            return link_start(run, given), None
        if self._is_own(given.measured):
            return None, None
        with suppress(OperatingError):  # it is neither, which linking the run's start then explains
            started_from = None if inputs.base is None else self._open_base(inputs.base.location)
            link = link_model(given, [run], started_from, candidates)
            if link is not None and link.journal is not None:
                self._produced_base.add(run.path.resolve())
                return None, given
        return None, None

    def _without_run(self, named: str | None, adapters: Sequence[Path], *, is_given: bool) -> Provenance:
        if named is None:
            if adapters:
                refuse("PUBLISH-01", "an adapter is named, but no base model and no run", "add --base")
            return Provenance()
        base = self._open_base(named)
        location, measured, reference = base.location, base.measured, cite_base(base)
        if self._is_own(measured) and not is_given:
            return Provenance()  # the main weights are the base itself, released beside its adapter
        if self._is_own(measured):
            refuse("PUBLISH-01", f"{self.location} has exactly the tensors of its base {location}", "leave out --base")
        model = Weights(self.location, self.measured)
        link = link_model(model, [], base, adapters or list(self._list_candidates(RunInputs())))
        if link is None and adapters:  # this raises with the tensor that differs
            adapter = resolve(adapters[0])
            link = link_files(model, base, Weights(adapter, self.read(adapter)), Planner())
        if link is None:  # a fine-tune or an adapter whose training was not recorded
            fields = {"base_model_relation": "adapter"} if is_adapter(self.measured.tensors) else {}
            self.on_note(
                f"The claim that the model comes from {location} is published as self-reported: it cannot be checked."
            )
            return Provenance(base_reference=reference, base_location=location, fields=fields)
        for line in link.lines:
            self.on_note(line)
        recipes = () if link.recipe is None else (link.recipe,)
        return Provenance(base_reference=reference, base_location=location, fields=dict(link.fields), recipes=recipes)

    def _is_own(self, other: ModelMeasurement) -> bool:
        """Return whether other weights are those that are being published, which a later version may have read."""
        return other.content_root in (self.measured.content_root, *self.measured.roots)

    def _open_base(self, named: str) -> Weights:
        if named not in self._bases:
            location = resolve(named, weights_only=True)
            self._bases[named] = Weights(location, self.read(location))
        return self._bases[named]

    def _read_adapter_base(self) -> str | None:
        """Return the location of the base model that a PEFT adapter's configuration names."""
        is_released = self.location.is_folder and any(file.name == _ADAPTER_CONFIG for file in self.measured.files)
        name, revision = _read_adapter_config(self.location) if is_released else (None, None)
        if name is None:
            return None
        if Path(name).exists():
            return name
        if name.startswith(("/", ".")) or name.count("/") > 1 or "\\" in name or ":" in name:
            refuse("PUBLISH-01", f"the adapter's base model {quote(name)} is not on this machine", "add --base")
        return f"hf://{name}@{revision}" if revision else f"hf://{name}"

    def _list_candidates(self, inputs: RunInputs) -> Iterator[Path]:
        """Yield the places that may hold the adapter or a checkpoint: the run's outputs, and the model's siblings."""
        path = None if self.location.path is None else self.location.path.resolve()
        folders = [Path(output) for output in reversed(inputs.outputs)]
        if path is not None and not self.location.is_read_only:
            for pattern in _SIBLING_PATTERNS:
                folders += sorted(found.parent for found in path.parent.glob(pattern))
        yield from (
            folder for folder in folders if folder.exists() and path not in (folder.resolve(), _find_holder(folder))
        )


def _read_adapter_config(location: Location) -> tuple[str | None, str | None]:
    """Return the name and the revision of the base in a folder's PEFT configuration, as far as it has them."""
    base = read_adapter_base(lambda name: location.read_file(name, _CONFIG_BYTES_MAX))
    return (None, None) if base is None else (base.name, base.revision)


def _read_loaded_base(location: Location) -> str | None:
    """Return the path or the address that an adapter says its base was loaded from."""
    with suppress(OperatingError):  # the file is optional here
        name, revision = _read_adapter_config(location)
        return f"hf://{name}@{revision}" if name and revision else name
    return None


def _choose_based_stage(stages: Sequence[RecordedRun]) -> RecordedRun | None:
    """Return the stage whose base is the model's: the latest with a base from outside the training, if there is one.

    That base may be another author's, whose attestation is then cited.
    """
    based = [stage for stage in reversed(stages) if stage.base is not None]
    outside = [stage for stage in based if not stage.is_checkpoint(stage.base)]
    return next(iter(outside or [stage for stage in based if stage.is_source]), None)


def _is_about_model(error: OperatingError) -> bool:
    """Return whether a failed link stops the publication although the run only happens to be nearby."""
    if isinstance(error, UncheckedError) and error.operation == EXPORT:
        return error.has_evidence
    return error.code.startswith("MODEL-") and not isinstance(error, UnrelatedExportError)


def _has_last_state(obstacle: UncheckedError) -> bool:
    """Return whether the model was compared with the run's last step. Otherwise its true source may be unrecorded."""
    return obstacle.state.step == obstacle.state.run.journal.end.last_step > 0


def _find_holder(place: Path) -> Path | None:
    """Return the folder of a saved file; None for a folder."""
    return None if place.is_dir() else place.resolve().parent
