"""A consortium of real node processes, whose institutes reconfigure it with the command line while a lab submits."""

import json
import secrets
import signal
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count, pairwise

import httpx2

from glasslog.encoding.statement import decode_statement
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog_cli.__main__ import run
from glasslog_host.free_ports import find_free_ports
from glasslog_host.http.http_routes import NO_TLS
from glasslog_host.keys.key_files import read_token
from glasslog_node.config import load_config
from glasslog_store import Store
from glasslog_trials.testnet import load_testnet
from support.command_line import COMMAND, run_cli
from support.waiting import PATIENCE, wait_until

LOAD_TYPE = "urn:example:load"


def succeed(*words):
    done = run_cli(*words)
    assert done.returncode == 0, done
    return done


def make_statement(name, number):
    subject = {"name": f"{name} {number}", "digest": {"sha256": f"{number:064x}"}}
    return {"_type": "https://in-toto.io/Statement/v1", "subject": [subject], "predicateType": LOAD_TYPE}


class Consortium:
    """The members of a testnet, by name. Exchanged files are in the testnet's folder, which must be the working one."""

    def __init__(self, folder):
        made = load_testnet(folder)
        self.folder = folder
        self.validators = [node.name for node in made.validators]
        self.lab = made.labs[0].name
        self.processes = {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for name in list(self.processes):
            self.stop(name, signal.SIGKILL)

    def config(self, name):
        return self.folder / name / "config.toml"

    def url(self, name):
        return f"http://{load_config(self.config(name)).http.bind}"

    def start(self, name, command=COMMAND):
        with (self.folder / f"{name}.log").open("ab") as log:
            words = [*command, "node", "run", "--node", self.config(name)]
            self.processes[name] = subprocess.Popen(words, stdout=log, stderr=log)

    def stop(self, name, how=signal.SIGINT):
        process = self.processes.pop(name)
        process.send_signal(how)
        process.wait(PATIENCE)

    def status(self, name):
        assert self.processes[name].poll() is None, (self.folder / f"{name}.log").read_text()[-2000:]
        with suppress(httpx2.HTTPError):
            return httpx2.get(f"{self.url(name)}/v1/status", verify=NO_TLS).json()
        return {}

    def separate(self, one, other):
        """Remove two stopped members from each other's addresses, so that neither dials the other."""
        for name, peer in ((one, other), (other, one)):
            lines = self.config(name).read_text().splitlines(keepends=True)
            self.config(name).write_text("".join(line for line in lines if not line.startswith(f'"{peer}" =')))

    def list_connected(self, name):
        return [peer["name"] for peer in self.status(name)["peers"] if peer["connected"]]

    def submit(self, name, size=0):
        """Submit one statement, or as many as fill `size` bytes, and return the names of their subjects."""
        wait_until(lambda: self.status(name))
        padding = {"predicate": {"padding": "." * 1_000}}
        statements = [make_statement(name, secrets.randbits(64)) | padding for _ in range(1 + size // 1_000)]
        headers = {"authorization": f"Bearer {read_token(load_config(self.config(name)).token_path)}"}
        url = f"{self.url(name)}/v1/submissions"
        response = httpx2.post(url, json=statements, headers=headers, verify=NO_TLS, timeout=PATIENCE)
        assert response.is_success, response.text
        return {statement["subject"][0]["name"] for statement in statements}

    def publish(self, name, size=0):
        """Submit to a member, and wait until its own node has published the statements."""
        subjects = self.submit(name, size)
        wait_until(lambda: subjects <= set(self.count_logged(name)), self._describe_progress)

    def _describe_progress(self):
        fields = "name", "view", "height", "size", "published", "causes"
        statuses = map(self.status, self.processes)
        return "\n".join(str({field: status.get(field) for field in fields}) for status in statuses)

    def wait_for_epoch(self, epoch, names=None):
        """Wait until these members, by default the running validators and the lab, are ready in an epoch."""
        names = names or [name for name in (*self.validators, self.lab) if name in self.processes]
        wait_until(lambda: all({"epoch": epoch, "ready": True}.items() <= self.status(name).items() for name in names))

    def change(self, name, *words):
        return succeed("network", "change", *words, "--node", self.config(name))

    def approve(self, file, names, *options):
        """Let these institutes approve one after another, and return their approval files."""
        fingerprint = json.loads(succeed("network", "change", "show", file, "--json").stdout)["fingerprint"]
        for name in names:
            key = "--governance", f"{name}.governance"
            succeed(
                "network",
                "change",
                "approve",
                file,
                "--fingerprint",
                fingerprint,
                *key,
                *options,
                "-o",
                f"{file}.{name}",
            )
        return [f"{file}.{name}" for name in names]

    def change_by_closing(self, file, *options):
        """Reconfigure by closing the epoch, as a repair or a log under rules version 1 or 2 must."""
        first = self.validators[0]
        self.change(first, "propose", *options, "-o", file)
        self.change(first, "check", file, "--wait")
        commands = [["network", "change", "close", "--node", str(self.config(name))] for name in self.validators]
        with ThreadPoolExecutor(len(commands)) as pool:
            assert set(pool.map(run, commands)) == {0}
        self.change(first, "propose", file, *[f"--closing={name}.closing" for name in self.validators])
        self.change(first, "check", file, "--wait")
        approvals = self.approve(file, self.validators[1:], "--validator", "closed", "--nothing-above")
        for name in self.validators:
            self.change(name, "apply", file, *approvals)
        self.change(first, "status", "--wait")

    def prepare_newcomer(self, name, *options, source=None):
        """Create a newcomer's keys and node, and return its request. No member's configuration is changed."""
        listen, bind = (f"127.0.0.1:{port}" for port in find_free_ports(2))
        succeed("network", "member", "new", name, "--address", listen, *options)
        peers = [f"--peer={peer}={load_config(self.config(peer)).network.listen}" for peer in self.validators]
        log = "--log", self.url(source or self.validators[0]), "--policy", "policy"
        succeed("node", "init", name, f"{name}.card", *log, *peers, "--listen", listen, "--bind", bind)
        self.change(name, "propose", "--self", f"{name}.card", "-o", f"{name}.request")
        return f"{name}.request"

    def count_logged(self, name):
        """Return how often each statement of a `SteadyLoad` is in a member's published log."""
        with Store.open(load_config(self.config(name)).data, readonly=True) as store:
            leaves = [decode_leaf(leaf) for leaf in store.leaves(0, store.published_size)]
        statements = [decode_statement(leaf.statement) for leaf in leaves if isinstance(leaf, StatementEntry)]
        return Counter(each["subject"][0]["name"] for each in statements if each["predicateType"] == LOAD_TYPE)


class SteadyLoad:
    """A pipeline that submits about five statements a second to one node, and watches its published checkpoint."""

    def __init__(self, consortium, name):
        self.acknowledged = []
        self._name = name
        self._url = consortium.url(name)
        self._token = read_token(load_config(consortium.config(name)).token_path)
        self._grown_at = []
        self._stopped = threading.Event()

    @contextmanager
    def running(self):
        with ThreadPoolExecutor(1) as pool:
            submitting = pool.submit(self._submit)
            try:
                self.wait_for_growth()
                yield self
            finally:
                self._stopped.set()
                submitting.result()

    def wait_for_growth(self):
        seen = len(self._grown_at)
        wait_until(lambda: len(self._grown_at) >= seen + 3)

    def take_longest_pause(self):
        """Return the longest time without a larger checkpoint since the last call, in seconds."""
        self.wait_for_growth()
        times = self._grown_at[:]
        del self._grown_at[: len(times) - 1]
        return max(later - earlier for earlier, later in pairwise(times))

    def _submit(self):
        size, headers = 0, {"authorization": f"Bearer {self._token}"}
        with httpx2.Client(base_url=self._url, headers=headers, verify=NO_TLS) as client:
            for number in count():
                if self._stopped.wait(0.2):
                    return
                statement = make_statement(self._name, number)
                with suppress(httpx2.HTTPError):  # the node is down, or between two epochs
                    client.post("/v1/submissions", json=statement).raise_for_status()
                    self.acknowledged.append(statement["subject"][0]["name"])
                    published = int(client.get("/checkpoint").raise_for_status().text.splitlines()[1])
                    if published > size:
                        size = published
                        self._grown_at.append(time.monotonic())
