"""Show the recovery of a node that lost its state."""

from __future__ import annotations

import time
from typing import Annotated, Any

import typer

from glasslog_cli.node.connection import NodeClient, ask_status, connect
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_json, print_line, print_lines
from glasslog_host.errors import OperatingError


def command(
    config: ConfigOption,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the node takes part again.")] = False,
    json: JsonFlag = False,
) -> None:
    """Show which validators a node with lost state needs to hear from, and which have answered."""
    with connect(config, None, None) as node:
        status = _fetch_recovery(node, is_starting=wait)
        if waits := wait and status["recovery"] is not None:
            if not json:
                print_lines(describe(status))
            status = _wait_for_recovery(node)
    if json:
        print_json({"name": status["name"], "state": status["state"], "recovery": status["recovery"]})
    elif waits:
        print_line(f"{status['name']} has recovered, and takes part again")
    else:
        print_lines(describe(status))


def _fetch_recovery(node: NodeClient, *, is_starting: bool = False) -> dict[str, Any]:
    status = ask_status(node, is_starting=is_starting)
    if "recovery" not in status:
        raise OperatingError(
            "CLIENT-02", "the node runs an older release, which does not report recovery", "start the node again"
        )
    return status


def _wait_for_recovery(node: NodeClient) -> dict[str, Any]:
    """Poll until the node has recovered.

    Raises:
        OperatingError: QUORUM-03 if it can never recover by itself.
    """
    while (recovery := (status := _fetch_recovery(node))["recovery"]) is not None:
        if not recovery["is_possible"]:
            raise _beyond_repair(status)
        time.sleep(1)
    return status


def describe(status: dict[str, Any]) -> list[str]:
    """Return lines on a recovery: its cause, each validator's answer and the next step (A10)."""
    recovery: dict[str, Any] | None = status["recovery"]
    if recovery is None:
        return [f"{status['name']} has its state: there is nothing to recover"]
    peers: list[dict[str, Any]] = [peer for peer in status["peers"] if peer["role"] == "validator"]
    answered = recovery["answered"]
    lines = [
        f"{status['name']} lost its state: {recovery['why'] or 'not known why'}",
        f"{len(answered)} of {recovery['needed']} validators needed have answered in {recovery['seconds']:.0f} s",
        *(f"  {peer['name']} ({peer['jurisdiction']}): {_describe_answer(peer, answered)}" for peer in peers),
    ]
    if not recovery["is_possible"]:
        return [*lines, str(_beyond_repair(status))]
    if recovery["goal"] is None and all(peer["connected"] for peer in peers):
        step = "Next: wait. If one does not answer within a minute, call its institute."
    elif recovery["goal"] is None:
        step = "Next: start those that are absent, or call their institutes. It waits for them as long as that takes."
    elif status["role"] != "validator":
        step = "It goes on once it has fetched what is final, and its own last blocks."
    else:
        step = f"It takes part again once view {recovery['goal']} has passed: seconds, if enough validators vote."
    return [*lines, step]


def _describe_answer(peer: dict[str, Any], answered: list[str]) -> str:
    if peer["name"] in answered:
        return "answered"
    if peer["standing"] == "lost":
        return "lost its state too, and cannot answer"
    if peer["standing"] == "closed":
        return "halted or closed the epoch, and does not answer"
    return "connected, no answer yet" if peer["connected"] else f"absent ({peer['last_error'] or 'not seen yet'})"


def _beyond_repair(status: dict[str, Any]) -> OperatingError:
    lost = [peer["name"] for peer in status["peers"] if peer["standing"] == "lost"]
    if status["role"] == "validator":
        lost = sorted([status["name"], *lost])
    return OperatingError("QUORUM-03", f"{', '.join(lost)} lost their state, and the others cannot go on without them")
