"""Real nodes adopt rules version 4, and agree on every byte budget (specs/protocol/log.md, L18).

With `-s`, a test prints the longest pause in publishing during the adoption.
"""

import shutil
import signal
import sys

import pytest

from glasslog.ledger.budget import BURST_MS
from glasslog_node.config import load_config
from glasslog_store import Store, own_rows
from glasslog_store.budget_rows import put_budgets
from glasslog_trials.testnet import new_testnet
from node.operations.log_readers import Readers
from node.operations.test_online_change_processes import check_nothing_lost
from support.command_line import run_cli
from support.consortium import Consortium, SteadyLoad, succeed
from support.older_rules import with_rules
from support.stored_ledger import edit_rows
from support.waiting import wait_until

NEW_LAB = "lab-se.example"
LATE_LAB = "lab-2.example"  # it is off during the adoption
USUAL_STATUS = {"monitor": 5}  # it has alerts


def load_state(network, name):
    with Store.open(load_config(network.config(name)).data, readonly=True) as store:
        return store.load()


def wait_for_same_budgets(network):
    """Return the state of a node, once all running ones are at one height. They must then have the same budgets."""
    states = []

    def is_level():
        states[:] = [load_state(network, name) for name in network.processes]
        return len({state.last_final.height for state in states}) == 1

    wait_until(is_level)
    assert [state.paid_until for state in states] == [states[0].paid_until] * len(states)
    return states[0]


def test_restarted_restored_archived_and_new_nodes_agree_on_every_budget(tmp_path, monkeypatch):
    succeed("network", "testnet", "new", tmp_path / "net", "--labs", "1")
    monkeypatch.chdir(tmp_path / "net")
    with Consortium(tmp_path / "net") as network:
        restarted, archived, from_replica, from_url = network.validators
        for name in (*network.validators, network.lab):
            network.start(name)
        network.wait_for_epoch(2)
        assert network.status(restarted)["rules"] == 4

        def restore(name, copy):
            network.stop(name, signal.SIGKILL)
            shutil.rmtree(load_config(network.config(name)).data)
            refused = run_cli("node", "restore", "refilled", "--node", network.config(name))
            assert refused.stderr.startswith("STORE-11 ")
            succeed("node", "restore", copy, "--node", network.config(name))
            network.start(name)
            network.wait_for_epoch(4)

        def reconfigure(file, *proposal):
            epoch = network.status(restarted)["epoch"]
            network.change(restarted, "propose", *proposal, "-o", file)
            network.change(restarted, "apply", file, *network.approve(file, network.validators))
            network.wait_for_epoch(epoch + 1)

        # With this quota the lab's entries cost minutes, so its later budget still depends on them.
        reconfigure("quota", "--quota", f"{network.lab}=500,32768")
        network.publish(network.lab, 300_000)
        spent = wait_for_same_budgets(network).paid_until[network.lab]
        reconfigure("join", network.prepare_newcomer(NEW_LAB, "--jurisdiction", "SE", "--role", "author"))
        network.start(NEW_LAB)
        network.wait_for_epoch(4, [NEW_LAB])
        assert wait_for_same_budgets(network).paid_until[network.lab] == spent, "a reconfiguration refills nothing"

        succeed("node", "backup", "replica", "--node", network.config(restarted))
        succeed("node", "backup", "full", "--full", "--node", network.config(network.lab))
        with edit_rows(shutil.copytree(network.folder / "replica", network.folder / "refilled")) as (txn, db):
            put_budgets(txn, db, [(network.lab, 1)])
            own_rows.protect(txn, db)  # so that only the audit can find it
        assert f"budget of {network.lab}" in run_cli("audit", "--log", "refilled").stdout
        network.publish(restarted)  # so that the backups are behind
        network.stop(restarted, signal.SIGKILL)
        network.start(restarted)
        network.wait_for_epoch(4)
        network.stop(archived)
        succeed("node", "archive", "archive", "--node", network.config(archived))
        assert (network.folder / "archive/tile/entries/000").is_file()
        network.start(archived)
        network.wait_for_epoch(4)
        restore(from_replica, "replica")
        restore(from_url, network.url(restarted))
        restore(network.lab, "full")

        for name in (network.lab, NEW_LAB):
            network.publish(name)
        state = wait_for_same_budgets(network)
        assert spent < state.paid_until[network.lab] <= state.last_final.time + BURST_MS
        assert state.paid_until.keys() == {*network.validators, network.lab, NEW_LAB}
        check_nothing_lost(network)


@pytest.mark.parametrize("rules", [1, 2])
def test_a_network_adopts_the_budgets_by_a_closing(tmp_path, monkeypatch, rules):
    with_rules(new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000), rules)
    monkeypatch.chdir(tmp_path / "net")
    with Consortium(tmp_path / "net") as network:
        for name in (*network.validators, network.lab):
            network.start(name)
        network.wait_for_epoch(rules)
        network.publish(network.lab)
        assert wait_for_same_budgets(network).paid_until == {}
        network.change_by_closing("adopt")
        network.wait_for_epoch(rules + 1)
        network.publish(network.lab)
        assert network.lab in wait_for_same_budgets(network).paid_until
        check_nothing_lost(network)


def test_a_repair_after_two_lost_disks_keeps_the_budgets(tmp_path, monkeypatch):
    new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)
    monkeypatch.chdir(tmp_path / "net")
    with Consortium(tmp_path / "net") as network:
        intact, _, *lost = network.validators
        for name in (*network.validators, network.lab):
            network.start(name)
        network.wait_for_epoch(2)
        network.publish(network.lab, 100_000)
        spent = wait_for_same_budgets(network).paid_until[network.lab]

        for name in lost:
            network.stop(name, signal.SIGKILL)
            shutil.rmtree(load_config(network.config(name)).data)
        for name in lost:
            network.start(name)
        wait_until(lambda: all(network.status(name).get("epoch") == 2 for name in lost))
        for name in network.validators:
            network.change(name, "close", "--now")
        network.change(intact, "propose", "-o", "repair", *[f"{name}.closing" for name in network.validators])
        approvals = network.approve("repair", network.validators, "--validator", "closed", "--nothing-above")
        for name in network.validators:
            network.change(name, "apply", "repair", *approvals)
        network.wait_for_epoch(3)
        network.publish(lost[0])
        assert wait_for_same_budgets(network).paid_until[network.lab] == spent


def test_a_network_under_rules_3_adopts_the_budgets_under_load_and_every_reader_follows(tmp_path, monkeypatch):
    with_rules(new_testnet(tmp_path / "net", validators=4, labs=2, time_ms=1_000), 3)
    monkeypatch.chdir(tmp_path / "net")
    with Consortium(tmp_path / "net") as network:
        first = network.validators[0]
        for name in (*network.validators, network.lab, LATE_LAB):
            network.start(name)
        network.wait_for_epoch(2, list(network.processes))
        network.stop(LATE_LAB)
        readers = Readers(network)
        with SteadyLoad(network, network.lab).running() as load:
            network.change(first, "propose", "-o", "adopt")
            network.change(first, "check", "adopt", "--wait")
            before = readers.run_all()

            load.take_longest_pause()
            network.change(first, "apply", "adopt", *network.approve("adopt", network.validators))
            network.wait_for_epoch(3)
            sys.stdout.write(f"longest pause of the adoption: {load.take_longest_pause():.1f} s\n")
            network.start(LATE_LAB)
            network.publish(LATE_LAB)
        check_nothing_lost(network, load)
        assert {network.lab, LATE_LAB} <= wait_for_same_budgets(network).paid_until.keys()
        after = readers.run_all()

    for results in (before, after):
        assert [done for name, done in results.items() if done.returncode != USUAL_STATUS.get(name, 0)] == []
        assert results["explorer"].stdout == "verified\n"
    assert int(before["light client"].stdout) < int(after["light client"].stdout)
