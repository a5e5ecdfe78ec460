"""Maintain the explorer's page and search index, and attest them in the log (specs/mirror.md, P14, P15, P16).

A child process builds the index. It takes no network input, because a validator signs its result.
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
from glasslog_explorer.search_index import IndexState
from glasslog_explorer.site import attest_site
from glasslog_host.errors import OperatingError, RequestError
from glasslog_host.files import give_reason
from glasslog_node.batches import batch_of
from glasslog_node.site import Site
from glasslog_node.submit import Author
from glasslog_store.ledger import Ledger

_ANSWER = re.compile(rb"^([0-9]+) ([0-9a-f]{64})\n", re.MULTILINE)  # Python warnings may precede the line


@dataclass(frozen=True, slots=True)
class Pace:
    """Seconds between polls of the log (``look``), between attestations (``state``), and before a retry."""

    look: float = 3.0
    state: float = 60.0
    retry: float = 60.0


class IndexKeeper:
    """The task that keeps the search index current. With a validator's ``author`` it also attests the index."""

    def __init__(self, log: Ledger, data: Path, site: Site, author: Author | None, pace: Pace | None = None) -> None:
        self._log = log
        self._command = [sys.executable, "-P", "-m", "glasslog_node.indexer", str(data), str(site.folder)]
        self._site = site
        self._author = author
        self._pace = pace or Pace()
        self._attested: bytes = b""
        self._silent_until = -math.inf

    async def run(self) -> None:
        """Update the index until cancelled. Errors are logged and retried, and never stop the node."""
        while self._log.published_size < SMALL:  # noqa: ASYNC110 - polling costs the commit path nothing
            await trio.sleep(self._pace.look)
        while True:
            try:
                reason = await self._follow()
            except OSError as error:
                reason = give_reason(error)
            except OperatingError as error:
                reason = f"{error.code} {error.fact}"
            structlog.get_logger("node").error("the explorer's search index is paused", reason=reason)
            await trio.sleep(self._pace.retry)

    async def _follow(self) -> str:
        """Run the indexer process and update the index as the log grows; return its last output when it exits."""
        pipe = subprocess.PIPE  # a separate process group keeps Ctrl-C for the node, which stops the child
        process = await trio.lowlevel.open_process(
            self._command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, process_group=0
        )
        assert process.stdio is not None, "both are pipes"
        try:
            size, indexed = 0, IndexState(0, b"")
            while True:
                if size != self._log.published_size:
                    size = self._log.published_size
                    output = await _request_update(process.stdio)
                    if (answer := _ANSWER.search(output)) is None:
                        lines = output.decode("utf-8", "replace").splitlines()
                        return lines[-1][:300] if lines else f"the indexer exited with status {await process.wait()}"
                    indexed = IndexState(int(answer[1]), bytes.fromhex(answer[2].decode()))
                await self._attest(indexed)
                await trio.sleep(self._pace.look)
        finally:
            process.kill()  # safe at any moment: the index stays consistent
            with trio.CancelScope(shield=True):
                await process.stdio.aclose()
                await process.wait()

    async def _attest(self, indexed: IndexState) -> None:
        """Attest a new index and page once. All validators' attestations together are too few to trigger another."""
        if self._author is None or trio.current_time() < self._silent_until:
            return
        statement = encode_statement(attest_site(indexed, self._site.front().page))
        if statement == self._attested:
            return
        log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
        key = f"search-index-{sha256(statement).hexdigest()[:32]}"  # the same after a restart
        try:
            receipt = await self._author.submit(batch_of([statement], as_is=True), key=key)
        except RequestError as error:
            log.warning("the explorer's search index is not attested yet", reason=str(error))
        else:
            self._attested = statement
            if receipt.repeated:
                return
            log.info("attested the explorer's search index", size=indexed.size, submission=key)
        self._silent_until = trio.current_time() + self._pace.state


async def _request_update(stream: trio.abc.Stream) -> bytes:
    """Request an index update; return the output up to the reply, or up to the process's exit."""
    output = b""
    with suppress(trio.BrokenResourceError):  # the process has exited; read why below
        await stream.send_all(b"\n")
    while not _ANSWER.search(output) and (part := await stream.receive_some()):
        output += part
    return output
