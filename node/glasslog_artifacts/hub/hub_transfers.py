"""List and download the files of one commit on the Hugging Face Hub."""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import ThreadPoolExecutor, as_completed
from errno import EDQUOT, ENOSPC
from pathlib import Path
from threading import Lock
from typing import Any

from glasslog_artifacts.hub.hub_addresses import HubPin
from glasslog_artifacts.hub.hub_errors import Failure, Foreign
from glasslog_artifacts.hub.hub_requests import asking_hub
from glasslog_host.files.file_io import cannot_write
from glasslog_host.files.temporary_files import temporary_folder

_DOWNLOADS_AT_ONCE = 8


def list_files(hub: Foreign, pin: HubPin) -> list[Foreign]:
    """Return a ``RepoFile`` for each file of a commit. Call it inside ``asking_hub``."""
    tree = hub.list_repo_tree(pin.repository, repo_type=pin.kind, revision=pin.commit, recursive=True)
    return [item for item in tree if isinstance(item, hub.RepoFile)]


def fetch_files(
    pin: HubPin,
    sizes: Mapping[str, int],
    on_received: Callable[[int], None] | None = None,
    meanwhile: Callable[[str], None] | None = None,
) -> None:
    """Download files into the cache, and write no ref. ``on_received`` gets the number of bytes so far.

    As long as some download is running, this thread calls ``meanwhile`` with the name of each complete file.

    Raises:
        OperatingError: as ``asking_hub``; FILE-08 the cache cannot be written.
    """
    received, lock = dict[str, int](), Lock()

    def fetch(name: str) -> None:
        def report(count: int) -> None:
            with lock:
                received[name] = min(sizes[name], max(count, received.get(name, 0)))
                if on_received is not None:
                    on_received(sum(received.values()))

        with asking_hub(pin.url, is_transfer=True) as hub:
            _fetch(hub, pin, name, report, None)

    # The client's snapshot_download has its own threads, which are outside ``asking_hub``.
    pool = ThreadPoolExecutor(_DOWNLOADS_AT_ONCE)
    try:
        names = {pool.submit(fetch, name): name for name in sizes}
        for download in as_completed(names):
            download.result()
            if meanwhile is not None and not all(other.done() for other in reversed(names)):
                meanwhile(names[download])
    finally:  # no download outlives an error, but an interrupt is not kept waiting
        pool.shutdown(wait=not isinstance(sys.exception(), KeyboardInterrupt), cancel_futures=True)


def read_past_cache(pin: HubPin, name: str, tolerated: Collection[Failure] = ()) -> bytes:
    """Return a small file from the Hub, and neither read nor change the cache. Raises as ``fetch_files``."""
    with asking_hub(pin.url, tolerated) as hub, temporary_folder() as folder:
        return _fetch(hub, pin, name, lambda _count: None, str(folder)).read_bytes()


def _fetch(hub: Foreign, pin: HubPin, name: str, on_received: Callable[[int], None], cache: str | None) -> Path:
    bar = _make_bar(hub.utils.tqdm, on_received)
    try:
        path = hub.hf_hub_download(
            pin.repository, name, repo_type=pin.kind, revision=pin.commit, cache_dir=cache, tqdm_class=bar
        )
    except OSError as error:
        if not error.strerror:  # several of the client's own errors are subclasses
            raise
        folder, variable = (hub.constants.HF_HUB_CACHE, "HF_HUB_CACHE") if cache is None else (cache, "TMPDIR")
        cure = "make room there" if error.errno in (ENOSPC, EDQUOT) else "make it writable"
        step = f"{cure}, or set {variable} to another folder"
        raise cannot_write(f"the Hugging Face cache in {folder}", error, step) from error
    return Path(path)


def _make_bar(base: Foreign, on_received: Callable[[int], None]) -> type:
    """Return a progress bar class for the Hub's client that draws nothing, and reports the bytes received so far."""

    def start(bar: Foreign, **options: Any) -> None:  # noqa: ANN401  tqdm's signature
        base.__init__(bar, **options | {"disable": True})

    def update(bar: Foreign, count: float | None = 1) -> None:
        bar.n += count or 0
        on_received(int(bar.n))

    methods: dict[str, object] = {"__init__": start, "update": update}
    return type("ReportingBar", (base,), methods)
