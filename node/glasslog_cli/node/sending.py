"""Send one request body to a node exactly once, and wait until it is published."""

from __future__ import annotations

import secrets
import time
from math import inf
from typing import Any

from glasslog_cli.node.client import NodeClient
from glasslog_host.errors import OperatingError, RequestError

POLL_SECONDS = 30
_WRONG_ADDRESS_SECONDS = 3.0  # a page, a redirect or a proxy's 4xx usually lasts until somebody corrects a setting


class UnconfirmedError(RequestError):
    """A failure after which the node has, or may have, the submission ``key``."""

    def __init__(self, cause: RequestError, key: str) -> None:
        fact = f"the node may have accepted submission {key}: {cause.fact}"
        super().__init__(cause.code, fact, cause.next_step, status=cause.status)
        self.key = key


def post_submission(
    node: NodeClient, body: bytes, media_type: str, key: str | None = None, query: str = ""
) -> dict[str, Any]:
    """Submit a body, and return the node's acknowledgement. Without a ``key``, a random one makes retries safe.

    Raises:
        UnconfirmedError: a request may have reached the node, and no acknowledgement came back.
        RequestError: the node refused the body, or could not be reached.
    """
    from glasslog_host.http import submission_retries as retries  # lazy: help needs no HTTP

    name = secrets.choice("abcdef") + secrets.token_hex(16)[1:] if key is None else key  # never only digits
    headers = {"content-type": media_type, "idempotency-key": name}
    may_have_arrived = False

    def is_acknowledgement(answer: dict[str, Any]) -> bool:
        is_ours = answer.get("submission") == name.strip('"') or retries.has_nodes_own_key(answer)
        return is_ours and isinstance(answer.get("count"), int)

    def find_patience(error: OperatingError) -> float:
        nonlocal may_have_arrived
        if not isinstance(error, RequestError) or error.code not in (retries.NO_ANSWER, retries.NOT_A_NODE):
            return 0.0
        may_have_arrived = may_have_arrived or not _is_unsent(error)
        if not may_have_arrived:
            return 0.0
        return _WRONG_ADDRESS_SECONDS if 0 < error.status < 500 else retries.OUTAGE_SECONDS

    try:
        return retries.keep_trying(
            lambda _: node.post_json(f"/v1/submissions{query}", body, headers, is_valid=is_acknowledgement),
            find_patience,
        )
    except RequestError as error:
        if may_have_arrived and (retries.is_interruption(error) or error.status in (401, 403, 500)):
            raise UnconfirmedError(error, name) from error
        raise


def _is_unsent(error: RequestError) -> bool:
    """Return whether no connection was made. A ValueError is an invalid address or certificate."""
    from socket import gaierror

    cause = None if error.__cause__ is None else error.__cause__.__cause__
    return isinstance(cause, ConnectionRefusedError | FileNotFoundError | gaierror | ValueError)


def fetch_progress(node: NodeClient, submission: str, seconds: int = 0) -> dict[str, Any]:
    """Ask once for a submission's progress. The node waits up to ``seconds`` for its publication."""
    from glasslog_host.http.submission_retries import is_progress

    path = f"/v1/submissions/{submission}" + (f"?wait=published&timeout={seconds}" if seconds else "")
    return node.get_json(path, timeout=seconds + 10, is_valid=lambda answer: is_progress(answer, submission))


def wait_until_published(node: NodeClient, submission: str, seconds_max: float = inf) -> dict[str, Any]:
    """Return a submission's progress once it is published or the time is up. Ctrl-C stops only the waiting.

    Raises:
        RequestError: SUBMIT-12 the node had to reject it; CLIENT-nn the node has not answered for a minute.
    """
    from glasslog_host.http.submission_retries import OUTAGE_SECONDS, check_not_rejected, poll_progress

    deadline = time.monotonic() + seconds_max
    while True:
        seconds = int(max(1, min(POLL_SECONDS, deadline - time.monotonic())))
        state = poll_progress(lambda wait: fetch_progress(node, submission, wait), submission, seconds, OUTAGE_SECONDS)
        check_not_rejected(state, RequestError)
        if state["state"] == "published" or time.monotonic() >= deadline:
            return state
