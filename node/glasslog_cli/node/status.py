"""``glasslog node status`` and ``recover``: show a node's state and what it is waiting for."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from math import inf
from typing import Annotated, Any

import typer

from glasslog.text.durations import format_duration
from glasslog_cli.node.client import NodeClient, ask_status, connect, split_location
from glasslog_cli.options import ConfigOption, JsonFlag, NodeLocation
from glasslog_cli.output import print_json, print_line, print_lines
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.http.client_errors import ClientError

# The problems in a status, including the reasons for a halt and the failures of a store.
REPORTED_CODES = (
    *("ACCESS-06", "ACCESS-07"),
    *("AGREE-01", "AGREE-02", "AGREE-03", "AGREE-04"),
    *("CLOCK-01", "CLOCK-02"),
    *("DISK-01", "DISK-02", "DISK-03", "DISK-07"),
    "PKCS11-11",
    *("LAG-01", "LAG-02"),
    *("QUORUM-01", "QUORUM-02", "QUORUM-03", "QUORUM-04", "QUORUM-05", "QUORUM-06", "QUORUM-07"),
    "RULES-01",
    *("STORE-03", "STORE-05", "STORE-07"),
    *("SUBMIT-12", "SUBMIT-14", "SUBMIT-15"),
    *("TWIN-01", "TWIN-02"),
    *("VOTE-10", "VOTE-11", "VOTE-12"),
)
_FAR_MS = 10 * 365 * 86_400_000
_STANDINGS = {
    "drains": "draining to close the epoch",
    "lost": "recovering lost state",
    "closed": "halted, or closed the epoch",
}


def recover(
    config: ConfigOption,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the node has recovered.")] = False,
    json: JsonFlag = False,
) -> None:
    """Show which validators a node with lost state needs to hear from, and which have answered."""
    with connect(config, None, None) as node:
        status = ask_status(node, is_starting=wait)
        if waits := wait and status["recovery"] is not None:
            if not json:
                print_lines(describe_recovery(status))
            status = _wait_for_recovery(node)
    if json:
        print_json({"name": status["name"], "state": status["state"], "recovery": status["recovery"]})
    elif waits:
        print_line(f"{status['name']} has recovered and rejoined the network")
    else:
        print_lines(describe_recovery(status))


def _wait_for_recovery(node: NodeClient) -> dict[str, Any]:
    """Poll until the node has recovered.

    Raises:
        OperatingError: QUORUM-03 or VOTE-12 if it can never recover by itself.
    """
    while (recovery := (status := ask_status(node))["recovery"]) is not None:
        if not recovery["is_possible"]:
            raise _beyond_repair(status)
        time.sleep(1)
    return status


def describe_recovery(status: dict[str, Any]) -> list[str]:
    """Describe a node's recovery from lost state: the cause, each validator's answer and the next step (A10)."""
    recovery: dict[str, Any] | None = status["recovery"]
    if recovery is None:
        return [f"{status['name']} has not lost its state: there is nothing to recover"]
    peers: list[dict[str, Any]] = [peer for peer in status["peers"] if peer["role"] == "validator"]
    answered = recovery["answered"]
    if (alone := _find_lone_loss(status)) is not None:
        return [str(alone)]
    lines = [
        f"{status['name']} lost its state: {recovery['why'] or 'the cause is unknown'}",
        f"{len(answered)} of the {recovery['needed']} required validators have answered in {recovery['seconds']:.0f} s",
        *(f"  {peer['name']} ({peer['jurisdiction']}): {_describe_answer(peer, answered)}" for peer in peers),
    ]
    if not recovery["is_possible"]:
        return [*lines, str(_beyond_repair(status))]
    if recovery["goal"] is None and all(peer["connected"] for peer in peers):
        step = "Next: wait. If a validator does not answer within a minute, call its operator."
    elif recovery["goal"] is None:
        step = "Next: start the absent validators, or call their operators. The node waits for them indefinitely."
    elif status["role"] != "validator":
        step = "The node resumes once it has fetched the finalized log and its own last blocks."
    else:
        step = f"The node votes again after view {recovery['goal']}, which takes seconds if enough validators vote."
    return [*lines, step]


def _describe_answer(peer: dict[str, Any], answered: list[str]) -> str:
    if peer["name"] in answered:
        return "answered"
    if peer["standing"] == "lost":
        return "lost its state too, and cannot answer"
    if peer["standing"] == "closed":
        return "halted or closed the epoch, and does not answer"
    return "connected, no answer yet" if peer["connected"] else f"absent ({peer['last_error'] or 'not seen yet'})"


def _find_lone_loss(status: dict[str, Any]) -> OperatingError | None:
    causes = (cause for cause in status["causes"] if cause["code"] == "VOTE-12")
    return next((OperatingError(cause["code"], cause["fact"], cause["next"]) for cause in causes), None)


def _beyond_repair(status: dict[str, Any]) -> OperatingError:
    if (alone := _find_lone_loss(status)) is not None:
        return alone
    lost = [peer["name"] for peer in status["peers"] if peer["standing"] == "lost"]
    if status["role"] == "validator":
        lost = sorted([status["name"], *lost])
    return OperatingError("QUORUM-03", f"{', '.join(lost)} lost their state, and the others cannot form a quorum")


def command(
    node_location: NodeLocation = None,
    why: Annotated[
        bool, typer.Option("--why", help="Explain why nothing is being finalized, or confirm that nothing is wrong.")
    ] = False,
    json: JsonFlag = False,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until the node has started, is ready and has caught up.")
    ] = False,
    *,
    wait_for: Annotated[
        str | None, typer.Option(metavar="CODE", help="Wait until the node reports this problem, such as QUORUM-03.")
    ] = None,
    wait_while: Annotated[
        str | None, typer.Option(metavar="CODE", help="Wait until the node no longer reports this problem.")
    ] = None,
) -> None:
    """Show a node's height, log size, disk space and peers, and any problem."""
    config, url = split_location(node_location)
    _check_waiting(wait_for, wait_while, wait=wait)
    try:
        with connect(config, url, None, starts=why) as node:
            if (code := wait_for or wait_while) is not None:
                status = _wait_for_problem(node, code, is_reported=wait_for is not None)
            else:
                status = wait_until_ready(node) if wait else ask_status(node)
    except ClientError as error:
        if config is not None and error.code == "CLIENT-01":
            from glasslog_node.config import load_config
            from glasslog_store.lmdb_environment import check_room

            check_room(load_config(config).data)  # a full disk is a likely reason why the node is down
        raise
    if json:
        print_json(status)
        return
    print_lines(describe_status(status))
    if why and not status["why"]:
        print_line("nothing keeps this node from finalizing")


def _check_waiting(wait_for: str | None, wait_while: str | None, *, wait: bool) -> None:
    """Refuse a code that no node reports, with which the command would wait for ever, or would not wait at all."""
    codes = [code for code in (wait_for, wait_while) if code is not None]
    if len(codes) + wait > 1:
        refuse("CLIENT-03", "--wait, --wait-for and --wait-while exclude one another", "give only one")
    for code in codes:
        if code not in REPORTED_CODES:
            refuse("CLIENT-03", f"no node reports {code!r} in its status", f"give one of {', '.join(REPORTED_CODES)}")


def _wait_for_problem(node: NodeClient, code: str, *, is_reported: bool) -> dict[str, Any]:
    """Poll until the node reports the problem with this code or, without ``is_reported``, until it does not."""
    while True:
        status = ask_status(node, is_starting=True)
        if any(line.startswith(f"{code} ") for line in status["why"]) == is_reported:
            return status
        time.sleep(1)


def wait_until_ready(node: NodeClient) -> dict[str, Any]:
    """Poll until the node is ready and has fetched and published the heights that it lacked.

    Readiness alone tolerates a small lag, which can be a large part of a log with few but large heights.
    """
    status, height, size = ask_status(node, is_starting=True), None, None
    while True:
        if status["ready"]:
            lag = status["lag"] or 0
            if height is None and not lag:
                return status
            height = min(height or inf, status["height"] + lag)  # a goal does not grow with the log
            if size is None and status["height"] >= height:
                size = status["size"]
            if size is not None and status["published"] >= size:
                return status
        time.sleep(1)
        status = ask_status(node)


def describe_status(status: dict[str, Any]) -> list[str]:
    """Return a node's status as lines of text: problems first, then figures, then peers."""
    peers: list[dict[str, Any]] = status["peers"]
    connected = sum(bool(peer["connected"]) for peer in peers)
    label: dict[str, Any] = status["independence"] or {}
    return [
        f"{status['name']} ({_describe_role(status)}) in {status['network']}: {status['state']}",
        *status["why"],
        *([label["caution"]] if label.get("caution") else []),
        (
            f"height {status['height']}, log size {status['size']} ({status['published']} published), "
            f"epoch {status['epoch']}, rules version {status['rules']}, view {status['view']}, "
            f"entries waiting: {status['spooled']}"
        ),
        *_describe_queue(status),
        *_describe_lag(status),
        f"root {status['root']}",
        *_describe_disk(status),
        *map(_describe_evidence, status["evidence"]),
        f"{connected} of {len(peers)} peers connected" if peers else "no peers",
        *map(describe_peer, peers),
    ]


def _describe_evidence(evidence: dict[str, Any]) -> str:
    from glasslog.consensus.equivocation_evidence import add_caveat  # loads the cryptography, which is slow

    accusation = f"{evidence['accused']} broke the rules: {evidence['fault']}, proved by its own signatures"
    return add_caveat(accusation, evidence["fault"])


def _describe_queue(status: dict[str, Any]) -> list[str]:
    """Return a line each on the waiting submissions and on rejected entries, if there are any."""
    lines = list[str]()
    if seconds := status["budget_wait_seconds"]:
        lines.append(f"the byte budget is spent: the last waiting entry fits in about {format_duration(seconds)}")
    elif seconds := status["oldest_submission_seconds"]:
        lines.append(f"the oldest waiting submission is {seconds:.0f} s old")
    if rejected := status["rejected"]:
        lines.append(f"entries rejected after they were acknowledged: {rejected}")
    return lines


def _describe_lag(status: dict[str, Any]) -> list[str]:
    """Return a line on a lag that is too small to be reported as a problem."""
    progress = status["catch_up"]
    if progress is None or status["state"] == "catching-up":
        return []
    left = "" if progress["seconds_left"] is None else f", about {progress['seconds_left']} s left"
    return [f"catching up to height {progress['goal_height']}{left}"]


def _describe_disk(status: dict[str, Any]) -> list[str]:
    """Return a line on free disk space and how long it lasts, if the node reports it."""
    free, growth, full = (status[name] for name in ("disk_free_bytes", "store_growth_bytes", "disk_full_ms"))
    if free is None:
        return []
    if growth is None:
        when = "no forecast until the log is a day old"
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
        facts += [*([peer["software"]] if peer["software"] else []), f"link v{peer['link']}"]
    if peer.get("rules") is not None:
        lowest, highest = peer["rules"]
        facts.append(f"rules v{lowest}" if lowest == highest else f"rules v{lowest}-{highest}")
    return f"  {peer['name']} ({_describe_role(peer)}): {', '.join(facts)}"


def _describe_role(member: dict[str, Any]) -> str:
    return "not a member" if member["role"] == "none" else f"{member['role']}, {member['jurisdiction']}"
