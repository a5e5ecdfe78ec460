"""Run the node of a single-operator log for as long as commands need it (specs/guides/operators/start-a-log.md).

Lock files beside the store coordinate the processes. The kernel releases a lock when its holder dies, so a killed
command leaves nothing to clean up.

- Whichever node runs holds ``data.running``. A command that can take this lock starts a node and hands it the lock.
- Each command holds ``data.users`` shared. An on-demand node stops once it holds that lock exclusively, which makes a
  later command wait and then start a new node.
- ``glasslog node run`` also holds ``data.service``, so that a second one does not wait for it to stop.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Generator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO

from glasslog_host.contexts import ADDRESS_PREFIXES, find_selected, resolve_explicit
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_write
from glasslog_host.files.locks import lock_file
from glasslog_host.files.node_owner import open_or_create
from glasslog_host.node_address import ConfiguredNode
from glasslog_host.shell_commands import format_command

START_SECONDS = 120.0
FINISH_SECONDS = 30.0  # for what a node has accepted and not yet published when its last user leaves
_RESPONSE_BYTES_MAX = 16 << 20
FRESH_SECONDS = 15  # a running node signs its checkpoint again every 10 s
LOG_NAME = "node.log"

_POLL_SECONDS = 0.02
_RECOVERY_SECONDS = 10.0
_TOKEN_SECONDS = 35.0  # a little longer than a node waits for its token to log in
_NO_ANSWER_CODE = "PKCS11-11"
_STARTS_MAX = 3
_IDLE_SECONDS_MAX = 7 * 86_400  # a longer gap between two signatures may be a jump of the clock
_PAUSE_SECONDS = 5
_EXIT_AGAIN = 75  # the node's exit status for a failure that may pass
_in_use: list[Path] = []  # the stores whose nodes this process keeps running


def is_in_use(node: ConfiguredNode) -> bool:
    """Return whether this process keeps the node running. Otherwise it could stop between two requests."""
    return node.data.resolve() in _in_use


def find_own_node(log: str | Path) -> Path | None:
    """Return the selected context's configuration file, if its node runs on demand and ``log`` is its store."""
    with suppress(OperatingError):  # without a readable context, the store counts as any other copy
        node = None if (selected := find_selected()) is None else selected[1].node
        return _match_node(node, log)
    return None


def is_own_current_store(log: str | Path) -> bool:
    """Return whether ``log`` is the user's own log itself, which is current however old its checkpoint is.

    A copy of the folder is not, and neither is the store that a moved node left behind without its rollback guard.
    """
    config = find_own_node(log)
    return config is not None and Path(f"{ConfiguredNode.read(config).data}.mark").exists()


def _match_node(node: str | None, log: str | Path) -> Path | None:
    """Return ``node`` if it is the configuration file of an on-demand node whose store is ``log``."""
    if node is not None and not node.startswith(ADDRESS_PREFIXES):
        with suppress(OperatingError):
            configured = ConfiguredNode.read(Path(node))
            if configured.is_on_demand and os.path.realpath(log) == os.path.realpath(configured.data):
                return Path(node)
    return None


def find_on_demand_node(log: str) -> Path | None:
    """Return the configuration file of the on-demand node whose store ``log`` is, even if no context names it."""
    if (own := find_own_node(log)) is not None or log.startswith(ADDRESS_PREFIXES):
        return own
    return _match_node(str(Path(log).absolute().parent / "config.toml"), log)


@contextmanager
def using_node(config: Path) -> Generator[None]:
    """Keep an on-demand node running during the block, and start it if necessary. Other nodes are left alone.

    Raises:
        OperatingError: INIT-03 the node does not start; FILE-08; the node's own error if it cannot sign.
    """
    node = ConfiguredNode.read(config)
    if not node.is_on_demand:
        yield
        return
    if not is_in_use(node):
        _warn_of_clock(node)
    started: list[subprocess.Popen[bytes]] = []
    try:
        with _open_lock(node.data, "users") as users, ExitStack() as stack:
            _lock(users, is_shared=True, wait=True)
            _start(config.absolute(), node, started)
            _in_use.append(node.data.resolve())
            stack.callback(_in_use.remove, node.data.resolve())
            yield
    finally:
        for process in started:
            _await_stop(process, node.data)


@contextmanager
def with_fresh_checkpoint(log: str) -> Generator[None]:
    """Have the user's own idle log sign its checkpoint again, because a copy is judged by that signature's age.

    Raises:
        OperatingError: As ``using_node``.
    """
    named = resolve_explicit("node", None)
    if (config := find_own_node(log) or _match_node(None if named is None else named.value, log)) is None:
        _warn_if_idle(log)
        yield
        return
    with using_node(config):
        node, deadline = ConfiguredNode.read(config), time.monotonic() + START_SECONDS
        while _read_signing_time(node) < time.time() - FRESH_SECONDS:
            if time.monotonic() >= deadline:
                refuse("INIT-03", "the node signs no new checkpoint", f"read {config.with_name(LOG_NAME)}")
            time.sleep(_POLL_SECONDS)
        yield


def _warn_if_idle(log: str) -> None:
    """Warn of an idle node that the user did not name. Starting a copy of its folder would date an old log as new."""
    import logging

    if (config := find_on_demand_node(log)) is not None and _read_status(ConfiguredNode.read(config)) is None:
        logging.getLogger().warning(
            "warning: the checkpoint of %s was not signed again, because its node is not running and no context names "
            "it. Readers will find the mirror stale. Next: unless that folder is a copy, set GLASSLOG_NODE to %s",
            log,
            config,
        )


@contextmanager
def running_as_service(config: Path) -> Generator[None]:
    """Tell commands that this process is the folder's node, after waiting for an on-demand node to stop.

    Raises:
        OperatingError: STORE-08, the node keeps running in another process.
    """
    node = ConfiguredNode.read(config)
    with ExitStack() as stack:
        if node.is_on_demand:
            if not _lock(stack.enter_context(_open_lock(node.data, "service"))):
                refuse("STORE-08", f"the node of {config} is already running as a service")
            _warn_of_clock(node)
            running = stack.enter_context(_open_lock(node.data, "running"))
            deadline = time.monotonic() + FINISH_SECONDS
            while not _lock(running):
                if time.monotonic() >= deadline:
                    fact = f"the node of {config} is running for another command"
                    refuse("STORE-08", fact, "start the service when that command has ended")
                time.sleep(_POLL_SECONDS)
        yield


def take_free_lock(data: Path) -> BinaryIO | None:
    """Lock ``data.running`` for a running node, if it is free because the file that the node had locked was deleted."""
    with suppress(OperatingError), ExitStack() as stack:  # the node itself reports a folder that it cannot write
        running = stack.enter_context(_open_lock(data, "running"))
        if _lock(running):
            stack.pop_all()
            return running
    return None


def wait_until_unused(config: Path) -> BinaryIO:
    """Block until no command uses the node and it has published what it accepted. Return the lock that it must keep."""
    node = ConfiguredNode.read(config)
    users = _open_lock(node.data, "users")
    _lock(users, wait=True)
    deadline = time.monotonic() + FINISH_SECONDS
    while _has_work(_read_status(node)) and time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)
    return users


def _warn_of_clock(node: ConfiguredNode) -> None:
    """Warn before the node signs by a clock that may be wrong. A single operator has no peers to compare it with."""
    import logging

    from glasslog.ledger.timestamps import AHEAD_SECONDS_MAX, format_timestamp
    from glasslog_host.files.last_checkpoint import read_last_time

    signed, now = read_last_time(node.data), int(time.time())
    if not signed or -AHEAD_SECONDS_MAX <= now - signed <= _IDLE_SECONDS_MAX:
        return
    last, clock, warn = format_timestamp(signed * 1_000), format_timestamp(now * 1_000), logging.getLogger().warning
    if signed > now:
        effect = "Until then, readers who limit a checkpoint's age get no verdict from its mirrors"
        warn(f"warning: this machine's clock shows {clock}, but the log is already dated {last}. {effect}.")
        return
    effect = "If the clock is wrong, stop and correct it first, because the log's dates never go back"
    warn(f"warning: this machine's clock shows {clock}, and the log was last signed at {last}. {effect}.")
    if sys.stdin is not None and sys.stdin.isatty():
        warn(f"Continuing in {_PAUSE_SECONDS} s; press Ctrl-C to stop.")
        time.sleep(_PAUSE_SECONDS)


def _has_work(status: dict[str, Any] | None) -> bool:
    if status is None:  # between two epochs
        return True
    is_blocked = any(cause["blocks"] for cause in status["causes"])  # for example by a closed epoch
    return not is_blocked and (status["spooled"] > 0 or status["published"] < status["size"])


def _cannot_sign(status: dict[str, Any]) -> bool:
    """Return whether the node has lost its state or its token, so that a command would wait in vain."""
    return status["recovery"] is not None or any(cause["code"].startswith("PKCS11-") for cause in status["causes"])


def _find_patience(status: dict[str, Any]) -> float:
    """Return for how many seconds a command waits for a node that cannot sign."""
    is_token_silent = any(cause["code"] == _NO_ANSWER_CODE for cause in status["causes"])
    return _TOKEN_SECONDS if is_token_silent else _RECOVERY_SECONDS


def _start(config: Path, node: ConfiguredNode, started: list[subprocess.Popen[bytes]]) -> None:
    """Return once the folder's node answers. Each process that is started for this is added to ``started``."""
    began = time.monotonic()
    while (status := _read_status(node)) is None or _cannot_sign(status):
        if status is not None and time.monotonic() - began > _find_patience(status):
            cause = next(cause for cause in status["causes"] if cause["blocks"])
            refuse(cause["code"], cause["fact"], cause["next"])
        if time.monotonic() - began > START_SECONDS:
            step = f"read {config.with_name(LOG_NAME)}, or the log of your `glasslog node run`"
            refuse("INIT-03", f"the node of {config} did not answer within {START_SECONDS:g} s", step)
        ended = started[-1].poll() if started else None
        if ended is not None and (ended != _EXIT_AGAIN or len(started) == _STARTS_MAX):
            raise _explain_failure(config, ended)
        with _open_lock(node.data, "running") as running:
            if (not started or ended is not None) and _lock(running):
                started.append(_spawn(config, running))
        time.sleep(_POLL_SECONDS)


def _spawn(config: Path, running: BinaryIO) -> subprocess.Popen[bytes]:
    """Start the node in a session of its own: Ctrl-C in this terminal must not stop it under other commands."""
    command = [sys.executable, "-P", "-m", "glasslog_cli", "node", "run", "--node", str(config), "--on-demand"]
    log_path = config.with_name(LOG_NAME)
    try:
        with open(log_path, "wb", opener=open_or_create) as log:
            return subprocess.Popen(  # noqa: S603  glasslog itself; -P keeps the working directory off its path
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=[running.fileno()],
                start_new_session=True,
            )
    except OSError as error:
        raise cannot_write(log_path, error) from error


def _explain_failure(config: Path, status: int) -> OperatingError:
    """Return the error for a node that ended, with the reason from the end of its log."""
    lines = config.with_name(LOG_NAME).read_text(errors="replace").splitlines()
    reason = " ".join(lines[-2:]) or f"it ended with status {status}"  # an error before logging starts has two lines
    with suppress(IndexError, ValueError, KeyError, TypeError):
        reason = str(json.loads(lines[-1])["event"])
    fact, _, step = reason.partition(" Next: ")
    if fact.startswith("HTTP-20"):
        step = (
            f"stop that process, or change http.bind in {config}. Do not change it if this folder is a copy of a "
            "running node's: two nodes with the same keys fork the log"
        )
    fact = f"the log's node did not start: {fact.removesuffix('.')}"
    return OperatingError("INIT-03", fact, step or format_command("node", "check", node=config))


def _await_stop(process: subprocess.Popen[bytes], data: Path) -> None:
    """Wait until a node that this process started has stopped, unless other commands still use it."""
    while process.poll() is None:
        with _open_lock(data, "users") as users:
            # A stopping node refuses both kinds of lock, and other users only the exclusive one.
            is_used = not _lock(users) and _lock(users, is_shared=True)
        if is_used:
            threading.Thread(target=process.wait, daemon=True).start()  # a long-lived program collects no zombie
            return
        time.sleep(_POLL_SECONDS)


def _read_status(node: ConfiguredNode) -> dict[str, Any] | None:
    body = _fetch(node, "/v1/status")
    return None if body is None else json.loads(body)


def _read_signing_time(node: ConfiguredNode) -> int:
    from glasslog.crypto.signed_note import Note
    from glasslog_host.files.last_checkpoint import find_signing_time

    body = _fetch(node, "/checkpoint")
    return 0 if body is None else find_signing_time(Note.parse(body))


def _fetch(node: ConfiguredNode, path: str) -> bytes | None:
    """Ask through the admin socket in the node's folder, because another program may have the port while it is idle."""
    from glasslog_host.http.http_client import ConnectionPool
    from glasslog_host.http.http_messages import NoResponseError

    try:
        with closing(ConnectionPool(node.admin, is_secret=True)) as pool:
            response = pool.send(path, size_max=_RESPONSE_BYTES_MAX, silence=FINISH_SECONDS)
    except NoResponseError:
        return None
    return response.body if response.status == 200 else None


def _open_lock(data: Path, purpose: str) -> BinaryIO:
    path = data.with_name(f"{data.name}.{purpose}")
    try:
        return open(path, "ab", opener=open_or_create)
    except OSError as error:
        raise cannot_write(path, error) from error


def _lock(file: BinaryIO, *, is_shared: bool = False, wait: bool = False) -> bool:
    try:
        return lock_file(file, shared=is_shared, wait=wait)
    except OSError as error:
        raise cannot_write(file.name, error, "move the log's folder to a local disk") from error
