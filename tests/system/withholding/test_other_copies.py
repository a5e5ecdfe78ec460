"""New nodes catch up although validators withhold an entry, and a lifted order brings the entry back."""

import time
from contextlib import chdir

import pytest

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.search_index.shards import SMALL
from glasslog_store import Store
from store.damaged_stores import scrub
from support.command_line import run_process
from system.lying_disk import trial
from system.lying_disk.network import run_network
from system.runbooks.test_withhold_an_entry_processes import follow_runbook
from system.withholding import rig
from system.withholding.rig import find_in_files, find_in_responses, succeed

pytestmark = pytest.mark.fork_server

STUCK_SECONDS = 6  # several times as long as a node takes to fetch this log


@pytest.fixture
def network(tmp_path):
    with run_network(tmp_path / "net") as made:
        yield made
        made.require_no_accusation()


def require_stuck_before(network, secret):
    """Start the lab's new node, which must stay behind the entry without blaming a peer."""
    network.start(network.lab)
    network.wait(lambda: network.status(network.lab) and network.list_connected(network.lab), "it has a peer")
    time.sleep(STUCK_SECONDS)
    assert network.status(network.lab)["size"] <= secret.index
    assert [line for line in network.read_log(network.lab) if "violated" in line] == []


def test_a_new_node_gets_the_block_from_another_peer(network):
    """WH8."""
    *others, name = network.validators
    secret = rig.log_secret(network, name)
    rig.withhold(network, name, secret)
    for other in others:
        network.stop(other)
    require_stuck_before(network, secret)

    for other in others:
        network.start(other)
    network.log_entries(network.lab, "later", 1)
    assert secret.words[1] in network.get(network.lab, f"/v1/entries/{secret.index}")
    assert [line for line in network.read_log(network.lab) if "violated" in line] == []


def test_new_nodes_start_from_a_copy_with_stubs_if_all_validators_withhold(network):
    """WH8 and WH11."""
    lab = network.lab
    secret = rig.log_secret(network, network.validators[0])
    for name in network.validators:
        rig.withhold(network, name, secret)
    require_stuck_before(network, secret)

    network.stop(lab)
    follow_runbook("Start a node when all members withhold", network, lab, LOG=network.url(network.validators[0]))
    network.start(lab)
    network.log_entries(lab, "later", 1)
    assert network.request(lab, f"/v1/entries/{secret.index}").status_code == 451
    assert find_in_files(secret.words, network.folder) == []
    with Store.open(network.data(lab), readonly=True) as store:
        assert scrub(store) == []
    trial.audit(network, network.data(lab))

    with chdir(network.folder):
        network.prepare_newcomer("reader.example", "--role", "observer", "--jurisdiction", "SE")
    assert rig.list_notices(network.folder / "reader.example/data", secret.index)


def test_a_member_that_is_no_author_cannot_withhold(network):
    """WH2."""
    secret, name = rig.log_secret(network, network.validators[0]), "reader.example"
    with chdir(network.folder):
        network.prepare_newcomer(name, "--role", "observer", "--jurisdiction", "SE")
    network.start(name)
    network.wait(lambda: "node runs" in "".join(network.read_log(name)), "it runs")
    refused = run_process(*rig.make_command(network.config(name), secret.index))
    assert refused.returncode == 2
    assert "WITHHOLD-02" in refused.stderr, refused
    assert "This node will erase" not in refused.stderr
    assert find_in_files(secret.words, network.folder / name / "data")


def test_a_lifted_order_brings_the_entry_back_to_the_node_its_archive_and_its_mirror(tmp_path):
    """WH8 and WH11."""
    with run_network(tmp_path / "net", explorer=True) as network:
        name, policy, mirror = network.validators[-1], network.folder / "policy", tmp_path / "mirror"
        network.start(network.lab)
        archived = rig.log_secret(network, network.lab)
        network.log_entries(network.lab, "tile", TILE_WIDTH)
        secrets = archived, rig.log_secret(network, name)
        for number in range(SMALL // 512):
            network.log_entries(network.lab, f"range{number}", 512)
        network.stop(name)
        succeed("node", "archive", tmp_path / "archive", "--below", TILE_WIDTH, "--node", network.config(name))
        network.start(name)

        with rig.serve_public(network, name) as url:

            def find_text():
                network.wait(lambda: network.get(name, "/index/4096/0/names-v1-0"), "the name lists are there")
                succeed("log", "mirror", "sync", mirror, "--log", url, "--site", "--policy", policy)
                folders = mirror, tmp_path / "archive", network.data(name), network.settings[name].site
                return [
                    (sorted(find_in_files(each.words, *folders)), find_in_responses(network.client, url, each))
                    for each in secrets
                ]

            before = find_text()
            assert all(files and paths for files, paths in before)
            for _ in range(2):  # an order can follow a lifted one
                for secret in secrets:
                    rig.withhold(network, name, secret)
                assert find_text() == [([], []), ([], [])]
                for secret in secrets:
                    rig.withhold(network, name, secret, "--lift")
                network.wait(lambda: find_text() == before, "the entries are served again")
            assert rig.read_as_standard_client(network.client, url, policy) == set()
        assert list(mirror.glob("tile/withheld/*")) == []
        succeed("log", "mirror", "check", "--log", mirror, "--policy", policy)

        network.stop(name)
        for derived in ("data.withheld", "data.index/data.mdb"):
            (network.data(name).parent / derived).unlink()
        network.start(name)
        network.log_entries(name, "later", 1)
        assert all(network.get(name, f"/v1/entries/{secret.index}") for secret in secrets)
        network.require_no_accusation()
