"""``glasslog trust update``: from a policy to the newest one of its log, by the hand-overs between epochs (Y12)."""

from __future__ import annotations

from itertools import pairwise
from pathlib import Path
from time import time
from typing import Annotated, cast

import typer

from glasslog.errors import ProtocolError
from glasslog.light.epochs import Epoch, follow_policy, judge_note, warn_of_past_keys
from glasslog.light.refusals import LightError
from glasslog.policy import Policy, PolicyMember, replace_validators, select_validators
from glasslog_cli.output import print_json, print_line
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import write_whole
from glasslog_reader.files import read_policy_file
from glasslog_reader.sources import Upstream, open_source
from glasslog_reader.sources.reader import SourceReader


def command(
    policy: Annotated[Path, typer.Argument(help="The policy that you trust.")],
    log: Annotated[str, typer.Argument(metavar="LOG", help="A node's or mirror's address, or a mirror's folder.")],
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="Write the newest policy here, and leave yours as it is.")
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Follow a log from your policy's epoch to its present one, and write the policy of that.

    Each step is signed by a quorum of those whom you trust already. Your old policy is kept beside the new one: it
    verifies what was signed in its epoch.
    """
    whole = Policy.parse(read_policy_file(policy))
    epochs, ended, unreached = _follow(log, select_validators(whole))
    caution = warn_of_past_keys(ended, int(time())) if ended else ""
    steps = [_compare(*each) for each in pairwise(epochs)]
    kept = policy.with_name(f"{policy.name}.epoch-{epochs[0].number}") if steps and output is None else None
    if kept is not None:
        write_whole(kept, whole.format())
    if steps:
        write_whole(output or policy, replace_validators(whole, epochs[-1].policy).format())
    elif output is not None:
        write_whole(output, whole.format())
    if json:
        paths = {"policy": str(output or policy), "kept": None if kept is None else str(kept)}
        notes = {"caution": caution or None, "unreached": unreached}
        print_json({"epoch": epochs[-1].number or None, "steps": steps, **paths, **notes})
        return
    for step in steps:
        print_line(f"epoch {step['epoch']}, from size {step['begins']} on: {_describe(step)}")
    if steps:
        print_line(f"{output or policy}: the policy of epoch {epochs[-1].number}")
    else:
        print_line(f"{policy} is the newest policy that {log} leads to")
    if kept is not None:
        print_line(f"{kept}: your policy until now, for what was signed in epoch {epochs[0].number}")
    if unreached is not None:
        fact = f"{log} is in epoch {unreached}, and has no hand-over into it, as after a repair"
        print_line(f"{fact}: compare your policy with what two institutes publish")
    if caution:
        print_line(f"Your policy's epoch ended over a year ago: {caution}")


def _follow(log: str, policy: Policy) -> tuple[list[Epoch], int, int | None]:
    """Return the epochs from the policy's on, when that ended, and the log's epoch if no hand-over leads into it.

    The last one's validators have to sign the log.
    """
    try:
        with open_source(log) as source:
            present = SourceReader(source).read_epoch()
            epochs, ended = follow_policy(policy, source, present, source.checkpoint())
            _require_present(log, source, epochs)
            unreached = present if present > 1 and source.hand_over(present - 1) is None else None
    except LightError as error:
        raise OperatingError(error.code, f"{log}: {error.fact}", error.next_step) from error
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, error.next_step) from error
    return epochs, ended, unreached


def _require_present(log: str, source: Upstream, epochs: list[Epoch]) -> None:
    note = source.checkpoint()
    if note is None:
        return  # nothing is published there that could say otherwise
    refusals: list[LightError] = []
    for epoch in epochs[-2:]:  # a copy may have been made where one epoch ended
        try:
            judge_note(note, epoch.policy)
        except LightError as error:
            refusals.append(error)
        else:
            return
    fact = f"{log} is signed by others than your policy and the hand-overs there lead to: {refusals[-1].fact}"
    refuse("TRUST-03", fact)


def _compare(before: Epoch, after: Epoch) -> dict[str, object]:
    """Return what changed from one epoch to the next, as far as policies say it: who signs, and by which keys."""
    old, new = ({member.name: member for member in epoch.policy.bft().members} for epoch in (before, after))
    both = [(old[name], new[name]) for name in sorted(old.keys() & new.keys())]
    return {
        "epoch": after.number,
        "begins": after.begins,
        "joined": sorted(new.keys() - old.keys()),
        "left": sorted(old.keys() - new.keys()),
        "renewed": [one.name for one, other in both if _keys(one) != _keys(other)],
        "validators": len(new),
        "quorum": after.policy.bft().quorum,
    }


def _keys(member: PolicyMember) -> tuple[bytes, ...]:
    return member.log, member.ed25519, member.mldsa44


def _describe(step: dict[str, object]) -> str:
    words = {"joined": "joined", "left": "left", "renewed": "with new keys"}
    said = [f"{words[key]} {', '.join(names)}" for key in words if (names := cast("list[str]", step[key]))]
    counts = f"{step['validators']} validators, a quorum of {step['quorum']}"
    return f"{counts}; {'; '.join(said) or 'the same validators'}"
