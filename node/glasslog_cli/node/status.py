"""``glasslog node status`` and ``recover``: show a node's state and what it is waiting for."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from typing import Annotated, Any

import typer

from glasslog_cli.node.connection import ask_status, connect
from glasslog_cli.options import JsonFlag, OptionalConfig, UrlOption
from glasslog_cli.output import print_json, print_line, print_lines
from glasslog_host.errors import RequestError

_FAR_MS = 10 * 365 * 86_400_000
_STANDINGS = {"lost": "recovering lost state", "closed": "halted, or closed the epoch"}


def command(
    config: OptionalConfig = None,
    url: UrlOption = None,
    why: Annotated[
        bool, typer.Option("--why", help="Explain why nothing is being finalized, or confirm that nothing is wrong.")
    ] = False,
    json: JsonFlag = False,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the node has started and is ready.")] = False,
) -> None:
    """Show a node's height, log size, disk space and peers, and any problem."""
    try:
        with connect(config, url, None) as node:
            status = ask_status(node, is_starting=wait)
            while wait and not status["ready"]:
                time.sleep(1)
                status = ask_status(node)
    except RequestError as error:
        if config is not None and error.code == "CLIENT-01":
            from glasslog_node.config import load_config
            from glasslog_store.environment import check_room

            check_room(load_config(config).data)  # a full disk is a likely reason why the node is down
        raise
    if json:
        print_json(status)
        return
    print_lines(describe_status(status))
    if why and not status["why"]:
        print_line("nothing keeps this node from finalizing")


def describe_status(status: dict[str, Any]) -> list[str]:
    """Return a node's status as lines of text: problems first, then figures, then peers."""
    peers: list[dict[str, Any]] = status["peers"]
    connected = sum(bool(peer["connected"]) for peer in peers)
    return [
        f"{status['name']} ({_describe_role(status)}) in {status['network']}: {status['state']}",
        *status["why"],
        (
            f"height {status['height']}, {status['size']} leaves, {status['published']} published, "
            f"epoch {status['epoch']}, rules version {status.get('rules', 1)}, view {status['view']}, "
            f"entries waiting: {status['spooled']}"
        ),
        f"root {status['root']}",
        *_describe_disk(status),
        *(
            f"{evidence['accused']} broke the rules: {evidence['fault']}, proved by its own signatures"
            for evidence in status.get("evidence", ())
        ),
        f"{connected} of {len(peers)} peers connected",
        *map(describe_peer, peers),
    ]


def _describe_disk(status: dict[str, Any]) -> list[str]:
    """Return a line on free disk space and how long it lasts, if the node reports it."""
    free, growth, full = (status.get(name) for name in ("disk_free_bytes", "store_growth_bytes", "disk_full_ms"))
    if free is None:
        return []
    if growth is None:
        when = "for how long is not known: that takes a log of more than a day"
    elif full is None:
        when = "and the log did not grow in the last 24 hours"
    elif full - 1000 * time.time() > _FAR_MS:
        when = "enough for more than ten years at the growth of the last 24 hours"
    else:
        day = datetime.fromtimestamp(full / 1000, UTC).date().isoformat()
        when = f"full on {day} at the growth of the last 24 hours"
    return [f"disk: {free / 1e9:.1f} GB free, {when}"]


def describe_peer(peer: dict[str, Any]) -> str:
    """Return one line on a peer's connection, height and software."""
    state = "connected" if peer["connected"] else f"absent ({peer['last_error'] or 'not seen yet'})"
    facts = [state] if peer["height"] is None else [state, f"height {peer['height']}"]
    facts += [_STANDINGS[peer["standing"]]] if peer.get("standing") in _STANDINGS else []
    if peer.get("link") is not None:
        facts += [*([peer["software"]] if peer["software"] else []), f"link version {peer['link']}"]
    if peer.get("rules") is not None:
        lowest, highest = peer["rules"]
        facts.append(f"rules version {lowest}" if lowest == highest else f"rules versions {lowest} to {highest}")
    return f"  {peer['name']} ({_describe_role(peer)}): {', '.join(facts)}"


def _describe_role(member: dict[str, Any]) -> str:
    return "no member" if member["role"] == "none" else f"{member['role']}, {member['jurisdiction']}"
