"""Make a release of the commit that is checked out: ``deploy/run release [FOLDER]``, by default ``dist/``.

A wheel, the list by which pip installs it with everything it needs, each file by its SHA-256, the explorer's page as it
is before a network is filled in, and ``SHA256SUMS`` over all three, which ``sha256sum -c`` reads. One commit makes the
same bytes on any machine, whatever else lies in the tree. The kernel's wheel depends on machine and compiler, so it is
made where it can be, and its digest stands in a file of its own.
"""

from __future__ import annotations

import io
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from hashlib import sha256
from pathlib import Path
from zipfile import ZipFile

ROOT = Path(__file__).resolve().parents[1]
# As deploy/run installs them: two are published as source, pure Python both.
_HEAD = """# glasslog with every extra except s3, for Linux, Python 3.11 to 3.13.
# In its folder: pip install --no-deps -r {name}
--require-hashes
--only-binary :all:
--no-binary python-baseconv
--no-binary varint
./{wheel} --hash=sha256:{digest}
"""
_PIN = re.compile(r"^\S+==.*\n(?:    --hash.*\n)+", re.MULTILINE)
_SHARED = ("packaging==",)  # listed among the tools that build, and needed to run as well


def main(folder: Path, *, with_kernel: bool = True) -> None:
    """Write a release into a folder; the program ends with git's or the builder's own words where one cannot."""
    with tempfile.TemporaryDirectory() as scratch:
        with tarfile.open(fileobj=io.BytesIO(_ask_git("archive", "HEAD"))) as archive:
            archive.extractall(scratch, filter="data")
        time = int(_ask_git("log", "-1", "--format=%ct"))
        wheel = build_wheel(Path(scratch), folder, time)
        lock = write_list(wheel, Path(scratch) / "deploy")
        kernel = write_kernel(Path(scratch), folder, time) if with_kernel else ""
    sums = "".join(map(_write_sum, (wheel, lock, write_page(wheel))))
    (folder / "SHA256SUMS").write_text(sums)
    sys.stdout.write(f"{folder}, of commit {_ask_git('rev-parse', 'HEAD').decode().strip()}:\n{sums}{kernel}")


def write_kernel(source: Path, folder: Path, time: int) -> str:
    """Write the kernel's wheel and its digest into a folder; return that line, or one that says why there is none."""
    try:
        wheel = build_wheel(source / "protocol" / "kernel", folder, time)
    except SystemExit as stop:
        sys.stderr.write(str(stop))
        return "skipped the kernel's wheel: it cannot be compiled here\n"
    wheel.with_name(f"{wheel.name}.sha256").write_text(line := _write_sum(wheel))
    return line


def _write_sum(path: Path) -> str:
    return f"{sha256(path.read_bytes()).hexdigest()}  {path.name}\n"


def build_wheel(source: Path, folder: Path, time: int) -> Path:
    """Build the wheel of a tree into a folder; ``time``, in seconds since 1970, is that of every file in it."""
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as built:
        command = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", built]
        environment = {**os.environ, "SOURCE_DATE_EPOCH": str(time)}
        done = subprocess.run(command, cwd=source, env=environment, capture_output=True, text=True, check=False)  # noqa: S603  fixed words
        if done.returncode:
            raise SystemExit(done.stderr)
        (wheel,) = Path(built).iterdir()
        return Path(shutil.copyfile(wheel, folder / wheel.name))


def write_list(wheel: Path, lists: Path) -> Path:
    """Write beside a wheel the list that installs it, out of those that deploy/run goes by."""
    name = f"{_name_release(wheel)}.lock"
    head = _HEAD.format(name=name, wheel=wheel.name, digest=sha256(wheel.read_bytes()).hexdigest())
    pins = "".join(_PIN.findall((lists / "requirements.lock").read_text()))
    tools = _PIN.findall((lists / "requirements-build.lock").read_text())
    shared = "".join(pin for pin in tools if pin.startswith(_SHARED))
    wheel.with_name(name).write_text(head + pins + shared)
    return wheel.with_name(name)


def write_page(wheel: Path) -> Path:
    """Write beside a wheel the page that is in it: ``sha256sum -c`` needs a file for each line."""
    path = wheel.with_name(f"{_name_release(wheel)}-explorer.html")
    with ZipFile(wheel) as files:
        path.write_bytes(files.read("glasslog_explorer/built/explorer.html"))
    return path


def _name_release(wheel: Path) -> str:
    return "-".join(wheel.name.split("-")[:2])


def _ask_git(*words: str) -> bytes:
    done = subprocess.run(["git", "-C", str(ROOT), *words], stdout=subprocess.PIPE, check=False)  # noqa: S603, S607  fixed words
    if done.returncode:
        raise SystemExit(done.returncode)
    return done.stdout


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else ROOT / "dist")
