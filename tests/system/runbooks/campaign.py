"""Runs every runbook of ``specs/guides/runbooks/`` as it stands, on the machines of a real network under load.

What has to hold after each: the node votes, every validator's own entries are published, every acknowledged entry is
on every replica once, and no key is convicted. Two key rotations precede each runbook.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path

import trio

from glasslog.ledger.entry import QUOTA_MAX
from glasslog_store.store import Store
from glasslog_trials.testnet import Testnet, load_testnet, new_testnet
from support.paths import ROOT
from support.waiting import PATIENCE
from system.chaos.campaign import write_report
from system.chaos.rig import Load, Node, check_exactly_once, log_of, settle, until, until_declared, wait_for_growth
from system.chaos.test_clocks import DAY, running
from system.chaos.world import MixedFleet, copy_sources, faketime, set_clock
from system.runbooks.machine import NEW, OLD
from system.runbooks.plots import DAYS_AWAY, PLOTS, follow_alone, make_history
from system.runbooks.runbook import list_drills
from system.runbooks.stage import Stage

WITH_CLOCKS = ("away", "wrong-clock")
# What the node or a command says only if the drill did its work: a network may get well without it, by luck.
SAID = {
    "away": "policy: the policy of epoch 5",
    "stolen-keys": "Destroyed /srv/glasslog/keys/epoch-3/network.key",
    "two-disks": "Light clients cannot follow this transition",
    "lost-disk": "The copy passed the audit",
    "machine-image": "TWIN-02 this node's key voted in view ",
    "twin": "TWIN-01 another process runs with this node's keys",
    "upgrade": "systemctl restart glasslog",
    "wrong-clock": "CLOCK-01 this machine's clock is ",
}


def prepare(folder: Path, days_ago: int) -> Testnet:
    """A network whose validators have all that is their own in their own folders, as on machines of their own."""
    began = int(time.time() - days_ago * DAY) * 1000
    # The load is unlimited, so with the default quota it would wait for its byte budget.
    testnet = new_testnet(folder / "net", validators=4, labs=1, time_ms=began, lab_quota_bytes=QUOTA_MAX)
    for node in testnet.validators:
        for name in ("genesis", "policy"):
            shutil.copy2(testnet.folder / name, node.folder)
        (node.folder / "copies").touch()
        node.config_path.write_text(node.config_path.read_text().replace('"../genesis"', '"genesis"'))
    for node in testnet.nodes if days_ago else testnet.validators[:1]:
        set_clock(node, -days_ago * DAY)
    return load_testnet(testnet.folder)


async def submit_through(node: Node, load: Load) -> None:
    """Let a node take some statements of its own, which count as part of the load."""
    own = Load(node, clients=1, batch=1)
    async with own.running():
        await own.wait_for(1)
    load.sent |= own.sent
    load.acknowledged |= own.acknowledged


async def run_drill(drill: Path, folder: Path, releases: dict[str, Path]) -> Mapping[str, object]:
    """Run one drill; return its figures.

    Raises:
        AssertionError: a command failed, or afterwards something does not hold.
    """
    testnet = prepare(folder, DAYS_AWAY if drill.stem == "away" else 0)
    fleet, load, node = MixedFleet(testnet, releases[NEW]), Load(testnet.labs[0], batch=10), testnet.validators[0]
    stage = Stage(folder, fleet, load, releases, OLD if drill.stem == "upgrade" else NEW)
    async with running(fleet):
        await until_declared(testnet)
        await make_history(stage, drill)
        if drill.stem == "upgrade":
            await stage.run(stage.machines[0], "systemctl restart glasslog")  # from the folder OLD
            stage.transcript.unlink()
        async with load.running():
            await wait_for_growth(fleet, testnet.nodes)
            figures = await PLOTS.get(drill.stem, follow_alone)(stage, drill)
            assert SAID[drill.stem] in stage.transcript.read_text() + log_of(node), "the drill did nothing"
            await wait_for_growth(fleet, testnet.nodes)
        for one in testnet.validators:
            await submit_through(one, load)
        others = [one for one in testnet.validators if one is not node]
        await settle(fleet)
        await fleet.kill(others[0].name)  # from now on nothing becomes final without the drilled node
        del fleet.processes[others[0].name]
        async with load.running():
            await wait_for_growth(fleet, others[1:])
        await fleet.start(others[0])
        await fleet.wait_until_connected(PATIENCE)

        async def is_level() -> bool:
            heights = [(await fleet.status(one) or {}).get("height") for one in testnet.nodes]
            return None not in heights and len(set(heights)) == 1

        await until("all nodes are level", is_level)
        await settle(fleet)
    check_exactly_once(testnet, load)
    with Store.open(testnet.labs[0].config.data, readonly=True) as store:
        assert not store.evidence(), "a key is convicted"
    return figures


def run_all(folder: Path, only: str | None) -> dict[str, object]:
    """Run the drills one after another; return the report."""
    begun, failures, rows = time.monotonic(), list[str](), [["drill", "seconds", "outcome"]]
    figures = dict[str, object]()
    releases = {name: copy_sources(ROOT, folder / name) for name in (OLD, NEW)}
    for drill in list_drills():
        if only not in (None, drill.stem):
            continue
        if drill.stem in WITH_CLOCKS and faketime() is None:
            rows.append([drill.stem, "0", "not run: libfaketime is not installed"])
            continue
        sys.stderr.write(f"drills: {drill.stem}\n")
        at, outcome = time.monotonic(), "held"
        try:
            found = trio.run(run_drill, drill, folder / drill.stem, releases)
            figures |= {f"{drill.stem}: {name}": value for name, value in found.items()}
        except Exception as error:  # noqa: BLE001 - whatever it is, it is this drill's, and the next one is run
            failures.append(f"{drill.stem}: {_tell(error)}")
            outcome = "FAILED"
        rows.append([drill.stem, f"{time.monotonic() - at:.0f}", outcome])
    figures = {"drills that held": sum(row[2] == "held" for row in rows), **figures}
    return {
        "part": "runbooks",
        "passed": not failures,
        "seconds": time.monotonic() - begun,
        "figures": figures,
        "tables": {"drills": rows},
        "failures": failures,
    }


def _tell(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return f"{type(error).__name__}: {error}"


def main() -> int:
    parser = argparse.ArgumentParser(prog="system.runbooks.campaign", description=__doc__)
    parser.add_argument("--minutes", type=float, help="taken and ignored: a drill takes as long as it takes")
    parser.add_argument("--only", help="one drill, by its file's name without .md")
    parser.add_argument("--keep", action="store_true", help="keep each drill's transcript and folders, also if it held")
    parser.add_argument("--json", type=Path, required=True)
    arguments = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="glasslog-drills-"))
    report = run_all(folder, arguments.only)
    write_report(arguments.json, report)
    if not report["passed"]:
        sys.stderr.write(f"drills: failed, see {arguments.json}\n")
    if report["passed"] and not arguments.keep:
        shutil.rmtree(folder, ignore_errors=True)
    else:
        sys.stderr.write(f"drills: transcripts and the nodes' folders are in {folder}\n")
    return 0 if report["passed"] else 1


if __name__ == "__main__":
    sys.exit(main())
