"""Hatchling build hook that puts an unmodified copy of py-libp2p into glasslog's wheel (specs/start/install.md).

libp2p requires fastecdsa, which has no Linux wheel and needs a C compiler and GMP. A node never uses it, but pip cannot
leave out a requirement of a requirement. So glasslog does not require libp2p: the wheel carries its modules and
licences, and the extra ``node`` lists what those modules import. ``glasslog_node.network.libp2p_imports`` loads it.

The files come from the build environment if it has the locked version (``deploy/run release``). Otherwise pip downloads
that one wheel and checks it against the SHA-256 in ``deploy/locks/checkout.lock``. Both ways give the same bytes.
"""

from __future__ import annotations

import compileall
import os
import re
import shutil
import subprocess
import sys
import tempfile
from importlib.metadata import distributions
from pathlib import Path
from typing import Any
from zipfile import ZipFile

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

TARGET = "glasslog_bundled"  # outside our packages, whose digest in reports is the same for a wheel and a checkout
_PIN = re.compile(r"^libp2p==(\S+) \\\n(?:    --hash.*\n)+", re.MULTILINE)


class BundleHook(BuildHookInterface):  # type: ignore[type-arg]  # its parameters differ between releases of hatchling
    """Adds libp2p to wheels. An editable install uses the libp2p of its environment, and gets its bytecode here."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Find or download libp2p, and add its files to the wheel."""
        self._scratch = Path(tempfile.mkdtemp())
        if version == "editable":
            compile_checkout(Path(self.root))
            return
        pin = _PIN.search(Path(self.root, "deploy/locks/checkout.lock").read_text(encoding="utf-8"))
        assert pin is not None
        installed = [found for found in distributions(name="libp2p") if found.version == pin[1]]
        site = Path(str(installed[0].locate_file(""))) if installed else download(pin[0], self._scratch)
        for pattern in (
            "libp2p/**/*.py",
            f"libp2p-{pin[1]}.dist-info/METADATA",
            f"libp2p-{pin[1]}.dist-info/licenses/*",
        ):
            for path in sorted(site.glob(pattern)):
                build_data["force_include"][str(path)] = f"{TARGET}/{path.relative_to(site).as_posix()}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:  # noqa: ARG002  hatchling's signature
        """Remove the download."""
        shutil.rmtree(self._scratch)


def compile_checkout(root: Path) -> None:
    """Compile the sources in place, because installers compile only the files that they copy.

    Otherwise each command would compile them again if it cannot write bytecode, as with PYTHONDONTWRITEBYTECODE.
    A failure, as in a read-only checkout, costs only that time, and so does not stop the installation.
    """
    for folder in ("protocol", "node"):
        compileall.compile_dir(root / folder, quiet=2, rx=re.compile("node_modules"))


def download(requirement: str, folder: Path) -> Path:
    """Download the wheel of a hash-pinned requirement, and return the folder that it is unpacked in."""
    (folder / "pin.txt").write_text(requirement, encoding="utf-8")
    command = [sys.executable, "-m", "pip", "download", "--disable-pip-version-check", "--no-input", "--no-deps"]
    command += ["--only-binary", ":all:", "--require-hashes", "--requirement", "pin.txt"]
    environment = dict(os.environ)
    if index := environment.get("UV_DEFAULT_INDEX") or environment.get("UV_INDEX_URL"):
        environment.setdefault("PIP_INDEX_URL", index)
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)  # noqa: S603  fixed words
    if done.returncode:
        shutil.rmtree(folder)
        raise SystemExit(
            f"{done.stderr}\nBuilding glasslog downloads libp2p, and pip could not (see above). "
            "Next: set PIP_INDEX_URL to a package index that has it, or install a release's wheel, which includes it"
        )
    (wheel,) = folder.glob("*.whl")
    with ZipFile(wheel) as files:
        files.extractall(folder / "site")
    return folder / "site"
