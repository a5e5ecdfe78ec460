"""Archive a sample of stored data. It needs only the standard library, so it runs in any release's checkout."""

import hashlib
import os
import tarfile
import tempfile
from collections.abc import Generator
from contextlib import chdir, contextmanager
from pathlib import Path

STORED_ROOT = "/srv/glasslog"
"""Stands for a sample's folder, in the files that glasslog writes with absolute paths."""
FILES_WITH_PATHS = ("**/glasslog/contexts.json", "**/glasslog-records/*.inputs", "**/data.exports/*.json")
_LEFT_OUT = ("lock.mdb", "owner.lock", "*.log", "__pycache__")


@contextmanager
def write_sample(archive: Path) -> Generator[None]:
    """Run a block in an empty working folder, and then archive that folder."""
    archive = archive.absolute()
    with tempfile.TemporaryDirectory(prefix="glasslog-sample-") as folder, chdir(folder):
        yield
        replace_root(Path(), folder, STORED_ROOT)
        _pack(archive)


def replace_root(folder: Path, old: str, new: str) -> None:
    """Change the absolute paths in a sample, as a user does who moves the data to another folder."""
    for pattern in FILES_WITH_PATHS:
        for path in folder.glob(pattern):
            path.write_text(path.read_text().replace(old, new))
    for path in folder.glob("**/data.scrub"):  # its first line is the checksum of the rest
        body = path.read_text().partition("\n")[2].replace(old, new)
        path.write_text(f"{hashlib.sha256(body.encode()).hexdigest()}\n{body}")


def _pack(target: Path) -> None:
    with tarfile.open(target, "w:xz", preset=9) as archive:
        for path in sorted(Path().rglob("*")):
            if any(Path(part).match(pattern) for part in path.parts for pattern in _LEFT_OUT):
                continue
            if path.is_file() and os.fsencode(Path.cwd()) in path.read_bytes():
                raise ValueError(f"{path} contains the working folder's path. Add it to FILES_WITH_PATHS.")
            archive.add(path, recursive=False, filter=_remove_owner)


def _remove_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member
