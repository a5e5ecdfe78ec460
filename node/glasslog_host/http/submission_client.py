"""The client of a node's API: it sends requests, reads refusals, retries, submits, and waits for publication.

A proxy's status, a web page or a broken connection says nothing about a submission: the node may have accepted it.
Every submission therefore has an idempotency key, which makes it safe to send again.

Commands (``NodeClient``) and the lab's library (``NodeConnection``) share this client. Each decides only how it reaches
the node, which failures it retries and for how long, and how it chooses a key.
"""

from __future__ import annotations

import json
import logging
import re
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from math import inf
from typing import TYPE_CHECKING, Any, cast

from glasslog.text.durations import format_duration
from glasslog_host.errors import OperatingError
from glasslog_host.http.client_errors import (
    NOT_A_NODE,
    ClientError,
    ForeignResponseError,
    check_not_rejected,
    describe_forgotten,
    is_interruption,
)
from glasslog_host.http.retries import keep_trying
from glasslog_host.text_files import on_one_line

if TYPE_CHECKING:
    from glasslog_host.http.http_messages import HttpResponse

OUTAGE_SECONDS = 60.0  # how long a client continues without an answer from a node that may have its submission
RESPONSE_BYTES_MAX = 256 << 20
_JSON_BYTES_MAX = 16 << 20
POLL_SECONDS = 30
_FIRST_POLL_SECONDS = 2  # doubles, so that a wait for the byte budget is reported soon after it begins
_ANNOUNCED_SECONDS_MIN = 3  # a shorter wait for the budget is not worth a message
_STALLED_SECONDS = 5  # after this long a wait, the node is asked what blocks it
_POLL_MARGIN_SECONDS = 10  # for the response to arrive after the node has stopped waiting
_NODES_OWN_KEY = re.compile("[0-9a-f]{32}")

type Progress = Mapping[str, Any]


class SubmissionClient(ABC):
    """A client for the node at the address ``name``. Every failure of a request is a ``ClientError``."""

    def __init__(
        self, name: str, token: str | None, outage_seconds: float, sleep: Callable[[float], None] | None = None
    ) -> None:
        """``outage_seconds`` is how long a wait for an accepted submission continues through interruptions."""
        self.name = name
        self._outage_seconds = outage_seconds
        self._sleep = sleep
        self._announced_until = -inf  # the monotonic time until which the user expects to wait for the budget
        self._stalled_seconds = 0.0  # waited since a submission was last seen published
        self._announced_causes = set[str]()  # by code
        self._headers = {"accept": "*/*"}
        if token is not None:
            self._headers["authorization"] = f"Bearer {token}"

    @abstractmethod
    def _exchange(
        self, path: str, body: bytes | None, headers: Mapping[str, str], silence: float | None
    ) -> HttpResponse:
        """Send a GET, or a POST of ``body``, and return the response with any status. Raise ClientError if none comes.

        ``silence`` is the longest wait for a single byte, or None for the client's default.
        """

    @abstractmethod
    def _find_patience(self, error: ClientError) -> float:
        """Return for how many seconds a request is retried while it fails with this error."""

    # --- requests ---

    def request(
        self,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        silence: float | None = None,
    ) -> HttpResponse:
        """Send a GET, or a POST of ``body``, with retries, and return the successful response.

        Raises:
            ClientError: the code of the node's refusal; CLIENT-01 if nothing answers; CLIENT-02 if no node does.
        """
        sent = {**self._headers, **(headers or {})}
        return keep_trying(
            lambda _failures: self._request_once(path, body, sent, silence),
            ClientError,
            self._find_patience,
            sleep=self._sleep,
            since=time.monotonic(),
        )

    def request_json(
        self,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        silence: float | None = None,
        is_valid: Callable[[Mapping[str, Any]], bool] | None = None,
    ) -> dict[str, Any]:
        """Do ``request``, and return the JSON object. ``is_valid`` says whether an object can be the node's answer."""
        response = self.request(path, body, headers, silence)
        answer = _read_object(response)
        if answer is None or (is_valid is not None and not is_valid(answer)):
            raise self._explain_foreign(response)
        return answer

    def _request_once(
        self, path: str, body: bytes | None, headers: Mapping[str, str], silence: float | None
    ) -> HttpResponse:
        response = self._exchange(path, body, headers, silence)
        if response.is_success and len(response.body) <= RESPONSE_BYTES_MAX:
            return response
        if response.is_diverted(path):
            raise self._explain_foreign(response)
        raise self._read_refusal(response)

    def _read_refusal(self, response: HttpResponse) -> ClientError:
        """Return the error that a node's problem document states, or CLIENT-02 for any other response."""
        problem = _read_object(response)
        if problem is None or not problem.keys() >= {"code", "fact", "next"}:
            return self._explain_foreign(response)
        return ClientError(
            str(problem["code"]),
            str(problem["fact"]),
            str(problem["next"]),
            status=response.status,
            retry_after=response.retry_after or 0.0,
        )

    def _explain_foreign(self, response: HttpResponse) -> ClientError:
        fact, step = response.explain_foreign(self.name)
        return ForeignResponseError(fact, step, status=response.status, retry_after=response.retry_after)

    # --- submitting ---

    def post_submission(self, body: bytes, media_type: str, key: str, query: str = "") -> dict[str, Any]:
        """Send a submission, and return the node's acknowledgement that it is durably stored.

        If a proxy has dropped the header with the ``key``, the acknowledgement names a key that the node chose.
        """

        def is_acknowledgement(answer: Mapping[str, Any]) -> bool:
            is_ours = answer.get("submission") == key.strip('"') or has_nodes_own_key(answer)
            return is_ours and isinstance(answer.get("count"), int)

        headers = {"content-type": media_type, "idempotency-key": key}
        return self.request_json(f"/v1/submissions{query}", body, headers, is_valid=is_acknowledgement)

    # --- waiting ---

    def knows(self, key: str) -> bool:
        """Return whether the node has a submission with this key; raise ClientError if it cannot say."""
        return self.state(key) is not None

    def state(self, key: str, wait_seconds: int = 0) -> Progress | None:
        """Return a submission's state, waiting this long for its publication; None if the node does not know it."""
        return self._fetch_state(f"/v1/submissions/{key}", wait_seconds, lambda answer: _is_progress(answer, key))

    def _fetch_state(
        self, path: str, wait_seconds: int, is_valid: Callable[[Mapping[str, Any]], bool] | None = None
    ) -> Progress | None:
        silence = None
        if wait_seconds:
            path += f"?wait=published&timeout={wait_seconds}"
            silence = wait_seconds + _POLL_MARGIN_SECONDS
        try:
            return self.request_json(path, silence=silence, is_valid=is_valid)
        except ClientError as error:
            if error.status != 404 or error.code == NOT_A_NODE:  # only the node's own 404 proves absence
                raise
            return None

    def await_state(self, key: str, wait_seconds: int) -> Progress | None:
        """Return ``state`` for an accepted submission, through interruptions. Raise SUBMIT-12 if it is rejected."""

        def ask(failures: int) -> Progress | None:
            # After a failure, ask for an immediate answer, because some proxies cut off every slow response.
            return self.state(key, 0 if failures else wait_seconds)

        def find_patience(error: ClientError) -> float:
            return self._outage_seconds if is_interruption(error) else 0.0

        began = time.monotonic()
        try:
            state = keep_trying(ask, ClientError, find_patience, sleep=self._sleep)
        except ClientError as error:
            if is_interruption(error):
                accepted = f"the node accepted submission {key}, but has not confirmed that it is published"
                error.reword(lambda fact: f"{accepted}: {fact}", lambda step: step)
            raise
        if state is not None:
            check_not_rejected(state)
            self._announce_budget_wait(state)
            self._announce_stall(state, time.monotonic() - began)
        return state

    def _announce_stall(self, state: Progress, waited_seconds: float) -> None:
        """Say once what keeps the node from publishing, such as a token that does not sign."""
        if state["state"] == "published" or read_budget_wait(state):
            self._stalled_seconds = 0.0
            return
        self._stalled_seconds += waited_seconds
        if self._stalled_seconds < _STALLED_SECONDS:
            return
        for cause in self._fetch_blocking_causes():
            if cause.code not in self._announced_causes:
                self._announced_causes.add(cause.code)
                logging.getLogger().warning("note: the node has not published yet: %s", on_one_line(str(cause)))

    def _fetch_blocking_causes(self) -> list[OperatingError]:
        """Return the node's blocking problems; none if it does not tell them, as a proxy or a relay may not."""
        try:
            status = _read_object(self._request_once("/v1/status", None, self._headers, None)) or {}
            blocking = [cause for cause in status["causes"] if cause["blocks"]]
            return [OperatingError(str(each["code"]), str(each["fact"]), str(each["next"])) for each in blocking]
        except ClientError, KeyError, TypeError:
            return []

    def _announce_budget_wait(self, state: Progress) -> None:
        """Say that a submission waits for the budget, and again only if that takes clearly longer than was said."""
        seconds = read_budget_wait(state)
        if seconds >= _ANNOUNCED_SECONDS_MIN and time.monotonic() + seconds > self._announced_until:
            self._announced_until = time.monotonic() + seconds + POLL_SECONDS
            logging.getLogger().warning(
                "note: %s; the node logs it even if you stop waiting", explain_budget_wait(seconds)
            )

    def follow(self, key: str, seconds_max: float, poll_seconds: int = POLL_SECONDS) -> Progress | None:
        """Repeat ``await_state`` until the submission is published or unknown, or the time is up."""
        deadline = time.monotonic() + seconds_max
        wait_seconds_max = _FIRST_POLL_SECONDS
        while True:
            wait_seconds = int(max(1, min(poll_seconds, wait_seconds_max, deadline - time.monotonic())))
            wait_seconds_max = 2 * wait_seconds
            state = self.await_state(key, wait_seconds)
            if state is None or state["state"] == "published" or time.monotonic() >= deadline:
                return state

    def wait_published(self, key: str, poll_seconds: int = POLL_SECONDS) -> Progress:
        """Return an accepted submission's state once it is published. Ctrl-C stops only the waiting.

        Raises:
            ClientError: SUBMIT-12 the node had to reject it; HTTP-10 the node does not know it; CLIENT-nn an outage.
        """
        state = self.follow(key, inf, poll_seconds)
        if state is None:
            raise describe_forgotten(key)
        return state


def _read_object(response: HttpResponse) -> dict[str, Any] | None:
    """Return the response's JSON object, or None if the body is anything else."""
    try:
        value: object = json.loads(response.body[:_JSON_BYTES_MAX])
    except ValueError, RecursionError:
        return None
    return cast("dict[str, Any]", value) if isinstance(value, dict) else None


def _is_progress(answer: Mapping[str, Any], key: str) -> bool:
    """Return whether a JSON object is a node's report on the submission ``key``."""
    if answer.get("submission") != key or not isinstance(answer.get("state"), str):
        return False
    return answer["state"] != "published" or (bool(answer.get("runs")) and isinstance(answer.get("checkpoint"), int))


def read_budget_wait(state: Progress) -> int:
    """Return the seconds that a submission must still wait for its author's byte budget; 0 if the node reports none."""
    seconds = state.get("budget_wait_seconds")
    return seconds if isinstance(seconds, int) and 0 < seconds < 1 << 53 else 0


def explain_budget_wait(seconds: int) -> str:
    """Return a clause on a submission that waits for its author's byte budget."""
    return f"the node's byte budget is spent, and the submission fits in about {format_duration(seconds)}"


def has_nodes_own_key(acknowledgement: Mapping[str, Any]) -> bool:
    """Return whether the node seems to have chosen the key, as it does if a proxy drops the Idempotency-Key header."""
    is_random = _NODES_OWN_KEY.fullmatch(str(acknowledgement.get("submission"))) is not None
    return is_random and acknowledgement.get("repeated") is False
