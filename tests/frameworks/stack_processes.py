"""Run training scripts in processes that can import DeepSpeed, TRL and bitsandbytes.

``deploy/run frameworks`` installs these in a folder of their own. If the test process could import them, transformers
and PEFT would do so in every other test too.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import sysconfig
from contextlib import suppress
from importlib.machinery import PathFinder
from pathlib import Path

import pytest

from support.waiting import PATIENCE

STACKS = Path(sysconfig.get_path("purelib"), "stacks")
TWO_RANKS = [
    "-m",
    "torch.distributed.run",
    "--nproc-per-node",
    "2",
    "--rdzv-backend",
    "c10d",
    "--rdzv-endpoint",
    "127.0.0.1:0",
    "--local-addr",
    "127.0.0.1",
]
_TRAINING_PATIENCE = 10 * PATIENCE  # importing the stacks alone takes a minute on a busy machine


def require(*packages: str) -> None:
    """Skip the calling module unless the packages are installed."""
    if sys.platform != "linux":
        pytest.skip("the training stacks are installed on Linux only", allow_module_level=True)
    for package in ("transformers", *packages):
        if PathFinder.find_spec(package, [str(STACKS), *sys.path]) is None:
            pytest.skip(f"{package} is not installed: `deploy/run frameworks` has it", allow_module_level=True)


def run_python(folder: Path, *words: str) -> str:
    """Run Python in ``folder``, and return all that it printed. It must succeed, and leaves no process behind."""
    paths = [str(STACKS), *filter(None, [os.environ.get("PYTHONPATH")])]
    variables = {"OMP_NUM_THREADS": "1", "HF_HUB_OFFLINE": "1", "GLOO_SOCKET_IFNAME": "lo"}
    process = subprocess.Popen(
        [sys.executable, *words],
        cwd=folder,
        env={**os.environ, **variables, "PYTHONPATH": os.pathsep.join(paths)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    try:
        printed, _ = process.communicate(timeout=_TRAINING_PATIENCE)
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGTERM)  # torchrun then ends its ranks
            with suppress(subprocess.TimeoutExpired):
                process.wait(40)
            process.kill()
    assert process.returncode == 0, printed
    return printed
