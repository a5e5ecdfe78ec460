"""Confine the replayed command, with bubblewrap or the examiner's wrapper (specs/protocol/custody.md, C17)."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from importlib.util import find_spec
from pathlib import Path

from glasslog_host.errors import refuse
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_lab.recorder.replay.kit_staging import Staged

BUBBLEWRAP = "bubblewrap"
PROBE_SECONDS = 120
_ISOLATION = (
    "--unshare-all",
    "--unshare-user",
    "--cap-drop",
    "ALL",
    "--new-session",
    "--die-with-parent",
    "--hostname",
    "localhost",
    "--proc",
    "/proc",
    "--dev",
    "/dev",
    "--dir",
    "/tmp",  # noqa: S108  in the sandbox's memory
)
_SYSTEM = (
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib32",
    "/lib64",
    "/etc/alternatives",
    "/etc/ld.so.cache",
    "/etc/hosts",
    "/sys/devices/system/cpu",
)
_PACKAGES = "glasslog", "glasslog_artifacts", "glasslog_host", "glasslog_lab", "blake3"
_OTHERWISE = "or give your own wrapper with --sandbox COMMAND"


def check_sandbox(sandbox: str | None) -> None:
    """Start Python in the sandbox, without any of the lab's code, so that a broken sandbox is not blamed on the run.

    Raises:
        OperatingError: REPLAY-06 it is missing or does not work.
    """
    if sandbox is None:
        return
    with temporary_folder() as folder:
        scratch = Path(folder).resolve()
        probe = Staged(
            (sys.executable, "-c", "import glasslog_lab; open('ran', 'x').close()"), scratch, {}, (), scratch
        )
        try:
            done = subprocess.run(  # noqa: S603  the examiner's wrapper
                wrap(sandbox, probe), stdin=subprocess.DEVNULL, capture_output=True, timeout=PROBE_SECONDS, check=False
            )
            cause = done.stderr.decode(errors="replace").strip()[-300:] or f"exit status {done.returncode}"
        except (OSError, subprocess.TimeoutExpired) as error:
            cause = str(error) if isinstance(error, OSError) else f"no result within {PROBE_SECONDS} s"
        if (scratch / "ran").exists():
            return
    if sandbox == BUBBLEWRAP:
        next_step = f"allow unprivileged user namespaces on this machine and in any container around it, {_OTHERWISE}"
    else:
        next_step = (
            "make the wrapper run its arguments, with $GLASSLOG_SANDBOX_READ and $GLASSLOG_SANDBOX_WRITE mounted"
        )
    refuse("REPLAY-06", f"the sandbox cannot run Python: {cause}", next_step)


def wrap(sandbox: str | None, staged: Staged, hidden: Sequence[Path] = ()) -> list[str]:
    """Return the arguments that run a staged command in its folder, with its environment and no other.

    Args:
        sandbox: ``bubblewrap``, a command that runs its arguments, or None for no confinement.
        staged: The command, and what it may read and write.
        hidden: Files that it must not see, such as the journal.

    Raises:
        OperatingError: REPLAY-06 the sandbox is not installed, or would show a hidden file or the home folder.
    """
    variables = [f"{name}={value}" for name, value in staged.environment.items()]
    command = ["/usr/bin/env", "-i", *variables, "/bin/sh", "-c", 'cd "$0" && exec "$@"', str(staged.cwd)]
    command += staged.command
    if sandbox is None:
        return command
    program, *options = _split(sandbox)
    readable = list(dict.fromkeys([*_list_python(), *staged.readable]))
    mounts = [*(Path(name) for name in _SYSTEM if Path(name).exists()), *readable]
    for path in (Path.home(), *hidden):
        if shown := next((mount for mount in mounts if path.resolve().is_relative_to(mount.resolve())), None):
            refuse("REPLAY-06", f"the sandbox needs {shown}, which would show it {path}", f"move {path} out of there")
    if sandbox != BUBBLEWRAP:
        read, write = os.pathsep.join(map(str, readable)), staged.scratch
        told = [f"GLASSLOG_SANDBOX_READ={read}", f"GLASSLOG_SANDBOX_WRITE={write}"]
        return ["/usr/bin/env", *told, program, *options, *command]
    options = [*_ISOLATION, "--bind", str(staged.scratch), str(staged.scratch)]
    options += [word for mount in mounts for word in ("--ro-bind", str(mount), str(mount))]
    root = staged.scratch / "root"
    for path in _list_aliases(root, Path("/"), {*mounts, staged.scratch, Path("/proc"), Path("/dev")}):
        options += ["--symlink", f"{root}{path}", str(path)]
    return ["/usr/bin/env", "-i", program, *options, "--", *command]  # its own environment is readable from inside


def _split(sandbox: str) -> list[str]:
    """Return the sandbox's program, with its full path, and its options."""
    try:
        name, *options = ["bwrap"] if sandbox == BUBBLEWRAP else shlex.split(sandbox)
    except ValueError:
        refuse("REPLAY-06", "--sandbox is empty or has an open quote", "give --sandbox bubblewrap, or a whole command")
    if (program := shutil.which(name)) is None:
        install = f"install bubblewrap on Linux (Debian: apt-get install bubblewrap), {_OTHERWISE}"
        refuse(
            "REPLAY-06", f"{name} is not installed", install if sandbox == BUBBLEWRAP else "check the command's name"
        )
    return [program, *options]


def _list_python() -> list[Path]:
    """Return the parts of this Python environment. A prefix is not shown whole: it may be a project's folder."""
    prefixes = {Path(sys.base_prefix), Path(sys.prefix), Path(sys.executable).resolve().parent.parent}
    paths = {prefix / part for prefix in prefixes for part in ("bin", "lib", "lib64", "pyvenv.cfg")}
    paths |= {Path(entry) for entry in sys.path if entry.endswith(("/site-packages", "/dist-packages"))}
    paths |= {Path(spec.origin).parent for spec in map(find_spec, _PACKAGES) if spec and spec.origin}
    return sorted(path for path in paths if path.exists() and paths.isdisjoint(path.parents))


def _list_aliases(root: Path, folder: Path, mounts: set[Path]) -> Iterator[Path]:
    """Yield the lab's topmost paths that are free in the sandbox, for scripts that contain absolute paths."""
    mirrored = Path(f"{root}{folder}")
    for path in (folder / entry.name for entry in (sorted(mirrored.iterdir()) if mirrored.is_dir() else ())):
        if path != Path("/tmp") and not any(mount.is_relative_to(path) for mount in mounts):  # noqa: S108  as above
            yield path
        elif path not in mounts:
            yield from _list_aliases(root, path, mounts)
