"""The steps of a reconfiguration, as institutes type them, and what must hold after each."""

from __future__ import annotations

import os
import re
import secrets
import shutil
import time
from functools import partial

import trio

from glasslog.ledger.entry import Role
from glasslog.ledger.membership import quorum_size
from glasslog_host.free_ports import find_free_ports
from glasslog_node.config import load_config
from support.waiting import PATIENCE
from system.chaos.rig import Node
from system.lifecycle.life import Changed, Life, side_by_side

CHANGE = "network change"
LAB = "lab-1.example"
PAUSE_SECONDS_MAX = 120.0
# What a program that holds no log does.
LIGHT = """
import sys
from glasslog_reader.light import LightClient

state, kind, trusted, log, *bundles = sys.argv[1:]
client = LightClient.open(state, **{kind: trusted})
print(client.update(log).checkpoint.size)
for bundle in bundles:
    print(bundle, "is by", client.verify(bundle, log).author)
"""


def settle_in(life: Life, name: str, role: Role, jurisdiction: str) -> None:
    """Make a newcomer's folder: the genesis, a token, and a configuration that names the validators."""
    folder = life.net / name
    folder.mkdir(exist_ok=True)
    shutil.copy(life.net / "genesis", folder)
    (folder / "token").touch(mode=0o600)
    (folder / "token").write_text(secrets.token_hex(32))
    listen, bind = find_free_ports(2)
    peers = "".join(f'"{other}" = "{life.members[other].config.network.listen}"\n' for other in life.validators)
    path = folder / "config.toml"
    path.write_text(
        f'name = "{name}"\nnewcomer = true\n\n[network]\nlisten = "127.0.0.1:{listen}"\n\n'
        f'[network.peers]\n{peers}\n[explorer]\nindex = false\n[http]\nbind = "127.0.0.1:{bind}"\n'
    )
    life.members[name] = Node(name, role, jurisdiction, path, load_config(path))


async def take_copy(life: Life, name: str) -> None:
    """Put a copy of a member's store in a newcomer's place."""
    await life.type(life.validators[0], f"node backup ../{name}.copy --node config.toml")
    await life.type(name, f"node restore ../{name}.copy --node config.toml", says="passed the audit")


def name_peer(life: Life, at: str, newcomer: str, key: str) -> None:
    """Add a newcomer to a configuration."""
    path, listen = life.members[at].config_path, life.members[newcomer].config.network.listen
    text = path.read_text().replace("[network.peers]\n", f'[network.peers]\n"{newcomer}" = "{listen}"\n')
    text += "" if "[network.keys]" in text else "\n[network.keys]\n"
    path.write_text(text.replace("[network.keys]\n", f'[network.keys]\n"{newcomer}" = "{key}"\n'))


async def let_follow(life: Life, places: dict[str, str]) -> None:
    """Step 1: institutes ask for their places, and follow the log before any change names them."""
    for name, jurisdiction in places.items():
        settle_in(life, name, Role.VALIDATOR, jurisdiction)
    await side_by_side(partial(take_copy, life), places)

    async def ask(name: str) -> str:
        await life.type(name, f"{CHANGE} propose --self --jurisdiction {places[name]} -o ../{name}.candidate")
        shown = await life.type(life.validators[0], f"{CHANGE} show ../{name}.candidate")
        return str(re.findall(r"network key: ([0-9a-f]{64})", shown)[0])

    keys = dict(zip(places, await side_by_side(ask, places), strict=True))
    hosts = [name for name in (*life.validators, LAB) if name in life.fleet.processes]
    for name, key in keys.items():
        for other in (*hosts, *[other for other in places if other != name]):
            name_peer(life, other, name, key)
    await side_by_side(life.start, places)
    for name in hosts:
        await life.restart(name)


async def check_until_ready(life: Life, file: str, name: str) -> str:
    """Check a change; where it is not ready yet, look again, as somebody does who is told to wait."""
    until = time.monotonic() + PATIENCE
    while True:
        status, said = await life.attempt(name, f"{CHANGE} check {file}")
        if status == 0:
            return said
        assert "CHANGE-15" in said, said
        assert time.monotonic() < until, f"{name} does not find the change ready:\n{said}"
        await trio.sleep(2)


async def carry_out(life: Life, what: str, file: str) -> None:
    """Steps 3 to 8, for a change that is put together: check, close, complete, approve, apply, and follow it."""
    planned = await life.ask(life.validators[0], f"{CHANGE} show {file}")
    closers = [name for name in life.validators if name in life.fleet.processes]
    joining = [name for name in planned["joins"] if name in life.members and life.members[name].role is Role.VALIDATOR]
    await side_by_side(partial(check_until_ready, life, file), closers)

    begun = time.monotonic()
    await side_by_side(lambda name: life.type(name, f"{CHANGE} close -o ../{name}.closing", says="has closed"), closers)
    meanwhile: list[tuple[int, float]] = []

    async def submit_meanwhile() -> None:
        meanwhile.append((await life.publish(LAB), time.monotonic()))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(submit_meanwhile)
        ends, approvals = await _decide(life, file, closers, quorum_size(len(life.validators)))
        apply = f"{CHANGE} apply {file} {approvals}"
        says = f"is in epoch {life.epoch + 1}"
        await side_by_side(lambda name: life.type(name, apply, says=says), [*closers, *joining])
    ((index, published),) = meanwhile
    life.epoch += 1
    life.validators = [name for name in (*life.validators, *joining) if name not in planned["leaves"]]
    life.changes.append(Changed(life.epoch, what, planned["validators"], published - begun, os.getloadavg()[0]))
    assert index >= ends, f"what was submitted while the log rested is leaf {index}, and the epoch ended at {ends}"

    await life.until_all("it votes", lambda status: status["voting"] and status["ready"], life.validators)
    await _wait_for_handover(life)
    await life.type(closers[0], f"{CHANGE} status", says=f"Epoch {life.epoch}: {planned['validators']} validators")
    await follow(life, index)


async def _decide(life: Life, file: str, closers: list[str], quorum: int) -> tuple[int, str]:
    """Steps 5 and 6. Return the size at which the epoch ends, and the files of the approvals."""
    closings = " ".join(f"--closing ../{name}.closing" for name in closers)
    said = await life.type(closers[0], f"{CHANGE} propose {file} {closings}")
    (fingerprint,), (ends,) = (
        re.findall(r"Fingerprint: (\S+)", said),
        re.findall(r"The epoch ends at height \d+, log size (\d+)", said),
    )
    await side_by_side(lambda name: life.type(name, f"{CHANGE} check {file}", says=fingerprint), closers)

    async def approve(name: str) -> str:
        key, word = life.governance(name), "--validator closed --nothing-above"
        output = f"../{name}.approval"
        await life.type(
            name, f"{CHANGE} approve {file} --fingerprint {fingerprint} --governance {key} {word} -o {output}"
        )
        return output

    # Each time others approve, so that newcomers' governance keys and renewed ones are used too.
    turn = life.epoch % len(closers)
    return int(ends), " ".join(await side_by_side(approve, [*closers[turn:], *closers[:turn]][:quorum]))


async def _wait_for_handover(life: Life) -> None:
    until = time.monotonic() + PATIENCE
    while not ((status := await life.ask(LAB, f"{CHANGE} status"))["handover"] and status["epoch"] == life.epoch):
        assert time.monotonic() < until, f"the hand-over to epoch {life.epoch} is not whole"
        await trio.sleep(1)


async def read_lightly(life: Life, line: str) -> int:
    """Let a light client go on from a state file, or begin one; return the size that it trusts then."""
    status, said = await life.run(life.auditor, ["-c", LIGHT, *line.split()], f"python light.py {line}")
    assert status == 0, said
    return int(said.split()[0])


async def follow(life: Life, index: int) -> None:
    """Readers follow past this leaf: by the policy and the memory of the first day, and from the genesis."""
    log = life.address(LAB)
    await life.type(life.auditor, f"log policy update --policy policy --log {log}")
    audited = await life.type(life.auditor, f"audit --log {log} --policy policy --verbose", says="INTACT")
    assert re.findall(r"^  epoch (\d+) .* approved by", audited, re.MULTILINE) == [*map(str, range(2, life.epoch + 1))]
    begun = ("seen policy first.policy", f"seen-fresh-{life.epoch} genesis genesis")
    assert index < min(await side_by_side(lambda how: read_lightly(life, f"{how} {log} first.bundle"), begun))
