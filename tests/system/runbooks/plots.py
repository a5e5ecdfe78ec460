"""What happens around a runbook's commands: who acts, what time and a thief do meanwhile, and what has to hold."""

from __future__ import annotations

import re
import shutil
import time
from base64 import b64decode
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from glasslog.crypto.merkle import hash_leaves, root
from glasslog.light.errors import LightError
from glasslog_host.free_ports import find_free_ports
from glasslog_node.config import load_config
from glasslog_reader.light import LightClient
from glasslog_store.lmdb_environment import DATA_FILE
from glasslog_store.store import Store
from system.chaos.rig import Node, log_of, status_of, stop, until, wait_for_growth
from system.chaos.test_clocks import DAY
from system.chaos.world import MixedFleet, set_clock
from system.runbooks.machine import NEW, Machine
from system.runbooks.runbook import STRICT, read_script, read_steps
from system.runbooks.stage import Cast, Stage

DAYS_AWAY, ENTRIES_MEANWHILE = 30, 100_000
REHEARSE, RECOVER = "Rehearse", "Recover"
ROTATE, CLEAN_UP = "Rotate the keys", "Clean up"
OLD_BACKUP = "/srv/backup/old"  # of the first validator, from before its key rotation

Figures = Mapping[str, object]


async def follow_alone(stage: Stage, drill: Path) -> Figures:
    """A page for one machine: all of it in one shell."""
    await stage.run(stage.machines[0], read_script(drill))
    return {}


async def make_history(stage: Stage, drill: Path) -> None:
    """Back up the first validator. Then let it and the last one rotate their keys, and destroy the old ones."""
    first, *_, last = stage.machines
    await stage.run(first, f"glasslog node backup {OLD_BACKUP} --node config.toml")
    for machine in (first, last):
        await _renew_keys(stage, drill.with_stem("stolen-keys"), stage.machines, machine)
        destroy = "glasslog network change status --destroy-old-keys"
        await stage.run(machine, f"{STRICT}\n{destroy}\nrm /srv/exchange/*")
    shutil.copy2(first.home / "policy", stage.reader.home)
    stage.transcript.rename(stage.transcript.with_name("history"))  # a drill is judged by its own transcript


async def lose_disk(stage: Stage, drill: Path) -> Figures:
    """Only the backup from before the key rotations survives."""
    machine = stage.machines[0]
    await stage.follow(drill, "Prepare", {"": [machine]})
    await stage.run(machine, f"rm -r /srv/backup/glasslog && mv {OLD_BACKUP} /srv/backup/glasslog")
    for heading in (REHEARSE, RECOVER):
        await stage.follow(drill, heading, {"": [machine]})
    return {}


# --- two of four disks ----------------------------------------------------------------------------------


async def lose_two_disks(stage: Stage, drill: Path) -> Figures:
    """Nothing that was published is orphaned: not what a reader holds, nor what only the lost disks knew of."""
    first, kept, _, last = stage.machines
    cast = {
        **stage.cast(stage.machines),
        "each institute that lost its disk": [first, last],
        "an institute that needs new keys": [last],
        "one institute that kept its disk": [kept],
    }
    log, reader = stage.variables["LOG"], stage.reader.home
    client = LightClient.open(reader / "seen", policy=reader / "policy")
    await trio.to_thread.run_sync(client.update, log)
    remains = [_keep_sight_of(machine) for machine in (first, last)]
    await stage.follow(drill, REHEARSE, cast)
    stage.load.slow_down()
    held = [_read_checkpoint(reader / "checkpoint"), *map(_read_published, remains)]
    await stage.run(first, f"glasslog node restore {OLD_BACKUP} --node config.toml")

    begun = time.monotonic()
    await stage.follow(drill, RECOVER, cast)
    seconds = time.monotonic() - begun
    assert "once a quorum has stopped" not in stage.transcript.read_text(), (
        "`close --now` says that it waits for others"
    )

    for node in stage.testnet.nodes:
        with Store.open(node.config.data, readonly=True) as store:
            for size, hashed in held:
                assert root(hash_leaves(list(store.leaves(0, size)))) == hashed, f"{node.name} orphans size {size}"
    assert (reader / "policy").read_bytes() != (reader / "policy.before").read_bytes()
    with pytest.raises(LightError, match=r"^LIGHT-(04|08) "):  # U5
        await trio.to_thread.run_sync(client.update, log)
    fresh = LightClient.open(reader / "fresh", policy=reader / "policy", checkpoint=reader / "checkpoint")
    await trio.to_thread.run_sync(fresh.update, log)
    return {"leaves published before the loss": max(held)[0], "seconds to recover": round(seconds)}


def _keep_sight_of(machine: Machine) -> Path:
    """Return where the trial alone still sees a store as it was at its last moment."""
    remains = machine.folder / "remains"
    remains.mkdir()
    (remains / DATA_FILE).hardlink_to(machine.node.config.data / DATA_FILE)
    return remains


def _read_published(folder: Path) -> tuple[int, bytes]:
    with Store.open(folder, readonly=True) as store:
        return store.published_size, root(hash_leaves(list(store.leaves(0, store.published_size))))


def _read_checkpoint(path: Path) -> tuple[int, bytes]:
    _, size, hashed, *_ = path.read_text().split("\n")
    return int(size), b64decode(hashed)


# --- stolen keys ----------------------------------------------------------------------------------------


async def steal_keys(stage: Stage, drill: Path) -> Figures:
    """A second process has the keys all through the change. Afterwards none gets in, even where the place is free."""
    robbed, other, *_ = stage.machines
    stage.load.slow_down()
    during, after = (_copy_node(robbed.node, stage.folder / name) for name in ("thief", "thief-again"))
    old = _read_keys(robbed.node)
    cast = _cast_theft(stage, stage.machines, robbed)
    await stage.follow(drill, REHEARSE, cast)
    async with _running_beside(stage, during) as thieves:

        async def is_refused() -> bool:
            return bool((await status_of(thieves, during))["state"] == "refused")

        await until("the second process is refused as a twin", is_refused)
        begun = time.monotonic()
        for heading in (RECOVER, ROTATE, CLEAN_UP):
            await stage.follow(drill, heading, cast)
        seconds = time.monotonic() - begun
    assert "closed the epoch" not in log_of(other.node)
    assert "Multiselect" not in stage.transcript.read_text(), "`node check` lets a library talk"
    assert "NET-06" in stage.transcript.read_text().partition("check --node /srv/thief/config.toml")[2]
    assert not old & _read_keys(robbed.node), "an old key lies on the node"
    with Store.open(stage.testnet.labs[0].config.data, readonly=True) as store:
        assert sum(b"compromise-notice" in leaf for leaf in store.leaves(0, store.size)) == 2

    await stop(stage.fleet, robbed.node)
    await stop(stage.fleet, other.node)  # what it knows of the keys has to outlive its process
    await other.start()
    await status_of(stage.fleet, other.node)
    async with _running_beside(stage, after) as thieves:

        async def is_turned_away() -> bool:
            assert not thieves.ended(), "the old keys were let in, and led it to the next epoch"
            status = await thieves.status(after)
            if status is None:
                return False
            assert not [peer for peer in status["peers"] if peer["link"] is not None], "the old keys are let in"
            return all(peer["last_error"] and "cannot reach" not in peer["last_error"] for peer in status["peers"])

        await until("every member has turned the old keys away", is_turned_away)
    await robbed.start()
    return {"seconds to recover": round(seconds)}


def _cast_theft(stage: Stage, institutes: list[Machine], robbed: Machine) -> Cast:
    stage.variables["SINCE"] = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - DAY))
    return {**stage.cast(institutes), "the robbed institute": [robbed]}


def _read_keys(node: Node) -> set[bytes]:
    return {path.read_bytes() for path in (*node.config.keys.rglob("*.key"), node.config.token_path)}


def _copy_node(node: Node, folder: Path) -> Node:
    """Return a node with the same keys, no store, and ports of its own."""
    shutil.copytree(node.config.keys, folder / "keys")
    for name in ("genesis", "token"):
        shutil.copy2(node.folder / name, folder)
    text = node.config_path.read_text()
    for setting, port in zip(("listen", "bind"), find_free_ports(2), strict=True):
        text = re.sub(rf"(?m)^{setting} = .*", f'{setting} = "127.0.0.1:{port}"', text)
    (folder / "config.toml").write_text(text)
    return replace(node, config_path=folder / "config.toml", config=load_config(folder / "config.toml"))


@asynccontextmanager
async def _running_beside(stage: Stage, node: Node) -> AsyncIterator[MixedFleet]:
    fleet = MixedFleet(replace(stage.testnet, nodes=(node,)), stage.fleet.sources)
    try:
        await fleet.start(node)
        yield fleet
    finally:
        await fleet.stop()


# --- a month away ---------------------------------------------------------------------------------------


async def stay_away(stage: Stage, drill: Path) -> Figures:
    """All clocks began a month ago. The others' go on day by day; half way, one of them has its keys renewed."""
    away, *others = stage.machines
    witness, cast = others[0].node, {"": [away]}
    await stage.follow(drill, REHEARSE, cast)
    left = await status_of(stage.fleet, witness)
    for day in range(1, DAYS_AWAY + 1):
        stage.load.speed_up()
        await stage.load.wait_for(-(-ENTRIES_MEANWHILE // DAYS_AWAY))
        stage.load.slow_down()
        if day == DAYS_AWAY // 2:
            await _renew_keys(stage, drill.with_stem("stolen-keys"), others, others[-1])
        for node in stage.testnet.nodes:
            if node.name != away.name:
                set_clock(node, (day - DAYS_AWAY) * DAY)
        await wait_for_growth(stage.fleet, [witness], 8)

    async def is_all_in() -> bool:
        status = await status_of(stage.fleet, witness)
        # A node sees its new clock only after about a second, which can be longer than the last heights took.
        has_last_day = status["final_time_ms"] - left["final_time_ms"] >= 1000 * DAY * DAYS_AWAY
        return bool(has_last_day and status["size"] - left["size"] >= ENTRIES_MEANWHILE)

    await until("a month's entries are in the log", is_all_in)
    now = await status_of(stage.fleet, witness)
    assert (now["final_time_ms"] - left["final_time_ms"]) // (1000 * DAY) == DAYS_AWAY
    assert now["epoch"] == left["epoch"] + 1

    start, *rest = read_steps(drill, RECOVER)
    begun = time.monotonic()
    await stage.take(drill, start, cast)
    await stage.take(drill, rest[0], cast)
    seconds, back = time.monotonic() - begun, await status_of(stage.fleet, away.node)
    assert (back["epoch"], back["voting"]) == (now["epoch"], True), "`status --wait` ended before the node votes"
    for step in rest[1:]:
        await stage.take(drill, step, cast)
    missed = {"heights missed": now["height"] - left["height"], "leaves missed": now["size"] - left["size"]}
    return {**missed, "seconds until it is ready": round(seconds)}


async def _renew_keys(stage: Stage, drill: Path, institutes: list[Machine], rotating: Machine) -> None:
    """The change of that other drill: from asking for new keys to updating the trust policy."""
    cast = _cast_theft(stage, institutes, rotating)
    await stage.take(drill, read_steps(drill, RECOVER)[-1], cast)
    await stage.follow(drill, ROTATE, cast)


# --- an upgrade -----------------------------------------------------------------------------------------


async def switch_releases(stage: Stage, drill: Path) -> Figures:
    """Afterwards the node runs from the folder that the page names, and its log grows."""
    machine = stage.machines[0]
    await stage.follow(drill, "Upgrade", {"": [machine]})
    environment = trio.Path(f"/proc/{stage.fleet.processes[machine.name].pid}/environ")
    assert NEW.encode() in await environment.read_bytes()
    await wait_for_growth(stage.fleet, [machine.node])
    return {}


PLOTS: Mapping[str, Callable[[Stage, Path], Awaitable[Figures]]] = {
    "away": stay_away,
    "lost-disk": lose_disk,
    "stolen-keys": steal_keys,
    "two-disks": lose_two_disks,
    "upgrade": switch_releases,
}
