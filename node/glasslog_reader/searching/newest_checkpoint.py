"""Open a log for searching: its source at one checkpoint, and the head of its search index."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, ExitStack, closing, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, cast

from glasslog.errors import DecodeError
from glasslog.search_index.attested_index_lists import HEAD_BYTES_MAX, HEAD_PATH, IndexHead
from glasslog.trust.policy import Policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read
from glasslog_host.files.static_log_files import LogFolder
from glasslog_host.node_address import UNIX_PREFIX, ConfiguredNode
from glasslog_host.on_demand_node import is_in_use
from glasslog_reader.searching.attested_index import IndexFiles, ReadFile
from glasslog_reader.sources import Upstream, open_source
from glasslog_reader.sources.entry_reader import read_published
from glasslog_reader.sources.static_tiles import TlogSource
from glasslog_reader.witnessing.witnessed_log import WitnessedLog, limit_to_witnessed

if TYPE_CHECKING:
    from glasslog_host.http.http_client import ConnectionPool
    from glasslog_reader.sources.http_log import LogAddress

_POLL_SECONDS = 0.1
_PART_BYTES = 64 << 10


def _resolve(log: str | Path) -> str:
    """Resolve a log argument to an address or a folder; a node's configuration gives the address it listens on."""
    if _is_address(str(log)):
        return str(log)
    path = Path(log)
    with suppress(OSError):  # open_source reports it
        for config in (path, path / "config.toml"):
            if config.suffix == ".toml" and config.is_file():
                node = ConfiguredNode.read(config)
                return str(node.data) if node.is_on_demand and not is_in_use(node) else node.url
    return str(log)


def _is_address(target: str) -> bool:
    return target.startswith(("http://", "https://", UNIX_PREFIX))


def open_newest(
    stack: ExitStack, log: str, borrowed: Upstream | None, policy: Policy | None, *, at_least: int, wait: float
) -> tuple[WitnessedLog, IndexFiles, ConnectionPool | None]:
    """Open the newest checkpoint, after waiting for one of this size, with an index that is not newer than it.

    ``stack`` closes the source and the connections. Raises as ``LogView.open_lookup``.
    """
    target, connections = _resolve(log), None
    if _is_address(target):
        from glasslog_host.http.http_client import ConnectionPool  # a folder needs no HTTP client
        from glasslog_reader.sources.http_log import base_address

        # Compression would only slow down a node on this machine, which its configuration names.
        connections = ConnectionPool(base_address(target), accepts_gzip=_is_address(log))
        stack.callback(connections.close)
    opened = stack.enter_context(ExitStack())

    def reopen() -> tuple[Upstream, WitnessedLog, int]:
        opened.close()
        source = opened.enter_context(_open_source(target, borrowed, connections, policy))
        witnessed = limit_to_witnessed(source, policy)
        return source, witnessed, read_published(witnessed.source)[2].size

    deadline = time.monotonic() + wait
    while True:
        try:
            source, witnessed, size = reopen()
        except OperatingError as error:
            if at_least <= 0 or error.code != "SOURCE-03":
                raise
            size = 0
        else:
            if size >= at_least:
                break
        if time.monotonic() >= deadline:
            state = "witnessed" if policy is not None and policy.has_witnesses else "published"
            refuse("LOOKUP-04", f"{target} has only {size:,} {state} items, but {at_least:,} are required")
        time.sleep(_POLL_SECONDS)
    try:
        head = IndexHead.parse(_find_index(source, target)(HEAD_PATH, HEAD_BYTES_MAX) or b"")
    except DecodeError:
        head = None
    if head is not None and head.read > size:
        source, witnessed, later_size = reopen()
        if later_size < size:
            refuse("LOOKUP-04", f"the log at {target} shrank after publishing {size:,} items")
    stream = partial(_stream_index, source, target)
    files = IndexFiles(witnessed.source.label, head, _find_index(source, target), stream, witnessed.source.prefetch)
    return witnessed, files, connections


def _open_source(
    target: str, borrowed: Upstream | None, connections: ConnectionPool | None, policy: Policy | None
) -> AbstractContextManager[Upstream]:
    if connections is None:
        return open_source(target) if borrowed is None else nullcontext(borrowed)
    from glasslog_reader.sources.http_log import LogAddress

    return closing(LogAddress(target, connections=connections, first=[(HEAD_PATH, HEAD_BYTES_MAX)], policy=policy))


def _find_index(source: Upstream, target: str) -> ReadFile:
    """Return the reader of a source's index files. A node's store has them in the folder next to it."""
    if isinstance(source, TlogSource):
        return lambda path, size_max: source.read(path, size_max=size_max)
    return LogFolder(_locate_site(target)).read


def _locate_site(store: str) -> Path:
    data = Path(store).resolve()
    return data.with_name(f"{data.name}.site")


def _stream_index(source: Upstream, target: str, name: str, condense: Callable[[Iterable[bytes]], bytes]) -> bytes:
    if _is_address(target):
        return cast("LogAddress", source).stream(name, condense)
    path = (Path(target) if isinstance(source, TlogSource) else _locate_site(target)) / name
    try:
        with path.open("rb") as file:
            return condense(iter(partial(file.read, _PART_BYTES), b""))
    except OSError as error:
        raise cannot_read(path, error) from error
