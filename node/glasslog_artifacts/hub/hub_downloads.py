"""Resolve an ``hf://`` address to a snapshot in the Hugging Face cache, and download only what the cache lacks."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Collection, Mapping, Sequence
from glob import escape
from pathlib import Path
from typing import NamedTuple

from glasslog_artifacts.hub import hub_cache as cache
from glasslog_artifacts.hub.hub_addresses import DEFAULT_BRANCH, FULL_COMMIT, Choose, HubPin, Kind, parse_hub_url
from glasslog_artifacts.hub.hub_errors import Failure, HubError, import_hub
from glasslog_artifacts.hub.hub_requests import asking_hub, warn
from glasslog_artifacts.hub.hub_transfers import fetch_files, list_files
from glasslog_artifacts.model_layout import PROOF_NAME, STANDARD_WEIGHTS, is_configuration, is_metadata
from glasslog_host.advice import may_show_progress
from glasslog_host.errors import refuse

# Includes a sentence transformer's extra layers, such as 2_Dense/, which are part of its content root.
_WEIGHTS = re.compile(r"(?:\d+_\w+/)?model[^/]*\.safetensors(?:\.index\.json)?|\d+_\w+/pytorch_model\.bin")
_OUTAGE = frozenset({Failure.NO_ANSWER, Failure.SERVER})
_UNAVAILABLE = frozenset(Failure) - {Failure.NO_REVISION, Failure.INVALID}


def resolve_commit(repository: str, revision: str | None, kind: Kind = "model") -> str:
    """Return the commit of a branch, tag or abbreviated commit, and write nothing.

    A full commit needs no request. If the Hub cannot or will not answer, the cache's ``refs/`` entry is used.

    Raises:
        OperatingError: LOCATION-01 to LOCATION-04; EXTRA-01.
    """
    return _resolve_commit(repository, revision, kind, _UNAVAILABLE)


class GitObject(NamedTuple):
    """A file of a commit. Two files with the same ``blob`` ID have the same content, also in Git LFS."""

    size: int
    blob: str


def list_objects(pin: HubPin) -> dict[str, GitObject]:
    """Ask the Hub once for a commit's files. Return none if it hides their IDs. Raises as ``asking_hub``."""
    with asking_hub(pin.url, frozenset(Failure)) as hub:
        listed = {file.path: GitObject(file.size, str(file.blob_id)) for file in list_files(hub, pin)}
    return listed if all(FULL_COMMIT.fullmatch(each.blob) for each in listed.values()) else {}


def record_revision(repository: str, revision: str | None, commit: str, kind: Kind = "model") -> None:
    """Make a commit the one that offline loaders take for a branch or tag. A read-only cache is no error."""
    if revision != commit:
        cache.write_ref(HubPin(repository, commit, kind), revision or DEFAULT_BRANCH)


def _resolve_commit(repository: str, revision: str | None, kind: Kind, use_cache_after: Collection[Failure]) -> str:
    if revision is not None and FULL_COMMIT.fullmatch(revision):
        return revision
    url = HubPin(repository, revision or "", kind).url.removesuffix("@")
    cached = cache.read_ref(repository, revision or DEFAULT_BRANCH, kind)
    has_files = cached is not None and os.path.isdir(cache.locate_snapshot(HubPin(repository, cached, kind)))  # noqa: PTH112  raises nothing
    try:
        with asking_hub(url, use_cache_after if has_files else ()) as hub:
            return _check_commit(str(hub.repo_info(repository, repo_type=kind, revision=revision).sha), url)
    except HubError as error:
        if cached is None or error.failure not in use_cache_after:
            _name_cache(error, f"the cache does not know the commit of {revision or DEFAULT_BRANCH}")
            raise
        _warn_of_cache(url, error, f"the cached commit {cached[:12]}")
        return cached


def _check_commit(commit: str, url: str) -> str:
    if not FULL_COMMIT.fullmatch(commit):
        raise HubError(Failure.SERVER, f"the Hub answered for {url} without a commit", "check HF_ENDPOINT")
    return commit


def download_from_hub(url: str, kind: Kind, choose: Choose | None, *, weights_only: bool) -> tuple[HubPin, Path, str]:
    """Return the commit that a URL resolves to, its snapshot folder, and the path that the URL names inside it.

    Raises:
        OperatingError: LOCATION-01 malformed, LOCATION-02 not found, LOCATION-03 gated, LOCATION-04 offline or
            unreachable; FILE-08 the cache cannot be written; EXTRA-01.
    """
    repository, repo_type, revision, below = parse_hub_url(url, kind)
    try:
        # The caller may attest the commit, so a cached one is not preferred to a short wait or to a refusal.
        pin = HubPin(repository, _resolve_commit(repository, revision, repo_type, _OUTAGE), repo_type)
        snapshot = _download(_find_cached_name(pin), below, choose, weights_only=weights_only)
    except HubError as error:
        if error.failure is Failure.MISSING and kind == "dataset" and repo_type == "model":
            error.reword(str, lambda _step: f"for a dataset repository, write hf://datasets/{url[5:]}")
        raise
    record_revision(repository, revision, pin.commit, repo_type)
    return pin, snapshot, below


def _find_cached_name(pin: HubPin) -> HubPin:
    """Return the commit under the name whose folder is used. The Hub ignores letter case, but its client does not."""
    if cache.read_listing(pin) is not None or (other := cache.find_other_case(pin)) is None:
        return pin
    cache.link_snapshot(other, pin.repository)
    return pin if cache.list_cached(pin) else other


def _download(pin: HubPin, below: str, choose: Choose | None, *, weights_only: bool) -> Path:
    hub = import_hub(pin.url)
    try:
        sizes = cache.read_listing(pin)
        if sizes is None:
            # ``choose`` and a content root need only some files. For other callers, a partial snapshot would pass for
            # the repository.
            may_be_partial = choose is not None or (weights_only and hub.is_offline_mode())
            sizes = _request_listing(pin, below, may_be_partial=may_be_partial)
        cached = cache.select_cached(pin, sizes)
        patterns = _choose_files(pin, list(sizes), cached, below, choose, weights_only=weights_only)
        if patterns is not None and pin.kind == "model":  # a part of a release is verified with the release's proof
            patterns += [PROOF_NAME, f"{escape(below)}.proof"]
        absent = [name for name in sizes if name not in cached]
        missing = list(hub.utils.filter_repo_objects(absent, allow_patterns=patterns))
        if any(choose is None or name == PROOF_NAME or not is_metadata(name) for name in missing):
            _fetch_with_bar(pin, {name: sizes[name] for name in missing})
    except HubError as error:
        _name_cache(error, "the cache has no complete copy")
        raise
    return cache.locate_snapshot(pin)


def _request_listing(pin: HubPin, below: str, *, may_be_partial: bool) -> dict[str, int]:
    """Return the sizes of a commit's files. If the Hub is unavailable, the cached files may stand in for them."""
    cached = cache.list_cached(pin) if may_be_partial else []
    can_stand_in = any(not below or f"{name}/".startswith(f"{below}/") for name in cached)
    try:
        # These files may not be enough, so a Hub that answers is asked again.
        with asking_hub(pin.url, {Failure.NO_ANSWER} if can_stand_in else ()) as hub:
            files = list_files(hub, pin)
    except HubError as error:
        if not can_stand_in or error.failure not in _UNAVAILABLE:
            raise
        _warn_of_cache(pin.url, error, "the cached files, which may be incomplete")
        return dict.fromkeys(cached, 0)
    cache.write_listing(pin, files)
    return {file.path: file.size for file in files}


def _fetch_with_bar(pin: HubPin, sizes: Mapping[str, int]) -> None:
    hub = import_hub(pin.url)
    is_hidden = not (may_show_progress() and sys.stderr.isatty()) or hub.is_offline_mode()
    with hub.utils.tqdm(
        desc=pin.repository, total=sum(sizes.values()), unit="B", unit_scale=True, leave=False, disable=is_hidden
    ) as bar:
        fetch_files(pin, sizes, lambda received: bar.update(received - bar.n))


def _name_cache(error: HubError, clause: str) -> None:
    if error.failure in _OUTAGE:
        error.add(clause)


def _warn_of_cache(url: str, error: HubError, what: str) -> None:
    if not import_hub(url).is_offline_mode():
        warn(url, f"{error.fact}. Using {what}.")


def list_file_patterns(name: str, kind: Kind) -> list[str]:
    """Return patterns for a file and for those beside it that it needs, as an index, a shard or an ONNX graph."""
    folder = name[: name.rfind("/") + 1]
    if (whole := re.fullmatch(r"(.*)-\d+-of-\d+(\.[^/]+)", name)) is not None and kind == "model":
        return [f"{escape(whole[1])}-*-of-*{escape(whole[2])}"]
    if name.endswith(".index.json"):
        return [escape(name), f"{escape(folder)}*{Path(name.removesuffix('.index.json')).suffix}"]
    return [f"{escape(folder)}*" if name.lower().endswith(".onnx") else escape(name)]


def _choose_files(
    pin: HubPin, names: Sequence[str], cached: Collection[str], below: str, choose: Choose | None, *, weights_only: bool
) -> list[str] | None:
    """Return patterns for the files to download; None for all."""
    if below in names:
        return list_file_patterns(below, pin.kind)
    if below:
        if not any(name.startswith(f"{below}/") for name in names):
            refuse("LOCATION-02", f"{pin.url} has no file or folder {below}", "check the path and the revision")
        return [f"{escape(below)}/*"]
    if choose is not None:
        return [escape(name) for name in choose(names, cached)]
    if weights_only and any(name in names for name in STANDARD_WEIGHTS):
        is_offline = import_hub(pin.url).is_offline_mode()  # from_pretrained may have cached only the weights
        return [
            escape(name) for name in names if _WEIGHTS.fullmatch(name) or (not is_offline and is_configuration(name))
        ]
    return None
