"""Follow a symbolic link in a model's folder the way a loader's ``open`` would, and check every step of it (K5).

``os.path.realpath`` is not enough. It resolves paths that the kernel refuses to open, such as ``config.json/../x`` or
a chain of fifty links, and a loader treats such a file as absent.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from glasslog_artifacts.files.placeholder_files import recognise_pointer
from glasslog_artifacts.model_layout import is_metadata
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

LINKS_MAX = 16  # well below every kernel's limit, which also counts the links on the way to the folder
_ANNEX = ".git/annex/objects/"  # git-annex keeps the files' contents here, as a Hugging Face cache does in blobs/
_PER_PROCESS = (Path("/proc"), Path("/dev/fd"))
_COPY = "replace the links with copies of their targets, for example with `cp -RL`"


@dataclass(frozen=True, slots=True)
class LinkRules:
    """Where the links in a model's real ``folder`` may lead: into ``limits``, or anywhere if that is None."""

    folder: Path
    limits: Sequence[Path] | None

    def resolve(self, place: Path) -> str:
        """Return the real path of the regular file that opening ``place`` gives.

        Raises:
            OSError: The kernel cannot open it.
            OperatingError: FILE-01 a dangling link, FILE-02 a link that is not allowed, FILE-03 not a regular file,
                FILE-06 a link of git-annex whose content was not fetched.
        """
        try:
            mode = place.stat().st_mode
        except FileNotFoundError:
            if place.is_symlink():
                raise _explain_dangling(place) from None
            raise
        if stat.S_ISDIR(mode):
            refuse("FILE-02", f"{quote(str(place))} is a link to a folder", _COPY)
        steps = list(_list_steps(place)) if os.name == "posix" and place.is_symlink() else []
        for step in steps:
            self._check_step(place, step)
        real = Path(os.path.realpath(place, strict=True))
        # Whoever can write a link that lies elsewhere can redirect it, even if it leads back into the folder today.
        if not all(self._is_within(path) for path in (real, *filter(Path.is_file, steps))):
            refuse(
                "FILE-02",
                f"{quote(str(place))} is a link out of the folder",
                "copy the link's target into the folder, or add --follow-links",
            )
        if not stat.S_ISREG(mode):
            refuse("FILE-03", f"{quote(str(place))} is neither a file nor a folder")
        return str(real)

    def _is_within(self, path: Path) -> bool:
        return self.limits is None or any(path.is_relative_to(limit) for limit in self.limits)

    def _check_step(self, link: Path, step: Path) -> None:
        if any(step.is_relative_to(folder) for folder in _PER_PROCESS):
            refuse("FILE-02", f"{quote(str(link))} is a link through {step}, which differs for each process", _COPY)
        if step not in (link, self.folder) and step.is_relative_to(self.folder):
            name = step.relative_to(self.folder).as_posix()
            is_annex = name.startswith(_ANNEX) or _ANNEX.startswith(f"{name}/")
            if (is_metadata(name) or is_metadata(f"{name}/")) and (step.is_symlink() or not is_annex):
                refuse("FILE-02", f"{quote(str(link))} is a link through {quote(name)}, which is not verified", _COPY)


def _list_steps(link: Path) -> Iterator[Path]:
    """Yield every folder, link and file that the kernel looks up to open a link. Each has a real parent folder."""
    current, waiting, followed = Path(os.path.realpath(link.parent)), [link.name], 0
    while waiting:
        part = waiting.pop()
        step = current.parent if part == os.pardir else current / part
        yield step
        if not step.is_symlink():
            current = step
            continue
        followed += 1
        if followed > LINKS_MAX:
            refuse("FILE-02", f"{quote(str(link))} leads through more than {LINKS_MAX} links", _COPY)
        waiting += reversed(step.readlink().parts)


def _explain_dangling(link: Path) -> OperatingError:
    target = link.readlink()
    if (pointer := recognise_pointer(os.fsencode(target))) is not None:
        return OperatingError("FILE-06", f"{quote(str(link))} is {pointer.what}", pointer.next_step)
    fact = f"{quote(str(link))} is a dangling link: {quote(str(target))} does not exist"
    return OperatingError("FILE-01", fact, "restore its target, or remove the link")
