"""Make the stored formats that 0.6.0 added, with a release's own code, and record that release's verdicts on them.

``tests/surface/README.md`` says how to run this.

``consortium.tar.xz`` has these files. The keys protect nothing.

- ``network/``: a stopped consortium under rules version 3. It has made one online change, and a second one waits.
- ``network-mirror/``, and ``audit.state`` from before the mirror's last release.
- ``completing.change``: a closing that completes a notarized proposal.
- ``log/`` and ``mirror/``: a single-operator log, with pins that record references and with the veto of a release.
- ``report.json`` and ``report.zip``: a report on that log, under a trust policy that requires a witness.
- ``glasslog-records/``: a run with a late input.

``consortium_verdicts.json`` has the results of the commands in ``surface.outputs_0_6.VERDICTS``.
"""

from __future__ import annotations

import json
import os
import shutil
import sys
import tempfile
from contextlib import chdir, contextmanager
from pathlib import Path
from unittest.mock import patch

from glasslog_lab.recorder._artifact_locations import RunInputs, add_inputs

import glasslog
from glasslog.weights.tensors import content_root
from glasslog_cli.network import epoch_transition, propose_change
from glasslog_host.files.reconfiguration_file import load_change
from glasslog_lab.recorder import Memory, Recorder
from glasslog_trials.testnet import load_testnet
from node.operations.test_online_change_processes import store_notarized_proposal
from support.command_line import run_cli
from support.consortium import Consortium
from support.hub_server import Hub, serve_hub
from support.running_testnet import wait_until_idle
from support.waiting import wait_until
from surface.outputs import split_lines
from surface.outputs_0_4 import OPERATOR, POLICY, describe_verdict, run_services
from surface.outputs_0_5 import BOB, CI
from surface.outputs_0_6 import (
    ADDED_IN_0_6,
    LAB,
    LAB_NODE,
    LATE_INPUT,
    NETWORK_POLICY,
    STORED_EPOCH,
    VERDICTS,
    unpack_consortium,
)
from vectors.released.make import pack
from vectors.released.make_0_4 import list_tensors, make_weights, publish, run, run_witness, save_model
from vectors.released.make_0_5 import admit, host, pin

CENTURY = "36500d"
RULES = f"""\
policy = "log/policy"
log = "mirror"
max_age = "{CENTURY}"

[[allow]]
pinned_by = ["{BOB}"]

[[allow]]
publishers = ["{CI}"]
ancestors_pinned_by = ["{BOB}"]
"""


def main(target: Path) -> None:
    sys.stderr.write(f"made by {glasslog.__file__}\n")
    os.environ["PYTHONPATH"] = os.pathsep.join(str(Path(each).absolute()) for each in sys.path if each)
    with tempfile.TemporaryDirectory(prefix="glasslog-release-") as root, chdir(root):
        Path(ADDED_IN_0_6).mkdir()
        with chdir(ADDED_IN_0_6):
            fill_single_operator_log()
            report_with_witness()
            record_late_input()
            fill_consortium()
            write_completing_change()
            shutil.rmtree("home")  # the tests need no context
        for home in ("cache", "data", "state"):  # valid only on this machine
            shutil.rmtree(home, ignore_errors=True)
        pack(target / "consortium.tar.xz")
    with tempfile.TemporaryDirectory() as root:
        folder = unpack_consortium(target.name, Path(root))
        verdicts = {command: describe_verdict(folder, command) for command in split_lines(VERDICTS)}
    (target / "consortium_verdicts.json").write_text(json.dumps(verdicts, indent=1) + "\n")


def fill_consortium() -> None:
    run("network testnet new network --labs 1", context="none")
    as_lab = f"--no-fingerprint {LAB_NODE} {NETWORK_POLICY}"
    store = f"--log network/{LAB}/data {NETWORK_POLICY}"
    with Consortium(Path("network").absolute()) as network:
        for name in (*network.validators, network.lab):
            network.start(name)
        network.wait_for_epoch(1)
        with chdir(network.folder):
            change_online(network)
        publish("base", "base@1", as_lab, context="none")
        run(f"audit {store} --state audit.state", context="none")
        publish("tuned", "tuned@1", f"--base models/base {as_lab}", context="none")
        wait_until_idle(load_testnet(network.folder))
        with chdir(network.folder):
            leave_change_waiting(network)
        for name in list(network.processes):
            network.stop(name)
    for output in network.folder.glob("*.log"):
        output.unlink()
    run(f"log mirror export network-mirror {store}", context="none")
    save_model("next")


def change_online(network: Consortium) -> None:
    """Adopt rules version 3, which needs a closing, and then change the lab's quota without one."""
    first = network.validators[0]
    network.change_by_closing("adopt.change", "--rules", "3")
    network.wait_for_epoch(2)
    network.change(first, "propose", "--quota", f"{LAB}=500,1048576", "-o", "quota.change")
    approvals = network.approve("quota.change", network.validators)
    network.change(first, "apply", "quota.change", *approvals)
    network.wait_for_epoch(STORED_EPOCH)
    network.change(first, "status", "--wait")


def leave_change_waiting(network: Consortium) -> None:
    """Approve new keys for a validator that is offline. The change waits until that validator is ready (RC3)."""
    *online, offline = network.validators
    # The tests must be able to complete this change in any year. Only `propose` limits the expiry to a year.
    with patch.object(propose_change, "_VALIDITY_MAX", CENTURY):
        network.change(offline, "propose", "--self", "--expires", CENTURY, "-o", "waiting.change")
    network.stop(offline)
    approvals = network.approve("waiting.change", online)
    with patch.object(epoch_transition, "_PATIENCE", 6.0):  # waiting longer cannot help
        applied = run_cli("network", "change", "apply", "waiting.change", *approvals, "--node", network.config(LAB))
    assert "CHANGE-15" in applied.stderr, applied
    wait_until(lambda: all(any(Path(name).glob("data.approved/*")) for name in online))


def write_completing_change() -> None:
    """Close a copy of the network after a change was notarized, and keep only the resulting file (RC7).

    No command stops nodes between notarization and finalization, so the votes are written into the copy's stores.
    """
    target = Path("completing.change").absolute()
    with tempfile.TemporaryDirectory() as scratch:
        copy = shutil.copytree("network", Path(scratch, "network"), ignore=shutil.ignore_patterns("*.closing"))
        with chdir(copy), Consortium(copy) as network:
            first = network.validators[0]
            network.change(first, "propose", "--quota", f"{LAB}=600,1048576", "-o", "notarized")
            approvals = network.approve("notarized", network.validators)
            network.change(first, "propose", "notarized", *approvals)
            store_notarized_proposal(network, load_change(Path("notarized")))
            for name in network.validators:  # one at a time, so that no quorum can finalize the proposal
                network.start(name)
                wait_until(lambda name=name: network.status(name))
                network.change(name, "close", "--now")
            proposed = network.change(first, "propose", "--drop", LAB, "-o", target, *Path().glob("*.closing"))
            assert "must complete that one" in proposed.stderr, proposed


def fill_single_operator_log() -> None:
    """Bob pins models with references, and vetoes one of CI's releases, which logs a copy of it (PN8)."""
    run(f"init {OPERATOR} --folder log", context="none")
    Path("allowlist.toml").write_text(RULES)
    with (
        run_services(Path.cwd(), "run", "serve-public"),
        tempfile.TemporaryDirectory() as cache,
        contextmanager(serve_hub)(Path(cache)) as hub,
    ):
        admit("bob", "ci")
        pin_references(hub)
        for name in ("released", "vetoed"):
            publish(name, f"{name}@1", "--no-fingerprint", context="ci")
        run(f"withdraw {CI}/vetoed@1 --reason safety --yes", context="bob")


def pin_references(hub: Hub) -> None:
    """Pin two models that load code from another repository (PN9). Only one of those repositories is pinned."""
    host(hub, "allowed")
    host(hub, "unpinned")
    pin("allowed", approvers=("bob",))
    for repository in ("allowed", "unpinned"):
        name = f"{repository}-reference"
        config = {"auto_map": {"AutoModel": f"org/{repository}--toy.Toy"}}
        (save_model(name) / "config.json").write_text(json.dumps(config))
        host(hub, name)
        pin(name, approvers=("bob",))


def report_with_witness() -> None:
    with run_witness():
        Path("witnessed.policy").write_text(run("log witness policy --config log/config.toml").stdout)
        run("log mirror export mirror")
        run("log witness feed --config log/config.toml --once")
        run(f"log mirror sync mirror --log log/data {POLICY}")
    root = content_root(list_tensors(make_weights("released"), "F32"))
    source = "--log mirror --policy witnessed.policy --policy-source 'the operator'"
    question = f"--model {root.hex()} --question 'Who released it?'"
    run(f"log report {source} {question} --bundle report.zip -o report.json", context="none")


def record_late_input() -> None:
    """``record`` needs PyTorch, so this calls the function with which it lists the files that a run read late."""
    weights = make_weights("trained")
    tensors = [Memory(name, "F32", values.shape, values) for name, values in weights.items()]
    recorder = Recorder("glasslog-records", "tune").begin(tensors)
    recorder.step(tensors, batch=bytes(32))
    recorder.close()
    add_inputs(recorder.path, RunInputs(late=(LATE_INPUT,)))


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
