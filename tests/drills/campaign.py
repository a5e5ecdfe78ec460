"""Runs every runbook of ``deploy/drills/`` as it stands, on a validator of a real network under load.

What has to hold after each: the node votes, every acknowledged entry is on every replica once, and no key is convicted.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
from pathlib import Path

import trio

from chaos.campaign import write_report
from chaos.rig import PATIENCE, Load, check_exactly_once, found, log_of, settle, until, until_declared, wait_for_growth
from chaos.test_clocks import running, unpack_release
from chaos.world import ROOT, MixedFleet, copy_sources, faketime
from drills.machine import NEW, OLD, Machine
from drills.runbook import list_drills, read_script
from glasslog_node.store.store import Store
from glasslog_trials.testnet import Testnet, load_testnet

DRILL_SECONDS = 5 * PATIENCE
OUTPUT_LINES = 30
# What the node or a command says only if the drill did its work: a network may get well without it, by luck.
SAID = {
    "lost-disk": "The audit found the copy intact",
    "machine-image": "TWIN-02 this node's key voted in view ",
    "twin": "TWIN-01 another process runs with this node's keys",
    "upgrade": "no longer says that it votes by the clock rule",
    "wrong-clock": "CLOCK-01 this machine's clock is ",
}


def prepare(folder: Path) -> Testnet:
    """A network whose first validator has all that is its own in its own folder, as on a machine of its own."""
    testnet = found(folder / "net")
    config = testnet.validators[0].config_path
    shutil.copy2(testnet.folder / "genesis", config.with_name("genesis"))
    config.write_text(config.read_text().replace('genesis = "../genesis"', 'genesis = "genesis"'))
    return load_testnet(testnet.folder)


async def run_drill(drill: Path, folder: Path, releases: dict[str, Path]) -> None:
    """Run one drill.

    Raises:
        AssertionError: a command failed, or afterwards something does not hold.
    """
    testnet = prepare(folder)
    fleet, load, node = MixedFleet(testnet, releases[NEW]), Load(testnet.labs[0], batch=10), testnet.validators[0]
    machine = Machine(folder / "machine", fleet, node, releases)
    machine.install(OLD if drill.stem == "upgrade" else NEW)
    if drill.stem == "upgrade":
        fleet._sources_of = {node.name: releases[OLD]}
    async with running(fleet):
        if drill.stem != "upgrade":
            await until_declared(testnet)
        async with load.running():
            await wait_for_growth(fleet, testnet.nodes)
            with trio.fail_after(DRILL_SECONDS):
                status, output = await machine.run(read_script(drill))
            assert status == 0, "\n".join(output.splitlines()[-OUTPUT_LINES:])
            assert SAID[drill.stem] in output + log_of(node), "the drill did nothing"
            await wait_for_growth(fleet, testnet.nodes)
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


def run_all(folder: Path, only: str | None) -> dict[str, object]:
    """Run the drills one after another; return the report."""
    begun, failures, rows = time.monotonic(), list[str](), [["drill", "seconds", "outcome"]]
    releases = {NEW: copy_sources(ROOT, folder / "new")}
    released = unpack_release(folder / "old")
    releases |= {} if released is None else {OLD: released}
    for drill in list_drills():
        if only not in (None, drill.stem):
            continue
        lacks = "this checkout has no released commit" if drill.stem == "upgrade" and released is None else None
        lacks = "libfaketime is not installed" if drill.stem == "wrong-clock" and faketime() is None else lacks
        if lacks is not None:
            rows.append([drill.stem, "0", f"not run: {lacks}"])
            continue
        sys.stderr.write(f"drills: {drill.stem}\n")
        at, outcome = time.monotonic(), "held"
        try:
            trio.run(run_drill, drill, folder / drill.stem, releases)
        except Exception as error:  # noqa: BLE001 - whatever it is, it is this drill's, and the next one is run
            failures.append(f"{drill.stem}: {_tell(error)}")
            outcome = "FAILED"
        rows.append([drill.stem, f"{time.monotonic() - at:.0f}", outcome])
    figures = {"drills that held": sum(row[2] == "held" for row in rows)}
    return {
        "part": "drills", "passed": not failures, "seconds": time.monotonic() - begun, "figures": figures,
        "tables": {"drills": rows}, "failures": failures,
    }  # fmt: skip


def _tell(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return f"{type(error).__name__}: {error}"


def main() -> int:
    parser = argparse.ArgumentParser(prog="drills.campaign", description=__doc__)
    parser.add_argument("--minutes", type=float, help="taken and ignored: a drill takes as long as it takes")
    parser.add_argument("--only", help="one drill, by its file's name without .md")
    parser.add_argument("--json", type=Path, required=True)
    arguments = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="glasslog-drills-"))
    report = run_all(folder, arguments.only)
    write_report(arguments.json, report)
    if report["passed"]:
        shutil.rmtree(folder, ignore_errors=True)
    else:
        sys.stderr.write(f"drills: failed, see {arguments.json}; the nodes' folders are in {folder}\n")
    return 0 if report["passed"] else 1


if __name__ == "__main__":
    sys.exit(main())
