"""A running single-operator log with two sponsored publishers, a witness and a Hub, which many sequences share."""

import io
import json
import shutil
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from pathlib import Path

from glasslog.trust.policy import Policy
from glasslog_cli.log.mirror import export
from glasslog_node.config import load_config
from support.command_line import run_cli
from support.hub_server import Hub, serve_hub
from support.independent_witness import Witness, make_handler
from support.single_operator import OPERATOR, OwnLog
from support.waiting import wait_until
from support.web_server import run_server

AUTHORS = {OPERATOR: OPERATOR, "red": f"red@{OPERATOR}", "blue": f"blue@{OPERATOR}"}
"""Each author's name in an allowlist, by the name of its context."""

_PACING = "[pacing]\nheight_interval_ms = 1\nseal_interval_ms = 1\n"


class StoppableWitness(Witness):
    is_stopped = False

    def add_checkpoint(self, body):
        return (503, "text/plain", "stopped\n") if self.is_stopped else super().add_checkpoint(body)


@dataclass
class Services:
    """``mirror`` is the newest export of the log."""

    log: OwnLog
    hub: Hub
    witness: StoppableWitness
    witnessed_policy: Path

    @property
    def mirror(self):
        return self.log.top / "mirror"

    @property
    def url(self):
        return f"http://{load_config(self.log.config).http.public_bind}"

    def act_as(self, author):
        self.hub.patch.setenv("GLASSLOG_CONTEXT", author)

    def export(self, copy):
        """Update the mirror with the operator's own policy, which requires no witness, and copy it to a new folder."""
        self.act_as(OPERATOR)
        with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
            export(self.mirror, str(self.log.folder / "data"), self.log.policy)
        shutil.copytree(self.mirror, copy)


def run_successfully(*words):
    outcome = run_cli(*words)
    assert outcome.returncode == 0, outcome
    return outcome.stdout


@contextmanager
def _running(log, command):
    with log.start("node", command, "--node", log.config) as process:
        try:
            yield
        finally:
            process.terminate()
            process.communicate()


def _add_witness(log, stack):
    keys = [key for key, _ in Policy.parse(log.policy.read_bytes()).logs]
    witness = StoppableWitness(log.top / "witness", "partner.example/w", keys[0].name, [key.format() for key in keys])
    url = stack.enter_context(run_server(make_handler(witness)))
    table = f'[witnessing.witnesses.partner]\nurl = "{url}"\nkeys = {json.dumps(witness.vkeys())}\n'
    quiet = '[log]\nlevel = "error"\n'  # nobody reads the node's output, so it must not fill the pipe
    log.config.write_text(f"{log.config.read_text()}\n{_PACING}\n{quiet}\n{table}")
    return witness


@contextmanager
def run_services(top):
    """Start everything in a new folder, and point this process's contexts and Hub client at it."""
    top.mkdir(parents=True)
    log = OwnLog(top)
    with ExitStack() as stack:
        hub = stack.enter_context(contextmanager(serve_hub)(top / "hub-cache"))
        for name, value in log.variables.items():
            hub.patch.setenv(name, value)
        hub.patch.delenv("GLASSLOG_CONTEXT", raising=False)
        run_successfully("init", OPERATOR, "--folder", log.folder)
        services = Services(log, hub, _add_witness(log, stack), top / "witnessed.policy")
        stack.enter_context(_running(log, "run"))
        stack.enter_context(_running(log, "serve-public"))
        run_successfully("node", "status", "--wait", "--node", log.config)
        wait_until(lambda: run_cli("node", "ready", "--public", "--node", log.config).returncode == 0)
        services.witnessed_policy.write_text(run_successfully("log", "witness", "policy", "--config", log.config))
        for name in sorted(AUTHORS.keys() - {OPERATOR}):
            services.act_as(OPERATOR)
            created = run_successfully(
                "publisher", "new", name, "--sponsor", services.url, "--root", top / f"{name}.key"
            )
            run_successfully("publisher", "admit", created.split()[-1], "--node", log.config)
        yield services
