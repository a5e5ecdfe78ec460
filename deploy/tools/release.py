"""Make a release of the commit that is checked out: ``deploy/run release [FOLDER]``, by default ``dist/``.

A release is the wheel, two hash-locked requirement lists that install it (with all extras, and for a node alone), the
explorer's page without a network, and ``SHA256SUMS`` over these. One commit gives the same bytes on any machine.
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

ROOT = Path(__file__).resolve().parents[2]
# As deploy/run installs them: two are published as source, pure Python both.
_HEAD = """# glasslog with {extras}, for Linux, Python 3.15.
# In its folder: pip install --no-deps -r {name}
--require-hashes
--only-binary :all:
--no-binary python-baseconv
--no-binary varint
./{wheel} --hash=sha256:{digest}
"""
_PIN = re.compile(r"^\S+==.*\n(?:    --hash.*\n)+", re.MULTILINE)


def main(folder: Path) -> None:
    """Write a release into a folder; the program ends with git's or the builder's own words where one cannot."""
    with tempfile.TemporaryDirectory() as scratch:
        with tarfile.open(fileobj=io.BytesIO(_ask_git("archive", "HEAD"))) as archive:
            archive.extractall(scratch, filter="data")
        time = int(_ask_git("log", "-1", "--format=%ct"))
        wheel = build_wheel(Path(scratch), folder, time)
        lists = Path(scratch) / "deploy/locks"
        locks = write_list(wheel, lists), write_node_list(wheel, lists)
    sums = "".join(map(_write_sum, (wheel, *locks, write_page(wheel))))
    (folder / "SHA256SUMS").write_text(sums)
    sys.stdout.write(f"{folder}, of commit {_ask_git('rev-parse', 'HEAD').decode().strip()}:\n{sums}")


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
    return _write_pins(wheel, ".lock", "every extra except s3", _read_pins(lists))


def write_node_list(wheel: Path, lists: Path) -> Path:
    """Write the list for a node alone. It does not end in ``.lock``, so that ``*.lock`` still names one file."""
    needed = tuple(re.findall(r"^[\w-]+==", (lists / "node.txt").read_text(), re.MULTILINE))
    pins = [pin for pin in _read_pins(lists) if pin.startswith(needed)]
    return _write_pins(wheel, "-node.txt", "the extra node", pins)


def _read_pins(lists: Path) -> list[str]:
    return _PIN.findall((lists / "runtime.lock").read_text())


def _write_pins(wheel: Path, suffix: str, extras: str, pins: list[str]) -> Path:
    path = wheel.with_name(_name_release(wheel) + suffix)
    digest = sha256(wheel.read_bytes()).hexdigest()
    path.write_text(_HEAD.format(extras=extras, name=path.name, wheel=wheel.name, digest=digest) + "".join(pins))
    return path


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
