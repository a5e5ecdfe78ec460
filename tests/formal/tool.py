"""Quint, installed from deploy/quint/package-lock.json into the environment that runs the tests."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from node_js import install_packages

ROOT = Path(__file__).parents[2]
SPECS = ROOT / "specs"
LISTS = ROOT / "deploy" / "quint"
HOME = Path(sys.prefix) / "quint"
RUN_SECONDS = 300


@dataclass(frozen=True)
class Quint:
    """An installed quint."""

    node: str
    script: Path

    def __call__(self, command: str, *arguments: str) -> tuple[int, str]:
        """Its exit status and all that it said, without colours."""
        done = subprocess.run(
            [self.node, str(self.script), command, *arguments],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=RUN_SECONDS,
            check=False,
            env={**os.environ, "NO_COLOR": "1", "FORCE_COLOR": "0"},
        )
        return done.returncode, re.sub(r"\x1b\[[0-9;]*m", "", done.stdout)


def install_quint() -> Quint:
    """Install what the lock names, once; whoever comes meanwhile waits.

    Raises:
        UnavailableError: there is no Node.js, or no registry to install from.
    """
    return Quint(install_packages(LISTS, HOME), HOME / "node_modules/@informalsystems/quint/dist/src/cli.js")


def write_module(folder: Path, source: str, name: str) -> Path:
    """A file with one module of a file of specs/ alone: quint's start costs what it reads."""
    text = (SPECS / source).read_text()
    found = re.search(rf"^module {name} \{{\n.*?^\}}\n", text, re.MULTILINE | re.DOTALL)
    assert found is not None, f"no module {name} in {source}"
    path = folder / f"{name}.qnt"
    path.write_text(found.group().replace('from "./', f'from "{relative(SPECS, folder)}/'))
    return path


def relative(target: Path, folder: Path) -> str:
    """Imports are relative to the importing file, always."""
    return os.path.relpath(target, folder)
