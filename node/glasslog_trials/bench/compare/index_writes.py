"""Count the bytes that the lookup index writes per entry of a large log, against an earlier release (S13)."""

from __future__ import annotations

import shutil
from pathlib import Path

from glasslog_trials.bench.compare.process_cost import run
from glasslog_trials.bench.compare.result_types import (
    BenchSettings,
    MissingPrerequisiteError,
    Outcome,
    Pairs,
    Row,
    Trial,
)
from glasslog_trials.bench.synthetic_log import AUTHOR, ENTRY_BYTES, ReplicaMaker, StatementMaker, create_replica
from glasslog_trials.testnet_runner import Installation

_ENTRIES = 1_000_000  # each has two rows, for its subject and its type
_COUNTED_ENTRIES = 1 << 18  # the period of the index's merges, so that the count includes one
_BATCH_ENTRIES = 1_000

# Uses only what every release offers. The kernel's counter includes pages that are written again.
_SCRIPT = """
import pathlib, re, sys
from glasslog_store import SearchIndex, Store

def read_written():
    return int(re.search(r"wchar: (\\d+)", pathlib.Path("/proc/self/io").read_text())[1])

folder, counted, batch = pathlib.Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
with Store.open(folder / "replica", readonly=True) as store:
    index = SearchIndex(folder / "index")
    start, before = index.catch_up(store, store.size - counted), read_written()
    while index.size < store.size:
        index.catch_up(store, index.size + batch)
    print((read_written() - before) / (store.size - start))
"""


def _count_bytes(setting: BenchSettings) -> list[Outcome]:
    release = setting.release
    python = Path(release.command[0]).with_name("python")
    if not python.exists():
        raise MissingPrerequisiteError(f"{python} does not exist: name a release in a virtual environment")
    maker, statements = ReplicaMaker(), StatementMaker(ENTRY_BYTES, AUTHOR)
    batch = setting.scaled(_BATCH_ENTRIES)
    with create_replica(setting.scratch, maker) as store:
        while store.size < setting.scaled(_ENTRIES + _COUNTED_ENTRIES):
            store.commit(maker.add_height(statements.list(batch)))

    def count(program: str) -> float:
        interpreter = Installation((program, "-P", "-c", _SCRIPT), release.environment)
        written = float(run(interpreter, setting.scratch, setting.scaled(_COUNTED_ENTRIES), batch).output)
        shutil.rmtree(setting.scratch / "index")
        return written

    return [Pairs([(count(setting.ours.command[0]), count(str(python)))])]  # one pair, because a count has no noise


TRIALS = (
    Trial(
        (Row("ledger-index", "written per entry by a lookup index of 2 M rows", "the release", "B", at_most=0.25),),
        _count_bytes,
        is_slow=True,
    ),
)
