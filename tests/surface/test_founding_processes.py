"""Nodes that a release created, but never started, found their network with today's code."""

from __future__ import annotations

from pathlib import Path

import pytest

from support.consortium import Consortium
from surface.outputs_0_4 import describe_verdict
from surface.outputs_0_6 import NETWORK_POLICY
from surface.outputs_0_7 import unpack_pretraining
from surface.stored import SINCE_0_7, move_ports


@pytest.mark.parametrize("release", SINCE_0_7)
def test_nodes_that_never_started_begin_with_rules_version_3(release: str, tmp_path: Path) -> None:
    """The nodes can know the founders' decision only from ``data.founding`` (Y19)."""
    folder = unpack_pretraining(release, tmp_path) / "unstarted"
    move_ports(folder)
    with Consortium(folder / "network") as network:
        for name in network.validators:
            network.start(name)
        network.wait_for_epoch(2)
    audited = describe_verdict(folder, f"audit --log network/{network.validators[0]}/data {NETWORK_POLICY}")
    assert (audited["verdict"], audited["epochs[0].version"]) == ("intact", 3)
