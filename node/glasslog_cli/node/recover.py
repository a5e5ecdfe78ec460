"""``glasslog node recover``: what a node that lost its state waits for (specs/agreement.md, A10)."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog_cli.node.connection import CONFIG_HELP, NodeClient, ask_status, connect
from glasslog_cli.output import print_json, print_line
from glasslog_host.errors import OperatingError


def command(
    config: Annotated[Path, typer.Option(help=CONFIG_HELP)],
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the node takes part again.")] = False,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """After lost state: who has to answer this node, who has, and for how long it has asked."""
    with connect(config, None, None) as node:
        status = _ask(node, is_starting=wait)
        if wait and status["recovery"] is not None:
            if not json:
                _print(status)
            status = _wait(node)
    if json:
        print_json({"name": status["name"], "state": status["state"], "recovery": status["recovery"]})
    else:
        _print(status)


def _ask(node: NodeClient, *, is_starting: bool = False) -> dict[str, Any]:
    status = ask_status(node, is_starting=is_starting)
    if "recovery" not in status:
        raise OperatingError(
            "CLIENT-02", "the node runs older software, which does not say this", "start the node again"
        )
    return status


def _wait(node: NodeClient) -> dict[str, Any]:
    """Ask until the node takes part again, or never will by itself.

    Raises:
        OperatingError: QUORUM-03.
    """
    while (recovery := (status := _ask(node))["recovery"]) is not None:
        if not recovery["is_possible"]:
            raise _beyond_repair(status)
        time.sleep(1)
    return status


def _print(status: dict[str, Any]) -> None:
    for line in describe(status):
        print_line(line)


def describe(status: dict[str, Any]) -> list[str]:
    """Return what the node waits for: why, then each validator that may answer, then what comes next."""
    recovery: dict[str, Any] | None = status["recovery"]
    if recovery is None:
        return [f"{status['name']} has its state: there is nothing to recover"]
    peers: list[dict[str, Any]] = [peer for peer in status["peers"] if peer["role"] == "validator"]
    answered = recovery["answered"]
    lines = [
        f"{status['name']} lost its state: {recovery['why'] or 'not known why'}",
        f"{len(answered)} of {recovery['needed']} validators needed have answered in {recovery['seconds']:.0f} s",
        *(f"  {peer['name']} ({peer['jurisdiction']}): {_describe(peer, answered)}" for peer in peers),
    ]
    if not recovery["is_possible"]:
        return [*lines, str(_beyond_repair(status))]
    if recovery["goal"] is None:
        step = "Next: start those that are absent, or call their institutes. It waits for them as long as that takes."
    elif status["role"] != "validator":
        step = "It goes on once it has fetched what is final, and its own last blocks."
    else:
        step = f"It takes part again once view {recovery['goal']} has passed: seconds, if enough validators vote."
    return [*lines, step]


def _describe(peer: dict[str, Any], answered: list[str]) -> str:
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
