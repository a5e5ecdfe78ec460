"""Find verified copies of a run's checkpoints, and where the lab saved them (specs/protocol/custody.md, C17)."""

from __future__ import annotations

import json
import os
import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path

from glasslog.custody import Event
from glasslog_artifacts.model_layout import PROOF_NAME
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.checkpoint_files import (
    MANIFEST_BYTES_MAX,
    FileDigest,
    compute_root,
    find_checkpoint,
    hash_file,
    list_entries,
    manifest_path,
)

PACKED = "checkpoints"  # the folder beside the journal of a pack


@dataclass(frozen=True, slots=True)
class CheckpointCopy:
    """A verified copy of the checkpoint that ``event`` commits to: the files ``names`` in ``folder``.

    The lab saved them in ``saved_in``, an absolute path on its machine. ``model_file`` is the name of the model's file
    if the script addresses the checkpoint by it, and empty if it addresses the folder.
    """

    event: Event
    folder: Path
    names: tuple[str, ...]
    saved_in: str
    model_file: str = ""

    @property
    def path(self) -> Path:
        """The copy's folder, or the model's file in it."""
        return self.folder / self.model_file


class CheckpointCopies:
    """Searches ``places``, a pack's checkpoints and the run's outputs. Each file is hashed at most once."""

    def __init__(self, journal_path: Path, places: Sequence[Path]) -> None:
        self._journal_path, self._places = journal_path, [*places, journal_path.parent / PACKED]
        self._found = dict[tuple[int, bytes | None, bool], CheckpointCopy | None]()
        self._hash = cache(hash_file)

    def list_files(self, saved: Event) -> dict[str, FileDigest]:
        """Return the files that a checkpoint record commits to; nothing if their list is missing or differs."""
        with suppress(OperatingError, ValueError, TypeError, AttributeError, OverflowError, RecursionError):
            path = manifest_path(self._journal_path, saved.step, saved.checkpoint_files or b"")
            stored = json.loads(read_small(path, MANIFEST_BYTES_MAX))
            files = {name: FileDigest(int(size), digest) for name, (size, digest) in stored.items()}
            if all(map(_is_relative, files)) and compute_root(files) == saved.checkpoint_files:
                return files
        return {}

    def find(self, saved: Event, *, is_trainer: bool) -> CheckpointCopy | None:
        """Return a copy of a checkpoint; None if there is none.

        A ``Trainer`` reads the folder itself, so that may have no other files. Other loops get only the committed ones.

        Raises:
            OperatingError: As ``find_checkpoint``, if every copy of a ``Trainer``'s checkpoint differs.
        """
        key = saved.step, saved.checkpoint_files, is_trainer
        if key not in self._found:
            self._found[key] = self._find_folder(saved) if is_trainer else self._find_files(saved)
        return self._found[key]

    def find_fullest(self, saves: Sequence[Event], *, is_trainer: bool) -> CheckpointCopy | None:
        """Return the largest available save of one state, because a smaller one may lack the optimizer's state.

        Raises:
            OperatingError: As ``find``, if there is no copy of any.
        """
        refusal = None
        smallest_first = sorted(saves, key=lambda saved: sum(file.size for file in self.list_files(saved).values()))
        for saved in reversed(smallest_first):
            try:
                if (copy := self.find(saved, is_trainer=is_trainer)) is not None:
                    return copy
            except OperatingError as error:
                refusal = refusal or error
        if refusal is not None:
            raise refusal
        return None

    @cached_property
    def _outputs(self) -> list[Path]:
        """The run's outputs, newest first. The lab chose the paths, so they are made absolute and normalised."""
        outputs = (name for name in reversed(read_inputs(self._journal_path).outputs) if "\0" not in name)
        return [Path(posixpath.normpath("/" + name.lstrip("/"))) for name in outputs]

    @cached_property
    def _nearby(self) -> list[Path]:
        """The places, and the folders in them."""
        return [*self._places, *_list_folders(self._places)]

    @cached_property
    def _folders(self) -> list[Path]:
        """All folders that may hold a checkpoint's files."""
        saved = [path if os.path.isdir(path) else path.parent for path in self._outputs]  # noqa: PTH112  it raises nothing
        given = [place.parent for place in self._places if place.is_file()]
        return list(dict.fromkeys([*given, *self._nearby, *_list_folders(self._nearby), *saved]))

    def _find_folder(self, saved: Event) -> CheckpointCopy | None:
        holders = [folder for folder in self._nearby if (folder / f"checkpoint-{saved.step}").is_dir()]
        places = [*self._places, *holders]
        if (folder := find_checkpoint(self._journal_path, saved.step, saved.checkpoint_files or b"", places)) is None:
            return None
        names = tuple(name for name in list_entries(folder) if name != PROOF_NAME)
        output = next((path for path in self._outputs if path.name == folder.name), Path("/", folder.name))
        return CheckpointCopy(saved, folder, names, str(output))

    def _find_files(self, saved: Event) -> CheckpointCopy | None:
        files, number = self.list_files(saved), re.compile(rf"(?<!\d)0*{saved.step}(?!\d)")
        likely = sorted(self._folders if files else (), key=lambda folder: not number.search(folder.name))
        if (folder := next((folder for folder in likely if self._holds(folder, files)), None)) is None:
            return None
        folder = Path(os.path.abspath(folder))  # noqa: PTH100  the script may have saved through a link
        return CheckpointCopy(saved, folder, tuple(files), *self._locate(folder, files))

    def _holds(self, folder: Path, files: Mapping[str, FileDigest]) -> bool:
        smallest_first = sorted(files.items(), key=lambda item: item[1].size)
        try:
            has_sizes = all((folder / name).stat().st_size == file.size for name, file in smallest_first)
            return has_sizes and all(self._hash(folder / name) == file for name, file in smallest_first)
        except OSError, ValueError:
            return False

    def _locate(self, folder: Path, files: Mapping[str, FileDigest]) -> tuple[str, str]:
        """Return the lab's folder for a copy, and the model's file unless the folder is the checkpoint's own."""
        models = [path for path in self._outputs if path.name in files]
        known = [*self._outputs, *(path.parent for path in models)]
        same_name = (path for path in known if path.name == folder.name)
        unmatched = models[0].parent if models else Path("/", folder.name)
        saved_in = folder if folder in known else next(same_name, unmatched)
        is_shared = any(path.parent == saved_in and path.name not in files for path in self._outputs)
        is_numbered = re.search(r"\d", saved_in.name) is not None
        if saved_in in self._outputs and not is_shared and (len(files) > 1 or is_numbered):
            return str(saved_in), ""
        only = next(iter(files)) if len(files) == 1 else ""
        return str(saved_in), next((path.name for path in models if path.parent == saved_in), only)


def _is_relative(name: str) -> bool:
    return "\0" not in name and f"/{name}" == posixpath.normpath(f"/{name.lstrip('/')}") and bool(name)


def _list_folders(parents: Iterable[Path]) -> list[Path]:
    return [path for parent in parents for path in sorted(parent.glob("*/"))]
