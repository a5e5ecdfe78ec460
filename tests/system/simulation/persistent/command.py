"""The campaign's and the replay command's entry points for ``--about persistent`` and ``--about magnitudes``."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from dataclasses import fields, is_dataclass, replace
from enum import Enum
from hashlib import sha256

from glasslog.consensus.messages import BlockBody, Message
from glasslog.rule_versions import NEWEST, ONLINE_CHANGES_FROM
from system.simulation.oracles.budgets import BURST_PERIODS
from system.simulation.persistent.magnitude_plan import draw_magnitudes
from system.simulation.persistent.magnitude_run import MagnitudeRun
from system.simulation.persistent.plan import Plan, draw_plan
from system.simulation.persistent.run import Run
from system.simulation.replay import Tally

MODES: dict[str, tuple[Callable[[int, int, int], Plan], type[Run]]] = {
    "persistent": (draw_plan, Run),
    "magnitudes": (draw_magnitudes, MagnitudeRun),
}
DEFAULT_RULES = {"persistent": ONLINE_CHANGES_FROM, "magnitudes": NEWEST.version}  # of a replay


def command_of(about: str, validators: int, seed: int, rules: int) -> str:
    options = f"--about {about} --validators {validators} --seed {seed} --rules {rules}"
    return f"PYTHONPATH=tests python -m system.simulation {options}"


def check(about: str, validators: int, seed: int, rules: int, tally: Tally) -> str | None:
    """Run a seed and count it. If it fails, return the violation and the account of the run instead."""
    draw, make_run = MODES[about]
    plan = draw(validators, seed, rules)
    run = make_run(plan)
    violation = run.find_violation()
    if violation is not None:
        return f"{violation}\n{describe_run(run)}\nreplay: {command_of(about, validators, seed, rules)}"
    tally.seeds += 1
    tally.events += run.network.events
    tally.simulated_ms += run.network.now
    tally.waited[run.slowest_publication] += 1
    tally.faults.update(type(fault).__name__ for fault in plan.faults)
    for member in run.members:
        tally.deeds.update({f"altered or generated {kind}": count for kind, count in member.sent.items()})
    burst_bytes = (BURST_PERIODS - 1) * plan.quota_bytes
    situations = {
        f"a node catches up over {plan.missed_epochs} epoch transitions": plan.absent,
        f"rules version {plan.rules}": True,
        "a node catches up over a long gap": plan.gap,
        "a validator is ten times slower": plan.slow,
        "an author logs a whole burst": max(map(run.network.budgets.total, plan.names)) > burst_bytes,
        "the epoch changes during a flood": plan.flood and run.network.epoch("lab") > 1 + plan.missed_epochs,
        "a removed member is faulty": plan.missed_epochs and plan.removed,
        "the rate limiter drops messages": run.network.rate_limited,
    }
    tally.reached.update(situation for situation, occurred in situations.items() if occurred)
    return None


def shrink(plan: Plan, make_run: type[Run]) -> Plan:
    """Remove each fault without which the same oracle still fails."""
    violation = make_run(plan).find_violation()
    if violation is None:
        return plan
    oracle = violation.split()[0]
    for fault in reversed(plan.faults):
        smaller = replace(plan, faults=tuple(other for other in plan.faults if other is not fault))
        if (make_run(smaller).find_violation() or "").startswith(oracle):
            plan = smaller
    return plan


def describe_run(run: Run, tail: int = 0) -> str:
    """Return the plan, the account or its last lines, and each node's final position."""
    network = run.network
    lines = [str(run.plan), *run.account[-tail:]]
    for name, replica in network.replicas.items():
        position = f"epoch {network.epoch(name)}, view {replica.view}, height {network.height(name)}"
        lines.append(f"{name} ends at {position}, checkpoint {network.published_size(name)}")
    lines += [f"{peer} was reported {count} times for {code}" for (peer, code), count in network.complaints.items()]
    return "\n".join(lines)


def describe_value(value: object) -> str:
    """Return a message or field on one line, with byte strings and long lists abbreviated."""
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, bytes):
        return value[:3].hex() if len(value) == 32 else f"<{len(value)} bytes>"
    if isinstance(value, tuple):
        if len(value) > 3:
            return f"[{describe_value(value[0])}, {len(value) - 2} more, {describe_value(value[-1])}]"
        return f"[{', '.join(map(describe_value, value))}]"
    if is_dataclass(value):
        parts = [f"{field.name}={describe_value(getattr(value, field.name))}" for field in fields(value) if field.repr]
        return f"{type(value).__name__}({' '.join(parts)})"
    return str(value)


def replay(options: argparse.Namespace) -> int:
    """Print the account of one seed, and return 1 if it fails."""
    draw, make_run = MODES[options.about]
    plan = draw(options.validators, options.seed, options.rules or DEFAULT_RULES[options.about])
    run = make_run(shrink(plan, make_run) if options.shrink else plan)

    def note_message(sender: str, receiver: str, message: Message) -> None:
        text = describe_value(message)
        if isinstance(message, BlockBody) and (block := run.network.blocks.get(sha256(message.header).digest())):
            text += f" of {describe_value(block.ref)}"
        run.note(f"{sender} -> {receiver}: {text}")

    if options.messages:
        run.network.on_arrival = note_message
    violation = run.find_violation()
    sys.stdout.write(f"{describe_run(run, options.tail)}\n{violation or 'no violation'}\n")
    return int(violation is not None)
