"""How commands reach a node: by its configuration file, or by address and token file."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from glasslog.errors import ProtocolError
from glasslog_host.commands import spell_command
from glasslog_host.errors import RequestError
from glasslog_host.node_address import ConfiguredNode

if TYPE_CHECKING:
    from glasslog_cli.node.exchange import Response

CONFIG_HELP = "The node's configuration file."
URL_HELP = "The node's address instead: http://127.0.0.1:8001 or unix:/path."
STARTING_SECONDS = 60.0  # within which a node that was just started answers, also on a slow disk
TOKEN_HELP = "With --url: the file that holds the node's token."  # noqa: S105 - a line of help


class NodeClient:
    """Asks one node. Every failure is a ``RequestError`` that says whose it is."""

    def __init__(self, address: str, token: str | None, *, timeout: float = 30.0, config: Path | None = None) -> None:
        """``config`` is the node's own, where its address comes from there."""
        self._address = address
        self._if_silent = (
            "check the address, and that the node runs"
            if config is None
            else f"read in its log what ended it, or start it again: {spell_command('node', 'run', config=config)}"
        )
        self._headers = {"accept": "*/*"} | ({} if token is None else {"authorization": f"Bearer {token}"})
        self._timeout = timeout

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """Nothing stays open: each request has a connection of its own."""

    def get(self, path: str, *, timeout: float | None = None, headers: Mapping[str, str] | None = None) -> Response:
        """Return the answer to a GET.

        Raises:
            RequestError: the node's own problem document, or CLIENT-01, it does not answer.
        """
        return self._ask(path, None, headers or {}, self._timeout if timeout is None else timeout, again=True)

    def post(self, path: str, body: bytes, headers: Mapping[str, str], *, again: bool = False) -> Response:
        """Return the answer to a POST; errors as ``get``. ``again``: it does no harm if the node gets it twice."""
        return self._ask(path, body, headers, self._timeout, again=again)

    def _ask(
        self, path: str, body: bytes | None, headers: Mapping[str, str], timeout: float, *, again: bool
    ) -> Response:
        from glasslog_cli.node.exchange import BrokenOffError, NoAnswerError, exchange  # `--help` does without HTTP

        ask = partial(exchange, self._address, path, body, {**self._headers, **headers}, timeout)
        try:
            try:
                response = ask()
            except BrokenOffError:
                if not again:
                    raise
                response = ask()  # between two epochs a node ends its connections (specs/epochs.md, Y9)
        except NoAnswerError as e:
            raise RequestError("CLIENT-01", f"no answer from {self._address}: {e}", self._if_silent, status=0) from e
        if response.status_code >= 400:
            raise _problem(response, self._address)
        return response


def connect(config: Path | None, url: str | None, token_file: Path | None, *, write: bool = False) -> NodeClient:
    """Return a client for the node that a command's options name; errors as ``locate``."""
    return NodeClient(*locate(config, url, token_file, write=write), config=config)


def locate(
    config: Path | None, url: str | None, token_file: Path | None, *, write: bool = True
) -> tuple[str, str | None]:
    """Return the address and the token of the node that a command's options name; no token unless for writing.

    Raises:
        RequestError: CLIENT-03, the options name no node.
        OperatingError: the configuration or the token cannot be read.
    """
    if (config is None) == (url is None):
        raise RequestError("CLIENT-03", "name one node", status=0)
    if config is not None:
        node = ConfiguredNode.read(config)
        url, token_file = node.url, node.token_file if write else None
    if token_file is None:
        return url or "", None
    from glasslog_host.keys import read_token  # not above: what only reads does without libsodium

    return url or "", read_token(token_file)


def ask_status(node: NodeClient, *, is_starting: bool = False) -> dict[str, Any]:
    """Return what a node says of itself. One that may be starting has a minute to answer.

    Raises:
        RequestError: as ``NodeClient.get``.
    """
    deadline = time.monotonic() + (STARTING_SECONDS if is_starting else 0)
    while True:
        try:
            status: dict[str, Any] = node.get("/v1/status").json()
        except RequestError as error:
            if error.code != "CLIENT-01" or time.monotonic() >= deadline:
                raise
            time.sleep(0.5)
        else:
            return status


def find_policy(config: Path | None) -> Path | None:
    """Return the policy beside the genesis that a node's configuration names, where `testnet new` puts it."""
    if config is None:
        return None
    policy, here = ConfiguredNode.read(config).genesis.resolve().with_name("policy"), Path.cwd()
    if not policy.is_file():
        return None
    return policy.relative_to(here) if policy.is_relative_to(here) else policy


def _problem(response: Response, address: str) -> RequestError:
    try:
        if response.headers.get("content-type") == "application/concise-problem-details+cbor":
            return _concise_problem(response)
        value: dict[str, Any] = json.loads(response.content)
        return RequestError(str(value["code"]), str(value["fact"]), str(value["next"]), status=response.status_code)
    except (ValueError, TypeError, KeyError, ProtocolError):
        fact = f"{address} answered {response.status_code}, not as a glasslog node does"
        return RequestError("CLIENT-02", fact, status=response.status_code)


def _concise_problem(response: Response) -> RequestError:
    """Read a problem of the SCITT paths (specs/scrapi.md, E7)."""
    from glasslog import codec

    value = codec.decode(response.content, size_max=1 << 16)
    if not isinstance(value, dict):
        raise TypeError("a problem is a map")
    code, _, fact = str(value[-1]).partition(" ")
    return RequestError(code, fact, str(value[-2]).removeprefix("Next: "), status=response.status_code)
