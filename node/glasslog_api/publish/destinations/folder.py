"""Copy a release to a local folder."""

from __future__ import annotations

import os
import shutil
import stat
from contextlib import suppress
from pathlib import Path

from glasslog_api.publish.destinations.base import ReleaseCopy, check_none_overwritten, find_copied
from glasslog_artifacts.byte_sizes import format_size
from glasslog_artifacts.files.file_listing import FileKey
from glasslog_artifacts.files.locations import Location, as_location
from glasslog_artifacts.weights.model_files import Progress
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_write, replace_file
from glasslog_host.text_files import quote

PARTIAL_NAME = ".glasslog-partial"
"""The file that is being copied. The name is fixed, so that a rerun can remove what a killed process left."""
_CHUNK_BYTES = 4 << 20


class FolderDestination:
    """A folder that is empty, does not exist yet, or has a part of the same release.

    Raises:
        OperatingError: PUBLISH-10 it overlaps the model's folder, is not a folder, or cannot be written.
    """

    def __init__(self, folder: Path, source: Location) -> None:
        self.text, self._folder, self._copied = str(folder), folder, set[str]()
        real, model = Path(os.path.realpath(folder)), Path(os.path.realpath(source.path or ""))
        if source.is_folder and (_is_inside(real, model) or _is_inside(model, real)):
            fact = f"the destination {folder} overlaps the model's folder {source}"
            refuse("PUBLISH-10", fact, "give --to a folder beside the model's folder, or elsewhere")
        self._existing = next(path for path in (real, *real.parents) if os.path.lexists(path))
        if not os.path.isdir(self._existing):  # noqa: PTH112  it raises nothing
            refuse("PUBLISH-10", f"{self._existing} is not a folder", "give --to a new or empty folder")
        if not os.access(self._existing, os.W_OK | os.X_OK) or as_location(self._existing).is_read_only:
            refuse("PUBLISH-10", f"{self._existing} is read-only", "give --to a folder that you can write to")

    def check(self, release: ReleaseCopy) -> None:
        """Refuse a folder with files that are in the way, or with too little free space."""
        if self._folder.exists():
            self._copied = find_copied(as_location(self._folder), release, ignored=[PARTIAL_NAME])
            missing = [name for name in release.files if name not in self._copied]
            check_none_overwritten(self.text, [name for name in missing if (self._folder / name).is_dir()])
        needed = sum(file.size for name, file in release.files.items() if name not in self._copied)
        free, partial = shutil.disk_usage(self._existing).free, self._folder / PARTIAL_NAME
        if needed > free + (partial.stat().st_size if partial.is_file() else 0):
            fact = f"the copy needs {format_size(needed)}, and {self.text} has {format_size(free)} free"
            refuse("PUBLISH-10", fact, "make room there, or give --to a folder on another disk")

    def prepare(self) -> None:
        """Create the folder, and check that a file can be created in it."""
        partial = self._folder / PARTIAL_NAME
        try:
            self._folder.mkdir(parents=True, exist_ok=True)
            partial.unlink(missing_ok=True)
            partial.touch(exist_ok=False)
            partial.unlink()
        except OSError as error:
            raise cannot_write(self._folder, error) from error

    def write(self, release: ReleaseCopy, proof: bytes, on_written: Progress) -> str:
        """Copy the missing files, and then the proof. A file gets its name only when it is complete."""
        for name, file in release.files.items():
            if name in self._copied:
                on_written(file.size)
                continue
            try:
                self._copy(name, release, on_written)
            except OSError as error:
                raise cannot_write(self._folder / name, error) from error
        as_location(self._folder).write_file(release.proof_name, proof)
        return self.text

    def _copy(self, name: str, release: ReleaseCopy, on_written: Progress) -> None:
        partial, target = self._folder / PARTIAL_NAME, self._folder / name
        try:
            with release.paths[name].open("rb") as source, partial.open("xb") as copy:
                while chunk := source.read(_CHUNK_BYTES):
                    on_written(copy.write(chunk))
                copy.flush()
                os.fsync(copy.fileno())
                status = os.fstat(source.fileno())
            if FileKey.of(status) != release.files[name].key:
                refuse("FILE-05", f"{quote(name)} changed after it was hashed")
            if status.st_mode & stat.S_IXUSR:
                partial.chmod(partial.stat().st_mode | (status.st_mode & 0o111))
            target.parent.mkdir(parents=True, exist_ok=True)
            replace_file(partial, target)
        finally:
            partial.unlink(missing_ok=True)


def _is_inside(path: Path, folder: Path) -> bool:
    """Return whether a resolved path is in a folder, also if a file system ignores the case in which it was typed."""
    for place in (path, *path.parents):
        with suppress(OSError):  # it does not exist yet
            if place == folder or place.samefile(folder):
                return True
    return False
