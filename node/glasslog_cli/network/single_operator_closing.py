"""``glasslog network change propose --close``: check, close and decide a single operator's reconfiguration at once."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from glasslog.reconfiguration_file import ChangeFile
from glasslog_cli.network.check_change import UnreadyError, list_problems, read_local_state
from glasslog_cli.network.epoch_transition import close_epoch
from glasslog_cli.node.client import connect_admin
from glasslog_host.errors import refuse
from glasslog_node.config import load_config
from glasslog_node.operations.reconfiguration import decide_change, open_log

_PAUSE = 0.5


def require_single_operator(file: ChangeFile, name: str) -> None:
    """Raise ``OperatingError`` CHANGE-08 unless this member's closing statement alone decides the reconfiguration."""
    if file.present.independence.operator != name:
        fact = f"--close is for a log's only validator, and {name} is not that in epoch {file.present.epoch}"
        refuse("CHANGE-08", fact, "leave --close out; every validator runs `glasslog network change close`")


def close_alone(file: ChangeFile, path: Path, config: Path, report: Callable[[str], None]) -> ChangeFile:
    """Close the epoch once the change is ready, and return the decided change once all newcomers have its last height.

    Closing halts the log until the change is applied, so nothing is closed while a new validator is missing (Y3).

    Raises:
        OperatingError: CHANGE-15, the change can never become ready; CHANGE-05, the epoch has ended.
    """
    _wait_until_ready(replace(file.undecided(), closings=()), path, config, report)
    with connect_admin(config) as node:
        statement = close_epoch(node, at_once=False)
    if statement is None:
        refuse("CHANGE-05", f"epoch {file.present.epoch} has already ended")
    with open_log(load_config(config)) as store:
        file = decide_change(store, replace(file, closings=(statement,)))
    _wait_until_ready(file, path, config, report)
    return file


def _wait_until_ready(file: ChangeFile, path: Path, config: Path, report: Callable[[str], None]) -> None:
    settings, reported = load_config(config), set[str]()
    while True:
        lasting, passing = list_problems(file, settings, read_local_state(config, settings))
        lasting += [
            f"the node does not know {member.name}: add its card to the files"
            for member in file.following.validators
            if file.present.member(member.name) is None and member.name not in settings.network.keys
        ]
        if lasting:
            raise UnreadyError(path, lasting)
        if not passing:
            return
        for problem in passing:
            if (kind := problem.partition(" at height")[0]) not in reported:
                reported.add(kind)
                report(f"Waiting: {problem}")
        time.sleep(_PAUSE)
