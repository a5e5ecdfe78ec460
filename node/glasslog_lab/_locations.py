"""Resolve model and dataset locations: local paths, Hugging Face snapshots, ``hf://`` and object-store URLs.

See specs/reference/locations.md. ``huggingface_hub`` and ``fsspec`` are imported only for a location that needs them.
"""

from __future__ import annotations

import os
import re
import stat
import sys
from collections.abc import Callable, Collection, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from glob import escape
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypeAlias
from urllib.parse import unquote

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.file_io import cannot_read, cannot_write, open_plain, write_atomically
from glasslog_host.text_files import quote
from glasslog_lab._file_names import escapes_folder

if TYPE_CHECKING:
    from glasslog_lab._object_stores import ObjectTree


PROOF_NAME = "glasslog.proof"
SIGNATURE_NAME = "model.sig"  # where OpenSSF model signing writes its signature
STANDARD_WEIGHTS = ("model.safetensors", "model.safetensors.index.json")  # what from_pretrained loads, in its order
Kind: TypeAlias = Literal["model", "dataset"]
Skip: TypeAlias = Callable[[str], bool]
"""A predicate that returns whether to ignore a file, given its relative POSIX path."""
Choose: TypeAlias = Callable[[Sequence[str], Collection[str]], Sequence[str]]
"""A function that returns the files to download, given all files of a Hub repository and those already cached."""
Where: TypeAlias = "str | os.PathLike[str] | Location"

_URL = re.compile(r"(?:\w+::)*(?P<scheme>[A-Za-z][A-Za-z0-9+.-]+)://")
# An unescaped password may contain "/" and "@", so it extends to the last "@". A colon followed by digits is a port.
_USER = re.compile(r"(?P<before>:/+)(?P<user>[^/:\[]*:(?!\d+(?:/|$)).*|[^/]*)@", re.DOTALL)
_NAME_BEFORE_AT = ("abfs:", "abfss:", "az:", "hf:", "oci:", "wasb:", "wasbs:")  # CONTAINER@ACCOUNT, NAME@REVISION
_COLLAPSED_URL = re.compile(r"(?:abfss?|az|gc?s|hf|https?|s3a?|s?ftp):/[^/]")
_REPOSITORY_FOLDER = re.compile(r"(?P<kind>model|dataset)s--(?P<name>[\w.-]+)", re.ASCII)
_COMMIT = re.compile("[0-9a-f]{40}")
# Exactly what huggingface_hub writes beside a download. Not the whole folder: where it doubles as a home directory,
# transformers imports code from `.cache/huggingface/modules/`.
_DOWNLOAD_METADATA = re.compile(
    r"\.(?:cache/)?huggingface/(?:\.gitignore(?:\.lock)?|CACHEDIR\.TAG|trees/[0-9a-f]{40}\.json"
    r"|(?:download|upload)/.+\.(?:metadata|lock|incomplete))"
    r"|\.glasslog\.proof\.[0-9a-f]{16}",  # left by a process that was killed while it wrote the proof
    re.DOTALL,
)
_VERSION_CONTROL_FILES = frozenset({".git", ".gitattributes", ".gitignore"})
_VERSION_CONTROL_FOLDERS = (".git/", ".hg/", ".svn/")
_HUB_URL = re.compile(
    r"hf://(?:(?P<kind>model|dataset)s/)?(?P<repository>[\w.-]+(?:/[\w.-]+)?)"
    r"(?:@(?P<revision>refs/(?:pr|convert)/[^/]+|[^/]+))?(?:/(?P<below>[^?]*))?",
    re.ASCII | re.IGNORECASE,
)
_OTHER_HUB_URL = re.compile(r"hf://(?P<kind>spaces|buckets|kernels|collections)/", re.IGNORECASE)
# Includes a sentence transformer's extra layers, such as 2_Dense/, which are part of its content root.
_WEIGHTS = re.compile(r"(?:\d+_\w+/)?model[^/]*\.safetensors(?:\.index\.json)?|\d+_\w+/pytorch_model\.bin")
_LOG_IN = "run `hf auth login` or set HF_TOKEN"


class HubPin(NamedTuple):
    """A repository of the Hugging Face Hub at one commit, which is 40 hexadecimal digits."""

    repository: str
    commit: str
    kind: Kind = "model"

    @property
    def purl(self) -> str:
        """The package URL, ``pkg:huggingface/ORG/NAME@COMMIT``."""
        return f"pkg:huggingface/{self._reference}"

    @property
    def url(self) -> str:
        """The location that resolves to this commit, ``hf://ORG/NAME@COMMIT``."""
        return f"hf://{self._reference}"

    @property
    def _reference(self) -> str:
        return f"{'datasets/' if self.kind == 'dataset' else ''}{self.repository}@{self.commit}"


class HubUrl(NamedTuple):
    """The parts of an ``hf://`` URL. ``below`` is a path inside the repository, or empty."""

    repository: str
    kind: Kind
    revision: str | None
    below: str


@dataclass(frozen=True)
class Location:
    """A resolved model or dataset location. ``text`` is the user's input, with credentials masked.

    ``path`` is the local folder or file (the cache snapshot for ``hf://``), and None in an object store, which has
    ``objects`` instead. ``pin`` is set for a whole Hub repository, not for a file or subfolder of one.
    """

    text: str
    name: str
    path: Path | None
    is_folder: bool
    pin: HubPin | None = None
    objects: ObjectTree | None = field(default=None, repr=False)

    def __str__(self) -> str:
        return self.text

    @property
    def storage(self) -> Path | ObjectTree:
        """The local path or the object tree, whichever is set."""
        found = self.path if self.objects is None else self.objects
        if found is None:
            raise ValueError("a location has either a path or objects")
        return found

    def require_path(self, reason: str) -> Path:
        """Return the local path, for code that cannot stream; ``reason`` says why it cannot.

        Raises:
            OperatingError: LOCATION-05 the location is in an object store.
        """
        return self.path or refuse("LOCATION-05", f"{self.text} is not on a local disk, and {reason}")

    def find_file(self, name: str) -> Location:
        """Return the location of a file in this folder; raises OperatingError FILE-01 if an object does not exist."""
        if isinstance(storage := self.storage, Path):
            return _resolve_path(storage / name)
        tree = storage.select(name)
        return Location(f"{self.text.rstrip('/')}/{name}", tree.name, None, is_folder=False, objects=tree)

    def read_file(self, name: str, size_max: int) -> bytes | None:
        """Return a small file in the folder (or beside the single file); None if it does not exist.

        Raises:
            OperatingError: FILE-01 unreadable or not a regular file, FILE-09 larger than ``size_max``; LOCATION-nn.
        """
        if not isinstance(storage := self.storage, Path):
            return storage.read_file(name, size_max)
        path = (storage if self.is_folder else storage.parent) / name
        if not os.path.lexists(path):
            return None
        try:
            with open_plain(path) as file:
                data = file.read(min(size_max, os.fstat(file.fileno()).st_size) + 1)
        except OSError as error:
            raise cannot_read(path, error) from error
        return data if len(data) <= size_max else refuse("FILE-09", f"{path} has more than {size_max} bytes")

    @property
    def is_read_only(self) -> bool:
        """Whether ``write_file`` always refuses: for the Hub, its cache, and web addresses."""
        storage = self.storage
        return _find_snapshot(_real_folder(storage)) is not None if isinstance(storage, Path) else storage.is_web

    def write_file(self, name: str, data: bytes) -> None:
        """Create or replace a file in the folder (or beside the single file), atomically.

        Raises:
            OperatingError: LOCATION-05 read-only, FILE-03 a link or pipe has that name, FILE-08; LOCATION-nn.
        """
        if self.is_read_only:
            refuse("LOCATION-05", f"cannot write {name}: {self.text} is read-only")
        if not isinstance(storage := self.storage, Path):
            storage.write_file(name, data)
            return
        path = (storage if self.is_folder else storage.parent) / name
        if os.path.lexists(path) and not stat.S_ISREG(path.lstat().st_mode):
            refuse("FILE-03", f"cannot write {path}: it exists and is not a regular file", "remove it")
        write_atomically(path, data)


def resolve(
    where: Where, kind: Kind = "model", *, weights_only: bool = False, choose: Choose | None = None
) -> Location:
    """Return the location that a path or URL names. A Hub repository is downloaded into the Hugging Face cache.

    Only a ``str`` can be a URL. With ``weights_only``, a Hub repository that has the standard safetensors files is
    downloaded without its other formats and subfolders, so the snapshot may be incomplete. So it may with ``choose``.

    Raises:
        OperatingError: FILE-01 it does not exist; LOCATION-nn; EXTRA-01 the library for the URL is not installed.
    """
    location = as_location(where, kind, weights_only=weights_only, choose=choose)
    if location.path is not None:
        try:
            location.path.stat()
        except OSError as error:
            raise cannot_read(location.text, error) from error
    return location


def as_location(
    where: Where, kind: Kind = "model", *, weights_only: bool = False, choose: Choose | None = None
) -> Location:
    """Resolve a location as ``resolve`` does, without checking that a local path exists."""
    if isinstance(where, Location):
        return where
    if not isinstance(where, str) or (url := _URL.match(where)) is None:
        return _resolve_path(Path(where))
    scheme, text = url["scheme"].lower(), mask_credentials(where)
    if "::" in url[0]:
        refuse("LOCATION-01", f"{text} is a chained fsspec URL, which is not supported")
    if scheme == "file":
        from urllib.request import url2pathname

        return _resolve_path(Path(url2pathname(where[url.end() :].removeprefix("localhost"))))
    if scheme == "hf":
        pin, snapshot, below = _download_from_hub(text, kind, choose, weights_only=weights_only)
        path, name = snapshot / below, (below or pin.repository).rpartition("/")[2]
        return Location(text, name, path, path.is_dir(), None if below else pin)
    from glasslog_lab._object_stores import open_tree

    tree = open_tree(scheme + where[url.end("scheme") :], text)
    return Location(text, tree.name, None, tree.is_folder, objects=tree)


def is_url(word: str) -> bool:
    """Return whether a command-line argument is a URL rather than a path or a name."""
    return _URL.match(word) is not None


def find_hub_repository(where: object) -> str | None:
    """Return the model repository in an ``hf://`` URL, without any network access; None for any other location."""
    found = _HUB_URL.fullmatch(where) if isinstance(where, str) and not _OTHER_HUB_URL.match(where) else None
    return None if found is None or (found["kind"] or "").lower() == "dataset" else found["repository"]


def mask_credentials(url: str) -> str:
    """Return a URL with its user, password and query replaced by ``***``."""
    found = _USER.search(url)
    may_be_name = url.lower().startswith(_NAME_BEFORE_AT)
    if found is not None and (not may_be_name or ":" in found["user"] or found["user"].startswith("hf_")):
        rest = "" if "?" in found["user"] else f"@{url[found.end() :]}"  # that "@" may be inside the query
        url = f"{url[: found.end('before')]}***{rest}"
    address, _, query = url.partition("?")
    return f"{address}?***" if query else url


def is_download_metadata(name: str) -> bool:
    """Return whether a path is ``hf download`` metadata or the top-level proof file; neither is part of a model."""
    return name == PROOF_NAME or (name.startswith(".") and _DOWNLOAD_METADATA.fullmatch(name) is not None)


def is_metadata(name: str) -> bool:
    """Return whether ``publish`` and ``verify`` ignore a path: top-level version-control or download metadata.

    An ignored file is unauthenticated, so nothing that a model loader reads or imports may be added here.
    """
    return name in _VERSION_CONTROL_FILES or name.startswith(_VERSION_CONTROL_FOLDERS) or is_download_metadata(name)


def is_configuration(name: str) -> bool:
    """Return whether a relative path may be part of a transformers model's configuration or tokenizer."""
    return "/" not in name and name.endswith((".json", ".txt", ".model", ".jinja", ".tiktoken", ".spm"))


def list_link_targets(folder: Path) -> list[Path]:
    """Return the folders that symlinks under ``folder`` may point into: itself, and a cache snapshot's blobs."""
    if (snapshot := _find_snapshot(folder)) is None:
        return [folder]
    repository = snapshot.parent.parent
    shared = repository.parent / "blobs"  # huggingface_hub 2 deduplicates large files across repositories
    is_shared = (shared / ".huggingface-shared-blobs").is_file()
    return [folder, repository / "blobs", *([shared] if is_shared else [])]


def find_snapshot_pin(location: Location) -> HubPin | None:
    """Return the Hub repository and commit of a location, also of a file or a subfolder in a cache snapshot."""
    if location.pin is not None or location.path is None:
        return location.pin
    snapshot = _find_snapshot(_real_folder(location.path))
    return None if snapshot is None else _read_pin(snapshot)


def _find_snapshot(folder: Path) -> Path | None:
    """Return the Hugging Face cache snapshot that contains a folder, or that is the folder itself."""
    for candidate in (folder, *folder.parents) if "snapshots" in folder.parts else ():
        repository = candidate.parent.parent
        if candidate.parent.name == "snapshots" and (
            _read_pin(candidate) is not None or (candidate == folder and os.path.isdir(repository / "blobs"))  # noqa: PTH112  it raises nothing
        ):
            return candidate
    return None


def _read_pin(folder: Path) -> HubPin | None:
    named = _REPOSITORY_FOLDER.fullmatch(folder.parent.parent.name)
    if named is None or folder.parent.name != "snapshots" or not _COMMIT.fullmatch(folder.name):
        return None
    return HubPin(named["name"].replace("--", "/"), folder.name, "model" if named["kind"] == "model" else "dataset")


def _real_folder(path: Path) -> Path:
    return Path(os.path.realpath(path if os.path.isdir(path) else path.parent))  # noqa: PTH112  it raises nothing


def _resolve_path(path: Path) -> Location:
    text = str(path)
    if _COLLAPSED_URL.match(text) and not os.path.lexists(path):
        fact = f"{quote(mask_credentials(text))} is a URL with one slash, as pathlib.Path leaves it"
        refuse("LOCATION-01", fact, "write SCHEME:// with two slashes; in Python, pass the URL as a str")
    is_folder = os.path.isdir(path)  # noqa: PTH112  it raises nothing
    pin = _read_pin(_real_folder(path)) if is_folder else None
    return Location(text, path.name or path.resolve().name, path, is_folder, pin)


def parse_hub_url(url: str, kind: Kind = "model") -> HubUrl:
    """Split an ``hf://`` URL whose credentials are masked. Raises OperatingError LOCATION-01 if it is malformed."""
    if other := _OTHER_HUB_URL.match(url):
        fact = f"{url} names one of the Hub's {other['kind'].lower()}, and only models and datasets can be read there"
        refuse("LOCATION-01", fact, "download the files, and give their folder")
    found = _HUB_URL.fullmatch(url)
    if found is None or escapes_folder(f"{found['repository']}/{unquote(found['revision'] or '')}/{found['below']}"):
        step = f"write hf://{'datasets/' if kind == 'dataset' else ''}ORG/NAME[@REVISION][/PATH], with no token in it"
        refuse("LOCATION-01", f"{url} does not name a Hub repository", step)
    repo_type: Kind = "dataset" if (found["kind"] or "").lower() == "dataset" else "model"
    revision = unquote(found["revision"]) if found["revision"] else None
    return HubUrl(found["repository"], repo_type, revision, (found["below"] or "").strip("/"))


def import_hub(url: str) -> Any:  # noqa: ANN401  the lazily imported module
    """Return the module ``huggingface_hub``, which ``url`` needs. Raises OperatingError EXTRA-01 without it."""
    try:
        return import_module("huggingface_hub")
    except ImportError as error:
        from glasslog_host.install_command_hints import advise_extra

        raise OperatingError("EXTRA-01", f"{url} needs the package huggingface_hub", advise_extra("lab")) from error


def _download_from_hub(url: str, kind: Kind, choose: Choose | None, *, weights_only: bool) -> tuple[HubPin, Path, str]:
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
