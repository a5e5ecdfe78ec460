"""Find a model's recorded run, its base model, and the adapter or checkpoint in between, for ``publish``."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from glasslog.encoding.statement import Statement
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.model import EXPORT
from glasslog_api.arguments import OnNote
from glasslog_api.parts.model_cards import cite_hub_base
from glasslog_api.publish.base_commit import add_recorded_commit
from glasslog_api.publish.provenance import Provenance, RecordedRun
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import TextError, parse_table, quote
from glasslog_lab._derivation.model_linking import Link, Start, link_files, link_model, link_start
from glasslog_lab._derivation.recipe_planner import Planner
from glasslog_lab._derivation.run_states import Run
from glasslog_lab._derivation.state_search import UncheckedError, UnrelatedExportError
from glasslog_lab._derivation.tensor_names import is_adapter
from glasslog_lab._derivation.tensor_reader import Weights
from glasslog_lab._derivation.unchecked_links import link_despite, link_to_end
from glasslog_lab._locations import Location, resolve
from glasslog_lab._model_layout import RECORDS_FOLDER
from glasslog_lab._weights.model_digests import ModelMeasurement
from glasslog_lab.recorder._artifact_locations import RunInputs, read_inputs
from glasslog_lab.recorder._attestations import RunDetails, journal_statements
from glasslog_lab.recorder._environment import DATASETS, SAME_RUN, describe_claim
from glasslog_lab.recorder._journal import list_journals, read_journal, read_start

_ADAPTER_CONFIG = "adapter_config.json"
_CONFIG_BYTES_MAX = 1 << 20
_PARENTS_SEARCHED = 3
_Opened = tuple[Location, ModelMeasurement]


@dataclass(slots=True)
class ProvenanceFinder:
    """The search for one model's provenance. ``read`` hashes the tensors at a location.

    ``operation`` is what the caller says was done to the run's weights; it is used if no derivation can be checked.
    """

    location: Location
    measured: ModelMeasurement
    read: Callable[[Location], ModelMeasurement]
    on_note: OnNote
    operation: str | None = None
    _bases: dict[str, _Opened] = field(default_factory=dict[str, _Opened])
    _produced_base: set[Path] = field(default_factory=set[Path])  # the runs of which the given base is an output

    def find(self, run: Path | bool | None, base: str | None, adapters: Sequence[Path]) -> Provenance:
        """Return the provenance. ``run`` is a journal or a folder of them, None to search, or False for no run.

        Raises:
            OperatingError: PUBLISH-06 the model is not from the run; PUBLISH-07 the base changed; MODEL-nn.
        """
        base = base and add_recorded_commit(base, map(_read_loaded_base, (self.location, *map(resolve, adapters))))
        journals = [] if run is False else self._list_journals(run if isinstance(run, Path) else None)
        errors = dict[Path, OperatingError]()
        for journal, inputs in journals if self.measured.tensors else ():
            try:
                if (found := self._try_run(journal, inputs, base, adapters, fallback=None)) is not None:
                    return found
            except OperatingError as error:
                errors[journal] = error
        own = [path for path, inputs in journals if self._was_saved_by(inputs) or path in self._produced_base]
        named = [path for path, _ in journals if isinstance(run, Path)]
        if (chosen := self._choose_unchecked([path for path, _ in journals], own or named, errors)) is not None:
            journal, link = chosen
            return self._try_run(journal, dict(journals)[journal], base, adapters, fallback=link) or Provenance()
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
            raise OperatingError(cause.code, cause.fact + _describe_missing_end(journal), step) from cause
        if expected := own or named:
            if missing := _describe_missing_end(expected[0]):
                fact = f"{self.location} cannot be linked to the run in {expected[0]}{missing}"
                refuse("PUBLISH-06", fact, "add --no-run, or name another run with --run")
            fact = f"the weights of {self.location} match no recorded step in {expected[0].parent}"
            refuse("PUBLISH-06", fact, "name its run with --run or its adapter with --adapter, or add --no-run")
        if run is None:
            where = f"matches no run in {journals[0][0].parent}" if journals else "has no recorded run nearby"
            self.on_note(f"No training run is published: {self.location} {where}. Give one with --run.")
        return self._without_run(base or self._read_adapter_base(), adapters, is_given=bool(base))

    def _list_journals(self, given: Path | None) -> list[tuple[Path, RunInputs]]:
        """Return the runs to try: first those that saved to the model's folder, then the newest."""
        if given is not None:
            paths = list_journals(given)
        else:
            path = self.location.path
            above = () if path is None else path.resolve().parents[:_PARENTS_SEARCHED]
            folders = dict.fromkeys(folder / RECORDS_FOLDER for folder in (Path.cwd(), *above))
            paths = [journal for folder in folders for journal in sorted(folder.glob("*.journal"))]
        starts = {path: read_start(path) for path in paths}
        runs = [
            (path, read_inputs(path)) for path in paths if SAME_RUN not in starts[path].environment or path == given
        ]
        if given is not None and not runs:
            refuse("PUBLISH-06", f"{given} has only journals of ranks other than 0", "name the journal of rank 0")
        return sorted(runs, key=lambda run: (self._was_saved_by(run[1]), starts[run[0]].started), reverse=True)

    def _was_saved_by(self, inputs: RunInputs) -> bool:
        path = self.location.path
        outputs = [Path(os.path.realpath(output)) for output in inputs.outputs]
        names = {file.name for file in self.measured.files}
        folders = [output.parent for output in outputs if output.name in names]  # of saved files that are released
        return path is not None and Path(os.path.realpath(path)) in (*outputs, *folders)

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
        if len(possible) != 1:
            fact = f"--operation needs one run, and {len(possible)} recorded runs could have produced {self.location}"
            refuse("PUBLISH-06", fact, "name the run's journal with --run")
        return possible[0], link_to_end(model, [Run(possible[0])], self.operation)

    def _try_run(
        self, path: Path, inputs: RunInputs, given: str | None, adapters: Sequence[Path], *, fallback: Link | None
    ) -> Provenance | None:
        """Return the provenance if the model derives from this run, or else with the link ``fallback``."""
        model, start, output = Weights(self.location, self.measured), None, None
        candidates = list(dict.fromkeys([*adapters, *self._list_candidates(inputs)]))
        if given is not None:
            given = add_recorded_commit(given, [None if inputs.base is None else inputs.base.location])
            start, output = self._place_base(path, inputs, self._open_base(given), candidates)
        if output is not None:
            given, candidates = None, [*filter(None, [output[0].path]), *candidates]
        named = given or (None if inputs.base is None else inputs.base.location) or self._read_adapter_base()
        base = None if named is None else self._open_base(named)
        recorded = None if given or inputs.base is None else inputs.base.root
        if base is not None and recorded not in (None, base[1].content_root):
            step = "name the base as it was during training with --base"
            refuse("PUBLISH-07", f"the base model {base[0]} changed after the run in {path} was recorded", step)
        is_base = base is not None and self._is_own(base[1])
        if is_base and fallback is None and not self._was_saved_by(inputs):
            return None  # the run's base itself is being published
        weights = None if base is None else Weights(*base)
        link = fallback or link_model(model, [path], weights, candidates)
        if link is None or not link.fields["recorded"]:
            return None
        start = start or (None if weights is None else link_start(path, weights))
        for line in (*(() if start is None else start.lines), *link.lines):
            self.on_note(line)
        found = Provenance(
            run=_read_run(path, inputs),
            base_reference=None if base is None else _cite(*base),
            base_location=None if base is None else base[0],
            start=None if start is None else start.statement,
            fields=dict(link.fields),
            recipes=tuple(filter(None, (None if start is None else start.recipe, link.recipe))),
        )
        return found if output is None else found.with_output_as_base(_cite(*output), output[0])

    def _place_base(
        self, path: Path, inputs: RunInputs, given: _Opened, candidates: Sequence[Path]
    ) -> tuple[Start | None, _Opened | None]:
        """Return the run's start if it is from the given base; or that base, if it is an output of the run."""
        with suppress(OperatingError):
            return link_start(path, Weights(*given)), None
        if self._is_own(given[1]):
            return None, None
        with suppress(OperatingError):  # it is neither, which linking the run's start then explains
            started_from = None if inputs.base is None else Weights(*self._open_base(inputs.base.location))
            link = link_model(Weights(*given), [path], started_from, candidates)
            if link is not None and link.journal is not None:
                self._produced_base.add(path)
                return None, given
        return None, None

    def _without_run(self, named: str | None, adapters: Sequence[Path], *, is_given: bool) -> Provenance:
        if named is None:
            if adapters:
                refuse("PUBLISH-01", "an adapter is named, but no base model and no run", "add --base")
            return Provenance()
        location, measured = self._open_base(named)
        reference = _cite(location, measured)
        if self._is_own(measured) and not is_given:
            return Provenance()  # the main weights are the base itself, released beside its adapter
        if self._is_own(measured):
            refuse("PUBLISH-01", f"{self.location} has exactly the tensors of its base {location}", "leave out --base")
        model, base = Weights(self.location, self.measured), Weights(location, measured)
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

    def _open_base(self, named: str) -> _Opened:
        if named not in self._bases:
            location = resolve(named, weights_only=True)
            self._bases[named] = location, self.read(location)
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
            for pattern in (f"*/{_ADAPTER_CONFIG}", "*/trainer_state.json", "*/checkpoint-*/trainer_state.json"):
                folders += sorted(found.parent for found in path.parent.glob(pattern))
        yield from (
            folder for folder in folders if folder.exists() and path not in (folder.resolve(), _find_holder(folder))
        )


def _read_adapter_config(location: Location) -> tuple[str | None, str | None]:
    """Return the name and the revision of the base in a folder's PEFT configuration, as far as it has them."""
    data = location.read_file(_ADAPTER_CONFIG, _CONFIG_BYTES_MAX)
    try:
        config = {} if data is None else parse_table(data, is_json=True)
    except TextError:
        return None, None
    values = config.get("base_model_name_or_path"), config.get("revision")
    name, revision = (value if isinstance(value, str) and value else None for value in values)
    return name, revision


def _read_loaded_base(location: Location) -> str | None:
    """Return the path or the address that an adapter says its base was loaded from."""
    with suppress(OperatingError):  # the file is optional here
        name, revision = _read_adapter_config(location)
        return f"hf://{name}@{revision}" if name and revision else name
    return None


def _read_run(path: Path, inputs: RunInputs) -> RecordedRun:
    journal = read_journal(path)
    start, coverage = journal.chain.start, None
    if journal.end.by_coverage:
        later = " Steps after its last segment are not published." if journal.open_records else ""
        coverage = f"Run {quote(start.name)}: {describe_claim(start, journal.end)}.{later}"

    def attest(datasets: tuple[Resource, ...], parent: Resource | None) -> list[Statement]:
        return list(journal_statements(journal, RunDetails(datasets=datasets, parent=parent)))

    return RecordedRun(
        name=start.name,
        head=start.run,
        records=path.absolute().parent,
        datasets=inputs.datasets,
        declares_data=bool(start.dataset or start.environment.get(DATASETS)),
        coverage=coverage,
        attest=attest,
    )


def _describe_missing_end(journal: Path) -> str:
    """Return a clause that says why a run has no record of its final weights; "" if it has one."""
    run = Run(journal)
    return f"; {run.describe_end()}" if run.journal.end.params is None else ""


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


def _cite(location: Location, measured: ModelMeasurement) -> Resource:
    """Return how attestations cite a base model. A local path is private, so only its content root is given."""
    cause = f": {measured.no_root}" if measured.no_root else ""
    step = "give --base the id or log index of the base's model attestation, or weights that have tensors"
    root = measured.content_root or refuse("WEIGHTS-07", f"the base model {location} has no content root{cause}", step)
    if location.pin is not None:
        return cite_hub_base(location, location.pin, root)
    return Resource(digest={TENSORS: root})
