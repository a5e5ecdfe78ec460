"""The timeouts and retries of every request to the Hugging Face Hub (specs/reference/command-line.md).

The Hub's client has both only for some of its requests, and its retries cannot be limited from outside. So while
``asking_hub`` is active, each request of the client's session passes through ``_send``, which gives all of them a
timeout and glasslog's retries. The session stays the one that the program configured, and its other users are not
affected.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Generator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from math import inf
from threading import Lock
from time import monotonic, sleep
from typing import NamedTuple, TypedDict, Unpack

from glasslog_artifacts.hub.hub_errors import (
    Failure,
    Foreign,
    HubError,
    explain_error,
    explain_obstacle,
    explain_offline,
    explain_settings,
    explain_token,
    explain_transport,
    import_hub,
)
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import describe_os_error
from glasslog_host.http.retries import keep_trying

_PATIENCE_SECONDS = 23  # that of the client's http_backoff
_WAITS_MAX = 5  # of the longest length, for one request
_SECOND_TIMEOUT_SECONDS = 60  # the client's, for a Hub that did not answer within the default timeout
_TIMEOUT_SECONDS_MAX = 86_400  # people set a huge timeout to mean none, and the client overflows above 24 days
_WAIT_SECONDS_MAX = 60
_TRANSFER_SECONDS = 300  # the window of the Hub's rate limits
_OUTAGE_SECONDS = 60
_CHANGES_THE_HUB = re.compile("/api/(?:repos/create$|.+/commit/)")


class _Policy(NamedTuple):
    url: str
    tolerated: Collection[Failure]
    wait_max: float


class _SendOptions(TypedDict, total=False):
    stream: bool
    auth: object
    follow_redirects: object


_policy = ContextVar[_Policy | None]("hub_policy", default=None)
_session_lock = Lock()
_outages = dict[bytes, float]()
"""When each server last failed all attempts. A command that names many models must not wait again for each."""


@contextmanager
def asking_hub(url: str, tolerated: Collection[Failure] = (), *, is_transfer: bool = False) -> Generator[Foreign]:
    """Yield the Hub's client. Its requests from this thread get timeouts and retries, and its errors are explained.

    Args:
        url: What is asked for, as messages name it.
        tolerated: The failures that are raised at once, because the caller can do without an answer.
        is_transfer: Whether files are transferred, which is worth a longer wait for a rate limit.

    Raises:
        HubError: LOCATION-01 to LOCATION-04.
        OperatingError: EXTRA-01.
    """
    hub = import_hub(url)
    if hub.is_offline_mode():
        raise explain_offline(url)
    _prepare_session(hub, url)
    _check_token(hub, url)
    token = _policy.set(_Policy(url, tolerated, _TRANSFER_SECONDS if is_transfer else _WAIT_SECONDS_MAX))
    try:
        yield hub
    except OperatingError:
        raise
    except Exception as error:
        raise explain_error(error, url) from error
    finally:
        _policy.reset(token)


@contextmanager
def uploading(hub: Foreign) -> Generator[None]:
    """Give a long timeout to requests that have none. The client uploads in its own threads, and a commit is slow."""
    session = hub.get_session()
    before = session.timeout
    session.timeout = before.read or max(_TRANSFER_SECONDS, hub.constants.HF_HUB_DOWNLOAD_TIMEOUT)
    try:
        yield
    finally:
        session.timeout = before


def warn(url: str, text: str) -> None:
    """Tell the user about a wait or a fallback, through the client's logger, which writes to standard error."""
    import_hub(url).utils.logging.get_logger().warning("%s", text[:1].upper() + text[1:])


def _prepare_session(hub: Foreign, url: str) -> None:
    try:
        session = hub.get_session()
    except Exception as error:
        raise explain_settings(error, url) from error
    with _session_lock:
        if getattr(session.send, "func", None) is not _send:
            session.send = partial(_send, session.send)


def _check_token(hub: Foreign, url: str) -> None:
    """Read the token. The client may send optional requests for its headers, which must not be repeated."""
    try:
        authorization = hub.utils.build_hf_headers().get("authorization", "")
    except OSError as error:
        raise explain_token(f"cannot be read ({describe_os_error(error)})", url) from error
    except Exception as error:
        raise explain_token(f"cannot be used ({type(error).__name__})", url) from error
    if not (authorization.isascii() and authorization.isprintable()):
        raise explain_token("has a character that no token has", url)


def _send(send: Callable[..., Foreign], request: Foreign, **options: Unpack[_SendOptions]) -> Foreign:
    """Send a request until it is answered. The client does not repeat a request after the HubError that this raises."""
    if (policy := _policy.get()) is None:
        return send(request, **options)
    hub = import_hub(policy.url)
    httpx, constants = hub.utils.httpx, hub.constants
    seconds = request.extensions.get("timeout", {}).get("read") or constants.HF_HUB_ETAG_TIMEOUT
    request.extensions["timeout"] = httpx.Timeout(min(seconds, _TIMEOUT_SECONDS_MAX)).as_dict()
    if request.method == "PUT":  # only the client can rewind the file, so it repeats an upload itself
        return send(request, **options)
    server = request.url.netloc
    failures: list[HubError] = []

    def attempt(_count: int) -> Foreign:
        try:
            response = send(request, **options)
        except httpx.TransportError as cause:
            if isinstance(cause, httpx.TimeoutException) and seconds == constants.DEFAULT_ETAG_TIMEOUT:
                request.extensions["timeout"] = httpx.Timeout(_SECOND_TIMEOUT_SECONDS).as_dict()
            raise explain_transport(cause, policy.url) from cause
        if (obstacle := explain_obstacle(response, policy.url)) is not None:
            response.close()
            raise obstacle
        _outages.pop(server, None)
        return response

    def find_patience(error: HubError) -> float:
        failures.append(error)
        if not _may_repeat(request, error, policy) or monotonic() < _outages.get(server, -inf) + _OUTAGE_SECONDS:
            return 0.0
        return _WAITS_MAX * policy.wait_max if error.retry_after else _PATIENCE_SECONDS

    def announce_and_sleep(pause: float) -> None:
        error = failures[-1]
        if error.retry_after:
            warn(policy.url, f"{error.fact}. Trying again in {pause:.0f} s.")
        elif len(failures) == 1:
            warn(policy.url, f"{error.fact}. Trying again for {_PATIENCE_SECONDS} s.")
        sleep(pause)

    try:
        return keep_trying(attempt, HubError, find_patience, sleep=announce_and_sleep, retry_after_max=inf)
    except HubError as error:
        if _may_repeat(request, error, policy):
            _outages[server] = monotonic()
        raise


def _may_repeat(request: Foreign, error: HubError, policy: _Policy) -> bool:
    is_change = request.method == "POST" and _CHANGES_THE_HUB.search(request.url.path)
    if is_change and error.failure is not Failure.RATE_LIMIT:  # the Hub may have made the change
        return False
    is_short = error.retry_after <= policy.wait_max + 1  # the second that is added for the Hub's rounding
    return error.is_temporary and error.failure not in policy.tolerated and is_short
