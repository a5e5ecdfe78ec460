"""A sponsor's node and public process in a real network (PB14)."""

import json
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

import httpx2
import pytest

from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import STATEMENT_START, decode_leaf
from glasslog.publishers.request import encode_request
from glasslog_host.files.genesis_file import load_genesis
from glasslog_store import Store
from glasslog_trials import testnet as testnets
from node.relay_world import note
from support.command_line import COMMAND
from support.ports import free_ports
from support.publishers import FakePublisher
from support.waiting import PATIENCE, wait_until

CBOR = {"content-type": "application/cbor"}


@dataclass
class Network:
    made: testnets.Testnet
    processes: dict = field(default_factory=dict)

    @property
    def sponsor(self):
        return self.made.nodes[-1]

    @property
    def config(self):
        return self.made.folder / self.sponsor.name / "config.toml"

    def start(self, name, command="run"):
        with (self.made.folder / f"{name}.{command}.log").open("ab") as log:
            arguments = [*COMMAND, "node", command, "--node", str(self.made.folder / name / "config.toml")]
            self.processes[name, command] = subprocess.Popen(arguments, stdout=log, stderr=log)

    def run(self, *arguments):
        command = [*COMMAND, *arguments, "--node", str(self.config)]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def get(self, path):
        return httpx2.get(f"http://{self.sponsor.config.http.public_bind}{path}", timeout=PATIENCE)

    def relay(self, *statements):
        body = b"".join(map(encode_statement, statements))
        return httpx2.post(
            f"http://{self.sponsor.config.http.public_bind}/v1/relay", content=body, headers=CBOR, timeout=PATIENCE
        )

    def publish(self, *statements):
        answer = self.relay(*statements)
        assert answer.status_code == 202, answer.text
        assert self.get(f"{answer.headers['location']}?wait=published").json()["state"] == "published"

    def admit(self, label, *options):
        genesis = load_genesis(self.sponsor.config.genesis).hash
        publisher = FakePublisher(f"{label}@{self.sponsor.name}", genesis)
        done = self.run("publisher", "admit", encode_request(publisher.key_set()), *options)
        assert done.returncode == 0, done.stderr
        assert publisher.name in done.stdout
        return publisher


def answers(address, path):
    try:
        return httpx2.get(f"http://{address}{path}").status_code == 200
    except httpx2.HTTPError:
        return False


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    made = testnets.new_testnet(tmp_path_factory.mktemp("relay") / "net", validators=4, labs=1, time_ms=1_000)
    path = Network(made).config
    lines = [line for line in path.read_text().splitlines() if not line.startswith(("relay ", "public_bind "))]
    # The nodes have not started, so their ports still look free.
    taken = {address for node in made.nodes for address in (node.config.network.listen, node.config.http.bind)}
    public = min({f"127.0.0.1:{port}" for port in free_ports(len(taken) + 1)} - taken)
    path.write_text(
        "\n".join(lines).replace("\n[http]\n", f'\n[http]\nrelay = true\npublic_bind = "{public}"\n') + "\n"
    )
    network = Network(testnets.load_testnet(made.folder))
    try:
        for node in made.nodes:
            network.start(node.name)
        wait_until(lambda: answers(network.sponsor.config.http.bind, "/ready"))
        network.start(network.sponsor.name, "serve-public")
        wait_until(lambda: answers(public, "/v1/relay"))
        yield network
    finally:
        for process in network.processes.values():
            process.kill()
            process.wait()


def test_a_sponsor_admits_relays_suspends_and_audits(network):
    acme = network.admit("acme", "--quota", "2", "--organisation", "Acme Research")
    network.publish(acme.envelope(note(0)), acme.envelope(note(1)))
    third = acme.envelope(note(2))
    assert network.relay(third).json()["code"] == "RELAY-03"
    assert network.run("publisher", "quota", "acme", "5").returncode == 0
    assert json.loads(network.run("publisher", "suspend", acme.name, "--json").stdout)["status"] == "suspended"
    assert network.relay(third).json()["code"] == "ENVELOPE-06"
    assert network.run("publisher", "resume", "acme").returncode == 0
    network.publish(third)
    known = network.get(f"/v1/relay/publishers/{acme.id.hex()}").json()
    assert (known["keys"][0]["next"], known["quota"]["entries_used"], known["quota"]["entries_per_day"]) == (3, 3, 5)

    path = network.sponsor.config.audit_folder / "requests.jsonl"
    wait_until(lambda: path.exists() and path.read_text().count(acme.name) == 2)  # refused ones never reached the node
    assert {json.loads(line)["token"] for line in path.read_text().splitlines()} == {"serve-public"}
    denials = network.sponsor.config.audit_folder / "public/denials.jsonl"
    wait_until(lambda: denials.exists() and denials.read_text().count(acme.name) == 2)
    metrics = httpx2.get(f"http://{network.sponsor.config.http.bind}/metrics", timeout=PATIENCE).text
    assert 'glasslog_relayed_entries_total{kind="envelope"} 3.0' in metrics


def test_killing_the_sponsor_mid_batch_loses_and_duplicates_nothing(network):
    lab = network.admit("crash")
    batches = [[lab.envelope(note(10 * batch + at)) for at in range(10)] for batch in range(40)]
    accepted = []

    def send():
        for batch in batches:
            wait_until(lambda: network.relay(*batch).status_code == 202)  # noqa: B023 - called at once
            accepted.append(batch)

    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(send)
        for count in (5, 20):
            wait_until(lambda: len(accepted) >= count)  # noqa: B023 - called at once
            process = network.processes[network.sponsor.name, "run"]
            process.send_signal(signal.SIGKILL)
            process.wait()
            assert len(accepted) < len(batches)
            network.start(network.sponsor.name)
        sending.result()
    network.publish(*batches[-1])
    with Store.open(network.sponsor.config.data, readonly=True) as store:
        logged = [
            decode_leaf(leaf).statement for leaf in store.leaves(0, store.size) if leaf.startswith(STATEMENT_START)
        ]
    sent = [encode_statement(envelope) for batch in batches for envelope in batch]
    assert [statement for statement in logged if lab.name.encode() in statement][2:] == sent
    assert network.get(f"/v1/relay/publishers/{lab.id.hex()}").json()["quota"]["entries_used"] == len(sent)
