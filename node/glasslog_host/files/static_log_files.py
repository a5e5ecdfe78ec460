"""Read and atomically write the static files of a log, as used by mirrors and witnessed checkpoints."""

from __future__ import annotations

import os
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.errors import ProtocolError
from glasslog_host.errors import StoreError
from glasslog_host.files.file_io import describe_os_error, replace_file, sync_folder
from glasslog_host.files.locks import hold_lock
from glasslog_host.files.node_owner import make_folder, open_or_create, share_owner

_LOCK = ".mirror.lock"
TEMPORARY = ".partial"  # the suffix of a file while it is written


class LogFolder:
    """A folder of log files. ``written`` and ``bytes`` count the files and bytes written so far."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.written = 0
        self.bytes = 0

    @contextmanager
    def locked(self) -> Generator[None]:
        """Lock the folder for a single writer.

        Raises:
            StoreError: MIRROR-06, an operating system error; MIRROR-07, another process is writing it.
        """
        with _mirror_errors(self.path):
            make_folder(self.path)
        share_owner(self.path, like=self.path)  # or the folder's owner could not update it after root
        with ExitStack() as stack:
            with _mirror_errors(self.path):
                try:
                    stack.enter_context(hold_lock(self.path / _LOCK, wait=False))
                except BlockingIOError as e:
                    raise StoreError("MIRROR-07", f"another process is writing {self.path}") from e
            yield

    def read(self, name: str, size_max: int) -> bytes | None:
        """Read at most ``size_max + 1`` bytes of a file; return None if it does not exist.

        Raises:
            StoreError: MIRROR-06.
        """
        with _mirror_errors(self.path / name):
            try:
                with (self.path / name).open("rb") as file:
                    return file.read(size_max + 1)
            except FileNotFoundError:
                return None

    def write(self, name: str, data: bytes) -> None:
        """Write a file atomically, syncing its content before renaming it.

        Raises:
            StoreError: MIRROR-06.
        """
        target = self.path / name
        partial = target.with_name(target.name + TEMPORARY)
        with _mirror_errors(target):
            make_folder(target.parent)
            try:
                with open(partial, "wb", opener=open_or_create) as file:
                    file.write(data)
                    file.flush()
                    os.fsync(file.fileno())
                replace_file(partial, target)
            except OSError:
                partial.unlink(missing_ok=True)
                raise
        self.written += 1
        self.bytes += len(data)

    def note(self, name: str) -> Note | None:
        """Return the signed checkpoint in a file, or None if the file does not exist.

        Raises:
            StoreError: MIRROR-06 it cannot be read, WITNESS-06 it is damaged.
        """
        data = self.read(name, NOTE_BYTES_MAX)
        if data is None:
            return None
        try:
            note = Note.parse(data)
            Checkpoint.parse(note.text)
        except ProtocolError as e:
            fact = f"{self.path / name} is damaged: {e}"
            raise StoreError("WITNESS-06", fact) from e
        return note

    def put(self, name: str, data: bytes) -> Path:
        """Write a file atomically and sync its folders too; return its path.

        Raises:
            StoreError: MIRROR-06.
        """
        self.write(name, data)
        self.settle(name)
        return self.path / name

    def settle(self, *names: str) -> None:
        """Sync the folders that contain these files, up to the top folder, so that their names are durable."""
        folders = {self.path / parent for name in names for parent in Path(name).parents}
        with _mirror_errors(self.path):
            for folder in folders:
                sync_folder(folder)

    def measure(self, name: str) -> int:
        """Return a file's length; 0 if it does not exist.

        Raises:
            StoreError: MIRROR-06.
        """
        path = self.path / name
        with _mirror_errors(path), suppress(FileNotFoundError):
            return path.stat().st_size
        return 0

    def list_files(self, subfolder: str) -> Iterator[str]:
        """Yield the paths of the files below a subfolder. Linked and unreadable folders in it are skipped."""
        for parent, _, names in os.walk(self.path / subfolder):
            prefix = Path(parent).relative_to(self.path).as_posix()
            yield from (f"{prefix}/{name}" for name in names)

    def delete(self, name: str) -> None:
        """Delete a file if it exists, and a folder of partial tiles with its last file.

        Raises:
            StoreError: MIRROR-06.
        """
        path = self.path / name
        with _mirror_errors(path):
            path.unlink(missing_ok=True)
            if path.parent != self.path and path.parent.suffix == ".p" and not any(path.parent.iterdir()):
                path.parent.rmdir()


@contextmanager
def _mirror_errors(path: Path) -> Generator[None]:
    try:
        yield
    except OSError as e:
        raise StoreError("MIRROR-06", f"{path}: {describe_os_error(e)}") from e
