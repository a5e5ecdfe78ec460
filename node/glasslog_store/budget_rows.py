"""Write and read the authors' budgets (specs/protocol/log.md, L18).

They are rows of the table ``meta``, so each has a copy and a checksum (storage.md, S21). Recomputing them instead would
need all of an author's blocks, of which an archived store keeps only the headers.
"""

from __future__ import annotations

from collections.abc import Iterable

from glasslog_store import schema
from glasslog_store.lmdb_environment import Databases, ReadTxn, WriteTxn


def put_budgets(txn: WriteTxn, db: Databases, paid_until: Iterable[tuple[str, int]]) -> None:
    """Store the ``paid_until`` of these authors."""
    for author, time in paid_until:
        txn.put(schema.META_PAID_UNTIL + author.encode(), schema.u64(time), db=db.meta)


def read_budgets(txn: ReadTxn, db: Databases) -> dict[str, int]:
    """Return the ``paid_until`` of each author that has been charged.

    Raises:
        struct.error: a row's value is malformed.
        UnicodeDecodeError: a row's key is malformed.
    """
    paid_until: dict[str, int] = {}
    with txn.cursor(db.meta) as cursor:
        more = cursor.set_range(schema.META_PAID_UNTIL)
        while more and bytes(cursor.key()).startswith(schema.META_PAID_UNTIL):
            author = bytes(cursor.key()).removeprefix(schema.META_PAID_UNTIL).decode()
            paid_until[author] = schema.read_u64(bytes(cursor.value()))
            more = cursor.next()
    return paid_until
