"""HTTP requests to a node's submission API, with retries and exponential backoff."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from typing import Any, cast

import httpx
import tenacity

from glasslog.gate.rejections_and_waivers import format_query
from glasslog.rule_versions import FIRST
from glasslog_host.admin_socket import prefers_admin_socket, shorten_socket_path
from glasslog_host.errors import OperatingError
from glasslog_host.http_client import NO_TLS
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.on_demand_node import using_node
from glasslog_lab._node_address import NodeAddress
from glasslog_lab.spool import Waiting

_ANSWER_BYTES_MAX = 16 << 20
_PERMANENT = {400, 409, 413, 415, 422}  # retrying cannot help
_TEMPORARY = {408, 429, 502, 503, 504}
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
        """Whether the failure is temporary, so that a retry may succeed. A used-up daily quota is not."""
        return self.status == 0 or (self.status in _TEMPORARY and self.code != "RELAY-03")

    @property
    def is_for_good(self) -> bool:
        """Whether the rejection is permanent for this request body."""
        return self.status in _PERMANENT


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
        headers = {} if address.token is None else {"authorization": f"Bearer {address.token}"}
        unix = address.url.startswith(UNIX_PREFIX)
        if unix and transport is None:
            transport = httpx.HTTPTransport(uds=address.url[len(UNIX_PREFIX) :], verify=NO_TLS)
        self.name = address.url
        self._address = address
        self._patience = patience
        self._node_in_use: ExitStack | None = None
        try:
            self._http = httpx.Client(
                base_url="http://node" if unix else address.url, transport=transport, headers=headers, timeout=30.0,
                trust_env=False,  # a proxy from the environment would see the token
                verify=NO_TLS if address.url.startswith("http://") else True,
            )  # fmt: skip
        except (httpx.InvalidURL, ValueError) as error:
            raise OperatingError(
                "CLIENT-03", f"{address.url} is not a valid address: {error}", "give http://HOST:PORT"
            ) from error
        self._attempts = tenacity.Retrying(
            retry=tenacity.retry_if_exception(lambda error: isinstance(error, ClientError) and error.is_offline),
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
        return self._fetch_state(f"/v1/submissions/{key}", wait_seconds)

    def _fetch_state(self, path: str, wait_seconds: int) -> Mapping[str, Any] | None:
        try:
            return self._poll(path, wait_seconds) if wait_seconds else self.fetch_json(path)
        except ClientError as error:
            if error.status != 404:  # only 404 proves absence
                raise
            return None

    def _poll(self, path: str, seconds: int) -> Mapping[str, Any]:
        return self._request_json("GET", f"{path}?wait=published&timeout={seconds}", timeout=seconds + 10)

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
        answer = self._request_json("POST", path, content=item.body, headers=headers)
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
        while True:
            state = self._poll(f"/v1/submissions/{key}", poll_seconds)
            if state.get("state") == "published":
                return state

    def fetch(self, path: str) -> bytes:
        """Return the raw response body."""
        return self._attempts(self._request, "GET", path).content

    def fetch_json(self, path: str) -> Mapping[str, Any]:
        """Return the response's JSON object."""
        return self._request_json("GET", path)

    def _request_json(self, method: str, path: str, **options: Any) -> Mapping[str, Any]:  # noqa: ANN401 - passed to httpx
        response = self._attempts(self._request, method, path, **options)
        answer = _read_object(response)
        if answer is None:
            raise unexpected_response(self.name, response.status_code)
        return answer

    def _request(self, method: str, path: str, **options: Any) -> httpx.Response:  # noqa: ANN401 - as above
        self._start_node()
        try:
            response = self._http.request(method, path, **options)
        except (httpx.HTTPError, httpx.InvalidURL, ValueError) as error:
            fact = f"no answer from {self.name}: {str(error) or type(error).__name__}"
            raise ClientError("CLIENT-01", fact) from error
        if response.is_success:
            return response
        answer = _read_object(response) or {}
        try:
            code, fact, step = str(answer["code"]), str(answer["fact"]), str(answer["next"])
        except KeyError:
            raise unexpected_response(self.name, response.status_code) from None
        after = response.headers.get("retry-after", "")
        seconds = float(after) if after.isascii() and after.isdigit() and len(after) < 5 else 0.0
        raise ClientError(code, fact, step, status=response.status_code, retry_after=seconds)


def _read_object(response: httpx.Response) -> Mapping[str, Any] | None:
    """Return the response's JSON object, or None if the body is anything else."""
    try:
        value: object = json.loads(response.content[:_ANSWER_BYTES_MAX])
    except (ValueError, RecursionError):
        return None
    return cast("Mapping[str, Any]", value) if isinstance(value, dict) else None


def _wait(state: tenacity.RetryCallState) -> float:
    """Return the retry delay: jittered exponential backoff, but at least the node's Retry-After."""
    error = None if state.outcome is None else state.outcome.exception()
    asked = error.retry_after if isinstance(error, ClientError) else 0.0
    return max(asked, _BACKOFF(state))


def unexpected_response(name: str, status: int) -> ClientError:
    """Return the CLIENT-02 error for a server that does not speak the node API."""
    return ClientError(
        "CLIENT-02", f"the response from {name} (HTTP {status}) is not that of a glasslog node", status=status
    )
