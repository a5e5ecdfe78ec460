"""HTTP responses and failures, and the explanations that every client gives for them."""

from __future__ import annotations

import re
import ssl
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import urljoin

import httpx2

from glasslog_host.http.http_routes import ProxySettingError, find_unusable_authorities, hide_login

type Condense = Callable[[Iterable[bytes]], bytes]
"""A function that reads a body of any length in parts, and returns what to keep. A retry calls it again."""

REDIRECTS = frozenset((301, 302, 303, 307, 308))
SERVER_ERRORS = range(500, 600)  # buckets and CDNs use many of them for a passing fault
TEMPORARY = frozenset((408, 429, *SERVER_ERRORS))  # the same request may succeed later
_GATEWAY_ERRORS = (502, 503, 504)
_UNKNOWN_AUTHORITY = (2, 18, 19, 20, 21)  # OpenSSL's codes for a chain that ends at no trusted certificate
_PAGE = re.compile(rb"(?:\xef\xbb\xbf)?\s*<(?:!doctype html|html|head|!--)\b", re.IGNORECASE)
_TITLE = re.compile(rb"<title[^>]*>([^<]{1,400})", re.IGNORECASE)
_SECONDS = re.compile(r"[0-9]{1,9}(\.[0-9]+)?")
_LOCATION_MAX = 200  # characters that are shown


class Explanation(NamedTuple):
    """Why a request failed. ``next_step`` is None if the cause is not on the way to the server."""

    fact: str
    next_step: str | None = None


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """A complete HTTP response from ``url``, after redirects. The body exceeds the size limit by at most a byte.

    ``retry_after`` is in seconds, and ``proxy`` names the proxy used, if any. Names in ``headers`` are in lower case.
    """

    url: str
    status: int
    body: bytes
    retry_after: float | None = None
    proxy: str | None = None
    headers: Mapping[str, str] = field(default_factory=dict[str, str])

    @property
    def is_success(self) -> bool:
        """Whether the status is 2xx."""
        return 200 <= self.status < 300

    @property
    def page(self) -> str | None:
        """The page title if the body is HTML rather than the expected file; otherwise None."""
        if not _PAGE.match(self.body[:1024]):
            return None
        from html import unescape

        found = _TITLE.search(self.body)
        title = "" if found is None else " ".join(unescape(found[1].decode("utf-8", "replace")).split())
        return "".join(letter for letter in title if letter.isprintable())[:60] or "without a title"

    def is_diverted(self, path: str) -> bool:
        """Return whether this is a 404 after a redirect to another path, which says nothing about ``path``."""
        is_asked = self.url.partition("?")[0].endswith(path.partition("?")[0])
        return self.status == HTTPStatus.NOT_FOUND and not is_asked

    def explain_foreign(self, address: str) -> Explanation:
        """Explain a response that is not in the format of the node at ``address``.

        It comes from a proxy, from a web server in front of the node, or from another service.
        """
        shown = hide_login(address)
        if self.status in REDIRECTS:
            return Explanation(
                f"{shown} redirects to {self._describe_location(address)} (HTTP {self.status}), "
                "and this request may not follow the redirect",
                "if that address is the same service, use it instead; if it is a sign-in page, ask its administrator",
            )
        fact = f"{shown} answered with HTTP status {self.status}"
        if self.retry_after is not None:
            fact += f" and asks to retry in {self.retry_after:.0f} seconds"
        if self.proxy is not None and self.status in (403, 407, *SERVER_ERRORS):
            return blame_proxy(fact, self.proxy, wants_login=self.status == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED)
        if self.status in _GATEWAY_ERRORS:
            return Explanation(fact, "the server behind this address is not available; try again later")
        if self.status in TEMPORARY and self.status != HTTPStatus.NOT_IMPLEMENTED:  # a web server that takes no POST
            return Explanation(fact, "try again later")
        if self.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
            return Explanation(fact, "ask the server's administrator to allow larger requests in its reverse proxy")
        if self.page is not None:
            sender = "" if self.url.startswith(address) else f" from {hide_login(self.url).partition('?')[0]}"
            fact += f" and a web page{sender} ({self.page})"
        fact += ", which is not the response of a glasslog node"
        return Explanation(fact) if self.proxy is None else blame_proxy(fact, self.proxy)

    def _describe_location(self, address: str) -> str:
        """Return the address to use in place of ``address``. A query is omitted, because it may hold a secret."""
        try:
            location = urljoin(self.url, self.headers.get("location", "")).partition("?")[0]
        except ValueError:
            return "an invalid address"
        below = hide_login(self.url).removeprefix(hide_login(address).rstrip("/")).partition("?")[0]
        shown = hide_login(location.removesuffix(below))[:_LOCATION_MAX]
        return "".join(letter for letter in shown if letter.isprintable())


class NoResponseError(Exception):
    """A request that got no complete response. Its ``__cause__`` is the system's error, if there was one.

    Attributes:
        proxy: The ``HOST:PORT`` of the proxy that was used, if any.
        avoided_proxy: The proxy that was not used, because it could read the request's credentials.
    """

    def __init__(self, fact: str, proxy: str | None = None) -> None:
        super().__init__(fact)
        self.proxy = proxy
        self.avoided_proxy: str | None = None

    def explain(self) -> Explanation:
        """Return the cause, with a next step if it concerns a certificate or a proxy."""
        cause = self.__cause__
        if isinstance(cause, ProxySettingError):
            return Explanation(str(cause), cause.next_step)
        if isinstance(cause, ssl.SSLCertVerificationError):
            return _explain_certificate(cause)
        if isinstance(cause, ssl.SSLError) and cause.reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
            return Explanation("the server does not answer with TLS", "check the port, and whether it needs http://")
        if self.proxy is not None:
            return blame_proxy(str(self), self.proxy, wants_login="failed: 407" in str(self))
        if self.avoided_proxy is not None:
            fact = f"{self}. The proxy {self.avoided_proxy} was not used, because it could read the credentials"
            return Explanation(fact, "if only the proxy can reach this server, use an https:// address")
        return Explanation(str(self))


class BrokenOffError(NoResponseError):
    """A connection that broke before the response was complete, or that a proxy failed to make; a retry may succeed."""


def find_os_error(error: BaseException) -> OSError | None:
    """Return the system's error behind a failed connection, which httpx2 wraps twice."""
    cause: BaseException | None = error
    if isinstance(error, httpx2.NetworkError | httpx2.TimeoutException):
        while cause is not None and not isinstance(cause, OSError):
            cause = cause.__cause__ or cause.__context__
    return cause if isinstance(cause, OSError) else None


def read_retry_after(headers: Mapping[str, str]) -> float | None:
    """Return the seconds to wait: Azure's ``retry-after-ms``, or ``Retry-After`` as a number or a date.

    A date is taken relative to the server's Date header, because the two clocks may differ.
    """
    for name, per_second in (("retry-after-ms", 1_000), ("retry-after", 1)):
        if _SECONDS.fullmatch(value := headers.get(name, "").strip()):
            return float(value) / per_second
    until = _read_date(headers.get("retry-after", ""))
    if until is None:
        return None
    return max(0.0, until - (_read_date(headers.get("date", "")) or time.time()))


def _read_date(value: str) -> float | None:
    try:
        return parsedate_to_datetime(value).timestamp() if value else None
    except ValueError, OverflowError:
        return None


def blame_proxy(fact: str, proxy: str, *, wants_login: bool = False) -> Explanation:
    """Add to a failure that its request went through a proxy, which may have caused it."""
    if wants_login:
        step = f"give the proxy's login in https_proxy and http_proxy, as in http://USER:PASSWORD@{proxy}"
        step += " (only Basic logins are supported, not NTLM or Kerberos)"
    else:
        step = "ask the proxy's administrator, or add the host to no_proxy to bypass it"
    return Explanation(f"{fact}. The request went through the proxy {proxy}", step)


def _explain_certificate(error: ssl.SSLCertVerificationError) -> Explanation:
    fact = f"its certificate was rejected: {error.verify_message.rstrip('.').lower()}"
    if error.verify_code not in _UNKNOWN_AUTHORITY:
        return Explanation(fact, "check the address and this machine's clock, or tell the server's administrator")
    if unusable := find_unusable_authorities():
        fact = f"{fact}. {unusable}"
    step = "if a private authority issued the certificate, set SSL_CERT_FILE to that authority's certificate (PEM)"
    return Explanation(fact, step)
