"""Measure the requests, bytes and processor time of `verify --log` over HTTP, also of any other programs.

PYTHONPATH=tests python -m system.speed.verify_over_http [--other INSTALLATION/bin/glasslog]

The log has 100,000 model attestations of a third lab. Spread among them are the models to verify: a release with its
run, one with a run of 1,000 segments, a fine-tune beside twelve others of the same base, the last of 200 versions, a
publisher's release, and a pin. Each flood is then added to a copy of that log by a rival member, and aims at the first
release. The first `verify` starts without any remembered state, and the second has what the first remembered.
Each time is the least of `--repeats` runs.
"""

import argparse
import contextlib
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from copy import deepcopy
from dataclasses import dataclass, replace
from itertools import count, islice
from pathlib import Path

from api.test_verify_publishers import plan
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.field_types import HEAD, STATEMENT, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingSegment
from support import audit_ledger
from support.approved_models import THIRD_LAB, cite, make_pin
from support.audit_ledger import LAB, OTHER_LAB, make_author
from support.flooded_logs import Victim, add_full_heights
from support.floods import KINDS, OWN
from support.long_log import serve_folder
from support.published_models import save_model, train
from support.publisher_log import PublisherLog
from system.speed.flooded_lookups import list_statements

FLOODS = ["models", "fine-tunes", "diverged replays", "dense models+withdrawals of weights (safety)", "pins"]
PARTS = 25  # the log alternates between the third lab's attestations and a share of the others


@dataclass(frozen=True)
class Cost:
    requests: int
    bytes: int
    seconds: float


def find_last(statements, kind):
    return [each for each in statements if each["predicateType"] == kind.type_uri()][-1]


def plan_fine_tune(name, base):
    """Return the model attestation and the release of new weights that cite a base."""
    planned = plan(save_model(Path(name), name), f"{name}@1")
    model = find_last(planned, Model)
    release = find_last(planned, Release)
    model = replace(Model.read(model), base_model=(cite(base),)).statement(*list_subjects(model))
    cited = Resource(digest={STATEMENT: statement_id(model)})
    return [model, replace(Release.read(release), model=cited).statement(*list_subjects(release))]


def list_further_segments(statements, number):
    """Return segments that continue the run of a release, as if it had been released from an early checkpoint."""
    run = TrainingSegment.read(find_last(statements, TrainingSegment)).run.digest[HEAD]
    return [KINDS["next segments"](replace(OWN, run=run), each + 2) for each in range(number)]


def make_log(attestations):
    """Return the log, the works of its first release, and the arguments that verify each of its models."""
    audit_ledger.START = time.time_ns() // 10**6 - 3_600_000  # `verify` needs a recent checkpoint
    log = PublisherLog(authors=[make_author(name) for name in (LAB, OTHER_LAB, THIRD_LAB)])
    acme = log.admit("acme")
    victim = Victim(Path.cwd())
    Path("long").mkdir()
    with contextlib.chdir("long"):
        long_run = plan(train("weights"), "long@1", run=None)
    base = plan(save_model(Path("base"), "base"), "base@1")
    fine_tunes = [plan_fine_tune(f"tuned-{number}", find_last(base, Model)) for number in range(13)]
    nightly = [
        plan(save_model(Path(f"nightly-{number}"), f"nightly {number}"), f"nightly@{number}") for number in range(200)
    ]
    sponsored = plan(save_model(Path("sponsored"), "sponsored"), "sponsored@1")
    pin = make_pin(save_model(Path("pinned"), "pinned"), "org/pinned", bases=["org/base"])

    series = [
        victim.statements,
        long_run + list_further_segments(long_run, 1_000),
        base + [statement for each in fine_tunes for statement in each],
        [statement for each in nightly for statement in each],
        [make_pin(Path("base"), "org/base"), pin],
    ]
    unrelated = (KINDS["fine-tunes"](OWN, number) for number in count(10**6))
    for part in range(PARTS):
        log.add(THIRD_LAB, *islice(unrelated, attestations // PARTS))
        for statements in series:
            log.add(LAB, *statements[part * len(statements) // PARTS : (part + 1) * len(statements) // PARTS])
        if part == PARTS // 2:
            log.relay(acme, *sponsored)

    commands = {
        "release": [victim.folder, "--publisher", LAB],
        "long run": ["long/weights", "--publisher", LAB],
        "fine-tune": ["tuned-12", "--publisher", LAB],
        "200th version": ["nightly-199", "--publisher", LAB],
        "publisher": ["sponsored", "--publisher", acme.name],
        "pin": ["pinned", "--pinned-by", LAB],
    }
    return log, victim.works, commands


def measure(program, arguments, folder):
    """Return the cost of a first and of a second `verify`."""
    costs = []
    with tempfile.TemporaryDirectory() as home:
        environment = os.environ | {"XDG_STATE_HOME": home, "XDG_CACHE_HOME": home, "PYTHONPATH": ""}
        for _ in range(2):
            with serve_folder(folder / "site") as served:
                command = [program, "verify", *arguments, "--log", served.url, "--policy", folder / "policy"]
                before = resource.getrusage(resource.RUSAGE_CHILDREN)
                done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
                after = resource.getrusage(resource.RUSAGE_CHILDREN)
            assert done.returncode == 0, done.stdout + done.stderr
            seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
            costs.append(Cost(len(served.paths), served.sent, seconds))
    return costs


def compare(title, programs, arguments, folder, repeats):
    """Print a row for the first and for the second `verify`. The programs take turns, so that both meet any load."""
    rounds = [[measure(program, arguments, folder) for program in programs] for _ in range(repeats)]
    for turn, name in enumerate(("first", "second")):
        costs = [min((run[turn] for run in runs), key=lambda cost: cost.seconds) for runs in zip(*rounds, strict=True)]
        cells = [
            " / ".join(str(cost.requests) for cost in costs),
            " / ".join(f"{cost.bytes // 1000:,}" for cost in costs),
            " / ".join(f"{cost.seconds:.2f}" for cost in costs),
        ]
        sys.stdout.write(f"| {title}, {name} | {' | '.join(cells)} |\n")
        sys.stdout.flush()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--other", type=Path, action="append", default=[], help="another glasslog program")
    parser.add_argument("floods", nargs="*", default=FLOODS)
    parser.add_argument("--attestations", type=int, default=100_000)
    parser.add_argument("--heights", type=int, default=10, help="the full blocks of each flood")
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--keep", type=Path, help="an empty folder in which to leave the models and logs")
    options = parser.parse_args()
    programs = [Path(sys.executable).with_name("glasslog"), *(path.absolute() for path in options.other)]
    sys.stdout.write("| this / others | requests | kB | processor seconds |\n|---|---|---|---|\n")
    with tempfile.TemporaryDirectory() as temporary, contextlib.chdir(options.keep or temporary):
        log, works, commands = make_log(options.attestations)
        folder = Path("log")
        log.write(folder, indexed=True)
        for title, arguments in commands.items():
            compare(title, programs, arguments, folder, options.repeats)
        for number, flood in enumerate(options.floods):
            flooded = deepcopy(log)
            add_full_heights(flooded, OTHER_LAB, list_statements(flood, works), options.heights)
            flooded_folder = shutil.copytree(folder, Path(f"flood-{number}"))
            flooded.write(flooded_folder, indexed=True)
            compare(f"release beside {flood}", programs, commands["release"], flooded_folder, options.repeats)


if __name__ == "__main__":
    main()
