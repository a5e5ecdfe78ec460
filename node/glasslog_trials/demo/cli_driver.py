"""Drive the demos as a user would: run commands as subprocesses, and submit attestations over HTTP."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import AsyncGenerator, Awaitable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import trio

from glasslog_host.contexts import CONTEXT_VARIABLE, NO_CONTEXT, VARIABLES
from glasslog_host.errors import OperatingError
from glasslog_host.keys.key_files import read_token
from glasslog_host.shell_commands import format_command
from glasslog_trials.testnet import TestnetNode
from glasslog_trials.testnet_runner import open_client

PATIENCE_SECONDS = 60.0
ONE_THREAD = dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS"), "1")
"""The environment in which NumPy adds in the same order every time, so that a replay is exact."""


class CommandResult(NamedTuple):
    """A finished command: its exit status, its JSON output if any, and its first and last line of standard error."""

    status: int
    value: dict[str, Any]
    complaint: str
    last_line: str


class PublishedBatch(NamedTuple):
    """A published batch: its log indexes, the checkpoint size that covers it, and the seconds since acknowledgement."""

    indices: list[int]
    checkpoint: int
    seconds: float


def make_environment() -> dict[str, str]:
    """Return the environment for the demo's commands, without the user's context, node, log, policy and spool."""
    own = {*VARIABLES.values(), "GLASSLOG_SPOOL"}
    return {name: value for name, value in os.environ.items() if name not in own} | {CONTEXT_VARIABLE: NO_CONTEXT}


async def run(module: str, *arguments: str, environment: Mapping[str, str] | None = None) -> CommandResult:
    """Run ``python -m module arguments``, with ``environment`` added, and return its result."""
    command, variables = [sys.executable, "-P", "-m", module, *arguments], {**make_environment(), **(environment or {})}
    process: subprocess.CompletedProcess[bytes] = await trio.run_process(
        command, capture_stdout=True, capture_stderr=True, check=False, env=variables
    )
    return _read_result(process.returncode, process.stdout, process.stderr.decode("utf-8", "replace"))


def _read_result(status: int, output: bytes | str, errors: str) -> CommandResult:
    lines = errors.strip().splitlines() or [""]
    try:
        value: dict[str, Any] = json.loads(output)
    except ValueError:
        value = {}
    return CommandResult(status, value, lines[0], lines[-1])


async def glasslog(*arguments: str) -> CommandResult:
    """Run a ``glasslog`` command."""
    return await run("glasslog_cli", *arguments)


async def require(*words: object, fine: Sequence[int] = (0,)) -> dict[str, Any]:
    """Run a ``glasslog`` command and return its JSON output.

    Raises:
        OperatingError: DEMO-09 if its exit status is not in ``fine``.
    """
    ended = await glasslog(*map(str, words))
    if ended.status not in fine:
        raise describe_failure(words, ended.status, ended.last_line)
    return ended.value


class CommandServer:
    """A process that runs ``glasslog`` commands one at a time. Create it with ``open_command_server``."""

    def __init__(self, process: trio.Process) -> None:
        self._process = process

    async def require(
        self, *words: object, cwd: Path, environment: Mapping[str, str], fine: Sequence[int] = (0,)
    ) -> dict[str, Any]:
        """Run a command like the function ``require``. The variables of ``environment`` stay set for later ones."""
        process, reply = self._process, b""
        assert process.stdin is not None, "stdin is a pipe"
        assert process.stdout is not None, "likewise"
        request = {"words": [*map(str, words)], "cwd": str(cwd), "environment": environment}
        with suppress(trio.BrokenResourceError):  # it has exited, which the next lines report
            await process.stdin.send_all(f"{json.dumps(request)}\n".encode())
        while not reply.endswith(b"\n"):
            if not (data := await process.stdout.receive_some()):
                raise describe_failure(words, await process.wait(), "its process ended without a result")
            reply += data
        fields = json.loads(reply)
        ended = _read_result(fields["status"], fields["stdout"], fields["stderr"])
        if ended.status not in fine:
            raise describe_failure(words, ended.status, ended.last_line)
        return ended.value


@asynccontextmanager
async def open_command_server() -> AsyncGenerator[CommandServer]:
    """Run a command server for the duration of the block."""
    process = await trio.lowlevel.open_process(
        [sys.executable, "-P", "-m", "glasslog_cli.demo.command_server"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        env=make_environment() | ONE_THREAD,
    )
    try:
        yield CommandServer(process)
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.wait()


def describe_failure(words: Sequence[object], status: int, complaint: str) -> OperatingError:
    """Return the error for a command that failed."""
    return OperatingError("DEMO-09", f"`{format_command(*words)}` ended with status {status}: {complaint}")


def log_as(member: TestnetNode) -> Sequence[object]:
    """Return the options with which a command logs its attestation as this member, and waits for the checkpoint."""
    return "--node", member.config_path.absolute(), "--wait", "--json"


async def gather(orders: Sequence[Awaitable[dict[str, Any]]]) -> list[dict[str, Any]]:
    """Await several commands concurrently, and return their results in order."""
    found = [dict[str, Any]() for _ in orders]

    async def keep(place: int, order: Awaitable[dict[str, Any]]) -> None:
        found[place] = await order

    async with trio.open_nursery() as nursery:
        for place, order in enumerate(orders):
            nursery.start_soon(keep, place, order)
    return found


async def submit(author: TestnetNode, statements: Sequence[dict[str, Any]]) -> PublishedBatch:
    """Submit attestations to their author's node as one batch, and wait until a checkpoint covers them.

    Raises:
        OperatingError: DEMO-05 if they are rejected or not published in time.
    """
    headers = {"authorization": f"Bearer {read_token(author.config.token_path)}", "content-type": "application/json"}
    async with open_client(author.config, timeout=PATIENCE_SECONDS + 5) as client:
        response = await client.post("/v1/submissions", content=json.dumps(list(statements)), headers=headers)
        if response.status_code != 202:
            raise OperatingError("DEMO-05", f"the node of {author.name} rejected the submission: {response.text[:200]}")
        acknowledged = trio.current_time()
        follow = f"{response.headers['location']}?wait=published&timeout={PATIENCE_SECONDS:g}"
        state = (await client.get(follow)).json()
        if state.get("state") != "published":
            fact = f"nothing was published within {PATIENCE_SECONDS:g} s"
            raise OperatingError("DEMO-05", fact, f"read node.log in {author.folder}")
    indices = [run["index"] + place for run in state["runs"] for place in range(run["count"])]
    return PublishedBatch(indices, state["checkpoint"], trio.current_time() - acknowledged)
