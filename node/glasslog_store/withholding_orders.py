"""Keep the stubs of the entries that a node has announced to withhold (specs/protocol/withholding.md, WH9).

The file is beside the store, so that it outlasts a restore. Everything that serves the log applies it, so an order
takes effect before the store has been rewritten. The node writes it again from its logged notices if it is lost.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from glasslog.crypto.merkle import hash_leaf
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.errors import DecodeError
from glasslog.ledger.stub import Stub, read_stub
from glasslog_host.files.file_io import write_durably
from glasslog_store.lmdb_environment import store_errors

_FORMAT = "glasslog/withheld/v1"
_FILE_BYTES_MAX = 1 << 30


class Order(NamedTuple):
    """An entry's stub, and the log index of the notice that announced it."""

    stub: Stub
    notice: int


class WithholdingOrders:
    """The orders of the store at ``data``. Any thread or process may read them."""

    def __init__(self, data: Path) -> None:
        self.path = data.with_name(data.name + ".withheld")
        self._cached: tuple[object, Mapping[int, Order]] = None, {}

    def read(self) -> Mapping[int, Order]:
        """Return the orders by their entries' log indices.

        Raises:
            StoreError: STORE-05, the file cannot be read.
        """
        with store_errors("reading", self.path):
            try:
                status = self.path.stat()
            except FileNotFoundError:
                return {}
            version = status.st_ino, status.st_mtime_ns, status.st_size
            if version != self._cached[0]:
                self._cached = version, _decode(self.path.read_bytes())
        return self._cached[1]

    def write(self, orders: Mapping[int, Order]) -> None:
        """Replace the orders durably. Raises as ``read``."""
        rows: list[Value] = [[index, order.notice, order.stub.encode()] for index, order in sorted(orders.items())]
        with store_errors("writing", self.path):
            write_durably(self.path, codec.encode([_FORMAT, rows]))

    def apply(self, start: int, leaves: Sequence[bytes]) -> list[bytes]:
        """Return the leaves from a log index on, with a stub for each that is withheld. Raises as ``read``."""
        applied = list(leaves)
        for index, order in self.read().items():
            # A single operator's log has other entries at these indices after it was restored from an older copy.
            if start <= index < start + len(leaves) and hash_leaf(leaves[index - start]) == order.stub.leaf_hash:
                applied[index - start] = order.stub.encode()
        return applied


def _decode(data: bytes) -> dict[int, Order]:
    """Return the intact orders of a file."""
    orders: dict[int, Order] = {}
    try:
        rows = ArrayReader.parse(data, "orders", size_max=_FILE_BYTES_MAX, domain=_FORMAT).array("orders")
        while rows.left:
            row = rows.array("order")
            index = row.uint("index")
            notice = row.uint("notice")
            stub = read_stub(row.bytes("stub"))
            if stub is not None:
                orders[index] = Order(stub, notice)
    except DecodeError:
        return orders
    return orders
