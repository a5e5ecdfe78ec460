"""Start-up hook for each Python under ``glasslog record``: run the user's ``sitecustomize``, then the recorder.

The recorder is attached only when the script imports torch, and its failures never reach the script. This Python may
be older than glasslog supports, so this file uses no recent syntax.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import module_from_spec
from pathlib import Path

_OLDEST_PYTHON = 3, 15


class _RecorderFinder:
    """Finds the recorder's packages in the environment of ``record``.

    That environment stays off ``sys.path``, or its other packages would change the training's optional imports and the
    versions that it finds.
    """

    def __init__(self, folders: list[str]) -> None:
        self._folders = folders

    def find_spec(self, name: str, path: object = None, _target: object = None) -> ModuleSpec | None:
        """Return the spec of a top-level package. Its modules are then found through its own folder."""
        if path is not None:
            return None
        if name == "blake3":  # it is compiled for one version of Python, so the training's own comes first
            return PathFinder.find_spec(name, [*sys.path, *self._folders])
        if name.partition("_")[0] == "glasslog":  # another release might not understand this one's options
            return PathFinder.find_spec(name, self._folders)
        return None


def _run_users_own() -> None:
    here = Path(__file__).resolve().parent
    spec = PathFinder.find_spec("sitecustomize", [entry for entry in sys.path if Path(entry or ".").resolve() != here])
    if spec is not None and spec.loader is not None:
        spec.loader.exec_module(module_from_spec(spec))


def _install() -> None:
    major, minor = sys.version_info[:2]
    python = f"{sys.executable} is Python {major}.{minor}"
    if (major, minor) < _OLDEST_PYTHON:
        _report(f"{python}, and the recorder needs 3.15 or later", "train with a later Python")
        return
    folders = os.environ.get("GLASSLOG_RECORD_PATH", "").split(os.pathsep)
    sys.meta_path.insert(0, _RecorderFinder([folder for folder in folders if folder]))
    try:
        import blake3  # noqa: F401  the recorder's only dependency
    except ImportError as error:
        _report(f"{python}, and has no blake3 that it can load: {error}", f"{sys.executable} -m pip install blake3")
        return
    from glasslog_lab.recorder.launch import install

    install()


def _report(fact: str, next_step: str = "") -> None:
    """Say why this process is not recorded: now, and in a note for the final report, whose module it cannot import."""
    advice = f". Next: {next_step}" if next_step else ""
    sys.stderr.write(f"RECORD-05 not recording: {fact}{advice}\n")
    notes = os.environ.get("GLASSLOG_RECORD_NOTES")
    if notes:
        with suppress(OSError):
            Path(notes, "fault").write_bytes(os.fsencode(fact))


try:
    _run_users_own()
finally:
    try:
        _install()
    except Exception as error:  # noqa: BLE001  a training goes on without its recorder
        _report(f"{type(error).__name__}: {error}")
