"""A log over HTTP: a node's public interface, or any static mirror."""

from __future__ import annotations

from functools import partial
from time import monotonic

from glasslog.light.epochs import HANDOVER_BYTES_MAX
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog_host.errors import OperatingError
from glasslog_host.web import Answer, KeptConnections, UnansweredError, ask
from glasslog_reader.sources.tlog import TlogSource, find_compression

_NEXT = "check the address and repeat this, or audit a copy of the replica"
_MISSING = (403, 404, 410)  # 403: what buckets answer where a file is not there and may not be listed
_CHECKPOINT = "checkpoint"
_EXPLORER = "index.html"  # the one file of a copy that is a web page


def base_address(url: str) -> str:
    """Return the address below which a log's files are served, given that address or its checkpoint's."""
    return url.rstrip("/").removesuffix(f"/{_CHECKPOINT}")


class LogAddress(TlogSource):
    """Reads the paths below an ``http`` or ``https`` address.

    ``patience`` is how many seconds all reads together may take. Without it only silence ends one: an audit of a large
    log takes as long as it takes. With ``connections`` to the same address, that may also be ``unix:PATH``.
    """

    def __init__(self, url: str, patience: float | None = None, connections: KeptConnections | None = None) -> None:
        self.label = base_address(url)
        self._connections = connections
        self._patience = patience
        self._ends = None if patience is None else monotonic() + patience
        if self.checkpoint() is None:
            raise OperatingError("SOURCE-03", f"{self.label} has no published checkpoint", _NEXT)

    def approved(self, epoch: int) -> bytes | None:
        """Return a change with its approvals: a mirror's file, or what a node answers."""
        return super().approved(epoch) or self.read(f"v1/changes/{epoch}", size_max=MESSAGE_BYTES_MAX)

    def hand_over(self, epoch: int) -> bytes | None:
        """Return a hand-over: a mirror's file, or what a node answers."""
        return super().hand_over(epoch) or self.read(f"v1/handovers/{epoch}", size_max=HANDOVER_BYTES_MAX)

    def read(self, path: str, *, size_max: int) -> bytes | None:
        """Return what is served at a path; None where nothing is.

        Raises:
            OperatingError: SOURCE-02, it cannot be had; SOURCE-05, not in time; SOURCE-06, it is compressed.
        """
        url = f"{self.label}/{path}"
        request = partial(ask, url) if self._connections is None else partial(self._connections.ask, path)
        try:
            answer = request(size_max=size_max, headers={"user-agent": "glasslog-audit"}, ends=self._ends)
        except UnansweredError as error:
            if self._ends is not None and monotonic() >= self._ends:
                fact = f"{self.label} took more than {self._patience:g} seconds to answer"
                raise OperatingError("SOURCE-05", fact) from error
            raise _refuse(f"{url} cannot be read: {error}", error.proxy, _NEXT) from error
        if answer.status in _MISSING and (path != _CHECKPOINT or answer.status != 403):
            return None
        if answer.status != 200:
            raise _refuse(f"{url} answered {answer.status}{_say_when(answer)}", answer.proxy, _NEXT)
        if compression := find_compression(path, answer.body):
            fact = f"{url} is compressed with {compression}, and its Content-Encoding header does not say so"
            raise OperatingError("SOURCE-06", fact)
        if answer.page is None or path == _EXPLORER:
            return answer.body
        if _may_miss(path):
            return None  # some servers have a page, and status 200, for what is not there
        led = "" if answer.url == url else f" from {answer.url}"
        fact = f"{url} answered with a web page{led} ({answer.page}), not with a file of a log"
        raise _refuse(fact, answer.proxy, "open the address in a browser, and see what stands there")


def _may_miss(path: str) -> bool:
    """Say whether a log is read without this file: a partial tile is part of the full one, and the rest is extra."""
    return path != _CHECKPOINT and (".p/" in path or not path.startswith("tile/"))


def _say_when(answer: Answer) -> str:
    return "" if answer.retry_after is None else f" and wants to be asked again in {answer.retry_after:.0f} seconds"


def _refuse(fact: str, proxy: str | None, step: str) -> OperatingError:
    if proxy is None:
        return OperatingError("SOURCE-02", fact, step)
    step = "ask whoever runs the proxy, or name the host in no_proxy to go past it"
    return OperatingError("SOURCE-02", f"{fact}. Between them stands the proxy {proxy}", step)
