"""Read the datasets and other models that the recorder noted beside a journal, for ``publish`` and ``attest run``."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.custody import RunStart
from glasslog.predicates.field_types import RECORDS, STATEMENT, Resource
from glasslog.predicates.training import TrainingRun
from glasslog_api.publish.provenance import RecordedModel, RunModels
from glasslog_artifacts.hub.hub_addresses import find_hub_repository, parse_hub_url
from glasslog_artifacts.weights.reading_versions import is_weights
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder.artifact_locations import OtherModel, RunInputs
from glasslog_lab.recorder.attestations import run_statement
from glasslog_lab.recorder.checkpoint_files import FileDigest, hash_file
from glasslog_lab.recorder.kit import kit_path, read_kit


def cite_datasets(start: RunStart, inputs: RunInputs, given: Sequence[Resource]) -> tuple[Resource, ...]:
    """Return the ``given`` datasets, or else those that a run committed to, with the attestations that it named."""
    cited = {digest_of(dataset, RECORDS): dataset for dataset in inputs.cited_datasets}
    datasets = list[Resource]()
    for dataset in given or TrainingRun.read(run_statement(start)).datasets:
        if digest_of(dataset, STATEMENT) is None:
            datasets.append(cited.get(digest_of(dataset, RECORDS), dataset))
        else:
            datasets.append(dataset)
    return tuple(datasets)


def read_run_models(journal: Path, start: RunStart, inputs: RunInputs, base: Path | None) -> RunModels:
    """Return what the recorder noted about a run's other models. ``base`` is where the command found its base."""
    if inputs.models is None:
        unlisted = _list_other_weights(_list_kit_weights(journal, start), inputs, base)
        return RunModels(name=start.name, unlisted=unlisted)
    unhashed = [model for model in inputs.models if model.root is None and model.cited is None]
    files = _list_kit_weights(journal, start) if unhashed else {}
    recorded = list[RecordedModel]()
    for model in inputs.models:
        is_changed = model in unhashed and _has_changed(model, files)
        recorded.append(RecordedModel(model.location, model.root, model.role, model.cited, is_changed))
    roots = (start.initial_params, None if inputs.base is None else inputs.base.root)
    return RunModels(name=start.name, recorded=tuple(recorded), start_roots=frozenset(filter(None, roots)))


def _list_kit_weights(journal: Path, start: RunStart) -> dict[str, FileDigest]:
    """Return the weights files that a run's first job read; none if it has no kit."""
    try:
        kit = read_kit(kit_path(journal), start)
    except OperatingError:
        return {}
    return {name: file for name, file in kit.inputs.items() if is_weights(Path(name).name)}


def _list_other_weights(files: dict[str, FileDigest], inputs: RunInputs, base: Path | None) -> tuple[str, ...]:
    """Return the files that belong neither to the run's base nor to its data or its checkpoints."""
    bases = [None if inputs.base is None else inputs.base.location, None if base is None else str(base)]
    datasets = [dataset.location for dataset in inputs.datasets]
    own = [place for place in (*bases, inputs.loaded_from, *datasets, *inputs.outputs) if place]
    return tuple(name for name in sorted(files) if not any(_is_in(name, place) for place in own))


def _is_in(file: str, location: str) -> bool:
    if find_hub_repository(location) is not None:
        return parse_hub_url(location).revision in Path(file).parts
    folder = Path(os.path.realpath(Path(file).parent))  # the file itself may be a link into a cache
    return (folder / Path(file).name).is_relative_to(os.path.realpath(location)) or file == location


def _has_changed(model: OtherModel, files: dict[str, FileDigest]) -> bool:
    """Return whether a local model may have other weights now, whose root the run must not cite."""
    if not Path(model.location).is_absolute() or not os.path.exists(model.location):  # noqa: PTH110  it raises nothing
        return False
    read = {Path(name): file for name, file in files.items() if _is_in(name, model.location)}
    if not read or any(file.digest is None for file in read.values()):
        return model.has_changed()
    # A new download has a later time, so the kit's digests decide wherever it has them.
    try:
        return any(hash_file(path) != file for path, file in read.items())
    except OSError:
        return True
