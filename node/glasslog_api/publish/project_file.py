"""Read and update ``glasslog.toml``, a project's model and dataset metadata. It never sets a trust policy or node."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import cast

from glasslog_artifacts.files.locations import is_url
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small, write_atomically
from glasslog_host.text_files import TextError, parse_table, quote

PROJECT_NAME = "glasslog.toml"
_BYTES_MAX = 1 << 20
_MODEL_KEYS = ("name", "license", "description", "exclude", "teacher", "evaluator")
_ROLE_KEYS = ("teacher", "evaluator")
_DATASET_KEYS = ("source", "license", "name", "version", "facts", "answerable", "contact")
_FLAGS = {"answerable"}  # read as "true" or "false"
_CONTEXT_KEYS = ("policy", "node", "log", "publisher")


@dataclass(slots=True)
class Project:
    """A project file; ``path`` is where it is, or where it would be created."""

    path: Path
    model: Mapping[str, str] = field(default_factory=dict[str, str])
    datasets: dict[str, Mapping[str, str]] = field(default_factory=dict[str, Mapping[str, str]])
    exclude: tuple[str, ...] = ()
    other_models: Mapping[str, tuple[str, ...]] = field(default_factory=dict[str, tuple[str, ...]])

    @classmethod
    def find(cls) -> Project:
        """Read the file in the current folder or the nearest parent, up to the top of a Git repository.

        Raises:
            OperatingError: PUBLISH-02 it has a key or value that is not allowed; FILE-nn.
        """
        here = Path.cwd()
        for folder in (here, *here.parents):
            if (folder / PROJECT_NAME).exists():
                return cls._parse(folder / PROJECT_NAME, read_small(folder / PROJECT_NAME, _BYTES_MAX))
            if (folder / ".git").exists():
                break
        return cls(here / PROJECT_NAME)

    @classmethod
    def _parse(cls, path: Path, data: bytes) -> Project:
        try:
            table = parse_table(data)
        except TextError as error:
            raise OperatingError("PUBLISH-02", f"{path} {error.fact}", error.next_step) from error
        _check_keys(path, "", table, ("model", "datasets"))
        datasets = _read_table(path, "datasets", table.get("datasets", {}))
        model = dict(_read_table(path, "model", table.get("model", {})))
        exclude = _read_list(path, "exclude", model.pop("exclude", []), "*.log")
        other_models = {key: _read_list(path, key, model.pop(key, []), "hf://ORG/NAME") for key in _ROLE_KEYS}
        return cls(
            path,
            _read_texts(path, "model", model, _MODEL_KEYS),
            {key: _read_texts(path, f"datasets.{quote(key)}", value, _DATASET_KEYS) for key, value in datasets.items()},
            exclude,
            other_models,
        )

    def list_models(self, role: str) -> list[str]:
        """Return the teachers or the evaluators that the file names. A path is relative to the file."""
        words = list[str]()
        for word in self.other_models.get(role, ()):
            path = self.path.parent / word
            is_path = bool(word) and not is_url(word) and (word.startswith(".") or os.path.lexists(path))
            words.append(str(path) if is_path else word)
        return words

    def describe_dataset(self, location: str) -> dict[str, str]:
        """Return what the file declares about a dataset, given as an absolute path or a URL."""
        key = self._find_key(location)
        found = {} if key is None else dict(self.datasets[key])
        return found | ({"facts": str(self.path.parent / found["facts"])} if "facts" in found else {})

    def remember_dataset(self, location: str, facts: Mapping[str, str]) -> bool:
        """Add the facts that a dataset's TOML table lacks to the project file; return whether it was written."""
        from glasslog_host.files.toml_editing import edit_toml, open_table  # most publications save nothing

        known = self.describe_dataset(location)
        missing = {name: value for name, value in facts.items() if name not in known}
        added = {name: value == "true" if name in _FLAGS else value for name, value in missing.items()}
        if not added:
            return False
        key = self._choose_key(location)
        data = read_small(self.path, _BYTES_MAX) if self.path.exists() else b""
        try:
            data = edit_toml(data, lambda project: open_table(project, "datasets", key).update(added))
        except TextError:
            return False  # the answers still apply to this publication
        self.datasets = self._parse(self.path, data).datasets
        write_atomically(self.path, data)
        return True

    def _find_key(self, location: str) -> str | None:
        """Return the key of the first table that describes a dataset."""
        wanted = {self._normalize(location)}
        if location.startswith("hf://"):  # a run pins the commit, and the file need not
            wanted.add(location.partition("@")[0])
        return next((key for key in self.datasets if self._normalize(key) in wanted), None)

    def _choose_key(self, location: str) -> str:
        if (key := self._find_key(location)) is not None:
            return key
        path = Path(location)
        is_inside = not is_url(location) and path.is_relative_to(self.path.parent)
        return path.relative_to(self.path.parent).as_posix() if is_inside else location

    def _normalize(self, location: str) -> str:
        return location.rstrip("/") if is_url(location) else os.path.realpath(self.path.parent / location)


def _read_table(path: Path, name: str, value: object) -> Mapping[str, object]:
    if not isinstance(value, dict):
        refuse("PUBLISH-02", f"{path}: {name} is not a table", f"write it as [{name}]")
    return cast("Mapping[str, object]", value)


def _read_list(path: Path, key: str, value: object, example: str) -> tuple[str, ...]:
    items = cast("list[object]", value) if isinstance(value, list) else [value]
    texts = tuple(item for item in items if isinstance(item, str))
    if len(texts) < len(items):
        refuse("PUBLISH-02", f"{path}: model.{key} is not a list of strings", f'write it as {key} = ["{example}"]')
    return texts


def _read_texts(path: Path, name: str, value: object, keys: tuple[str, ...]) -> Mapping[str, str]:
    table = _read_table(path, name, value)
    _check_keys(path, f"{name}.", table, keys)
    for key, text in table.items():
        if key in _FLAGS and not isinstance(text, bool):
            refuse("PUBLISH-02", f"{path}: {name}.{key} is not true or false", "write one of these, without quotes")
        if key not in _FLAGS and not isinstance(text, str):
            refuse("PUBLISH-02", f"{path}: {name}.{key} is not a string", "put its value in quotes")
    return {key: str(value).lower() if key in _FLAGS else str(value) for key, value in table.items()}


def _check_keys(path: Path, prefix: str, table: Mapping[str, object], keys: tuple[str, ...]) -> None:
    for key in table:
        if key in _CONTEXT_KEYS:
            fact = f"{path} sets {prefix}{key}, but a project file cannot choose whom you trust or where you submit"
            refuse("PUBLISH-02", fact, "remove it, and use an option or a context (`glasslog context add`)")
        if key not in keys:
            refuse("PUBLISH-02", f"{path} has the unknown key {quote(prefix + key)}", f"use only {', '.join(keys)}")
