"""Run this checkout on Windows Python under Wine, or on Linux as if it were macOS."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from support.command_line import Outcome
from support.paths import ROOT, TESTS
from support.waiting import PATIENCE

WINDOWS_PYTHON = os.environ.get("GLASSLOG_TEST_WINDOWS_PYTHON", "3.15")
MAIN = "from glasslog_cli.__main__ import main; main()"
# Wine must not offer to download Mono and Gecko, or start its debugger. NumPy needs functions that Wine's C runtime
# lacks, so Microsoft's is used, which comes with Python.
DLL_OVERRIDES = "mscoree,mshtml=;winemenubuilder.exe,winedbg.exe=d;ucrtbase=n,b"


@dataclass
class System:
    """A Python interpreter with glasslog. Each program starts with ``preamble``, and gets ``variables``."""

    name: str
    interpreter: list[str]
    variables: dict[str, str]
    preamble: str = ""

    def to_path(self, path: Path) -> str:
        """Return an absolute path as this system writes it."""
        return to_windows_path(path) if self.name == "Windows" else str(path)

    def start(self, program: str, *arguments: object, **variables: str) -> subprocess.Popen[bytes]:
        """Start a Python program. Its streams are pipes, because Python under Wine cannot use Linux's files."""
        words = [self.to_path(word) if isinstance(word, Path) else str(word) for word in arguments]
        inherited = {name: value for name, value in os.environ.items() if name in ("HOME", "PATH")}
        return subprocess.Popen(
            [*self.interpreter, "-c", self.preamble + program, *words],
            env=inherited | {"LANG": "C.UTF-8"} | self.variables | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )

    def python(self, program: str, *arguments: object, status: int = 0, stdin: str = "", **variables: str) -> Outcome:
        """Run a Python program, and check its exit status."""
        with self.start(program, *arguments, **variables) as process:
            try:
                output, errors = process.communicate(stdin.encode(), 3 * PATIENCE)
            finally:
                process.kill()
        outcome = Outcome(process.returncode, *(text.decode().replace("\r\n", "\n") for text in (output, errors)))
        assert outcome.returncode == status, outcome
        return outcome

    def run(self, *arguments: object, status: int = 0, stdin: str = "", **variables: str) -> Outcome:
        """Run a glasslog command, and check its exit status."""
        return self.python(MAIN, *arguments, status=status, stdin=stdin, **variables)


def to_windows_path(path: Path) -> str:
    return "Z:" + str(path).replace("/", "\\")


def imitate_macos(home: Path) -> System:
    variables = {"HOME": str(home), "PYTHONPATH": str(TESTS), "PATH": f"{Path(sys.executable).parent}:{os.defpath}"}
    return System("macOS", [sys.executable], variables, "import support.as_on_macos\n")


@contextmanager
def run_wine(folder: Path) -> Generator[System]:
    """Install Windows Python and the extra ``lab`` into a folder. Skips the test where that is not possible."""
    for program in ("wine", "wineserver", "micromamba", "objcopy", "ld"):
        if shutil.which(program) is None:
            pytest.skip(f"needs {program}: Windows Python comes from conda-forge, and runs under Wine")
    if os.uname().machine != "x86_64":
        pytest.skip("Windows Python under Wine needs an x86-64 processor")
    python, site, prefix = folder / "python", folder / "site", folder / "prefix"
    _install_python(python)
    _install_packages(site)
    variables = {
        "WINEPREFIX": str(prefix),
        "WINEDEBUG": "-all",
        "WINEDLLOVERRIDES": DLL_OVERRIDES,
        "WINEPATH": ";".join(map(to_windows_path, (python, python / "Library/bin"))),
        "PYTHONPATH": ";".join(map(to_windows_path, (site, ROOT / "node", ROOT / "protocol"))),
        "PYTHONPYCACHEPREFIX": to_windows_path(folder / "bytecode"),
        "HF_HUB_DISABLE_SYMLINKS": "1",  # Wine 8 claims to create a symbolic link, and does nothing
    }
    environment = {name: value for name, value in os.environ.items() if name != "DISPLAY"} | variables
    prefix.mkdir()
    try:
        # A persistent server keeps Wine's services from starting with each command, and from holding its pipes.
        for command in (["wineserver", "-p"], ["wine", "wineboot", "-i"], ["wine", "winecfg", "-v", "win10"]):
            subprocess.run(command, env=environment, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        _add_random_generator(folder, prefix / "drive_c/windows/system32/bcryptprimitives.dll")
        yield System("Windows", ["wine", str(python / "python.exe")], variables)
    finally:
        subprocess.run(["wineserver", "-k"], env=environment, check=False)  # ends only the processes of this prefix


def _install_python(folder: Path) -> None:
    options = ["--yes", "--prefix", folder, "--platform", "win-64", "--channel", "conda-forge"]
    command = ["micromamba", "create", *options, f"python={WINDOWS_PYTHON}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if "does not exist" in done.stderr:
        pytest.skip(f"conda-forge offers no Python {WINDOWS_PYTHON} for Windows here")
    assert done.returncode == 0, done.stderr
    (folder / "DLLs/_wmi.pyd").unlink(missing_ok=True)  # it crashes Wine 8, and `platform` works without it


def _install_packages(folder: Path) -> None:
    """Install the Windows wheels of the locked versions."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    pins = re.findall(r"^[a-z0-9-]+==\S+", (ROOT / "deploy/locks/runtime.lock").read_text(), re.MULTILINE)
    (constraints := folder.with_name("constraints.txt")).write_text("\n".join(pins))
    # pip evaluates markers for Linux, so it does not add colorama itself.
    wanted = [*project["dependencies"], *project["optional-dependencies"]["lab"], "colorama"]
    target = ["--target", folder, "--platform", "win_amd64", "--python-version", WINDOWS_PYTHON]
    options = ["--quiet", "--no-compile", "--only-binary", ":all:", "--constraint", constraints]
    subprocess.run([sys.executable, "-m", "pip", "install", *target, *options, *wanted], check=True)


def _add_random_generator(scratch: Path, library: Path) -> None:
    """Wheels built with Rust import ProcessPrng from a DLL that Wine 8 lacks. Forward it to Wine's own generator."""
    if library.exists():
        return
    (scratch / "forward.def").write_text(f"LIBRARY {library.name}\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n")
    (scratch / "filler").write_text("x")
    for command in (
        ["objcopy", "-I", "binary", "-O", "pe-x86-64", "-B", "i386:x86-64", "filler", "filler.o"],
        ["ld", "-m", "i386pep", "--shared", "-e", "0", "-o", library, "forward.def", "filler.o"],
    ):
        subprocess.run(command, cwd=scratch, check=True)
