"""Runs the explorer's TypeScript from tests. ``python -m explorer.javascript`` checks, formats or builds it."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from functools import cache
from pathlib import Path
from typing import Any

from support.node_js import install_packages
from support.waiting import PATIENCE

HERE = Path(__file__).parent
SOURCES = HERE.parents[1] / "node" / "glasslog_explorer"
_BIOME = ["node_modules/@biomejs/biome/bin/biome", "check", "--error-on-warnings"]
_STEPS = {
    "check": [_BIOME, ["node_modules/typescript/bin/tsc"], ["build.ts", "--check"]],
    "format": [[*_BIOME, "--write"]],
    "build": [["build.ts"]],
}


@cache
def prepare_node() -> str:
    """Node.js, with the explorer's packages installed."""
    return install_packages(SOURCES, SOURCES)


def ask(driver: str, question: object, timeout: float = PATIENCE) -> Any:
    """Give a value as JSON to ``drivers/DRIVER.ts`` on its standard input, and return what it prints."""
    command = [prepare_node(), str(HERE / "drivers" / f"{driver}.ts")]
    environment = {**os.environ, "NODE_COMPILE_CACHE": str(SOURCES / "node_modules" / ".compiled")}  # a quicker start
    done = subprocess.run(
        command,
        input=json.dumps(question),
        capture_output=True,
        text=True,
        timeout=timeout,
        env=environment,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def main(word: str) -> int:
    node = prepare_node()
    environment = {**os.environ, "PATH": f"{Path(node).parent}{os.pathsep}{os.environ['PATH']}"}
    return max(subprocess.call([node, *step], cwd=SOURCES, env=environment) for step in _STEPS[word])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
