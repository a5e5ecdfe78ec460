"""Takes one network of real nodes through its life, under light load, by the commands that people type.

What has to hold in the end: every acknowledged entry is on every replica once, no key is convicted, and no change
stopped the log for two minutes.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path

import trio

from glasslog_store.store import Store
from support.paths import ROOT
from system.chaos.campaign import write_report
from system.chaos.rig import Load, check_exactly_once, settle
from system.chaos.world import copy_sources
from system.lifecycle.chapters import CHAPTERS, begin, found
from system.lifecycle.door import LAB, PAUSE_SECONDS_MAX
from system.lifecycle.life import Life


async def live(life: Life) -> None:
    """Run all chapters.

    Raises:
        AssertionError: a command did not do or say what the manual has, or afterwards something does not hold.
    """
    await found(life)
    try:
        await begin(life)
        async with AsyncExitStack() as stack:
            for load in life.loads:
                await stack.enter_async_context(load.running())
            for chapter in CHAPTERS:
                sys.stderr.write(f"years: {chapter.__name__.replace('_', ' ')}\n")
                await chapter(life)
        await settle(life.fleet)
        assert life.fleet.ended() == {}
    finally:
        await life.fleet.stop()
    check_the_end(life)


def check_the_end(life: Life) -> None:
    every = Load(life.members[LAB])
    for load in life.loads:
        every.sent |= load.sent
        every.acknowledged |= load.acknowledged
    size = check_exactly_once(replace(life.fleet.testnet, nodes=tuple(life.members.values())), every)
    with Store.open(life.members[LAB].config.data, readonly=True) as store:
        assert not store.evidence(), "a key is convicted"
    life.figures |= {
        "acknowledged entries, each once on every replica": len(every.acknowledged),
        "replicas in the end": len(life.members),
        "leaves": size,
    }
    slow = [row for row in life.changes if row.seconds >= PAUSE_SECONDS_MAX]
    assert not slow, f"the log rested too long: {slow}"


def run_all(folder: Path, transcript: Path) -> dict[str, object]:
    """Run the network's life; return the report."""
    begun, failures = time.monotonic(), list[str]()
    life = Life(folder, copy_sources(ROOT, folder / "present"), transcript)
    transcript.write_text("")
    try:
        trio.run(live, life)
    except (Exception, KeyboardInterrupt, BaseExceptionGroup) as error:  # noqa: BLE001 - it belongs in the report
        failures.append(f"in epoch {life.epoch}: {_tell(error)}")
    figures = {"changes": len(life.changes), "commands typed": life.commands, **life.figures}
    head = ["epoch", "change", "validators", "seconds without a new entry", "load of the machine"]
    return {
        "part": "lifecycle",
        "passed": not failures,
        "seconds": time.monotonic() - begun,
        "figures": figures,
        "tables": {"changes": [head, *map(list, life.changes)]},
        "failures": failures,
    }


def _tell(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return f"{type(error).__name__}: {error}"


def main() -> int:
    parser = argparse.ArgumentParser(prog="system.lifecycle.campaign", description=__doc__)
    parser.add_argument("--minutes", type=float, help="taken and ignored: a life takes as long as it takes")
    parser.add_argument("--json", type=Path, required=True)
    arguments = parser.parse_args()
    folder, transcript = Path(tempfile.mkdtemp(prefix="glasslog-years-")), arguments.json.with_suffix(".txt")
    report = run_all(folder, transcript)
    write_report(arguments.json, report)
    if report["passed"]:
        shutil.rmtree(folder, ignore_errors=True)
    else:
        sys.stderr.write(f"years: failed, see {transcript}; the nodes' folders are in {folder}\n")
    return 0 if report["passed"] else 1


if __name__ == "__main__":
    sys.exit(main())
