"""The low-priority child process that builds the explorer's search index (specs/protocol/mirror.md, P15).

Its arguments are STORE and FOLDER. For each line on standard input it updates the index to the published log and prints
the index's size and digest. If the line is ``tail``, it also builds the tail range, and adds its end and root. Any
other output is the reason why it exited.
"""

from __future__ import annotations

import errno
import gc
import os
import sys
from collections.abc import Generator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from glasslog.crypto.tiles import split_entries, tile_width
from glasslog_host.errors import OperatingError
from glasslog_host.files.checked_folder import CheckedFolder
from glasslog_host.files.node_owner import share_owner
from glasslog_host.files.static_log_files import LogFolder
from glasslog_node.repair.derived_files import discard
from glasslog_store.site.search_index import IndexState, update_index
from glasslog_store.store import Store

_NICENESS = 10  # about a tenth of a contended CPU, so the index lags but does not starve
_NO_DAMAGE = (errno.ENOSPC, errno.EDQUOT, errno.EACCES, errno.EROFS, errno.EMFILE, errno.ENFILE, errno.ENOMEM)
_OBJECTS_PER_COLLECTION = 50_000  # more than a decoded entry bundle has, whose objects form no cycles


def _update(store: Store, folder: Path, parent: int, *, with_tail: bool) -> IndexState:
    size = store.published_size

    def read(bundle: int) -> list[bytes]:
        if os.getppid() != parent:  # a first build takes minutes, and a restarted node needs the folder's lock
            raise SystemExit("the node has stopped")
        return split_entries(store.entry_bundle(bundle, tile_width(size, 0, bundle)) or b"")

    files = CheckedFolder(folder)
    return update_index(files, size, read, with_tail=with_tail, is_validated=True, read_hashes=partial(store.tile, 0))


@contextmanager
def _discarding_if_damaged(folder: Path) -> Generator[None]:
    """Discard the index after an error that its own files may have caused, so that the next run builds it again."""
    try:
        yield
    except OperatingError as error:
        cause = error.__cause__
        if error.code == "MIRROR-06" and isinstance(cause, OSError) and cause.errno not in _NO_DAMAGE:
            discard(folder)
        raise
    except Exception:
        discard(folder)
        raise


def _mark_as_checked(folder: Path) -> None:
    """Make a folder's checksums count (storage.md, S27). An index with a missing or stale one is built again."""
    files = CheckedFolder(folder)
    if files.is_marked():
        return
    if not files.has_all_checksums():
        discard(folder)
    files.mark()


def main(data: Path, folder: Path) -> None:
    """Update the index on request until standard input closes."""
    os.nice(_NICENESS)
    gc.set_threshold(_OBJECTS_PER_COLLECTION)
    parent = os.getppid()
    share_owner(folder, like=data)
    try:
        with LogFolder(folder).locked(), Store.open(data, readonly=True) as store:
            with _discarding_if_damaged(folder):
                _mark_as_checked(folder)
            for line in sys.stdin:
                with _discarding_if_damaged(folder):
                    indexed = _update(store, folder, parent, with_tail=line == "tail\n")
                tail = "" if indexed.tail is None else f" {indexed.tail.span.end} {indexed.tail.root.hex()}"
                sys.stdout.write(f"{indexed.size} {indexed.digest.hex()}{tail}\n")
                sys.stdout.flush()
    except OperatingError as error:
        raise SystemExit(f"{error.code} {error.fact}") from None


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
