"""Read a commit as the Hub serves it now. A cached file counts only if it has the digest that the Hub lists."""

from __future__ import annotations

import re
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from hashlib import sha1, sha256
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Lock
from typing import Any, NamedTuple

from glasslog.plurals import count_of
from glasslog.predicates.pin import HUB_PREFIX
from glasslog_api.arguments import OnNote, OnProgress
from glasslog_api.pin.targets import is_selected
from glasslog_api.publish.file_selection import format_size
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.file_io import open_plain
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote
from glasslog_lab._file_names import escapes_folder
from glasslog_lab._hub_addresses import find_repository
from glasslog_lab._hub_downloads import explain_hub_error, import_hub
from glasslog_lab._weights.model_files import HashedFile

_SHA1, _SHA256 = re.compile("[0-9a-f]{40}"), re.compile("[0-9a-f]{64}")
_TIMEOUT_SECONDS = 30.0
_DOWNLOADS_AT_ONCE = 8
_CHUNK_BYTES = 1 << 20


class ListedFile(NamedTuple):
    """A file in the Hub's listing. A Git LFS file has a ``sha256``; any other is identified by its Git ``blob`` id."""

    size: int
    blob: str
    sha256: bytes | None


@contextmanager
def _asking_hub(url: str) -> Generator[Any]:
    """Yield the Hub's client, and convert its exceptions."""
    hub = import_hub(url)
    if hub.is_offline_mode():
        refuse("LOCATION-04", f"offline mode is on, and {url} is never pinned from the cache", "unset HF_HUB_OFFLINE")
    try:
        yield hub
    except OperatingError:
        raise
    except Exception as error:
        explained = explain_hub_error(hub, error, url, is_other_kind=False)
        if explained.code == "LOCATION-04":
            fact = f"{explained.fact}; the cache alone does not show what the Hub serves"
            raise OperatingError(explained.code, fact, explained.next_step) from error
        raise explained from error


def read_commit(source: str, revision: str) -> HubCommit:
    """Ask the Hub for a revision's commit and files. Neither request is answered from the client's cache.

    Raises:
        OperatingError: LOCATION-01 to LOCATION-04; PIN-04 the answer is invalid; EXTRA-01.
    """
    url = source if revision == "main" else f"{source}@{revision}"
    with _asking_hub(url) as hub:
        info = hub.model_info(source[len(HUB_PREFIX) :], revision=revision, timeout=_TIMEOUT_SECONDS)
        repository, commit = find_repository(info.id), str(info.sha)
        if repository is None or not _SHA1.fullmatch(commit) or (_SHA1.fullmatch(revision) and commit != revision):
            refuse("PIN-04", f"the Hub answered for {url} with an invalid name or another commit")
        if info.gated:  # it lists the files for everybody, but hides their digests
            hub.auth_check(repository)
        tree = hub.list_repo_tree(repository, revision=commit, recursive=True)
        files = {item.path: _read_listed(item, url) for item in tree if isinstance(item, hub.RepoFile)}
    return HubCommit(repository, commit, dict(sorted(files.items())), is_private=bool(info.private))


def _read_listed(item: Any, url: str) -> ListedFile:  # noqa: ANN401  a class of the lazily imported module
    has_digest = _SHA1.fullmatch(item.blob_id) if item.lfs is None else _SHA256.fullmatch(item.lfs.sha256)
    if not has_digest or escapes_folder(item.path):
        refuse("PIN-04", f"the Hub lists {quote(item.path)} of {url} with an invalid name or digest")
    return ListedFile(item.size, item.blob_id, None if item.lfs is None else bytes.fromhex(item.lfs.sha256))


@dataclass(frozen=True, slots=True)
class HubCommit:
    """A commit with the Hub's present name of its repository, and its listing of the files."""

    repository: str
    commit: str
    files: Mapping[str, ListedFile]
    is_private: bool
    _downloaded: set[str] = field(default_factory=set[str])

    @property
    def source(self) -> str:
        """The repository as a pin names it."""
        return HUB_PREFIX + self.repository

    def select(self, include: Sequence[str]) -> dict[str, ListedFile]:
        """Return the files that a pin with these patterns covers."""
        return {name: file for name, file in self.files.items() if is_selected(name, include)}

    def download(self, names: Sequence[str], on_note: OnNote, on_progress: OnProgress) -> Path:
        """Add the missing files to the client's cache, and return the snapshot folder. Raises as ``read_commit``."""
        missing = [name for name in names if self._find_cached(name) is None]
        size, total = (sum(self.files[name].size for name in each) for each in (names, missing))
        action = f"downloading {format_size(total)}" if missing else "all in the cache"
        on_note(f"{self.source}@{self.commit[:12]}: {count_of(len(names), 'file')}, {format_size(size)}; {action}.")
        received, lock = dict[str, int](), Lock()

        def fetch(name: str) -> None:
            def report(count: int) -> None:
                with lock:
                    received[name] = min(self.files[name].size, max(count, received.get(name, 0)))
                    on_progress(f"downloading {format_size(total)}", sum(received.values()), total)

            self._fetch(name, report)
            self._downloaded.add(name)

        pool = ThreadPoolExecutor(_DOWNLOADS_AT_ONCE)
        try:
            list(pool.map(fetch, missing))
        finally:
            pool.shutdown(wait=False, cancel_futures=True)
        first = self._find_cached(names[0]) or refuse(
            "FILE-05", f"the cache of {self.source} changed while it was read"
        )
        return first.parents[names[0].count("/")]

    def check(self, snapshot: Path, hashed: Iterable[HashedFile]) -> None:
        """Compare files that were read from a snapshot with the listing.

        Raises:
            OperatingError: PIN-03 a cached file differs; PIN-04 one that was just downloaded does.
        """
        wrong = [file.name for file in hashed if not self._is_listed(snapshot, file)]
        if not wrong:
            return
        more = f" and {len(wrong) - 1:,} more" if len(wrong) > 1 else ""
        what = f"{quote(wrong[0])}{more} of {self.source}@{self.commit[:12]}"
        remove = f"remove the model with `hf cache rm model/{self.repository}`"
        again = f"then run `{format_command('pin', self.source)}` again"
        if self._downloaded.issuperset(wrong):
            step = f"check HF_ENDPOINT and any proxy, {remove}, {again}"
            refuse("PIN-04", f"the download of {what} does not have the digest that the Hub lists", step)
        fact = f"the local cache's copy of {what} does not have the digest that the Hub lists"
        refuse("PIN-03", fact, f"find out what changed the cache, {remove}, {again}")

    def _is_listed(self, snapshot: Path, file: HashedFile) -> bool:
        listed = self.files[file.name]
        return file.sha256 == (listed.sha256 or _digest_if_listed(snapshot / file.name, listed))

    def find_sha256(self, name: str) -> bytes:
        """Return the SHA-256 of a file as the Hub serves it. Only files outside Git LFS are read, which are small."""
        listed, cached = self.files[name], self._find_cached(name)
        known = listed.sha256 or (None if cached is None else _digest_if_listed(cached, listed))
        return known or sha256(self._read_past_cache(name)).digest()

    def read(self, name: str) -> bytes:
        """Return a small file as the Hub serves it. Raises as ``read_commit``."""
        listed, cached = self.files[name], self._find_cached(name)
        if (
            cached is not None
            and cached.stat().st_size == listed.size
            and _is_same(data := cached.read_bytes(), listed)
        ):
            return data
        return self._read_past_cache(name)

    def _read_past_cache(self, name: str) -> bytes:
        with TemporaryDirectory() as folder:
            data = self._fetch(name, lambda _count: None, folder).read_bytes()
        if not _is_same(data, self.files[name]):
            fact = f"the download of {quote(name)} of {self.source} does not have the digest that the Hub lists"
            refuse("PIN-04", fact, "check HF_ENDPOINT and any proxy, then run the same command again")
        return data

    def _find_cached(self, name: str) -> Path | None:
        found = import_hub(self.source).try_to_load_from_cache(self.repository, name, revision=self.commit)
        return Path(found) if isinstance(found, str) else None

    def _fetch(self, name: str, on_received: Callable[[int], None], cache: str | None = None) -> Path:
        with _asking_hub(self.source) as hub:
            bar = _make_bar(hub.utils.tqdm, on_received)
            return Path(
                hub.hf_hub_download(self.repository, name, revision=self.commit, cache_dir=cache, tqdm_class=bar)
            )


def _make_bar(base: Any, on_received: Callable[[int], None]) -> type:  # noqa: ANN401  a class of the lazily imported module
    """Return a progress bar class for the Hub's client that draws nothing, and reports the bytes received so far."""

    def start(bar: Any, **options: Any) -> None:  # noqa: ANN401  tqdm's signature
        base.__init__(bar, **options | {"disable": True})

    def update(bar: Any, count: float | None = 1) -> None:  # noqa: ANN401  tqdm's signature
        bar.n += count or 0
        on_received(int(bar.n))

    methods: dict[str, object] = {"__init__": start, "update": update}
    return type("ReportingBar", (base,), methods)


def _is_same(data: bytes, listed: ListedFile) -> bool:
    if listed.sha256 is not None:
        return sha256(data).digest() == listed.sha256
    return sha1(b"blob %d\0" % len(data) + data, usedforsecurity=False).hexdigest() == listed.blob


def _digest_if_listed(path: Path, listed: ListedFile) -> bytes | None:
    """Return a file's SHA-256 if the same bytes have the listed Git blob id."""
    blob, whole = sha1(b"blob %d\0" % listed.size, usedforsecurity=False), sha256()
    with open_plain(path) as file:
        while chunk := file.read(_CHUNK_BYTES):
            blob.update(chunk)
            whole.update(chunk)
    return whole.digest() if blob.hexdigest() == listed.blob else None
