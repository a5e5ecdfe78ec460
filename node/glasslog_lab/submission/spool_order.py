"""Send a spool's files oldest first, or those that protect readers first if the node is full (storage.md, S12)."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from glasslog.errors import ProtocolError
from glasslog.predicates.protective_entries import DependencyIndex, Protection
from glasslog_host.errors import OperatingError
from glasslog_host.http.client_errors import QUEUE_FULL, ClientError
from glasslog_lab.spool import Spool, cut_items
from glasslog_lab.submission.node_connection import NodeConnection


def send_in_order(node: NodeConnection, spool: Spool, names: Sequence[str], send: Callable[[str], None]) -> None:
    """Call ``send`` for each file, and raise its errors."""
    with node.waiting_for_room(is_patient=False):
        rest = _send_until_full(names, send)
    if not rest:
        return
    protective = _select_protective(spool, rest)
    with node.waiting_for_room(is_patient=True):
        for name in protective:
            send(name)
    try:
        for name in rest:
            if name not in protective:
                send(name)
    except ClientError as error:
        if protective and all((spool.folder / "done" / name).exists() for name in protective):
            sent = "the node took the spool's withdrawals and notices, and other files stay queued"
            error.reword(lambda fact: f"{sent}: {fact}", lambda step: step)
        raise


def _send_until_full(names: Sequence[str], send: Callable[[str], None]) -> Sequence[str]:
    """Send files until the node's queue is full, and return the others."""
    for at, name in enumerate(names):
        try:
            send(name)
        except ClientError as error:
            if error.code != QUEUE_FULL:
                raise
            return names[at:]
    return ()


def _select_protective(spool: Spool, names: Sequence[str]) -> list[str]:
    """Return the files that protect readers and the earlier ones that they need, in the order in which to send them."""

    def read(position: int) -> list[bytes]:
        try:
            file = spool.read(names[position])
            return [] if file is None else list(cut_items(file.body, file.media_type))
        except OperatingError, ProtocolError:  # it is reported when its turn comes
            return []

    index = DependencyIndex()
    protective = {protection: list[int]() for protection in Protection}
    for position in range(len(names)):
        for item in read(position):
            if (protection := index.add(position, item)) is not None:
                protective[protection].append(position)
    positions = [position for of_kind in protective.values() for position in index.select(of_kind, read)]
    return [names[position] for position in dict.fromkeys(positions)]
