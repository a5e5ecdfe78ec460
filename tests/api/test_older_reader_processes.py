"""Release 0.3.0 accepts no later kind of log, proof or trust policy that it cannot judge, and misreads no pin."""

import compileall
import json
import os
import subprocess
import sys
from typing import NamedTuple

import pytest

from api.test_proofs_across_epochs import NAMES, update
from support import monitored_log
from support.audit_ledger import LAB, OTHER_LAB, World, make_single_operator
from support.claims_ledger import root
from support.monitored_log import THIRD_LAB, MonitoredLog, withdraw
from support.pinned_models import cite_hub, pin
from support.released_log import ReleasedLog
from support.released_sources import unpack_sources
from support.witnessed_log import WitnessedReleases, cosign
from surface.stored import SINCE_0_3

pytestmark = pytest.mark.fork_server


class Answer(NamedTuple):
    status: int
    output: str

    def says(self, status, phrase):
        return self.status == status and phrase in self.output


class OlderReader:
    """Runs the commands of 0.3.0."""

    def __init__(self, sources):
        self._path = os.pathsep.join(str(sources / part) for part in ("protocol", "node"))

    def verify(self, model, policy, *options):
        return self._run("verify", model, "--publisher", LAB, "--policy", policy, *options)

    def audit(self, mirror, policy):
        return self._run("audit", mirror, "--policy", policy, "--processes", 1)

    def assess(self, weights, log):
        return self._run("model", "assess", weights.hex(), "--log", log.site, "--policy", log.policy)

    def monitor(self, log, *options):
        return self._run(*log.arguments(), "--once", *options)

    def _run(self, *words):
        command = [sys.executable, "-m", "glasslog_cli", *map(str, words), "--json"]
        variables = os.environ | {"PYTHONPATH": self._path}
        done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
        return Answer(done.returncode, done.stdout + done.stderr)


@pytest.fixture(scope="module")
def older(tmp_path_factory):
    sources = unpack_sources(SINCE_0_3[0], tmp_path_factory.mktemp("released"))
    compileall.compile_dir(sources, quiet=2)
    return OlderReader(sources)


def make_national():
    return World(4, speak=True, governs=True, waives=True, country="DE")


def make_grown():
    world = make_single_operator()
    world.grow_to_consortium()
    return world


@pytest.mark.parametrize("make_world", [make_single_operator, make_national, make_grown])
def test_a_log_that_began_with_the_waiver_is_never_accepted(older, make_world, tmp_path):
    log = ReleasedLog(make_world(), tmp_path)
    model, mirror, policy = log.release(1), log.mirror(), log.policy()
    assert older.verify(model, policy).says(1, "of a version this software does not know")
    assert older.verify(model, policy, "--log", mirror).says(2, "of a version this software does not know")
    assert older.audit(mirror, policy).says(2, "of a newer format than this software reads")


def test_a_proof_verifies_under_the_policy_of_its_own_epoch_only(older, tmp_path):
    log = ReleasedLog(World(speak=True, governs=True), tmp_path)
    old, first = log.release(1), log.policy()
    log.world.change(renew=NAMES)
    new, (updated, _) = log.release(2), update(log, first)
    assert older.verify(new, updated).status == older.audit(log.mirror(), updated).status == 0
    assert older.verify(old, updated).says(1, "if the network was reconfigured since")
    assert older.verify(new, first).says(1, "if the network was reconfigured since")


def test_a_policy_that_requires_witnesses_is_refused_instead_of_weakened(older, tmp_path):
    log = WitnessedReleases(tmp_path)
    log.witness_proof(model := log.release(1))
    mirror = log.serve(cosign(log.world.note))
    assert older.verify(model, log.required).says(2, "POLICY-12")
    assert older.audit(mirror, log.required).says(2, "POLICY-12")
    assert older.verify(model, log.policy()).status == 0


def test_a_consortiums_log_with_pins_accuses_nobody(older, tmp_path):
    log = MonitoredLog(tmp_path)
    log.add(OTHER_LAB, pin("tuned", card_license="CC-BY-NC-4.0"))  # before the lab's own claim
    log.add(LAB, own := pin("base", card_license="MIT"))
    log.add(LAB, monitored_log.model("tuned", base_model=(cite_hub("base", "MIT"),)))
    publisher = log.admit("acme", OTHER_LAB)
    log.relay(publisher, pin("tuned"), relayed := pin("base"), withdraw(relayed, "superseded"))
    (disagreeing,) = log.add(THIRD_LAB, pin("base", "tampered"))
    (withdrawn,) = log.add(LAB, withdraw(own))
    log.publish()

    answers = older.audit(log.site, log.policy), older.assess(root("tuned"), log)
    assert [answer.status for answer in answers] == [0, 0]
    audited, assessed = (json.loads(answer.output) for answer in answers)
    for value in (audited["judgement"], assessed):
        assert (value["result"], value["contested_weights"]) == ("consistent", [])
    assert [claim["author"] for claim in assessed["claims"]] == [LAB]

    watch = ("--me", LAB, "--ignore", "own-entry")
    assert older.monitor(log, *watch) == (0, "")
    # This release reads the log again, and so finds the pins that 0.3.0 passed over.
    assert set(log.check(*watch).found) == {("pins", disagreeing), ("withdrawal", withdrawn)}
