"""Explain why a request to the Hugging Face Hub failed. No message quotes the client's text, which may have a URL."""

from __future__ import annotations

import os
import re
import ssl
from enum import Enum, auto
from http import HTTPStatus
from importlib import import_module
from typing import Any

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import describe_os_error
lazy from glasslog_host.http.http_messages import TEMPORARY, blame_proxy, read_retry_after
lazy from glasslog_host.http.http_routes import (
    AUTHORITY_VARIABLES,
    find_proxy,
    find_unusable_authorities,
    find_unusable_proxy,
)

type Foreign = Any
"""The lazily imported module ``huggingface_hub``, or one of its objects."""

LOG_IN = "run `hf auth login` or set HF_TOKEN"
_AUTHORITIES = "SSL_CERT_FILE"  # the client ignores the other variables that name a file of authorities
_ABOUT_TOKEN = re.compile("token|credential", re.IGNORECASE)
_NOT_ABOUT_AUTHORITY = re.compile("expired|not yet valid|mismatch")


class Failure(Enum):
    """The kinds of failure that callers treat differently."""

    NO_ANSWER = auto()  # offline mode, the network, a proxy or a certificate
    SERVER = auto()
    RATE_LIMIT = auto()
    ACCOUNT = auto()  # the token or the allowance, which say nothing about the repository
    DENIED = auto()  # gated, disabled or blocked
    MISSING = auto()  # or private
    NO_REVISION = auto()
    INVALID = auto()


GONE = frozenset({Failure.DENIED, Failure.MISSING, Failure.NO_REVISION})
"""The failures that are a lasting answer about a repository."""
_CODES = {
    Failure.INVALID: "LOCATION-01",
    Failure.MISSING: "LOCATION-02",
    Failure.NO_REVISION: "LOCATION-02",
    Failure.ACCOUNT: "LOCATION-03",
    Failure.DENIED: "LOCATION-03",
}


class HubError(OperatingError):
    """A failed request to the Hub.

    Attributes:
        failure: Its kind, which also decides the code.
        status: The HTTP status, if there was an answer.
        is_temporary: Whether the same request may soon succeed.
        retry_after: The seconds that the answer asks to wait, or 0.
    """

    def __init__(self, failure: Failure, fact: str, next_step: str | None = None, status: int | None = None) -> None:
        super().__init__(_CODES.get(failure, "LOCATION-04"), fact, next_step)
        self.failure, self.status = failure, status
        self.is_temporary = False
        self.retry_after = 0.0

    def add(self, clause: str) -> None:
        """Append a clause to the description."""
        self.reword(lambda fact: f"{fact}; {clause}", str)


def import_hub(url: str) -> Foreign:
    """Return the module ``huggingface_hub``, which ``url`` needs. Raises OperatingError EXTRA-01 without it."""
    try:
        hub = import_module("huggingface_hub")
        for part in ("constants", "errors", "utils"):
            import_module(f"huggingface_hub.{part}")
    except ImportError as error:
        from glasslog_host.install_hints import advise_extra

        raise OperatingError("EXTRA-01", f"{url} needs the package huggingface_hub", advise_extra("lab")) from error
    return hub


def is_gone(error: OperatingError) -> bool:
    """Return whether an error shows that the Hub does not serve a repository or a revision to this user."""
    return isinstance(error, HubError) and error.failure in GONE


def explain_offline(url: str) -> HubError:
    """Return the error for a request in offline mode."""
    names = [name for name in ("HF_HUB_OFFLINE", "TRANSFORMERS_OFFLINE") if os.environ.get(name)] or ["HF_HUB_OFFLINE"]
    fact = f"offline mode is on, so the Hub is not asked for {url}"
    return HubError(Failure.NO_ANSWER, fact, f"unset {' '.join(names)}")


def explain_settings(error: Exception, url: str) -> HubError:
    """Return the error for a client that could not be created, which reads the proxy and certificate variables."""
    if (unusable := find_unusable_proxy()) is not None:
        return HubError(Failure.NO_ANSWER, str(unusable), unusable.next_step)
    return _explain_authorities() or explain_error(error, url)


def _explain_authorities() -> HubError | None:
    fact = find_unusable_authorities([_AUTHORITIES])
    return None if fact is None else HubError(Failure.NO_ANSWER, fact, f"correct {_AUTHORITIES}, or unset it")


def explain_token(problem: str, url: str, status: int | None = None) -> HubError:
    """Return the error for a token that cannot be used. ``problem`` is a predicate such as "has expired"."""
    if names := [name for name in ("HF_TOKEN", "HUGGING_FACE_HUB_TOKEN") if os.environ.get(name)]:
        # These variables take precedence over a login.
        where, step = names[0], f"set {names[0]} to a valid token, or for a public repository, unset {' '.join(names)}"
    else:
        where = import_hub(url).constants.HF_TOKEN_PATH
        step = "run `hf auth login --force`, or for a public repository, set HF_HUB_DISABLE_IMPLICIT_TOKEN=1"
    return HubError(Failure.ACCOUNT, f"cannot request {url}: the token in {where} {problem}", step, status)


def explain_obstacle(response: Foreign, url: str) -> HubError | None:
    """Return the error for a response that is about the way to the Hub, its state, or the token; None for any other."""
    status, headers = int(response.status_code), response.headers
    code, message = headers.get("X-Error-Code"), headers.get("X-Error-Message", "")
    # Without a token, 401 means that a repository is missing, private or gated. With a valid one, that is 404 or 403.
    is_token_sent = "authorization" in response.request.headers
    if status == HTTPStatus.UNAUTHORIZED and is_token_sent and (code is None or _ABOUT_TOKEN.search(message)):
        return explain_token("has expired" if "expired" in message.lower() else "was rejected by the Hub", url, status)
    if code == "EgressLimitReached":
        fact = f"your account has used up its allowance of downloads, and the Hub refused {url}"
        return HubError(Failure.ACCOUNT, fact, "see the account's billing settings on the Hub", status)
    # A proxy answers an https:// request only while it opens the tunnel, which is a transport error.
    proxy = find_proxy(response.url) if response.url.scheme == "http" and not (code or message) else None
    if status == HTTPStatus.TOO_MANY_REQUESTS:
        error = _explain_rate_limit(response, url)
    elif proxy is not None and status in (403, 407, 502, 503, 504):
        blamed = blame_proxy(f"cannot request {url}: HTTP {status}", proxy, wants_login=status == 407)
        error = HubError(Failure.NO_ANSWER, *blamed, status)
    elif status in TEMPORARY:
        error = _explain_server(url, status)
        error.retry_after = read_retry_after(headers) or 0.0
    else:
        return None
    error.is_temporary = status not in (403, 407)
    return error


def _explain_server(url: str, status: int) -> HubError:
    return HubError(Failure.SERVER, f"the Hub failed to serve {url} (HTTP {status})", "try again later", status)


def _explain_rate_limit(response: Foreign, url: str) -> HubError:
    limit = import_hub(url).utils.parse_ratelimit_headers(response.headers)
    wait = limit.reset_in_seconds if limit is not None and limit.remaining == 0 else read_retry_after(response.headers)
    step = "try again in five minutes" if wait is None else f"try again in {wait + 1:.0f} seconds"
    if "authorization" not in response.request.headers:
        step += f"; for a higher limit, {LOG_IN}"
    fact = f"the Hub limits the rate of requests, and refused {url} (HTTP 429)"
    error = HubError(Failure.RATE_LIMIT, fact, step, HTTPStatus.TOO_MANY_REQUESTS)
    if wait is not None:
        error.retry_after = wait + 1  # the Hub rounds down
    return error


def explain_transport(error: Foreign, url: str) -> HubError:
    """Return the error for a request that got no complete response."""
    httpx, address = import_hub(url).utils.httpx, error.request.url
    if (rejected := _find_certificate_error(error)) is not None:
        return _explain_authorities() or _explain_certificate(rejected, url, address.host)
    step = "check the network and HF_ENDPOINT"
    if isinstance(error, httpx.TimeoutException):
        problem = f"{address.host} did not answer in time"
        step += "; if it is only slow, raise HF_HUB_ETAG_TIMEOUT and HF_HUB_DOWNLOAD_TIMEOUT"
    elif isinstance(error, httpx.ConnectError | httpx.ProxyError):
        if address.scheme == "https" and (unusable := _explain_authorities()) is not None:
            return unusable
        problem = f"no connection to {address.host} ({str(error)[:100]})"
    else:
        problem = f"the connection to {address.host or 'HF_ENDPOINT'} failed ({type(error).__name__})"
    fact = f"cannot request {url}: {problem}"
    if (proxy := find_proxy(address)) is None:
        explained = HubError(Failure.NO_ANSWER, fact, step)
    else:
        explained = HubError(Failure.NO_ANSWER, *blame_proxy(fact, proxy, wants_login=str(error).startswith("407")))
    explained.is_temporary = isinstance(error, httpx.TimeoutException | httpx.NetworkError | httpx.RemoteProtocolError)
    return explained


def _find_certificate_error(error: BaseException | None) -> ssl.SSLCertVerificationError | None:
    while error is not None and not isinstance(error, ssl.SSLCertVerificationError):
        error = error.__cause__ or error.__context__
    return error


def _explain_certificate(error: ssl.SSLCertVerificationError, url: str, host: str) -> HubError:
    problem = error.verify_message.rstrip(".").lower()
    if _NOT_ABOUT_AUTHORITY.search(problem):
        step = "check HF_ENDPOINT and this machine's clock, or tell the administrator of the server or the proxy"
    else:
        step = f"if a private authority issued it, set {_AUTHORITIES} to a file that includes that authority"
        if ignored := [name for name in AUTHORITY_VARIABLES if name != _AUTHORITIES and os.environ.get(name)]:
            step += f"; the Hub's client does not read {ignored[0]}"
    return HubError(
        Failure.NO_ANSWER, f"cannot request {url}: the certificate of {host} was rejected ({problem})", step
    )


def explain_error(error: Foreign, url: str) -> HubError:
    """Convert any exception of the client into an error that names the cause."""
    hub = import_hub(url)
    # The client wraps the failure of a download's first request, and that of an upload.
    while isinstance(error, hub.errors.LocalEntryNotFoundError | RuntimeError) and error.__cause__ is not None:
        error = error.__cause__
    if isinstance(error, HubError):
        return error
    if isinstance(error, hub.errors.HFValidationError):
        return HubError(Failure.INVALID, f"{url} is not a valid repository name: {error}")
    if isinstance(error, hub.errors.HfHubHTTPError):
        return explain_obstacle(error.response, url) or _explain_answer(error, url)
    if isinstance(error, hub.utils.httpx.TransportError):
        return explain_transport(error, url)
    if isinstance(error, OSError) and error.strerror:
        return HubError(Failure.NO_ANSWER, f"cannot request {url}: {describe_os_error(error)}")
    fact = f"cannot request {url}: the Hub's client failed with {type(error).__name__}"
    return HubError(Failure.NO_ANSWER, fact, "check HF_ENDPOINT, the network and any proxy")


def _explain_answer(error: Foreign, url: str) -> HubError:
    errors, status = import_hub(url).errors, int(error.response.status_code)
    has_token = "authorization" in error.response.request.headers
    allow = "check that your token may read it" if has_token else LOG_IN
    if isinstance(error, errors.GatedRepoError):
        return HubError(Failure.DENIED, f"{url} is gated", f"request access on its Hub page, then {allow}", status)
    if isinstance(error, errors.DisabledRepoError) or status == HTTPStatus.UNAVAILABLE_FOR_LEGAL_REASONS:
        return HubError(Failure.DENIED, f"the Hub has disabled {url}", "see its Hub page for the reason", status)
    if isinstance(error, errors.RevisionNotFoundError):
        fact = f"{url}: the repository has no such revision"
        return HubError(Failure.NO_REVISION, fact, "check the branch, tag or commit", status)
    if isinstance(error, errors.RepositoryNotFoundError) or status in (404, 410):
        step = f"check the spelling; for a private repository, {allow}"
        return HubError(Failure.MISSING, f"{url} does not exist on the Hub, or is private", step, status)
    if status in (401, 403):
        return HubError(Failure.DENIED, f"the Hub denied access to {url} (HTTP {status})", allow, status)
    if status == HTTPStatus.BAD_REQUEST:
        fact = f"the Hub rejected the request for {url} as invalid (HTTP {status})"
        return HubError(Failure.INVALID, fact, "check the address and HF_ENDPOINT", status)
    return _explain_server(url, status)
