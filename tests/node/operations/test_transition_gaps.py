"""A store takes the transition proofs of earlier epochs, and ``node check`` lists those that it lacks (Y11)."""

from glasslog.consensus.effects import HandoverNote
from glasslog_node.operations.preflight import _check_transitions
from glasslog_store import Store, create_guard, default_guard_path
from glasslog_store.published_log_reader import make_transition_proof
from node.store_world import World


def test_gap_is_listed_until_both_checkpoints_are_stored(tmp_path):
    world, data = World(), tmp_path / "data"
    create_guard(default_guard_path(data), world.genesis_hash)
    with Store.open(data, create=True, genesis=world.genesis) as store:
        store.commit([*world.height(), world.change(), *world.height(), world.change()])
        store.commit([HandoverNote(1, b"a", ended=1), HandoverNote(2, b"c"), HandoverNote(3, b"d")])
    assert _check_transitions(data)[0].fact.startswith("missing for the end of epoch 1. ")
    with Store.open(data, genesis=world.genesis) as store:
        store.commit([HandoverNote(2, b"b", ended=1)])
        durable = store.load()
        assert (durable.earlier_handovers, durable.handover) == ({(1, 1): b"a", (1, 2): b"b"}, {2: b"c", 3: b"d"})
        assert make_transition_proof(store, 1) is not None
    assert _check_transitions(data)[0].fact == "2 of 2 are stored"
