"""Choose the copies of the log that a verdict reads, so that no single validator decides it (verdict.md, VD11).

The named copy comes first. Of the trust policy's addresses, f + 1 are asked for their checkpoints, so that at least
one answer is honest, and the largest is read. That answer need not be verified here: the verdict holds the copy to the
size that it announced, so a false size only makes it give way to the next copy.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from queue import Empty, SimpleQueue
from threading import Thread
from typing import NamedTuple

from glasslog.claims.verdict.objections import Level
from glasslog_api.verify.request import KnownCopies, LogCopy, Request
from glasslog_api.verify.result import REFUSED, UNDETERMINED, Reason, VerificationError
from glasslog_host.errors import OperatingError
from glasslog_host.on_demand_node import is_own_current_store
from glasslog_reader.sources import open_source

PATIENCE_SECONDS = 10.0  # for one address's checkpoint
_SILENCE_SECONDS = 0.5  # after so long without any answer, a further address is asked
_FORK_CODES = ("LIGHT-06", "WITNESS-05")


class _Announcement(NamedTuple):
    """The size of the checkpoint that an address serves."""

    size: int
    address: str


class _Poll:
    """Asks addresses for their checkpoints. Each is asked at most once."""

    def __init__(self, addresses: Sequence[str]) -> None:
        self.errors: list[OperatingError] = []
        self._unasked = random.sample(addresses, len(addresses))  # so that all validators share the load
        self._answers: SimpleQueue[_Announcement | OperatingError] = SimpleQueue()
        self._pending = 0

    def collect(self, count: int) -> list[_Announcement]:
        """Return so many further answers, or all that there are, with the largest checkpoint first."""
        found: list[_Announcement] = []
        while len(found) < count and (self._pending or self._unasked):
            while self._unasked and len(found) + self._pending < count:
                self._ask_next()
            try:
                answer = self._answers.get(timeout=_SILENCE_SECONDS)
            except Empty:
                if self._unasked:
                    self._ask_next()
                continue
            self._pending -= 1
            if isinstance(answer, OperatingError):
                self.errors.append(answer)
            else:
                found.append(answer)
        return sorted(found, key=lambda answer: -answer.size)

    def _ask_next(self) -> None:
        self._pending += 1
        # A daemon thread, because an address that stays silent must not delay the program's exit.
        Thread(target=self._ask, args=(self._unasked.pop(),), daemon=True).start()

    def _ask(self, address: str) -> None:
        answer: _Announcement | OperatingError = OperatingError("SOURCE-02", f"{address} cannot be read")
        try:
            with open_source(address, patience=PATIENCE_SECONDS) as source:
                answer = _Announcement(source.size, address)
        except OperatingError as error:
            answer = error
        finally:
            self._answers.put(answer)  # whatever happened, or the poll would wait for ever


class CopyChooser:
    """Gives verdicts from one copy after another. The addresses are polled at most once, for any number of models.

    Attributes:
        last_opened: The last copy that served a valid checkpoint, for any model.
        is_unreachable: Whether the last verdict failed because no copy could be read.
    """

    def __init__(self, copies: KnownCopies) -> None:
        self._named = copies.named
        self._addresses = [address for address in copies.addresses if address != copies.named]
        if copies.named is not None and is_own_current_store(copies.named):
            self._addresses = []  # No copy is newer than the log itself.
        self._poll = _Poll(self._addresses)
        self._answers_needed = copies.faulty_max + 1
        self._announced: list[_Announcement] = []
        self.last_opened: LogCopy | None = None
        self.is_unreachable = False

    def judge[T](self, request: Request, judge: Callable[[Request], T | VerificationError]) -> T | VerificationError:
        """Return the first verdict that no other copy could change, or else the most informative failure."""
        self.is_unreachable = False
        failure: VerificationError | None = None
        proved = 0  # No copy is read that is shorter than one before it, because it could hide an objection.
        for announced, address in self._list_copies():
            if failure is not None and failure.status == REFUSED and announced <= proved:
                continue  # The same entries would give the same refusal.

            copy = LogCopy(address, size=max(announced, proved))
            result = judge(replace(request, log=copy))
            if copy.is_opened:
                proved = copy.size
                self.last_opened = copy
            if not isinstance(result, VerificationError):
                return result
            if not copy.is_asked or _is_final(result):
                return result
            if failure is None or result.status == REFUSED or _is_about_model(result):
                failure = result
        self.is_unreachable = proved == 0
        return failure or self._explain_silence()

    def _list_copies(self) -> Iterator[_Announcement]:
        if self._named is not None:
            yield _Announcement(0, self._named)
        position = 0
        while True:
            if position == len(self._announced):
                self._announced += self._poll.collect(self._answers_needed)
            if position == len(self._announced):
                return
            yield self._announced[position]
            position += 1

    def _explain_silence(self) -> VerificationError:
        fact = f"no address in the trust policy serves the log: {self._poll.errors[0].fact}"
        step = "check the network, or name a node or mirror with --log ADDRESS"
        return VerificationError(UNDETERMINED, [Reason("no-log", fact, step)])


def _is_final(failure: VerificationError) -> bool:
    """Return whether a failure stands, whatever other copies have."""
    for reason in failure.reasons:
        if reason.code in _FORK_CODES:
            return True  # One validator cannot forge a fork, and the user must learn of it.
        if reason.code.startswith("LOCATION-"):
            return True  # The model's files could not be fetched.
    return is_objected_to(failure)


def is_objected_to(failure: VerificationError) -> bool:
    """Return whether a model was refused for what the log has against it, and not for something that it lacks."""
    objecting = {each["code"] for each in failure.objections if each["level"] != Level.NOTE}
    return failure.status == REFUSED and any(reason.code in objecting for reason in failure.reasons)


def _is_about_model(failure: VerificationError) -> bool:
    """Return whether the copy was read as far as the model's release or pin."""
    return failure.release is not None or failure.pin is not None
