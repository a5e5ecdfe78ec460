"""Which node is meant, and what lets a client write to it: an address and a token, or the node's configuration file."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from glasslog_host.errors import OperatingError
from glasslog_host.node_address import UNIX_PREFIX, ConfiguredNode
from glasslog_host.shell_commands import format_command


@dataclass(frozen=True, slots=True)
class NodeAddress:
    """``http://HOST:PORT`` or ``unix:PATH``, and the bearer token, None where there is none to be sent."""

    url: str
    token: str | None = field(default=None, repr=False)


def find_node(node: str, token_file: Path | None = None) -> NodeAddress:
    """Return the node that a person named: by address, or by the path of its configuration.

    Raises:
        OperatingError: CLIENT-03 it is neither; CLIENT-06 the token's file is missing, open to others or no token.
    """
    if node.startswith((UNIX_PREFIX, "http://", "https://")):
        return NodeAddress(node, None if token_file is None else _read_token(token_file))
    try:
        found = ConfiguredNode.read(Path(node))
    except OperatingError as error:
        fact = f"{node} is no address, and no node's configuration: {error.fact}"
        raise OperatingError("CLIENT-03", fact, "give http://HOST:PORT, unix:PATH or the node's config.toml") from error
    return NodeAddress(found.url, _read_token(token_file or found.token_file))


def spell_for_node(*words: object, **options: object) -> str:
    """Return a command for a node that is not known here, and what the reader puts in the place of CONFIG."""
    return f"{format_command(*words, **options, config='CONFIG')}, where CONFIG is your node's configuration file"


def _read_token(path: Path) -> str:
    from glasslog_host.keys import read_token

    try:
        return read_token(path)
    except OperatingError as error:
        step = error.next_step if error.code == "KEY-02" else None  # others are meant for a node's owner
        raise OperatingError("CLIENT-06", f"the node's token: {error.fact}", step) from error
