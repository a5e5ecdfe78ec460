"""Decode and validate the statements of a batch once, and derive from each all that the node needs.

No decoded statement is kept. It can take 64 times its size, and is quickest to read while the processor has it cached.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple, cast

lazy import trio  # `log submit` imports this module, also in installations without the extra `node`

from glasslog.encoding.statement import check_fields, read_statement
from glasslog.errors import DecodeError
from glasslog.gate.rejections_and_waivers import Fault
from glasslog.gate.submission_check import find_statement_faults
from glasslog.ledger.entry import SIGNED_START
from glasslog.ledger.lookup_keys import LookupKeys, derive_lookup_keys
from glasslog.rule_versions import NEWEST, Rules
from glasslog.sealing.commitments import SEALED_ITEM

SLICE_BYTES = 24 << 10  # read without a pause: about 3 ms, or ten times that if every byte is an item
_OTHER_STARTS = SIGNED_START, SEALED_ITEM[:1]


class Inspection(NamedTuple):
    """What the node needs of a valid statement. ``rules_error`` says why the log's older rules refuse it."""

    predicate_type: str
    lookup_keys: LookupKeys
    rules_error: DecodeError | None
    faults: Sequence[Fault]  # of the pre-submission check, if ``BatchItems.prepare`` has asked for that


class BatchItems:
    """The items of a batch. They are decoded on demand, so that refusing a batch for a full queue costs little.

    ``encoded`` may begin as a body cut wherever a statement seems to start. No statement is a prefix of another, so the
    cuts are right as long as the pieces are valid. At the first one that is not, ``split`` cuts by parsing the body.
    Parsing every body would decode each statement twice, and a batch that is refused unread would cost 25 times more.

    Statements are validated under the newest rules, up to the first invalid one, whose position and error are
    ``refusal``. Signed Statements and sealed items are skipped.
    """

    def __init__(self, encoded: Sequence[bytes], split: Callable[[], Sequence[bytes]] | None = None) -> None:
        self.encoded = encoded
        self.refusal: tuple[int, DecodeError] | None = None
        self._split = split
        self._must_split = False
        self._rules = NEWEST
        self._is_checked = False
        self.inspections: list[Inspection | None] = []  # None for a Signed Statement or a sealed item

    def prepare(self, rules: Rules, *, is_checked: bool) -> None:
        """Set the log's rules, and whether to run the pre-submission check. After a change, decoding starts again."""
        if (rules, is_checked) != (self._rules, self._is_checked):
            self._rules, self._is_checked = rules, is_checked
            self.inspections, self.refusal = [], None

    @property
    def valid_count(self) -> int:
        """The number of items, from the first, that have been decoded or skipped."""
        return len(self.inspections)

    def decode_slice(self) -> bool:
        """Decode the next few items, and return whether any are left.

        Raises:
            RequestError: as ``split``.
        """
        if self._split is not None and self._must_split:
            self.encoded = self._split()
            self._split, self._must_split = None, False
        size = 0
        while self.refusal is None and (position := len(self.inspections)) < len(self.encoded):
            item = self.encoded[position]
            if size and size + len(item) > SLICE_BYTES:
                return True
            size += len(item)
            try:
                self.inspections.append(self._inspect(item))
            except DecodeError as error:
                if self._split is not None:
                    self._must_split = True
                    return True
                self.refusal = position, error
        return False

    def _inspect(self, item: bytes) -> Inspection | None:
        if item.startswith(_OTHER_STARTS):
            return None
        statement, _ = read_statement(item, NEWEST)
        rules_error = None
        if self._rules is not NEWEST:
            try:
                check_fields(statement, self._rules)
            except DecodeError as error:
                rules_error = error.with_traceback(None)  # whose frames would keep the statement
        faults = find_statement_faults(statement) if self._is_checked and rules_error is None else ()
        predicate_type = cast("str", statement["predicateType"])
        return Inspection(predicate_type, derive_lookup_keys(item, statement), rules_error, faults)

    def decode_all(self) -> Sequence[bytes]:
        """Decode the remaining items, and return ``encoded``, which is then certainly cut in the right places.

        Raises:
            RequestError: as ``split``.
        """
        while self.decode_slice():
            pass
        return self.encoded

    async def decode_all_in_slices(self, thread: trio.CapacityLimiter) -> None:
        """Do ``decode_all`` without holding up the event loop. Steps that can be long run in ``thread``."""
        while True:
            if self._must_split or self._is_next_large():
                has_more = await trio.to_thread.run_sync(self.decode_slice, limiter=thread, abandon_on_cancel=True)
            elif has_more := self.decode_slice():
                await trio.lowlevel.checkpoint()
            if not has_more:
                return

    def _is_next_large(self) -> bool:
        position = len(self.inspections)
        return self.refusal is None and position < len(self.encoded) and len(self.encoded[position]) > SLICE_BYTES
