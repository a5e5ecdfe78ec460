"""What a network sends where nothing goes wrong: each thing once, and nothing that only mends (A7, A9; wire.md, W6)."""

from __future__ import annotations

from collections import Counter

import pytest

from glasslog.consensus.messages import BlockBody, Certificate, CheckpointMessage, Message, NoteRequest
from system.simulation.stage import Stage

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
    stage.do("run", ["100"])
    for _ in range(HEIGHTS):
        stage.do("seal", ["lab"])
        stage.do("run", ["110"])
    stage.do("run", ["1000"])
    assert len(stage.oracle.chain) == HEIGHTS
    costly = BlockBody, Certificate, NoteRequest, CheckpointMessage
    expected: dict[tuple[type, str], int] = {(BlockBody, name): HEIGHTS for name in stage.network.validators}
    expected[Certificate, "lab"] = HEIGHTS * (stage.swarm.faults + 1)
    assert {key: count for key, count in stage.sent.items() if key[0] in costly} == expected
