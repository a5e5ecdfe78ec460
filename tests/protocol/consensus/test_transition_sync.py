"""A node obtains, verifies, stores and serves every epoch transition proof that a peer has (Y11)."""

from dataclasses import replace

import pytest

from glasslog.consensus.durable_state import Epoch
from glasslog.consensus.effects import PeerMisbehaved, PeerUp, Send
from glasslog.consensus.messages import Status, StoredTransitions, TransitionCheckpoint, TransitionRequest
from glasslog.consensus.transition_sync import REPEAT_MS
from support.replica_harness import NETWORK, PRESENT, Bench, records, sent
from system.simulation.suite import CheapNotes

pytestmark = pytest.mark.main

ALL = [(1, 1), (1, 2), (2, 2), (2, 3), (3, 3), (3, 4)]  # the ended and the signing epoch, by number
MESSAGES = StoredTransitions(b"\1"), TransitionRequest(0), TransitionCheckpoint(0, b"")


def note_of(ended, by, voters=(1, 2, 3), root=bytes(32), names=NETWORK.validators):
    scheme = CheapNotes(names, by)
    return scheme.make_note(10 * ended, root, [scheme.cosign(voter, 10 * ended, root, 1) for voter in voters])


def in_epoch_4(name, stored=()):
    bench = Bench(name)
    durable = bench.durable
    durable.epochs += tuple(Epoch(replace(PRESENT, epoch=n + 1, version=2), 2, 10 * n, bytes(32)) for n in (1, 2, 3))
    durable.earlier_handovers = {key: note_of(*key) for key in stored if key[0] < 3}
    durable.handover = {key[1]: note_of(*key) for key in stored if key[0] == 3}
    bench.notes_before, bench.notes = CheapNotes(NETWORK.validators, 3), CheapNotes(NETWORK.validators, 4)
    bench.boot()
    for peer in sorted(bench.replica.connected):
        bench.hear(peer, Status(4, 0, 0, 0, 0, 0, clock=bench.now.wall))
    return bench


def stored_by(bench):
    return sorted([*bench.durable.earlier_handovers, *((3, by) for by in bench.durable.handover)])


def of_kind(effects, kind):
    return [message for message in sent(effects) if isinstance(message, kind)]


def fetch(bench, source):
    """Connect two replicas, and answer the requests that go to the source for a minute."""
    effects = bench.hear(source.name, *of_kind(source.step(PeerUp(bench.name)), StoredTransitions))
    for _ in range(120):
        asked = of_kind([e for e in effects if isinstance(e, Send) and e.peer == source.name], TransitionRequest)
        effects = bench.hear(source.name, *sent(source.hear(bench.name, *asked))) + bench.wait(500)


def test_missing_proofs_are_fetched_and_served_after_a_restart():
    bench, third = in_epoch_4("v0", [(2, 3)]), in_epoch_4("lab")
    fetch(bench, in_epoch_4("v1", ALL))
    bench.boot()
    fetch(third, bench)
    assert stored_by(bench) == stored_by(third) == ALL


def test_checkpoint_that_exists_nowhere_is_never_requested():
    bench = in_epoch_4("v0")
    fetch(bench, in_epoch_4("v1", ALL[1:]))
    assert stored_by(bench) == ALL[1:]
    effects = bench.wait(2 * REPEAT_MS)
    assert of_kind(effects, TransitionRequest) == []
    assert of_kind(effects, StoredTransitions) == [StoredTransitions(b"\x3e")] * 2


def test_peer_that_claims_everything_and_sends_nothing_blocks_no_proof():
    bench = in_epoch_4("v0")
    bench.hear("v1", StoredTransitions(b"\xff" * 1_000))
    fetch(bench, in_epoch_4("v2", ALL[1:]))
    assert stored_by(bench) == ALL[1:]


def test_new_checkpoint_is_announced_and_stored_once():
    bench, message = in_epoch_4("v0"), TransitionCheckpoint(0, note_of(1, 1))
    assert StoredTransitions(b"\1") in sent(bench.hear("v1", message))
    assert bench.hear("v1", message, replace(message, number=2**64 - 1), TransitionRequest(2**64 - 1)) == []


WRONG = {
    "too-few": note_of(1, 2, (1, 2)),
    "repeated": note_of(1, 2, (1, 2, 2)),
    "root": note_of(1, 2, root=b"x" * 32),
    "size": note_of(2, 2),
    "epoch": note_of(1, 1),
    "forged": note_of(1, 2, names=("v0", "v1", "v2", "other")),
    "malformed": b"",
}


@pytest.mark.parametrize("fault", WRONG)
def test_wrong_checkpoint_is_rejected(fault):
    effects = in_epoch_4("v0").hear("v1", TransitionCheckpoint(1, WRONG[fault]))
    assert records(effects) == []
    assert [effect.peer for effect in effects if isinstance(effect, PeerMisbehaved)] == ["v1"]


def test_cosignatures_of_other_roots_at_the_start_of_the_epoch_do_not_accumulate():
    bench = in_epoch_4("lab")
    for number in range(1, 20):
        bench.hear("v1", bench.notes_before.cosign(1, 30, bytes([number]) * 32, 1))
    assert not any(side.contradictions for side in bench.replica.handover._sides.values())
