"""Act as the user whose models, records and saved contexts are in the folder ``added_0_3`` of the sample ``stored``."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from support.command_line import Outcome
from support.waiting import PATIENCE
from surface.stored import unpack_stored
from surface.stored_operator import run_as_operator

POLICY = "--policy ../network/policy"
OFFLINE = f"--offline {POLICY}"
LOG = f"--log ../mirror {POLICY}"
MEMBER = "--publisher lab-1.example"
PUBLISHER = "acme@institute-de.example"
PUBLISH = f"--license MIT --no-run --timeout {PATIENCE:.0f}"
QUESTION = "--statement news.json --content article.txt --text-url https://gazette.example/ferry"
REPLAY = f"replay glasslog-records/tune.journal recorded_roots:replay --count 2 --beacon {'be' * 32} --data train.jsonl"
# The stored checkpoint gets older every day, and the monitor must not report it as stale.
MONITOR = f"monitor --watchlist watchlist.toml --ignore own-entry --once --json --max-age 1e10 {LOG}"
WATERMARK_TEST = f"watermark test leaked.residuals --case leaked.case {LOG}"


class StoredUser:
    """A release's unpacked data. ``expected`` has the results that the release gave for the user's ``folder``."""

    def __init__(self, release: str, root: Path) -> None:
        self.root = root
        self.folder = root / "added_0_3"
        self.recorded = unpack_stored(release, root)
        self.expected = self.recorded[self.folder.name]

    def run(self, command: str, *, context: str = "none", status: int | None = 0) -> Outcome:
        """Run a command in the user's folder, and check its exit code."""
        return run_as_operator(self.folder, command, context=context, status=status)

    def ask(self, command: str, *, context: str = "none", status: int = 0) -> Any:
        """Return what a command prints with ``--json``."""
        return self.run(f"{command} --json", context=context, status=status).json


def read_alerts(printed: str) -> list[list[str]]:
    """Return the kind and id of each alert that a monitor printed as JSON lines."""
    alerts = map(json.loads, printed.splitlines())
    return sorted([alert["kind"], alert["id"]] for alert in alerts)
