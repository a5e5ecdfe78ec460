"""The explorer's page as a node has it: made from the store when somebody asks (specs/mirror.md, P14)."""

from __future__ import annotations

from functools import lru_cache, partial
from pathlib import Path

import structlog

from glasslog.change.tenure import Tenure
from glasslog.entry import Genesis
from glasslog_explorer.page import Copy, read_copies
from glasslog_explorer.site import Front, choose_tenure, make_front
from glasslog_host.errors import OperatingError
from glasslog_host.files import cannot_read
from glasslog_node.config import NodeConfig
from glasslog_store.ledger import Ledger


class Site:
    """The page and the policy of the published log, and the ``folder`` below which its search index lies."""

    def __init__(self, log: Ledger, genesis: Genesis, copies: tuple[Copy, ...], folder: Path) -> None:
        self.folder = folder
        self._log = log
        self._genesis = genesis
        # Strangers ask as often as they like: the work is done once for a note, and the page once for an epoch.
        self._front_at = lru_cache(1)(self._find_front)
        self._front_of = lru_cache(1)(partial(make_front, genesis, copies=copies))

    def front(self) -> Front:
        """Return the page and the policy."""
        published = self._log.published()
        return self._front_at(0, b"") if published is None else self._front_at(published.size, published.note)

    def read(self, path: str) -> bytes | None:
        """Return a file of the search index; None where there is none.

        Raises:
            OperatingError: FILE-01.
        """
        try:
            return (self.folder / path).read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise cannot_read(self.folder / path, error) from error

    def _find_front(self, size: int, note: bytes) -> Front:
        tenures = tuple([Tenure(epoch.members, epoch.size) for epoch in self._log.epochs()])
        return self._front_of(choose_tenure(self._genesis, tenures, size, note))


def open_site(config: NodeConfig, log: Ledger, genesis: Genesis) -> Site:
    """Return a node's site. A list of copies that cannot be read is told, and keeps no validator from voting."""
    copies: tuple[Copy, ...] = ()
    try:
        copies = () if config.explorer.copies is None else read_copies(Path(config.explorer.copies))
    except OperatingError as error:
        said = {"code": error.code, "fact": error.fact, "next": error.next_step}
        structlog.get_logger("node").error("the explorer's page names no other copies", **said)
    return Site(log, genesis, copies, config.site)
