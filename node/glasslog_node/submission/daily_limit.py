"""Enforce ``http.bytes_per_day``, so that a looping pipeline cannot fill the disk of every validator (S10)."""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager

from glasslog.encoding.statement import decode_statement
from glasslog.errors import ProtocolError
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_host.errors import RequestError
from glasslog_store.spool import DailyUse

_DAY_SECONDS = 86_400
_EXEMPT = (Withdrawal.type_uri(), CompromiseNotice.type_uri())


class DailyLimit:
    """The bytes that clients have submitted today (UTC), including those that are still being written."""

    def __init__(self, bytes_max: int | None, stored: DailyUse, wall_ms: Callable[[], int]) -> None:
        self._bytes_max = bytes_max
        self._used = stored
        self._wall_ms = wall_ms

    @contextmanager
    def charge(self, items: Sequence[bytes]) -> Generator[int]:
        """Charge valid items unless the block refuses them, and yield the number of the day.

        Raises:
            RequestError: SUBMIT-13 (429), they exceed the limit, and are not all withdrawals or compromise notices.
        """
        day, second = divmod(self._wall_ms() // 1000, _DAY_SECONDS)
        size = sum(map(len, items))
        after = self._used.add(day, size)
        if self._bytes_max is not None and after.size > self._bytes_max and not all(map(_is_exempt, items)):
            fact = (
                f"this node has accepted {after.size - size:,} bytes today (UTC), and {size:,} more would exceed its "
                f"http.bytes_per_day of {self._bytes_max:,}"
            )
            step = (
                "send smaller batches, or have the node's operator raise that limit" if size > self._bytes_max else None
            )
            raise RequestError("SUBMIT-13", fact, step, status=429, members={"retry_after": _DAY_SECONDS - second})
        self._used = after
        try:
            yield day
        except RequestError:
            if self._used.day == day:
                self._used = self._used.add(day, -size)
            raise


def _is_exempt(item: bytes) -> bool:
    try:
        return decode_statement(item)["predicateType"] in _EXEMPT
    except ProtocolError:  # a sealed item or a Signed Statement, which withdraws nothing
        return False
