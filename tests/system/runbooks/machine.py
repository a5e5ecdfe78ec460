"""The machines that a drill is run on. Each has /srv and /opt of its own, and /srv/exchange in common with the others.

The commands of a runbook are run as they stand. ``systemctl``, ``timedatectl`` and ``date --set`` would act on the
whole machine: here they ask this process, which runs the node and has a clock for it alone.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import trio

from system.chaos.rig import Node, stop
from system.chaos.world import MixedFleet, set_clock

# The runbook for upgrades switches between these folders. Both are copies of this checkout, so the drill tests the
# switch. The stored samples in tests/vectors/released test what the new release does with the old one's data.
OLD, NEW = "glasslog-0.8.0", "glasslog-0.9.0"
_EXPORT = "glasslog-export.*"  # these machines have no such units, and systemctl accepts a pattern that matches none
_ASK = """#!{python} -I
import json, os, socket, sys
if os.path.basename(sys.argv[0]) == "date" and "--set" not in sys.argv:
    os.execv("/bin/date", ["date", *sys.argv[1:]])
link = socket.socket(socket.AF_UNIX)
link.connect({socket!r})
link.sendall(json.dumps([os.path.basename(sys.argv[0]), *sys.argv[1:]]).encode() + b"\\n")
sys.exit(int(link.makefile().read()))
"""
_PROGRAM = """#!/bin/sh
PYTHONPATH={sources}/protocol:{sources}/node exec {python} -m glasslog_cli "$@"
"""
_AS_USER = '#!/bin/sh\nshift 2\nexec "$@"\n'  # sudo -u glasslog: the trial's files are its own
_PLACE = """mount --make-rprivate /
mount --bind "$1/opt" /opt
mount --bind "$1/srv" /srv
mount --bind "$1/../exchange" /srv/exchange
mount --bind "$2" /srv/glasslog
hostname "$3"
cd /srv/glasslog
exec sh "$1/script"
"""


class Computer:
    """A machine without a node, such as a reader's. One works in *home* there, which is its /srv/glasslog."""

    def __init__(self, folder: Path, name: str, home: Path, sources: Path, *, is_offline: bool = False) -> None:
        self.folder = folder
        self.name = name
        self.home = home
        self._apart = ["--mount", "--uts", *(["--net"] if is_offline else [])]
        for inside in ("bin", "opt", "srv/glasslog", "srv/exchange", "../exchange"):
            (folder / inside).mkdir(parents=True, exist_ok=True)
        _write_program(folder / "bin" / "glasslog", _PROGRAM.format(sources=sources, python=sys.executable))

    async def run(self, script: str, variables: Mapping[str, str]) -> tuple[int, str]:
        """Run a script there as root; return how it ended and what it printed."""
        (self.folder / "script").write_text(script)
        place = ["unshare", *self._apart, "sh", "-euc", _PLACE, "sh", str(self.folder), str(self.home), self.name]
        environment = {**os.environ, **variables, "PATH": f"{self.folder / 'bin'}:{os.environ['PATH']}"}
        with (self.folder / "printed").open("w+b") as printed:  # also of a script that never ends
            done = await trio.run_process(
                place, stdin=b"", stdout=printed, stderr=subprocess.STDOUT, check=False, env=environment
            )
            printed.seek(0)
            return done.returncode, printed.read().decode(errors="replace")


class Machine(Computer):
    """One node's machine, with several releases installed, and a service manager and clock that are the trial's."""

    def __init__(self, folder: Path, fleet: MixedFleet, node: Node, releases: dict[str, Path]) -> None:
        super().__init__(folder, node.name, node.folder, releases[NEW])
        self.fleet = fleet
        self.node = node
        self._releases = releases
        self._socket = folder / "socket"
        (folder / "srv/backup").mkdir()
        ask = _ASK.format(python=sys.executable, socket=str(self._socket))
        for name, text in {"systemctl": ask, "timedatectl": ask, "date": ask, "sudo": _AS_USER}.items():
            _write_program(folder / "bin" / name, text)
        for name, sources in releases.items():
            (folder / "opt" / name / "bin").mkdir(parents=True)
            program = _PROGRAM.format(sources=sources, python=sys.executable)
            _write_program(folder / "opt" / name / "bin" / "glasslog", program)

    def install(self, release: str) -> None:
        """Let a release be the one that runs."""
        (self.folder / "opt" / "glasslog").symlink_to(release)

    async def start(self) -> None:
        self.fleet.sources = self._releases[str((self.folder / "opt" / "glasslog").readlink())]
        await self.fleet.start(self.node)

    async def run(self, script: str, variables: Mapping[str, str]) -> tuple[int, str]:
        async with trio.open_nursery() as nursery:
            with trio.socket.socket(trio.socket.AF_UNIX) as listener:
                await listener.bind(str(self._socket))
                listener.listen()
                nursery.start_soon(trio.serve_listeners, self._answer, [trio.SocketListener(listener)])
                ended = await super().run(script, variables)
                nursery.cancel_scope.cancel()
        self._socket.unlink()
        return ended

    async def _answer(self, link: trio.SocketStream) -> None:
        words: list[str] = json.loads(await link.receive_some())
        await link.send_all(b"0" if await self._obey(words) else b"1")

    async def _obey(self, words: list[str]) -> bool:
        """Do what a command of the system would; False: the trial does not know it."""
        is_running = self.node.name in self.fleet.processes
        match words:
            case ["systemctl", "stop" | "start" | "restart" as what, "glasslog", *units] if set(units) <= {_EXPORT}:
                if what != "start" and is_running:
                    await stop(self.fleet, self.node)
                if what != "stop" and self.node.name not in self.fleet.processes:
                    await self.start()
            case ["timedatectl", "set-ntp", "false"]:
                pass  # the trial's clock is moved by nobody else
            case ["timedatectl", "set-ntp", "true"]:
                set_clock(self.node, 0)
            case ["date", "--set", to]:
                asked = await trio.run_process(["/bin/date", "--date", to, "+%s"], capture_stdout=True)
                set_clock(self.node, int(asked.stdout) - round(time.time()))
            case _:
                return False
        return True


def _write_program(path: Path, text: str) -> None:
    path.write_text(text)
    path.chmod(0o755)
