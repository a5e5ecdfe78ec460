"""Find a model's recorded run, its base model, and the adapter or checkpoint in between, for ``publish``."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.statement import Statement
from glasslog_api.arguments import OnNote
from glasslog_api.attest.model_cards import cite_hub_base
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import TextError, parse_table, quote
from glasslog_lab._derivation.model_linking import link_files, link_model, link_start
from glasslog_lab._derivation.recipe_planner import Planner
from glasslog_lab._derivation.tensor_names import is_adapter
from glasslog_lab._derivation.tensor_reader import Weights
from glasslog_lab._locations import Location, resolve
from glasslog_lab._weights.model_digests import ModelMeasurement
from glasslog_lab.recorder._artifact_locations import RunInputs, read_inputs
from glasslog_lab.recorder._environment import DATASETS, SAME_RUN
from glasslog_lab.recorder._journal import Journal, list_journals, read_journal, read_start

RECORDS_FOLDER = "glasslog-records"
_ADAPTER_CONFIG = "adapter_config.json"
_CONFIG_BYTES_MAX = 1 << 20
_PARENTS_SEARCHED = 3


@dataclass(frozen=True, slots=True)
class Provenance:
    """The run, base model and derivations that a model comes from.

    Attributes:
        journal: The run that produced the model.
        records: The folder of its journal.
        inputs: That run's datasets and base, as the recorder noted them.
        base_reference: How attestations cite the base model.
        base_location: Where the base model's weights were read.
        start: The attestation that derives the run's initial weights from the base, if the two differ.
        fields: The fields of the model attestation that link it to the run or the base.
        recipes: The recipes that these attestations cite.
    """

    journal: Journal | None = None
    records: Path | None = None
    inputs: RunInputs = field(default_factory=RunInputs)
    base_reference: Resource | None = None
    base_location: Location | None = None
    start: Statement | None = None
    fields: dict[str, Any] = field(default_factory=dict[str, Any])
    recipes: tuple[bytes, ...] = ()

    @property
    def declares_data(self) -> bool:
        """Whether the run committed to datasets when it started."""
        start = None if self.journal is None else self.journal.chain.start
        return start is not None and bool(start.dataset or start.environment.get(DATASETS))


@dataclass(slots=True)
class ProvenanceFinder:
    """The search for one model's provenance. ``read`` hashes the tensors at a location."""

    location: Location
    measured: ModelMeasurement
    read: Callable[[Location], ModelMeasurement]
    on_note: OnNote
    _bases: dict[str, tuple[Location, ModelMeasurement]] = field(
        default_factory=dict[str, tuple[Location, ModelMeasurement]]
    )

    def find(self, run: Path | bool | None, base: str | None, adapters: Sequence[Path]) -> Provenance:
        """Return the provenance. ``run`` is a journal or a folder of them, None to search, or False for no run.

        Raises:
            OperatingError: PUBLISH-06 the model is not from the run; PUBLISH-07 the base changed; MODEL-nn.
        """
        journals = [] if run is False else self._list_journals(run if isinstance(run, Path) else None)
        failures: list[OperatingError] = []
        for journal, inputs in journals if self.measured.tensors else ():
            try:
                if (found := self._try_run(journal, inputs, base, adapters)) is not None:
                    return found
            except OperatingError as error:
                if isinstance(run, Path) or self._was_saved_by(inputs) or error.code.startswith("MODEL-"):
                    failures.append(error)
                else:
                    self.on_note(f"The run in {journal} was skipped: {error.fact}.")
        if failures:
            step = f"{failures[0].next_step}; or publish without a run by adding --no-run"
            raise OperatingError(failures[0].code, failures[0].fact, step) from failures[0]
        if isinstance(run, Path) or any(self._was_saved_by(inputs) for _, inputs in journals):
            fact = f"the weights of {self.location} match no recorded step in {journals[0][0].parent}"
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
        return path is not None and os.path.realpath(path) in map(os.path.realpath, inputs.outputs)

    def _try_run(self, path: Path, inputs: RunInputs, given: str | None, adapters: Sequence[Path]) -> Provenance | None:
        named = given or (None if inputs.base is None else inputs.base.location) or self._read_adapter_base()
        base = None if named is None else self._open_base(named)
        recorded = None if given or inputs.base is None else inputs.base.root
        if base is not None and recorded not in (None, base[1].content_root):
            step = "name the base as it was during training with --base"
            refuse("PUBLISH-07", f"the base model {base[0]} changed after the run in {path} was recorded", step)
        if base is not None and base[1].content_root == self.measured.content_root and not self._was_saved_by(inputs):
            return None  # the run's base itself is being published
        weights = None if base is None else Weights(*base)
        candidates = list(dict.fromkeys([*adapters, *self._list_candidates(inputs)]))
        link = link_model(Weights(self.location, self.measured), [path], weights, candidates)
        if link is None or link.journal is None:
            return None
        start = None if weights is None else link_start(path, weights)
        for line in (*(() if start is None else start.lines), *link.lines):
            self.on_note(line)
        return Provenance(
            journal=read_journal(path), records=path.absolute().parent, inputs=inputs,
            base_reference=None if base is None else _cite(*base), start=None if start is None else start.statement,
            base_location=None if base is None else base[0], fields=dict(link.fields),
            recipes=tuple(filter(None, (None if start is None else start.recipe, link.recipe))),
        )  # fmt: skip

    def _without_run(self, named: str | None, adapters: Sequence[Path], *, is_given: bool) -> Provenance:
        if named is None:
            if adapters:
                refuse("PUBLISH-01", "an adapter is named, but no base model and no run", "add --base")
            return Provenance()
        location, measured = self._open_base(named)
        reference = _cite(location, measured)
        if measured.content_root == self.measured.content_root and not is_given:
            return Provenance()  # the main weights are the base itself, released beside its adapter
        if measured.content_root == self.measured.content_root:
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

    def _open_base(self, named: str) -> tuple[Location, ModelMeasurement]:
        if named not in self._bases:
            location = resolve(named, weights_only=True)
            self._bases[named] = location, self.read(location)
        return self._bases[named]

    def _read_adapter_base(self) -> str | None:
        """Return the location of the base model that a PEFT adapter's configuration names."""
        is_released = self.location.is_folder and any(file.name == _ADAPTER_CONFIG for file in self.measured.files)
        data = self.location.read_file(_ADAPTER_CONFIG, _CONFIG_BYTES_MAX) if is_released else None
        try:
            config = {} if data is None else parse_table(data, is_json=True)
        except TextError:
            return None
        name, revision = config.get("base_model_name_or_path"), config.get("revision")
        if not isinstance(name, str) or not name:
            return None
        if Path(name).exists():
            return name
        if name.startswith(("/", ".")) or name.count("/") > 1:
            refuse("PUBLISH-01", f"the adapter's base model {quote(name)} is not on this machine", "add --base")
        return f"hf://{name}@{revision}" if isinstance(revision, str) and revision else f"hf://{name}"

    def _list_candidates(self, inputs: RunInputs) -> Iterator[Path]:
        """Yield the folders that may hold the adapter or a checkpoint: the run's outputs, and the model's siblings."""
        path = None if self.location.path is None else self.location.path.resolve()
        folders = [Path(output) for output in reversed(inputs.outputs)]
        if path is not None and not self.location.is_read_only:
            for pattern in (f"*/{_ADAPTER_CONFIG}", "*/trainer_state.json", "*/checkpoint-*/trainer_state.json"):
                folders += sorted(found.parent for found in path.parent.glob(pattern))
        yield from (folder for folder in folders if folder.is_dir() and folder.resolve() != path)


def _cite(location: Location, measured: ModelMeasurement) -> Resource:
    """Return how attestations cite a base model. A local path is private, so only its content root is given."""
    cause = f": {measured.no_root}" if measured.no_root else ""
    step = "give --base the id or log index of the base's model attestation, or weights that have tensors"
    root = measured.content_root or refuse("WEIGHTS-07", f"the base model {location} has no content root{cause}", step)
    if location.pin is not None:
        return cite_hub_base(location, location.pin, root)
    return Resource(digest={TENSORS: root})
