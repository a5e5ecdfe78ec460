"""Read a commit as the Hub serves it now. A cached file counts only if it has the digest that the Hub lists."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Generator, Iterable, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from hashlib import sha1, sha256
from pathlib import Path
from typing import NamedTuple, NoReturn

from glasslog.predicates.pin import HUB_PREFIX
from glasslog.text.plurals import count_of
from glasslog_api.arguments import OnNote, OnProgress
from glasslog_api.pin.targets import is_selected
from glasslog_artifacts.byte_sizes import format_size
from glasslog_artifacts.file_names import escapes_folder
from glasslog_artifacts.hub import hub_cache as cache
from glasslog_artifacts.hub.hub_addresses import HUB_WEBSITE, HubPin
from glasslog_artifacts.hub.hub_errors import Failure, Foreign, HubError
from glasslog_artifacts.hub.hub_requests import asking_hub
from glasslog_artifacts.hub.hub_transfers import fetch_files, list_files, read_past_cache
from glasslog_artifacts.hub.repository_names import find_repository
from glasslog_artifacts.model_layout import is_metadata
from glasslog_artifacts.weights.model_files import HashedFile
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import open_plain
from glasslog_host.shell_commands import format_command, join_words
from glasslog_host.text_files import quote

_SHA1, _SHA256 = re.compile("[0-9a-f]{40}"), re.compile("[0-9a-f]{64}")
_CHUNK_BYTES = 1 << 20


class ListedFile(NamedTuple):
    """A file in the Hub's listing. A Git LFS file has a ``sha256``; any other is identified by its Git ``blob`` id."""

    size: int
    blob: str
    sha256: bytes | None


@contextmanager
def _distrusting_cache() -> Generator[None]:
    """Say why the cache is no way out if the Hub does not answer."""
    try:
        yield
    except HubError as error:
        if error.failure in (Failure.NO_ANSWER, Failure.SERVER, Failure.RATE_LIMIT):
            error.add("the cache alone does not show what the Hub serves")
        raise


def read_commit(source: str, revision: str) -> HubCommit:
    """Ask the Hub for a revision's commit and files. Neither request is answered from the client's cache.

    Raises:
        OperatingError: LOCATION-01 to LOCATION-04; PIN-04 the answer is invalid; EXTRA-01.
    """
    url = source if revision == "main" else f"{source}@{revision}"
    with _distrusting_cache(), asking_hub(url) as hub:
        info = hub.model_info(source[len(HUB_PREFIX) :], revision=revision)
        repository, commit = find_repository(info.id), str(info.sha)
        if repository is not None and _SHA256.fullmatch(commit):
            _refuse_sha256(repository, commit)
        if repository is None or not _SHA1.fullmatch(commit) or (_SHA1.fullmatch(revision) and commit != revision):
            refuse("PIN-04", f"the Hub answered for {url} with an invalid name or another commit")
        if info.gated:  # it lists the files for everybody, but hides their digests
            hub.auth_check(repository)
        listing = list_files(hub, HubPin(repository, commit))
        files = {item.path: _read_listed(item, url) for item in listing}
    return HubCommit(repository, commit, dict(sorted(files.items())), bool(info.private), listing)


def _refuse_sha256(repository: str, commit: str) -> NoReturn:
    download = join_words(["hf", "download", repository, "--revision", commit])
    pin = format_command("pin", cache.locate_snapshot(HubPin(repository, commit)), source=HUB_WEBSITE + repository)
    fact = f"{HUB_PREFIX}{repository} has SHA-256 object IDs, and a pin can record only a commit with a SHA-1 ID"
    refuse("LOCATION-01", fact, f"pin its files without a commit: run `{download}`, then `{pin}`")


def _read_listed(item: Foreign, url: str) -> ListedFile:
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
    _listing: Sequence[Foreign]
    _downloaded: set[str] = field(default_factory=set[str])

    @property
    def source(self) -> str:
        """The repository as a pin names it."""
        return HUB_PREFIX + self.repository

    @property
    def _pin(self) -> HubPin:
        return HubPin(self.repository, self.commit)

    def select(self, include: Sequence[str]) -> dict[str, ListedFile]:
        """Return the files that a pin with these patterns covers."""
        return {name: file for name, file in self.files.items() if is_selected(name, include)}

    @property
    def snapshot(self) -> Path:
        """The commit's folder in the client's cache."""
        return cache.locate_snapshot(self._pin)

    def download(
        self,
        names: Sequence[str],
        on_note: OnNote,
        on_progress: OnProgress,
        meanwhile: Callable[[str], None] | None = None,
    ) -> None:
        """Add the missing files to the snapshot. ``meanwhile`` is as for ``fetch_files``. Raises as ``read_commit``."""
        missing = self._select_missing(names)
        size, total = sum(self.files[name].size for name in names), sum(missing.values())
        action = f"downloading {format_size(total)}" if missing else "all in the cache"
        on_note(f"{self.source}@{self.commit[:12]}: {count_of(len(names), 'file')}, {format_size(size)}; {action}.")
        with _distrusting_cache():
            fetch_files(self._pin, missing, lambda received: on_progress(action, received, total), meanwhile)
        self._downloaded.update(missing)

    def complete_cache(self, typed: str, include: Sequence[str]) -> None:
        """If the pinned files are cached, add what else ``verify`` would request, also under the source as ``typed``.

        The pin may be logged by now, so a failure here is no error.
        """
        pinned = self.select(include)
        if self._select_missing(pinned):
            return
        cache.write_listing(self._pin, self._listing)
        proofs = {f"{name}.proof" for name in pinned}
        with suppress(OperatingError):
            fetch_files(self._pin, self._select_missing([n for n in self.files if is_metadata(n) or n in proofs]))
        with suppress(OperatingError):
            cache.link_snapshot(self._pin, typed[len(HUB_PREFIX) :])

    def _select_missing(self, names: Collection[str]) -> dict[str, int]:
        cached = cache.select_cached(self._pin, names)
        return {name: self.files[name].size for name in names if name not in cached}

    def check(self, hashed: Iterable[HashedFile]) -> None:
        """Compare files that were read from the snapshot with the listing.

        Raises:
            OperatingError: PIN-03 a cached file differs; PIN-04 one that was just downloaded does.
        """
        wrong = [file.name for file in hashed if not self._is_listed(file)]
        if not wrong:
            return
        more = f" and {len(wrong) - 1:,} more" if len(wrong) > 1 else ""
        what = f"{quote(wrong[0])}{more} of {self.source}@{self.commit[:12]}"
        remove = f"remove the model with `hf cache rm model/{self.repository}`"
        again = "then run the same command again"
        if self._downloaded.issuperset(wrong):
            step = f"check HF_ENDPOINT and any proxy, {remove}, {again}"
            refuse("PIN-04", f"the download of {what} does not have the digest that the Hub lists", step)
        fact = f"the local cache's copy of {what} does not have the digest that the Hub lists"
        refuse("PIN-03", fact, f"find out what changed the cache, {remove}, {again}")

    def _is_listed(self, file: HashedFile) -> bool:
        listed = self.files[file.name]
        return file.sha256 == (listed.sha256 or _digest_if_listed(self.snapshot / file.name, listed))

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
        with _distrusting_cache():
            data = read_past_cache(self._pin, name)
        if not _is_same(data, self.files[name]):
            fact = f"the download of {quote(name)} of {self.source} does not have the digest that the Hub lists"
            refuse("PIN-04", fact, "check HF_ENDPOINT and any proxy, then run the same command again")
        return data

    def _find_cached(self, name: str) -> Path | None:
        return self.snapshot / name if cache.select_cached(self._pin, [name]) else None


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
