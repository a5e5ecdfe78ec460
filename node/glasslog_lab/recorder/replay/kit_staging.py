"""Rebuild the lab's folders in a scratch folder, from a kit and the examiner's inputs (specs/protocol/custody.md, C17).

Inputs are matched by content, so they may have any path. No path from the kit is opened outside the scratch folder,
except in the examiner's Hugging Face cache.
"""

from __future__ import annotations

import os
import posixpath
import re
import shutil
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from glasslog_artifacts.hub.hub_cache import find_hub_cache
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_read, cannot_write
from glasslog_host.text_files import quote
from glasslog_lab.recorder.checkpoint_files import FileDigest, hash_file, list_entries
from glasslog_lab.recorder.kit import HUB_FILE, SOURCE, Kit, write_files
from glasslog_lab.recorder.replay.checkpoint_copies import CheckpointCopy

_ABSOLUTE_ARGUMENT = re.compile(r"^([\w.+-]+=)?(?=/(?!dev/))")
_OFFLINE = {"HF_HUB_OFFLINE": "1", "HF_DATASETS_OFFLINE": "1", "WANDB_MODE": "disabled"}


@dataclass(frozen=True, slots=True)
class Staged:
    """A command that is ready to run, with its complete ``environment``.

    It needs to read ``readable`` and to write ``scratch``, whose folder ``root`` mirrors the lab's file system.
    """

    command: tuple[str, ...]
    cwd: Path
    environment: Mapping[str, str]
    readable: tuple[Path, ...]
    scratch: Path


def stage_kit(kit: Kit, supplied: Sequence[Path], scratch: Path, checkpoint: CheckpointCopy | None = None) -> Staged:
    """Find a kit's inputs among the ``supplied`` files and folders, and lay everything out in a new ``scratch`` folder.

    A ``checkpoint`` is copied to where the lab saved it, so that a script can find it there, and overwrite it.

    Raises:
        OperatingError: REPLAY-05 an input is missing or differs; FILE-01, FILE-08.
    """
    scratch = scratch.resolve()
    root, programs = scratch / "root", Path(sys.executable).parent
    try:
        found = find_inputs(kit, supplied)
        readable = _merge_folders(set(found.values()), supplied)
    except OSError as error:
        raise cannot_read(error.filename, error) from error
    try:
        root.mkdir(parents=True)
        write_files(kit, root)
        if checkpoint is not None:
            copied = _copy_checkpoint(checkpoint, root)
            found = {name: path for name, path in found.items() if name not in copied}
        for folder in (root / kit.cwd[1:], scratch / "home", scratch / "tmp", *((root / n[1:]).parent for n in found)):
            folder.mkdir(parents=True, exist_ok=True)
        for name, path in found.items():  # last, so that nothing is written through a link
            (root / name[1:]).symlink_to(path)
    except OSError as error:
        raise cannot_write(error.filename or scratch, error) from error
    environment = {
        **kit.environment,
        **_OFFLINE,
        **dict.fromkeys(("OMP_NUM_THREADS", "MKL_NUM_THREADS"), str(kit.threads[0])),
        "PATH": f"{programs}:/usr/local/bin:/usr/bin:/bin",
        "PYTHONPATH": ":".join(f"{root}{at}" for at in kit.search),
        "HOME": str(scratch / "home"),
        "TMPDIR": str(scratch / "tmp"),
        "USER": "glasslog",
        "LANG": "C.UTF-8",
    }
    if hub := next(filter(None, map(HUB_FILE.fullmatch, kit.inputs)), None):
        environment["HF_HUB_CACHE"] = f"{root}{hub['cache']}"
    command = tuple(relocate(word, kit, root, is_program=not place) for place, word in enumerate(kit.command))
    return Staged(command, root / kit.cwd[1:], environment, readable, scratch)


def is_code(name: str) -> bool:
    """Return whether a file could be imported or run."""
    return name.endswith((*SOURCE, ".pyc", ".so"))


def _copy_checkpoint(checkpoint: CheckpointCopy, root: Path) -> set[str]:
    """Copy a checkpoint into the mirrored folders, and return the lab's paths of its files.

    The examiner consented only to the kit's code, so a checkpoint adds no code and replaces no file of the kit.
    """
    paths = {posixpath.join(checkpoint.saved_in, name): name for name in checkpoint.names if not is_code(name)}
    for path, name in paths.items():
        if not (target := root / path[1:]).exists():
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(checkpoint.folder / name, target)
    return set(paths)


def list_data_files(found: Iterable[tuple[str, Path]], models: Sequence[Path], data: Sequence[Path]) -> set[Path]:
    """Return the files that a replay gets, except ``models`` and models in the examiner's Hub cache; raises FILE-01.

    ``found`` has the inputs of the kits, each with its copy. The lab chose their names, so they exempt no file of
    ``data``.
    """
    try:
        of_models, of_data = ({path.resolve() for at in given for path in _list_files(at)} for given in (models, data))
    except OSError as error:
        raise cannot_read(error.filename, error) from error
    return {
        path
        for name, path in found
        if path not in of_models
        if path in of_data or not ((hub := HUB_FILE.fullmatch(name)) and hub["repository"].startswith("models--"))
    }


def _list_files(place: Path) -> list[Path]:
    place.stat()
    return list(filter(Path.is_file, (place / name for name in list_entries(place)) if place.is_dir() else [place]))


def relocate(word: str, kit: Kit, root: Path, *, is_program: bool = False) -> str:
    """Point a word of the lab's command at this Python environment's programs, or into the mirrored folders."""
    path = posixpath.normpath(posixpath.join(kit.cwd, word))
    folder, name = posixpath.split(path)
    if path not in kit.files and (is_program or folder == posixpath.dirname(kit.python)):
        return sys.executable if re.fullmatch(r"python[0-9.]*", name) else name
    return _ABSOLUTE_ARGUMENT.sub(lambda match: f"{match[0]}{root}", word)


class SuppliedFiles:
    """The files among which the inputs of kits are found by content. Each is hashed at most once.

    Raises:
        OSError: A place cannot be listed.
    """

    def __init__(self, places: Sequence[Path]) -> None:
        self._by_size, self._hash = dict[int, list[Path]](), cache(hash_file)
        self._found = dict[tuple[str, FileDigest], Path | None]()  # most inputs are the same in every job
        for place in places:
            for path in _list_files(place):
                self._by_size.setdefault(path.stat().st_size, []).append(path)

    def find(self, name: str, file: FileDigest) -> Path | None:
        """Return the resolved path of an input, among these files or in the Hub cache; raises ``OSError``."""
        if (name, file) not in self._found:
            candidates = sorted(self._by_size.get(file.size, ()), key=lambda path: -_count_shared(path, name))
            hub = HUB_FILE.fullmatch(name)
            if hub and os.path.isfile(cached := find_hub_cache() / name[hub.start("repository") :]):  # noqa: PTH113  it raises nothing
                candidates += [cached] if cached.stat().st_size == file.size else []
            same = (at for at in candidates if (self._hash(at) == file if file.digest else _count_shared(at, name)))
            self._found[name, file] = next(map(Path.resolve, same), None)
        return self._found[name, file]


def find_inputs(kit: Kit, supplied: Sequence[Path]) -> dict[str, Path]:
    """Return each input's resolved path, among the supplied files or in the Hub cache; raises REPLAY-05 or OSError."""
    files, found = SuppliedFiles(supplied), dict[str, Path]()
    for name, file in kit.inputs.items():
        if (path := files.find(name, file)) is None:
            raise missing_input(name, file)
        found[name] = path
    return found


def missing_input(name: str, file: FileDigest) -> OperatingError:
    """Return the error REPLAY-05 for an input of which the examiner has no copy."""
    fact = f"the run read {quote(name[-90:])} ({file.size:,} bytes), and no supplied file has that content"
    if (hub := HUB_FILE.fullmatch(name)) is None:
        return OperatingError("REPLAY-05", fact)
    source = f"commit {hub['commit']} of {hub['repository'].partition('--')[2].replace('--', '/')}"
    return OperatingError("REPLAY-05", fact, f"download {source} from the Hub, or name a copy with --base or --data")


def _count_shared(path: Path, name: str) -> int:
    """Return the number of last parts that two paths share."""
    count = 0
    for one, other in zip(reversed(path.parts), reversed(Path(name).parts), strict=False):
        if one != other:
            break
        count += 1
    return count


def _merge_folders(files: set[Path], supplied: Sequence[Path]) -> tuple[Path, ...]:
    """Name a folder instead of its files if it holds nothing else, since a sandbox has a limited number of mounts."""
    for folder in (place.resolve() for place in supplied if place.is_dir()):
        if (inside := {folder / name for name in list_entries(folder)}) and inside <= files:
            files = (files - inside) | {folder}
    return tuple(sorted(files))
