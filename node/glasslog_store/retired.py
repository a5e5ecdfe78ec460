"""Network keys that let nobody in any more: their members have come with new ones (specs/epochs.md, Y13).

Each is an empty file in ``data.retired/``, named by the key. They lie beside the mark, so they outlive a lost store.
"""

from __future__ import annotations

import logging
from pathlib import Path

from glasslog_host.files import sync_folder

log = logging.getLogger(__name__)


class RetiredKeys:
    """Those of the node whose store lies at a path."""

    def __init__(self, store: Path) -> None:
        self._folder = store.with_name(store.name + ".retired")

    def __contains__(self, key: bytes) -> bool:
        return (self._folder / key.hex()).exists()

    def add(self, key: bytes) -> None:
        """Keep a key durably. Where that fails the node goes on: it learns it again after its next start."""
        try:
            self._folder.mkdir(exist_ok=True)
            (self._folder / key.hex()).touch()
            sync_folder(self._folder)
            sync_folder(self._folder.parent)
        except OSError as error:
            log.warning("cannot note in %s that a network key is retired: %s", self._folder, error.strerror)
