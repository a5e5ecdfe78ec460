"""Find the files that belong to a checkpoint of a script's own loop (specs/protocol/custody.md, C9).

A folder that the step created for the checkpoint belongs to it entirely. In any other folder, only the step's observed
saves do.
"""

from __future__ import annotations

import os
import stat
import time
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

from glasslog_artifacts.model_layout import PROOF_NAME
from glasslog_lab.recorder.checkpoint_files import list_entries

_CLOCK_SECONDS = 0.02  # file times come from a coarse clock


class Stamp(NamedTuple):
    """The ``stat`` fields that change when a file is written or replaced, but not when it is renamed."""

    inode: int
    size: int
    modified_ns: int


def stamp_files(paths: Iterable[Path]) -> dict[Path, Stamp]:
    """Return the stamps of these files, and of those in these folders.

    Raises:
        OSError: A file is missing.
        ValueError: A folder has a link or a special file.
    """
    stamps = dict[Path, Stamp]()
    for path in paths:
        names = (name for name in list_entries(path) if name != PROOF_NAME)
        for file in [path / name for name in names] if path.is_dir() else [path]:
            status = file.stat(follow_symlinks=file == path)
            if not stat.S_ISREG(status.st_mode):
                raise ValueError(f"{file} is a link or a special file")
            stamps[file] = _make_stamp(status)
    return stamps


def _make_stamp(status: os.stat_result) -> Stamp:
    return Stamp(status.st_ino, status.st_size, status.st_mtime_ns)


def check_unchanged(stamps: Mapping[Path, Stamp]) -> None:
    """Raise ValueError if one of the files was written or replaced since it was stamped, OSError if it is gone."""
    for path, stamp in stamp_files(stamps).items():
        if stamps.get(path) != stamp:
            raise ValueError(f"{path} changed after it was saved")


def move(path: Path, source: Path, target: Path) -> Path:
    """Return where ``path`` is after ``source`` was renamed to ``target``."""
    return target / path.relative_to(source) if path.is_relative_to(source) else path


class OwnFolders:
    """Recognises the folders that hold nothing but one step's checkpoint."""

    def __init__(self) -> None:
        self._stepped = time.time()
        self._saved_since: float | None = None
        self._known = set[Path]()
        self._now, self._earlier = set[Stamp](), set[Stamp]()  # the files of this step, and of the last that saved

    def after_step(self) -> None:
        """Note that a step has ended, so that only later files belong to its checkpoint."""
        self._stepped, self._saved_since = time.time(), None
        self._now, self._earlier = set[Stamp](), self._now or self._earlier

    def after_save(self, path: Path) -> None:
        """Express the end of the step by the file system's clock, which differs from ours on a network."""
        status = path.stat()
        self._now.add(_make_stamp(status))
        if self._saved_since is None:
            self._saved_since = status.st_ctime - max(0.0, time.time() - self._stepped)

    def is_own(self, folder: Path, protected: Collection[Path]) -> bool:
        """Return whether all of a folder's files are new, and the folder is new too or was a checkpoint's before.

        A folder that contains one of the ``protected`` paths is never a checkpoint's own.
        """
        if self._saved_since is None or any(path.is_relative_to(folder) for path in protected):
            return False
        since = self._saved_since - _CLOCK_SECONDS
        if folder not in self._known and folder.parent.stat().st_mtime < since:
            return False
        found = ((folder / name).lstat() for name in list_entries(folder) if name != PROOF_NAME)
        if any(status.st_ctime < since or _make_stamp(status) in self._earlier - self._now for status in found):
            return False
        self._known.add(folder)
        return True
