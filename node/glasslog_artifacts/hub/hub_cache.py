"""Read and extend the Hugging Face cache in the layout of the Hub's client. Nothing here uses the network."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from glasslog_artifacts.file_names import escapes_folder
from glasslog_artifacts.hub.hub_addresses import FULL_COMMIT, HubPin, Kind
from glasslog_artifacts.hub.hub_errors import Foreign, import_hub
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import write_durably

_LISTING_VERSION = 1  # a client that has another format ignores the file


def find_hub_home() -> Path:
    """Return the folder of the Hugging Face libraries' settings and caches."""
    return _expand(os.environ.get("HF_HOME") or f"{os.environ.get('XDG_CACHE_HOME') or '~/.cache'}/huggingface")


def find_hub_cache() -> Path:
    """Return the cache's folder, by the variables that ``huggingface_hub`` reads, in its order."""
    cache = os.environ.get("HF_HUB_CACHE") or os.environ.get("HUGGINGFACE_HUB_CACHE")
    return _expand(cache) if cache else find_hub_home() / "hub"


def _expand(path: str) -> Path:
    return Path(os.path.expandvars(os.path.expanduser(path)))  # noqa: PTH111  raises nothing for an unknown user


def name_folder(repository: str, kind: Kind = "model") -> str:
    """Return the name of a repository's folder. Raises OperatingError LOCATION-01 if it would be another one's."""
    if "--" in repository:
        refuse("LOCATION-01", f"hf://{repository} is not a valid repository name: it has two hyphens in a row")
    return f"{kind}s--{repository.replace('/', '--')}"


def locate_repository(repository: str, kind: Kind) -> Path:
    """Return a repository's folder, which may not exist. The client is not imported for this, because that is slow."""
    constants = sys.modules.get("huggingface_hub.constants")  # it has read the variables, and a program may change it
    cache = find_hub_cache() if constants is None else Path(constants.HF_HUB_CACHE).expanduser()
    return cache.resolve() / name_folder(repository, kind)


def locate_snapshot(pin: HubPin) -> Path:
    """Return a commit's folder, which may not exist."""
    return locate_repository(pin.repository, pin.kind) / "snapshots" / pin.commit


def select_cached(pin: HubPin, names: Iterable[str]) -> set[str]:
    """Return those of a commit's files that are in the cache."""
    snapshot = locate_snapshot(pin)
    return {name for name in names if os.path.isfile(snapshot / name)}  # noqa: PTH113  raises nothing


def list_cached(pin: HubPin) -> list[str]:
    """Return the names of the files in a commit's folder."""
    snapshot = locate_snapshot(pin)
    paths = (Path(folder, name) for folder, _, names in os.walk(snapshot) for name in names)
    return sorted(select_cached(pin, (path.relative_to(snapshot).as_posix() for path in paths)))


def read_ref(repository: str, revision: str, kind: Kind) -> str | None:
    """Return the commit that the cache has for a branch or tag, if it has a valid one."""
    ref = locate_repository(repository, kind) / "refs" / revision
    with suppress(OSError, ValueError):
        if not escapes_folder(revision) and FULL_COMMIT.fullmatch(commit := ref.read_text().strip()):
            return commit
    return None


def write_ref(pin: HubPin, revision: str) -> None:
    """Record the commit of a branch or tag, unless the cache is read-only."""
    if not escapes_folder(revision) and read_ref(pin.repository, revision, pin.kind) != pin.commit:
        _write(locate_repository(pin.repository, pin.kind) / "refs" / revision, pin.commit.encode())


def read_listing(pin: HubPin) -> dict[str, int] | None:
    """Return the names and sizes of all of a commit's files, if the cache has its listing."""
    hub = import_hub(pin.url)
    if not os.path.isfile(_locate_listing(pin)):  # noqa: PTH113  the client remembers listings that were deleted
        return None
    try:
        files = hub.get_cached_repo_tree(pin.repository, repo_type=pin.kind, revision=pin.commit)
    except hub.errors.CachedRepoTreeNotFoundError:
        return None
    return {file.path: file.size for file in files}


def write_listing(pin: HubPin, files: Iterable[Foreign]) -> None:
    """Store a commit's listing of ``RepoFile`` objects, unless the cache has one or is read-only.

    The client stores a listing only while it downloads a snapshot, for which it would request the listing again.
    """
    if read_listing(pin) is None:
        entries = {file.path: _describe(file) for file in files}
        _write(_locate_listing(pin), json.dumps({"format_version": _LISTING_VERSION, "files": entries}).encode())


def _describe(file: Foreign) -> dict[str, object]:
    large = {} if file.lfs is None else {"lfs_sha256": file.lfs.sha256, "lfs_size": file.lfs.size}
    xet = {} if file.xet_hash is None else {"xet_hash": file.xet_hash}
    return {"size": file.size, "blob_id": file.blob_id, **large, **xet}


def _locate_listing(pin: HubPin) -> Path:
    return locate_repository(pin.repository, pin.kind) / "trees" / f"{pin.commit}.json"


def _write(path: Path, data: bytes) -> None:
    with suppress(OSError):
        path.parent.mkdir(parents=True, exist_ok=True)
        write_durably(path, data)


def link_snapshot(pin: HubPin, other_name: str) -> None:
    """Put a commit's cached files and listing under another name of its repository too, if the cache allows it.

    The client keeps a folder for each spelling. Hard links take no room, and stay valid if one folder is removed.
    """
    other = pin._replace(repository=other_name)
    source, target = locate_snapshot(pin), locate_snapshot(other)
    names = select_cached(pin, (name for name in read_listing(pin) or () if not escapes_folder(name)))
    with suppress(OSError):
        for name in names - select_cached(other, names):
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            with suppress(FileExistsError):
                os.link((source / name).resolve(), target / name)
        if names and read_listing(other) is None:
            _write(_locate_listing(other), _locate_listing(pin).read_bytes())


def find_other_case(pin: HubPin) -> HubPin | None:
    """Return the same commit under a name that differs only in letter case, if the cache has its listing there."""
    folder = locate_repository(pin.repository, pin.kind)
    with suppress(OSError):
        for each in sorted(folder.parent.iterdir()):
            if each.name != folder.name and each.name.lower() == folder.name.lower():
                other = pin._replace(repository=each.name.partition("--")[2].replace("--", "/"))
                if read_listing(other) is not None:
                    return other
    return None
