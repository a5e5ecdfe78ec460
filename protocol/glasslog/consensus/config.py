"""A replica's configuration: its identity, signing and verification functions, and timeouts."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from glasslog.consensus.messages import Cosignature
from glasslog.crypto.identity import Verify
from glasslog.ledger.membership import Membership


class NoteScheme(Protocol):
    """An interface for verifying cosignatures and assembling signed checkpoints; the simulator has a cheap one."""

    def of_epoch(self, members: Membership) -> NoteScheme:
        """Return the scheme of the same log for another epoch's validators."""
        ...

    def verify(self, cosignature: Cosignature) -> bool:
        """Return whether all three signatures are the named validator's on the named checkpoint."""
        ...

    def make_note(self, size: int, root: bytes, cosignatures: Sequence[Cosignature]) -> bytes:
        """Return the signed checkpoint with these cosignatures."""
        ...

    def read_note(self, data: bytes) -> list[Cosignature]:
        """Return a signed checkpoint's cosignatures, unverified, or raise ``ProtocolError``."""
        ...


@dataclass(frozen=True, slots=True)
class Timing:
    """Consensus timeouts and delays, in milliseconds. They affect liveness and speed, never safety."""

    delay: int = 200  # the usual upper bound on a message between two live validators
    fetch: int = 600  # the usual upper bound on fetching a proposal's blocks (A6)
    timeout_max: int = 15_000  # a view's timer never grows beyond this (A6)
    timeout_growth: float = 1.5  # per unfinalized view (A6)
    pace: int = 120  # between two heights under load: at most about 8 heights a second
    pace_light: int = 20  # between two small heights, whose latency matters more than their cost
    light: int = 512  # a height with fewer entries is small
    without_haves: int = 64 << 10  # bytes of blocks in a proposal that need no Haves; the leader can serve them (A9)
    have_wait: int = 200  # f+1 Haves this old are enough to propose a block (A9)
    fetch_grace: int = 60  # a proposed block may still be in flight from its author
    flow: int = 250  # a proposed block is assumed in flight if its author's last block came this recently
    have_flow: int = 1_000  # the same for a block that is known only from Haves
    fetch_retry: int = 700  # allowed for any response, besides the time for its size (A23)
    far_behind: int = 64  # heights; a replica this far behind only catches up, and is skipped as leader (A22, A27)
    once: int = 3_000  # an author does not resend a block that it sent this recently (A9)
    standstill: int = 2_000  # without progress while there is work, everything unfinished is resent (A7)
    inactive: int = 5_000  # a validator not heard for this long is skipped as leader (A6)
    status: int = 2_000  # between two status messages
    recovery_pace: int = 8_000  # minimum pause before a peer's recovery request advances views again; doubles (A12)
    cosign_rest: int = 30_000  # after state loss, the wait before cosigning a height that may have been cosigned (A10)
    drain_max: int = 60_000  # once a quorum is draining, every validator closes within this time (Y5)
    gather: int = 500  # late cosignatures are added to a published checkpoint in batches this far apart (log.md, L15)
    burst: int = 16  # checkpoints in quick succession; then one per ``gather``, unless a local entry waits (L15)
    proof_of_life: int = 10_000  # an idle validator cosigns the same checkpoint again (specs/protocol/log.md, L9)

    @property
    def timeout(self) -> int:
        """The base view timeout: the time allowed for fetching blocks plus three message delays (A6)."""
        return self.fetch + 3 * self.delay

    def timeout_at(self, depth: int) -> int:
        """Return the view timeout after *depth* unfinalized views, which grows up to a cap (A6)."""
        return min(self.timeout_max, int(self.timeout * self.timeout_growth ** min(depth, 40)))


@dataclass(frozen=True, slots=True)
class ReplicaConfig:
    """A replica's identity and cryptographic functions in one epoch. ``sign_vote`` is None if it does not vote.

    ``cosigners_before`` are the previous epoch's, if any, which sign the epoch transition (epochs.md, Y11).
    ``detects_rollback`` turns on A20 and A21. Nodes set it; tests also run without it, as safety must not depend on it.
    """

    name: str
    verify: Verify
    cosigners: NoteScheme
    sign_vote: Callable[[bytes], bytes] | None
    boot_nonce: bytes  # 16 bytes, new at every start, so that replies to an earlier process are ignored
    timing: Timing = Timing()
    cosigners_before: NoteScheme | None = None
    detects_rollback: bool = False
