"""Check the commands of specs/start/install.md on the commit that is checked out: ``deploy/run installs [CASE ...]``.

Each case installs into an empty environment outside the checkout, with no compiler on ``PATH`` and no cache, and then
runs ``glasslog demo --once``. Without arguments it runs the four documented installs, and with ``all`` every case. A
case that ends in ``-advice`` installs without extras, and then runs the command that ``demo`` advises, as printed.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from time import monotonic
from urllib.parse import quote

import release

DEFAULT = ("pip-wheel", "pip-git", "uv-wheel", "uv-git")
OTHERS = (
    "pip-lock",
    "uv-lock",
    "tool-git",
    "pipx-wheel",
    "pip-git-advice",
    "uv-wheel-advice",
    "tool-wheel-advice",
    "pipx-git-advice",
)
INSTALLERS = {"pip": "pip install", "uv": "uv pip install", "tool": "uv tool install", "pipx": "pipx install"}
PYTHON = str(Path(sys.executable).resolve())  # outside the checkout's virtual environment

_BUILDS = re.compile(r"(^|-)(g?cc|[cg]\+\+|c[89]9|cpp|clang.*|tcc|as|ld.*|gold|cargo|rust.*|make|pip3?)(-[\d.]+)?$")


class FailedError(Exception):
    """A command did not do what the documentation says."""


def make_tools(folder: Path) -> Path:
    """Return a folder for ``PATH`` with uv, pipx, and the system's programs except compilers and linkers."""
    subprocess.run([PYTHON, "-m", "venv", folder / "tools"], check=True)  # noqa: S603  fixed arguments
    subprocess.run([folder / "tools/bin/pip", "install", "--quiet", "uv", "pipx"], check=True)  # noqa: S603  fixed arguments
    (path := folder / "path").mkdir()
    system = {program.name: program for place in ("/bin", "/usr/bin") for program in Path(place).iterdir()}
    programs = {name: program for name, program in system.items() if not _BUILDS.search(name)}
    for name, program in (programs | {name: folder / "tools/bin" / name for name in ("uv", "pipx")}).items():
        (path / name).symlink_to(program)
    return path


def make_environment(folder: Path, tools: Path) -> dict[str, str]:
    """Return the variables of a shell in which everything is installed below ``folder``, and nothing compiles."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "GLASSLOG_"))}
    return inherited | {
        "PATH": f"{folder / 'env/bin'}{os.pathsep}{tools}",
        "VIRTUAL_ENV": str(folder / "env"),
        **dict.fromkeys(("CC", "CXX", "LDSHARED", "CARGO", "RUSTC"), "/bin/false"),
        "PIP_NO_CACHE_DIR": "1",
        "UV_NO_CACHE": "1",
        "UV_PYTHON_DOWNLOADS": "never",
        "UV_TOOL_DIR": str(folder / "uv"),
        "UV_TOOL_BIN_DIR": str(folder / "env/bin"),
        "PIPX_HOME": str(folder / "pipx"),
        "PIPX_BIN_DIR": str(folder / "env/bin"),
        "PIPX_MAN_DIR": str(folder / "man"),
        "PIPX_DEFAULT_PYTHON": PYTHON,
        "XDG_CACHE_HOME": str(folder / "cache"),
        "TMPDIR": str(folder),
    }


def run_case(case: str, folder: Path, dist: Path, tools: Path) -> None:
    """Install as the case's name says, and run the demo; raises FailedError."""
    installer, source, *advice = case.split("-")
    environment = make_environment(folder, tools)

    def run(command: str, status: int = 0, where: Path = folder) -> str:
        print_line(f"  $ {command}")
        done = subprocess.run(  # noqa: S602  a shell, because commands must work as typed
            command,
            shell=True,
            cwd=where,
            env=environment,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            check=False,
        )
        if done.returncode != status:
            raise FailedError(f"exit status {done.returncode}, expected {status}:\n{done.stdout[-4000:]}")
        return done.stdout

    if installer == "pip":
        run(f"{shlex.quote(PYTHON)} -m venv env")
    elif installer == "uv":
        run(f"uv venv --python {shlex.quote(PYTHON)} env")
    elif installer == "tool":
        environment["UV_PYTHON"] = PYTHON
    extras = "" if advice else "[all]"
    arguments = {
        "wheel": [f"./{next(dist.glob('glasslog-*.whl')).name}{extras}"],
        "git": [f"glasslog{extras} @ git+file://localhost{quote(str(release.ROOT))}"],
        "lock": ["--no-deps", "-r", next(dist.glob("*.lock")).name],
    }
    run(f"{INSTALLERS[installer]} {shlex.join(arguments[source])}", where=dist)
    if advice:
        output = run("glasslog demo --once", status=2)
        if (step := re.search(r"^EXTRA-01 .*?\. Next: (.*)$", output, re.MULTILINE)) is None:
            raise FailedError(f"no advice:\n{output}")
        run(step[1])
    print_line("  " + run("glasslog --version").strip())
    print_line("  " + run("glasslog demo --once").strip().splitlines()[-1])


def print_line(line: str) -> None:
    """Print a line without buffering."""
    print(line, flush=True)  # noqa: T201  this script's output


def main(names: list[str]) -> int:
    """Run the named cases, and return 1 if any failed."""
    cases = (*DEFAULT, *OTHERS) if names == ["all"] else names or DEFAULT
    if unknown := sorted(set(cases) - {*DEFAULT, *OTHERS}):
        sys.exit(f"no case {unknown[0]}; choose all, or some of: {' '.join((*DEFAULT, *OTHERS))}")
    failed = list[str]()
    with tempfile.TemporaryDirectory(prefix="glasslog-") as scratch:
        dist, tools = Path(scratch, "dist"), make_tools(Path(scratch))
        release.main(dist)
        for case in cases:
            print_line(f"{case}:")
            begun = monotonic()
            with tempfile.TemporaryDirectory(dir=scratch, prefix="") as folder:
                try:
                    run_case(case, Path(folder), dist, tools)
                    print_line(f"  passed in {monotonic() - begun:.0f} s")
                except FailedError as error:
                    print_line(f"  FAILED: {error}")
                    failed.append(case)
    print_line(f"failed: {' '.join(failed)}" if failed else f"{len(cases)} of {len(cases)} installs ran the demo")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
