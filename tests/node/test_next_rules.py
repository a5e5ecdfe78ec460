"""Valid in-toto statements that rules version 1 refuses: in a new network, and after an old one has changed."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import trio

from glasslog.ledger.block import decode_header_leaf
from glasslog.ledger.entry import HEADER_START
from glasslog.reconfiguration_file import ChangeFile
from glasslog_node.operations.health import HealthMonitor
from glasslog_node.operations.status import State
from glasslog_node.submission.request_body_parser import StatementRefusedError, read_json_batch
from glasslog_store.spool import Stage
from glasslog_trials import testnet as testnets
from node.memory_transport import MemoryHub
from node.test_epochs import end_epoch
from node.test_runtime import faults, leaves, publish, run_from_disks, running
from support.command_line import run_command
from support.older_rules import with_rules
from support.waiting import PATIENCE

pytestmark = pytest.mark.trio

UNNAMED = {
    "_type": "https://in-toto.io/Statement/v1",
    "subject": [{"digest": {"sha256": "5e" * 32}}],
    "predicateType": "https://lab.example/v1",
    "anExtensionOfOurs": 1,
}


async def test_network_takes_any_in_toto_statement_after_a_change_of_its_rules(tmp_path: Path) -> None:
    testnet = with_rules(testnets.new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000), 1)
    names, body = [node.name for node in testnet.nodes], json.dumps(UNNAMED).encode()
    name = names[0]
    async with running(testnet, names, MemoryHub()) as nodes:
        await publish(nodes[name], 1)
        author = nodes[name].author
        assert author is not None
        with pytest.raises(StatementRefusedError, match="adopt the newest rules"):
            read_json_batch(body, author.rules)
        await end_epoch(testnet, nodes, ChangeFile(testnet.genesis.leaves[0], testnet.genesis.membership, 2), name)
    async with running(testnet, names, MemoryHub()) as nodes:
        author = nodes[name].author
        assert author is not None
        with trio.fail_after(PATIENCE):
            sent = await author.submit(read_json_batch(body, author.rules), key=None)
            await author.wait(sent.submission, Stage.PUBLISHED)
        headers = [decode_header_leaf(leaf)[0] for leaf in leaves(nodes[name]) if leaf.startswith(HEADER_START)]
    assert [header.epoch for header in headers] == [None, 2]
    command = f"audit --log {testnet.validators[0].config.data} --policy {testnet.folder}/policy --json"
    status, printed, said = await trio.to_thread.run_sync(run_command, command)
    assert (status, json.loads(printed)["verdict"]) == (0, "intact"), said


async def test_founder_that_waits_for_the_others_accepts_what_the_newest_rules_do(tmp_path: Path) -> None:
    testnet = testnets.new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    names, body = [node.name for node in testnet.nodes], json.dumps(UNNAMED).encode()
    async with run_from_disks(testnet, names[:1], MemoryHub()) as nodes:
        alone = nodes[names[0]]
        assert (alone.replica.membership.epoch, HealthMonitor(alone).status().state) == (1, State.FOUNDING)
        sent = await alone.author.submit(read_json_batch(body, alone.author.rules), key=None)
    async with run_from_disks(testnet, names, MemoryHub()) as nodes:
        with trio.fail_after(PATIENCE):
            while nodes[names[0]].author.state(sent.submission).stage is not Stage.PUBLISHED:
                await trio.sleep(0.01)
        assert not any(map(faults, nodes.values()))
