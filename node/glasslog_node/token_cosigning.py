"""Cosign with a PKCS#11 token beside the consensus replica, which never waits for it (specs/protocol/log.md, L9)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import aclosing
from math import inf

import structlog
import trio

from glasslog.consensus.effects import Cosign, CosignatureMade
from glasslog.consensus.messages import Cosignature
from glasslog.consensus.replica import Replica
from glasslog.crypto.checkpoint import Checkpoint
from glasslog_host.errors import OperatingError
from glasslog_node.operations.status import Cause, State
from glasslog_node.token_keys import TokenKeys, TokenProcess, describe_silence

type Cross = Callable[[CosignatureMade | None], None]

STALL_SECONDS = 5.0  # a token that is silent for this long makes the node not ready
RETRY_SECONDS = 1.0
CROSSING_SECONDS = 600.0  # then a validator of a consortium enters the next epoch without its last cosignature
_BACKLOG_SIGNED = 4  # of more waiting checkpoints, some are skipped
_BACKLOG_MAX = 64
_NO_SUCH_KEY = "PKCS11-05"


class TokenCosigner:
    """One epoch's use of a token. ``keys`` is None if the epoch's own keys are files, or the node is no validator."""

    def __init__(self, keys: TokenKeys | None, replica: Replica, deliver: Callable[[CosignatureMade], object]) -> None:
        self.keys = keys
        self._replica = replica
        self._deliver = deliver
        self._process = TokenProcess()
        self._waiting: list[Cosign] = []  # in the order of their sizes
        self._last: tuple[Cosign, Cross] | None = None
        self._woken = trio.Event()
        self._failure: OperatingError | None = None
        self._has_answered = False
        self._is_checking = False
        self._log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")

    @property
    def is_ending(self) -> bool:
        """Whether ``put_last`` was called."""
        return self._last is not None

    def put(self, intent: Cosign) -> None:
        """Queue a checkpoint whose intent is durable. It replaces an earlier heartbeat on the same size."""
        self._waiting = [each for each in self._waiting if each.size != intent.size]
        self._waiting.append(intent)
        if len(self._waiting) > _BACKLOG_MAX:
            del self._waiting[1]  # the first may open the epoch
        self._woken.set()

    def put_last(self, intent: Cosign, cross: Cross) -> None:
        """Sign the epoch's last checkpoint and nothing after it, then call ``cross``; with None if that fails (Y11)."""
        self._last = intent, cross
        self._woken.set()

    async def run(self) -> None:
        """Sign until cancelled, and keep trying while the token fails."""
        async with aclosing(self._process):
            if self.keys is not None:
                intent, cross = await self._sign_until_last(self.keys)
                cross(await self._sign_last(self.keys, intent))
            await trio.sleep_forever()

    async def _sign_until_last(self, keys: TokenKeys) -> tuple[Cosign, Cross]:
        is_working = False
        while self._last is None:
            if is_working and not self._waiting:
                self._woken = trio.Event()
                await self._woken.wait()
                continue
            try:
                if self._waiting:
                    await self._sign_next(keys)
                else:
                    await self._process.check(keys)
            except OperatingError as error:
                is_working = False
                self._note(error)
                await trio.sleep(RETRY_SECONDS)
            else:
                is_working = True
                self._note(None)
        return self._last

    async def _sign_last(self, keys: TokenKeys, intent: Cosign) -> CosignatureMade | None:
        is_alone = len(self._replica.membership.validators) == 1  # then no reader can follow without this signature
        deadline = inf if is_alone else trio.current_time() + CROSSING_SECONDS
        while True:
            try:
                return await self._sign(keys, intent)
            except OperatingError as error:
                self._note(error)
                if error.code == _NO_SUCH_KEY or trio.current_time() > deadline:
                    self._log.error("entering the next epoch without cosigning the end of this one")
                    return None
            await trio.sleep(RETRY_SECONDS)

    async def _sign_next(self, keys: TokenKeys) -> None:
        intent = self._waiting[0]
        opens_epoch = intent.size == self._replica.handover.size
        if len(self._waiting) > _BACKLOG_SIGNED and not opens_epoch:
            # A checkpoint needs a quorum on one size. By this rule, validators that lag tend to skip to the same one.
            intent = min(self._waiting, key=lambda each: each.root)
        line = await self._sign(keys, intent)
        self._waiting = [each for each in self._waiting if each.size >= intent.size and each is not intent]
        self._deliver(line)

    async def _sign(self, keys: TokenKeys, intent: Cosign) -> CosignatureMade:
        index = self._replica.index
        assert index is not None
        checkpoint = Checkpoint(self._replica.genesis.origin, intent.size, intent.root)
        log, ed25519, mldsa44 = await self._process.cosign(keys, checkpoint, intent.time)
        place = intent.size, intent.root, intent.time
        return CosignatureMade(Cosignature(*place, log, ed25519, mldsa44, index, intent.epoch))

    async def check_next(
        self, keys: TokenKeys, on_success: Callable[[], object], on_failure: Callable[[OperatingError], None]
    ) -> None:
        """Try the keys of the next epoch, unless an earlier call still waits for the token (RC3)."""
        if self._is_checking:
            return
        self._is_checking = True
        try:
            await self._process.check(keys)
        except OperatingError as error:
            on_failure(error)
        else:
            on_success()
        finally:
            self._is_checking = False

    def _note(self, failure: OperatingError | None) -> None:
        """Keep the outcome of a request, and log it if it has changed."""
        if failure is None and self._failure is not None:
            self._log.info("the token signs again")
        if failure is not None and (self._failure is None or self._failure.code != failure.code):
            self._log.error("the token does not sign", code=failure.code, fact=failure.fact, next=failure.next_step)
        self._failure = failure
        self._has_answered = True

    def explain(self) -> Iterator[Cause]:
        """Yield the reason why this validator cannot cosign, if there is one."""
        failure = self._failure
        if self.keys is not None and self._process.waiting_seconds > STALL_SECONDS:
            failure = describe_silence(self._process.waiting_seconds)
        if failure is not None:
            yield Cause(failure.code, f"this validator cannot cosign: {failure.fact}", failure.next_step, State.FAILED)
        elif self.keys is not None and not self._has_answered:
            yield Cause("PKCS11-11", "this validator is still opening its token", "wait")
