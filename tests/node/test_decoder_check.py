"""A node does not start if its CBOR library changes a frozen verdict."""

from functools import partial

import cbor2
import pytest
import trio

from glasslog_host.errors import OperatingError
from glasslog_node.decoder_check import check_decoder
from glasslog_node.startup import run_node
from glasslog_trials.testnet import new_testnet

LOADS, DUMPS = cbor2.loads, cbor2.dumps


def test_installed_library_gives_the_frozen_verdicts():
    check_decoder()


@pytest.mark.parametrize(
    ("name", "changed", "fact"),
    [
        ("dumps", lambda value, **_: DUMPS(value), "wrongly refuses a statement with floats"),
        ("loads", lambda data, **_: LOADS(data), "wrongly accepts a statement with a big number"),
        ("loads", partial(LOADS, removed_option=True), "fails .*TypeError"),
    ],
)
def test_node_does_not_start_with_a_library_that_differs(tmp_path, monkeypatch, name, changed, fact):
    config = new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1).validators[0].config
    monkeypatch.setattr(cbor2, name, changed)
    with pytest.raises(OperatingError, match=f"EXTRA-02 with cbor2 .*{fact}"):
        trio.run(run_node, config)
