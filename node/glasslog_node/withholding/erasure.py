"""Rewrite a stopped node's files without its withheld entries, or with those that it serves again (WH10)."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import structlog

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog_host.errors import StoreError
from glasslog_host.files.static_log_files import LogFolder
from glasslog_node.repair.derived_files import MAPPED_SUFFIXES, SITE_SUFFIX, discard, locate_derived
from glasslog_store.bundle_files import delete_name_lists
from glasslog_store.leaf_replacement import replace_leaves
from glasslog_store.store import Store

_RETRY_SECONDS = 5.0  # it doubles, because each attempt interrupts the node
_RETRY_SECONDS_MAX = 3_600.0


def rewrite_files(data: Path, genesis: Sequence[bytes], leaves: Mapping[int, bytes]) -> None:
    """Replace these leaves wherever a stopped node has them. The store comes last: it shows that the work is done.

    Raises:
        StoreError: as ``replace_leaves``.
    """
    for bundle in {index // TILE_WIDTH for index in leaves}:
        delete_name_lists(LogFolder(locate_derived(data, SITE_SUFFIX)), bundle)
    for suffix in MAPPED_SUFFIXES:
        discard(locate_derived(data, suffix))
    with Store.open(data, genesis=genesis) as store:
        replace_leaves(store, leaves)


@dataclass(slots=True)
class Erasure:
    """The leaves that are to be replaced between two runtimes, and why that last failed."""

    leaves: dict[int, bytes] = field(default_factory=dict[int, bytes])
    problem: StoreError | None = None
    retry_at: float = 0.0
    _retry_seconds: float = _RETRY_SECONDS

    def run(self, data: Path, genesis: Sequence[bytes]) -> None:
        """Replace the leaves. After a failure the node runs on, and still serves no withheld entry."""
        log: structlog.typing.FilteringBoundLogger = structlog.get_logger("withholding")
        leaves = self.leaves
        self.leaves = {}
        try:
            rewrite_files(data, genesis, leaves)
        except StoreError as error:
            self.problem = StoreError("WITHHOLD-03", f"the store could not be rewritten: {error.fact}")
            self.retry_at = time.monotonic() + self._retry_seconds
            self._retry_seconds = min(2 * self._retry_seconds, _RETRY_SECONDS_MAX)
        else:
            self.problem = None
            self._retry_seconds = _RETRY_SECONDS
        if self.problem is None:
            log.info("rewrote the store", entries=sorted(leaves))
        else:
            log.error("an order is not carried out yet", code=self.problem.code, fact=self.problem.fact)
