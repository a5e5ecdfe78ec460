"""Read a node's address and token path from its configuration file, and parse network addresses."""

from __future__ import annotations

import ipaddress
import re
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import TextError, parse_table

UNIX_PREFIX = "unix:"
ADMIN_BIND = "unix:admin.sock"  # the default of ``http.admin_bind``
_CONFIG_BYTES_MAX = 1 << 20
_RIGHT_FILE = "pass the right configuration file with --node FILE"


@dataclass(frozen=True, slots=True)
class ConfiguredNode:
    """A node's URL (``http://HOST:PORT`` or ``unix:PATH``) and the paths of its token, genesis and store."""

    url: str
    token_file: Path | None  # None if the default token is disabled
    genesis: Path
    data: Path
    admin: str  # the admin socket, as ``unix:PATH``
    is_on_demand: bool = False  # commands start the node while they need it

    @classmethod
    def read(cls, path: Path) -> ConfiguredNode:
        """Read these settings from a node's configuration, without validating the rest.

        Raises:
            OperatingError: as ``read_config``; CONFIG-03, CONFIG-05 or CONFIG-06, an address is missing or invalid.
        """
        table, base = read_config(path), path.absolute().parent
        found = table.get("http")
        http = cast("dict[str, object]", found) if isinstance(found, dict) else {}
        if not isinstance(configured := http.get("bind"), str):
            raise OperatingError(
                "CONFIG-03", f"{path} has no http.bind, the address at which clients reach a node", _RIGHT_FILE
            )
        bind = anchor_bind(configured, base)
        try:
            is_local = is_loopback(bind)
        except ValueError as error:
            raise OperatingError("CONFIG-05", f"{path}: http.bind is {error}") from error
        if not is_local and http.get("allow_remote") is not True:  # a typo could send the token to another host
            raise OperatingError("CONFIG-06", f"{path}: http.bind is not loopback, and allow_remote is not set")
        url = bind if bind.startswith(UNIX_PREFIX) else f"http://{bind}"
        genesis, data = (base / str(table.get(key, key)) for key in ("genesis", "data"))
        token_file = None if http.get("token_scopes") == [] else base / str(http.get("token_file", "token"))
        admin = http.get("admin_bind", ADMIN_BIND)
        if not isinstance(admin, str) or not admin.startswith(UNIX_PREFIX):
            raise OperatingError("CONFIG-05", f"{path}: http.admin_bind is not unix:PATH")
        admin = anchor_bind(admin, base)
        return cls(url, token_file, genesis, data, admin, is_on_demand=table.get("on_demand") is True)


def read_config(path: Path) -> dict[str, Any]:
    """Parse a configuration file as TOML.

    Raises:
        OperatingError: FILE-01 it cannot be read, FILE-09 it is too large, CONFIG-02 it is not TOML.
    """
    return parse_config_file(read_config_file(path), path)


def read_config_file(path: Path) -> bytes:
    """Return a configuration file's bytes. Errors are those of ``read_config``."""
    return read_small(path, _CONFIG_BYTES_MAX, _RIGHT_FILE)


def parse_config_file(data: bytes, path: Path) -> dict[str, Any]:
    """Parse the bytes of the configuration file ``path``. Errors are those of ``read_config``."""
    try:
        table = parse_table(data)
    except TextError as error:
        raise OperatingError("CONFIG-02", f"{path} {error.fact}", error.next_step) from error
    _remember_paths(table, path.absolute().parent)
    return table


def _remember_paths(table: dict[str, Any], base: Path) -> None:
    """Record which paths are this node's. Every command that works for a node reads its configuration first."""
    from glasslog_host.files.node_owner import remember_node  # a verdict needs no code that writes

    found = table.get("http")
    http = cast("dict[str, object]", found) if isinstance(found, dict) else {}
    binds = [str(value) for key, value in http.items() if key.endswith("bind")]
    others = [base / bind.removeprefix(UNIX_PREFIX) for bind in binds if bind.startswith(UNIX_PREFIX)]
    if "audit_log" in http:
        others.append(base / str(http["audit_log"]))
    keys, data = (base / str(table.get(key, key)) for key in ("keys", "data"))
    with suppress(ValueError):  # a path with a zero byte, which the caller reports
        remember_node(base, keys, data, others)


def anchor_bind(bind: str, base: Path) -> str:
    """Return a bind address with any relative Unix socket path resolved against ``base``."""
    path = bind.removeprefix(UNIX_PREFIX)
    return f"{UNIX_PREFIX}{base / path}" if path and path != bind else bind


def split_address(value: str) -> tuple[str, int]:
    """Split ``host:port`` or ``[v6]:port``; the host is an IP address or a DNS name.

    A name may be absolute, as in Kubernetes, or have an underscore, as a Compose service may.

    Raises:
        ValueError: not such an address.
    """
    host, colon, port = value.rpartition(":")
    bracketed = host.startswith("[") and host.endswith("]")
    host = host[1:-1] if bracketed else host
    is_number = port.isascii() and port.isdigit() and len(port) <= 5
    if not colon or not host or not is_number or not 1 <= int(port) <= 65_535:
        raise ValueError("not host:port with a port of 1 to 65535")
    if bracketed or ":" in host:
        if not bracketed:
            raise ValueError("an IPv6 address needs brackets: [::1]:7001")
        ipaddress.IPv6Address(host)
    elif not re.fullmatch(r"\w([\w.-]{0,252}\w)?\.?", host, re.ASCII):
        raise ValueError(f"{host!r} is neither an IP address nor a host name")
    return host, int(port)


def is_loopback(bind: str) -> bool:
    """Return whether only processes on this machine can reach a bind address."""
    if bind.startswith(UNIX_PREFIX):
        return True
    host, _ = split_address(bind)
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.removesuffix(".") == "localhost"
