"""The lab's connection to a node: it stays open, and retries temporary failures for as long as its caller wishes."""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from contextlib import ExitStack, closing, contextmanager

lazy import httpx2

from glasslog.gate.rejections_and_waivers import format_query
from glasslog_host.errors import OperatingError
from glasslog_host.http.admin_socket import prefers_admin_socket, shorten_socket_path
from glasslog_host.http.client_errors import QUEUE_FULL, ClientError
from glasslog_host.http.retries import RETRY_AFTER_SECONDS_MAX
from glasslog_host.http.submission_client import (
    OUTAGE_SECONDS,
    RESPONSE_BYTES_MAX,
    SubmissionClient,
    has_nodes_own_key,
)
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.on_demand_node import using_node
from glasslog_lab.spool import Waiting
from glasslog_lab.submission.node_address import NodeAddress
lazy from glasslog_host.http.http_client import ConnectionPool
lazy from glasslog_host.http.http_messages import HttpResponse, NoResponseError
lazy from glasslog_host.http.http_routes import check_address, hide_login


class NodeConnection(SubmissionClient):
    """An HTTP connection to a node's API that retries temporary failures."""

    STATUS_PATH = "/v1/status"

    def __init__(
        self,
        address: NodeAddress,
        patience: float,
        transport: httpx2.BaseTransport | None,
        sleep: Callable[[float], None] | None,
    ) -> None:
        outage_seconds = max(patience, OUTAGE_SECONDS) if patience else 0.0
        super().__init__(address.url, address.token, outage_seconds, sleep)
        self._address = address
        self._patience = patience
        self._full_queue_patience: float | None = None
        self._node_in_use: ExitStack | None = None
        try:
            check_address(address.url)
        except ValueError as error:
            fact = f"{hide_login(address.url)} is not a valid address: {error}"
            raise OperatingError("CLIENT-03", fact, "give http://HOST:PORT") from error
        if transport is not None and not issubclass(type(transport), httpx2.BaseTransport):
            fact = f"the transport is a {type(transport).__module__}.{type(transport).__name__}"
            raise OperatingError("CLIENT-03", fact, "give a transport of httpx2, which has the same interface as httpx")
        self._http = ConnectionPool(address.url, transport=transport)

    @property
    def location(self) -> str:
        """What a later command gives as ``--node``. Nothing listens at an on-demand node's address by then."""
        return str(self._address.on_demand or self.name)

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

    def _exchange(
        self, path: str, body: bytes | None, headers: Mapping[str, str], silence: float | None
    ) -> HttpResponse:
        self._start_node()
        try:
            return self._http.send(path, size_max=RESPONSE_BYTES_MAX, headers=headers, body=body, silence=silence)
        except NoResponseError as error:
            cause = error.explain()
            fact = f"no answer from {hide_login(self.name)}: {cause.fact}"
            raise ClientError("CLIENT-01", fact, cause.next_step) from error

    def _find_patience(self, error: ClientError) -> float:
        if error.code == QUEUE_FULL and self._full_queue_patience is not None:
            return self._full_queue_patience
        if error.is_offline and error.retry_after <= RETRY_AFTER_SECONDS_MAX:
            return self._patience
        return 0.0

    def identify(self) -> tuple[str, bytes | None, bytes | None]:
        """Return the name under which submissions are logged, and a publisher's ID and genesis hash."""
        name = self.request_json(self.STATUS_PATH).get("name")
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
        query = format_query(item.waivers, as_is=as_is)
        answer = self.post_submission(item.body, item.media_type, item.key, query)
        if answer["submission"] != item.key and has_nodes_own_key(answer):
            fact = f"the node accepted submission {item.key} as {answer['submission']}: a proxy dropped its key"
            step = "let the proxy pass the header Idempotency-Key, and do not send this batch again"
            raise ClientError("SUBMIT-08", fact, step, status=400)  # a spool sets it aside, and does not repeat it
        if answer["submission"] != item.key or (item.ids and answer["count"] != len(item.ids)):
            raise unexpected_response(self.name, 200)

    @contextmanager
    def waiting_for_room(self, *, is_patient: bool) -> Generator[None]:
        """Retry a submission to a full queue not at all, or for long enough that the byte budget pays for a block."""
        self._full_queue_patience = self._outage_seconds if is_patient else 0.0
        try:
            yield
        finally:
            self._full_queue_patience = None

    def fetch(self, path: str) -> bytes:
        """Return the raw response body."""
        return self.request(path).body


def unexpected_response(name: str, status: int) -> ClientError:
    """Return the CLIENT-02 error for a server that does not speak the node API."""
    return ClientError(
        "CLIENT-02",
        f"the response from {hide_login(name)} (HTTP {status}) is not that of a glasslog node",
        status=status,
    )
