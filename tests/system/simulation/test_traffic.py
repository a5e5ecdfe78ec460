"""What a network sends where nothing goes wrong: each thing once, and nothing that only mends (A7, A9; wire.md, W6)."""

from __future__ import annotations

from collections import Counter

import pytest

from glasslog.consensus.messages import BlockBody, Certificate, CheckpointMessage, Message, NoteRequest
from system.simulation.stage import LATENCY, Stage
from system.simulation.swarm import Swarm

pytestmark = pytest.mark.journey

HEIGHTS = 40  # over two statuses


class Counted(Stage):
    def __init__(self, validators: int) -> None:
        self.sent: Counter[tuple[type, str]] = Counter()
        super().__init__(validators, faulty=None, observer=False)

    def send(self, sender: str, receiver: str, message: Message) -> None:
        self.sent[type(message), receiver] += 1
        super().send(sender, receiver, message)


@pytest.mark.parametrize("validators", [4, 13])
def test_calm_network_sends_bodies_once_and_certificates_only_to_members_without_a_vote(validators: int) -> None:
    stage = Counted(validators)
    stage.do("run", ["110"])  # so that no status crosses a vote, which peers would answer with certificates
    for _ in range(HEIGHTS):
        stage.do("seal", ["lab"])
        stage.do("run", ["110"])
    stage.do("run", ["1000"])
    assert len(stage.oracle.chain) == HEIGHTS
    costly = BlockBody, Certificate, NoteRequest, CheckpointMessage
    expected: dict[tuple[type, str], int] = {(BlockBody, name): HEIGHTS for name in stage.network.validators}
    expected[Certificate, "lab"] = HEIGHTS * (stage.swarm.faults + 1)
    assert {key: count for key, count in stage.sent.items() if key[0] in costly} == expected


def count_delays(without_haves: tuple[int, ...]) -> list[int]:
    """Return, for each leader, the message delays from a block until its author has the published checkpoint."""
    stage, delays = Stage(4, faulty=None, observer=False, without_haves=without_haves), list[int]()
    publication = stage.nodes["lab"].replica.publication
    for _ in range(4):
        stage.do("run", ["500"])
        begun, size = stage.now, publication.published_size
        stage.do("seal", ["lab"])
        while publication.published_size == size:
            stage.take_next()
        delays.append((stage.now - begun) // LATENCY)
    return delays


def test_small_block_is_published_after_five_message_delays_and_a_large_one_after_six() -> None:
    assert count_delays(Swarm.without_haves) == [5, 5, 5, 5]
    assert count_delays((0,)) == [6, 6, 6, 6]


def test_leader_that_waits_for_haves_loses_nothing_beside_validators_that_do_not() -> None:
    assert sorted(count_delays((0, *Swarm.without_haves))) == [5, 5, 6, 6]
