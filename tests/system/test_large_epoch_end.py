"""A node catches up over an epoch whose last heights are larger than what it downloads ahead. Nobody is faulty."""

from __future__ import annotations

from glasslog.consensus.messages import Message, Vote, VoteKind
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import number_entry
from system.simulation.persistent.network import SimulatedNetwork

LARGE_STATEMENT = encode_statement(
    {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": "x", "digest": {"sha256": bytes(32)}}],
        "predicateType": "https://example.org/note/v1",
        "predicate": {"text": "x" * 58_000},
    }
)


def one_megabyte(author: str, first: int) -> list[bytes]:
    return [number_entry(author, first + number, LARGE_STATEMENT) for number in range(17)]


def drop_finalize_votes(peer: str, message: Message) -> bool:
    return not (isinstance(message, Vote) and message.kind is VoteKind.FINALIZE)


def test_new_node_crosses_an_epoch_that_ends_with_ninety_megabytes() -> None:
    network = SimulatedNetwork(observers=("watch",), down=["watch"])
    network.run(1_000)
    assert network.publish(2)
    assert network.publish(2, entries=one_megabyte)
    network.run(1_000)
    # More heights without a certificate than one run can hold: the new node must fetch them from the epoch's end.
    network.send_filters.update(dict.fromkeys(network.validators, drop_finalize_votes))
    network.submit()
    assert network.run(600_000, lambda: network.replicas["v0"].view > 300)
    network.send_filters.clear()
    assert network.publish(90, entries=one_megabyte)
    assert network.reconfigure()
    network.run(3_000)

    network.start("watch")

    assert network.run(200_000, lambda: network.epoch("watch") == 2)
