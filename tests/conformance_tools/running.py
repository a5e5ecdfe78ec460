"""Start the conformance runner as an outsider would: in an interpreter that sees no installed package."""

import json
import subprocess
import sys
from pathlib import Path

from support.waiting import PATIENCE

TOOLS = Path(__file__).parent
SUITE = TOOLS.with_name("conformance")
PUBLISHED = json.loads((SUITE / "cases.json").read_text())
FEATURES = "publishers", "witnesses", "layouts", "packed", "stubs"
ALL_FEATURES = [word for name in FEATURES for word in ("--feature", name)]


def run_suite(*arguments, suite=SUITE):
    command = [sys.executable, "-I", "-S", "run.py", *map(str, arguments)]
    return subprocess.run(command, cwd=suite, capture_output=True, text=True, timeout=10 * PATIENCE, check=False)
