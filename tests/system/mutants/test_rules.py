"""Rules that no seed can see broken, for the network makes up for it: each tried on one replica."""

from __future__ import annotations

import pytest

from glasslog.consensus.config import ReplicaConfig, Timing
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.effects import Effect, Now, PeerMessage, Send
from glasslog.consensus.messages import Message, RecoveryReply, RecoveryRequest
from glasslog.consensus.replica import Replica
from system.simulation.suite import CheapNotes, make_network, signer, verify

pytestmark = pytest.mark.unit

NETWORK = make_network(4)


def boot(*, lost: bool = False) -> Replica:
    durable = DurableState.fresh(NETWORK.genesis)
    durable.lost = lost
    config = ReplicaConfig("v0", verify, CheapNotes(NETWORK.validators), signer("v0", "vote"), b"n" * 16)
    replica = Replica(config, durable)
    replica.start(Now(0, 10_000_000))
    return replica


def hear(replica: Replica, message: Message) -> list[Effect]:
    return replica.step(Now(1, 10_000_001), PeerMessage("v1", message))


def test_timer_is_capped() -> None:
    """A6: however many views were lost, the next timer ends."""
    timing = Timing()
    timers = [timing.timeout_at(depth) for depth in range(100)]
    assert timers == sorted(timers)
    assert timers[-1] == timing.timeout_max < 2 * timers[6]


def test_who_lost_its_state_answers_nobody_who_asks() -> None:
    """A10: else more than f that lost theirs would help one another to forget, instead of halting."""
    question = RecoveryRequest(b"q" * 16, None)
    answers = [
        [effect for effect in hear(boot(lost=lost), question) if isinstance(effect, Send)] for lost in (False, True)
    ]
    assert [isinstance(answer.message, RecoveryReply) for answer in answers[0]] == [True]
    assert answers[1] == []
