"""Combine the attestations that many threads submit one at a time into few requests."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from threading import Condition

from glasslog.encoding.statement import Statement
from glasslog_host.errors import OperatingError
from glasslog_host.http.client_errors import NOT_A_NODE, REJECTED, ClientError
from glasslog_lab.spool import pack
from glasslog_lab.submission.receipts import Receipt

_Request = tuple[bytes, ...]  # encoded attestations


@dataclass(frozen=True, slots=True)
class Submitted:
    """One attestation's place in a submission that it may share with others.

    Attributes:
        receipt: The receipt of the whole submission.
        position: The attestation's position in it, from 0, as ``Receipt.index`` and ``Receipt.prove`` take it.
    """

    receipt: Receipt
    position: int


@dataclass(eq=False, slots=True)
class _Call:
    item: bytes
    outcome: Submitted | OperatingError | None = None


class Combiner:
    """A thread-safe way to submit single attestations; create it with ``Client.combine``.

    A call is sent at once if no request is in flight. Otherwise it shares the next request with all calls that arrive
    meanwhile. Unlike ``Stream``, every call returns only when its attestation is on the node's disk.

    Repeating a call that failed logs nothing twice, because its whole request is sent again. That also logs the
    request's other attestations, even if their callers gave up. Once a call has succeeded, an identical attestation
    may be logged again, and so may one that another process repeats.
    """

    def __init__(self, encode: Callable[[Statement], bytes], send: Callable[[Sequence[bytes]], Receipt]) -> None:
        self._encode, self._send = encode, send
        self._changed = Condition()
        self._waiting = list[_Call]()
        self._is_sending = False
        self._uncertain = dict[bytes, _Request]()  # by item: a failed request that the node may have stored

    def submit(self, statement: Statement) -> Submitted:
        """Submit one attestation.

        Raises:
            OperatingError: As ``Client.submit``. Another call's attestation never causes a rejection of this one.
        """
        call = _Call(self._encode(statement))
        with self._changed:
            self._waiting.append(call)
        while (calls := self._take_turn(call)) is not None:
            try:
                self._send_calls(calls)
            finally:
                with self._changed:
                    self._waiting[:0] = [other for other in calls if other.outcome is None]
                    self._is_sending = False
                    self._changed.notify_all()
        if isinstance(call.outcome, OperatingError):
            raise call.outcome
        assert call.outcome is not None, "there is no further turn once a call has an outcome"
        return call.outcome

    def _take_turn(self, call: _Call) -> list[_Call] | None:
        """Return all waiting calls once this thread may send them, or None once another thread has sent ``call``."""
        with self._changed:
            self._changed.wait_for(lambda: call.outcome is not None or not self._is_sending)
            if call.outcome is not None:
                return None
            calls, self._waiting, self._is_sending = self._waiting, [], True
            return calls

    def _send_calls(self, calls: Sequence[_Call]) -> None:
        """Send one request, for as many of the calls as fit. A failed request is repeated with the same contents."""
        request = next((self._uncertain[call.item] for call in calls if call.item in self._uncertain), None)
        if request is None:
            items = tuple(dict.fromkeys(call.item for call in calls))
            request = items[: len(next(pack(items)).ids)]
        self._settle(request, calls)

    def _settle(self, request: _Request, calls: Sequence[_Call]) -> None:
        positions = {item: position for position, item in enumerate(request)}
        calls = [call for call in calls if call.item in positions]
        was_uncertain = any(call.item in self._uncertain for call in calls)
        self._uncertain |= {call.item: request for call in calls}  # also if this thread is interrupted
        try:
            receipt = self._send(request)
        except OperatingError as error:
            if _is_rejection(error) and not (was_uncertain and _is_denial(error)):
                self._isolate(request, calls, error)
                return
            for call in calls:
                call.outcome = error
            return
        for call in calls:
            self._uncertain.pop(call.item, None)
            call.outcome = Submitted(receipt, positions[call.item])

    def _isolate(self, request: _Request, calls: Sequence[_Call], error: OperatingError) -> None:
        """Send each half of a rejected request by itself, until only the faulty attestations fail."""
        for item in request:
            self._uncertain.pop(item, None)
        if len(request) == 1:
            for call in calls:
                call.outcome = error
            return
        items = tuple(dict.fromkeys(call.item for call in calls))
        middle = len(items) // 2
        for half in filter(None, (items[:middle], items[middle:])):
            self._settle(half, calls)


def _is_rejection(error: OperatingError) -> bool:
    """Return whether an error shows that this attempt stored nothing, and may be due to one attestation."""
    if error.code in (REJECTED, "SUBMIT-08"):
        return False  # the node has accepted the request, and logs at least a part of it
    return not isinstance(error, ClientError) or error.is_for_good or _is_denial(error)


def _is_denial(error: OperatingError) -> bool:
    """Return whether the token lacked a scope, which says nothing about an earlier attempt."""
    return isinstance(error, ClientError) and error.status == HTTPStatus.FORBIDDEN and error.code != NOT_A_NODE
