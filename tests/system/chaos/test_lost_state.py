"""A validator whose memory was rolled back or wiped says so, is silent until that is safe, then votes again (A10)."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from glasslog_store.rollback_guard import default_guard_path
from glasslog_store.store import Store
from glasslog_trials.testnet_runner import Fleet
from support.waiting import PATIENCE
from system.chaos.rig import (
    EPOCH,
    Load,
    Node,
    check_exactly_once,
    found,
    height_of,
    network,
    report,
    run,
    settle,
    status_of,
    stop,
    until,
    until_declared,
    wait_for_growth,
)


def roll_back(node: Node, older: Path) -> None:
    """The data folder of a day ago, and the mark of now: what a restored backup or a snapshot leaves."""
    shutil.rmtree(node.config.data)
    shutil.copytree(older, node.config.data)


def wipe(node: Node, _older: Path) -> None:
    """A new disk: neither data nor mark."""
    shutil.rmtree(node.config.data)
    default_guard_path(node.config.data).unlink()


def own_votes(node: Node) -> int:
    with Store.open(node.config.data, readonly=True) as store, store.environment.read() as txn:
        return int(txn.stat(store.environment.db.votes)["entries"])


def signed_views(witness: Node, index: int) -> set[int]:
    """The views in whose archived certificates another validator holds a signature by validator ``index``."""
    views: set[int] = set()
    with Store.open(witness.config.data, readonly=True) as store:
        last = store.finalized_height(store.height)
        assert last is not None
        for view in range(1, last.proposal.view + 1):
            views |= {view for certificate in store.certificates(EPOCH, view) if index in certificate.signers}
    return views


async def view_of(fleet: Fleet, node: Node) -> int:
    status = await status_of(fleet, node)
    return int(status["view"])


def test_validators_that_lost_state_keep_silent_until_their_old_views_are_closed(tmp_path: Path) -> None:
    async def test() -> None:
        testnet = found(tmp_path / "net")
        load = Load(testnet.labs[0])
        witness = testnet.validators[3]
        async with network(testnet) as fleet:
            async with load.running():
                await wait_for_growth(fleet, testnet.nodes)
            for index, lose in ((1, roll_back), (2, wipe)):
                victim, older = testnet.validators[index], tmp_path / f"older-{index}"
                await grow_old(fleet, victim, older, load)
                await lose_and_recover(fleet, victim, witness, load, lambda: lose(victim, older))  # noqa: B023 - used within its turn of the loop
            await settle(fleet)
            # What was looked for would have been found: the archive holds signatures of all four.
            assert all(signed_views(witness, index) for index in range(4))
        check_exactly_once(testnet, load)

    run(test)


async def grow_old(fleet: Fleet, victim: Node, older: Path, load: Load) -> None:
    """Put a copy of the validator's folder aside, then let it vote on."""
    await stop(fleet, victim)
    shutil.copytree(victim.config.data, older)
    await fleet.start(victim)
    await fleet.wait_until_connected(PATIENCE)
    async with load.running():
        await wait_for_growth(fleet, fleet.testnet.nodes)
    await settle(fleet)
    await stop(fleet, victim)


async def hold_in_recovery(fleet: Fleet, victim: Node, witness: Node) -> Node:
    """Start a validator so that it gets all replies and the log, but cannot recover. Return the peer that is stopped.

    Its three peers never run at the same time. As a quorum, they could pass the awaited views within milliseconds.
    """
    other, height = fleet.testnet.validators[0], await height_of(fleet, witness)

    async def lacks_only_one_reply() -> bool:
        status = await status_of(fleet, victim)
        return status["height"] >= height and any("replies from 1 more" in each["fact"] for each in status["causes"])

    await stop(fleet, witness)
    await fleet.start(victim)
    await until("the validator has the log and two replies", lacks_only_one_reply)
    await stop(fleet, other)
    await fleet.start(witness)
    return other


async def lose_and_recover(fleet: Fleet, victim: Node, witness: Node, load: Load, lose: Callable[[], None]) -> None:
    index = fleet.testnet.validators.index(victim)
    left_at = await view_of(fleet, witness)
    lose()
    stopped = await hold_in_recovery(fleet, victim, witness)
    closing = await wait_until_told(fleet, victim)
    assert closing > left_at
    assert own_votes(victim) == 0
    await fleet.start(stopped)
    await fleet.wait_until_connected(PATIENCE)

    async def signs() -> bool:
        return any(view >= closing for view in signed_views(witness, index))

    async with load.running():
        seconds = await until("the validator votes again", signs)
        report(f"votes again {seconds:.1f} s after there was work")
    silent = {view for view in signed_views(witness, index) if left_at <= view < closing}
    assert not silent, f"signed in views {silent}, before {closing}"


@pytest.mark.processes
def test_every_disk_of_a_quiet_log_is_replaced_and_all_vote_again(tmp_path: Path) -> None:
    """Nobody submits anything, and nothing is added to the log (A10, A12)."""

    async def test() -> None:
        testnet = found(tmp_path / "net")
        load = Load(testnet.labs[0])
        async with network(testnet) as fleet:
            async with load.running():
                await wait_for_growth(fleet, testnet.nodes)
            await until_declared(testnet)
            await settle(fleet)
            before = await status_of(fleet, testnet.validators[0])
            for victim in testnet.validators:
                await stop(fleet, victim)
                wipe(victim, victim.folder)
                await fleet.start(victim)
                await until(f"{victim.name} votes again", partial(votes, fleet, victim))
            after = await status_of(fleet, testnet.validators[0])
            assert (after["size"], after["root"]) == (before["size"], before["root"]), "the log grew"
            async with load.running():
                await wait_for_growth(fleet, testnet.nodes)
            await settle(fleet)
        check_exactly_once(testnet, load)

    run(test)


async def votes(fleet: Fleet, node: Node) -> bool:
    return bool((await fleet.status(node) or {}).get("voting"))


async def wait_until_told(fleet: Fleet, victim: Node) -> int:
    """Return the view before which it says that it does not vote."""
    facts: list[str] = []

    async def told() -> bool:
        status = await fleet.status(victim) or {}
        facts[:] = [each["fact"] for each in status.get("causes", ()) if each["code"] == "VOTE-10"]
        return bool(facts) and status["state"] == "recovering"

    await until("the validator says that its state is lost", told)
    report(facts[0])
    return int(facts[0].split("not voting before view ")[1].split()[0])
