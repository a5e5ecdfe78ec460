"""Four real validators that stay up for many faults, and what a client can see of them."""

import signal
import time
from contextlib import contextmanager, suppress

import httpx2

from glasslog_host.http.http_routes import NO_TLS
from glasslog_host.keys.key_files import read_token
from glasslog_node.config import load_config
from glasslog_trials.testnet import new_testnet
from support.consortium import LOAD_TYPE, Consortium
from support.running_testnet import find_free_ports

WHOLE_SECONDS = 150.0  # for a node to repair itself, on a busy machine
ACCUSATIONS = ("peer violated the protocol", "signed conflicting messages", '"halted"', "BUG-01", "bug: ")


class BrokenPromiseError(AssertionError):
    """The nodes did something that the design excludes."""


def require(condition, fact):
    if not condition:
        raise BrokenPromiseError(fact)


def make_statement(name):
    subject = {"name": name, "digest": {"sha256": name.encode().hex()[-64:].rjust(64, "0")}}
    predicate = {"note": f"{name} score 41"}
    return {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [subject],
        "predicateType": LOAD_TYPE,
        "predicate": predicate,
    }


class Network(Consortium):
    def __init__(self, folder):
        super().__init__(folder)
        self.settings = {name: load_config(self.config(name)) for name in (*self.validators, self.lab)}
        self.client = httpx2.Client(verify=NO_TLS, timeout=20, trust_env=False)
        self._log_positions = dict.fromkeys(self.validators, 0)

    def data(self, name):
        return self.settings[name].data

    def request(self, name, path, method="GET", **options):
        """Return a node's response, or None if it gives none. The node's process must still be there."""
        status = self.processes[name].poll()
        require(status is None, f"{name} ended with status {status}: {self.read_log(name)[-1:] if status else ''}")
        with suppress(httpx2.HTTPError):
            return self.client.request(method, f"http://{self.settings[name].http.bind}{path}", **options)
        return None

    def get(self, name, path):
        """Return a file that a node serves with 200, or None."""
        response = self.request(name, path)
        return response.content if response is not None and response.status_code == 200 else None

    def get_json(self, name, path):
        response = self.request(name, path)
        return response.json() if response is not None and response.status_code == 200 else {}

    def status(self, name):
        return self.get_json(name, "/v1/status")

    def wait(self, condition, what):
        deadline = time.monotonic() + WHOLE_SECONDS
        while not condition():
            if time.monotonic() > deadline:
                causes = {name: self.status(name).get("why") for name in self.processes}
                raise BrokenPromiseError(f"after {WHOLE_SECONDS:.0f} s, still not: {what}; {causes}")
            time.sleep(0.2)

    def wait_until_ready(self, *names):
        def is_ready(name):
            status = self.status(name)
            return status.get("ready") and status["voting"] and not status["lag"]

        self.wait(lambda: all(map(is_ready, names or self.processes)), "ready")

    def post(self, name, key, count):
        """Return whether a node acknowledges the statements about KEY-0, KEY-1 and so on."""
        headers = {"authorization": f"Bearer {read_token(self.settings[name].token_path)}", "idempotency-key": key}
        statements = [make_statement(f"{key}-{number}") for number in range(count)]
        response = self.request(name, "/v1/submissions", "POST", json=statements, headers=headers)
        return response is not None and response.status_code == 202

    def log_entries(self, name, key, count):
        """Submit statements, and wait until every running node has published them."""
        self.wait(lambda: self.post(name, key, count), f"{key} is acknowledged")
        self.wait(
            lambda: self.get_json(name, f"/v1/submissions/{key}").get("state") == "published", f"{key} is published"
        )
        size = self.get_json(name, f"/v1/submissions/{key}").get("checkpoint") or 0
        self.wait(lambda: all(self.status(each).get("published", -1) >= size for each in self.processes), "all level")

    def read_log(self, name):
        return (self.folder / f"{name}.log").read_text(errors="replace").splitlines()

    def take_new_lines(self, name):
        lines = self.read_log(name)
        new, self._log_positions[name] = lines[self._log_positions[name] :], len(lines)
        return new

    def require_no_accusation(self):
        """Return the nodes' new log lines, none of which may blame a peer or report a bug."""
        lines = [line for name in self.validators for line in self.take_new_lines(name)]
        for line in lines:
            require(not any(accusation in line for accusation in ACCUSATIONS), line[:3_000])
        return lines


@contextmanager
def run_network(folder, *, explorer=False):
    made = new_testnet(folder, validators=4, labs=1, time_ms=1_000, explorer=explorer)
    (port,) = find_free_ports(made, 1)
    config = made.validators[-1].folder / "config.toml"
    config.write_text(config.read_text().replace("[http]\n", f'[http]\npublic_bind = "127.0.0.1:{port}"\n'))
    with Network(folder) as network, network.client:
        for name in network.validators:
            network.start(name)
        network.wait_until_ready()
        yield network
        for name in list(network.processes):
            network.stop(name, signal.SIGKILL)
