"""``glasslog network change close`` and ``apply``: what a running node is asked for when an epoch ends."""

from __future__ import annotations

import time
from base64 import b64decode
from dataclasses import replace
from http import HTTPStatus
from pathlib import Path
from typing import Annotated

import typer

from glasslog.agreement.change_file import ChangeFile
from glasslog.agreement.closing import decode_closing
from glasslog.change.deciding import check_approvals
from glasslog.rules import Rules
from glasslog_cli.network.proposing import CONFIG_HELP, join_file
from glasslog_cli.node.connection import NodeClient, connect
from glasslog_cli.output import print_line
from glasslog_host.change_file import load_change, write_change
from glasslog_host.commands import spell_command
from glasslog_host.errors import RequestError, as_operating, refuse
from glasslog_host.files import is_held
from glasslog_node.changing import begin_change, check_past, open_log
from glasslog_node.config import NodeConfig, load_config
from glasslog_store.operator_requests import Wishes
from glasslog_store.store import OWNER_FILE

_NOW = "For a repair: close at once, without waiting for the log to rest."
_UNDO = "Take it back, as long as this validator has not closed."
_PAUSE = 0.5
_SETTLED = 1.0  # a certificate that was under way when it closed is in its statement by then
_PATIENCE = 60.0


def close(
    output: Annotated[Path | None, typer.Option("--output", "-o", help="Write the closing statement here.")] = None,
    now: Annotated[bool, typer.Option("--now", help=_NOW)] = False,
    undo: Annotated[bool, typer.Option("--undo", help=_UNDO)] = False,
    config: Annotated[Path, typer.Option(help=CONFIG_HELP)] = Path("config.toml"),
) -> None:
    """Let your validator end the epoch: the log rests within seconds of a quorum doing so.

    It appends nothing more, and then signs nothing more, until a change is applied. Submissions wait meanwhile.
    """
    settings = load_config(config)
    with connect(config, None, None, write=True) as node:
        if undo:
            node.post("/v1/epoch/reopen", b"", {})
            print_line(f"{settings.name} takes part in the epoch again")
            return
        state = node.post(f"/v1/epoch/close{'-now' if now else ''}", b"", {}).json()
        epoch = state["epoch"]
        if state["closing"] is None and not now:
            print_line(f"{settings.name} appends nothing more in epoch {epoch}, and closes once a quorum does so")
        while state["closing"] is None and state["epoch"] == epoch:
            time.sleep(_PAUSE)
            state = node.get("/v1/epoch").json()
        time.sleep(_SETTLED)
        state = node.get("/v1/epoch").json()
    if state["closing"] is None:
        print_line(f"{settings.name} is in epoch {state['epoch']}: others ended epoch {epoch} without its statement")
        return
    statement = decode_closing(b64decode(state["closing"]))
    target = output or Path(f"{settings.name}.closing")
    write_change(target, replace(begin_change(settings), closings=(statement,)))
    print_line(f"{settings.name} has closed epoch {statement.epoch}{'' if statement.kept else ', without its state'}")
    print_line(f"{target}: its closing statement. Next: send it to whoever puts the change together")


def apply(
    file: Annotated[Path, typer.Argument(help="The change.")],
    approvals: Annotated[list[Path] | None, typer.Argument(help="The approvals of it, from a quorum.")] = None,
    config: Annotated[Path, typer.Option(help=CONFIG_HELP)] = Path("config.toml"),
) -> None:
    """Let your node apply an approved change, and begin the next epoch. One that is off does so when it starts."""
    settings = load_config(config)
    change = load_change(file)
    for path in approvals or []:
        change = join_file(change, path)
    with as_operating():
        check_approvals(change.decided(), change.approvals, change.present)
        Rules.of(change.version)
    if not is_held(settings.data / OWNER_FILE):
        _leave(settings, change)
        return
    with connect(config, None, None, write=True) as node:
        node.post("/v1/epoch/change", change.encode(), {}, again=True)
        epoch = _wait_for_epoch(node, change.present.epoch + 1)
    if epoch > change.present.epoch:
        print_line(f"{settings.name} is in epoch {epoch}")
    else:
        print_line(f"{settings.name} applies the change once it has every height before it")
        print_line(f"Next: {spell_command('status', config=config)}, which says what it waits for")


def _leave(settings: NodeConfig, change: ChangeFile) -> None:
    """Leave a change beside the store of a node that does not run."""
    here = begin_change(settings).present
    if change.present.genesis_hash != here.genesis_hash:
        refuse("CHANGE-05", f"it is a change of {change.founded.network}, and not of the network of {settings.name}")
    if change.present.epoch < here.epoch:
        with open_log(settings) as store:
            check_past(store, change)
        print_line(f"{settings.name} is in epoch {here.epoch}")
        return
    Wishes(settings.data).ask_to_apply(change)
    print_line(f"{settings.name} does not run: it applies the change when it is started")


def _wait_for_epoch(node: NodeClient, wanted: int) -> int:
    """Return the epoch that the node is in, once it is the one wanted or this has taken long."""
    until, epoch = time.monotonic() + _PATIENCE, 0
    while epoch < wanted and time.monotonic() < until:
        time.sleep(_PAUSE)
        try:
            epoch = node.get("/v1/epoch").json()["epoch"]
        except RequestError as error:  # between two epochs it answers nobody for a moment
            if error.status == HTTPStatus.CONFLICT:
                raise
    return epoch
