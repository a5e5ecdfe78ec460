"""The node status that ``/ready``, ``glasslog node status`` and the metrics share, so that they agree."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from enum import StrEnum


class State(StrEnum):
    """A node's overall state."""

    IDLE = "idle"  # nothing is to be done
    FINALIZING = "finalizing"
    WAITING = "waiting"  # for other validators
    FOUNDING = "founding"  # waiting, before the first height
    CATCHING_UP = "catching-up"
    RECOVERING = "recovering"  # lost state
    REFUSED = "refused"  # peers are connected to another process with the same keys
    HALTED = "halted"  # permanently, after evidence of more than f faulty validators
    FAILED = "failed"  # cannot write to its store, or sign with its token


@dataclass(frozen=True, slots=True)
class Cause:
    """A problem with a node and its remedy. ``state`` is the state that it puts the node in, if any.

    ``blocks`` means that the node is not ready, so clients should use another.
    """

    code: str
    fact: str
    next_step: str
    state: State | None = None
    blocks: bool = True

    def __str__(self) -> str:
        return f"{self.code} {self.fact}. Next: {self.next_step}"


@dataclass(frozen=True, slots=True)
class Accusation:
    """A member's proven equivocation: two conflicting signed messages (specs/protocol/consensus.md, A14)."""

    accused: str
    fault: str
    epoch: int


@dataclass(frozen=True, slots=True)
class PeerStatus:
    """A peer's status as this node sees it. ``clock_ms`` is its clock offset from the validators' common time."""

    name: str
    role: str
    jurisdiction: str
    connected: bool
    height: int | None
    round_trip_ms: float | None
    last_error: str | None
    standing: str | None = None  # votes, drains, closed or lost
    clock_ms: int | None = None
    link: int | None = None  # link protocol version of the last connection
    software: str | None = None
    rules: tuple[int, int] | None = None  # lowest and highest rules version that it supports


@dataclass(frozen=True, slots=True)
class RecoveryStatus:
    """The recovery progress of a node that lost its state (specs/protocol/consensus.md, A10)."""

    why: str | None
    needed: int  # number of validators that must reply
    answered: tuple[str, ...]
    goal: int | None  # the view that must pass next; None until enough have replied
    seconds: float  # since recovery began
    is_possible: bool  # False if too many validators lost their state


@dataclass(frozen=True, slots=True)
class CatchUpStatus:
    """The progress of a node that is behind. The rate and the estimate are None until they are known."""

    goal_height: int  # according to f + 1 validators
    heights_per_second: float | None
    seconds_left: int | None  # also None while the log grows as fast as this node fetches it


@dataclass(frozen=True, slots=True)
class WaitingChange:
    """An approved reconfiguration that has not taken effect, and the next validators that it waits for (RC3)."""

    fingerprint: str
    expires: str
    not_ready: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ScrubStatus:
    """A node's scrubs, and the damage that they and its reads have found (specs/protocol/storage.md, S26)."""

    is_running: bool
    ended_ms: int | None  # when the last scrub ended; None before the first
    due_ms: int  # when the next should begin, or the running one began
    damage_found: int
    unrepaired: int  # damaged places that no peer or mirror has supplied yet
    rebuilds: int


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """A snapshot of a node's status. None means unknown or not applicable."""

    name: str
    role: str
    jurisdiction: str
    network: str
    origin: str
    state: State
    epoch: int
    view: int
    height: int
    size: int
    root: bytes
    published: int
    spooled: int
    peers: tuple[PeerStatus, ...]
    causes: tuple[Cause, ...] = ()
    version: str | None = None
    rules: int = 1  # version of the log's rules in this epoch
    voting: bool | None = None  # None if it is not a validator
    final_time_ms: int | None = None  # of the last height
    standstill_seconds: float = 0.0  # time with pending work but no finalized height, or no checkpoint for it
    lag: int | None = None  # heights behind, according to f + 1 validators
    evidence: tuple[Accusation, ...] = ()
    store_bytes: int | None = None
    disk_free_bytes: int | None = None
    clock_ms: int | None = None  # this machine's offset from the validators' common time
    recovery: RecoveryStatus | None = None  # None unless state was lost
    store_growth_bytes: int | None = None  # in the last 24 hours
    disk_full_ms: int | None = None  # when the disk will be full at the current growth rate
    validators_spare: int | None = None  # how many more may fail before publishing stops
    catch_up: CatchUpStatus | None = None  # None unless the node is behind
    independence: Mapping[str, object] | None = None  # the label of this epoch (specs/protocol/log.md, L17)
    waiting_changes: tuple[WaitingChange, ...] = ()
    oldest_submission_seconds: float = 0.0  # since it was acknowledged, or last waited only for the byte budget
    budget_wait_seconds: int = 0  # until the author's byte budget has paid for all waiting entries
    rejected: int = 0  # acknowledged entries that can no longer be logged
    rejected_ms: int | None = None  # when the latest entry was rejected; None if ``rejected`` is 0
    submissions_lost_ms: int | None = None  # submissions before this time may be lost; None if none ever were
    scrub: ScrubStatus | None = None

    @property
    def unready(self) -> Cause | None:
        """The first problem that makes the node not ready, if any."""
        return next((cause for cause in self.causes if cause.blocks), None)


def status_value(status: NodeStatus) -> dict[str, object]:
    """Return a node's status as a JSON object."""
    return {
        **asdict(status),
        "root": status.root.hex(),
        "ready": status.unready is None,
        "why": [str(cause) for cause in status.causes],
        "causes": [cause_value(cause) for cause in status.causes],
    }


def cause_value(cause: Cause) -> Mapping[str, object]:
    """Return a problem as a JSON object."""
    return {"code": cause.code, "fact": cause.fact, "next": cause.next_step, "blocks": cause.blocks}
