"""Download a repository from the Hugging Face Hub into its cache, and explain the errors of its client."""

from __future__ import annotations

import re
import sys
from contextlib import nullcontext, suppress
from functools import partial
from glob import escape
from importlib import import_module
from pathlib import Path
from typing import Any

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.file_io import cannot_write, write_atomically
from glasslog_lab._hub_addresses import Choose, HubPin, Kind, parse_hub_url
from glasslog_lab._model_layout import PROOF_NAME, STANDARD_WEIGHTS, is_configuration

# Includes a sentence transformer's extra layers, such as 2_Dense/, which are part of its content root.
_WEIGHTS = re.compile(r"(?:\d+_\w+/)?model[^/]*\.safetensors(?:\.index\.json)?|\d+_\w+/pytorch_model\.bin")
_COMMIT = re.compile("[0-9a-f]{40}|[0-9a-f]{64}")
_LOG_IN = "run `hf auth login` or set HF_TOKEN"


def import_hub(url: str) -> Any:  # noqa: ANN401  the lazily imported module
    """Return the module ``huggingface_hub``, which ``url`` needs. Raises OperatingError EXTRA-01 without it."""
    try:
        return import_module("huggingface_hub")
    except ImportError as error:
        from glasslog_host.install_command_hints import advise_extra

        raise OperatingError("EXTRA-01", f"{url} needs the package huggingface_hub", advise_extra("lab")) from error


def resolve_commit(repository: str, revision: str | None, kind: Kind = "model") -> str:
    """Return the commit of a branch, tag or abbreviated commit, and write nothing.

    A full commit needs no request. If the Hub cannot answer, the cache's ``refs/`` entry is used.

    Raises:
        OperatingError: LOCATION-01 to LOCATION-04; EXTRA-01.
    """
    if revision is not None and _COMMIT.fullmatch(revision):
        return revision
    url = HubPin(repository, revision or "", kind).url.removesuffix("@")
    hub = import_hub(url)
    try:
        timeout = hub.constants.HF_HUB_ETAG_TIMEOUT
        return hub.repo_info(repository, repo_type=kind, revision=revision, timeout=timeout).sha
    except Exception as error:
        if not isinstance(error, hub.errors.RevisionNotFoundError | hub.errors.HFValidationError):
            with suppress(OSError):
                return _locate_ref(repository, revision, kind).read_text().strip()
        raise explain_hub_error(hub, error, url, is_other_kind=False) from error


def record_revision(repository: str, revision: str | None, commit: str, kind: Kind = "model") -> None:
    """Make a commit the one that offline loaders take for a branch or tag. A read-only cache is no error."""
    if revision != commit:
        with suppress(OSError, OperatingError):
            ref = _locate_ref(repository, revision, kind)
            ref.parent.mkdir(parents=True, exist_ok=True)
            write_atomically(ref, commit.encode())


def _locate_ref(repository: str, revision: str | None, kind: Kind) -> Path:
    cache = Path(import_hub(repository).constants.HF_HUB_CACHE).expanduser()
    return cache / f"{kind}s--{repository.replace('/', '--')}" / "refs" / (revision or "main")


def download_from_hub(url: str, kind: Kind, choose: Choose | None, *, weights_only: bool) -> tuple[HubPin, Path, str]:
    """Return the commit that a URL resolves to, its snapshot folder, and the path that the URL names inside it.

    Raises:
        OperatingError: LOCATION-01 malformed, LOCATION-02 not found, LOCATION-03 gated, LOCATION-04 offline or
            unreachable; FILE-08 the cache cannot be written; EXTRA-01.
    """
    repository, repo_type, revision, below = parse_hub_url(url, kind)
    hub = import_hub(url)
    try:
        pinned = hub.resolve_revision(repository, repo_type=repo_type, revision=revision)
        pin = HubPin(repository, pinned.resolved, repo_type)
        patterns = _choose_files(hub, pin, below, choose, weights_only=weights_only)
        if patterns is not None and repo_type == "model":  # a part of a release is verified with the release's proof
            patterns += [PROOF_NAME, f"{escape(below)}.proof"]
        with nullcontext() if sys.stderr.isatty() else hub.utils.disable_progress_bars():
            snapshot = hub.snapshot_download(repository, repo_type=repo_type, revision=pinned, allow_patterns=patterns)
    except OperatingError:
        raise
    except Exception as error:
        raise explain_hub_error(hub, error, url, is_other_kind=kind == "dataset" and repo_type == "model") from error
    return pin, Path(snapshot), below


def _choose_files(
    hub: Any,  # noqa: ANN401  the lazily imported module
    pin: HubPin,
    below: str,
    choose: Choose | None,
    *,
    weights_only: bool,
) -> list[str] | None:
    """Return patterns for the files to download; None for all."""
    try:
        names = [
            file.path for file in hub.get_cached_repo_tree(pin.repository, repo_type=pin.kind, revision=pin.commit)
        ]
    except import_module("huggingface_hub.errors").CachedRepoTreeNotFoundError:
        # Without the commit's file list, an offline client would pass off a partial snapshot as the repository.
        if weights_only and hub.is_offline_mode():
            return None
        names = hub.list_repo_files(pin.repository, repo_type=pin.kind, revision=pin.commit)
    if below in names:
        # An index, a shard or an ONNX graph needs the files beside it.
        folder = below[: below.rfind("/") + 1]
        if (whole := re.fullmatch(r"(.*)-\d+-of-\d+(\.[^/]+)", below)) is not None and pin.kind == "model":
            return [f"{escape(whole[1])}-*-of-*{escape(whole[2])}"]
        if below.endswith(".index.json"):
            return [escape(below), f"{escape(folder)}*{Path(below.removesuffix('.index.json')).suffix}"]
        return [f"{escape(folder)}*" if below.lower().endswith(".onnx") else escape(below)]
    if below:
        if not any(name.startswith(f"{below}/") for name in names):
            refuse("LOCATION-02", f"{pin.url} has no file or folder {below}", "check the path and the revision")
        return [f"{escape(below)}/*"]
    if choose is not None:
        find_cached = partial(hub.try_to_load_from_cache, pin.repository, revision=pin.commit, repo_type=pin.kind)
        return [escape(name) for name in choose(names, {name for name in names if isinstance(find_cached(name), str)})]
    if weights_only and any(name in names for name in STANDARD_WEIGHTS):
        is_offline = hub.is_offline_mode()  # from_pretrained may have cached the weights without the rest
        return [
            escape(name) for name in names if _WEIGHTS.fullmatch(name) or (not is_offline and is_configuration(name))
        ]
    return None


def explain_hub_error(hub: Any, error: Exception, url: str, *, is_other_kind: bool) -> OperatingError:  # noqa: ANN401  the lazily imported module
    """Convert a huggingface_hub exception into an error that names the cause."""
    errors: Any = import_module("huggingface_hub.errors")
    cause: BaseException = error
    while isinstance(cause, errors.LocalEntryNotFoundError | errors.RevisionResolutionError) and cause.__cause__:
        cause = cause.__cause__
    status: int | None = getattr(getattr(cause, "response", None), "status_code", None)
    if isinstance(cause, errors.HFValidationError):
        code, fact, step = "LOCATION-01", f"{url} is not a valid repository name: {cause}", None
    elif isinstance(cause, errors.GatedRepoError):
        code, fact, step = "LOCATION-03", f"{url} is gated", f"request access on its Hub page, then {_LOG_IN}"
    elif isinstance(cause, errors.RevisionNotFoundError):
        code, fact, step = (
            "LOCATION-02",
            f"{url}: the repository has no such revision",
            "check the branch, tag or commit",
        )
    elif isinstance(cause, errors.RepositoryNotFoundError) or status == 404:
        code, fact = "LOCATION-02", f"{url} does not exist on the Hub, or is private"
        step = f"for a dataset repository, write hf://datasets/{url[5:]}" if is_other_kind else None
    elif status in {401, 403}:
        code, fact, step = "LOCATION-03", f"the Hub denied access to {url} (HTTP {status})", _LOG_IN
    elif status == 429:
        code, fact = "LOCATION-04", f"the Hub limits the rate of requests, and refused {url} (HTTP 429)"
        step = f"try again in five minutes; for a higher limit, {_LOG_IN}"
    elif status is not None and status >= 500:
        code, fact, step = "LOCATION-04", f"the Hub failed to serve {url} (HTTP {status})", "try again later"
    elif _is_untrusted_certificate(cause):
        code, fact = "LOCATION-04", f"cannot download {url}: the server's certificate was rejected"
        step = "if a private authority issued the certificate, set SSL_CERT_FILE to a file that includes that authority"
    elif hub.is_offline_mode():
        code, fact = "LOCATION-04", f"offline mode is on, and the cache has no complete copy of {url}"
        step = "unset HF_HUB_OFFLINE, or give the path of a downloaded folder or snapshot"
    elif isinstance(cause, OSError) and status is None and cause.strerror:
        return cannot_write("the Hugging Face cache", cause, "make room there, or set HF_HUB_CACHE to another folder")
    else:  # the client's own text may quote a signed download URL
        reason = f"HTTP {status}" if status else type(cause).__name__
        code, fact, step = "LOCATION-04", f"cannot download {url}: {reason}", "check the network and HF_ENDPOINT"
    return OperatingError(code, fact, step)


def _is_untrusted_certificate(error: BaseException) -> bool:
    return "CERTIFICATE_VERIFY_FAILED" in str(error)  # the Hub's HTTP library passes on only OpenSSL's text
