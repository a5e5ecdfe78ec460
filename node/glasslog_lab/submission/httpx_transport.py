"""Send a client's requests through the httpx transport that a program passed as ``Client(transport=…)``."""

from __future__ import annotations

from collections.abc import Mapping

import httpx

from glasslog_host.http.http_client import SILENCE_SECONDS
from glasslog_host.http.http_connection import read_retry_after
from glasslog_host.http.http_messages import HttpResponse, NoResponseError
from glasslog_host.node_address import UNIX_PREFIX


class TransportSender:
    """A replacement for ``ConnectionPool``. The transport alone decides about proxies and certificates."""

    def __init__(self, url: str, transport: httpx.BaseTransport) -> None:
        base = "http://node" if url.startswith(UNIX_PREFIX) else url
        self._client = httpx.Client(base_url=base, transport=transport, trust_env=False)

    def send(
        self, path: str, *, size_max: int, headers: Mapping[str, str], body: bytes | None, silence: float | None
    ) -> HttpResponse:
        """Send one request, as ``ConnectionPool.send`` does, without following redirects."""
        method, timeout = "GET" if body is None else "POST", silence or SILENCE_SECONDS
        try:
            response = self._client.request(method, path, content=body, headers=headers, timeout=timeout)
        except (httpx.HTTPError, httpx.InvalidURL, ValueError) as error:
            raise NoResponseError(str(error) or type(error).__name__) from error
        received, fields = response.content[: size_max + 1], dict(response.headers)
        return HttpResponse(str(response.url), response.status_code, received, read_retry_after(fields), headers=fields)

    def close(self) -> None:
        """Close the transport."""
        self._client.close()
