"""Let the command line ask before something private is pinned, and print next steps. Python callers get notes."""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass


@dataclass(slots=True)
class Dialogue:
    """What passes between ``pin`` and its user, other than the public arguments and the result.

    Attributes:
        confirm: Asks a question that is answered with yes or no; None if nobody can be asked.
        pin_command: The command that pins all that an allowlist also needs; None if it needs nothing.
        verifiable: The address or location of the first new pin that verifies there as it is.
    """

    confirm: Callable[[str], bool] | None = None
    pin_command: str | None = None
    verifiable: str | None = None


_dialogue = ContextVar[Dialogue | None]("dialogue", default=None)


@contextmanager
def holding_dialogue(confirm: Callable[[str], bool] | None) -> Generator[Dialogue]:
    """Yield the dialogue of a call of ``pin`` inside the block."""
    token = _dialogue.set(dialogue := Dialogue(confirm))
    try:
        yield dialogue
    finally:
        _dialogue.reset(token)


def find_dialogue() -> Dialogue:
    """Return the dialogue that the caller holds, or else one in which nobody takes part."""
    return _dialogue.get() or Dialogue()
