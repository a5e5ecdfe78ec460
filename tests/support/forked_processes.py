"""A pytest plugin that starts a fork server for the tests that are marked ``fork_server``.

Do not mark a file that tests imports, start-up, signals or terminals, or that inspects a process by its ID.
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from support.tiers import GROUP
from support.worker_site.fork_client import ADDRESS_VARIABLE

SERVER = Path(__file__).with_name("fork_server.py")
ADDRESS = pytest.StashKey[str]()


@contextmanager
def run_fork_server() -> Generator[str]:
    """Run a server, and yield its address. Requests wait in the socket's queue until it has imported glasslog."""
    with TemporaryDirectory(prefix="fork-") as folder:
        address = f"{folder}/socket"
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
            listener.bind(address)
            listener.listen()
            command = [sys.executable, "-P", SERVER, str(listener.fileno())]
            server = subprocess.Popen(
                command, stdin=subprocess.PIPE, pass_fds=[listener.fileno()], start_new_session=True
            )
        with server:
            yield address


def may_fork(item: pytest.Item) -> bool:
    if item.stash[GROUP] == "main":  # the README's tests start every process as a user does
        return False
    if "kill" in item.name:  # a fork dies a moment later than its proxy
        return False
    return item.get_closest_marker("fork_server") is not None


@pytest.hookimpl(tryfirst=True)  # before fixtures start processes
def pytest_runtest_setup(item: pytest.Item) -> None:
    config = item.config
    if not may_fork(item):
        os.environ.pop(ADDRESS_VARIABLE, None)
        return
    if ADDRESS not in config.stash:
        stack = ExitStack()
        config.add_cleanup(stack.close)
        config.stash[ADDRESS] = stack.enter_context(run_fork_server())
    os.environ[ADDRESS_VARIABLE] = config.stash[ADDRESS]
