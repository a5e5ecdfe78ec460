"""What a person would do, as one would do it: commands as processes of their own, statements over a node's HTTP."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Sequence
from typing import Any, NamedTuple

import trio

from glasslog_host.contexts import CONTEXT_VARIABLE, NO_CONTEXT, VARIABLES
from glasslog_host.errors import OperatingError
from glasslog_host.keys import read_token
from glasslog_trials.fleet import open_client
from glasslog_trials.testnet import TestnetNode

PATIENCE_SECONDS = 60.0


class Ended(NamedTuple):
    """How a command ended, its one JSON object if it printed one, and its first line of complaint: a code, a fact."""

    status: int
    value: dict[str, Any]
    complaint: str


class Submitted(NamedTuple):
    """Where statements stand, in their order, from which published size on, and how long that took after the 202."""

    indices: list[int]
    checkpoint: int
    seconds: float


def make_environment() -> dict[str, str]:
    """Return the environment for the demo's commands: without the user's own context, node, log, policy and spool."""
    own = {*VARIABLES.values(), "GLASSLOG_SPOOL"}
    return {name: value for name, value in os.environ.items() if name not in own} | {CONTEXT_VARIABLE: NO_CONTEXT}


async def run(module: str, *arguments: str) -> Ended:
    """Run ``python -m module arguments`` and return how it ended."""
    command = [sys.executable, "-P", "-m", module, *arguments]
    process: subprocess.CompletedProcess[bytes] = await trio.run_process(
        command, capture_stdout=True, capture_stderr=True, check=False, env=make_environment()
    )
    lines = process.stderr.decode("utf-8", "replace").strip().splitlines()
    try:
        value: dict[str, Any] = json.loads(process.stdout)
    except ValueError:
        value = {}
    return Ended(process.returncode, value, lines[0] if lines else "")


async def glasslog(*arguments: str) -> Ended:
    """Run a ``glasslog`` command."""
    return await run("glasslog_node", *arguments)


async def submit(author: TestnetNode, statements: Sequence[dict[str, Any]]) -> Submitted:
    """Submit a member's statements to its own node as one batch, and wait until a checkpoint covers them.

    Raises:
        OperatingError: DEMO-05, they were refused, or not published in time.
    """
    headers = {"authorization": f"Bearer {read_token(author.config.token_path)}", "content-type": "application/json"}
    async with open_client(author.config, timeout=PATIENCE_SECONDS + 5) as client:
        response = await client.post("/v1/submissions", content=json.dumps(list(statements)), headers=headers)
        if response.status_code != 202:
            raise OperatingError("DEMO-05", f"the node of {author.name} refused: {response.text[:200]}")
        acknowledged = trio.current_time()
        follow = f"{response.headers['location']}?wait=published&timeout={PATIENCE_SECONDS:g}"
        state = (await client.get(follow)).json()
        if state.get("state") != "published":
            fact = f"nothing was published within {PATIENCE_SECONDS:g} s"
            raise OperatingError("DEMO-05", fact, f"read node.log in {author.folder}")
    indices = [run["index"] + place for run in state["runs"] for place in range(run["count"])]
    return Submitted(indices, state["checkpoint"], trio.current_time() - acknowledged)
