"""Block validation gives way to other authors, unless a proposal waits for it (L6)."""

from glasslog_node.validation_pacing import LONG_PAUSE, SHORT_PAUSE, ValidationPacer
from support.dense_entries import DENSE, numbered
from support.replica_harness import GENESIS_HASH, Bench, body
from system.simulation.suite import make_block, seal_block


def test_pauses_are_long_only_while_that_helps_another_author():
    bench, spent = Bench(), 0.004
    pacer = ValidationPacer(bench.replica)
    dense = seal_block(GENESIS_HASH, "lab", 1, GENESIS_HASH, 0, numbered("lab", DENSE["lists"]()))
    bench.wait(100)
    bench.hear("lab", body(dense))
    assert pacer.pause_after(spent) == spent * SHORT_PAUSE
    bench.hear("v2", body(make_block(GENESIS_HASH, "v2", 1, GENESIS_HASH, 0, 1)))
    assert pacer.pause_after(spent) == spent * LONG_PAUSE
    bench.hear("v1", bench.proposal(1, dense))
    assert pacer.pause_after(spent) == spent * SHORT_PAUSE
