"""Decode and validate the statements of a batch once, for authorisation, validation and the pre-submission check."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import cast

import cbor2
lazy import trio  # `log submit` imports this module, also in installations without the extra `node`

from glasslog.encoding.statement import Statement, read_statement
from glasslog.errors import DecodeError
from glasslog.ledger.entry import SIGNED_START
from glasslog.rule_versions import NEWEST
from glasslog.sealing.commitments import SEALED_ITEM

SLICE_BYTES = 64 << 10  # decoded without a pause: about 3 ms, or ten times that if every byte is an item
KEPT_ITEMS_MAX = 1 << 18  # fields and list items of a batch; the densest take 64 times their size when decoded
_OTHER_STARTS = SIGNED_START, SEALED_ITEM[:1]


class BatchItems:
    """The items of a batch. They are decoded on demand, so that refusing a batch for a full queue costs little.

    ``encoded`` may begin as a body cut wherever a statement seems to start. No statement is a prefix of another, so the
    cuts are right as long as the pieces are valid. At the first one that is not, ``split`` cuts by parsing the body.

    Statements are validated under the newest rules, up to the first invalid one, whose position and error are
    ``refusal``. Signed Statements and sealed items are skipped.
    """

    def __init__(self, encoded: Sequence[bytes], split: Callable[[], Sequence[bytes]] | None = None) -> None:
        self.encoded = encoded
        self.refusal: tuple[int, DecodeError] | None = None
        self._split = split
        self._must_split = False
        self._statements: list[Statement | None] = []  # None also for one that did not fit into memory
        self._items = 0

    @property
    def valid_count(self) -> int:
        """The number of items, from the first, that have been decoded or skipped."""
        return len(self._statements)

    def decode_slice(self) -> bool:
        """Decode the next few items, and return whether any are left.

        Raises:
            RequestError: as ``split``.
        """
        if self._split is not None and self._must_split:
            self.encoded = self._split()
            self._split, self._must_split = None, False
        size = 0
        while self.refusal is None and (position := len(self._statements)) < len(self.encoded):
            if size >= SLICE_BYTES:
                return True
            item = self.encoded[position]
            size += len(item)
            try:
                self._statements.append(self._decode(item))
            except DecodeError as error:
                if self._split is not None:
                    self._must_split = True
                    return True
                self.refusal = position, error
        return False

    def _decode(self, item: bytes) -> Statement | None:
        if item.startswith(_OTHER_STARTS):
            return None
        statement, items = read_statement(item, NEWEST)
        self._items += items
        return statement if self._items <= KEPT_ITEMS_MAX else None

    def decode_all(self) -> Sequence[bytes]:
        """Decode the remaining items, and return ``encoded``, which is then certainly cut in the right places.

        Raises:
            RequestError: as ``split``.
        """
        while self.decode_slice():
            pass
        return self.encoded

    async def decode_all_in_slices(self) -> None:
        """Do ``decode_all`` without holding up the event loop."""
        while self.decode_slice():
            if self._must_split:  # that parses the whole body at once
                await trio.to_thread.run_sync(self.decode_slice, abandon_on_cancel=True)
            else:
                await trio.lowlevel.checkpoint()

    def statement(self, position: int) -> Statement | None:
        """Return the statement at a position below ``valid_count``; None for a Signed Statement or a sealed item."""
        statement = self._statements[position]
        if statement is None and not self.encoded[position].startswith(_OTHER_STARTS):
            return cast("Statement", cbor2.loads(self.encoded[position]))
        return statement
