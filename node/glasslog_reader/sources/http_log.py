"""Read a log over HTTP from a node's public interface or a static mirror."""

from __future__ import annotations

from collections.abc import Generator, Iterable
from contextlib import contextmanager, suppress
from functools import cached_property
from time import monotonic

from glasslog.codes import find_next_step
from glasslog.crypto.tiles import TILE_WIDTH, WITHHELD_FOLDER
from glasslog.limits import LEAF_BYTES_MAX
from glasslog.trust.policy import Policy
from glasslog_host.errors import OperatingError
from glasslog_host.files.page_settings import PAGE_BYTES_MAX, find_network
from glasslog_host.http.http_client import ConnectionPool
from glasslog_host.http.http_messages import Condense, HttpResponse, NoResponseError, blame_proxy
from glasslog_host.http.http_prefetch import CONNECTIONS_MAX, File, Prefetcher
from glasslog_host.http.http_routes import hide_login
from glasslog_reader.sources.git_checkout import require_unaltered
from glasslog_reader.sources.static_tiles import (
    BlockedError,
    DamagedLogError,
    TlogSource,
    find_compression,
    name_bundle,
    name_tile,
)

_NEXT = "check the address and try again, or use a local copy of the log"
_MISSING = (403, 404, 410)  # buckets that forbid listing answer 403 for a missing file
_BLOCKED = 451  # RFC 7725
_DAMAGED = "STORE-17"  # a node names the code of its own fault in its response
_COPIES_NAMED = 8
_CHECKPOINT = "checkpoint"
_HEADERS = {"user-agent": "glasslog-audit"}
_RAMP = 8  # files requested ahead for each one that was read in sequence
_EXPLORER = "index.html"  # the only file of a log that is a web page


def base_address(url: str) -> str:
    """Return the base URL of a log's files, given that URL or its checkpoint's."""
    return url.rstrip("/").removesuffix(f"/{_CHECKPOINT}")


class LogAddress(TlogSource):
    """A log source that reads files below an HTTP(S) URL or ``unix:PATH``, and reads ahead of a sequential reader.

    ``patience`` limits the total time of all reads, in seconds. Without it only an idle connection times out, because
    an audit of a large log may take any length of time. ``readers`` processes share the allowed connections. With
    ``first``, the caller announces what it reads: these files now, and others with ``prefetch``. The caller closes
    its own ``connections``. The addresses in ``policy`` are suggested if a file is blocked.
    """

    def __init__(
        self,
        url: str,
        patience: float | None = None,
        connections: ConnectionPool | None = None,
        *,
        readers: int = 1,
        first: Iterable[File] | None = None,
        policy: Policy | None = None,
    ) -> None:
        self.label = base_address(url)
        if (shown := hide_login(self.label)) != self.label:  # reports and state files record a log's address
            raise OperatingError("SOURCE-02", f"{shown} has a login, which a log's address cannot have", _NEXT)
        self._pool, self._owns_pool = connections or ConnectionPool(self.label), connections is None
        self._patience, self._policy = patience, policy
        self._ends = None if patience is None else monotonic() + patience
        self._files = Prefetcher(self._pool, _HEADERS, self._ends, max(1, CONNECTIONS_MAX // readers))
        self._reads_ahead = first is None
        self._streaks: dict[tuple[bool, int, int], int] = {}  # by kind, direction and the last file's index
        try:
            self.prefetch(first or ())
            if self.checkpoint() is None:
                raise OperatingError("SOURCE-03", f"{self.label} has no published checkpoint", _NEXT)  # noqa: TRY301 - the handler below closes the connections
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Stop prefetching, and close the connections."""
        self._files.cancel()
        if self._owns_pool:
            self._pool.close()

    def prefetch(self, files: Iterable[File]) -> None:
        """Request files in the background."""
        self._files.prefetch(files)

    def entries(self, index: int, width: int) -> bytes | None:
        """Return an entry bundle."""
        self._read_ahead(index, is_bundle=True)
        return super().entries(index, width)

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        """Return a tile."""
        if level == 0:
            self._read_ahead(index, is_bundle=False)
        return super().tile(level, index, width)

    def _read_ahead(self, index: int, *, is_bundle: bool) -> None:
        """Prefetch the files that continue a forward or backward sequence of reads; more as the sequence grows."""
        for step in (1, -1) if self._reads_ahead else ():
            streak = self._streaks[is_bundle, step, index] = self._streaks.get((is_bundle, step, index - step), -1) + 1
            ahead = (index + step * count for count in range(1, min(_RAMP * streak, self._files.depth) + 1))
            numbers = [number for number in ahead if 0 <= number * TILE_WIDTH < self.size]
            self.prefetch(name_bundle(self.size, at) if is_bundle else name_tile(self.size, 0, at) for at in numbers)
            if len(self._streaks) > TILE_WIDTH:
                del self._streaks[next(iter(self._streaks))]

    def read(self, path: str, *, size_max: int) -> bytes | None:
        """Fetch a file; None if the server does not have it.

        Raises:
            OperatingError: SOURCE-02, the request failed; SOURCE-05, it timed out; SOURCE-06, the file is compressed.
        """
        url = f"{self.label}/{path}"
        with self._explaining_failure(url):
            answer = self._files.get((path, size_max))
        if answer.status in _MISSING and (path != _CHECKPOINT or answer.status != 403):
            return None
        if answer.status != 200:
            raise self._explain_status(url, answer)
        if compression := find_compression(path, answer.body):
            fact = f"{url} is compressed with {compression}, and its Content-Encoding header does not say so"
            raise OperatingError("SOURCE-06", fact)
        require_unaltered(url, path, answer.body)
        if answer.page is None or path == _EXPLORER:
            return answer.body
        if _may_miss(path):
            return None  # some servers answer a missing file with a web page and status 200
        led = "" if answer.url == url else f" from {answer.url}"
        fact = f"{url} answered with a web page{led} ({answer.page}), not with a file of a log"
        raise _refuse(fact, answer, "open the address in a browser to see the page")

    def expect_damage(self) -> None:
        """See ``SingleEntrySource``."""
        self._pool.is_final = _is_damage

    def read_entry(self, index: int) -> bytes | None:
        """See ``SingleEntrySource``."""
        path = f"v1/entries/{index}"
        url = f"{self.label}/{path}"
        headers = {**_HEADERS, "accept": "application/cbor"}
        with self._explaining_failure(url):
            answer = self._pool.ask(path, size_max=LEAF_BYTES_MAX, headers=headers, ends=self._ends)
        if answer.status == 200:
            return answer.body
        error = self._explain_status(url, answer)
        if isinstance(error, DamagedLogError):
            return None
        raise error

    def stream(self, path: str, condense: Condense) -> bytes:
        """Return what ``condense`` makes of a file that is too large to keep. Raises as ``read``."""
        url = f"{self.label}/{path}"
        with self._explaining_failure(url):
            answer = self._pool.ask(path, size_max=0, headers=_HEADERS, ends=self._ends, condense=condense)
        if answer.status != 200:
            raise self._explain_status(url, answer)
        return answer.body

    def _explain_status(self, url: str, answer: HttpResponse) -> OperatingError:
        if _is_damage(answer):
            fact = f"{url} answered 503, because that part of the log is damaged on the node's disk"
            return DamagedLogError("SOURCE-02", fact, find_next_step(_DAMAGED))
        if answer.status != _BLOCKED:
            return _refuse(f"{url} answered {answer.status}{_describe_retry(answer)}", answer, _NEXT)
        others = ", ".join(self._other_copies[:_COPIES_NAMED])
        step = f"read another copy of the log: {others}" if others else "ask a member for another copy of the log"
        proxied = "" if answer.proxy is None else ", from the server or your proxy"
        return BlockedError("SOURCE-02", f"{url} is unavailable for legal reasons (HTTP 451{proxied})", step)

    @cached_property
    def _other_copies(self) -> list[str]:
        """The addresses in the trust policy and in this copy's explorer. They are only named, and never contacted."""
        known = [] if self._policy is None else [url for _, url in self._policy.logs if url]
        with suppress(NoResponseError):
            page = self._pool.ask(_EXPLORER, size_max=PAGE_BYTES_MAX, headers=_HEADERS, ends=self._ends)
            if (network := find_network(page.body)) is not None:
                known += [copy.address for copy in network.copies]
        return [address for address in dict.fromkeys(map(base_address, known)) if address != self.label]

    @contextmanager
    def _explaining_failure(self, url: str) -> Generator[None]:
        try:
            yield
        except NoResponseError as error:
            if self._ends is not None and monotonic() >= self._ends:
                fact = f"{self.label} took more than {self._patience:g} seconds to answer"
                raise OperatingError("SOURCE-05", fact) from error
            cause = error.explain()
            raise OperatingError(
                "SOURCE-02", f"{url} cannot be read: {cause.fact}", cause.next_step or _NEXT
            ) from error


def _may_miss(path: str) -> bool:
    """Return whether a file is optional: a partial tile, which the full tile replaces, or a side file."""
    return path != _CHECKPOINT and (".p/" in path or path.startswith(WITHHELD_FOLDER) or not path.startswith("tile/"))


def _is_damage(answer: HttpResponse) -> bool:
    return answer.status == 503 and f"({_DAMAGED})".encode() in answer.body


def _describe_retry(answer: HttpResponse) -> str:
    return "" if answer.retry_after is None else f" and asks to retry in {answer.retry_after:.0f} seconds"


def _refuse(fact: str, answer: HttpResponse, step: str) -> OperatingError:
    if answer.proxy is None:
        return OperatingError("SOURCE-02", fact, step)
    return OperatingError("SOURCE-02", *blame_proxy(fact, answer.proxy, wants_login=answer.status == 407))
