"""S12 with real nodes: a queue that 0.6.0 left stuck continues, and a removed lab answers for what it acknowledged."""

import json
from contextlib import contextmanager
from pathlib import Path

import httpx2
import pytest

import glasslog
from glasslog_host.errors import OperatingError
from glasslog_host.http.http_routes import NO_TLS
from glasslog_lab.client import Client, ClientError
from glasslog_node.config import load_config
from node.operations.test_online_change_processes import network
from support.command_line import run_cli
from support.consortium import Consortium, make_statement, succeed
from support.ports import free_ports
from support.published_models import save_model
from support.waiting import wait_until
from surface.stored import COMMITS, move_ports, unpack_sample

__all__ = ["network"]


@contextmanager
def cut_off(network):
    """Run the lab's node without any peer, and leave it stopped."""
    config = network.config(network.lab)
    connected = config.read_text()
    lines = [line for line in connected.splitlines() if not line.startswith('"institute-')]
    network.stop(network.lab)
    config.write_text("\n".join(lines).replace(load_config(config).network.listen, f"127.0.0.1:{free_ports(1)[0]}"))
    network.start(network.lab)
    wait_until(lambda: network.status(network.lab))
    yield
    network.stop(network.lab)
    config.write_text(connected)


def reconfigure(network, *proposal):
    first = network.validators[0]
    epoch = network.status(first)["epoch"]
    network.change(first, "propose", *proposal, "-o", f"change-{epoch}")
    network.change(first, "apply", f"change-{epoch}", *network.approve(f"change-{epoch}", network.validators[:3]))
    network.wait_for_epoch(epoch + 1)
    network.change(first, "status", "--wait")


def submit(network, key, sizes, *options):
    padded = [make_statement(key, at) | {"predicate": {"note": "." * size}} for at, size in enumerate(sizes)]
    Path(f"{key}.json").write_text(json.dumps(padded))
    return run_cli("log", "submit", f"{key}.json", "--key", key, "--node", network.config(network.lab), *options)


@pytest.fixture
def stuck(tmp_path, monkeypatch):
    """A network of 0.6.0 without its lab's node, whose queue is stuck behind an entry above a lowered quota."""
    move_ports(unpack_sample(COMMITS["0.6.0"], "stuck_queue", tmp_path))
    monkeypatch.chdir(tmp_path / "network")
    with Consortium(tmp_path / "network") as consortium:
        for name in consortium.validators:
            consortium.start(name)
        yield consortium


def test_queue_that_0_6_left_stuck_continues_with_nothing_lost_or_doubled(stuck):
    network, lab = stuck, stuck.lab
    assert network.count_logged(lab) == {"mixed 0": 1}
    network.start(lab)
    network.wait_for_epoch(3)
    assert submit(network, "behind", [1], "--wait").returncode == 0
    assert network.count_logged(lab) == {"mixed 0": 1, "mixed 2": 1, "behind 0": 1}
    status = network.status(lab)
    assert (status["spooled"], status["rejected"], status["oldest_submission_seconds"]) == (0, 1, 0)
    assert "SUBMIT-12" in succeed("node", "status", "--node", network.config(lab)).stdout
    assert "\nglasslog_rejected_timestamp_seconds " in httpx2.get(f"{network.url(lab)}/metrics", verify=NO_TLS).text

    again = submit(network, "mixed", [1, 6_000, 1], "--wait")
    assert (again.returncode, again.stderr[:9]) == (2, "SUBMIT-12")

    reconfigure(network, "--quota", f"{lab}=10,100000")
    assert submit(network, "mixed", [1, 6_000, 1], "--wait").returncode == 0
    assert network.count_logged(lab) == {"mixed 0": 1, "mixed 1": 1, "mixed 2": 1, "behind 0": 1}
    assert network.status(lab)["rejected"] == 0


def test_rejected_release_can_be_published_again_and_a_removed_lab_tells_senders_and_readers(network, tmp_path):
    lab, model = network.lab, save_model(tmp_path / "model", "removed")
    release = {"name": "toy@1", "license": "MIT", "node": str(network.config(lab)), "policy": "policy"}
    reader = {"log": network.url(network.validators[0]), "policy": "policy", "publisher": lab}

    def count_notes():
        assessed = glasslog.assess(model, **reader).to_dict().get("notes", ())
        return sum("cannot withdraw" in note for note in (*glasslog.verify(model, **reader).notes, *assessed))

    with cut_off(network), pytest.raises(OperatingError, match="PUBLISH-08"):
        glasslog.publish(model, **release, timeout=1)
    reconfigure(network, "--quota", f"{lab}=1,1100")
    network.start(lab)
    wait_until(lambda: network.status(lab).get("rejected"))
    reconfigure(network, "--quota", f"{lab}=100,100000")
    glasslog.publish(model, **release)
    assert submit(network, "logged", [1], "--wait").returncode == 0
    wait_until(lambda: network.count_logged(network.validators[0]))
    assert count_notes() == 0

    with cut_off(network):
        assert submit(network, "waiting", [1, 1]).returncode == 0
    reconfigure(network, "--drop", lab)
    network.start(lab)
    wait_until(lambda: network.status(lab).get("role") == "none")
    with Client(network.url(lab)) as client:
        assert client.follow("logged").state == "published"
        assert client.state("waiting")["state"] == "rejected"
        with pytest.raises(ClientError, match="SUBMIT-12"):
            client.follow("waiting")
    assert count_notes() == 2
