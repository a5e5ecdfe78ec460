"""A log under older rules keeps running, and adopts the newest with the commands of its runbook."""

import json
import os
import re
import shlex
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from glasslog.rule_versions import NEWEST
from glasslog_node.config import load_config
from glasslog_node.operations.single_operator import NewLog, create_log
from glasslog_trials.testnet import new_testnet
from support.command_line import COMMAND, run_process
from support.consortium import LOAD_TYPE, Consortium, SteadyLoad, make_statement
from support.older_rules import set_founding_rules, with_rules
from support.single_operator import OwnLog
from support.waiting import PATIENCE, wait_until
from system.runbooks.runbook import DRILLS, STRICT, read_steps

pytestmark = pytest.mark.journey

RUNBOOK = DRILLS / "adopt-rules.md"
OFFLINE = ", in the folder of its governance key"
# in-toto requires only a digest of a subject, but rules version 1 also requires a name.
PROVENANCE = {
    "_type": "https://in-toto.io/Statement/v1",
    "subject": [{"digest": {"sha256": "ab" * 32}}],
    "predicateType": "https://slsa.dev/provenance/v1",
    "predicate": {
        "buildDefinition": {"buildType": "https://example.org/build/v1", "externalParameters": {}},
        "runDetails": {"builder": {"id": "https://example.org/ci"}},
    },
}


def follow_runbook(heading, folders, exchange):
    """Run a section's blocks. `folders` has the node's folder of each validator, by its name."""
    exchange.mkdir()
    variables = {"EXCHANGE": str(exchange)}

    def run_block(step, name):
        folder = folders[name]
        if step.who.endswith(OFFLINE):
            folder = folder.with_name(f"{folder.name}.governance")
        script = f'glasslog() {{ {shlex.join(COMMAND)} "$@"; }}\n{STRICT}\n{step.commands}'
        done = subprocess.run(
            ["sh", "-c", script],
            cwd=folder,
            env=os.environ | variables | {"NAME": name},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=3 * PATIENCE,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    for step in read_steps(RUNBOOK, heading):
        names = list(folders)
        if not step.who.startswith("every institute"):
            names = names[:1]
        with ThreadPoolExecutor(len(names)) as pool:  # `close` waits for a quorum
            printed = "".join(pool.map(run_block, [step] * len(names), names))
        fingerprints = set(re.findall(r"^Fingerprint: (\S+)$", printed, re.MULTILINE))
        if fingerprints:
            (variables["FINGERPRINT"],) = fingerprints
    assert f"rules version {NEWEST.version}" in printed


def succeed(*words):
    done = run_process(*words)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def submit_provenance(config, folder):
    file = folder / "provenance.json"
    file.write_text(json.dumps(PROVENANCE))
    return run_process("log", "submit", file, "--node", config, "--wait")


def check_reports_older_rules(config, version):
    done = run_process("node", "check", "--node", config)
    assert done.returncode == 2
    assert f"RULES-02 the log has rules version {version}," in done.stdout + done.stderr


def check_refuses_provenance(config, folder):
    refused = submit_provenance(config, folder)
    assert refused.returncode != 0
    assert "rules version 1" in refused.stderr, refused


def check_logs_provenance(config, policy, folder):
    """The log has the newest rules and takes the provenance, and the policy from before the adoption verifies it."""
    checked = run_process("node", "check", "--node", config)  # its status also depends on this machine's NTP
    assert f"rules: version {NEWEST.version}, the newest" in checked.stdout
    accepted = submit_provenance(config, folder)
    assert accepted.returncode == 0, accepted
    succeed("log", "mirror", "export", folder / "site", "--log", load_config(config).data, "--policy", policy)
    succeed("audit", "--log", folder / "site", "--policy", policy)
    assert PROVENANCE["predicateType"] in succeed("log", "list", "--log", folder / "site", "--policy", policy, "--json")


@pytest.mark.extended(cases=["3"])
@pytest.mark.parametrize("version", [1, 3])
def test_consortium_adopts_the_newest_rules_under_load(tmp_path, version):
    heading = "A consortium under version 3" if version == 3 else "A consortium under version 1 or 2"
    testnet = new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=time.time_ns() // 1_000_000)
    with_rules(testnet, version)
    with Consortium(testnet.folder) as network:
        for name in (*network.validators, network.lab):
            network.start(name)
        network.wait_for_epoch(1 if version == 1 else 2)
        lab = network.config(network.lab)
        with SteadyLoad(network, network.lab).running() as load:
            check_reports_older_rules(network.config(network.validators[0]), version)
            if version == 1:
                check_refuses_provenance(lab, tmp_path)
            follow_runbook(heading, {node.name: node.folder for node in testnet.validators}, tmp_path / "exchange")
            load.wait_for_growth()
        wait_until(lambda: set(load.acknowledged) <= set(network.count_logged(network.lab)))
        assert set(network.count_logged(network.lab).values()) == {1}
        check_logs_provenance(lab, testnet.policy_path, tmp_path)


@pytest.mark.extended(cases=["3"])
@pytest.mark.parametrize("version", [1, 3])
def test_single_operator_adopts_the_newest_rules(tmp_path, version):
    log = OwnLog(tmp_path)
    # `init` would start the node, which then begins under the newest rules.
    create_log(log.folder, log.governance, NewLog(log.name, "DE"), time.time_ns() // 1_000_000)
    set_founding_rules([log.config], {log.name: log.governance}, version)
    earlier = tmp_path / "earlier.json"
    earlier.write_text(json.dumps(make_statement("before the adoption", 1)))
    succeed("log", "submit", earlier, "--node", log.config, "--wait")
    check_reports_older_rules(log.config, version)
    if version == 1:
        check_refuses_provenance(log.config, tmp_path)
    follow_runbook("A single operator", {log.name: log.folder}, tmp_path / "exchange")
    check_logs_provenance(log.config, log.policy, tmp_path)
    assert LOAD_TYPE in succeed("log", "list", "--log", tmp_path / "site", "--policy", log.policy, "--json")
    wait_until(lambda: not log.list_nodes())
