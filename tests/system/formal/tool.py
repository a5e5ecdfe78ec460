"""Quint, installed from deploy/locks/quint/package-lock.json into the environment that runs the tests."""

from __future__ import annotations

import json
import os
import re
import select
import subprocess
import sys
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from support.node_js import install_packages
from support.paths import ROOT, SPECS

LISTS = ROOT / "deploy/locks/quint"
HOME = Path(sys.prefix) / "quint"
RUN_SECONDS = 300
SAMPLES = float(os.environ.get("GLASSLOG_FORMAL_SAMPLES", "1"))  # times as many: for long runs
# Every model run is repeatable: a seed, and the simulator that needs no download.
SIMULATOR = ("--backend=typescript", "--seed=1")
_YOUNG_HEAP = ("--min-semi-space-size=64", "--max-semi-space-size=64")  # in MiB: the simulator makes much garbage


@dataclass(frozen=True)
class Installed:
    """An installed quint."""

    node: str
    script: Path

    @contextmanager
    def start(self) -> Generator[Quint]:
        """Give one process for many commands."""
        command = [self.node, *_YOUNG_HEAP, str(Path(__file__).with_name("quints.cjs")), str(self.script)]
        environment = {**os.environ, "NO_COLOR": "1", "FORCE_COLOR": "0"}
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment) as process:
            try:
                yield Quint(process)
            finally:
                process.kill()


@dataclass(frozen=True)
class Quint:
    """A running quint."""

    process: subprocess.Popen[bytes]

    def __call__(self, command: str, *arguments: str) -> tuple[int, str]:
        """Its exit status and all that it said, without colours."""
        asking, answering = self.process.stdin, self.process.stdout
        assert asking is not None
        assert answering is not None
        os.write(asking.fileno(), f"{json.dumps([command, *arguments])}\n".encode())
        if not select.select([answering], [], [], RUN_SECONDS)[0]:
            self.process.kill()  # or the next command would get this one's answer
        answer = answering.readline()
        assert answer, f"quint has crashed, or took over {RUN_SECONDS} s"
        status, said = json.loads(answer)
        return status, re.sub(r"\x1b\[[0-9;]*m", "", said)


def install_quint() -> Installed:
    """Install what the lock names, once; whoever comes meanwhile waits.

    Raises:
        UnavailableError: there is no Node.js, or no registry to install from.
    """
    return Installed(install_packages(LISTS, HOME), HOME / "node_modules/@informalsystems/quint/dist/src/cli.js")


def write_module(folder: Path, source: str, name: str) -> Path:
    """A file with one module of a file of specs/ alone: quint's start costs what it reads."""
    text = (SPECS / "protocol" / source).read_text()
    found = re.search(rf"^module {name} \{{\n.*?^\}}\n", text, re.MULTILINE | re.DOTALL)
    assert found is not None, f"no module {name} in {source}"
    path = folder / f"{name}.qnt"
    path.write_text(found.group().replace('from "./', f'from "{relative(SPECS, folder)}/protocol/'))
    return path


def relative(target: Path, folder: Path) -> str:
    """Imports are relative to the importing file, always."""
    return os.path.relpath(target, folder)


def explore(
    quint: Quint,
    module: Path,
    invariant: str,
    samples: int,
    steps: int,
    witnesses: tuple[str, ...] = (),
    step: str = "step",
) -> tuple[int, str]:
    """Sample behaviours of a module, none longer than so many steps, until one breaks the invariant."""
    return quint(
        "run",
        str(module),
        f"--invariant={invariant}",
        f"--max-samples={samples}",
        f"--max-steps={steps}",
        f"--step={step}",
        *SIMULATOR,
        f"--verbosity={2 if witnesses else 1}",  # below 2, it does not report witnesses
        *(("--witnesses", *witnesses) if witnesses else ()),
    )
