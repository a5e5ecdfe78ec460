"""Resolve a ``--node`` value, an address or a configuration file, to a URL and an API token."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from glasslog_host.errors import OperatingError
from glasslog_host.node_address import UNIX_PREFIX, ConfiguredNode
from glasslog_host.shell_commands import format_command


@dataclass(frozen=True, slots=True)
class NodeAddress:
    """A node's URL (``http://HOST:PORT`` or ``unix:PATH``) and its bearer token, if any."""

    url: str
    token: str | None = field(default=None, repr=False)
    admin: str | None = None  # the admin socket, for what the default token may not submit
    on_demand: Path | None = None  # the configuration file, if the node must be started before it is used


def find_node(node: str, token_file: Path | None = None) -> NodeAddress:
    """Resolve a node's address or the path of its configuration file.

    Raises:
        OperatingError: CLIENT-03 it is neither; CLIENT-06 the token file is missing, not private or malformed.
    """
    if node.startswith((UNIX_PREFIX, "http://", "https://")):
        return NodeAddress(node, None if token_file is None else _read_token(token_file))
    try:
        found = ConfiguredNode.read(Path(node))
    except OperatingError as error:
        fact = f"{node} is neither an address nor a node's configuration: {error.fact}"
        raise OperatingError("CLIENT-03", fact, "give http://HOST:PORT, unix:PATH or the node's config.toml") from error
    on_demand = Path(node).absolute() if found.is_on_demand else None
    if token_file is not None:
        return NodeAddress(found.url, _read_token(token_file), on_demand=on_demand)
    token = None if found.token_file is None else _read_token(found.token_file)
    return NodeAddress(found.url, token, found.admin, on_demand)


def format_node_command(*words: object, **options: object) -> str:
    """Format a suggested command with a CONFIG placeholder for the node, and explain the placeholder."""
    return f"{format_command(*words, **options, node='CONFIG')}, where CONFIG is your node's configuration file"


def _read_token(path: Path) -> str:
    from glasslog_host.keys.key_files import read_token

    try:
        return read_token(path)
    except OperatingError as error:
        step = error.next_step if error.code == "KEY-02" else None  # other advice is for the node's operator
        raise OperatingError("CLIENT-06", f"the node's token: {error.fact}", step) from error
