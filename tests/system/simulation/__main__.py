"""Replay one seed with its transcript: ``PYTHONPATH=tests python -m system.simulation --validators 4 --seed 17``."""

from __future__ import annotations

import argparse
import sys
from contextlib import nullcontext

from glasslog.consensus.replica import Replica
from system.simulation.changes import make_cluster
from system.simulation.cluster import MakeReplica
from system.simulation.persistent import command as persistent
from system.simulation.planted_faults import FAULTS
from system.simulation.replay import adapt, command_of, find_violation, run_to_end, tell_tail
from system.simulation.shrink import shrink
from system.simulation.swarm import DRAWS, RULES, Swarm, under_rules
from system.simulation.transcript import Transcript


def replay(swarm: Swarm, make_replica: MakeReplica) -> tuple[list[str], str | None]:
    """Return the transcript and what was violated."""
    transcript = Transcript()
    return transcript.lines, run_to_end(make_cluster(swarm, make_replica, transcript))


def main() -> int:
    """Print the transcript (or its tail) and the verdict."""
    parser = argparse.ArgumentParser(prog="python -m system.simulation")
    parser.add_argument("--validators", type=int, required=True)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument(
        "--about", choices=[*DRAWS, *persistent.MODES], default="any", help="what the seed is about, as in the campaign"
    )
    parser.add_argument("--rules", type=int, choices=sorted(set(RULES)), help="the rules version, as in the campaign")
    parser.add_argument("--plain", action="store_true", help="a configuration without faults, not what the seed draws")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="one setting, as in Swarm")
    parser.add_argument("--fault", help="the name of a planted fault, with its own configuration")
    parser.add_argument("--tail", type=int, default=0, help="only the last lines")
    parser.add_argument("--shrink", action="store_true", help="cut a failing configuration down first")
    parser.add_argument("--messages", action="store_true", help="with persistent faults: list every message too")
    options = parser.parse_args()
    if options.about in persistent.MODES:
        if options.plain or options.set or options.fault:
            parser.error(f"--plain, --set and --fault do not apply to --about {options.about}")
        return persistent.replay(options)
    fault = next((fault for fault in FAULTS if fault.name == options.fault), None)
    if options.fault and fault is None:
        parser.error(f"planted faults are: {', '.join(fault.name for fault in FAULTS)}")
    swarm = DRAWS[fault.about if fault else options.about](options.validators, options.seed)
    swarm = fault.adapt(swarm) if fault else swarm
    try:
        swarm = Swarm(options.validators, options.seed) if options.plain else swarm
        swarm = adapt(under_rules(swarm, options.rules or swarm.rules), options.set)
    except ValueError as error:
        parser.error(str(error))
    make_replica = fault.make_replica if fault else Replica
    with fault.planted() if fault else nullcontext():
        shrunk = shrink(swarm, lambda one: find_violation(one, make_replica)) if options.shrink else None
        lines, verdict = replay(shrunk.swarm if shrunk else swarm, make_replica)
    if shrunk:
        swarm, lines = shrunk.swarm, tell_tail(lines).split("\n")
    for line in lines[-options.tail :]:
        sys.stdout.write(f"{line}\n")
    sys.stdout.write(f"{swarm}\n{verdict or 'no violation'}\n")
    if shrunk:
        sys.stdout.write(f"cut down in {shrunk.runs} runs, replay: {command_of(swarm, options.fault)}\n")
    return int(verdict is not None)


if __name__ == "__main__":
    raise SystemExit(main())
