"""Add peers or a token to a node's configuration file, keeping its comments and all other settings (epochs.md, Y3)."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable
from contextlib import ExitStack, contextmanager
from pathlib import Path

from glasslog.reconfiguration.bootstrap import Card
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_write, write_atomically
from glasslog_host.files.locks import hold_lock
from glasslog_host.files.toml_editing import Table, edit_toml, open_table
from glasslog_host.node_address import parse_config_file, read_config_file
from glasslog_host.text_files import TextError
from glasslog_node.config import parse_config


def add_peers(path: Path, cards: Iterable[Card], listen: str | None) -> bool:
    """Write these members' addresses and network keys, and the node's own address. Return whether the file changed.

    The node then no longer runs on demand, because its peers need it all the time.

    Raises:
        OperatingError: CONFIG-nn, the result would be invalid; CONFIG-22, the file cannot be edited; FILE-nn.
    """
    peers = list(cards)

    def change(config: Table) -> None:
        config.pop("on_demand", None)
        if listen is not None:
            open_table(config, "network")["listen"] = listen
        for card in peers:
            if card.address is not None:
                open_table(config, "network", "peers")[card.member.name] = card.address
            open_table(config, "network", "keys")[card.member.name] = (card.member.network_key or b"").hex()

    return _edit(path, change)


def set_checkpoint_keys(path: Path, uri: str) -> None:
    """Write the URI of the token with the checkpoint keys. Raises as ``add_peers``."""
    _edit(path, lambda config: config.update(checkpoint_keys=uri))


def _edit(path: Path, change: Callable[[Table], object]) -> bool:
    with _locked(path):
        data = read_config_file(path)
        before, wanted = parse_config_file(data, path), parse_config_file(data, path)
        change(wanted)
        if wanted == before:
            return False
        parse_config(wanted, path)
        try:
            write_atomically(path, edit_toml(data, change))
        except TextError as error:
            refuse("CONFIG-22", f"{path} was not changed, because it {error.fact}", "write it as plain TOML tables")
    return True


@contextmanager
def _locked(path: Path) -> Generator[None]:
    with ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(path.with_name(f".{path.name}.lock"), wait=True))  # as `node token` does
        except OSError as error:
            raise cannot_write(path, error) from error
        yield
