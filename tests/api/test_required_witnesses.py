"""Readers whose trust policy requires witnesses (specs/protocol/witnessing.md, N7 to N9, and N11)."""

import re
from dataclasses import replace
from zipfile import ZipFile

import pytest

import glasslog
from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.verifier import read_policy
from glasslog.errors import ProofError, UndecidedError
from glasslog.trust.witness_protocol import check_witnesses, drop_witness_lines
from glasslog_reader.light import LightClient, LightError
from glasslog_reader.trust_files import load_policy
from glasslog_reader.witnessing.witnessed_bundles import load_policy_for_bundles
from support.audit_ledger import LAB, flip
from support.command_line import run_cli
from support.monitored_log import withdraw
from support.released_log import change_proof, verify
from support.witnessed_log import WitnessedReleases, cosign

NAMES = [f"institute-{number}.example" for number in range(4)]


@pytest.fixture
def log(tmp_path):
    return WitnessedReleases(tmp_path)


def test_a_witnesses_time_is_the_latest_that_enough_of_them_reach(log):
    log.release(1)
    note = cosign(log.world.note, a=100, b=300, c=200, unknown=400)
    witnessed = check_witnesses(note, log.rules)
    assert (witnessed.time, len(witnessed.names), witnessed.cosignatures.count(b"\n")) == (200, 3, 4)
    assert drop_witness_lines(note, log.rules).format() == log.world.note
    twice = cosign(cosign(log.world.note, a=100).format(), a=200, unknown=300)
    with pytest.raises(UndecidedError, match=r"WITNESS-11 .* b\.example/w, c\.example/w did not"):
        check_witnesses(twice, log.rules)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("witnessed 2 bft", "witnessed any bft"),
        ("witnessed 2 bft witnesses", "witnessed any witnesses"),
        ("witnessed 2 bft witnesses", "witnessed any bft"),
        ("quorum witnessed", "quorum bft"),
        ("quorum witnessed", "quorum none"),
    ],
)
def test_a_quorum_that_does_not_need_both_validators_and_witnesses_is_refused(log, old, new):
    with pytest.raises(ProofError, match="POLICY-10"):
        read_policy(log.required.read_text().replace(old, new).encode(), witnesses=True)


def test_offline_a_proof_needs_the_cosignatures(log):
    model = log.release(1)
    assert verify(model, log.required)[:2] == (2, ["not-witnessed"])
    log.witness_proof(model, a=1, unknown=1)
    assert verify(model, log.required)[:2] == (2, ["not-witnessed"])
    log.witness_proof(model, a=1, b=1)
    assert verify(model, log.required, "--max-age", 10**9)[:2] == (2, ["stale-checkpoint"])
    log.witness_proof(model)
    status, _, notes = verify(model, log.required)
    assert (status, "witnessed by a.example/w, b.example/w" in notes) == (0, True)
    assert verify(model, log.policy()) == (0, [], "")
    *others, last = cosign(log.world.note).lines[-2:]
    lines = (*others, replace(last, signature=flip(last.signature, 20)))
    change_proof(model, cosignatures="".join(line.format() for line in lines).encode())
    assert verify(model, log.required)[:2] == (1, ["untrusted-checkpoint"])


def test_witnesses_are_required_across_a_change_of_validators(log):
    old, before = log.release(1), cosign(log.world.note)
    log.world.change(renew=NAMES)
    new = log.release(2)
    assert verify(old, log.required, "--log", log.serve(before))[0] == 0
    updated, mirror = log.top / "updated", log.serve(cosign(log.world.note))
    assert (
        run_cli("log", "policy", "update", "--policy", log.required, "--log", log.mirror(), "-o", updated).returncode
        == 0
    )
    for model, policy in ((old, updated), (new, log.required)):
        assert verify(model, policy)[:2] == (2, ["not-witnessed"])
        log.witness_proof(model)
        assert verify(model, policy)[0] == verify(model, policy, "--log", mirror)[0] == 0


@pytest.mark.parametrize("later", [0, 300])
def test_readers_of_the_log_stop_at_the_witnessed_checkpoint(log, later):
    early = log.release(1)
    witnessed, size = cosign(log.world.note), log.world.state.size
    log.world.add_height(log.world.make_blocks(LAB, (1 + later,)))
    late, mirror = log.release(2), log.serve(witnessed)
    status, _, notes = verify(early, log.required, "--log", mirror)
    assert (status, f"{log.world.state.size - size} later entries" in notes) == (0, True)
    assert verify(late, log.required, "--log", mirror)[:2] == (2, ["not-witnessed"])
    audited = glasslog.audit(mirror, policy=log.required)
    assert (audited.verdict, audited.size) == ("intact", size)
    assert "not witnessed" in " ".join(audited.to_dict()["notices"])
    listed = run_cli("log", "list", "--log", mirror, "--policy", log.required, "--json")
    assert (listed.returncode, "model-1" in listed.stdout, "model-2" in listed.stdout) == (0, True, False)
    copy = log.top / "copy"
    assert (
        run_cli("log", "mirror", "sync", "--log", mirror, copy, "--policy", log.required, "--json").json["size"] > size
    )
    assert glasslog.audit(copy, policy=log.required).size == size
    assert glasslog.audit(copy, policy=log.required).verdict == "intact"
    assert "model-2" not in log.monitor(mirror).stdout
    assert "model-2" in log.monitor(log.serve(cosign(log.world.note))).stdout


@pytest.mark.parametrize("code", ["WITNESS-07", "WITNESS-11"])
def test_a_log_without_enough_cosignatures_is_not_confirmed(log, code):
    model = log.release(1)
    mirror = log.mirror() if code == "WITNESS-07" else log.serve(cosign(log.world.note, a=1))
    assert verify(model, log.required, "--log", mirror)[:2] == (2, [code])
    audited = glasslog.audit(mirror, policy=log.required)
    assert (audited.status, code in audited.summary, "witness" in audited.next_step) == (3, True, True)
    monitored = log.monitor(mirror)
    assert (monitored.returncode, code in monitored.stdout) == (3, True)


@pytest.mark.parametrize("later", [0, 1])
def test_a_fork_cannot_borrow_the_other_branchs_cosignatures(log, tmp_path, later):
    log.release(1)
    fork = WitnessedReleases(tmp_path / "fork")
    model, *_ = [fork.release(2 + number) for number in range(1 + later)]
    mirror = fork.serve(cosign(log.world.note))
    assert verify(model, fork.required, "--log", mirror)[:2] == (2, ["WITNESS-05"])
    audited = glasslog.audit(mirror, policy=fork.required, evidence_out=tmp_path / "evidence")
    assert (audited.status, len(audited.to_dict()["culprits"]), bool(audited.evidence_files)) == (1, 4, True)
    monitored = fork.monitor(mirror)
    assert (monitored.returncode, "shows a fork" in monitored.stdout) == (1, True)


def test_a_host_without_the_validators_keys_cannot_make_a_monitor_report_a_fork(log, tmp_path):
    log.release(1)
    fork = WitnessedReleases(tmp_path / "fork")
    fork.release(2)
    fork.world.publish(signers=(0,))
    assert log.monitor(fork.serve(cosign(log.world.note))).returncode == 3


def test_the_age_of_a_checkpoint_is_that_of_its_cosignatures(log):
    model = log.release(1)
    mirror = log.serve(cosign(log.world.note, a=1, b=1))
    assert verify(model, log.required, "--log", mirror, "--max-age", 10**9)[:2] == (2, ["stale-checkpoint"])
    assert "1970-01-01" in log.monitor(mirror).stdout
    with pytest.raises(LightError, match="LIGHT-12"):
        LightClient.open(log.top / "state", policy=log.required).update(mirror, max_age=10**9)


def test_a_light_client_remembers_its_witnesses_until_a_policy_replaces_them(log):
    log.release(1)
    state, index, mirror = log.top / "state", log.world.state.size - 3, log.serve(cosign(log.world.note))
    bundle = make_dated_bundle(log.world.reader(), index)
    LightClient.open(state, policy=log.policy()).update(log.mirror())
    LightClient.open(state, policy=log.required)
    client = LightClient.open(state)
    assert client.fetch(mirror, index).leaf == client.verify(bundle, mirror).leaf
    with pytest.raises(LightError, match="LIGHT-11"):
        client.verify(bundle)
    with pytest.raises(glasslog.OperatingError, match="WITNESS-07"):
        client.update(log.mirror())
    assert LightClient.open(state, policy=log.policy()).verify(bundle).index == index


def test_a_single_bundle_is_verified_only_in_the_witnessed_part_of_a_log(log):
    log.release(1)
    earlier = cosign(log.world.note)
    log.release(2)
    (bundle := log.top / "bundle").write_bytes(make_dated_bundle(log.world.reader(), log.world.state.size - 3))
    words = "verify", bundle, "--policy", log.required, "--json"
    for outcome in (run_cli(*words), run_cli(*words, "--log", log.serve(earlier))):
        assert (outcome.returncode, outcome.json["code"]) == (2, "WITNESS-11")
    assert run_cli(*words, "--log", log.serve(cosign(log.world.note))).json["verified"]


READERS = {
    "audit": "--log LOG",
    "attest export": "spdx INDEX --log LOG",
    "attest withdrawal": "--target INDEX --reason error --since 2027-01-01 --log LOG -o withdrawal.json",
    "log compare": "LOG BUNDLE",
    "log list": "--log LOG",
    "log mirror check": "--log LOG",
    "log mirror export": "new --log LOG --site",
    "log mirror sync": "new --log LOG",
    "log policy receipt-keys": "--log LOG",
    "log policy show": "",
    "log report": "--log LOG --question Why? --policy-source mail -o report.html --bundle report.zip",
    "log search": f"sha256:{'ab' * 32} --log LOG",
    "log witness check": "--log LOG",
    "log witness policy": "",
    "model assess": f"{'ab' * 32} --log LOG",
    "model lineage": f"{'ab' * 32} --log LOG",
}


@pytest.mark.parametrize("command", READERS)
def test_a_reader_of_a_witnessed_log_ends_as_it_does_without_witnesses(log, command):
    log.release(1)
    (bundle := log.top / "bundle").write_bytes(make_dated_bundle(log.world.reader(), log.world.state.size - 3))
    files = {"LOG": log.serve(cosign(log.world.note)), "BUNDLE": bundle, "INDEX": log.world.state.size - 4}
    words = [*command.split(), *(files.get(word, word) for word in READERS[command].split())]
    outcomes = []
    for name, policy in {"plain": log.policy(), "witnessed": log.required}.items():
        (log.top / name).mkdir()
        outcomes.append(run_cli(*words, "--policy", policy, cwd=log.top / name))
    assert outcomes[1].returncode in (0, outcomes[0].returncode), outcomes
    assert not re.search(r"POLICY-|Usage:", outcomes[1].stdout + outcomes[1].stderr)


def test_an_entry_is_exported_only_from_the_witnessed_part_of_a_log(log):
    log.release(1)
    early, witnessed = log.world.state.size - 4, cosign(log.world.note)
    log.release(2)
    late, options = log.world.state.size - 4, ("--log", log.serve(witnessed), "--policy", log.required)
    assert "model-1" in run_cli("attest", "export", "spdx", early, *options).stdout
    refused = run_cli("attest", "export", "spdx", late, *options)
    assert (refused.returncode, refused.stdout, "WITNESS-11" in refused.stderr) == (2, "", True)
    cite = {"base_model": str(late), "log": options[1], "policy": log.required}
    with pytest.raises(glasslog.OperatingError, match="WITNESS-11"):
        glasslog.attest_model(log.release(3), **cite)


def test_a_bundle_of_another_branch_cannot_borrow_the_witnesses(log, tmp_path):
    log.release(1)
    fork = WitnessedReleases(tmp_path / "fork")
    fork.release(2)
    own, forked = (make_dated_bundle(each.world.reader(), each.world.state.size - 3) for each in (log, fork))
    mirror = str(log.serve(cosign(log.world.note)))
    assert load_policy_for_bundles(log.required, mirror, [own]) == log.world.policy
    with pytest.raises(glasslog.OperatingError, match="BUNDLE-13"):
        load_policy_for_bundles(log.required, mirror, [own, forked])


@pytest.mark.parametrize("later", [0, 1])
def test_a_report_is_confirmed_again_only_with_the_cosignatures_in_its_bundle(log, later):
    log.release(1)
    witnessed, too_few = cosign(log.world.note), cosign(log.world.note, a=1).lines[-1].format().encode()
    if later:
        log.release(2)
    words = READERS["log report"].replace("LOG", str(log.serve(witnessed))).split()
    assert run_cli("log", "report", *words, "--policy", log.required, cwd=log.top).returncode == 0
    assert run_cli("log", "report", "--replay", log.top / "report.zip").returncode == 0
    for cosignatures in (None, too_few):
        with ZipFile(log.top / "report.zip") as original, ZipFile(log.top / "changed.zip", "w") as changed:
            for member in original.infolist():
                if (data := cosignatures if member.filename == "cosignatures" else original.read(member)) is not None:
                    changed.writestr(member, data)
        outcome = run_cli("log", "report", "--replay", log.top / "changed.zip")
        assert (outcome.returncode, "WITNESS-11" in outcome.stderr) == (2, True), outcome


def test_a_caller_that_does_not_ask_for_witnesses_is_refused(log):
    assert load_policy(log.policy()) == log.world.policy
    with pytest.raises(glasslog.OperatingError, match="POLICY-12"):
        load_policy(log.required)


def test_a_witness_that_lags_after_a_rotation_is_named_and_hides_no_withdrawal(log):
    kept, withdrawn = log.release(1), log.release(2)
    before = cosign(log.world.note)
    log.world.change(renew=NAMES)
    log.attest(LAB, withdraw(log.latest))
    updated, mirror = log.top / "updated", log.serve(before)
    assert run_cli("log", "policy", "update", "--policy", log.required, "--log", mirror, "-o", updated).returncode == 0
    for policy in (log.required, updated):
        assert verify(withdrawn, policy, "--log", mirror)[:2] == (1, ["withdrawn"])
    assert verify(kept, updated, "--log", mirror)[:2] == (2, ["WITNESS-11"])
    for command, status in ((("audit",), 3), (("log", "list"), 2)):
        done = run_cli(*command, "--log", mirror, "--policy", updated)
        assert (done.returncode, "a.example/w, b.example/w" in done.stdout + done.stderr) == (status, True), done
    with pytest.raises(LightError, match=r"WITNESS-11 .*a\.example/w"):
        LightClient.open(log.top / "light", policy=updated).update(mirror)


def test_a_tlog_proof_has_the_witnessed_checkpoint_if_that_covers_the_entry(log):
    log.release(1)
    witnessed, early = cosign(log.world.note), log.world.state.size - 3
    log.release(2)
    mirror, leaf, proof = log.serve(witnessed), log.top / "leaf", log.top / "proof"
    for entry, status in ((early, 0), ("latest", 1)):
        made = run_cli("log", "prove", entry, "--log", mirror, "--format", "tlog-proof", "--leaf", leaf, "-o", proof)
        assert made.returncode == 0, made.stderr
        assert run_cli("verify", proof, "--content", leaf, "--policy", log.required).returncode == status
        assert run_cli("verify", proof, "--content", leaf, "--policy", log.policy()).returncode == 0
