"""Every way to read a running network's log."""

import secrets
import subprocess
import sys
import time

from explorer.javascript import HERE, prepare_node
from glasslog_store import Store
from node.operations.test_online_change_processes import FOLLOW
from support.consortium import succeed
from support.published_models import save_model
from support.waiting import PATIENCE, wait_until


def run(*words):
    return subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=PATIENCE, check=False)


class Readers:
    """They keep their state in the network's folder, and go on from it in the next round."""

    def __init__(self, network):
        self._network = network

    def _run(self, *words):
        return run(sys.executable, "-m", "glasslog_cli", *words)

    def _prepare_model(self):
        """Return a new model, and the arguments of `publish` for it."""
        name = f"model-{secrets.token_hex(4)}"
        model = save_model(self._network.folder / name, name)
        return model, (model, "--name", f"{name}@1", "--license", "MIT", "--no-run", "--no-fingerprint")

    def run_all(self):
        """Publish a model, and return each reader's finished process."""
        network = self._network
        first = network.validators[0]
        as_lab = "--node", network.config(network.lab), "--policy", "policy"
        with Store.open(network.folder / first / "data", readonly=True) as store:
            next_entry = f"{network.lab}/{store.tip(network.lab).next_entry}"
        model, arguments = self._prepare_model()
        succeed("publish", *arguments, *as_lab)
        size = network.status(network.lab)["published"]
        wait_until(lambda: network.status(first)["published"] >= size)

        url = network.url(first)
        log = "--log", url, "--policy", "policy"
        release = model, "--publisher", network.lab
        mirror = "--log", "mirror", "--policy", "policy"
        explorer = prepare_node(), HERE / "drivers/conformance.ts", "withdrawal", "--time", int(time.time())
        return {
            "verify": self._run("verify", *release, "--offline", "--policy", "policy"),
            "verify --log": self._run("verify", *release, *log),
            "log prove": self._run("log", "prove", next_entry, "--log", url, "-o", f"{model}.proof"),
            "audit": self._run("audit", *log),
            "audit of a store": self._run("audit", "--log", f"{first}/data", "--policy", "policy"),
            "model assess": self._run("model", "assess", model, *log),
            "log mirror sync": self._run("log", "mirror", "sync", "mirror", *log),
            "log mirror sync --site": self._run("log", "mirror", "sync", "site", *log, "--site"),
            "log mirror check": self._run("log", "mirror", "check", "--log", "site", "--policy", "policy"),
            "monitor": self._run("monitor", *log, "--state", "monitor", "--me", first, "--once"),
            "light client": run(sys.executable, "-c", FOLLOW, url),
            "log policy update": self._run("log", "policy", "update", *log, "-o", f"{model}.policy"),
            "explorer": run(*explorer, *release, *mirror),
            "publish": self._run("publish", *self._prepare_model()[1], *as_lab),
            "withdraw": self._run("withdraw", f"{model.name}@1", "--reason", "safety", "--yes", *as_lab),
        }
