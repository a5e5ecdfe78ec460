"""Choose the files of a spool that go first when the node's queue is full (specs/protocol/storage.md, S12)."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.errors import ProtocolError
from glasslog_host.errors import OperatingError
from glasslog_host.protective_entries import DependencyIndex, Protection
from glasslog_lab.spool import Spool, cut_items


def select_protective(spool: Spool, names: Sequence[str]) -> list[str]:
    """Return the files that protect readers and the earlier ones that they need, in the order in which to send them."""

    def read(position: int) -> list[bytes]:
        try:
            file = spool.read(names[position])
            return [] if file is None else list(cut_items(file.body, file.media_type))
        except (OperatingError, ProtocolError):  # it is reported when its turn comes
            return []

    index = DependencyIndex()
    for position in range(len(names)):
        for item in read(position):
            index.add(position, item)
    positions = [position for protection in Protection for position in index.select(protection, read)]
    return [names[position] for position in dict.fromkeys(positions)]
