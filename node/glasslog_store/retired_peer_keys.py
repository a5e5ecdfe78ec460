"""Remember peers' old network keys, which are rejected once the peer has used its new one (epochs.md, Y13).

Each key is an empty file in ``data.retired/``. The folder is outside the store, so it survives the store's loss.
"""

from __future__ import annotations

import logging
import os
from pathlib import Path

from glasslog_host.files.file_io import sync_folder
from glasslog_host.files.node_owner import make_folder, open_or_create

log = logging.getLogger(__name__)


class RetiredKeys:
    """The retired network keys of the node whose store is at a given path."""

    def __init__(self, store: Path) -> None:
        self._folder = store.with_name(store.name + ".retired")

    def __contains__(self, key: bytes) -> bool:
        return (self._folder / key.hex()).exists()

    def add(self, key: bytes) -> None:
        """Durably record a retired key. A failure is only logged, since the node learns it again after a restart."""
        try:
            make_folder(self._folder)
            os.close(open_or_create(self._folder / key.hex(), os.O_WRONLY))
            sync_folder(self._folder)
            sync_folder(self._folder.parent)
        except OSError as error:
            log.warning("cannot record a retired network key in %s: %s", self._folder, error.strerror)
