"""The commands' client for a node, located by its configuration file or by an address and a token file."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from glasslog.errors import ProtocolError
from glasslog_host.contexts import ADDRESS_PREFIXES
from glasslog_host.http.admin_socket import prefers_admin_socket
from glasslog_host.http.client_errors import (
    NO_ANSWER,
    NOT_A_NODE,
    ClientError,
    ForeignResponseError,
    UnacknowledgedError,
    is_interruption,
)
from glasslog_host.http.retries import RETRY_AFTER_SECONDS_MAX, keep_trying
from glasslog_host.http.submission_client import (
    OUTAGE_SECONDS,
    RESPONSE_BYTES_MAX,
    SubmissionClient,
)
from glasslog_host.node_address import ConfiguredNode
from glasslog_host.shell_commands import format_command

if TYPE_CHECKING:
    from glasslog_host.http.http_messages import HttpResponse, NoResponseError

STARTING_SECONDS = 60.0  # how long a node may take to answer after it starts, even on a slow disk
_WRONG_ADDRESS_SECONDS = 3.0  # a page, a redirect or a proxy's 4xx usually lasts until somebody corrects a setting


class NodeClient(SubmissionClient):
    """A client that opens a connection for each request, and fails at once if the node is not running."""

    def __init__(
        self,
        address: str,
        token: str | None,
        *,
        timeout: float = 30.0,
        config: Path | None = None,
        starts: bool = False,
    ) -> None:
        """``config`` is the configuration file that the address came from; error messages mention it.

        With ``starts``, an on-demand node runs while the client is used as a context manager.
        """
        super().__init__(address, token, OUTAGE_SECONDS)
        self._to_start = config if starts else None
        self._node_in_use = ExitStack()
        self._config = config
        self._timeout = timeout

    def __enter__(self) -> Self:
        if self._to_start is not None:
            from glasslog_host.on_demand_node import using_node  # lazy: help starts no process

            self._node_in_use.enter_context(using_node(self._to_start))
        return self

    def __exit__(self, *_: object) -> None:
        """Let an on-demand node stop. There is no connection to close, because each request has its own."""
        self._node_in_use.close()

    def get(self, path: str, *, timeout: float | None = None, headers: Mapping[str, str] | None = None) -> HttpResponse:
        """Send a GET request and return the response; errors as in ``request``."""
        return self.request(path, None, headers, timeout)

    def post(self, path: str, body: bytes, headers: Mapping[str, str], *, again: bool = False) -> HttpResponse:
        """Send a POST request; errors as in ``request``. Set ``again`` if the request is safe to retry."""
        send = partial(self.request, path, body, headers)
        return _repeat_if_broken_off(send) if again else send()

    def submit(self, body: bytes, media_type: str, key: str, query: str = "") -> dict[str, Any]:
        """Submit a body, and return the node's acknowledgement. The idempotency ``key`` makes retries safe.

        Once a request may have reached the node, it is repeated through an outage, so that the user learns its fate.

        Raises:
            UnacknowledgedError: a request may have reached the node, and no acknowledgement came back.
            ClientError: the node refused the body, or could not be reached.
        """
        may_have_arrived = False

        def find_patience(error: ClientError) -> float:
            nonlocal may_have_arrived
            if error.code not in (NO_ANSWER, NOT_A_NODE):
                return 0.0
            may_have_arrived = may_have_arrived or not is_unsent(error)
            if not may_have_arrived:
                return 0.0
            return _WRONG_ADDRESS_SECONDS if 0 < error.status < 500 else self._outage_seconds

        try:
            return keep_trying(
                lambda _failures: self.post_submission(body, media_type, key, query), ClientError, find_patience
            )
        except ClientError as error:
            if may_have_arrived and (is_interruption(error) or error.status in (401, 403, 500)):
                raise UnacknowledgedError(error, key) from error
            raise

    def _exchange(
        self, path: str, body: bytes | None, headers: Mapping[str, str], silence: float | None
    ) -> HttpResponse:
        from glasslog_host.http.http_client import ConnectionPool  # lazy: help needs no HTTP
        from glasslog_host.http.http_messages import NoResponseError

        if silence is None:
            silence = self._timeout

        def send() -> HttpResponse:
            # A kept connection may close just as it is used, and not every POST of a command may be sent again.
            with closing(ConnectionPool(self.name)) as pool:
                try:
                    return pool.send(path, size_max=RESPONSE_BYTES_MAX, body=body, headers=headers, silence=silence)
                except NoResponseError as error:
                    raise self._explain(error) from error

        return _repeat_if_broken_off(send) if body is None else send()

    def _find_patience(self, error: ClientError) -> float:
        """Retry only what a rate limit has refused, because such a request was not carried out."""
        is_tokens_limit = error.code == "ACCESS-05"
        is_proxys_limit = isinstance(error, ForeignResponseError) and error.has_retry_after
        is_limited = error.status == 429 and (is_tokens_limit or is_proxys_limit)
        if is_limited and error.retry_after <= RETRY_AFTER_SECONDS_MAX:
            return RETRY_AFTER_SECONDS_MAX
        return 0.0

    def _read_refusal(self, response: HttpResponse) -> ClientError:
        """Also read a concise problem document, as the SCITT routes return it (specs/protocol/scrapi.md, E7)."""
        if response.headers.get("content-type") != "application/concise-problem-details+cbor":
            return super()._read_refusal(response)
        from glasslog.encoding import codec

        try:
            problem = codec.decode(response.body, size_max=1 << 16)
        except ProtocolError:
            return self._explain_foreign(response)
        if not isinstance(problem, dict) or not problem.keys() >= {-1, -2}:
            return self._explain_foreign(response)
        code, _, fact = str(problem[-1]).partition(" ")
        step = str(problem[-2]).removeprefix("Next: ")
        return ClientError(code, fact, step, status=response.status, retry_after=response.retry_after or 0.0)

    def _explain(self, error: NoResponseError) -> ClientError:
        from glasslog_host.http.http_routes import hide_login

        if isinstance(error.__cause__, PermissionError) and self.name.startswith("unix:"):
            step = "run the command as the user that runs the node"
            return ClientError("ACCESS-03", f"this user may not open {self.name}", step)
        cause = error.explain()
        fact = f"no answer from {hide_login(self.name)}: {cause.fact}"
        return ClientError("CLIENT-01", fact, cause.next_step or _advise(self._config))


def _repeat_if_broken_off(send: Callable[[], HttpResponse]) -> HttpResponse:
    """Send a request, and once more if the node closes the connection, as it does between two epochs (Y9)."""
    from glasslog_host.http.http_messages import BrokenOffError

    try:
        return send()
    except ClientError as error:
        if not isinstance(error.__cause__, BrokenOffError):
            raise
    return send()


def is_unsent(error: ClientError) -> bool:
    """Return whether no connection was made. A ValueError is an invalid address or certificate."""
    from socket import gaierror

    cause = None if error.__cause__ is None else error.__cause__.__cause__
    return isinstance(cause, ConnectionRefusedError | FileNotFoundError | gaierror | ValueError)


def _advise(config: Path | None) -> str:
    """Return the next step for a node that does not answer."""
    if config is None:
        return "check the address, and that the node is running"
    run = format_command("node", "run", node=config)
    if ConfiguredNode.read(config).is_on_demand:
        return f"this node runs only while a command writes to its log. To run it as a service: {run}"
    return f"read its log to see why it stopped, or start it again: {run}"


def split_location(location: str | None) -> tuple[Path | None, str | None]:
    """Return the configuration file and the address in a value of ``--node``. At most one of them is set."""
    if location is None:
        return None, None
    if location.startswith(ADDRESS_PREFIXES):
        return None, location
    return Path(location), None


def connect(
    config: Path | None, url: str | None, token_file: Path | None, *, write: bool = False, starts: bool = False
) -> NodeClient:
    """Return a client for the node that a command's options name. Errors are those of ``locate``.

    An on-demand node is started for writing or with ``starts``, but not merely to ask whether it runs.
    """
    return NodeClient(*locate(config, url, token_file, write=write), config=config, starts=write or starts)


def connect_admin(config: Path) -> NodeClient:
    """Return a client for administration, through the node's admin socket."""
    return NodeClient(ConfiguredNode.read(config).admin, None, config=config, starts=True)


def connect_to_submit(config: Path | None, url: str | None, token_file: Path | None, body: bytes) -> NodeClient:
    """Return a client that can submit ``body``, through the admin socket if the default token may not be enough."""
    address, token = locate(config, url, token_file)
    if config is not None and prefers_admin_socket(ConfiguredNode.read(config).admin, token, body):
        return connect_admin(config)
    return NodeClient(address, token, config=config, starts=True)


def locate(
    config: Path | None, url: str | None, token_file: Path | None, *, write: bool = True
) -> tuple[str, str | None]:
    """Return the address and token of the node that a command's options name.

    The token in a configuration is read only if ``write`` is set.

    Raises:
        ClientError: CLIENT-03 if the options name no node.
        OperatingError: the configuration or the token cannot be read.
    """
    if config is None and url is None:
        raise ClientError("CLIENT-03", "no node was given")
    if config is not None:
        node = ConfiguredNode.read(config)
        url, token_file = node.url, node.token_file if write else None
    if token_file is None:
        return url or "", None
    from glasslog_host.keys.key_files import read_token  # lazy: commands that only read need no libsodium

    return url or "", read_token(token_file)


def ask_status(node: NodeClient, *, is_starting: bool = False) -> dict[str, Any]:
    """Return a node's status. With ``is_starting``, retry for a minute while the node does not answer."""
    deadline = time.monotonic() + (STARTING_SECONDS if is_starting else 0)
    while True:
        try:
            return node.request_json("/v1/status")
        except ClientError as error:
            if error.code != "CLIENT-01" or time.monotonic() >= deadline:
                raise
            time.sleep(0.5)


def find_policy(config: Path | None) -> Path | None:
    """Return the trust policy stored next to a node's genesis file, if there is one."""
    if config is None:
        return None
    policy, here = ConfiguredNode.read(config).genesis.resolve().with_name("policy"), Path.cwd()
    if not policy.is_file():
        return None
    return policy.relative_to(here) if policy.is_relative_to(here) else policy
