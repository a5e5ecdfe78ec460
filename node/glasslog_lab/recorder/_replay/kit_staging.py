"""Rebuild the lab's folders in a scratch folder, from a kit and the examiner's inputs (specs/protocol/custody.md, C17).

Inputs are matched by content, so they may have any path. No path from the kit is opened outside the scratch folder,
except in the examiner's Hugging Face cache.
"""

from __future__ import annotations

import os
import posixpath
import re
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_read, cannot_write
from glasslog_host.text_files import quote
from glasslog_lab._hub_cache import find_hub_cache
from glasslog_lab.recorder._checkpoint_files import hash_file, list_entries
from glasslog_lab.recorder._kit import HUB_FILE, Kit, write_files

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


def stage_kit(kit: Kit, supplied: Sequence[Path], scratch: Path) -> Staged:
    """Find a kit's inputs among the ``supplied`` files and folders, and lay everything out in a new ``scratch`` folder.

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
        for folder in (root / kit.cwd[1:], scratch / "home", scratch / "tmp", *((root / n[1:]).parent for n in found)):
            folder.mkdir(parents=True, exist_ok=True)
        for name, path in found.items():  # last, so that nothing is written through a link
            (root / name[1:]).symlink_to(path)
    except OSError as error:
        raise cannot_write(error.filename or scratch, error) from error
    environment = {
        **kit.environment, **_OFFLINE, **dict.fromkeys(("OMP_NUM_THREADS", "MKL_NUM_THREADS"), str(kit.threads[0])),
        "PATH": f"{programs}:/usr/local/bin:/usr/bin:/bin", "PYTHONPATH": ":".join(f"{root}{at}" for at in kit.search),
        "HOME": str(scratch / "home"), "TMPDIR": str(scratch / "tmp"), "USER": "glasslog", "LANG": "C.UTF-8",
    }  # fmt: skip
    if hub := next(filter(None, map(HUB_FILE.fullmatch, kit.inputs)), None):
        environment["HF_HUB_CACHE"] = f"{root}{hub['cache']}"
    command = tuple(_relocate(word, kit, root, is_program=not place) for place, word in enumerate(kit.command))
    return Staged(command, root / kit.cwd[1:], environment, readable, scratch)


def list_data_files(kit: Kit, models: Sequence[Path], data: Sequence[Path]) -> set[Path]:
    """Return the files that a replay gets, except ``models`` and models in the examiner's Hub cache.

    The lab chose the names in the kit, so they exempt no file of ``data``. Raises as ``stage_kit``.
    """
    try:
        found = find_inputs(kit, [*models, *data])
        of_models, of_data = ({path.resolve() for at in given for path in _list_files(at)} for given in (models, data))
    except OSError as error:
        raise cannot_read(error.filename, error) from error
    return {
        path
        for name, path in found.items()
        if path not in of_models
        if path in of_data or not ((hub := HUB_FILE.fullmatch(name)) and hub["repository"].startswith("models--"))
    }


def _list_files(place: Path) -> list[Path]:
    place.stat()
    return list(filter(Path.is_file, (place / name for name in list_entries(place)) if place.is_dir() else [place]))


def _relocate(word: str, kit: Kit, root: Path, *, is_program: bool) -> str:
    """Point a word of the lab's command at this Python environment's programs, or into the mirrored folders."""
    path = posixpath.normpath(posixpath.join(kit.cwd, word))
    folder, name = posixpath.split(path)
    if path not in kit.files and (is_program or folder == posixpath.dirname(kit.python)):
        return sys.executable if re.fullmatch(r"python[0-9.]*", name) else name
    return _ABSOLUTE_ARGUMENT.sub(lambda match: f"{match[0]}{root}", word)


def find_inputs(kit: Kit, supplied: Sequence[Path]) -> dict[str, Path]:
    """Return each input's resolved path, among the supplied files or in the Hub cache; raises REPLAY-05 or OSError."""
    by_size = dict[int, list[Path]]()
    for place in supplied:
        for path in _list_files(place):
            by_size.setdefault(path.stat().st_size, []).append(path)
    found, read = dict[str, Path](), cache(hash_file)
    for name, file in kit.inputs.items():
        candidates = sorted(by_size.get(file.size, ()), key=lambda path: -_count_shared(path, name))
        hub = HUB_FILE.fullmatch(name)
        if hub and os.path.isfile(cached := find_hub_cache() / name[hub.start("repository") :]):  # noqa: PTH113  it raises nothing
            candidates += [cached] if cached.stat().st_size == file.size else []
        same = (path for path in candidates if (read(path) == file if file.digest else _count_shared(path, name)))
        if (match := next(same, None)) is None:
            fact = f"the run read {quote(name[-90:])} ({file.size:,} bytes), and no supplied file has that content"
            source = (
                f"commit {hub['commit']} of {hub['repository'].partition('--')[2].replace('--', '/')}" if hub else ""
            )
            refuse(
                "REPLAY-05", fact, source and f"download {source} from the Hub, or name a copy with --base or --data"
            )
        found[name] = match.resolve()
    return found


def _count_shared(path: Path, name: str) -> int:
    """Return the number of last parts that two paths share."""
    return len(os.path.commonprefix([path.parts[::-1], Path(name).parts[::-1]]))  # noqa: RUF071  these are parts


def _merge_folders(files: set[Path], supplied: Sequence[Path]) -> tuple[Path, ...]:
    """Name a folder instead of its files if it holds nothing else, since a sandbox has a limited number of mounts."""
    for folder in (place.resolve() for place in supplied if place.is_dir()):
        if (inside := {folder / name for name in list_entries(folder)}) and inside <= files:
            files = (files - inside) | {folder}
    return tuple(sorted(files))
