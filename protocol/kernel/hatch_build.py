"""Build the native extension's wheel: a hatchling hook that runs cargo and puts the library in the package."""

from __future__ import annotations

import json
import shutil
import subprocess
import sysconfig
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class CargoHook(BuildHookInterface):  # type: ignore[type-arg]  # its parameters differ between releases of hatchling
    """A build hook for the Rust library, which uses no Python API, so one wheel serves every Python on a platform."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:  # noqa: ARG002  hatchling's signature
        """Compile the Rust library, and add it to the wheel."""
        platform = sysconfig.get_platform().replace("-", "_").replace(".", "_")
        build_data["tag"], build_data["pure_python"] = f"py3-none-{platform}", False
        library = _compile(Path(self.root))
        build_data["force_include"][str(library)] = f"glasslog_kernel/native{library.suffix}"


def _compile(crate: Path) -> Path:
    if (cargo := shutil.which("cargo")) is None:
        raise SystemExit("glasslog-kernel is written in Rust, and cargo was not found. Next: install Rust")
    command = [cargo, "build", "--release", "--offline", "--locked", "--message-format=json-render-diagnostics"]
    done = subprocess.run(command, cwd=crate, stdout=subprocess.PIPE, check=False)  # noqa: S603  fixed words
    if done.returncode:
        raise SystemExit("cargo could not compile glasslog-kernel: see its output above")
    made = [Path(name) for line in done.stdout.splitlines() for name in json.loads(line).get("filenames", ())]
    return next(path for path in made if path.suffix in {".so", ".dylib", ".dll"})
