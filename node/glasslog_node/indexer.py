"""The process that makes the explorer's search index for a node, and yields to it (specs/mirror.md, P15).

``python -m glasslog_node.indexer STORE FOLDER``. For each line on standard input it brings the index up to the
published log, and answers with the index's size and digest. Whatever else it prints is why it ends.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from glasslog.tiles import TILE_WIDTH
from glasslog_explorer.index import Indexed, update_index
from glasslog_host.errors import OperatingError
from glasslog_host.log_folder import LogFolder
from glasslog_store.store import Store

_NICENESS = 10  # a tenth of a processor that the node wants too: the index lags, and does not starve


def _update(store: Store, folder: Path, parent: int) -> Indexed:
    size = store.published_size

    def read(bundle: int) -> list[bytes]:
        if os.getppid() != parent:  # a first index takes minutes, and the node's next start needs the folder
            raise SystemExit("the node has ended")
        return list(store.leaves(bundle * TILE_WIDTH, min(size, (bundle + 1) * TILE_WIDTH)))

    return update_index(folder, size, read)


def main(data: Path, folder: Path) -> None:
    """Answer until standard input closes."""
    os.nice(_NICENESS)
    parent = os.getppid()
    try:
        with LogFolder(folder).locked(), Store.open(data, readonly=True) as store:
            for _ in sys.stdin:
                indexed = _update(store, folder, parent)
                sys.stdout.write(f"{indexed.size} {indexed.digest.hex()}\n")
                sys.stdout.flush()
    except OperatingError as error:
        raise SystemExit(f"{error.code} {error.fact}") from None


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
