"""Log exactly one commitment per period, so that timing reveals nothing about a lab (specs/protocol/secrecy.md, X10).

``next_move`` decides and ``tick`` acts: it combines the queued items into one commitment and sends it. An
unacknowledged commitment is resent under the same key before anything else, so downtime never causes a burst.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from enum import Enum
from typing import Any

from glasslog.errors import DecodeError
from glasslog.sealing.commitments import decode_item
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import destroy, make_private_folder, write_private
from glasslog_lab.sealing.vault import Vault, VaultEntry, name_item, read_private

PERIOD_SECONDS = 3_600
_STATE_BYTES_MAX = 4_096
Send = Callable[[bytes, str], None]
"""A function that submits commitments under an idempotency key and returns once the node has stored them."""


class Move(Enum):
    """The action that one heartbeat tick takes: nothing, resend, or send the period's commitment."""

    REST = "this period has its entry"
    RESEND = "send again what was not acknowledged"
    SEAL = "seal the period's entry and send it"


@dataclass(frozen=True, slots=True)
class ClockState:
    """Heartbeat state: the last ``period`` (since 1970) with an accepted entry, and any unacknowledged vault ID.

    ``seconds`` is the length of that period, if it is known.
    """

    period: int
    waiting: str | None
    seconds: int | None = None


def next_move(now: int, period_seconds: int, state: ClockState) -> tuple[Move, int]:
    """Return the heartbeat action due at Unix time ``now``, and the period. A clock set back causes no action."""
    period = now // period_seconds
    last_end = (state.period + 1) * (state.seconds or period_seconds)
    if now < last_end:
        return Move.REST, period
    return (Move.SEAL if state.waiting is None else Move.RESEND), period


def queue_item(vault: Vault, item: bytes) -> None:
    """Queue a commitment that is already in the vault for the next period's entry; raises FILE-08."""
    make_private_folder(vault.path / "queue")
    write_private(vault.path / "queue" / name_item(item), item)


def find_period(vault: Vault, item: bytes) -> VaultEntry | None:
    """Return the period's batch that has a queued commitment, if any does; raises as ``Vault.read``."""
    if not (vault.path / "clock.json").exists():
        return None
    return next((entry for entry in map(vault.read, vault.names()) if item in entry.members), None)


def tick(vault: Vault, now: int, send: Send, *, period_seconds: int = PERIOD_SECONDS) -> Move:
    """Take the action due at Unix time ``now``. A timer must call this at least once per period.

    Raises:
        OperatingError: SEAL-28 damaged state or queue; FILE-nn; any error of ``send``, which the next tick retries.
    """
    state = _read_state(vault)
    move, period = next_move(now, period_seconds, state)
    if move is Move.REST:
        return move
    if move is Move.SEAL:
        items = _queued(vault)
        name, _ = vault.keep_period(items)
        _write_state(vault, replace(state, waiting=name))
        for item in items:
            destroy(vault.path / "queue" / name_item(item))
    else:
        name = state.waiting or ""
        for item in vault.read(name).members:  # a crash may have left them in the queue
            destroy(vault.path / "queue" / name_item(item))
    send(vault.read(name).content.item, f"period-{name}")
    _write_state(vault, ClockState(period, None, period_seconds))
    return move


def _queued(vault: Vault) -> list[bytes]:
    make_private_folder(vault.path / "queue")
    items: list[bytes] = []
    for path in sorted((vault.path / "queue").iterdir()):
        if path.name.startswith("."):
            continue
        item = read_private(path, 128) or b""
        try:
            decode_item(item)
        except DecodeError as error:
            raise OperatingError("SEAL-28", f"{path} is not a valid commitment") from error
        items.append(item)
    return items


def _read_state(vault: Vault) -> ClockState:
    data = read_private(vault.path / "clock.json", _STATE_BYTES_MAX)
    if data is None:
        return ClockState(-1, None)
    with suppress(TypeError, ValueError, KeyError, RecursionError):
        fields: dict[str, Any] = json.loads(data)
        has_numbers = type(fields["period"]) is int and isinstance(fields.get("seconds"), int | None)
        if has_numbers and isinstance(fields["waiting"], str | None):
            return ClockState(**fields)
    step = "delete it after this period ends: two entries in one period would stand out"
    raise OperatingError("SEAL-28", f"{vault.path}/clock.json is damaged", step)


def _write_state(vault: Vault, state: ClockState) -> None:
    write_private(vault.path / "clock.json", json.dumps(asdict(state)).encode(), replace=True)
