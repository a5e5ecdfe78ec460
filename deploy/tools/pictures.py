"""Redraw the pictures in specs/images/: ``deploy/run pictures [NAME ...]``."""

from __future__ import annotations

import argparse
import json
import re
from pathlib import Path

from figures import charts, diagrams, measurements

ROOT = Path(__file__).resolve().parents[2]
IMAGES = ROOT / "specs/images"
MEASURED = IMAGES / "measurements.json"
DETECTED = ROOT / "tests/vectors/coins-found.json"
BENCHMARKS = ROOT / "specs/reference/benchmarks.md"
NAMES = {
    "measure": "run the benchmarks, then redraw the charts; takes 7 to 20 minutes, and needs an idle machine",
    "charts": "the charts, and the opening table of the benchmarks page, from the stored measurements",
    "diagrams": "the diagrams",
    "demo": "run the demo, for its terminal recording and the explorer's screenshots; needs Chromium",
}
_TABLE = re.compile(r"(<!-- measured[^\n]*-->\n).*?(\n<!-- end of measured -->)", re.DOTALL)


def draw_diagrams() -> dict[Path, str]:
    """Return the diagrams' files."""
    return {
        IMAGES / "architecture.svg": diagrams.draw_architecture(),
        IMAGES / "attestation-path.svg": diagrams.draw_attestation_path(),
        IMAGES / "watermark-timeline.svg": diagrams.draw_watermark_timeline(),
    }


def draw_charts() -> dict[Path, str]:
    """Return the files that show the stored measurements."""
    data = json.loads(MEASURED.read_text())
    table = measurements.format_table(data)
    return {
        IMAGES / "throughput.svg": charts.draw_throughput(data),
        IMAGES / "latency.svg": charts.draw_latency(data),
        IMAGES / "detection-power.svg": charts.draw_detection_power(json.loads(DETECTED.read_text())),
        BENCHMARKS: _TABLE.sub(lambda found: f"{found[1]}\n{table}\n{found[2]}", BENCHMARKS.read_text("utf-8")),
    }


def _write(files: dict[Path, str]) -> None:
    for path, text in files.items():
        path.write_text(text, "utf-8")


def main() -> None:
    """Make the named pictures."""
    parser = argparse.ArgumentParser(
        prog="deploy/run pictures",
        description="\n".join(f"{name:9}{meaning}" for name, meaning in NAMES.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help="default: all but measure")
    parser.add_argument("--short", action="store_true", help="measure only briefly, to test this command")
    options = parser.parse_args()
    names = set(options.names) or set(NAMES) - {"measure"}
    if unknown := names - set(NAMES):
        parser.error(f"unknown name {min(unknown)}: choose from {', '.join(NAMES)}")
    if "measure" in names:
        _write({MEASURED: json.dumps(measurements.measure(short=options.short), indent=1) + "\n"})
    if names & {"measure", "charts"}:
        _write(draw_charts())
    if "diagrams" in names:
        _write(draw_diagrams())
    if "demo" in names:
        from figures.demo import record_demo

        record_demo(IMAGES)


if __name__ == "__main__":
    main()
