"""Open a log for searching: its source at one checkpoint, and the head of its search index."""

from __future__ import annotations

import time
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.errors import DecodeError
from glasslog.light.trusted_state import TrustedLog
from glasslog.search_index.attested_index_lists import HEAD_BYTES_MAX, HEAD_PATH, IndexHead
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.node_address import UNIX_PREFIX, ConfiguredNode
from glasslog_host.on_demand_node import is_in_use
from glasslog_host.static_log_files import LogFolder
from glasslog_reader._searching.attested_index import ReadFile
from glasslog_reader._sources import Upstream, open_source
from glasslog_reader._sources.entry_reader import read_published
from glasslog_reader._sources.static_tiles import TlogSource
from glasslog_reader._witnessing.witnessed_log import WitnessedLog, limit_to_witnessed

if TYPE_CHECKING:
    from glasslog_host.http_client import ConnectionPool

_POLL_SECONDS = 0.1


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


class OpenedLog:
    """A log source pinned to one checkpoint, with a search index head file that is not newer than that checkpoint."""

    source: Upstream
    witnessed: WitnessedLog
    trust_root: TrustedLog | None = None
    head: IndexHead | None
    read_index: ReadFile

    def __init__(self, log: str | Path, borrowed: Upstream | None) -> None:
        self._borrowed = borrowed
        self.connections: ConnectionPool | None = None
        self._target = _resolve(log)
        self._is_remote = _is_address(str(log))  # compression would only slow down a node on this machine
        self._source = ExitStack()

    def open(self, at_least: int, wait: float) -> None:
        """Open the newest checkpoint, after waiting for one of this size. Raises as ``open_lookup``."""
        deadline = time.monotonic() + wait
        while (size := self._reopen(may_be_empty=at_least > 0)) < at_least:
            if time.monotonic() >= deadline:
                state = "published" if self.trust_root is None or self.trust_root.witnesses is None else "witnessed"
                fact = f"{self._target} has only {size:,} {state} items, but {at_least:,} are required"
                refuse("LOOKUP-04", fact)
            time.sleep(_POLL_SECONDS)
        try:
            self.head = IndexHead.parse(self.read_index(HEAD_PATH, HEAD_BYTES_MAX) or b"")
        except DecodeError:
            self.head = None
        if self.head is not None and self.head.read > size and self._reopen(may_be_empty=False) < size:
            refuse("LOOKUP-04", f"the log at {self._target} shrank after publishing {size:,} items")

    def close(self) -> None:
        """Close the source and its connections."""
        self._source.close()
        if self.connections is not None:
            self.connections.close()

    def _reopen(self, *, may_be_empty: bool) -> int:
        """Open the source at its newest checkpoint, and return that checkpoint's size."""
        self._source.close()
        try:
            source = self._open_source()
            self.witnessed = limit_to_witnessed(source, None if self.trust_root is None else self.trust_root.witnesses)
            self.source = self.witnessed.source
            size = read_published(self.source)[2].size
        except OperatingError as error:
            if may_be_empty and error.code == "SOURCE-03":
                return 0
            raise
        if isinstance(source, TlogSource):
            self.read_index = lambda path, size_max: source.read(path, size_max=size_max)
        else:
            data = Path(self._target).resolve()
            self.read_index = LogFolder(data.with_name(f"{data.name}.site")).read
        return size

    def _open_source(self) -> Upstream:
        if not _is_address(self._target):
            return self._borrowed or self._source.enter_context(open_source(self._target))
        from glasslog_host.http_client import ConnectionPool  # a folder needs no HTTP client
        from glasslog_reader._sources.http_log import LogAddress, base_address

        self.connections = self.connections or ConnectionPool(base_address(self._target), accepts_gzip=self._is_remote)
        remote = LogAddress(self._target, connections=self.connections, first=[(HEAD_PATH, HEAD_BYTES_MAX)])
        return self._source.enter_context(closing(remote))
