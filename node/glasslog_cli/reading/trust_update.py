"""``glasslog log policy update``: follow epoch transition proofs to a log's current trust policy (Y12)."""

from __future__ import annotations

from itertools import pairwise
from pathlib import Path
from time import time
from typing import Annotated, cast

import typer

from glasslog.light.epochs import warn_of_past_keys
from glasslog.policy import Policy, replace_validators, select_validators
from glasslog_api.policy_update import compare_epochs, follow_epochs
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import (
    print_json,
    print_line,
)
from glasslog_host.files import write_whole
from glasslog_reader.files import read_policy_file


def command(
    policy: Annotated[Path, typer.Argument(help="Your current trust policy.")],
    log: Annotated[str, typer.Argument(metavar="LOG", help="The log: a node's or mirror's URL, or a mirror's folder.")],
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="Write the new policy here instead of replacing yours.")
    ] = None,
    json: JsonFlag = False,
) -> None:
    """Update your trust policy to the log's current validators.

    Each epoch transition must be signed by a quorum of validators that you already trust. Your old policy is kept
    beside the new one, to verify what was signed in its epoch.
    """
    trusted = Policy.parse(read_policy_file(policy))
    epochs, ended, unreached = follow_epochs(log, select_validators(trusted))
    caution = warn_of_past_keys(ended, int(time())) if ended else ""
    steps = [compare_epochs(*pair) for pair in pairwise(epochs)]
    kept = policy.with_name(f"{policy.name}.epoch-{epochs[0].number}") if steps and output is None else None
    if kept is not None:
        write_whole(kept, trusted.format())
    if steps:
        write_whole(output or policy, replace_validators(trusted, epochs[-1].policy).format())
    elif output is not None:
        write_whole(output, trusted.format())
    if json:
        paths = {"policy": str(output or policy), "kept": None if kept is None else str(kept)}
        notes = {"caution": caution or None, "unreached": unreached}
        print_json({"epoch": epochs[-1].number or None, "steps": steps, **paths, **notes})
        return
    for step in steps:
        print_line(f"epoch {step['epoch']}, from size {step['begins']} on: {_describe_transition(step)}")
    if steps:
        print_line(f"{output or policy}: the policy of epoch {epochs[-1].number}")
    else:
        print_line(f"{policy} is already the newest policy that can be proved from {log}")
    if kept is not None:
        print_line(f"{kept}: your previous policy, to verify what was signed in epoch {epochs[0].number}")
    if unreached is not None:
        fact = f"{log} is in epoch {unreached} without an epoch transition proof, as happens after a repair"
        print_line(f"{fact}: compare your policy with what two institutes publish")
    if caution:
        print_line(f"Your policy's epoch ended over a year ago: {caution}")


def _describe_transition(step: dict[str, object]) -> str:
    words = {"joined": "joined", "left": "left", "renewed": "with new keys"}
    changes = [f"{words[key]} {', '.join(names)}" for key in words if (names := cast("list[str]", step[key]))]
    counts = f"{step['validators']} validators, a quorum of {step['quorum']}"
    return f"{counts}; {'; '.join(changes) or 'the same validators'}"
