"""The machines of a company that follows the guide "Run an allowlist for a team", and types its commands.

Each machine has its own home, contexts and Hub cache. They share a clock, which a test can move ahead.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path

from support.manual import read_page
from support.paths import SPECS, WORKER_SITE
from support.waiting import PATIENCE

GUIDE = read_page(SPECS / "guides/verifying/run-an-allowlist-for-a-team.md")

# Every Python process imports this. It reads the file at each call, so that running services follow the clock too.
_SHIFTED_CLOCK = """
import os, time
real = time.time_ns
time.time_ns = lambda: real() + int(os.readlink({link!r})) * 10**9
time.time = lambda: time.time_ns() / 1e9
"""
# A model server that knows nothing of glasslog: it loads a repository by name, and prints which version it got.
_SERVER = """
import sys
from huggingface_hub import hf_hub_download
print(open(hf_hub_download(sys.argv[2], "VERSION.txt")).read())
"""


@dataclass
class Company:
    """``examples`` maps the guide's example addresses and paths to real ones. ``typed`` has the blocks used so far."""

    top: Path
    examples: dict[str, str]
    typed: set[int] = field(default_factory=set)
    ahead: timedelta = timedelta()

    def __post_init__(self):
        self.tools = self.top / "tools"
        self.tools.mkdir()
        worker_ports = (WORKER_SITE / "sitecustomize.py").read_text()
        shifted_clock = _SHIFTED_CLOCK.format(link=str(self.tools / "ahead"))
        (self.tools / "sitecustomize.py").write_text(worker_ports + shifted_clock)
        self.wait(days=0)
        for name, words in (("glasslog", ["-P", "-m", "glasslog_cli"]), ("vllm", ["-c", _SERVER])):
            (self.tools / name).write_text(f'#!/bin/sh\nexec {shlex.join([sys.executable, *words])} "$@"\n')
            (self.tools / name).chmod(0o755)

    def wait(self, **duration):
        """Move the clock of every machine ahead."""
        self.ahead += timedelta(**duration)
        (self.tools / "next").symlink_to(str(int(self.ahead.total_seconds())))
        (self.tools / "next").replace(self.tools / "ahead")

    @property
    def today(self):
        return (datetime.fromtimestamp(time.time(), UTC) + self.ahead).date().isoformat()

    def home(self, machine):
        (self.top / machine).mkdir(exist_ok=True)
        return self.top / machine

    def copy(self, name, source, *targets):
        for target in targets:
            (self.home(target) / name).touch(0o600)
            (self.home(target) / name).write_bytes((self.home(source) / name).read_bytes())

    def quote(self, pattern, replacing=None):
        """Return the guide's only block that matches the pattern, with real values in place of its examples."""
        [block] = [block for block in GUIDE.blocks if re.search(pattern, block.code)]
        self.typed.add(block.line)
        code = block.code.strip()
        for example, real in (self.examples | (replacing or {})).items():
            code = code.replace(example, real)
        return code

    def list_untyped(self):
        return [block.code for block in GUIDE.blocks if block.line not in self.typed and not block.is_skipped]

    def run(self, machine, script, statuses=(0,)):
        """Run a script in a machine's home, and check its exit status."""
        done = subprocess.run(
            ["bash", "-ec", script],
            cwd=self.home(machine),
            env=self.list_variables(machine),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            check=False,
        )
        assert done.returncode in statuses, f"{machine}: {script}: {done.returncode}\n{done.stdout}{done.stderr}"
        return done

    def start(self, machine, command, services: ExitStack):
        """Start a service, which is killed when ``services`` closes. Its output goes to a file in its home."""
        output = services.enter_context((self.home(machine) / "services.log").open("a"))
        process = subprocess.Popen(
            ["bash", "-c", f"exec {command}"],
            cwd=self.home(machine),
            env=self.list_variables(machine),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
        )
        services.enter_context(process)
        services.callback(process.kill)

    def list_variables(self, machine):
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("GLASSLOG_", "XDG_"))}
        return inherited | {
            "HOME": str(self.home(machine)),
            "HF_HOME": str(self.home(machine) / "huggingface"),
            "HF_HUB_CACHE": str(self.home(machine) / "huggingface/hub"),
            "TMPDIR": str(self.home(machine)),
            "PATH": f"{self.tools}:{os.environ['PATH']}",
            "PYTHONPATH": str(self.tools),
            "OMP_NUM_THREADS": "1",
        }
