"""Tamper with a replica: ``PYTHONPATH=tests python -m system.tamperings.campaign [--minutes M] --json FILE``."""

from __future__ import annotations

import argparse
import json
import signal
import sys
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from types import FrameType

from hypothesis import HealthCheck, given, settings

from system.tamperings.catalogue import ORIGINALS, list_rows
from system.tamperings.changes import FORMS, Change, changes

ROUND = 200  # changes of one form, before it is the next one's turn


@dataclass
class Campaign:
    """What was tried, and what was not found."""

    started: float = field(default_factory=time.monotonic)
    rows: list[list[str]] = field(default_factory=lambda: [["what is done", "to", "found by", "at"]])
    tried: Counter[str] = field(default_factory=Counter[str])
    failures: list[str] = field(default_factory=list[str])

    def run_table(self) -> None:
        """See that what is honest passes, and that every row is found where it says."""
        for original in ORIGINALS:
            if found := original.judge(original.make()):
                self.failures.append(f"{original.title}: honest, and found by {found[0].code} {found[0].fact}")
        for original, row in list_rows():
            try:
                row.check(original.find(row))
            except AssertionError as error:
                self.failures.append(f"{original.title}: {row.what}: not found as it should be\n{error}")
            self.rows.append([row.what, original.title, row.code, row.shown or row.at])

    def change(self, name: str) -> None:
        """Try ``ROUND`` changes of one form, each another one."""
        form = FORMS[name]

        @settings(max_examples=ROUND, database=None, deadline=None, suppress_health_check=list(HealthCheck))
        @given(changes(form.make()))
        def check(change: Change) -> None:
            self.tried[name] += 1
            form.check(change)

        try:
            check()
        except AssertionError as error:
            self.failures.append(f"{name}: {error}")

    @property
    def figures(self) -> dict[str, int]:
        """How much was tried."""
        return {"rows of the table": len(self.rows) - 1} | {f"changes of {name}": self.tried[name] for name in FORMS}

    def report(self) -> dict[str, object]:
        """The result in the form that every long run has."""
        return {
            "part": "tamperings",
            "passed": not self.failures and len(self.rows) > 1,
            "seconds": round(time.monotonic() - self.started, 1),
            "figures": self.figures,
            "tables": {"Tamperings": self.rows},
            "failures": self.failures,
        }


def _stop(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


def main() -> int:
    """Run the campaign and write its report; also what there is of it when interrupted."""
    parser = argparse.ArgumentParser(prog="python -m system.tamperings.campaign")
    parser.add_argument("--minutes", type=float, default=0.0, help="go on for so long; left out: a round of each form")
    parser.add_argument("--json", type=Path, required=True)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, _stop)
    campaign = Campaign()
    end = campaign.started + options.minutes * 60
    try:
        campaign.run_table()
        for name in FORMS:
            campaign.change(name)
        while time.monotonic() < end and not campaign.failures:
            for name in FORMS:
                campaign.change(name)
    except KeyboardInterrupt:
        sys.stderr.write("tamperings: interrupted; reporting what there is\n")
    report = campaign.report()
    options.json.write_text(json.dumps(report, indent=1))
    for name, figure in campaign.figures.items():
        sys.stdout.write(f"{name}: {figure}\n")
    return 0 if report["passed"] else 1


if __name__ == "__main__":
    sys.exit(main())
