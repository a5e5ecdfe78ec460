"""The light client's errors, each with a code and a next step (specs/protocol/light-client.md).

``LightError`` and most of its subclasses mean that some input failed verification. ``UnknowableError`` means that no
proof could establish a claim without the whole log (U9).
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum
from typing import TYPE_CHECKING

from glasslog.errors import ProtocolError

if TYPE_CHECKING:
    from glasslog.audit.fork_proof import Fork


class LightError(ProtocolError):
    """The input failed verification. The light client's trusted state is unchanged."""

    def __str__(self) -> str:
        return f"{self.code} {self.fact}. Next: {self.next_step}"


class EpochError(LightError):
    """The input belongs to an epoch whose validators the light client does not know."""


class RollbackError(LightError):
    """A log served a smaller checkpoint than one that was seen before.

    Attributes:
        seen: The signed checkpoint that was seen before.
        served: The smaller signed checkpoint.
    """

    def __init__(self, fact: str, seen: bytes, served: bytes) -> None:
        super().__init__("LIGHT-05", fact)
        self.seen, self.served = seen, served


class ForkError(LightError):
    """Quorums signed two inconsistent checkpoints: the log has forked.

    Attributes:
        fork: The two signed checkpoints and the proof that they conflict.
        tiles: The tiles that give the larger log's root at the smaller size, by tlog-tiles path.
    """

    def __init__(self, fact: str, fork: Fork, tiles: Mapping[str, bytes]) -> None:
        super().__init__("LIGHT-06", fact)
        self.fork, self.tiles = fork, tiles


class UnknowableError(LightError):
    """The caller asked for a guarantee that no proof bundle or checkpoint can give without the whole log."""


class Claim(Enum):
    """A property that a caller may want to rely on, beyond the fact that an attestation was logged (U9)."""

    CONTENT = "what the entry says is known here"
    TRUE = "the statement is true"
    COMPLETE = "this is everything that was said about it"
    STANDING = "nothing later withdraws or corrects it"
    NEWEST = "there is no newer checkpoint"
    ONE_HISTORY = "nobody was shown another history"


UNKNOWABLE = {
    Claim.CONTENT: ("LIGHT-20", "the entry is sealed: only a commitment is in the log"),
    Claim.TRUE: ("LIGHT-21", "a log shows who attested what and when, never that it is true"),
    Claim.COMPLETE: ("LIGHT-22", "a bundle shows one entry, and no proof shows that there is no other"),
    Claim.STANDING: ("LIGHT-23", "later attestations are in other entries, which were not read"),
    Claim.NEWEST: ("LIGHT-24", "the server may withhold a newer checkpoint"),
    Claim.ONE_HISTORY: ("LIGHT-25", "this client cannot see what other clients were shown"),
}
"""The error code and reason for each unprovable claim. Only CONTENT can be proved, by revealing the entry."""
