"""Serve and update the explorer's page and search index, and attest them (specs/protocol/mirror.md, P14, P15, P16).

A child process builds the index. It takes no network input, because a validator signs its result.
"""

from __future__ import annotations

import math
import re
import subprocess
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache, partial
from hashlib import sha256
from pathlib import Path

import structlog
import trio
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import Genesis
from glasslog.reconfiguration.epoch_history import EpochMembership
from glasslog.search_index.attested_index_lists import HEAD_PATH, TailRoot
from glasslog.search_index.shards import SMALL, Range
from glasslog_explorer.page import read_copies
from glasslog_host.errors import OperatingError, RequestError
from glasslog_host.files.checked_folder import CheckedFolder
from glasslog_host.files.file_io import cannot_read, describe_os_error
from glasslog_host.files.page_settings import COPIES_MAX, Copy, normalize_address
from glasslog_node.api.public_routes import CHANGING, IMMUTABLE, OCTETS, compress, file_response, prefers_gzip
from glasslog_node.config import NodeConfig
from glasslog_node.repair.file_checks import run_check
from glasslog_node.store_io import read_without_blocking
from glasslog_node.submission.request_body_parser import batch_of
from glasslog_node.submission.service import Author
from glasslog_store.bundle_files import locate_name_lists
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.leaf_replacement import list_unerased
from glasslog_store.site.mirror_site_builder import PAGE, POLICY, SiteFiles, attest_site, choose_epoch, make_site_files
from glasslog_store.site.search_index import IndexState, classify_index_path
from glasslog_store.verified_reader import VerifiedLedger

# The indexer's reply. Python warnings may precede it.
_ANSWER = re.compile(rb"^([0-9]+) ([0-9a-f]{64})(?: ([0-9]+) ([0-9a-f]{64}))?\n", re.MULTILINE)
_RANGE_POLL_SECONDS = 0.25  # only while the log grows
_DAMAGE_CODES = ("STORE-03", "STORE-17", "ARCHIVE-02", "ARCHIVE-03")
_HTML = "text/html; charset=utf-8"
# Forbid framing, which a page cannot do itself, so that no other site can present it in a false context.
_PAGE_HEADERS = {
    **CHANGING,
    "content-security-policy": "frame-ancestors 'none'",
    "x-frame-options": "DENY",
    "vary": "accept-encoding",
}


class Site:
    """The explorer's page and trust policy for the published log, and the ``folder`` of its search index."""

    def __init__(self, log: VerifiedLedger, genesis: Genesis, copies: tuple[Copy, ...], folder: Path) -> None:
        self.folder = folder
        self._copies = copies
        self._log = log
        self._genesis = genesis
        # Requests are unauthenticated, so cache the result per checkpoint and the page per epoch.
        self._front_at = lru_cache(1)(self._find_front)
        self._front_of = lru_cache(1)(partial(make_site_files, genesis, copies=copies))

    def list_addresses(self) -> list[str]:
        """Return the addresses of the other copies of the log."""
        return [copy.address for copy in self._copies]

    def front(self) -> SiteFiles:
        """Return the explorer's page and the trust policy."""
        published = self._log.published()
        return self._front_at(0, b"") if published is None else self._front_at(published.size, published.note)

    def read(self, path: str) -> bytes | None:
        """Return a file of the search index, or None if it does not exist.

        Raises:
            OperatingError: FILE-01 or MIRROR-06, it cannot be read; DISK-04, it is damaged.
        """
        if list_unerased(self._log, self.list_withheld(path)):  # the node has yet to write it again (WH9)
            return None
        try:
            data = (self.folder / path).read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise cannot_read(self.folder / path, error) from error
        if CheckedFolder(self.folder).is_damaged(path, data):
            raise self._log.damage.add_derived(self.folder / path)
        return data

    def list_withheld(self, path: str) -> list[int]:
        """Return the withheld entries whose words a file of the search index had. Only name lists have any."""
        if "/names-" not in path:
            return []
        return [index for index in self._log.orders.read() if path in locate_name_lists(index // TILE_WIDTH)]

    def _find_front(self, size: int, note: bytes) -> SiteFiles:
        epoch_history = tuple([EpochMembership(epoch.members, epoch.size) for epoch in self._log.epochs()])
        return self._front_of(choose_epoch(self._genesis, epoch_history, size, note))


def open_site(config: NodeConfig, log: VerifiedLedger, genesis: Genesis) -> Site:
    """Return a node's explorer site. An unreadable list of copies is only logged, so the node still starts."""
    copies: tuple[Copy, ...] = ()
    try:
        copies = () if config.explorer.copies is None else read_copies(Path(config.explorer.copies))
    except OperatingError as error:
        fields = {"code": error.code, "fact": error.fact, "next": error.next_step}
        structlog.get_logger("node").error("the explorer's list of copies is unreadable", **fields)
    return Site(log, genesis, copies, config.site)


async def check_site_files(config: NodeConfig) -> None:
    """Compare a node's search index with its log, in a child process. Raises as ``run_check``."""
    if await trio.Path(config.site / HEAD_PATH).exists():  # otherwise the indexer has not finished its first update
        await run_check("glasslog_node.operations.explorer_index_check", config.data)


def count_copies(path: Path) -> int:
    """Return how many copies of the log a file lists. Raises as ``read_copies`` if the file is invalid."""
    return len(read_copies(path))


def format_copies(addresses: Mapping[str, str]) -> bytes:
    """Return the file that lists these members' public addresses as copies of the log."""
    lines = ["# Copies of the log that the explorer's page compares: NAME ADDRESS. Keep it the same at all members."]
    listed = set[str]()
    for name, public in sorted(addresses.items()):
        try:
            address = normalize_address(public)
        except ValueError as error:
            lines.append(f"# The address of {name} {error}.")
            continue
        if address not in listed and len(listed) < COPIES_MAX:
            listed.add(address)
            lines.append(f"{name} {address}")
    return "".join(f"{line}\n" for line in lines).encode()


@dataclass(frozen=True, slots=True)
class IndexIntervals:
    """Seconds between polls of the log (``look``), between index attestations (``state``), and before a retry."""

    look: float = 3.0
    state: float = 60.0
    retry: float = 60.0


class ExplorerIndexUpdater:
    """The task that keeps the search index current. With a validator's ``author`` it also attests the index."""

    def __init__(
        self, log: Ledger, data: Path, site: Site, author: Author | None, pace: IndexIntervals | None = None
    ) -> None:
        self._log = log
        self._command = [
            sys.executable,
            "-P",
            "-X",
            "lazy_imports=all",  # it reads the store, and needs few of the modules that the store's writer imports
            "-m",
            "glasslog_node.operations.explorer_indexer",
            str(data),
            str(site.folder),
        ]
        self._site = site
        self._author = author
        self._pace = pace or IndexIntervals()
        self._attested: bytes = b""
        self._silent_until = -math.inf
        self.report_damage: Callable[[], None] = lambda: None  # of the log, which the indexer has met

    async def run(self) -> None:
        """Update the index until cancelled. Errors are logged and retried, and never stop the node."""
        while self._log.published_size < SMALL:  # noqa: ASYNC110 - polling costs the commit path nothing
            await trio.sleep(self._pace.look)
        while True:
            try:
                reason = await self._follow()
            except OSError as error:
                reason = describe_os_error(error)
            except OperatingError as error:
                reason = f"{error.code} {error.fact}"
            structlog.get_logger("node").error("the explorer's search index is paused", reason=reason)
            if reason.startswith(_DAMAGE_CODES):
                self.report_damage()
            await trio.sleep(self._pace.retry)

    async def _follow(self) -> str:
        """Run the indexer process and update the index as the log grows; return its last output when it exits."""
        pipe = subprocess.PIPE  # a separate process group keeps Ctrl-C for the node, which stops the child
        process = await trio.lowlevel.open_process(
            self._command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, process_group=0
        )
        assert process.stdio is not None, "both are pipes"
        try:
            size, has_tail, indexed = 0, False, IndexState(0, b"")
            while True:
                next_look = trio.current_time() + self._pace.look  # an indexer that is behind does not pause
                # A tail range is built only to be attested, because under load it is outdated within a second.
                may_attest = self._author is not None and trio.current_time() >= self._silent_until
                has_grown = size != self._log.published_size
                if has_grown or (may_attest and not has_tail):
                    size, has_tail = self._log.published_size, may_attest
                    output = await _request_update(process.stdio, with_tail=may_attest)
                    if (answer := _ANSWER.search(output)) is None:
                        lines = output.decode("utf-8", "replace").splitlines()
                        return lines[-1][:300] if lines else f"the indexer exited with status {await process.wait()}"
                    indexed = _read_answer(answer)
                if may_attest:
                    await self._attest(indexed)
                if has_grown:
                    with trio.move_on_at(next_look):
                        await self._wait_for_range(size)
                else:
                    await trio.sleep_until(next_look)
        finally:
            process.kill()  # safe at any moment: the index stays consistent
            with trio.CancelScope(shield=True):
                await process.stdio.aclose()
                await process.wait()

    async def _wait_for_range(self, size: int) -> None:
        """Wait until the log completes the small range after ``size``, so that no work piles up under load."""
        while self._log.published_size // SMALL == size // SMALL:  # noqa: ASYNC110 - costs the commit path nothing
            await trio.sleep(_RANGE_POLL_SECONDS)

    async def _attest(self, indexed: IndexState) -> None:
        """Attest the search index and explorer page, once per version.

        The attestations of all validators together add fewer leaves than an entry bundle has, so an idle log stops
        growing.
        """
        assert self._author is not None, "only a validator attests"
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


def _read_answer(answer: re.Match[bytes]) -> IndexState:
    size, tail = int(answer[1]), None
    if answer[3] is not None:
        tail = TailRoot(Range(size, int(answer[3]) - size), bytes.fromhex(answer[4].decode()))
    return IndexState(size, bytes.fromhex(answer[2].decode()), tail=tail)


async def _request_update(stream: trio.abc.Stream, *, with_tail: bool) -> bytes:
    """Request an index update; return the output up to the reply, or up to the process's exit."""
    output = b""
    with suppress(trio.BrokenResourceError):  # the process has exited; read why below
        await stream.send_all(b"tail\n" if with_tail else b"\n")
    while not _ANSWER.search(output) and (part := await stream.receive_some()):
        output += part
    return output


def site_routes(site: Site) -> list[Route]:
    """Return the routes of the explorer's page, trust policy and search index (specs/protocol/mirror.md, P14)."""
    compressed = lru_cache(1)(compress)

    async def page(request: Request) -> Response:
        data = site.front().page
        if prefers_gzip(request.headers.get("accept-encoding", "")):
            return file_response(request, compressed(data), {**_PAGE_HEADERS, "content-encoding": "gzip"}, _HTML)
        return file_response(request, data, _PAGE_HEADERS, _HTML)

    async def policy(request: Request) -> Response:
        return file_response(request, site.front().policy, CHANGING, "text/plain; charset=utf-8")

    async def index(request: Request) -> Response:
        path = f"index/{request.path_params['path']}"
        kind = classify_index_path(path)
        if kind is None:
            data = None
        elif site.list_withheld(path):  # this reads those entries, which may be archived
            data = await read_without_blocking(partial(site.read, path), is_archived=True)
        else:
            data = site.read(path)
        if data is None:
            fact = "the search index here has no such file"
            raise RequestError(
                "HTTP-10", fact, "read /index/head; if it is missing, read the entries directly", status=404
            )
        return file_response(request, data, IMMUTABLE if kind == "immutable" else CHANGING, OCTETS)

    return [Route("/", page), Route(f"/{PAGE}", page), Route(f"/{POLICY}", policy), Route("/index/{path:path}", index)]
