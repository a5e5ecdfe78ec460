"""Whoever has more than f keys can make two histories, with the real node; an audit of both says so, and whose keys."""

from __future__ import annotations

import json
import shutil
from functools import partial
from pathlib import Path

import trio

from glasslog.encoding.statement import decode_statement, to_json
from glasslog_trials import testnet as testnets
from glasslog_trials.testnet_runner import Fleet, open_client
from support.audit_ledger import make_statement
from support.running_testnet import declared
from support.waiting import PATIENCE
from system.chaos.rig import Load, Node, found, glasslog, network, report, run, settle, status_of, until

STATEMENTS = 200
COMMON_SIZE = 40  # of one checkpoint in each life: two notes alone contradict each other only at one size


async def publish(fleet: Fleet, load: Load) -> None:
    """Make statements final and published on every node that runs."""
    async with load.running():
        await load.wait_for(STATEMENTS)
    for node in fleet.testnet.nodes:
        if node.name in fleet.processes:
            await until(f"{node.name} published them", partial(has_published, fleet, node))


async def has_published(fleet: Fleet, node: Node) -> bool:
    return int((await fleet.status(node) or {}).get("published", 0)) > STATEMENTS


async def publish_common_size(fleet: Fleet, statements: Path, first: int) -> bytes:
    """Submit as many statements as make the log so long, and return the checkpoint over it."""
    witness = fleet.testnet.validators[1]

    async def all_declared() -> bool:
        return len(declared(witness)) == len(fleet.testnet.validators) - 1

    await until("every validator that runs has said by which rules it votes", all_declared)
    await settle(fleet)
    size = int((await status_of(fleet, witness))["size"])
    count = COMMON_SIZE - size - 2  # a block's header and the height's seal come with them
    said = [decode_statement(make_statement(first + number)) for number in range(count)]
    await trio.Path(statements).write_text("\n".join(map(to_json, said)))
    submitted = await glasslog("log", "submit", statements, "--node", fleet.testnet.labs[0].config_path, "--wait")
    assert submitted.status == 0, submitted.err
    async with open_client(witness.config, timeout=PATIENCE) as client:
        return (await client.get("/checkpoint")).content


async def live(testnet: testnets.Testnet, absent: str, replica: Path) -> None:
    """One life of the network, from its first day on; an early checkpoint, and a copy of a replica when it is over."""
    async with network(testnet, absent={absent}) as fleet:
        note = await publish_common_size(fleet, replica.with_suffix(".jsonl"), 100 * len(replica.name))
        replica.with_suffix(".note").write_bytes(note)
        await publish(fleet, Load(testnet.labs[0]))
    shutil.copytree(testnet.validators[1].config.data, replica)


def test_network_that_lived_twice_with_two_common_keys_is_a_fork_by_these_two(tmp_path: Path) -> None:
    """n = 4, f = 1. The first life has validators 0, 1, 2; the second 1, 2, 3, on disks of the first day."""

    async def test() -> None:
        testnet = found(tmp_path / "net")
        first_day, replicas = tmp_path / "first-day", (tmp_path / "one", tmp_path / "other")
        shutil.copytree(testnet.folder, first_day)
        await live(testnet, testnet.validators[3].name, replicas[0])
        shutil.rmtree(testnet.folder)
        shutil.copytree(first_day, testnet.folder)
        await live(testnet, testnet.validators[0].name, replicas[1])

        for replica in replicas:
            assert (await glasslog("audit", "--log", replica, "--policy", testnet.policy_path)).status == 0
        arguments = ("audit", "--log", replicas[0], "--policy", testnet.policy_path, "--against", replicas[1])
        answer = await glasslog(*arguments, "--json")
        value = json.loads(answer.out)
        assert (answer.status, value["verdict"]) == (1, "broken")
        assert {finding["rule"] for finding in value["findings"]} >= {"AUDIT-22"}
        twice = {validator.name for validator in testnet.validators[1:3]}
        author = testnet.labs[0].name  # who stated something else in each life, under the same numbers
        assert {culprit["name"] for culprit in value["culprits"]} == {*twice, author}
        notes = [replica.with_suffix(".note") for replica in replicas]
        compared = await glasslog("log", "compare", *notes, "--policy", testnet.policy_path, "--json")
        culprits = json.loads(compared.out)["culprits"]
        assert (compared.status, {culprit["name"] for culprit in culprits}) == (1, twice)
        assert {culprit["offence"] for culprit in culprits} == {"two-roots"}
        for again in (arguments, ("log", "compare", *notes, "--policy", testnet.policy_path)):
            for line in (await glasslog(*again)).out.splitlines():
                if line.startswith(("BROKEN", "FORK", "  AUDIT", "  cosigned", "  culprit", "  shown")):
                    report(line)

    run(test)
