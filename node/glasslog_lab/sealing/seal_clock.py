"""One sealed entry per period, run or no run, so that a lab's cadence shows nothing (specs/secrecy.md, X10).

``next_move`` is a pure function of the time and two numbers; ``tick`` carries it out: queue -> one item -> outbox ->
node. What was put into the outbox is sent again, under the same key, until it is taken, and nothing else is sent
meanwhile: after a downtime there is one item, never several.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass
from enum import Enum
from typing import Any

from glasslog.errors import DecodeError
from glasslog.sealing.commitments import decode_item
from glasslog_host.errors import OperatingError
from glasslog_host.files import destroy, make_private_folder, write_private
from glasslog_lab.sealing.vault import Vault, name_item, read_private

PERIOD_SECONDS = 3_600
_STATE_BYTES_MAX = 4_096
Send = Callable[[bytes, str], None]
"""Hands a body of sealed items to the node under an idempotency key; returns once it is durably taken."""


class Move(Enum):
    """What a tick does."""

    REST = "this period has its entry"
    RESEND = "send again what was not acknowledged"
    SEAL = "seal the period's entry and send it"


@dataclass(frozen=True, slots=True)
class ClockState:
    """``period`` of the last entry that was taken, from 0 at 1970; ``waiting``: the ID in the outbox."""

    period: int
    waiting: str | None


def next_move(now: int, period_seconds: int, state: ClockState) -> tuple[Move, int]:
    """Return what to do at ``now`` (seconds), and in which period; a clock set back makes it rest."""
    period = now // period_seconds
    if period <= state.period:
        return Move.REST, period
    return (Move.SEAL if state.waiting is None else Move.RESEND), period


def queue_item(vault: Vault, item: bytes) -> None:
    """Put a sealed item, which the vault keeps already, among those of the next period.

    Raises:
        OperatingError: FILE-08.
    """
    make_private_folder(vault.path / "queue")
    write_private(vault.path / "queue" / name_item(item), item)


def tick(vault: Vault, now: int, send: Send, *, period_seconds: int = PERIOD_SECONDS) -> Move:
    """Do what is due at ``now`` (seconds since 1970). To be called at least once a period, by a timer.

    Raises:
        OperatingError: SEAL-28, the clock's state or queue is damaged; FILE-nn; whatever ``send`` raises, and then the
            next tick sends the same again.
    """
    state = _read_state(vault)
    move, period = next_move(now, period_seconds, state)
    if move is Move.REST:
        return move
    if move is Move.SEAL:
        items = _queued(vault)
        name, _ = vault.keep_period(items)
        _write_state(vault, ClockState(state.period, name))
        for item in items:
            destroy(vault.path / "queue" / name_item(item))
    else:
        name = state.waiting or ""
        for item in vault.read(name).members:  # a crash may have come before they left the queue
            destroy(vault.path / "queue" / name_item(item))
    send(vault.read(name).content.item, f"period-{name}")
    _write_state(vault, ClockState(period, None))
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
            raise OperatingError("SEAL-28", f"{path} is no sealed item") from error
        items.append(item)
    return items


def _read_state(vault: Vault) -> ClockState:
    data = read_private(vault.path / "clock.json", _STATE_BYTES_MAX)
    if data is None:
        return ClockState(-1, None)
    with suppress(TypeError, ValueError, KeyError, RecursionError):
        said: dict[str, Any] = json.loads(data)
        if type(said["period"]) is int and isinstance(said["waiting"], str | None):
            return ClockState(**said)
    step = "wait out the period, then delete it: two entries in one period would show"
    raise OperatingError("SEAL-28", f"{vault.path}/clock.json is damaged", step)


def _write_state(vault: Vault, state: ClockState) -> None:
    write_private(vault.path / "clock.json", json.dumps(asdict(state)).encode(), replace=True)
