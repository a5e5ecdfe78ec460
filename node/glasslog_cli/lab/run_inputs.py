"""The base model and datasets of ``glasslog record``, hashed before the command starts (specs/custody.md, C12)."""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path

import typer

from glasslog_api.attesting_datasets import index_dataset
from glasslog_host.errors import OperatingError
from glasslog_host.files import cannot_write, hold_lock, make_private_folder
from glasslog_lab.cache import Cache, find_cache_folder
from glasslog_lab.locations import Location, resolve
from glasslog_lab.progress import show_reading, show_stages
from glasslog_lab.recorder.inputs import BaseInput, DatasetInput, RunInputs
from glasslog_lab.weights.measuring import ModelMeasured, measure


def measure_inputs(base: str | None, data: Sequence[str], folder: Path) -> RunInputs:
    """Resolve and hash a run's inputs. The datasets' indexes and secrets are kept in the records ``folder``.

    Raises:
        OperatingError: RECORD-06 an input is not usable; as ``resolve``, ``measure`` and ``index_dataset``.
    """
    if any(where is not None and not where.strip() for where in (base, *data)):
        raise OperatingError("RECORD-06", "--base or --data is empty", "give a path or a URL")
    model = None if base is None else resolve(base, weights_only=True)
    locations = {where: resolve(where, "dataset") for where in data}
    for location in locations.values():
        if location.path is not None and folder.resolve().is_relative_to(location.path.resolve()):
            fact = f"the records folder {folder} is inside the dataset {location.text}, and would change it"
            raise OperatingError("RECORD-06", fact, "give --folder a place outside it, or name the data files")
    base_input = None
    if model is not None:
        root = measure_base(model).content_root
        assert root is not None, "measure_base refuses a model without tensors"
        base_input = BaseInput(_name_again(model), root)
        _tell(f"base model {model.pin.url if model.pin else model.text}: content root {root.hex()[:16]}")
    datasets = [_measure_dataset(where, location, folder) for where, location in locations.items()]
    return RunInputs(base_input, tuple({dataset.root: dataset for dataset in datasets}.values()))


def measure_base(location: Location) -> ModelMeasured:
    """Return a base model's tensors.

    Raises:
        OperatingError: RECORD-06 it has none; as ``measure``.
    """
    with show_reading(location) as on_read:
        measured = measure(location, digests=("tensors",), cache=Cache(find_cache_folder()), on_read=on_read)
    if measured.content_root is None:
        fact = f"{location.text} holds no weights in a format that glasslog reads"
        raise OperatingError("RECORD-06", fact, "name the base model's folder, its weights file or hf://ORG/NAME")
    return measured


def _measure_dataset(where: str, location: Location, records: Path) -> DatasetInput:
    """Index a dataset under the secret of its location, so that a restarted run commits to the same root."""
    name = _name_again(location)
    source = where if location.path is None else name  # ``name`` has no credentials
    folder = records / "datasets" / sha256(os.fsencode(name)).hexdigest()[:16]
    make_private_folder(folder)
    secret = folder / "secret"
    try:
        with hold_lock(folder / "lock", wait=True), show_stages() as on_progress:  # ranks may share the folder
            indexed = index_dataset(
                source, index=folder / "latest.records", secret=secret, on_progress=on_progress, on_note=_tell
            )
            index = folder / f"{indexed.records_root.hex()[:16]}.records"  # stays when the data changes for a later run
            if not index.exists():
                _link_or_copy(indexed.index, index)
    except OSError as error:
        raise cannot_write(folder, error) from error
    for line in indexed.measured.notes:
        _tell(line)
    shown, count = location.pin.url if location.pin else location.text, indexed.measured.records
    _tell(f"dataset {shown}: {count:,} record{'s' * (count != 1)}, records root {indexed.records_root.hex()[:16]}")
    return DatasetInput(name, indexed.records_root, index, secret)


def _link_or_copy(source: Path, target: Path) -> None:
    try:
        target.hardlink_to(source)
    except OSError:
        partial = target.with_suffix(".partial")
        shutil.copyfile(source, partial)
        partial.replace(target)


def _name_again(location: Location) -> str:
    """Return what resolves to the same files later and from any directory: a Hub repository is named by its commit."""
    if location.pin is not None and location.text.lower().startswith("hf://"):
        return location.pin.url
    return location.text if location.path is None else os.path.abspath(location.path)  # noqa: PTH100  keeps the links of a cache snapshot


def _tell(line: str) -> None:
    typer.echo(f"glasslog: {line}", err=True)
