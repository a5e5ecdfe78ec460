"""A company follows "Run an allowlist for a team" for a year, with the guide's own commands.

After every event, the test checks which models start on a pod, what the inventory says, and which alerts arrived.
"""

from __future__ import annotations

import csv
import json
import shlex
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from hashlib import shake_128
from http.server import BaseHTTPRequestHandler

import pytest

from reader.mirror.test_served import NGINX, answers, serve_by_nginx
from support.hub_server import Hub, serve_hub
from support.paths import ROOT
from support.ports import free_ports
from support.team_machines import Company
from support.waiting import wait_until
from support.web_server import run_server, serve_folder
from support.weights_files import Given, make_safetensors

BASE, TUNED, UNSAFE, SUCCESSOR = "HuggingFaceTB/SmolLM2-135M", "acme/support", "other/unsafe", "other/successor"
REFUSED, NO_VERDICT = 1, 2  # the exit statuses of a pod that does not start
MONITOR_STATUSES = (0, 3, 5)  # nothing new, a stale copy, alerts


@dataclass
class Team:
    """The company, and what the test expects of it. A model's versions have labels, such as ``base-1``."""

    company: Company
    hub: Hub
    pager: list[dict]
    services: ExitStack  # those of the log's server
    partner: ExitStack
    labels: dict[str, str] = field(default_factory=dict)  # by the inventory's name of the model
    pods: dict[str, str | int] = field(default_factory=dict)  # for a repository, the label loaded or the exit status
    inventory: dict[str, str] = field(default_factory=dict)
    rows: dict[str, dict] = field(default_factory=dict)  # as last listed

    def type(self, machine, pattern, replacing=None, statuses=(0,)):
        """Run the guide's block that matches the pattern."""
        return self.company.run(machine, self.company.quote(pattern, replacing), statuses)

    def export(self):
        """Do what the timer does."""
        self.type("server", "mirror export")

    def expect(self, pods=None, inventory=None, alerts=()):
        """Check the new alerts, and that pods and inventory differ from the previous event only in the given ways."""
        self.pods |= pods or {}
        self.inventory |= inventory or {}
        with ThreadPoolExecutor() as machines:
            listed, delivered = machines.submit(self.list_inventory), machines.submit(self.list_alerts)
            assert dict(zip(self.pods, machines.map(self.start_pod, self.pods), strict=True)) == self.pods
        self.rows = listed.result()
        assert {label: row["verdict"] for label, row in self.rows.items()} == self.inventory
        assert delivered.result() == sorted(alerts)

    def start_pod(self, repository):
        done = self.type("pod", "vllm serve", {BASE: repository}, (0, REFUSED, NO_VERDICT))
        assert bool(done.returncode) != bool(done.stdout), done.stderr
        return done.returncode or done.stdout.strip()

    def list_inventory(self):
        command = self.company.quote(r"log list --allowlist \S+$")
        listed = self.company.run("monitor", f"{command} --json", (0, NO_VERDICT))
        return {self.labels[row["model"]]: row for row in json.loads(listed.stdout)["models"]}

    def list_alerts(self):
        self.pager.clear()
        self.type("monitor", "glasslog monitor", statuses=MONITOR_STATUSES)
        return sorted(
            f"{alert['kind']} {self.labels.get(alert['details'].get('model'), '')}".strip() for alert in self.pager
        )


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "unused-cache")


@pytest.fixture
def team(tmp_path, hub):
    pager = []

    class Webhook(BaseHTTPRequestHandler):
        def do_POST(self):
            pager.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

    mirror, public = tmp_path / "mirror", f"127.0.0.1:{free_ports(1)[0]}"
    with ExitStack() as stack:
        examples = {
            "127.0.0.1:8002": public,
            "https://log.acme.example": f"http://{public}",
            "/mnt/mirror": str(mirror),
            "https://mirror.acme.example": stack.enter_context(
                serve_by_nginx(mirror, tmp_path) if NGINX else serve_folder(mirror)
            ),
        }
        company = Company(tmp_path, examples)
        (company.home("monitor") / "pager").touch(0o600)
        (company.home("monitor") / "pager").write_text(stack.enter_context(run_server(Webhook)))
        yield Team(company, hub, pager, stack.enter_context(ExitStack()), stack)


def test_a_team_runs_the_allowlist_for_a_year(team):
    set_up(team)
    for days_later, event in (
        (1, two_approvers_pin_a_model),
        (30, ci_publishes_a_fine_tune),
        (0, upstream_changes_the_model),
        (60, the_pin_is_upgraded),
        (0, nobody_writes_for_a_week),
        (0, the_export_stops),
        (80, an_approver_leaves),
        (60, a_veto_refuses_the_base_and_its_fine_tune),
        (60, the_disk_is_lost),
        (0, a_partner_becomes_a_witness),
        (65, every_command_works_with_the_witness),
    ):
        team.company.wait(days=days_later)
        event(team)
    assert team.company.list_untyped() == []


def set_up(team):
    team.type("server", r"tar -cf keys\.tar")
    team.company.copy("keys.tar", "server", "safe")
    team.company.copy("acme.policy", "server", "platform", "pod", "monitor")
    start_services(team)
    with ThreadPoolExecutor() as desks:
        list(desks.map(partial(add_publisher, team), ("alice", "bob", "carol", "ci")))
    write_allowlist(team)
    team.export()
    team.expect()


def two_approvers_pin_a_model(team):
    upload(team, BASE, "base-1")
    pin(team, BASE, "alice")
    team.export()
    team.expect({BASE: REFUSED}, {"base-1": "refused"})
    pin(team, BASE, "bob")
    team.export()
    team.expect({BASE: "base-1"}, {"base-1": "allowed"}, ["allowed base-1"])
    assert team.rows["base-1"]["authors"] == ["alice@acme.example", "bob@acme.example"]
    assert team.rows["base-1"]["descriptions"] == ["SEC-412"]


def ci_publishes_a_fine_tune(team):
    publish(team, "support@1", BASE)
    team.export()
    team.expect({TUNED: "support@1"}, {"support@1": "allowed"}, ["allowed support@1"])


def upstream_changes_the_model(team):
    upload(team, BASE, "base-2")
    shutil.rmtree(team.company.home("pod") / "huggingface")  # a new pod has nothing in its cache
    team.expect()


def the_pin_is_upgraded(team):
    for approver in ("alice", "bob"):
        team.type(approver, "--update")
    team.export()
    team.expect({BASE: "base-2"}, {"base-2": "allowed"}, ["allowed base-2"])


def nobody_writes_for_a_week(team):
    team.company.wait(days=7)
    team.export()
    team.expect()


def the_export_stops(team):
    pods, inventory = dict(team.pods), dict(team.inventory)
    team.company.wait(hours=16)
    team.expect(alerts=["stale"])
    team.company.wait(hours=9)
    team.expect(dict.fromkeys(pods, NO_VERDICT), dict.fromkeys(inventory, "undetermined"))
    team.export()
    team.expect(pods, inventory, ["recovered"])


def an_approver_leaves(team):
    """The base model needs Alice's pins, and only her veto refuses another model."""
    upload(team, UNSAFE, "unsafe")
    pin(team, UNSAFE, "bob", "carol")
    team.type("alice", "glasslog withdraw", {BASE: UNSAFE})
    team.type("platform", "--revoke")
    upload(team, SUCCESSOR, "successor-1")
    team.type("alice", "SEC-412", {BASE: SUCCESSOR}, statuses=(2,))
    team.export()
    team.expect({UNSAFE: REFUSED}, {"unsafe": "refused"}, ["refused unsafe"])


def a_veto_refuses_the_base_and_its_fine_tune(team):
    """Carol has never pinned the base model."""
    vetoed = ["base-1", "base-2", "support@1"]
    team.type("carol", "glasslog withdraw")
    team.export()
    team.expect(
        {BASE: REFUSED, TUNED: REFUSED}, dict.fromkeys(vetoed, "refused"), [f"refused {label}" for label in vetoed]
    )
    review = team.type("monitor", "--csv", {"2027-03-01": team.company.today})
    assert sorted(team.labels[row["model"]] for row in csv.DictReader(review.stdout.splitlines())) == vetoed


def the_disk_is_lost(team):
    """One approval is logged before the loss, and the second after the restore."""
    pin(team, SUCCESSOR, "bob")
    team.export()
    lose_disk_and_restore(team)
    pin(team, SUCCESSOR, "carol")
    team.export()
    team.expect({SUCCESSOR: "successor-1"}, {"successor-1": "allowed"}, ["allowed successor-1"])


def a_partner_becomes_a_witness(team):
    company = team.company
    [key] = [word for word in team.type("server", "policy show").stdout.split() if word.count("+") >= 2][:1]
    witness = [sys.executable, "-m", "support.independent_witness", "state", "partner.example/w1", key.split("+")[0]]
    company.start(
        "partner", f"env PYTHONPATH={company.tools}:{ROOT / 'tests'} {shlex.join([*witness, key])}", team.partner
    )
    wait_until((company.home("partner") / "services.log").read_text)
    add_witness(team)
    team.type("server", "witness policy")
    team.export()
    company.copy("acme.policy", "server", "pod", "monitor")
    team.expect()


def every_command_works_with_the_witness(team):
    add_publisher(team, "dave")
    write_allowlist(team, {'"carol@acme.example"': '"carol@acme.example", "dave@acme.example"'})
    upload(team, SUCCESSOR, "successor-2")
    pin(team, SUCCESSOR, "dave")
    team.type("bob", "--update", {BASE: SUCCESSOR})
    # Two commits are approved, so CI has to say which one it trained on.
    publish(team, "support@2", f"{SUCCESSOR}@{team.hub.revisions[SUCCESSOR]['main']}")
    team.export()
    new = ["successor-2", "support@2"]
    pods = {SUCCESSOR: "successor-2", TUNED: "support@2"}
    team.expect(pods, dict.fromkeys(new, "allowed"), [f"allowed {label}" for label in new])

    lose_disk_and_restore(team)
    add_witness(team)
    team.type("dave", "glasslog withdraw", {BASE: SUCCESSOR})
    team.type("platform", "--revoke", {"alice": "dave"})
    team.export()
    vetoed = ["successor-1", *new]
    team.expect(
        dict.fromkeys(pods, REFUSED), dict.fromkeys(vetoed, "refused"), [f"refused {label}" for label in vetoed]
    )
    team.type("monitor", "--csv")


def start_services(team):
    for service in ("node run", "node serve-public"):
        team.company.start("server", team.company.quote(service), team.services)
    team.company.run("server", "glasslog node status --wait")
    wait_until(lambda: answers(team.company.examples["https://log.acme.example"]))


def add_publisher(team, name):
    team.type("platform", "publisher new", {"alice": name})
    team.company.copy(f"{name}.request", "platform", "server")
    team.type("server", "publisher admit", {"alice": name})
    team.type("platform", "keys --add", {"alice": name})
    team.company.copy(f"{name}.secret", "platform", name)
    team.type(name, "publisher import", {"alice": name})


def write_allowlist(team, replacing=None):
    for machine in ("pod", "monitor"):
        (team.company.home(machine) / "allowlist.toml").write_text(team.company.quote("min_pins", replacing))


def add_witness(team):
    partner = json.loads((team.company.home("partner") / "services.log").read_text().splitlines()[0])
    received = {
        "https://witness.partner.example": partner["url"],
        "partner.example/w1+3e1ea3a4+BP...": partner["keys"][0],
    }
    with (team.company.home("server") / "log/config.toml").open("a") as config:
        config.write(f"\n{team.company.quote('witnessing', received)}\n")


def lose_disk_and_restore(team):
    team.services.close()
    shutil.rmtree(team.company.home("server"))
    team.company.copy("keys.tar", "safe", "server")
    team.company.run("server", f"{team.company.quote('--restore')} <<<yes")
    start_services(team)


def make_files(label):
    return {
        "README.md": b"---\nlicense: apache-2.0\n---\n",
        "VERSION.txt": label.encode(),
        "model.safetensors": make_safetensors({"weight": Given("I8", (16, 16), shake_128(label.encode()).digest(256))}),
    }


def upload(team, repository, label):
    commit = team.hub.commit(repository, make_files(label))
    team.labels[f"hf://{repository}@{commit}"] = label


def pin(team, repository, *approvers):
    for approver in approvers:
        team.type(approver, "SEC-412", {BASE: repository})


def publish(team, release, base):
    folder = team.company.home("ci") / "tuned"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    for name, data in make_files(release).items():
        (folder / name).write_bytes(data)
    team.type("ci", "glasslog publish ", {"support@1": release, BASE: base})
    team.hub.push(TUNED, folder)
    team.labels[release] = release
