"""Read a log over HTTP from a node's public interface or a static mirror."""

from __future__ import annotations

from functools import partial
from time import monotonic

from glasslog.light.epoch_transitions import HANDOVER_BYTES_MAX
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog_host.errors import OperatingError
from glasslog_host.http_client import ConnectionPool, ask
from glasslog_host.http_connection import HttpResponse, NoResponseError
from glasslog_reader._sources.static_tiles import TlogSource, find_compression

_NEXT = "check the address and try again, or use a local copy of the log"
_MISSING = (403, 404, 410)  # buckets that forbid listing answer 403 for a missing file
_CHECKPOINT = "checkpoint"
_EXPLORER = "index.html"  # the only file of a log that is a web page


def base_address(url: str) -> str:
    """Return the base URL of a log's files, given that URL or its checkpoint's."""
    return url.rstrip("/").removesuffix(f"/{_CHECKPOINT}")


class LogAddress(TlogSource):
    """A log source that reads files below an HTTP(S) URL; with ``connections``, also below ``unix:PATH``.

    ``patience`` limits the total time of all reads, in seconds. Without it only an idle connection times out, because
    an audit of a large log may take any length of time.
    """

    def __init__(self, url: str, patience: float | None = None, connections: ConnectionPool | None = None) -> None:
        self.label = base_address(url)
        self._connections = connections
        self._patience = patience
        self._ends = None if patience is None else monotonic() + patience
        if self.checkpoint() is None:
            raise OperatingError("SOURCE-03", f"{self.label} has no published checkpoint", _NEXT)

    def approved(self, epoch: int) -> bytes | None:
        """Return an approved reconfiguration, from a mirror's file or a node's API."""
        return super().approved(epoch) or self.read(f"v1/changes/{epoch}", size_max=MESSAGE_BYTES_MAX)

    def hand_over(self, epoch: int) -> bytes | None:
        """Return an epoch transition proof, from a mirror's file or a node's API."""
        return super().hand_over(epoch) or self.read(f"v1/handovers/{epoch}", size_max=HANDOVER_BYTES_MAX)

    def read(self, path: str, *, size_max: int) -> bytes | None:
        """Fetch a file; None if the server does not have it.

        Raises:
            OperatingError: SOURCE-02, the request failed; SOURCE-05, it timed out; SOURCE-06, the file is compressed.
        """
        url = f"{self.label}/{path}"
        request = partial(ask, url) if self._connections is None else partial(self._connections.ask, path)
        try:
            answer = request(size_max=size_max, headers={"user-agent": "glasslog-audit"}, ends=self._ends)
        except NoResponseError as error:
            if self._ends is not None and monotonic() >= self._ends:
                fact = f"{self.label} took more than {self._patience:g} seconds to answer"
                raise OperatingError("SOURCE-05", fact) from error
            raise _refuse(f"{url} cannot be read: {error}", error.proxy, _NEXT) from error
        if answer.status in _MISSING and (path != _CHECKPOINT or answer.status != 403):
            return None
        if answer.status != 200:
            raise _refuse(f"{url} answered {answer.status}{_describe_retry(answer)}", answer.proxy, _NEXT)
        if compression := find_compression(path, answer.body):
            fact = f"{url} is compressed with {compression}, and its Content-Encoding header does not say so"
            raise OperatingError("SOURCE-06", fact)
        if answer.page is None or path == _EXPLORER:
            return answer.body
        if _may_miss(path):
            return None  # some servers answer a missing file with a web page and status 200
        led = "" if answer.url == url else f" from {answer.url}"
        fact = f"{url} answered with a web page{led} ({answer.page}), not with a file of a log"
        raise _refuse(fact, answer.proxy, "open the address in a browser to see the page")


def _may_miss(path: str) -> bool:
    """Return whether a file is optional: a partial tile, which the full tile replaces, or a side file."""
    return path != _CHECKPOINT and (".p/" in path or not path.startswith("tile/"))


def _describe_retry(answer: HttpResponse) -> str:
    return "" if answer.retry_after is None else f" and asks to retry in {answer.retry_after:.0f} seconds"


def _refuse(fact: str, proxy: str | None, step: str) -> OperatingError:
    if proxy is None:
        return OperatingError("SOURCE-02", fact, step)
    step = "ask the proxy's administrator, or add the host to no_proxy to bypass it"
    return OperatingError("SOURCE-02", f"{fact}. The request went through the proxy {proxy}", step)
