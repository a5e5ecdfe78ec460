"""Keep the only validator of a log from continuing with an old state (specs/protocol/storage.md, S17)."""

from __future__ import annotations

import shlex
from contextlib import suppress
from pathlib import Path

import trio

from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import Genesis
from glasslog.trust.policy import make_policy
from glasslog_host.errors import OperatingError, StoreError
from glasslog_host.files.file_io import read_small, write_atomically
from glasslog_host.files.genesis_file import NetworkGenesis
from glasslog_host.files.last_checkpoint import (
    find_signing_time,
    locate_last_checkpoint,
    read_last_size,
    read_last_time,
)
from glasslog_host.shell_commands import format_command
from glasslog_node.config import NodeConfig
from glasslog_node.operations.reconfiguration import read_epochs
from glasslog_store.lmdb_environment import store_exists
from glasslog_store.store import Store, find_state_loss

_SAVE_SECONDS = 1.0


def explain_state_loss(data: Path, reason: str, config: Path | None = None) -> OperatingError:
    """Return the error for the only validator's lost state, with the commands that restore it."""
    kept = [f"{data}.lost"] if store_exists(data) else []
    restore = format_command("node", "restore", *kept, "COPY...", node=config or "FILE")
    away = "".join(f"{shlex.join(['mv', str(data), target])} && " for target in kept)
    return OperatingError(
        "VOTE-12",
        f"the log's only validator lost its state ({reason}), and continuing could fork the log",
        "if the node was moved, leave this old copy stopped. Otherwise, restore it from every backup, mirror and proof "
        f"file that you have: {away}{restore}",
    )


def check_state(config: NodeConfig, network: NetworkGenesis, source: Path | None) -> None:
    """Refuse to start a node that would wait forever for other validators. ``source`` is its configuration file.

    A node with peers may start, because they can show it an epoch with more validators.

    Raises:
        OperatingError: VOTE-12.
    """
    if config.network.peers or config.network.keys:
        return
    reason = None
    with suppress(StoreError):  # the store's creation was interrupted, or opening it will report the error
        if read_epochs(config)[-1].members.independence.operator == config.name:
            reason = find_state_loss(config.data, network.leaves)
    if reason is not None:
        raise explain_state_loss(config.data, reason, source)


async def keep_last_checkpoint(store: Store, config: NodeConfig, genesis: Genesis) -> None:
    """As a log's only validator, save the published checkpoint beside the store, each second and when stopping."""
    if store.epochs()[-1].members.independence.operator != config.name:
        return
    await trio.to_thread.run_sync(_delete_if_damaged, store, config.data, genesis)
    try:
        while True:
            await trio.to_thread.run_sync(_save_checkpoint, store, config.data)
            await trio.sleep(_SAVE_SECONDS)
    finally:
        _save_checkpoint(store, config.data)


def _delete_if_damaged(store: Store, data: Path, genesis: Genesis) -> None:
    """Delete a saved checkpoint that no epoch's validators signed. With too large a size, it would stay for good."""
    path = locate_last_checkpoint(data)
    with suppress(OperatingError, OSError):
        saved = read_small(path, NOTE_BYTES_MAX)
        for epoch in reversed(store.epochs()):
            with suppress(ProtocolError):
                make_policy(genesis.origin, genesis.network, epoch.members).check(Note.parse(saved))
                return
        if not store.state_lost:  # otherwise it may be of an epoch that the store lacks
            path.unlink()


def _save_checkpoint(store: Store, data: Path) -> None:
    with suppress(OperatingError):  # the node's status reports a failing disk
        if (published := store.published()) is None:
            return
        # The time is saved too, so that the next start can notice a jump of the clock.
        signed = find_signing_time(Note.parse(published.note))
        if (published.size, signed) > (read_last_size(data), read_last_time(data)):
            write_atomically(locate_last_checkpoint(data), published.note)
