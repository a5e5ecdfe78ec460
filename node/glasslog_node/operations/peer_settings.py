"""Add peers or a token to a node's configuration file, keeping its comments and all other settings (epochs.md, Y3)."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Generator, Iterable
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from glasslog.reconfiguration.bootstrap import Card
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_write, write_atomically
from glasslog_host.files.locks import hold_lock
from glasslog_host.node_address import parse_config_file, read_config_file
from glasslog_node.config import parse_config

_HEADER = re.compile(r"\s*\[")


def add_peers(path: Path, cards: Iterable[Card], listen: str | None) -> bool:
    """Write these members' addresses and network keys, and the node's own address. Return whether the file changed.

    The node then no longer runs on demand, because its peers need it all the time.

    Raises:
        OperatingError: CONFIG-nn, the result would be invalid; CONFIG-22, the layout is unusual; FILE-nn.
    """
    settings = [] if listen is None else [("network", "listen", listen)]
    for card in cards:
        if card.address is not None:
            settings.append(("network.peers", card.member.name, card.address))
        settings.append(("network.keys", card.member.name, (card.member.network_key or b"").hex()))
    with _locked(path):
        data = read_config_file(path)
        before, wanted = parse_config_file(data, path), _apply(parse_config_file(data, path), settings)
        if wanted == before:
            return False
        parse_config(wanted, path)
        lines = data.decode("utf-8-sig", "replace").splitlines()
        lines = [line for line in lines if not _assigns(line, "on_demand")]
        for setting in settings:
            _set(lines, *setting)
        text = "\n".join([*lines, ""])
        with suppress(tomllib.TOMLDecodeError):
            if tomllib.loads(text) == wanted:
                write_atomically(path, text.encode())
                return True
    listed = "; ".join(f"{_quote(key)} = {_quote(value)} in [{table}]" for table, key, value in settings)
    step = f"remove on_demand if it is there, set {listed}, and restart the node"
    return refuse("CONFIG-22", f"{path} was not changed, because its [network] tables are not plain tables", step)


def set_checkpoint_keys(path: Path, uri: str) -> None:
    """Write the URI of the token with the checkpoint keys.

    Raises:
        OperatingError: CONFIG-22, the layout is unusual; FILE-nn.
    """
    assignment = f"checkpoint_keys = {_quote(uri)}"
    with _locked(path):
        data = read_config_file(path)
        lines = [
            line for line in data.decode("utf-8-sig", "replace").splitlines() if not _assigns(line, "checkpoint_keys")
        ]
        place = next((at + 1 for at, line in enumerate(lines) if _assigns(line, "name")), 0)
        lines.insert(place, assignment)
        text = "\n".join([*lines, ""])
        with suppress(tomllib.TOMLDecodeError):
            if tomllib.loads(text) == {**parse_config_file(data, path), "checkpoint_keys": uri}:
                write_atomically(path, text.encode())
                return
    step = f"put {assignment} before its first table, and run this again"
    refuse("CONFIG-22", f"{path} was not changed, because its layout is unusual", step)


@contextmanager
def _locked(path: Path) -> Generator[None]:
    with ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(path.with_name(f".{path.name}.lock"), wait=True))  # as `node token` does
        except OSError as error:
            raise cannot_write(path, error) from error
        yield


def _apply(config: dict[str, Any], settings: Iterable[tuple[str, str, str]]) -> dict[str, Any]:
    config.pop("on_demand", None)
    for table, key, value in settings:
        inner = config
        for name in table.split("."):
            inner = inner.setdefault(name, {})
        inner[key] = value
    return config


def _set(lines: list[str], table: str, key: str, value: str) -> None:
    """Replace or add one line of a table, and add the table if there is none."""
    header = re.compile(rf"\s*\[{re.escape(table)}\]\s*(#.*)?")
    start = next((at for at, line in enumerate(lines) if header.fullmatch(line)), None)
    assignment = f"{key if table == 'network' else _quote(key)} = {_quote(value)}"
    if start is None:
        lines += ["", f"[{table}]", assignment]
        return
    end = next((at for at in range(start + 1, len(lines)) if _HEADER.match(lines[at])), len(lines))
    found = next((at for at in range(start + 1, end) if _assigns(lines[at], key)), None)
    if found is not None:
        lines[found] = assignment
        return
    last = max(at for at in range(start, end) if lines[at].strip() and not lines[at].lstrip().startswith("#"))
    lines.insert(last + 1, assignment)


def _assigns(line: str, key: str) -> bool:
    return re.match(rf"""\s*(["']?){re.escape(key)}\1\s*=""", line) is not None


def _quote(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)
