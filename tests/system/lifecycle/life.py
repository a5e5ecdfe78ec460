"""One network of real nodes, the people at their terminals, and all that they typed and read."""

from __future__ import annotations

import json
import os
import secrets
import shlex
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NamedTuple

import trio

from glasslog.encoding.statement import STATEMENT_TYPE
from glasslog_node.config import load_config
from support.waiting import PATIENCE
from system.chaos.rig import Load, Node, stop, until
from system.chaos.world import MixedFleet

COMMAND_SECONDS = 5 * PATIENCE


class Changed(NamedTuple):
    """One change. ``seconds`` pass from the first ``close`` until an entry of the next epoch is published.

    ``load`` is the machine's load average then: they are seconds of a machine that runs all nodes and all commands.
    """

    epoch: int
    what: str
    validators: int
    seconds: float
    load: float


@dataclass
class Life:
    """``members`` are those that have a node today; ``sources`` is a copy that nobody edits meanwhile."""

    folder: Path
    sources: Path
    transcript: Path
    fleet: MixedFleet = field(init=False)
    members: dict[str, Node] = field(default_factory=dict[str, Node])
    validators: list[str] = field(default_factory=list[str])
    loads: list[Load] = field(default_factory=list[Load])
    epoch: int = 1
    commands: int = 0
    changes: list[Changed] = field(default_factory=list[Changed])
    figures: dict[str, object] = field(default_factory=dict[str, object])

    @property
    def net(self) -> Path:
        """Where the nodes' folders lie, and the files that institutes send one another."""
        return self.folder / "net"

    @property
    def auditor(self) -> Path:
        """The folder of somebody who has no node."""
        return self.folder / "auditor"

    def address(self, name: str) -> str:
        return f"http://{self.members[name].config.http.bind}"

    def governance(self, name: str) -> Path:
        """The folder in which an institute keeps its governance keys."""
        return self.net / f"{name}.governance"

    # --- terminals --------------------------------------------------------------------------------

    def note(self, text: str) -> None:
        with self.transcript.open("a", encoding="utf-8") as file:
            file.write(f"{text}\n")

    async def run(self, where: str | Path, words: list[str], shown: str) -> tuple[int, str]:
        """Run Python in a member's folder, or in any other; return its status and all that it printed."""
        path = os.pathsep.join(str(self.sources / name) for name in ("protocol", "node"))
        begun, folder = time.monotonic(), self.net / where
        with trio.fail_after(COMMAND_SECONDS):
            done = await trio.run_process(
                [sys.executable, *words],
                cwd=folder,
                env={**os.environ, "PYTHONPATH": path, "COLUMNS": "200"},
                stdin=b"",
                capture_stdout=True,
                stderr=subprocess.STDOUT,
                check=False,
                start_new_session=True,
            )
        self.commands += 1
        said = done.stdout.decode()
        self.note(f"{folder.name}$ {shown}  # status {done.returncode}, {time.monotonic() - begun:.1f} s\n{said}")
        return done.returncode, said

    async def attempt(self, where: str | Path, line: str) -> tuple[int, str]:
        """Type ``glasslog`` and this line."""
        words = ["-m", "glasslog_cli", *shlex.split(line)]
        return await self.run(where, words, f"glasslog {line}")

    async def type(self, where: str | Path, line: str, *, says: str = "") -> str:
        """Type a command that has to succeed."""
        status, said = await self.attempt(where, line)
        assert status == 0, f"{where}: glasslog {line} ended with {status}:\n{said}"
        assert says in said, f"{where}: glasslog {line} does not say {says!r}:\n{said}"
        return said

    async def type_in_vain(self, where: str | Path, line: str, *, says: str) -> str:
        """Type a command that has to be refused, for this reason."""
        status, said = await self.attempt(where, line)
        assert status != 0, f"{where}: glasslog {line} is not refused:\n{said}"
        assert says in said, f"{where}: glasslog {line} does not say {says!r}:\n{said}"
        return said

    async def ask(self, where: str | Path, line: str) -> dict[str, Any]:
        value: dict[str, Any] = json.loads(await self.type(where, f"{line} --json"))
        return value

    def write_statement(self, where: str | Path, *, named: bool = True) -> str:
        """Write a statement that no other is like; return its file's name."""
        subject = {"digest": {"sha256": secrets.token_hex(32)}} | ({"name": "model"} if named else {})
        value = {"_type": STATEMENT_TYPE, "subject": [subject], "predicateType": "urn:example:p", "predicate": {}}
        path = self.net / where / f"{secrets.token_hex(4)}.json"
        path.write_text(json.dumps(value))
        return path.name

    async def publish(self, name: str, *, named: bool = True) -> int:
        """Submit a statement to a member's node, wait until it is published, and return its index in the log."""
        line = f"log submit {self.write_statement(name, named=named)} --wait --node config.toml"
        return int((await self.ask(name, line))["runs"][0]["index"])

    # --- nodes ------------------------------------------------------------------------------------

    async def start(self, name: str) -> None:
        """Start a node, by its configuration as it is now, and wait until it answers."""
        node = self.members[name] = replace(self.members[name], config=load_config(self.members[name].config_path))
        self.fleet.testnet = replace(self.fleet.testnet, nodes=tuple(self.members.values()))
        process = await self.fleet.start(node)

        async def answers() -> bool:
            assert process.poll() is None, f"{name} does not start: {self.fleet.tail_log(node)}"
            return await self.fleet.status(node) is not None

        await until(f"{name} answers", answers)

    async def stop(self, name: str) -> None:
        await stop(self.fleet, self.members[name])

    async def restart(self, name: str) -> None:
        """As the manual has it: the next one's turn comes when this one is ready."""
        await self.stop(name)
        await self.start(name)
        await self.type(name, "node status --wait --node config.toml")

    async def until_all(self, what: str, holds: Callable[[dict[str, Any]], bool], names: Iterable[str]) -> None:
        """Wait until these nodes say of themselves what has to hold."""
        nodes, begun = [self.members[name] for name in names], trio.current_time()
        for node in nodes:
            while (status := await self.fleet.status(node)) is None or not holds(status):
                assert not self.fleet.ended(), f"ended by themselves: {self.fleet.ended()}"
                is_late = trio.current_time() - begun > 2 * PATIENCE
                assert not is_late, f"{node.name}: not in time: {what}. It says {(status or {}).get('why')}"
                await trio.sleep(0.5)


async def side_by_side[T, R](work: Callable[[T], Awaitable[R]], items: Iterable[T]) -> list[R]:
    """Do the same for each at once, as institutes on one call do."""
    results: dict[int, R] = {}

    async def do(place: int, item: T) -> None:
        results[place] = await work(item)

    async with trio.open_nursery() as nursery:
        for place, item in enumerate(items):
            nursery.start_soon(do, place, item)
    return [results[place] for place in sorted(results)]
