"""Everybody who acts in a drill: institutes with a node's machine and an offline one each, and a reader."""

from __future__ import annotations

import re
import shutil
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import trio

from support.waiting import PATIENCE
from system.chaos.rig import Load, Node
from system.chaos.world import MixedFleet
from system.runbooks.machine import NEW, Computer, Machine
from system.runbooks.runbook import STRICT, Step, read_beginning, read_steps

STEP_SECONDS = 5 * PATIENCE
OUTPUT_LINES = 30
EVERY = "every institute"
OFFLINE = "every institute, in the folder of its governance key"
READER = "a reader"
_FINGERPRINT = re.compile(r"^Fingerprint: (\S+)$", re.MULTILINE)

Cast = Mapping[str, Sequence[Computer]]


class Stage:
    """The machines of one network. ``transcript`` has all that was typed and printed on them."""

    def __init__(self, folder: Path, fleet: MixedFleet, load: Load, releases: dict[str, Path], first: str) -> None:
        """The first validator begins with the release *first*."""
        self.folder, self.fleet, self.load, self.testnet = folder, fleet, load, fleet.testnet
        self.transcript = folder / "transcript"
        self.machines = list[Machine]()
        self._offline = dict[str, Computer]()
        for place, node in enumerate(self.testnet.validators):
            self.machines.append(Machine(folder / f"m{place}", fleet, node, releases))
            self.machines[-1].install(NEW if place else first)
            home = node.folder.with_name(f"{node.name}.governance")
            self._offline[node.name] = Computer(folder / f"o{place}", node.name, home, releases[NEW], is_offline=True)
        (folder / "read").mkdir()
        shutil.copy2(self.testnet.policy_path, folder / "read")
        self.reader = Computer(folder / "reader", "reader", folder / "read", releases[NEW])
        self.variables = {"LOG": address_of(self.testnet.labs[0])}  # what a page leaves to people
        self._begun = time.monotonic()

    def cast(self, institutes: Sequence[Machine]) -> Cast:
        """Who runs which blocks, where these institutes are on the call."""
        offline = [self._offline[machine.name] for machine in institutes]
        return {EVERY: institutes, OFFLINE: offline, READER: [self.reader]}

    async def follow(self, drill: Path, heading: str, cast: Cast) -> None:
        """Run the blocks under a heading, one after another."""
        for step in read_steps(drill, heading):
            await self.take(drill, step, cast)

    async def take(self, drill: Path, step: Step, cast: Cast) -> None:
        """Run one block, at the same time on all machines that it is for; then all read out their fingerprints."""
        heard = set[str]()

        async def act(computer: Computer) -> None:
            beginning = read_beginning(drill) if isinstance(computer, Machine) else ""
            heard.update(_FINGERPRINT.findall(await self.run(computer, f"{STRICT}\n{beginning}{step.commands}")))

        async with trio.open_nursery() as nursery:
            for computer in cast[step.who]:
                nursery.start_soon(act, computer)
        assert len(heard) <= 1, f"the institutes read out different fingerprints: {heard}"
        if heard:
            self.variables["FINGERPRINT"] = heard.pop()

    async def run(self, computer: Computer, script: str) -> str:
        """Run a script that has to succeed; return what it printed."""
        with trio.fail_after(STEP_SECONDS):
            status, output = await computer.run(script, self.variables)
        with self.transcript.open("a") as transcript:
            transcript.write(f"--- {computer.name}, after {time.monotonic() - self._begun:.0f} s\n{output}")
        assert status == 0, "\n".join([f"on {computer.name}:", *output.splitlines()[-OUTPUT_LINES:]])
        return output


def address_of(node: Node) -> str:
    return f"http://{node.config.http.bind}"
