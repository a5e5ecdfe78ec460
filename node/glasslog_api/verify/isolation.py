"""Give a command a Hugging Face cache of its own that has only verified files (specs/reference/allowlist.md).

The cache consists of links, so no weights are copied. It is not a sandbox: a program can still open any other file.
"""

from __future__ import annotations

import math
import os
from collections import defaultdict
from collections.abc import Generator, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from glasslog.claims.logged_pins import LoggedPin
from glasslog_api.verify.accepted_model import VerifiedFiles
from glasslog_api.verify.log_verdict import open_log
from glasslog_api.verify.pinned_commits import PinnedCommits, list_repositories
from glasslog_api.verify.request import Request
from glasslog_host.command_folder import make_command_folder
from glasslog_host.file_io import cannot_write
from glasslog_lab._file_names import escapes_folder
from glasslog_lab._hub_addresses import DEFAULT_BRANCH, HubPin
from glasslog_lab._hub_cache import find_hub_home, name_folder
from glasslog_lab._locations import find_snapshot_pin

_OFFLINE = {
    "HF_HUB_OFFLINE": "1",
    "TRANSFORMERS_OFFLINE": "1",
    "LLAMA_OFFLINE": "1",
    # Clients in other languages have no offline mode. This name never resolves (RFC 2606), and their errors show it.
    "HF_ENDPOINT": "https://isolated-by-glasslog.invalid",
}
_CACHES = ("HF_HUB_CACHE", "HUGGINGFACE_HUB_CACHE", "LLAMA_CACHE", "FASTEMBED_CACHE_PATH")
# These default to HF_HUB_CACHE, and some libraries warn if they are set.
_CACHES_IF_SET = (
    "TRANSFORMERS_CACHE",
    "PYTORCH_TRANSFORMERS_CACHE",
    "PYTORCH_PRETRAINED_BERT_CACHE",
    "SENTENCE_TRANSFORMERS_HOME",
    "DIFFUSERS_CACHE",
    "KERNELS_CACHE",
    "HF_KERNELS_CACHE",
)
_REMOVED = ("MODEL_ENDPOINT", "TIMM_USE_OLD_CACHE")  # another Hub for llama.cpp; PyTorch's cache for timm
_KEPT_IN_HOME = ("accelerate", "datasets", "token")  # they hold no models and no code


@dataclass(frozen=True, slots=True)
class _Layout:
    """Where a model's files go in a cache: ``below`` is their folder in the snapshot, and ``file`` a single one."""

    repositories: list[str]
    commit: str
    revisions: list[str]
    below: Path
    file: str = ""


class PrivateCache:
    """A folder in place of ``HF_HOME``. ``repositories`` are the names by which its models can be loaded."""

    def __init__(self, home: Path) -> None:
        self._home, self._cache = home, home / "hub"
        self.repositories = list[str]()
        self._cache.mkdir()
        for name in _KEPT_IN_HOME:
            if os.path.exists(shared := find_hub_home().absolute() / name) and os.name != "nt":  # noqa: PTH110  raises nothing
                (home / name).symlink_to(shared)

    def add(self, verified: VerifiedFiles) -> Path | str:
        """Add a model and its references, and return its path for the command.

        The first commit that is added for a repository becomes its default branch.
        """
        path, layout = verified.verdict.path, _find_layout(verified)
        if layout is not None and isinstance(path, Path):
            folder = path if verified.location.is_folder else path.parent
            places = [self._add_snapshot(each, layout, folder, verified.names) for each in layout.repositories]
            if verified.snapshot is not None:  # the shared snapshot may have files that were not verified
                path = places[0] / layout.file
        for each in verified.referenced:
            self.add(each)
        return path

    def _add_snapshot(self, repository: str, layout: _Layout, folder: Path, names: Iterable[str]) -> Path:
        root = self._cache / name_folder(repository)
        place = root / "snapshots" / layout.commit / layout.below
        for name in names:
            if not os.path.lexists(link := place / name):
                link.parent.mkdir(parents=True, exist_ok=True)
                _link(link, (folder / name).resolve())
        for revision in layout.revisions:
            if not os.path.lexists(reference := root / "refs" / revision):
                reference.parent.mkdir(parents=True, exist_ok=True)
                reference.write_text(layout.commit)
        if repository not in self.repositories:
            self.repositories.append(repository)
        return place

    def make_environment(self) -> dict[str, str]:
        """Return this process's environment, changed so that the Hub's clients use only this cache."""
        kept = {name: value for name, value in os.environ.items() if name not in _REMOVED}
        caches = dict.fromkeys([*_CACHES, *filter(kept.__contains__, _CACHES_IF_SET)], str(self._cache))
        # transformers copies a repository's code into the modules' cache, and prefers an earlier copy there.
        homes = {"HF_HOME": str(self._home), "HF_MODULES_CACHE": str(self._home / "modules")}
        return kept | _OFFLINE | caches | homes


@contextmanager
def make_private_cache() -> Generator[PrivateCache]:
    """Yield an empty cache, which lasts as long as a command that replaces this process meanwhile.

    Raises:
        OperatingError: FILE-08 it cannot be written.
    """
    try:
        with make_command_folder() as home:
            yield PrivateCache(home)
    except OSError as error:
        step = "set TMPDIR to a folder that can be written, such as an emptyDir volume"
        raise cannot_write("the command's private cache", error, step) from error


def sort_newest_first(models: Sequence[VerifiedFiles], request: Request) -> list[VerifiedFiles]:
    """Sort verified snapshots so that the commit which an address without a revision means comes first."""
    by_repository = defaultdict[str, list[str]](list)
    cached = [model.location.pin or HubPin("", "") for model in models]
    for pin in cached:
        by_repository[pin.repository].append(pin.commit)
    ranks = dict[HubPin, int]()
    if request.pinners and (several := [name for name, commits in by_repository.items() if commits[1:]]):
        with open_log(request) as log:
            for repository in several:
                commits = PinnedCommits(log, repository).list_commits()
                ranks |= {HubPin(repository, commit): rank for rank, commit in enumerate(commits)}

    def rank(pair: tuple[HubPin, VerifiedFiles]) -> tuple[float, int]:
        pin, model = pair
        return ranks.get(pin, math.inf), -model.candidate.attested.attestation.index

    return [model for _, model in sorted(zip(cached, models, strict=True), key=rank)]


def _find_layout(verified: VerifiedFiles) -> _Layout | None:
    """Return where a model belongs in a cache; None if it is known under no name on the Hub."""
    location, attested, snapshot = verified.location, verified.candidate.attested, verified.snapshot
    pin = attested.contents if isinstance(attested, LoggedPin) else None
    if location.path is None:
        return None
    names = [] if pin is None else list_repositories(pin)
    revisions = [DEFAULT_BRANCH, None if pin is None else pin.revision]
    if snapshot is not None:
        names.insert(0, snapshot.address.repository)
        revisions.append(snapshot.address.revision)
    if (cached := find_snapshot_pin(location)) is not None:
        folder = (location.path if location.is_folder else location.path.parent).resolve()
        below = Path(*folder.parts[len(folder.parts) - folder.parts[::-1].index(cached.commit) :])
        names, commit = [*names, cached.repository], cached.commit
    elif pin is not None and pin.commit is not None and location.is_folder:  # a copy of a pinned repository
        below, commit = Path(), pin.commit
    else:
        return None
    repositories = list(dict.fromkeys(names))
    file = "" if location.is_folder else location.path.name
    return _Layout(repositories, commit, list(_list_safe(revisions, commit)), below, file)


def _list_safe(revisions: Iterable[str | None], commit: str) -> Iterator[str]:
    """Yield the revisions that need a file in ``refs``. A pinner chose some of them, so they could name any path."""
    return (each for each in revisions if each and each != commit and not escapes_folder(each))


def _link(link: Path, target: Path) -> None:
    try:
        link.symlink_to(target)
    except OSError:
        if os.name != "nt":
            raise
        link.hardlink_to(target)  # Windows reserves symbolic links for privileged users
