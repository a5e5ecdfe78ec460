"""``glasslog network change close`` and ``apply``: make a node end its epoch and begin the next."""

from __future__ import annotations

import time
from base64 import b64decode
from collections.abc import Mapping
from dataclasses import replace
from http import HTTPStatus
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.consensus.change_validation import check_approved
from glasslog.consensus.closing_statement import ClosingStatement, decode_closing
from glasslog.reconfiguration.approvals import check_approvals
from glasslog.reconfiguration_file import ChangeFile
from glasslog.rule_versions import Rules
from glasslog_cli.node.client import NodeClient, connect_admin, find_policy
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_error, print_json, print_line, print_result
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.locks import is_held
from glasslog_host.files.reconfiguration_file import is_expired, join_file, load_change, require_unexpired, write_change
from glasslog_host.http.client_errors import ClientError
from glasslog_host.shell_commands import format_command
from glasslog_node.config import NodeConfig, load_config
from glasslog_node.operations.reconfiguration import begin_change, check_past, open_log
from glasslog_store.lmdb_environment import OWNER_FILE
from glasslog_store.operator_requests import OperatorRequests

_NOW = "For a repair: close immediately, without waiting for the log to become idle."
_UNDO = "Cancel the request to close the epoch, if this validator has not closed it yet."
_PAUSE = 0.5
_SETTLED = 1.0  # seconds; a certificate that was in flight at the close is in the closing statement by then
_PATIENCE = 60.0
_QUIET = 3.0  # seconds; a change that is ready is usually decided by then
_NOT_READY = (
    "Each needs a running node that has caught up, reaches a quorum of the next validators and has its next keys, "
    "which `glasslog network change check FILE` tests there"
)
NO_VOTES = (
    "If a validator is closing the epoch, it votes again after `glasslog network change close --undo`. If a quorum "
    "has closed, add their statements with `glasslog network change propose FILE --closing FILE` and approve again"
)


def close(
    output: Annotated[
        Path | None,
        typer.Option(
            "--output",
            "-o",
            help="Write the closing statement (this validator's signed end of the epoch) here. Default: NAME.closing.",
        ),
    ] = None,
    now: Annotated[bool, typer.Option("--now", help=_NOW)] = False,
    undo: Annotated[bool, typer.Option("--undo", help=_UNDO)] = False,
    config: ConfigOption = Path("config.toml"),
    json: JsonFlag = False,
) -> None:
    """Make your validator close the current epoch. The log halts within seconds once a quorum does so.

    The validator stops appending, and then stops signing, until a reconfiguration is applied. Submissions wait
    meanwhile.
    """
    settings = load_config(config)
    with connect_admin(config) as node:
        if undo:
            node.post("/v1/epoch/reopen", b"", {})
            value = {"name": settings.name, "closed": False, "file": None}
            print_result(value, [f"{settings.name} is active in the epoch again"], json=json)
            return
        present = begin_change(settings).present
        is_alone = present.independence.operator is not None
        waiting = (
            f"{settings.name} has stopped appending, and closes epoch {present.epoch} once a quorum has stopped too"
        )
        try:
            statement = close_epoch(node, at_once=now, waiting=None if now or json or is_alone else waiting)
        except KeyboardInterrupt:
            # The request is not cancelled here, because other validators may already have closed in reliance on it.
            cancel = format_command("network", "change", "close", "--undo", node=config)
            print_error(f"The request to close the epoch stays in force, also after a restart. To cancel it: {cancel}")
            raise
    if statement is None:
        epoch = begin_change(settings).present.epoch
        line = (
            f"{settings.name} is in epoch {epoch}: the others ended epoch {present.epoch} without its closing statement"
        )
        print_result({"name": settings.name, "closed": False, "file": None}, [line], json=json)
        return
    target = output or Path(f"{settings.name}.closing")
    write_change(target, replace(begin_change(settings), closings=(statement,)))
    if json:
        print_json({"name": settings.name, "closed": True, "file": str(target)})
        return
    print_line(f"{settings.name} has closed epoch {statement.epoch}{'' if statement.kept else ', without its state'}")
    step = "send it to the member who assembles the change"
    if is_alone:
        step = format_command("network", "change", "propose", "CHANGE", closing=target, node=config)
    print_line(f"{target}: its closing statement. Next: {step}")


def close_epoch(node: NodeClient, *, at_once: bool, waiting: str | None = None) -> ClosingStatement | None:
    """Make a validator close its epoch, and return its closing statement; None if the epoch ended without it.

    The line ``waiting`` is printed if that takes a while.
    """
    state = node.request_json(f"/v1/epoch/close{'-now' if at_once else ''}", b"", {})
    epoch = state["epoch"]
    if state["closing"] is None and waiting is not None:
        print_line(waiting)
    while state["closing"] is None and state["epoch"] == epoch:
        time.sleep(_PAUSE)
        state = node.request_json("/v1/epoch")
    time.sleep(_SETTLED)
    closing = node.request_json("/v1/epoch")["closing"]
    return None if closing is None else decode_closing(b64decode(closing))


def apply(
    file: Annotated[Path, typer.Argument(help="The change file.")],
    approvals: Annotated[
        list[Path] | None, typer.Argument(help="The approval files of a quorum of institutes.")
    ] = None,
    config: ConfigOption = Path("config.toml"),
    json: JsonFlag = False,
) -> None:
    """Make your node apply an approved reconfiguration and begin the next epoch.

    Unless the epoch was closed, one member does this for the whole network. A stopped node applies the change when it
    next starts.
    """
    settings = load_config(config)
    change = load_change(file)
    for path in approvals or []:
        change = join_file(change, path)
    with as_operating():
        check_approvals(change.approvable(), change.approvals, change.present)
        Rules.of(change.version)
    is_running = settings.on_demand or is_held(settings.data / OWNER_FILE)  # connecting starts such a node
    if is_running:
        with connect_admin(config) as node:
            node.post("/v1/epoch/change", change.encode(), {}, again=True)
            epoch = _wait_for_epoch(node, change, config)
        if change.expires is not None and epoch > change.present.epoch:  # consensus may have chosen a competing one
            with open_log(settings) as store:
                check_past(store, change)
    else:
        epoch = _queue_change(settings, change)
    if json:
        print_json({"name": settings.name, "applied": epoch > change.present.epoch, "running": is_running})
    elif epoch > change.present.epoch:
        print_line(f"{settings.name} is in epoch {epoch}")
        if change.present.independence.operator == settings.name:  # nobody else publishes this log's trust policy
            update = format_command("log", "policy", "update", policy=find_policy(config) or "FILE", log=settings.data)
            print_line(f"Next, if validators or their keys changed: {update}")
    elif is_running:
        print_line(f"{settings.name} applies the change once it has caught up with the log")
        print_line(f"Next: see what it is waiting for: {format_command('node', 'status', node=config)}")
    elif change.expires is not None and is_expired(change.expires):
        print_line(f"The change has expired. If the others applied it in time, {settings.name} follows when it starts")
    elif change.expires is not None:
        print_line(f"{settings.name} is not running: it passes the change to the validators when it starts")
    else:
        print_line(f"{settings.name} is not running: it applies the change when it starts")


def _queue_change(settings: NodeConfig, change: ChangeFile) -> int:
    """Store a reconfiguration for a stopped node to apply at start, unless already applied. Return the node's epoch."""
    current = begin_change(settings).present
    if change.present.genesis_hash != current.genesis_hash:
        refuse(
            "CHANGE-05", f"this reconfiguration is for {change.founded.network}, not for the network of {settings.name}"
        )
    if change.present.epoch < current.epoch:
        with open_log(settings) as store:
            check_past(store, change)
    elif (approved := change.approved) is not None:
        if change.present.epoch == current.epoch:
            with as_operating():
                check_approved(approved, current)
        OperatorRequests(settings.data).keep_approved(approved)
    else:
        OperatorRequests(settings.data).request_apply(change)
    return current.epoch


def describe_wait(approved: Mapping[str, Any]) -> str:
    """Return what an approved reconfiguration in a node's /v1/epoch waits for."""
    if approved["not_ready"]:
        return f"waits for validators that are not ready: {', '.join(approved['not_ready'])}. {_NOT_READY}"
    return f"waits for the votes of a quorum of validators. {NO_VOTES}"


def _wait_for_epoch(node: NodeClient, change: ChangeFile, config: Path) -> int:
    """Wait a limited time for the node to leave the change's epoch, and return the epoch that it is in.

    Raises:
        OperatingError: CHANGE-15, consensus has not decided the change yet; CHANGE-19, it has expired.
    """
    fingerprint = change.approvable().digest.hex()
    begun, epoch, waiting, reported = time.monotonic(), 0, None, None
    while time.monotonic() < begun + _PATIENCE:
        time.sleep(_PAUSE)
        try:
            state = node.request_json("/v1/epoch")
        except ClientError as error:  # the node is briefly unreachable between two epochs
            if error.status == HTTPStatus.CONFLICT:
                raise
            continue
        if (epoch := int(state["epoch"])) > change.present.epoch:
            return epoch
        waiting = next((each for each in state["approved"] if each["fingerprint"] == fingerprint), None)
        if waiting is not None and waiting != reported and time.monotonic() > begun + _QUIET:
            reported = waiting
            print_error(f"The change {describe_wait(waiting)}. Interrupting this command does not cancel it")
    if waiting is not None:
        fact = f"the change {describe_wait(waiting)}. Until it expires, it can still take effect by itself"
        refuse("CHANGE-15", fact, format_command("network", "change", "status", "--wait", node=config))
    if epoch == change.present.epoch:
        require_unexpired(change.expires)
    return epoch
