"""A network of runtimes ends its epoch and goes on in the next, from what is on disk (specs/protocol/epochs.md)."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from shutil import rmtree

import pytest
import trio

from glasslog.light.epoch_transitions import EpochTransitionProof
from glasslog.reconfiguration.approvals import Approval, Stopped, approval_bytes
from glasslog.reconfiguration_file import ChangeFile
from glasslog_host.errors import OperatingError
from glasslog_host.keys.governance_approval import find_governance_key
from glasslog_host.keys.key_files import Purpose, key_path
from glasslog_host.keys.membership_requests import MEMBER_KEYS, MemberRequest, create_candidate, signing_key
from glasslog_node import startup as node_module
from glasslog_node.operations.reconfiguration import ReconfigurationService, decide_change, skip_founding
from glasslog_node.runtime import Runtime
from glasslog_node.startup import timing_of
from glasslog_node.submission.request_body_parser import read_json_batch
from glasslog_store.operator_requests import OperatorRequests
from glasslog_store.published_log_reader import PublishedLog
from glasslog_store.rollback_guard import default_guard_path
from glasslog_store.spool import Stage
from glasslog_trials import testnet as testnets
from node.memory_transport import MemoryHub
from node.test_runtime import batch, leaves, publish, reach, running
from support.waiting import PATIENCE

pytestmark = [pytest.mark.main, pytest.mark.trio]


def governance_of(node: testnets.TestnetNode) -> Path:
    """Return where a testnet has a validator's governance key."""
    keys = node.config.keys
    return keys if key_path(keys, Purpose.GOVERNANCE).exists() else node.folder.with_name(f"{node.name}.governance")


def approve(change: ChangeFile, validators: tuple[testnets.TestnetNode, ...]) -> ChangeFile:
    message = approval_bytes(change.decided(), Stopped.CLOSED)
    keys = {node.name: find_governance_key(change, governance_of(node)) for node in validators}
    approvals = [Approval(name, Stopped.CLOSED, signing_key(key).sign(message)) for name, key in keys.items()]
    return replace(change, approvals=tuple(approvals))


def propose_nothing(testnet: testnets.Testnet) -> ChangeFile:
    present = skip_founding(testnet.nodes[0].config, testnet.genesis.membership)
    return ChangeFile(testnet.genesis.leaves[0], present, present.version)


def has_heard_all(node: Runtime) -> bool:
    """Return whether a node has passed the founding, and knows where the three others stand since then."""
    epochs = [status.epoch for status in node.replica.peers.statuses.values()]
    return [node.replica.membership.epoch, *epochs] == [2] * 4


async def end_epoch(
    testnet: testnets.Testnet, nodes: dict[str, Runtime], asked: ChangeFile, whole: str, *, at_once: bool = False
) -> ChangeFile:
    """Close, decide on what the node *whole* has, approve and apply, as institutes do, until that node has crossed."""
    desks = [ReconfigurationService(nodes[node.name], OperatorRequests(node.config.data)) for node in testnet.nodes]
    for desk in desks:
        desk.close(at_once=at_once)
    with trio.fail_after(PATIENCE):
        while not all(desk.state().closing for desk in desks):
            await trio.sleep(0.01)
    for desk in desks:
        closing = desk.state().closing
        assert closing is not None
        asked = asked.join(replace(asked, closings=(closing,)))
    change = approve(decide_change(nodes[whole].store, asked), testnet.validators[:3])
    for desk in desks:
        desk.apply(change)
    with trio.fail_after(PATIENCE):
        await nodes[whole].over.wait()
    return change


async def test_validator_gets_new_keys_and_publishes_what_waited(tmp_path: Path) -> None:
    testnet = testnets.new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    names, (first, *_) = [node.name for node in testnet.nodes], testnet.validators
    asked = propose_nothing(testnet).ask(
        create_candidate(
            first.name, MemberRequest(), propose_nothing(testnet).present, dict.fromkeys(MEMBER_KEYS, first.config.keys)
        )
    )
    async with running(testnet, names, MemoryHub()) as nodes:
        await publish(nodes[first.name], 1)
        desk, author = (
            ReconfigurationService(nodes[first.name], OperatorRequests(first.config.data)),
            nodes[first.name].author,
        )
        desk.close()
        desk.reopen()
        assert author is not None
        for node in testnet.nodes:
            ReconfigurationService(nodes[node.name], OperatorRequests(node.config.data)).close()
        with trio.fail_after(PATIENCE):
            while desk.state().closing is None:
                await trio.sleep(0.01)
        with pytest.raises(OperatingError, match="CLOSING-03"):
            desk.reopen()
        waiting = await author.submit(read_json_batch(batch(2)), key=None)
        await end_epoch(testnet, nodes, asked, first.name)
        with trio.fail_after(PATIENCE):  # each line that closes the hand-over outlives the process
            for runtime in nodes.values():
                await runtime.over.wait()
    async with running(testnet, names, MemoryHub()) as nodes:
        author, reader = nodes[first.name].author, PublishedLog(nodes[first.name].store)
        assert author is not None
        with trio.fail_after(PATIENCE):
            await author.wait(waiting.submission, Stage.PUBLISHED)
            while (handed := reader.hand_over(2)) is None:
                await trio.sleep(0.01)
    assert EpochTransitionProof.decode(handed).members == nodes[first.name].replica.membership.leaves()


async def test_network_goes_on_after_two_of_four_lost_their_disks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_module, "timing_of", lambda config: replace(timing_of(config), inactive=500))
    testnet = testnets.new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    names, (first, second, third, _) = [node.name for node in testnet.nodes], testnet.validators
    async with running(testnet, names, MemoryHub()) as nodes:
        size = await publish(nodes[first.name], 1)  # so its chain of blocks has begun, and it has to go on with that
        await reach(nodes.values(), size)
        before = leaves(nodes[third.name])[:size]
    for lost in (first, second):
        rmtree(lost.config.data)
        default_guard_path(lost.config.data).unlink()
    async with running(testnet, names, MemoryHub()) as nodes:
        with trio.fail_after(PATIENCE):
            while not all(has_heard_all(nodes[name]) for name in names):
                await trio.sleep(0.01)
        change = await end_epoch(testnet, nodes, propose_nothing(testnet), third.name, at_once=True)
        assert [closing.name for closing in change.closings if closing.kept] == names[2:]
    async with running(testnet, names, MemoryHub()) as nodes:
        with trio.fail_after(PATIENCE):  # those without their state fetch the log, then apply the change
            for node in nodes.values():
                if node.replica.membership.epoch == 2:
                    await node.over.wait()
    async with running(testnet, names, MemoryHub()) as nodes:
        await publish(nodes[first.name], 2)
        assert leaves(nodes[first.name])[:size] == before
