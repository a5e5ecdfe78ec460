from __future__ import annotations

from functools import lru_cache, partial
from pathlib import Path

import structlog

from glasslog.entry import Genesis
from glasslog.reconfiguration.epoch_history import EpochMembership
from glasslog_explorer.page import Copy, read_copies
from glasslog_explorer.site import SiteFiles, choose_epoch, make_site_files
from glasslog_host.errors import OperatingError
from glasslog_host.files import cannot_read
from glasslog_node.config import NodeConfig
from glasslog_store.ledger import Ledger


class Site:
    """The explorer's page and trust policy for the published log, and the ``folder`` of its search index."""

    def __init__(self, log: Ledger, genesis: Genesis, copies: tuple[Copy, ...], folder: Path) -> None:
        self.folder = folder
        self._log = log
        self._genesis = genesis
        # Requests are unauthenticated, so cache the result per checkpoint and the page per epoch.
        self._front_at = lru_cache(1)(self._find_front)
        self._front_of = lru_cache(1)(partial(make_site_files, genesis, copies=copies))

    def front(self) -> SiteFiles:
        """Return the explorer's page and the trust policy."""
        published = self._log.published()
        return self._front_at(0, b"") if published is None else self._front_at(published.size, published.note)

    def read(self, path: str) -> bytes | None:
        """Return a file of the search index, or None if it does not exist.

        Raises:
            OperatingError: FILE-01.
        """
        try:
            return (self.folder / path).read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise cannot_read(self.folder / path, error) from error

    def _find_front(self, size: int, note: bytes) -> SiteFiles:
        epoch_history = tuple([EpochMembership(epoch.members, epoch.size) for epoch in self._log.epochs()])
        return self._front_of(choose_epoch(self._genesis, epoch_history, size, note))


def open_site(config: NodeConfig, log: Ledger, genesis: Genesis) -> Site:
    """Return a node's explorer site. An unreadable list of copies is only logged, so the node still starts."""
    copies: tuple[Copy, ...] = ()
    try:
        copies = () if config.explorer.copies is None else read_copies(Path(config.explorer.copies))
    except OperatingError as error:
        fields = {"code": error.code, "fact": error.fact, "next": error.next_step}
        structlog.get_logger("node").error("the explorer's list of copies is unreadable", **fields)
    return Site(log, genesis, copies, config.site)
