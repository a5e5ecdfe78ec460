"""Prints what users can build on, of the code that ``PYTHONPATH`` names. Done once for each release:

    PYTHONPATH=RELEASE/protocol:RELEASE/node:tests:deploy python -m surface COMMIT > tests/surface/COMMIT.json

with RELEASE a checkout of the released commit, whose stored data is made first (``tests/vectors/released/make.py``).
The script follows the layout of the latest release, so an earlier release needs the script as it was at that time.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

from surface.outputs_0_3 import describe_live, describe_offline
from surface.outputs_0_4 import describe_changes
from surface.recording import CODE, describe_added, describe_ends, describe_network, format_surface
from surface.stored import ADDED_IN_0_3, ADDED_IN_0_4, SINCE_0_4, run_network, unpack_single_operator, unpack_stored


def main(release: str) -> None:
    surface = {name: describe() for name, describe in CODE.items()}
    with tempfile.TemporaryDirectory() as folder:
        stored = Path(folder)
        places = unpack_stored(release, stored)["places"]
        surface["offline"] = describe_ends(stored, places)
        if (stored / "added").is_dir():
            surface["added"] = describe_added(stored)
        has_0_3_data = (stored / ADDED_IN_0_3).is_dir()
        if has_0_3_data:
            surface[ADDED_IN_0_3] = describe_offline(stored / ADDED_IN_0_3)
    with tempfile.TemporaryDirectory() as folder:  # the tests, too, start the network from unused data
        stored = Path(folder)
        unpack_stored(release, stored)
        with run_network(stored / "network") as testnet:
            surface["network"] = describe_network(stored, testnet, places)
            if has_0_3_data:
                surface["network_0_3"] = describe_live(stored / ADDED_IN_0_3, testnet)
    if release in SINCE_0_4:
        with tempfile.TemporaryDirectory() as folder:
            surface[ADDED_IN_0_4] = describe_changes(unpack_single_operator(release, Path(folder)))
    sys.stdout.write(format_surface(surface) + "\n")


if __name__ == "__main__":
    main(sys.argv[1])
