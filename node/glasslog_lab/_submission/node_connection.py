"""HTTP requests to a node's submission API, with retries and exponential backoff."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, Any, cast

import tenacity

from glasslog.gate.rejections_and_waivers import format_query
from glasslog.rule_versions import FIRST
from glasslog_host.errors import OperatingError
from glasslog_host.http.admin_socket import prefers_admin_socket, shorten_socket_path
from glasslog_host.http.http_client import WAIT_SECONDS_MAX, ConnectionPool
from glasslog_host.http.http_messages import TEMPORARY, HttpResponse, NoResponseError
from glasslog_host.http.http_routes import check_address, hide_login
from glasslog_host.http.submission_retries import (
    NOT_A_NODE,
    OUTAGE_SECONDS,
    check_not_rejected,
    describe_forgotten,
    has_nodes_own_key,
    is_progress,
    poll_progress,
)
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.on_demand_node import using_node
from glasslog_lab._submission.node_address import NodeAddress
from glasslog_lab._submission.spool_refusals import NOT_ABOUT_THE_BODY
from glasslog_lab.spool import Waiting

if TYPE_CHECKING:
    import httpx

    from glasslog_lab._submission.httpx_transport import TransportSender

_ANSWER_BYTES_MAX = 256 << 20
_JSON_BYTES_MAX = 16 << 20
_PERMANENT = {400, 409, 413, 415, 422}  # retrying cannot help
_BACKOFF: Callable[[tenacity.RetryCallState], float] = tenacity.wait_exponential_jitter(
    multiplier=0.1, max=5.0, jitter=0.1
)


class ClientError(OperatingError):
    """A node rejected a request or did not respond.

    Attributes:
        status: The HTTP status, or 0 if there was no response.
        retry_after: The seconds that the node asked the client to wait.
    """

    def __init__(
        self, code: str, fact: str, next_step: str | None = None, *, status: int = 0, retry_after: float = 0.0
    ) -> None:
        super().__init__(code, fact, next_step)
        self.status = status
        self.retry_after = retry_after

    @property
    def is_offline(self) -> bool:
        """Whether the failure is temporary, so that a retry may succeed. A publisher's used-up quota is not."""
        if self.code == NOT_A_NODE and self.status >= 500:
            return self.status != 501  # "not implemented": a server that takes no POST
        return self.status == 0 or (self.status in TEMPORARY and self.code != "RELAY-03")

    @property
    def is_for_good(self) -> bool:
        """Whether the node itself has rejected this request body permanently. A proxy's response never counts."""
        return self.status in _PERMANENT and self.code not in NOT_ABOUT_THE_BODY


class ForeignResponseError(ClientError):
    """A response that no node wrote, such as a proxy's. Its text is this program's own."""


class NodeConnection:
    """An HTTP connection to a node's API that retries temporary failures."""

    STATUS_PATH = "/v1/status"

    def __init__(
        self,
        address: NodeAddress,
        patience: float,
        transport: httpx.BaseTransport | None,
        sleep: Callable[[float], None] | None,
    ) -> None:
        self.name = address.url
        self._address = address
        self._patience = patience
        self._sleep = sleep
        self._node_in_use: ExitStack | None = None
        self._headers = {"accept": "*/*"}
        if address.token is not None:
            self._headers["authorization"] = f"Bearer {address.token}"
        try:
            check_address(address.url)
        except ValueError as error:
            fact = f"{hide_login(address.url)} is not a valid address: {error}"
            raise OperatingError("CLIENT-03", fact, "give http://HOST:PORT") from error
        self._http = _open_sender(address.url, transport)
        self._attempts = tenacity.Retrying(
            retry=tenacity.retry_if_exception(_is_worth_retrying),
            wait=_wait,
            stop=tenacity.stop_after_delay(patience),
            reraise=True,
            sleep=sleep or tenacity.nap.sleep,
        )

    def close(self) -> None:
        """Close the HTTP connections, and let an on-demand node stop."""
        self._http.close()
        if self._node_in_use is not None:
            self._node_in_use.close()

    def _start_node(self) -> None:
        """Start an on-demand node before the first request, so that a client that sends nothing costs nothing."""
        if self._address.on_demand is not None and self._node_in_use is None:
            stack = ExitStack()
            stack.enter_context(using_node(self._address.on_demand))
            self._node_in_use = stack

    def knows(self, key: str) -> bool:
        """Return whether the node has a submission with this key; raise ClientError if it cannot say."""
        return self.state(key) is not None

    def state(self, key: str, wait_seconds: int = 0) -> Mapping[str, Any] | None:
        """Return a submission's state, waiting this long for its publication; None if the node does not know it."""
        state = self._fetch_state(f"/v1/submissions/{key}", wait_seconds)
        if state is not None and not is_progress(state, key):
            raise unexpected_response(self.name, 200)
        return state

    def await_state(self, key: str, wait_seconds: int) -> Mapping[str, Any] | None:
        """Return ``state`` for an accepted submission, through interruptions. Raise SUBMIT-12 if it is rejected."""
        patience = max(self._patience, OUTAGE_SECONDS) if self._patience else 0.0
        state = poll_progress(lambda seconds: self.state(key, seconds), key, wait_seconds, patience, self._sleep)
        if state is not None:
            check_not_rejected(state, ClientError)
        return state

    def _fetch_state(self, path: str, wait_seconds: int) -> Mapping[str, Any] | None:
        try:
            return self._poll(path, wait_seconds) if wait_seconds else self.fetch_json(path)
        except ClientError as error:
            if error.status != 404 or error.code == NOT_A_NODE:  # only the node's own 404 proves absence
                raise
            return None

    def _poll(self, path: str, seconds: int) -> Mapping[str, Any]:
        return self._request_json(f"{path}?wait=published&timeout={seconds}", silence=seconds + 10)

    def identify(self) -> tuple[str, bytes | None, bytes | None]:
        """Return the name under which submissions are logged, and a publisher's ID and genesis hash."""
        name = self.fetch_json(self.STATUS_PATH).get("name")
        if not isinstance(name, str):
            raise ClientError("CLIENT-02", "the node's status has no member name", status=200)
        return name, None, None

    def post(self, item: Waiting, *, as_is: bool) -> None:
        """Send a submission and return once the node has durably stored it."""
        self._start_node()
        admin = self._address.admin
        if admin is not None and prefers_admin_socket(admin, self._address.token, item.body):
            with (
                shorten_socket_path(admin.removeprefix(UNIX_PREFIX)) as path,
                closing(NodeConnection(NodeAddress(UNIX_PREFIX + path), self._patience, None, None)) as socket,
            ):
                socket.name = admin
                socket.post(item, as_is=as_is)
            return
        headers = {"content-type": item.media_type, "idempotency-key": item.key}
        path = "/v1/submissions" + format_query(item.waivers, as_is=as_is)
        answer = self._request_json(path, item.body, headers)
        if answer.get("submission") != item.key and has_nodes_own_key(answer):
            fact = f"the node accepted submission {item.key} as {answer['submission']}: a proxy dropped its key"
            step = "let the proxy pass the header Idempotency-Key, and do not send this batch again"
            raise ClientError("SUBMIT-08", fact, step, status=400)  # a spool sets it aside, and does not repeat it
        if answer.get("submission") != item.key or (item.ids and answer.get("count") != len(item.ids)):
            raise unexpected_response(self.name, 200)

    def fetch_rules_version(self) -> int:
        """Return the log's rules version. Nodes too old to report it use the first version."""
        try:
            version = self.fetch_json(self.STATUS_PATH).get("rules")
        except ClientError:
            return FIRST.version
        return version if isinstance(version, int) else FIRST.version

    def wait_published(self, key: str, poll_seconds: int) -> Mapping[str, Any]:
        """Poll until the submission is published, and return its status."""
        while (state := self.await_state(key, poll_seconds)) is not None:
            if state["state"] == "published":
                return state
        raise describe_forgotten(key, ClientError)

    def fetch(self, path: str) -> bytes:
        """Return the raw response body."""
        return self._attempts(self._request, path, None, {}, None).body

    def fetch_json(self, path: str) -> Mapping[str, Any]:
        """Return the response's JSON object."""
        return self._request_json(path)

    def _request_json(
        self,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        silence: float | None = None,
    ) -> Mapping[str, Any]:
        response = self._attempts(self._request, path, body, headers or {}, silence)
        answer = _read_object(response)
        if answer is None:
            raise self._explain_foreign(response)
        return answer

    def _request(
        self, path: str, body: bytes | None, headers: Mapping[str, str], silence: float | None
    ) -> HttpResponse:
        """Send a GET, or a POST of ``body``, once. Anything but a success raises ClientError."""
        self._start_node()
        sent = {**self._headers, **headers}
        try:
            response = self._http.send(path, size_max=_ANSWER_BYTES_MAX, headers=sent, body=body, silence=silence)
        except NoResponseError as error:
            cause = error.explain()
            fact = f"no answer from {hide_login(self.name)}: {cause.fact}"
            raise ClientError("CLIENT-01", fact, cause.next_step) from error
        if response.is_success and len(response.body) <= _ANSWER_BYTES_MAX:
            return response
        if response.is_diverted(path):
            raise self._explain_foreign(response)
        answer = _read_object(response) or {}
        try:
            code, fact, step = str(answer["code"]), str(answer["fact"]), str(answer["next"])
        except KeyError:
            raise self._explain_foreign(response) from None
        raise ClientError(code, fact, step, status=response.status, retry_after=response.retry_after or 0.0)

    def _explain_foreign(self, response: HttpResponse) -> ClientError:
        fact, step = response.explain_foreign(self.name)
        return ForeignResponseError(
            "CLIENT-02", fact, step, status=response.status, retry_after=response.retry_after or 0.0
        )


def _open_sender(url: str, transport: httpx.BaseTransport | None) -> ConnectionPool | TransportSender:
    if transport is None:
        return ConnectionPool(url)
    from glasslog_lab._submission.httpx_transport import TransportSender

    return TransportSender(url, transport)


def _read_object(response: HttpResponse) -> Mapping[str, Any] | None:
    """Return the response's JSON object, or None if the body is anything else."""
    try:
        value: object = json.loads(response.body[:_JSON_BYTES_MAX])
    except (ValueError, RecursionError):
        return None
    return cast("Mapping[str, Any]", value) if isinstance(value, dict) else None


def _is_worth_retrying(error: BaseException) -> bool:
    return isinstance(error, ClientError) and error.is_offline and error.retry_after <= WAIT_SECONDS_MAX


def _wait(state: tenacity.RetryCallState) -> float:
    """Return the retry delay: jittered exponential backoff, but at least the node's Retry-After."""
    error = None if state.outcome is None else state.outcome.exception()
    asked = error.retry_after if isinstance(error, ClientError) else 0.0
    return max(asked, _BACKOFF(state))


def unexpected_response(name: str, status: int) -> ClientError:
    """Return the CLIENT-02 error for a server that does not speak the node API."""
    return ClientError(
        "CLIENT-02",
        f"the response from {hide_login(name)} (HTTP {status}) is not that of a glasslog node",
        status=status,
    )
