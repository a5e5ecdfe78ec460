"""A kill or a full disk during `node withhold` loses nothing, and repeating the command completes it."""

import json
import signal
import subprocess
import sys
from pathlib import Path

import httpx2
import pytest

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog_node.config import load_config
from glasslog_store import Store
from glasslog_store.lmdb_environment import FULL_BYTES
from store.damaged_stores import fill_disk, mount_small_disk
from support.command_line import COMMAND
from support.consortium import SteadyLoad
from support.single_operator import init_log
from support.waiting import PATIENCE, wait_until
from system.lying_disk import trial
from system.lying_disk.network import make_statement, run_network
from system.withholding import rig
from system.withholding.rig import find_in_files, succeed

INTERRUPTED = [sys.executable, "-P", str(Path(__file__).with_name("interrupted_node.py"))]
STEPS = {
    "orders": "glasslog_store.withholding_orders:WithholdingOrders.write",
    "name lists": "glasslog_node.withholding.erasure:delete_name_lists",
    "journal": "glasslog_store.store:Store.rewrite_journal",
    "copy": "glasslog_store.leaf_replacement:rewrite_store",
    "end of the copy": "glasslog_store.own_rows:renew_in_copy",
    "archive": "glasslog_store.leaf_replacement:replace_bundle",
    "old archived file": "glasslog_host.files.static_log_files:LogFolder.delete",
    "renaming": "glasslog_store.leaf_replacement:replace_data_file",
    "reopening": "glasslog_store.leaf_replacement:replace_data_file",  # after it
}
ARCHIVED = ["archive", "old archived file"]


@pytest.fixture(scope="module")
def killed(tmp_path_factory):
    """A network under load, its last validator, and that one's own entry for each step."""
    with run_network(tmp_path_factory.mktemp("kills") / "net") as network:
        name = network.validators[-1]
        network.start(network.lab)
        secrets = {}
        for step in ARCHIVED:  # a tile each, so that both replace a file without stubs
            secrets[step] = rig.log_secret(network, name)
            network.log_entries(network.lab, rig.make_word(), TILE_WIDTH)
        network.stop(name)
        succeed("node", "archive", network.data(name).with_name("archive"), "--node", network.config(name))
        network.start(name)
        with SteadyLoad(network, network.lab).running() as load:
            yield network, name, secrets
        network.wait(lambda: set(load.acknowledged) <= set(network.count_logged(network.lab)), "the load is logged")
        assert set(network.count_logged(network.lab).values()) == {1}


def start_command(network, name, secret):
    words = map(str, rig.make_command(network.config(name), secret.index))
    return subprocess.Popen([*COMMAND, *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def require_completed(network, name, secret):
    """The command now succeeds with one notice, and the node has all other entries and its votes."""
    rig.withhold(network, name, secret)
    network.wait_until_ready(name)
    assert find_in_files(secret.words, network.data(name).parent) == []
    assert rig.list_notices(network.data(name), secret.index).count((name, "withhold")) == 1
    assert secret.neighbour in network.get(name, f"/v1/entries/{secret.index + 1}")
    network.log_entries(name, rig.make_word(), 1)
    assert [line for line in network.require_no_accusation() if "state was lost" in line] == []


@pytest.mark.parametrize("step", STEPS)
def test_a_kill_of_the_node_before_each_step_loses_nothing(killed, step):
    """WH10."""
    network, name, secrets = killed
    secret = secrets.get(step) or rig.log_secret(network, name)
    network.stop(name)
    network.start(name, [*INTERRUPTED, "kill-after" if step == "reopening" else "kill", STEPS[step]])
    network.wait_until_ready(name)

    with start_command(network, name, secret) as command:
        assert network.processes.pop(name).wait(PATIENCE) == -signal.SIGKILL
        has_text = find_in_files(secret.words, network.data(name).parent)
        network.start(name)
        _, said = command.communicate(timeout=PATIENCE)
    assert bool(has_text) == (step != "reopening")
    # While the command waits for the notice's publication, it outlasts a restart.
    assert command.returncode == 0 or "then run this command again" in said, said
    network.wait_until_ready(name)
    require_completed(network, name, secret)
    trial.audit(network, network.data(name))


def test_the_node_finishes_after_a_kill_of_the_command(killed):
    """WH9."""
    network, name, _ = killed
    secret = rig.log_secret(network, name)
    with start_command(network, name, secret) as command:
        network.wait(lambda: rig.list_notices(network.data(network.lab), secret.index), "the notice is logged")
        command.kill()
    network.wait(lambda: not find_in_files(secret.words, network.data(name)), "the entry is erased")
    network.wait_until_ready(name)
    require_completed(network, name, secret)


def test_a_full_disk_loses_nothing(tmp_path):
    """WH9 and WH10."""
    word = rig.make_word()
    statements = [rig.make_dataset("corpus", word), *(make_statement(f"other-{n}" + "." * 200) for n in range(3_000))]
    (tmp_path / "many.json").write_text(json.dumps(statements))
    with mount_small_disk(tmp_path / "disk") as disk:
        log = init_log(disk)
        data, node = log.folder / "data", ("--node", log.config)
        index = log.run_json("log", "submit", tmp_path / "many.json", "--as-is", "--wait")["runs"][0]["index"]
        wait_until(lambda: not log.list_nodes())
        with Store.open(data, readonly=True) as store:
            before = list(store.leaves(0, store.size))
        command = rig.make_command(log.config, index)

        filler = fill_disk(disk, leaving=FULL_BYTES)
        assert "WITHHOLD-03" in log.run(*command, status=2)
        assert rig.list_notices(data, index) == []
        filler.unlink()
        wait_until(lambda: not log.list_nodes())

        with log.start("node", "run", *node, program=[*INTERRUPTED, str(disk), STEPS["copy"]]) as process:
            try:
                log.run("node", "status", "--wait", *node)
                assert "WITHHOLD-03 the notice is logged" in log.run(*command, status=2)
                assert find_in_files([word.encode()], data)
                url = f"http://{load_config(log.config).http.bind}/v1/entries/{index}"
                assert httpx2.get(url, trust_env=False).status_code == 451
                log.run("log", "mirror", "export", tmp_path / "export")
                assert find_in_files([word.encode()], tmp_path / "export") == []

                filler.unlink()
                log.run(*command)
            finally:
                process.terminate()
                process.communicate()
        assert find_in_files([word.encode()], log.folder) == []
        assert rig.list_notices(data, index) == [(log.name, "withhold")]
        with Store.open(data, readonly=True) as store:
            assert [at for at, leaf in enumerate(store.leaves(0, len(before))) if leaf != before[at]] == [index]
