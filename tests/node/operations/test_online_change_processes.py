"""A consortium of real processes changes its members while a lab submits (online-reconfiguration.md).

With `-s`, the tests print the longest pause in publishing during each reconfiguration.
"""

import json
import os
import signal
import subprocess
import sys
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random

import pytest

from glasslog.consensus import messages as m
from glasslog.consensus.effects import OwnVote, SavedCertificate, SavedProposal
from glasslog.consensus.epoch_transition import build_transition_height
from glasslog.crypto.identity import Ed25519Key
from glasslog.ledger.ledger import LedgerState
from glasslog.limits import RUN_HEIGHTS_MAX
from glasslog.rule_versions import NEWEST
from glasslog_cli.network import epoch_transition
from glasslog_host.files.reconfiguration_file import load_change
from glasslog_host.keys.key_files import Purpose, read_key
from glasslog_node.config import load_config
from glasslog_store import Store, own_rows, schema
from glasslog_trials.testnet import load_testnet, new_testnet
from support.command_line import COMMAND, run_cli
from support.consortium import Consortium, SteadyLoad, succeed
from support.older_rules import with_rules
from support.running_testnet import wait_until_idle
from support.stored_ledger import edit_rows
from support.waiting import wait_until

VALIDATOR, LAB = "institute-ke.example", "lab-se.example"
FOLLOW = """
import sys
from glasslog_reader.light import LightClient
print(LightClient.open("seen", policy="policy").update(sys.argv[1]).checkpoint.size)
"""
SEED = int(os.environ.get("GLASSLOG_TEST_SEED", "1"))


@pytest.fixture
def network(tmp_path, monkeypatch):
    """Four validators and a lab in epoch 2, as a new network begins."""
    new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)
    monkeypatch.chdir(tmp_path / "net")
    with Consortium(tmp_path / "net") as consortium:
        for name in (*consortium.validators, consortium.lab):
            consortium.start(name)
        consortium.wait_for_epoch(2)
        yield consortium


def apply_under_kills(network, file, approvals, random):
    """Apply a change on the first validator. Kill two nodes while it is decided, and one as soon as it has crossed."""
    first = network.validators[0]
    log = network.folder / f"{first}.log"
    start = len(log.read_text())
    words = [*COMMAND, "network", "change", "apply", file, *approvals, "--node", network.config(first)]
    with subprocess.Popen(words) as applying:
        try:
            for event, victims in (("a reconfiguration is approved", 2), ("the epoch has ended", 1)):
                wait_until(lambda event=event: event in log.read_text()[start:])
                for name in random.sample(sorted(network.processes), victims):
                    time.sleep(random.uniform(0, 0.2))
                    network.stop(name, signal.SIGKILL)
                    network.start(name)
        finally:
            applying.kill()


def check_nothing_lost(network, *loads):
    acknowledged = {name for load in loads for name in load.acknowledged}
    succeed("log", "policy", "update", "--log", network.url(network.lab), "--policy", "policy", "-o", "updated")
    for name in network.validators:
        wait_until(lambda name=name: acknowledged <= set(network.count_logged(name)))
        assert set(network.count_logged(name).values()) == {1}
        succeed("audit", "--log", f"{name}/data", "--policy", "updated", "--against", f"{network.lab}/data")
    printed = [line for log in network.folder.glob("*.log") for line in log.read_text().splitlines()]
    assert [line for line in printed if "violated" in line or "conflicting" in line or "halted" in line] == []
    sys.stdout.write(f"{len(acknowledged)} acknowledged submissions are logged once\n")


@pytest.mark.parametrize("kills", [False, True], ids=["calm", "with kills"])
def test_members_change_under_load(network, kills):
    first, second, third, fourth = network.validators
    random, load = Random(SEED), SteadyLoad(network, network.lab)

    def reconfigure(file, *proposal):
        epoch = network.status(first)["epoch"]
        network.change(first, "propose", *proposal, "-o", file)
        approvals = network.approve(file, [name for name in network.validators if name != fourth])
        if kills:
            apply_under_kills(network, file, approvals, random)
        else:
            network.change(first, "apply", file, *approvals)
        network.wait_for_epoch(epoch + 1)
        network.change(first, "status", "--wait")
        sys.stdout.write(f"{file}: longest pause {load.take_longest_pause():.1f} s\n")
        return approvals

    with load.running():
        network.change(second, "propose", "--drop", network.lab, "-o", "abandoned")
        abandoned = network.approve("abandoned", network.validators)
        sys.stdout.write(f"abandoned: longest pause {load.take_longest_pause():.1f} s\n")

        # The offline institute misses every new network key, so only the approved file lets it reconnect.
        network.stop(fourth)
        for name in (first, second, third):
            network.change(name, "propose", "--self", "-o", f"{name}.keys")
        approvals = reconfigure("keys-rotate", *Path().glob("*.keys"))
        network.change(fourth, "apply", "keys-rotate", *approvals)
        network.start(fourth)
        network.wait_for_epoch(3)
        late = run_cli("network", "change", "apply", "abandoned", *abandoned, "--node", network.config(first))
        assert (late.returncode, late.stderr[:9]) == (2, "CHANGE-05")

        request = network.prepare_newcomer(VALIDATOR, "--jurisdiction", "KE")
        network.start(VALIDATOR)
        reconfigure("validator-joins", request)
        network.validators.append(VALIDATOR)
        network.wait_for_epoch(4)

        reconfigure("lab-joins", network.prepare_newcomer(LAB, "--jurisdiction", "SE", "--role", "author"))
        network.start(LAB)
        with SteadyLoad(network, LAB).running() as new_load:
            network.validators.remove(fourth)
            reconfigure("validator-leaves", "--drop", fourth)
        network.stop(fourth)
        network.stop(third)  # the quorum now needs the new validator
        network.validators.remove(third)
        load.wait_for_growth()
    check_nothing_lost(network, load, new_load)


def test_running_node_adds_a_peer_after_its_first_keys_were_destroyed(network):
    first = network.validators[0]
    network.change(first, "propose", "--self", "-o", "keys")
    network.change(first, "apply", "keys", *network.approve("keys", network.validators))
    network.change(first, "status", "--wait", "--destroy-old-keys")
    request = network.prepare_newcomer(VALIDATOR, "--jurisdiction", "KE")
    network.change(first, "propose", request, f"{VALIDATOR}.card")
    network.start(VALIDATOR)
    wait_until(lambda: network.status(VALIDATOR) and first in network.list_connected(VALIDATOR))


def delete_finalize_certificates(data, heights):
    """Leave a store as if a later certificate had finalized all these heights at once."""
    with Store.open(data, readonly=True) as store:
        proposals = [store.finalized_height(height).proposal for height in heights]
    with edit_rows(data) as (txn, db):
        for proposal in proposals:
            txn.delete(schema.view_kind_key(proposal.epoch, proposal.view, m.VoteKind.FINALIZE), db=db.certificates)
        own_rows.protect(txn, db)
    with Store.open(data, readonly=True) as store:
        assert store.run(heights[0]) is None


def test_lab_joins_after_an_epoch_with_more_uncertified_heights_than_a_run_holds(network):
    """Y13. `node init` copies the log so far, so it must run before those heights."""
    first, load = network.validators[0], SteadyLoad(network, network.lab)
    request = network.prepare_newcomer(LAB, "--jurisdiction", "SE", "--role", "author")
    start = network.status(first)["height"] + 1
    uncertified = range(start, start + RUN_HEIGHTS_MAX + 20)
    with load.running():
        while network.status(first)["height"] < uncertified.stop:
            load.wait_for_growth()
    network.change(first, "propose", request, "-o", "join")
    network.change(first, "apply", "join", *network.approve("join", network.validators))
    network.wait_for_epoch(3)
    for name in list(network.processes):
        network.stop(name)
        delete_finalize_certificates(load_config(network.config(name)).data, uncertified)
        network.start(name)
    network.start(LAB)
    network.wait_for_epoch(3, [LAB])
    with SteadyLoad(network, LAB).running() as new_load:
        new_load.wait_for_growth()
    check_nothing_lost(network, load, new_load)
    succeed("audit", "--log", f"{LAB}/data", "--policy", "updated")


def test_unready_competing_and_expired_changes_on_an_idle_log(network, monkeypatch):
    first, second, *_ = network.validators

    def apply(file, *approvals):
        return run_cli("network", "change", "apply", file, *approvals, "--node", network.config(first))

    network.change(first, "propose", network.prepare_newcomer(VALIDATOR, "--jurisdiction", "KE"), "-o", "join")
    joining = network.approve("join", network.validators[:3])
    assert apply("join", *joining[:2]).stderr.startswith("CHANGE-06")
    expiry = datetime.now(UTC) + timedelta(seconds=8)
    network.change(first, "propose", "--drop", network.lab, "--expires", expiry.isoformat(), "-o", "brief")
    brief = network.approve("brief", network.validators[:3])
    assert apply("join", *joining[:2], brief[2]).stderr.startswith("CHANGE-05")

    with monkeypatch.context() as patch:
        patch.setattr(epoch_transition, "_PATIENCE", 6.0)
        waited = apply("join", *joining)
    assert waited.returncode == 2
    assert f"CHANGE-15 the change waits for validators that are not ready: {VALIDATOR}." in waited.stderr
    (approved,) = json.loads(network.change(second, "status", "--json").stdout)["approved"]
    assert approved["not_ready"] == [VALIDATOR]
    network.change(first, "status", "--destroy-old-keys")  # a change can wait for weeks, and needs no retired key
    wait_until(lambda: datetime.now(UTC) > expiry + timedelta(seconds=3))
    assert apply("brief", *brief).stderr.startswith("CHANGE-19")

    network.change(second, "propose", "-o", "empty")
    network.change(second, "apply", "empty", *network.approve("empty", network.validators[1:]))
    network.wait_for_epoch(3)
    assert apply("join", *joining).stderr.startswith("CHANGE-05")
    assert json.loads(network.change(first, "status", "--wait", "--json").stdout)["approved"] == []
    succeed("log", "mirror", "export", "site", "--log", f"{first}/data")
    succeed("audit", "--log", "site", "--policy", "policy")


def store_notarized_proposal(network, file):
    """Leave each stopped validator as if it had crashed just after notarizing this approved change."""
    configs = [load_config(network.config(name)) for name in sorted(network.validators)]
    keys = [Ed25519Key(read_key(config.keys, Purpose.VOTE, config.name).seed) for config in configs]
    with Store.open(configs[0].data, readonly=True) as store:
        durable = store.load()
    tip, members = durable.last_final, durable.epoch.members
    change, state = file.terms.at(tip.digest), LedgerState(tip.height, tip.time, durable.edge, durable.frontier)
    proposal = replace(build_transition_height(tip, state, change, members, file.following).proposal, change=change)
    drafts = [m.Readiness(file.terms.digest, config.name, tip.height, tip.time) for config in configs]
    ready = [replace(draft, signature=key.sign(draft.signed_bytes())) for draft, key in zip(drafts, keys, strict=True)]
    ballot = members.epoch, proposal.view, m.VoteKind.NOTARIZE, proposal.digest
    votes = tuple(key.sign(m.vote_bytes(members.genesis_hash, *ballot)) for key in keys)
    signed = m.SignedProposal(
        proposal, votes[members.leader(proposal.view)], m.ChangeSupport(file.approved, tuple(ready))
    )
    shared = SavedProposal(signed), SavedCertificate(m.Certificate(*ballot, (0, 1, 2, 3), votes))
    for index, config in enumerate(configs):
        with Store.open(config.data) as store:
            timed_out = members.epoch, proposal.view, m.VoteKind.NULLIFY, b""
            nullify = m.Vote(*timed_out, index, keys[index].sign(m.vote_bytes(members.genesis_hash, *timed_out)))
            store.commit([*shared, OwnVote(m.Vote(*ballot, index, votes[index])), OwnVote(nullify)])
    return change


def test_closing_completes_a_notarized_change_instead_of_its_own(network):
    first = network.validators[0]
    with SteadyLoad(network, network.lab).running() as load:
        network.change(first, "propose", "--quota", f"{network.lab}=500,1048576", "-o", "quota")
        network.change(first, "propose", "quota", *network.approve("quota", network.validators))
    wait_until_idle(load_testnet(network.folder))
    for name in network.validators:
        network.stop(name)
    change = store_notarized_proposal(network, load_change(Path("quota")))
    for name in network.validators:  # one at a time, so that no quorum can finalize the proposal
        network.start(name)
        wait_until(lambda name=name: network.status(name))
        network.change(name, "close", "--now")

    assert "have stopped appending" in network.change(first, "check", "quota", "--wait").stdout
    closed = network.change(first, "propose", "--drop", network.lab, "-o", "drop", *Path().glob("*.closing"))
    assert "must complete that one" in closed.stderr
    assert "may submit 500 entries" in closed.stdout
    assert "leaves" not in closed.stdout
    assert load_change(Path("drop")).decided() == change
    network.change(first, "check", "drop", "--wait")
    approvals = network.approve("drop", network.validators, "--validator", "closed", "--nothing-above")
    network.change(first, "apply", "drop", *approvals)
    network.wait_for_epoch(3)
    network.change(network.lab, "status", "--wait")
    check_nothing_lost(network, load)


def test_validators_that_miss_a_change_catch_up_from_two_peers(network):
    one_pair, other_pair = network.validators[:2], network.validators[2:]

    def start(*names):
        for name in names:
            network.start(name)

    def miss_change(absent, servers, *proposal):
        """Let a validator miss blocks and a reconfiguration, and then catch up from these servers alone."""
        network.stop(absent)
        present, file = [name for name in network.validators if name != absent], f"without-{absent}"
        epoch = network.status(servers[0])["epoch"] + 1
        for name in present * 4:
            network.publish(name, 100_000)
        network.change(servers[0], "propose", *proposal, "-o", file)
        network.change(servers[0], "apply", file, *network.approve(file, present))
        network.wait_for_epoch(epoch)
        network.publish(servers[0])
        others = [name for name in network.processes if name not in servers]
        for name in others:
            network.stop(name)
        start(absent)
        network.wait_for_epoch(epoch, [absent])
        network.publish(absent)  # the quorum needs its votes
        start(*others)
        network.wait_for_epoch(epoch)

    miss_change(one_pair[0], other_pair, network.prepare_newcomer(LAB, "--jurisdiction", "SE", "--role", "author"))
    network.change(other_pair[1], "propose", "--self", "-o", "keys")
    miss_change(other_pair[0], one_pair, "keys")
    start(LAB)
    with SteadyLoad(network, LAB).running() as load:
        load.wait_for_growth()
    check_nothing_lost(network, load)


def test_network_under_rules_1_adopts_the_newest_and_then_changes_without_closing(tmp_path, monkeypatch):
    with_rules(new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000), 1)
    monkeypatch.chdir(tmp_path / "net")
    with Consortium(tmp_path / "net") as network:
        first = network.validators[0]
        for name in (*network.validators, network.lab):
            network.start(name)
        network.wait_for_epoch(1)
        light_client = [sys.executable, "-c", FOLLOW, network.url(first)]
        with SteadyLoad(network, network.lab).running() as load:
            succeed("log", "prove", "6", "--log", network.url(first), "-o", "old.proof")
            size = int(subprocess.check_output(light_client))
            network.change_by_closing("adopt")
            network.wait_for_epoch(2)
            assert network.status(first)["rules"] == NEWEST.version
            network.change(first, "propose", "--self", "-o", "online")
            network.change(first, "apply", "online", *network.approve("online", network.validators[1:]))
            network.wait_for_epoch(3)
            network.change_by_closing("as-before", "--quota", f"{network.lab}=500,1048576")
            network.wait_for_epoch(4)
            load.wait_for_growth()
        check_nothing_lost(network, load)

        for policy in ("policy", "updated"):
            succeed("verify", "old.proof", "--policy", policy)
        assert int(subprocess.check_output(light_client)) > size
