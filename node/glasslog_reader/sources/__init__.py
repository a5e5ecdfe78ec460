"""Open a log for reading from a node's store, a mirror's folder or a URL (specs/protocol/auditing.md).

Each kind of source is imported on demand, so that auditing a mirror needs no LMDB.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Protocol, runtime_checkable

from glasslog.audit.log_source import Source
from glasslog.ledger.date_list import DateList
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_read

if TYPE_CHECKING:
    from glasslog.audit.log_fork_detection import Side
    from glasslog.trust.policy import Policy


class Upstream(Source, Protocol):
    """A log source that also serves entry bundles by index and date information, as mirrors and proofs need."""

    def entries(self, index: int, width: int) -> bytes | None:
        """Return the entry bundle of ``width`` leaves that starts at log index ``256 * index``."""
        ...

    def prefetch(self, files: Iterable[tuple[str, int]]) -> None:
        """Announce the paths and size limits of files that will be read soon."""
        ...

    def dates(self) -> DateList | None:
        """Return the log's date list; None if a remote log serves none."""
        ...

    def note_of_day(self, day: str) -> bytes | None:
        """Return the first signed checkpoint of a day (UTC, ``YYYY-MM-DD``), if it is kept."""
        ...

    def hand_over(self, epoch: int) -> bytes | None:
        """Return the proof of the transition from an epoch to the next (U5), if it is kept."""
        ...

    def blocks_of(self, author: str) -> Iterator[range] | None:
        """Yield the index ranges of an author's blocks, newest first, from an unsigned index; None if there is none."""
        ...

    def statements_of(self, kind: str) -> tuple[int, Iterator[int]] | None:
        """Return the log size that an unsigned type index covers, and its entries for a type, newest first.

        Returns None if the source has no such index.
        """
        ...


@runtime_checkable
class SingleEntrySource(Protocol):
    """A source that may serve an entry by itself, as a node does."""

    def expect_damage(self) -> None:
        """Report damage at once from now on, and do not wait for its repair."""
        ...

    def read_entry(self, index: int) -> bytes | None:
        """Return a leaf, unverified; None if it is damaged.

        Raises:
            OperatingError: this copy serves no single entries, or cannot be read.
        """
        ...


@contextmanager
def open_source(
    target: str,
    *,
    patience: float | None = None,
    is_proven: bool = False,
    readers: int = 1,
    policy: Policy | None = None,
) -> Generator[Upstream]:
    """Open a log from an HTTP(S) URL, a node's store or backup, or a mirror's folder.

    ``patience`` limits the total time for a URL, in seconds. ``is_proven`` skips validating a store's LMDB pages, if
    the caller has just done so. ``readers`` processes share the connections that a URL is allowed.
    ``policy`` only supplies the addresses of other copies, for the error about a blocked file.

    Raises:
        StoreError: STORE-nn, the store cannot be read.
        OperatingError: FILE-01 or SOURCE-01, there is no log; SOURCE-02, SOURCE-03 or SOURCE-05, the URL cannot be
            read.
    """
    if target.startswith(("http://", "https://")):
        from glasslog_reader.sources.http_log import LogAddress

        with closing(LogAddress(target, patience, readers=readers, policy=policy)) as remote:
            yield remote
        return
    path = Path(target)
    try:
        path.stat()
        kind = next((name for name in ("data.mdb", "checkpoint") if (path / name).is_file()), None)
    except OSError as error:
        raise cannot_read(path, error) from error
    if kind == "data.mdb":
        from glasslog_reader.sources.lmdb_store import ReplicaFolder

        with closing(ReplicaFolder.open(path, is_proven=is_proven)) as replica:
            yield replica
    elif kind == "checkpoint":
        from glasslog_reader.sources.static_tiles import TilesFolder

        yield TilesFolder(path)
    else:
        refuse("SOURCE-01", f"{path} is neither a node's store (data.mdb) nor a mirror (checkpoint)")


@contextmanager
def open_side(target: str) -> Generator[Side]:
    """Open one side of a log comparison: any source that ``open_source`` opens, or a file with a signed checkpoint.

    Raises:
        OperatingError: as ``open_source``; SOURCE-04, the bundle or proof is malformed.
    """
    from glasslog.audit.log_fork_detection import Side  # it imports the consensus messages, which no lookup needs

    if not target.startswith(("http://", "https://")) and Path(target).is_file():
        from glasslog_reader.checkpoint_files import read_note_file

        yield Side(target, read_note_file(Path(target)))
        return
    with open_source(target) as source:
        yield Side(source.label, source.checkpoint(), source)
