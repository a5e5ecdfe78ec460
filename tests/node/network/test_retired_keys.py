"""A renewed network key lets a member in until it has come with its new one. Then it lets nobody in, for good (Y13)."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from glasslog.consensus.durable_state import Epoch
from glasslog.crypto.identity import Ed25519Key
from glasslog.ledger.membership import Membership
from glasslog_host.keys.key_files import Purpose, create_key
from glasslog_node.network.libp2p import Libp2pTransport
from glasslog_node.network.transport import PeerConnected
from glasslog_node.startup import make_transport
from glasslog_trials.testnet import new_testnet
from node.network_rig import next_event, run, running, until

pytestmark = pytest.mark.processes


def test_old_key_lets_nobody_in_once_its_member_came_with_the_new_one(tmp_path: Path) -> None:
    net = new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    robbed, other, *_ = net.validators
    first = net.genesis.membership
    # A node offers its later keys too (Y20), so every process in epoch 1 gets a copy that lacks them, as a thief has.
    stolen = robbed.config.model_copy(update={"keys": shutil.copytree(robbed.config.keys, tmp_path / "stolen")})
    key = Ed25519Key(create_key(robbed.config.keys / "epoch-2", Purpose.NETWORK, robbed.name).seed).public
    members = (replace(first.members[0], network_key=key), *first.members[1:])
    epochs = [Epoch(first), Epoch(Membership(2, first.genesis_hash, members), 2)]

    def start(place: int, epoch: int) -> Libp2pTransport:
        """The transport of a process that is in this epoch."""
        member = epochs[epoch - 1].members.members[place]
        config = stolen if epoch == 1 else net.validators[place].config
        return make_transport(config, member, net.genesis, epochs[:epoch])

    async def check_turned_away() -> None:
        async with running(old := start(0, 1)):

            def has_tried() -> bool:
                return old.peers()[other.name].connected or old.peers()[other.name].last_error is not None

            await until(has_tried, "it has dialled")
            assert old.peers()[other.name].link is None

    async def test() -> None:
        async with running(start(1, 2)):
            for epoch in (1, 2):  # it has yet to learn of the change; then it has
                async with running(own := start(0, epoch)):
                    await next_event(own, PeerConnected, peer=other.name)
            await check_turned_away()
        async with running(start(1, 2)):
            await check_turned_away()

    run(test)
