"""Test the five principles on generated stories: `PYTHONPATH=tests python -m verdict.rivals --seeds 1000`."""

import argparse
import gc
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from verdict.rivals.campaign import Tally, explain, run_seeds

_BATCH = 10


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, required=True, help="the number of stories; each gives several logs")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--explorer", action="store_true", help="also ask the explorer; no story then uses trust")
    parser.add_argument("--every-reader", action="store_true", help="use all readers, with and without an index")
    parser.add_argument("--workers", type=int, default=1, help="the number of processes")
    parser.add_argument("--shrink", metavar="TEXT", help="shrink one failure of each test, if 'TEST: CAUSE' has TEXT")
    given = parser.parse_args()
    gc.freeze()  # collections would otherwise spend most of their time on the imported modules
    seeds, tally = range(given.first, given.first + given.seeds), Tally()
    run = partial(run_seeds, explorer=given.explorer, every_reader=given.every_reader)
    batches = [seeds[start : start + _BATCH] for start in range(0, len(seeds), _BATCH)]
    with ProcessPoolExecutor(given.workers) as pool:
        for done in (pool.map if given.workers > 1 else map)(run, batches):
            tally.add(done)
            sys.stderr.write(f"{tally.totals['stories']:,} stories, {len(tally.failures):,} failures\n")
    sys.stdout.write(f"{tally.describe()}\n")
    sys.stdout.flush()
    if given.shrink is None:
        chosen = tally.failures[:1]
    else:
        matching = [each for each in tally.failures if given.shrink in f"{each.case}: {each.cause}"]
        chosen = {each.case: each for each in reversed(matching)}.values()
    sys.stdout.writelines(f"\n{explain(failure)}\n" for failure in chosen)
    return 1 if tally.failures else 0


if __name__ == "__main__":
    sys.exit(main())
