"""A single-operator log, made by `glasslog init` in a folder of its own, and commands that run against it."""

import json
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import psutil

from glasslog_node.config import load_config
from support.waiting import PATIENCE, wait_until

OPERATOR = "acme.example"
GLASSLOG = sys.executable, "-m", "glasslog_cli"


@dataclass(frozen=True)
class OwnLog:
    """`top` is the working directory of its commands, and has the user's contexts, so no test sees another's."""

    top: Path
    name: str = OPERATOR

    @property
    def folder(self):
        return self.top / self.name

    @property
    def config(self):
        return self.folder / "config.toml"

    @property
    def policy(self):
        return self.folder / "policy"

    @property
    def governance(self):
        return self.top / f"{self.name}.governance"

    @property
    def variables(self):
        return {f"XDG_{kind}_HOME": str(self.top / "home" / kind.lower()) for kind in ("CONFIG", "DATA", "CACHE")}

    def start(self, *words, program=GLASSLOG):
        """Start `glasslog WORDS` as a process whose standard error goes to its standard output."""
        inherited = {name: value for name, value in os.environ.items() if name != "GLASSLOG_CONTEXT"}
        return subprocess.Popen(
            [*program, *map(str, words)],
            cwd=self.top,
            env=inherited | self.variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, *words, status=0, program=GLASSLOG):
        """Run `glasslog WORDS`, check its exit status, and return its output."""
        with self.start(*words, program=program) as process:
            output, _ = process.communicate(timeout=3 * PATIENCE)
        assert process.returncode == status, output
        return output

    def run_json(self, *words, status=0):
        output = self.run(*words, "--json", status=status)
        return json.JSONDecoder().raw_decode(output, output.index("{"))[0]

    def wait_for_relay(self):
        """Wait until the node and `node serve-public`, which the caller has started, both answer."""
        self.run("node", "status", "--wait", "--node", self.config)
        wait_until(lambda: self.start("node", "ready", "--public", "--node", self.config).communicate()[0] == "ready\n")

    def admit_publisher(self, name):
        """Create a publisher with a context of its name, and sponsor it. The relay must be starting or running."""
        self.wait_for_relay()
        url = f"http://{load_config(self.config).http.public_bind}"
        created = self.run("publisher", "new", name, "--sponsor", url, "--root", f"{name}-root.key")
        self.run("publisher", "admit", created.split()[-1], "--node", self.config)

    def list_nodes(self):
        """Return the running processes of this log's node."""
        found = psutil.process_iter(["cmdline"])
        return [each for each in found if {"run", str(self.config)} <= set(each.info["cmdline"] or ())]


def init_log(top, *options, name=OPERATOR):
    top.mkdir(parents=True, exist_ok=True)
    log = OwnLog(top, name)
    log.run("init", name, "--folder", log.folder, *options)
    return log
