"""An HTTP client for a node, located by its configuration file or by an address and a token file."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, TypeAlias, cast

from glasslog.errors import ProtocolError
from glasslog_host.errors import RequestError
from glasslog_host.http.admin_socket import prefers_admin_socket
from glasslog_host.node_address import ConfiguredNode
from glasslog_host.shell_commands import format_command

if TYPE_CHECKING:
    from glasslog_host.http.http_messages import HttpResponse, NoResponseError

STARTING_SECONDS = 60.0  # how long a node may take to answer after it starts, even on a slow disk
RATE_LIMIT_SECONDS = 60.0  # how long a request waits for a token's rate limit; the slowest limit is one per minute
_RESPONSE_BYTES_MAX = 256 << 20
_IsValid: TypeAlias = Callable[[dict[str, Any]], bool] | None  # whether a JSON object can be the node's answer


class NodeClient:
    """A client for one node. Every failure is a ``RequestError``."""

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
        self._address = address
        self._to_start = config if starts else None
        self._node_in_use = ExitStack()
        self._config = config
        self._headers = {"accept": "*/*"} | ({} if token is None else {"authorization": f"Bearer {token}"})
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
        """Send a GET request and return the response.

        Raises:
            RequestError: the code of the node's problem document, or CLIENT-01 if the node does not answer.
        """
        return self._ask(path, None, headers or {}, self._timeout if timeout is None else timeout, again=True)

    def post(self, path: str, body: bytes, headers: Mapping[str, str], *, again: bool = False) -> HttpResponse:
        """Send a POST request; errors as in ``get``. Set ``again`` if the request is safe to retry."""
        return self._ask(path, body, headers, self._timeout, again=again)

    def get_json(self, path: str, *, timeout: float | None = None, is_valid: _IsValid = None) -> dict[str, Any]:
        """Send a GET request and parse the response; errors as in ``get``."""
        return self._parse(self.get(path, timeout=timeout), is_valid)

    def post_json(
        self, path: str, body: bytes, headers: Mapping[str, str], *, is_valid: _IsValid = None
    ) -> dict[str, Any]:
        """Send a POST request and parse the response; errors as in ``get``."""
        return self._parse(self.post(path, body, headers), is_valid)

    def _parse(self, response: HttpResponse, is_valid: _IsValid) -> dict[str, Any]:
        with suppress(ValueError):
            if isinstance(value := json.loads(response.body), dict):
                answer = cast("dict[str, Any]", value)
                if is_valid is None or is_valid(answer):
                    return answer
        raise _problem(response, self._address)

    def _ask(
        self, path: str, body: bytes | None, headers: Mapping[str, str], timeout: float, *, again: bool
    ) -> HttpResponse:
        from glasslog_host.http.http_client import ConnectionPool  # lazy: help needs no HTTP
        from glasslog_host.http.http_messages import BrokenOffError, NoResponseError

        pool, sent = ConnectionPool(self._address), {**self._headers, **headers}
        send = partial(pool.send, path, size_max=_RESPONSE_BYTES_MAX, body=body, headers=sent, silence=timeout)
        try:
            try:
                response = send()
            except BrokenOffError:
                if not again:
                    raise
                response = send()  # a node closes its connections between two epochs (specs/protocol/epochs.md, Y9)
            until = time.monotonic() + RATE_LIMIT_SECONDS
            while (pause := _read_rate_limit(response)) is not None and time.monotonic() < until:
                time.sleep(pause)
                response = send()
        except NoResponseError as error:
            raise self._explain(error) from error
        finally:
            pool.close()
        if response.is_diverted(path):
            raise RequestError("CLIENT-02", *response.explain_foreign(self._address), status=response.status)
        if not response.is_success or len(response.body) > _RESPONSE_BYTES_MAX:
            raise _problem(response, self._address)
        return response

    def _explain(self, error: NoResponseError) -> RequestError:
        from glasslog_host.http.http_routes import hide_login

        if isinstance(error.__cause__, PermissionError) and self._address.startswith("unix:"):
            step = "run the command as the user that runs the node"
            return RequestError("ACCESS-03", f"this user may not open {self._address}", step, status=0)
        cause = error.explain()
        fact = f"no answer from {hide_login(self._address)}: {cause.fact}"
        return RequestError("CLIENT-01", fact, cause.next_step or _advise(self._config), status=0)


def _advise(config: Path | None) -> str:
    """Return the next step for a node that does not answer."""
    if config is None:
        return "check the address, and that the node is running"
    run = format_command("node", "run", node=config)
    if ConfiguredNode.read(config).is_on_demand:
        return f"this node runs only while a command writes to its log. To run it as a service: {run}"
    return f"read its log to see why it stopped, or start it again: {run}"


def connect(
    config: Path | None, url: str | None, token_file: Path | None, *, write: bool = False, starts: bool = False
) -> NodeClient:
    """Return a client for the node that a command's options name. Errors are those of ``locate``.

    An on-demand node is started for writing or with ``starts``, but not merely to ask whether it runs.
    """
    return NodeClient(*locate(config, url, token_file, write=write), config=config, starts=write or starts)


def connect_admin(config: Path) -> NodeClient:
    """Return a client for administration: the node's admin socket if it has one, and otherwise its default token."""
    admin = ConfiguredNode.read(config).admin
    if admin is None:
        return connect(config, None, None, write=True)
    return NodeClient(admin, None, config=config, starts=True)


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
        RequestError: CLIENT-03 if the options name no node, or two.
        OperatingError: the configuration or the token cannot be read.
    """
    if (config is None) == (url is None):
        fact = "no node was given" if url is None else "two nodes were given"
        raise RequestError("CLIENT-03", fact, status=0)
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
            return node.get_json("/v1/status")
        except RequestError as error:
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


def _read_rate_limit(response: HttpResponse) -> float | None:
    """Return the seconds to wait if a rate limit refused the request, which was then not carried out.

    The limit is that of the token, or that of a reverse proxy.
    """
    if response.status != 429 or _problem(response, "").code not in ("ACCESS-05", "CLIENT-02"):
        return None
    if response.retry_after is None or response.retry_after > RATE_LIMIT_SECONDS:
        return None
    return max(response.retry_after, 0.1)


def _problem(response: HttpResponse, address: str) -> RequestError:
    try:
        if response.headers.get("content-type") == "application/concise-problem-details+cbor":
            return _concise_problem(response)
        value: dict[str, Any] = json.loads(response.body)
        return RequestError(str(value["code"]), str(value["fact"]), str(value["next"]), status=response.status)
    except (ValueError, TypeError, KeyError, ProtocolError):
        return RequestError("CLIENT-02", *response.explain_foreign(address), status=response.status)


def _concise_problem(response: HttpResponse) -> RequestError:
    """Parse a concise problem document, as the SCITT routes return it (specs/protocol/scrapi.md, E7)."""
    from glasslog.encoding import codec

    value = codec.decode(response.body, size_max=1 << 16)
    if not isinstance(value, dict):
        raise TypeError("a problem is a map")
    code, _, fact = str(value[-1]).partition(" ")
    return RequestError(code, fact, str(value[-2]).removeprefix("Next: "), status=response.status)
