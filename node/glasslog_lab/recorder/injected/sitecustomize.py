"""Start-up hook for each Python under ``glasslog record``: run the user's ``sitecustomize``, then the recorder.

The recorder is attached only when the script imports torch, and its failures never reach the script.
"""

import sys
from pathlib import Path


def _run_users_own() -> None:
    from importlib.machinery import PathFinder
    from importlib.util import module_from_spec

    here = Path(__file__).resolve().parent
    spec = PathFinder.find_spec("sitecustomize", [entry for entry in sys.path if Path(entry or ".").resolve() != here])
    if spec is not None and spec.loader is not None:
        spec.loader.exec_module(module_from_spec(spec))


def _install() -> None:
    import os

    sys.path += [
        entry for entry in os.environ.get("GLASSLOG_RECORD_PATH", "").split(os.pathsep) if entry not in sys.path
    ]
    from glasslog_lab.recorder._launch import install

    install()


try:
    _run_users_own()
finally:
    try:
        _install()
    except Exception as error:  # noqa: BLE001  a training goes on without its recorder
        sys.stderr.write(f"RECORD-05 not recording: {type(error).__name__}: {error}\n")
