"""A node keeps the explorer's search index, and a validator states it in the log (specs/mirror.md, P15 and P16).

The work is done by a process of its own (``indexer``), which no stranger talks to: its word goes under the node's key.
"""

from __future__ import annotations

import math
import re
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

import structlog
import trio

from glasslog.searching.shards import SMALL
from glasslog.statement import encode_statement
from glasslog_explorer.index import Indexed
from glasslog_explorer.site import state_site
from glasslog_host.errors import OperatingError, RequestError
from glasslog_host.files import give_reason
from glasslog_node.batches import batch_of
from glasslog_node.site import Site
from glasslog_node.submit import Author
from glasslog_store.ledger import Ledger

_ANSWER = re.compile(rb"^([0-9]+) ([0-9a-f]{64})\n", re.MULTILINE)  # Python may warn of something before


@dataclass(frozen=True, slots=True)
class Pace:
    """Seconds between two looks at the log, between two statements, and until the next try after a fault."""

    look: float = 3.0
    state: float = 60.0
    retry: float = 60.0


class IndexKeeper:
    """Follows the published log. ``author`` is a validator's; without one nothing is stated."""

    def __init__(self, log: Ledger, data: Path, site: Site, author: Author | None, pace: Pace | None = None) -> None:
        self._log = log
        self._command = [sys.executable, "-P", "-m", "glasslog_node.indexer", str(data), str(site.folder)]
        self._site = site
        self._author = author
        self._pace = pace or Pace()
        self._stated: bytes = b""
        self._silent_until = -math.inf

    async def run(self) -> None:
        """Keep the index until cancelled. Whatever goes wrong with it is told, and the node goes on."""
        while self._log.published_size < SMALL:  # noqa: ASYNC110 - a look now and then costs the commit path nothing
            await trio.sleep(self._pace.look)
        while True:
            try:
                reason = await self._follow()
            except OSError as error:
                reason = give_reason(error)
            except OperatingError as error:
                reason = f"{error.code} {error.fact}"
            structlog.get_logger("node").error("the explorer's search index waits", reason=reason)
            await trio.sleep(self._pace.retry)

    async def _follow(self) -> str:
        """Have the index made whenever the log has grown; return the last words of the process that did it."""
        pipe = subprocess.PIPE  # and a group of its own: Ctrl-C is for the node, which ends this
        process = await trio.lowlevel.open_process(
            self._command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, process_group=0
        )
        assert process.stdio is not None, "both are pipes"
        try:
            size, indexed = 0, Indexed(0, b"")
            while True:
                if size != self._log.published_size:
                    size = self._log.published_size
                    said = await _ask(process.stdio)
                    if (answer := _ANSWER.search(said)) is None:
                        lines = said.decode("utf-8", "replace").splitlines()
                        return lines[-1][:300] if lines else f"its process ended with status {await process.wait()}"
                    indexed = Indexed(int(answer[1]), bytes.fromhex(answer[2].decode()))
                await self._state(indexed)
                await trio.sleep(self._pace.look)
        finally:
            process.kill()  # it may be at any moment: the index stays whole
            with trio.CancelScope(shield=True):
                await process.stdio.aclose()
                await process.wait()

    async def _state(self, indexed: Indexed) -> None:
        """Say once what the index and the page are: all validators' statements together fill no further range."""
        if self._author is None or trio.current_time() < self._silent_until:
            return
        statement = encode_statement(state_site(indexed, self._site.front().page))
        if statement == self._stated:
            return
        log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
        key = f"search-index-{sha256(statement).hexdigest()[:32]}"  # the same after a restart
        try:
            receipt = await self._author.submit(batch_of([statement], as_is=True), key=key)
        except RequestError as error:
            log.warning("the explorer's search index is not stated yet", reason=str(error))
        else:
            self._stated = statement
            if receipt.repeated:
                return
            log.info("this validator states the explorer's search index", size=indexed.size, submission=key)
        self._silent_until = trio.current_time() + self._pace.state


async def _ask(stream: trio.abc.Stream) -> bytes:
    """Ask for the index, and return the answer; or all that is said until the process ends."""
    said = b""
    with suppress(trio.BrokenResourceError):  # it has ended, and may have said why
        await stream.send_all(b"\n")
    while not _ANSWER.search(said) and (part := await stream.receive_some()):
        said += part
    return said
