"""Read the parents that a model's own files name: its card, its adapter's configuration and mergekit's.

``pin`` quotes these names, because it describes another party's model. ``publish`` and ``attest model`` resolve them.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.hub.repository_names import find_repository
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.huggingface import UNREADABLE_BASE, read_declared
from glasslog_lab.formats.mergekit import CONFIGURATIONS, list_merged_models

CARD_NAME = "README.md"
ADAPTER_CONFIGURATION = "adapter_config.json"
PIPELINE_INDEX = "model_index.json"
CARD_BYTES_MAX = 16 << 20

type ReadFile = Callable[[str], bytes | None]
"""Returns a file of the model's folder; None if it has no such file."""


class DeclaredParent(NamedTuple):
    """A parent as one ``file`` names it: by a path, a repository or any other text, and perhaps a revision.

    ``problem`` says why the file's list of parents cannot be read. The entry then stands for any number of them.
    """

    file: str
    name: str
    revision: str | None = None
    problem: str | None = None

    @property
    def repository(self) -> str | None:
        """The Hub repository that the name may stand for. A relative path can look the same."""
        return None if self.name.startswith((".", "/", "~")) else find_repository(self.name)

    @property
    def address(self) -> str | None:
        """The location of that repository."""
        if self.repository is None:
            return None
        return f"hf://{self.repository}@{self.revision}" if self.revision else f"hf://{self.repository}"

    @property
    def is_merged(self) -> bool:
        """Whether a merge's configuration names it."""
        return self.file in CONFIGURATIONS


@dataclass(frozen=True, slots=True)
class Declarations:
    """What a model's files declare. ``problems`` say what could not be read."""

    licence: str | None = None
    parents: tuple[DeclaredParent, ...] = ()
    relation: str | None = None
    problems: tuple[str, ...] = ()

    @property
    def base_models(self) -> tuple[str, ...]:
        """The names to quote, each parent once as far as names can tell."""
        in_card = [parent for parent in self.parents if parent.file == CARD_NAME]
        configured = [parent for parent in self.parents if parent.file != CARD_NAME]
        names = [parent.name for parent in in_card]
        paths = list[str]()
        for parent in configured:
            if parent.name in names:
                continue
            if parent.name == UNREADABLE_BASE:
                names.append(parent.name)
            elif parent.repository is None:
                paths.append(parent.name)
            elif parent.is_merged and "/" not in parent.repository:
                # mergekit lists every repository in the card, so this word is a folder, whose name is private.
                paths.append(os.curdir + "/" + parent.name)
            else:
                names.append(parent.name)

        # A path on the trainer's machine is usually a parent that the card calls by its public name.
        merged = {parent.repository for parent in configured if parent.is_merged}
        only_in_card = [parent for parent in in_card if parent.repository is None or parent.repository not in merged]
        if len(paths) > len(only_in_card):
            names += paths
        return tuple(dict.fromkeys(names))


def read_declarations(read: ReadFile) -> Declarations:
    """Return what a model's files declare. A malformed file raises nothing."""
    card = read_declared(read(CARD_NAME) or b"")
    parents = list[DeclaredParent]()
    for name in card.base_models:
        problem = "; ".join(card.problems) if name == UNREADABLE_BASE else None
        parents.append(DeclaredParent(CARD_NAME, name, problem=problem))
    problems = list(card.problems)
    relation = card.relation

    adapted = read_adapter_base(read)
    if adapted is not None:
        parents.append(adapted)

    for file in CONFIGURATIONS:
        data = read(file)
        if data is None:
            continue
        try:
            models = list_merged_models(data, file)
        except OperatingError as error:
            # An unreadable list must not pass for an empty one.
            problems.append(error.fact)
            parents.append(DeclaredParent(file, UNREADABLE_BASE, problem=error.fact))
            continue
        for model in models:
            name, _, revision = model.partition("@")
            if not name or "://" in name:  # mergekit loads no URL, and this @ may follow a password
                parents.append(DeclaredParent(file, UNREADABLE_BASE))
            else:
                parents.append(DeclaredParent(file, name, revision or None))
        relation = relation or "merge"
    return Declarations(card.licence, tuple(parents), relation, tuple(problems))


def list_declared_parents(location: Location, names: Collection[str] | None = None) -> tuple[DeclaredParent, ...]:
    """Return the parents that a folder names. If ``names`` are given, only those files are read."""

    def read(name: str) -> bytes | None:
        is_listed = names is None or name in names
        return read_optional_file(location, name) if is_listed else None

    return read_declarations(read).parents if location.is_folder else ()


def read_adapter_base(read: ReadFile) -> DeclaredParent | None:
    """Return the base in a PEFT adapter's configuration, which a loader fetches whatever the card says."""
    try:
        configuration = json.loads(read(ADAPTER_CONFIGURATION) or b"{}")
        name = configuration.get("base_model_name_or_path")
    except AttributeError, RecursionError, ValueError:
        return None
    if not isinstance(name, str) or not name:
        return None
    revision = configuration.get("revision")
    if not isinstance(revision, str):
        revision = None
    return DeclaredParent(ADAPTER_CONFIGURATION, name, revision or None)


def read_optional_file(location: Location, name: str) -> bytes | None:
    """Return a small file in a location's folder; None if it cannot be read."""
    with suppress(OperatingError):
        return location.read_file(name, CARD_BYTES_MAX)
    return None
