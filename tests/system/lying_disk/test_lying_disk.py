"""Real nodes on disks that lie: a sample of the campaign, and the faults that it meets too seldom."""

import os
import signal
import subprocess

import httpx2
import pytest

from support.command_line import COMMAND, run_process
from support.waiting import PATIENCE
from support.worker_site.fork_client import ADDRESS_VARIABLE
from system.lying_disk import trial
from system.lying_disk.faults import PAGE, flip_text, write_at
from system.lying_disk.network import run_network

pytestmark = pytest.mark.fork_server

# Everything deleted; the store deleted after a kill; a running node's store with a stale page, emptied, or replaced.
SEEDS = [2, 6, 9, 26, 46]


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with run_network(tmp_path_factory.mktemp("disk") / "net") as made:
        trial.fill(made, 600)
        yield made


@pytest.fixture
def network(shared):
    yield shared
    shared.require_no_accusation()


def require_whole(network, *names):
    for name in names:
        trial.wait_until_whole(network, name)
        trial.check_served(network, name, network.validators[0], must_serve=True)
        trial.audit(network, network.data(name))


def zero_pages_with(path, text):
    data = path.read_bytes()
    for start in range(0, len(data), PAGE):
        if text in data[start : start + PAGE]:
            write_at(path, start, bytes(PAGE))


def count_rebuilds(network, name):
    return (network.status(name).get("scrub") or {}).get("rebuilds", -1)


@pytest.mark.unit(cases=["2", "6"])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_fault_causes_nothing_wrong_and_is_repaired(network, seed):
    trial.run_trial(network, seed)


def test_two_validators_rebuild_at_once_and_keep_their_state(network):
    victims = network.validators[2:]
    network.log_entries(network.validators[0], "small", 1)
    network.log_entries(network.validators[0], "later", 1)
    before = [count_rebuilds(network, name) for name in victims]
    for name in victims:
        network.stop(name)
    earlier_lines = {name: len(network.read_log(name)) for name in victims}  # an earlier trial may have lost state
    for name in victims:
        zero_pages_with(network.data(name) / "data.mdb", b"first0-0 score 41")  # a value's first page has its header
        network.start(name)
    require_whole(network, *victims)
    assert [count_rebuilds(network, name) for name in victims] == [count + 1 for count in before]
    lines = [line for name in victims for line in network.read_log(name)[earlier_lines[name] :]]
    assert [line for line in lines if "state was lost" in line] == []
    network.log_entries(victims[0], "rebuilt", 1)


def test_a_store_that_is_truncated_under_its_node_and_its_public_server_ends_neither(network):
    victim = network.validators[-1]
    address = f"http://{network.settings[victim].http.public_bind}"

    def read_public(path):
        try:
            return network.client.get(f"{address}{path}").content
        except httpx2.HTTPError:
            return None

    before = count_rebuilds(network, victim)
    os.truncate(network.data(victim) / "data.mdb", 2 * PAGE)
    network.wait(lambda: count_rebuilds(network, victim) > before, "rebuilt")
    assert any("after a fatal signal" in line for line in network.read_log(victim))
    require_whole(network, victim)

    with subprocess.Popen([*COMMAND, "node", "serve-public", "--node", network.config(victim)]) as public:
        try:
            network.wait(lambda: read_public("/checkpoint"), "the public server answers")
            zero_pages_with(network.data(victim) / "data.mdb", b"first0-0 score 41")
            require_whole(network, victim)
            assert count_rebuilds(network, victim) == before + 2
            network.log_entries(victim, "public", 1)
            size = network.status(victim)["published"]
            network.wait(lambda: b"\n%d\n" % size in (read_public("/checkpoint") or b""), "it serves the new file")
        finally:
            public.terminate()


def test_a_truncated_index_is_built_again(network):
    victim = network.validators[-1]
    network.stop(victim)
    os.truncate(network.data(victim).with_name("data.index") / "data.mdb", 2 * PAGE)
    network.start(victim)
    network.wait_until_ready(victim)
    assert any("DISK-04" in line for line in network.read_log(victim)[-20:])


def test_a_backup_refuses_a_damaged_entry_and_a_stopped_node_is_told_to_repair_it(network, tmp_path):
    victim = network.validators[-1]
    network.stop(victim)
    flip_text(network.data(victim) / "data.mdb", b"first1-7 score 41")
    backup = run_process("node", "backup", tmp_path / "backup", "--node", network.config(victim))
    assert (backup.returncode, (tmp_path / "backup").exists()) == (2, False)
    export = run_process("log", "mirror", "export", tmp_path / "site", "--log", network.data(victim))
    assert (export.returncode, "STORE-17" in export.stderr) == (2, True), export
    checked = run_process("node", "check", "--scrub", "--node", network.config(victim))
    assert (checked.returncode, "WRONG  scrub: STORE-17" in checked.stdout) == (2, True), checked

    earlier = len(network.read_log(victim))
    network.start(victim)
    for event in ("repaired damage", "a scrub has ended"):  # or else this scrub may find the next damage too
        network.wait(lambda event=event: any(event in line for line in network.read_log(victim)[earlier:]), event)
    flip_text(network.data(victim) / "data.mdb", b"first2-7 score 41")
    checked = run_process("node", "check", "--scrub", "--node", network.config(victim))
    assert "ok     scrub: found: " in checked.stdout
    assert "leaves verified, all damage is repaired" in checked.stdout


def test_a_damaged_file_of_the_archive_is_replaced(network, tmp_path_factory):
    victim, archive = network.validators[1], tmp_path_factory.mktemp("archive") / "archive"
    network.stop(victim)
    done = run_process("node", "archive", archive, "--below", 512, "--node", network.config(victim))
    assert done.returncode == 0, done
    right = (archive / "tile/entries/001").read_bytes()
    write_at(archive / "tile/entries/001", 100, bytes([right[100] ^ 1]))
    network.start(victim)
    network.wait(lambda: network.get(victim, "/tile/entries/001") == right, "it is served again")
    assert (archive / "tile/entries/001").read_bytes() == right


def test_a_fatal_signal_without_damage_is_reported_as_a_bug(network, monkeypatch):
    monkeypatch.delenv(ADDRESS_VARIABLE, raising=False)  # the signal must reach the node, and not a fork's proxy
    victim = network.validators[-1]
    network.stop(victim)
    network.start(victim)
    network.wait_until_ready(victim)
    process = network.processes.pop(victim)
    process.send_signal(signal.SIGSEGV)
    assert process.wait(PATIENCE) == 70
    assert "received SIGSEGV, but none of its files is damaged" in network.take_new_lines(victim)[-1]
    network.start(victim)
