"""A real Prometheus scrapes real nodes: the alerts are silent while all is well, and fire for what nobody attends.

Only the rules' times are shortened here. tests/repo/test_alerts.py tests the shipped ones.
"""

import shutil
import subprocess
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx2
import pytest
import yaml

from glasslog_cli.node.client import connect_admin
from glasslog_host.http.http_routes import NO_TLS
from node.operations.test_online_change_processes import network
from support.command_line import COMMAND
from support.consortium import SteadyLoad, succeed
from support.paths import ROOT
from support.ports import free_ports
from support.waiting import wait_until

__all__ = ["network"]

pytestmark = pytest.mark.skipif(shutil.which("prometheus") is None, reason="needs Prometheus (Debian: prometheus)")

SECONDS = 20
SHORTENED = {"> 600": f"> {SECONDS}", "> 1800": f"> {SECONDS}", "[5m]": "[10s]"}
ALERTS = "ChangeWaiting", "SubmissionStuck", "SubmissionRejected", "ExportFrozen", "AuthorFlood"


@contextmanager
def running(*words):
    with subprocess.Popen(words) as process:
        try:
            yield
        finally:
            process.kill()


@pytest.fixture
def query(network):
    """Run Prometheus, and yield a function that returns the labels of an expression's series."""
    (group,) = yaml.safe_load((ROOT / "deploy/prometheus-rules.yaml").read_text())["groups"]
    group["rules"] = [rule for rule in group["rules"] if rule["alert"].removeprefix("Glasslog") in ALERTS]
    for rule in group["rules"]:
        rule["for"] = "3s" if "for" in rule else "0s"
        for shipped, short in SHORTENED.items():
            rule["expr"] = rule["expr"].replace(shipped, short)
    targets = [
        {"targets": [network.url(name).removeprefix("http://")], "labels": {"instance": name}}
        for name in network.processes
    ]
    settings = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
        "rule_files": ["rules.yaml"],
        "scrape_configs": [{"job_name": "glasslog", "static_configs": targets}],
    }
    Path("rules.yaml").write_text(yaml.safe_dump({"groups": [group]}))
    Path("prometheus.yaml").write_text(yaml.safe_dump(settings))
    address = f"127.0.0.1:{free_ports(1)[0]}"

    def ask(expression):
        time.sleep(0.3)
        response = httpx2.get(f"http://{address}/api/v1/query", params={"query": expression}, verify=NO_TLS)
        return [series["metric"] for series in response.raise_for_status().json()["data"]["result"]]

    def scrapes_all():
        with suppress(httpx2.HTTPError):
            return len(ask("up == 1")) == len(targets)
        return False

    options = "--config.file=prometheus.yaml", "--storage.tsdb.path=series", f"--web.listen-address={address}"
    with running("prometheus", *options):
        wait_until(scrapes_all)
        yield ask


def test_alerts_are_silent_on_a_healthy_network_and_fire_for_each_problem(network, query):
    lab, (first, *_, last) = network.lab, network.validators

    def firing(alert, label="instance"):
        return {each[label] for each in query(f'ALERTS{{alertname="Glasslog{alert}",alertstate="firing"}}')}

    def export():
        succeed("log", "mirror", "export", "mirror", "--log", f"{first}/data", "--policy", "policy")

    with SteadyLoad(network, lab).running():
        export()
        end = time.monotonic() + 1.5 * SECONDS
        while time.monotonic() < end:
            export()
            time.sleep(3)
    assert query("glasslog_export_timestamp_seconds")
    assert query("count_over_time(ALERTS[1h])") == []

    wait_until(lambda: network.submit(lab, 300_000) and first in firing("AuthorFlood"))
    assert firing("AuthorFlood", "author") == {lab}
    wait_until(lambda: firing("ExportFrozen") == {first})
    export()
    wait_until(lambda: not firing("ExportFrozen"))
    wait_until(lambda: not network.status(lab)["spooled"] and not firing("AuthorFlood"))

    network.change(last, "propose", "--self", "-o", "rotation")
    network.stop(last)
    approvals = network.approve("rotation", network.validators[:3])
    with running(*COMMAND, "network", "change", "apply", "rotation", *approvals, "--node", network.config(first)):
        wait_until(lambda: firing("ChangeWaiting") == set(network.processes))
    wait_until(lambda: [change["not_ready"] for change in network.status(first)["waiting_changes"]] == [[last]])
    assert "QUORUM-06" in succeed("node", "status", "--node", network.config(lab)).stdout
    assert network.status(lab)["ready"]

    # In a closed epoch, the replica sees no work, but an acknowledged entry waits.
    for name in network.validators[:3]:
        with connect_admin(network.config(name)) as node:
            node.post("/v1/epoch/close", b"", {})
    with connect_admin(network.config(first)) as node:
        wait_until(lambda: node.request_json("/v1/epoch")["closing"])
    network.submit(first)
    wait_until(lambda: firing("SubmissionStuck") == {first})
    wait_until(lambda: query(f'glasslog_standstill_seconds{{instance="{first}"}} > 5'))
    network.stop(first)
    network.start(first)
    wait_until(lambda: network.status(first))
    assert network.status(first)["oldest_submission_seconds"] > SECONDS
