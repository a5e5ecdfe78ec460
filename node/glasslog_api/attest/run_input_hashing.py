"""Hash the models and datasets of a training run before it starts (specs/protocol/custody.md, C12)."""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path

from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.training import ModelRole, TrainingRun
from glasslog_api.arguments import OnNote, OnProgress, ignore_progress
from glasslog_api.attest.attestation_lookup import LookupSources, read_file
from glasslog_api.attest.dataset import index_dataset
from glasslog_api.attest.references import References
from glasslog_api.model_argument_resolution import report_reading
from glasslog_artifacts.files.digest_cache import open_user_cache
from glasslog_artifacts.files.locations import Location, Where, is_url, resolve
from glasslog_artifacts.weights.model_digests import ModelMeasurement, measure
from glasslog_host.advice import fit_note
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_write, make_private_folder
from glasslog_host.files.locks import hold_lock
from glasslog_lab.dataset_input import DatasetInput
from glasslog_lab.recorder.artifact_locations import BaseInput, OtherModel, RunInputs

_DETAILED_DATASETS_MAX = 10  # with more, progress counts datasets instead of the stages of each


def measure_inputs(
    base: str | None, data: Sequence[str], records: Path, on_progress: OnProgress, on_note: OnNote
) -> RunInputs:
    """Resolve a run's base model and datasets, then hash them. Dataset indexes and secrets go in ``records``.

    Raises:
        OperatingError: RECORD-06 an input is empty; as ``measure_base`` and ``index_input``.
    """
    if any(where is not None and not where.strip() for where in (base, *data)):
        raise OperatingError("RECORD-06", "--base or --data is empty", "give a path or a URL")
    model = None if base is None else resolve(base, weights_only=True)
    locations = [_resolve_dataset(where, records) for where in data]
    base_input = None
    if model is not None:
        root, _ = measure_base(model, on_progress)
        base_input = BaseInput(_stable_location(model), root)
        on_note(f"base model {model.pin.url if model.pin else model.text}: content root {root.hex()[:16]}")
    datasets, is_mixture = list[DatasetInput](), len(locations) > _DETAILED_DATASETS_MAX
    for location in locations:
        if is_mixture:
            on_progress("hashing datasets", len(datasets), len(locations))
        datasets.append(index_input(location, records, ignore_progress if is_mixture else on_progress, on_note))
    return RunInputs(base_input, tuple({dataset.root: dataset for dataset in datasets}.values()))


def measure_models(
    teachers: Sequence[str], evaluators: Sequence[str], on_progress: OnProgress, on_note: OnNote
) -> tuple[OtherModel, ...]:
    """Resolve the models that a lab names for a run, and hash those that it gives as weights.

    Raises:
        OperatingError: RECORD-06 a word is empty, or a model has both roles; as ``measure_base`` and ``refer``.
    """
    models = dict[str, OtherModel]()
    for role, words in (ModelRole.TEACHER, teachers), (ModelRole.EVALUATOR, evaluators):
        for word in words:
            if not word.strip():
                raise OperatingError("RECORD-06", f"--{role} is empty", "give a model's weights, attestation or name")
            model = _measure_model(word, role, on_progress, on_note)
            if models.setdefault(model.location, model).role is not role:
                fact = f"{model.location} is named both as a teacher and as an evaluator"
                raise OperatingError("RECORD-06", fact, "if it affects the updates, name it only with --teacher")
    return tuple(models.values())


def _measure_model(word: str, role: ModelRole, on_progress: OnProgress, on_note: OnNote) -> OtherModel:
    is_attestation = read_file(word) is not None
    is_stored = is_url(word) and not word.lower().startswith(("http://", "https://"))
    if not is_attestation and (is_stored or os.path.lexists(word) or word.startswith(("/", "./", "../"))):
        location = resolve(word, weights_only=True)
        root, _ = measure_base(location, on_progress, "model")
        return OtherModel(_stable_location(location), root, role)
    references = References(LookupSources(on_note=on_note))
    (cited,) = references.refer(TrainingRun, "other_models", word, digits=TENSORS)
    if cited.digest is None and cited.uri is None:
        on_note(f"no file or folder is called {word}, so it is taken as the name of a model")
    return OtherModel(word, role=role, cited=cited)


def measure_base(
    location: Location, on_progress: OnProgress, kind: str = "base model"
) -> tuple[bytes, ModelMeasurement]:
    """Return a model's content root and tensors. An error calls it ``kind``.

    Raises:
        OperatingError: WEIGHTS-07 it has no tensors; as ``measure``.
    """
    on_read = report_reading(location, on_progress)
    measured = measure(location, digests=["tensors"], cache=open_user_cache(), on_read=on_read)
    if measured.content_root is None:
        fact = f"{location.text} holds no weights that glasslog can read completely: {measured.no_root}"
        raise OperatingError("WEIGHTS-07", fact, f"name the {kind}'s folder, its weights file or hf://ORG/NAME")
    return measured.content_root, measured


def index_input(where: Where, records: Path, on_progress: OnProgress, on_note: OnNote) -> DatasetInput:
    """Index a dataset in the folder ``records``, under one secret per location: unchanged data keeps its root.

    Raises:
        OperatingError: RECORD-06 ``records`` is inside the dataset; FILE-08; as ``resolve`` and ``index_dataset``.
    """
    location = _resolve_dataset(where, records)
    name = _stable_location(location)
    folder = records.absolute() / "datasets" / sha256(os.fsencode(name)).hexdigest()[:16]
    make_private_folder(folder)
    secret = folder / "secret"
    try:
        with hold_lock(folder / "lock", wait=True):  # several machines may share the folder
            indexed = index_dataset(
                location,
                index=folder / "latest.records",
                secret=secret,
                on_progress=on_progress,
                on_note=lambda line: on_note(fit_note(line)),
                replaces=True,
            )
            index = (
                folder / f"{indexed.records_root.hex()[:16]}.records"
            )  # kept even if the data changes before a later run
            if not index.exists():
                _link_or_copy(folder / "latest.records", index)
    except OSError as error:
        raise cannot_write(folder, error) from error
    for line in indexed.measured.notes:
        on_note(fit_note(line))
    shown, count = location.pin.url if location.pin else location.text, indexed.measured.records
    on_note(f"dataset {shown}: {count:,} record{'s' * (count != 1)}, records root {indexed.records_root.hex()[:16]}")
    return DatasetInput(name, indexed.records_root, index, secret)


def _resolve_dataset(where: Where, records: Path) -> Location:
    location = resolve(where, "dataset")
    if location.path is not None and records.resolve().is_relative_to(location.path.resolve()):
        fact = f"the records folder {records} is inside the dataset {location.text}, and would change it"
        raise OperatingError("RECORD-06", fact, "keep the records folder outside it, or name the data files")
    return location


def _link_or_copy(source: Path, target: Path) -> None:
    try:
        target.hardlink_to(source)
    except OSError:
        partial = target.with_suffix(".partial")
        shutil.copyfile(source, partial)
        partial.replace(target)


def _stable_location(location: Location) -> str:
    """Return a location that resolves to the same files later and from any directory; a Hub URL is pinned."""
    if location.pin is not None and location.text.lower().startswith("hf://"):
        return location.pin.url
    return location.text if location.path is None else os.path.abspath(location.path)  # noqa: PTH100  keeps the links of a cache snapshot
