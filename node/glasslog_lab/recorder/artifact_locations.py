"""Store the locations of a run's base model, datasets and outputs beside its journal (specs/protocol/custody.md, C12).

The file holds local paths. It is private: nothing in it enters the journal or an attestation.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from importlib import import_module
from pathlib import Path
from typing import Any

from glasslog.predicates.field_types import Resource
from glasslog.predicates.training import ModelRole
from glasslog_artifacts.model_layout import PIPELINE_INDEX
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small, write_durably
from glasslog_lab.dataset_input import DatasetInput
from glasslog_lab.recorder.journal import read_start

FORMAT = "glasslog/run-inputs/v1"
OUTPUTS_MAX = 1_000  # the most recent ones are kept
_FILE_BYTES_MAX = 16 << 20
_NAMED_ROLES = ModelRole.TEACHER, ModelRole.EVALUATOR
_COMMIT = re.compile("[0-9a-f]{40}")
_WEIGHTS_SUFFIXES = ".safetensors", ".bin", ".pt", ".pth", ".ckpt", ".distcp"


@dataclass(frozen=True, slots=True)
class BaseInput:
    """The base model: an absolute path, ``hf://ORG/NAME@COMMIT`` or an object-store URL.

    ``root`` is its content root before the run. It is None if the recorder found the location itself.
    """

    location: str
    root: bytes | None = None


@dataclass(frozen=True, slots=True)
class OtherModel:
    """A model other than the base that a run loaded, or that its lab named.

    Attributes:
        location: As for the base. For a model without weights here, it is the word that the lab gave.
        root: Its content root; None if it was not hashed.
        role: A teacher or an evaluator only if the lab named it so.
        cited: The reference to it, if the lab named it by an attestation or only by name.
        written: For local weights without a ``root``, ``read_last_write`` when the run loaded them. The training
            process hashes no other model, so this is what shows that they have changed since.
    """

    location: str
    root: bytes | None = None
    role: ModelRole = ModelRole.UNSTATED
    cited: Resource | None = None
    written: int | None = None

    def has_changed(self) -> bool:
        """Return whether weights that were not hashed have been written again, so that their root may be another."""
        return self.written is not None and read_last_write(self.location) not in (None, self.written)

    def to_value(self) -> dict[str, Any]:
        """Return the JSON value."""
        return {
            "location": self.location,
            "root": None if self.root is None else self.root.hex(),
            "role": self.role.value,
            "cited": None if self.cited is None else _dump_reference(self.cited),
            "written": self.written,
        }

    @classmethod
    def from_value(cls, value: Mapping[str, Any]) -> OtherModel:
        """Parse the JSON value; raises KeyError, TypeError or ValueError if it is malformed."""
        root = None if value["root"] is None else _root(value["root"])
        cited = None if value["cited"] is None else _load_reference(value["cited"])
        written = None if value.get("written") is None else int(value["written"])
        return cls(_text(value["location"]), root, ModelRole(value["role"]), cited, written)


@dataclass(frozen=True, slots=True)
class RunInputs:
    """A run's base model, datasets and ``outputs``: the folders it saved to, oldest first.

    ``late`` are files that it read only after its replay kit was fixed, so that a replay does not have them.
    ``index_folders`` may hold the indexes and secrets of the datasets that ``record --dataset`` named.
    ``loaded_from`` is where the script loaded its initial weights: "" if that is unknown, None if it loaded none.
    ``models`` are its other models; None if nobody looked for them, as up to 0.7.0.
    ``cited_datasets`` are the references that ``record --dataset`` wrote from attestations.
    """

    base: BaseInput | None = None
    datasets: tuple[DatasetInput, ...] = ()
    outputs: tuple[str, ...] = ()
    late: tuple[str, ...] = ()
    index_folders: tuple[str, ...] = ()
    loaded_from: str | None = None
    models: tuple[OtherModel, ...] | None = None
    cited_datasets: tuple[Resource, ...] = ()

    @property
    def is_base_optional(self) -> bool:
        """Whether the script read the base's files itself, and may have rearranged them beyond any derivation."""
        return self.base is not None and self.base.root is None and self.base.location == self.loaded_from

    def to_value(self, folder: Path) -> dict[str, Any]:
        """Return the JSON value. Indexes and secrets are relative to the records ``folder``, so that it can move."""
        base = self.base

        def relative(path: Path | None) -> str | None:
            return None if path is None else str(path.relative_to(folder) if path.is_relative_to(folder) else path)

        return {
            "base": base and {"location": base.location, "root": None if base.root is None else base.root.hex()},
            "datasets": [
                {
                    "location": dataset.location,
                    "root": dataset.root.hex(),
                    "index": relative(dataset.index),
                    "secret": relative(dataset.secret),
                }
                for dataset in self.datasets
            ],
            "outputs": list(self.outputs),
            **({"late": list(self.late)} if self.late else {}),
            **({"index_folders": list(self.index_folders)} if self.index_folders else {}),
            **({} if self.loaded_from is None else {"loaded_from": self.loaded_from}),
            **({} if self.models is None else {"models": [model.to_value() for model in self.models]}),
            **({"cited_datasets": list(map(_dump_reference, self.cited_datasets))} if self.cited_datasets else {}),
        }

    @classmethod
    def from_value(cls, value: Mapping[str, Any], folder: Path) -> RunInputs:
        """Parse a run's stored input locations from JSON; raises KeyError, TypeError or ValueError if malformed."""
        base = None
        if (given := value["base"]) is not None:
            base = BaseInput(_text(given["location"]), None if given["root"] is None else _root(given["root"]))

        def absolute(name: str | None) -> Path | None:
            return None if name is None else folder / name

        datasets = tuple(
            DatasetInput(
                _text(item["location"]), _root(item["root"]), absolute(item["index"]), absolute(item["secret"])
            )
            for item in value["datasets"]
        )
        late, index_folders = (tuple(map(_text, value.get(name, ()))) for name in ("late", "index_folders"))
        loaded_from = _text(value["loaded_from"]) if "loaded_from" in value else None
        outputs = tuple(map(_text, value["outputs"]))
        models = tuple(map(OtherModel.from_value, value["models"])) if "models" in value else None
        cited_datasets = tuple(map(_load_reference, value.get("cited_datasets", ())))
        return cls(base, datasets, outputs, late, index_folders, loaded_from, models, cited_datasets)


def inputs_path(journal_path: Path) -> Path:
    """Return the path of the file that stores the input and output locations of a journal's run."""
    return journal_path.with_suffix(".inputs")


def read_inputs(journal_path: Path) -> RunInputs:
    """Return the inputs of a journal's run; empty if none were stored.

    Raises:
        OperatingError: RECORD-14 the file is damaged or has another version; as ``read_journal``.
    """
    path = inputs_path(journal_path)
    if not path.exists():
        return RunInputs()
    run = read_start(journal_path).run
    try:
        value = json.loads(read_small(path, _FILE_BYTES_MAX))
        if value["format"] != FORMAT:
            raise OperatingError("RECORD-14", f"{path} is not in the format {FORMAT}")
        if value["run"] != run.hex():  # left by a deleted journal of the same name
            return RunInputs()
        return RunInputs.from_value(value, path.absolute().parent)
    except (KeyError, TypeError, ValueError) as error:
        raise OperatingError("RECORD-14", f"{path} is damaged: {type(error).__name__}: {error}") from error


def list_late_inputs(journal_path: Path) -> tuple[str, ...]:
    """Return the files that a run's replay kit is known to lack. They only explain a failure, so damage is ignored."""
    try:
        return read_inputs(journal_path).late
    except OperatingError:
        return ()


def add_inputs(journal_path: Path, added: RunInputs, *, is_resumed: bool = False) -> None:
    """Add to the stored inputs, atomically. A resumed run keeps the base and datasets that it started with.

    If the first job of a run that ``is_resumed`` listed no models, the run's attestation must stay as it was.

    Raises:
        OSError: the file could not be written.
        OperatingError: as ``read_inputs``.
    """
    stored = read_inputs(journal_path)
    if is_resumed and stored.models is None:
        named = tuple(model for model in added.models or () if model.role in _NAMED_ROLES)
        added = replace(added, models=named or None, cited_datasets=())
    outputs = (*(output for output in stored.outputs if output not in added.outputs), *added.outputs)
    merged = replace(
        stored,
        base=stored.base or added.base,
        datasets=stored.datasets or added.datasets,
        outputs=outputs[-OUTPUTS_MAX:],
        late=stored.late or added.late,
        index_folders=tuple(dict.fromkeys((*stored.index_folders, *added.index_folders))),
        loaded_from=added.loaded_from if stored.loaded_from is None else stored.loaded_from,
        models=_merge_models(stored.models, added.models),
        cited_datasets=stored.cited_datasets or added.cited_datasets,
    )
    if merged != stored:
        run, folder = read_start(journal_path).run, journal_path.absolute().parent
        value = {"format": FORMAT, "run": run.hex(), **merged.to_value(folder)}
        write_durably(inputs_path(journal_path), f"{json.dumps(value, indent=2)}\n".encode(), mode=0o600)


def _merge_models(
    stored: tuple[OtherModel, ...] | None, added: tuple[OtherModel, ...] | None
) -> tuple[OtherModel, ...] | None:
    """Add the models at new locations. A later job may also name a model that an earlier one only loaded."""
    if stored is None and added is None:
        return None
    merged = dict[str, OtherModel]()
    for model in (*(stored or ()), *(added or ())):
        known = merged.setdefault(model.location, model)
        if known.role is ModelRole.UNSTATED and model.role in _NAMED_ROLES:
            merged[model.location] = replace(known, role=model.role)
    return tuple(merged.values())


def _dump_reference(reference: Resource) -> dict[str, Any]:
    digests = {name: value.hex() for name, value in (reference.digest or {}).items() if isinstance(value, bytes)}
    return {"name": reference.name, "uri": reference.uri, "digest": digests, "annotations": reference.annotations}


def _load_reference(value: Mapping[str, Any]) -> Resource:
    digests: dict[str, bytes | str] = {name: bytes.fromhex(text) for name, text in dict(value["digest"]).items()}
    return Resource(name=value["name"], uri=value["uri"], digest=digests or None, annotations=value["annotations"])


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError("a location is not a string")
    return value


def _root(text: str) -> bytes:
    root = bytes.fromhex(text)
    if len(root) != 32:
        raise ValueError("a root does not have 32 bytes")
    return root


def name_models(teachers: Iterable[Path | str], evaluators: Iterable[Path | str]) -> tuple[OtherModel, ...]:
    """Return the models that a lab names from Python. They are read only when the run is attested."""
    models = list[OtherModel]()
    for role, words in (ModelRole.TEACHER, teachers), (ModelRole.EVALUATOR, evaluators):
        for given in [words] if isinstance(words, str | Path) else words:
            word = str(given)
            location = os.path.abspath(word) if os.path.lexists(word) else word  # noqa: PTH100  links are kept
            models.append(OtherModel(location, role=role, written=read_last_write(location)))
    return tuple(models)


def read_last_write(location: str) -> int | None:
    """Return when the weights in a local file or folder were last written, in nanoseconds; None for other locations."""
    path = Path(location)
    if not path.is_absolute():
        return None
    with suppress(OSError):
        files = list(path.iterdir()) if path.is_dir() else [path]
        if path / PIPELINE_INDEX in files:
            files += path.glob("*/*")
        return max((file.stat().st_mtime_ns for file in files if file.suffix in _WEIGHTS_SUFFIXES), default=None)
    return None


def locate_pretrained(name: str, options: Mapping[str, Any]) -> tuple[str, Path] | None:
    """Return the location and the local path that ``from_pretrained`` reads with these options, without the network."""
    subfolder = options.get("subfolder") or ""
    cache = options.get("cache_dir")
    if not name:
        return None
    if Path(name).exists():
        path = Path(name, subfolder).resolve()
        return str(path), path
    hub: Any = import_module("huggingface_hub")
    revision = getattr(options.get("revision"), "resolved", options.get("revision"))
    for description in Path(subfolder, "config.json"), Path(subfolder, "adapter_config.json"):
        cached = hub.try_to_load_from_cache(name, description.as_posix(), cache_dir=cache, revision=revision)
        if isinstance(cached, str):
            snapshot = Path(cached).parents[len(description.parts) - 1]
            path = (snapshot / subfolder).absolute()
            if subfolder or cache is not None or not _COMMIT.fullmatch(snapshot.name):
                return str(path), path
            return f"hf://{name}@{snapshot.name}", path
    return None
