"""Every reader works with a trust policy of any epoch, and with no other keys (light-client.md, U10 and U11)."""

import json
import shutil
import zipfile
from collections import Counter
from copy import copy
from dataclasses import replace
from hashlib import sha256

import pytest

from glasslog.bundle.builder import make_dated_bundle
from glasslog.light.errors import LightError
from glasslog.trust.policy import write_addresses
from glasslog_reader.light import LightClient
from support.audit_ledger import LAB, World, make_validator
from support.command_line import run_cli
from support.monitored_log import MonitoredLog, model
from support.released_log import ReleasedLog, verify
from support.witnessed_log import WitnessedReleases, cosign
from surface.stored import COMMITS, read_expected, unpack_sample

NAMES = [f"institute-{number}.example" for number in range(4)]
ME = ("--me", LAB)
REPORT = ("log", "report", "--question", "Is it intact?", "--policy-source", "by hand")


@pytest.fixture
def log(tmp_path):
    return begin(tmp_path / "log")


def begin(folder):
    """Return a log with one entry, and a policy with addresses. Every call gives the same keys and history."""
    log = MonitoredLog(folder, governs=True)
    log.policy.write_bytes(write_addresses(log.world.policy, {NAMES[0]: "https://log.example"}).format())
    grow(log)
    return log


def grow(log):
    (index,) = log.add(LAB, model(f"model-{log.world.state.size}"))
    log.publish()
    return index


def rotate(log, names=NAMES):
    log.world.change(renew=names)
    return grow(log)


def update(log, earlier="keep"):
    output = log.policy.with_name(f"{earlier}.policy")
    outcome = run_cli(
        "log", "policy", "update", "--policy", log.policy, "--log", log.site, "-o", output, "--earlier-epochs", earlier
    )
    assert outcome.returncode == 0, outcome.stderr
    return output


def prove(log):
    return make_dated_bundle(log.world.reader(), log.world.state.size - 3)


def open_client(log, policy):
    return LightClient.open(log.site.with_name("light"), policy=policy)


def publish_without_first(log):
    log.world.publish(signers=(1, 2, 3))
    (log.site / "checkpoint").write_bytes(log.world.note)


def run_readers(log, policy):
    """Return the exit status of each command that reads the log without a light client's state."""
    top = log.site.parent
    (top / "entry.bundle").write_bytes(prove(log))
    commands = {
        "sync": ("log", "mirror", "sync", top / "mirror", "--site", "--log", log.site),
        "audit": ("audit", "--log", log.site, "--state", top / "audit.state"),
        "list": ("log", "list", "--log", log.site),
        "report": (*REPORT, "--log", log.site),
        "bundle": ("verify", top / "entry.bundle", "--log", log.site),
        "compare": ("log", "compare", log.site, top / "entry.bundle"),
    }
    return {name: run_cli(*words, "--policy", policy).returncode for name, words in commands.items()}


def test_commands_follow_rotations_from_the_first_policy_and_from_an_updated_one(log):
    assert not any(run_readers(log, log.policy).values())
    rotate(log)
    updated, mirror = update(log), log.site.with_name("mirror")
    rotate(log)
    for policy in (log.policy, updated):
        statuses = run_readers(log, policy)
        assert statuses == dict.fromkeys(statuses, 0)
        assert (mirror / "checkpoint").read_bytes() == log.world.note
        assert run_cli("log", "mirror", "check", "--log", mirror, "--policy", policy).returncode == 0


def write_report(log, site, policy, *options):
    """Write a report with its bundle, check that it is reproduced, and return its JSON and the bundle's files."""
    report, bundle = log.with_name("report.json"), log.with_name("report.zip")
    outcome = run_cli(*REPORT, "--log", site, "--policy", policy, "-o", report, "--bundle", bundle, *options)
    assert outcome.returncode == 0, outcome
    replayed = run_cli("log", "report", "--replay", bundle, "--json")
    assert (replayed.returncode, replayed.json["identical"]) == (0, True)
    with zipfile.ZipFile(bundle) as files:
        return json.loads(report.read_text()), files.namelist()


def test_report_embeds_the_given_policy_and_the_proofs_that_lead_from_it(log, monkeypatch):
    top = log.site.parent
    assert run_cli("log", "mirror", "sync", top / "old", "--log", log.site, "--policy", log.policy).returncode == 0
    rotate(log)
    log.world.change([make_validator(number, governs=True) for number in (4, 5, 6)])
    grow(log)
    run_cli("log", "report", "--new-keys", top / "keys")
    options = ("--against", log.site, "--sign-key", top / "keys")
    report, files = write_report(log.site, top / "old", log.policy, *options)
    assert report["log"]["size"] == log.world.state.size
    assert report["policy"] == {
        "digest": sha256(log.policy.read_bytes()).hexdigest(),
        "source": "by hand",
        "validators": 7,
        "quorum": 5,
        "confirms": True,
    }
    assert {"handover/1", "handover/2"} <= {*files}
    known = Counter(key["known_from"] for key in report["keys"] if key["use"].startswith("signs the log"))
    assert known == {"the trust policy": 4, "a transition proof": 7}
    assert run_cli("verify", top / "report.json").returncode == 0
    updated = update(log)
    monkeypatch.setattr("glasslog_reader.light.trust_root.time", lambda: 1 << 40)
    assert run_cli("log", "report", "--replay", top / "report.zip", "--json").json["identical"]
    assert "handover/1" in write_report(log.site, log.site, updated)[1]


def test_attestations_are_read_from_the_log_with_the_first_policy(log):
    index = rotate(log)
    for command in (
        ("export", "cyclonedx", index),
        ("withdrawal", "--about", index, "--reason", "safety", "--since", "2027-03-01", "--dry-run"),
    ):
        outcome = run_cli("attest", *command, "--log", log.site, "--policy", log.policy)
        assert outcome.returncode == 0, outcome


@pytest.mark.parametrize("damage", ["missing", "repair", "self-signed"])
def test_without_a_valid_transition_all_readers_refuse_until_a_person_gives_the_new_policy(log, damage):
    assert log.check(*ME).status == 5
    open_client(log, log.policy).update(log.site)
    index, genuine, path = rotate(log), log.world.hand_overs[1], log.site / "handover/1"
    path.unlink()
    if damage != "missing":
        path.write_bytes(replace(genuine, closing=b"" if damage == "repair" else genuine.opening).encode())
    assert all(run_readers(log, log.policy).values())
    assert not (log.site.with_name("mirror") / "checkpoint").exists()
    assert log.check(*ME).found == [("unreadable", None)]
    with pytest.raises(LightError):
        open_client(log, log.policy).update(log.site)
    log.policy.write_bytes(log.world.policy.format())
    assert open_client(log, log.policy).fetch(log.site, index).author == LAB
    assert [at for kind, at in log.check(*ME).found if kind == "own-entry"] == [index]


def test_policy_from_after_a_repair_is_followed_although_its_keys_signed_before_it(log):
    for names in ([], [], NAMES):
        rotate(log, names)
    (log.site / "handover/2").unlink()
    assert open_client(log, log.policy).update(log.site).checkpoint.size == log.world.state.size


def test_states_continue_while_the_policy_is_replaced_by_newer_and_older_ones(log):
    watcher = copy(log)
    assert watcher.check(*ME).status == 5
    open_client(log, log.policy).update(log.site)
    for earlier in ("keep", None, "none", None):
        index = rotate(log)
        watcher.policy = update(log, earlier) if earlier else log.policy
        assert [at for kind, at in watcher.check(*ME).found if kind != "members"] == [index]
        assert watcher.check(*ME) == (0, [], "")
        assert open_client(log, watcher.policy).fetch(log.site, index).author == LAB
    watcher.policy = update(log)
    assert watcher.check(*ME) == (0, [], "")


@pytest.mark.parametrize("has_followed", [False, True])
def test_state_does_not_restore_keys_that_the_policy_dropped(log, tmp_path, has_followed):
    old, thief = prove(log), begin(tmp_path / "thief")
    log.check(*ME)
    open_client(log, log.policy).update(log.site)
    rotate(log)
    if has_followed:
        log.check(*ME)
        open_client(log, log.policy).update(log.site)
    while thief.world.state.size <= log.world.state.size:
        grow(thief)
    kept, dropped = update(log), update(log, "none")
    assert "epoch 1" in open_client(log, kept).verify(old).note
    for policy, bundle in ((kept, prove(thief)), (dropped, old)):
        with pytest.raises(LightError, match="LIGHT-04"):
            open_client(log, policy).verify(bundle)
    thief.world.change([make_validator(number, governs=True) for number in (4, 5, 6, 7)], NAMES)
    grow(thief)
    for log.policy in (kept, dropped):
        with pytest.raises(LightError):
            open_client(log, log.policy).update(thief.site)
        run = log.check(*ME, log=thief.site)
        assert (run.status in (2, 3), "own-entry" in dict(run.found)) == (True, False)
        assert all(run_readers(thief, log.policy).values())
    open_client(log, dropped).update(log.site)
    with pytest.raises(LightError, match="LIGHT-04"):
        open_client(log, None).verify(old)


def test_new_policy_does_not_make_a_client_forget_its_checkpoint(log, tmp_path):
    other = begin(tmp_path / "other")
    grow(log)
    open_client(log, log.policy).update(log.site)
    rotate(other)
    with pytest.raises(LightError, match="LIGHT-06"):
        open_client(log, update(other)).update(other.site)


@pytest.mark.parametrize("first", ["update", "bundle"])
def test_client_that_first_sees_only_unchanged_keys_learns_the_rotated_one(log, first):
    rotate(log, NAMES[:1])
    publish_without_first(log)
    client = open_client(log, log.policy)
    if first == "update":
        client.update(log.site)
    else:
        client.verify(prove(log))
    index = grow(log)
    assert client.verify(prove(log), None if first == "update" else log.site).index == index


def test_witnesses_are_still_required_after_a_rotation(tmp_path):
    log = WitnessedReleases(tmp_path)
    log.world.change(renew=NAMES)
    log.attest(LAB, model("later"))
    for note, status in ((cosign(log.world.note), 0), (cosign(log.world.note, a=1), 3)):
        for command in (("log", "witness", "check"), ("audit",)):
            assert run_cli(*command, "--log", log.serve(note), "--policy", log.required).returncode == status
    write_report(tmp_path / "report", log.serve(cosign(log.world.note)), log.required)


def test_verify_remembers_a_log_under_either_policy(tmp_path):
    log = ReleasedLog(World(governs=True), tmp_path)
    released, first = log.release(1), log.policy()
    assert verify(released, first, "--log", log.mirror())[0] == 0
    log.world.change(renew=NAMES)
    for policy in (log.policy(), first):
        assert verify(released, policy, "--log", log.mirror())[0] == 0


@pytest.mark.extended
@pytest.mark.parametrize("is_misplaced", [False, True])
def test_states_and_mirrors_of_release_0_6_continue(tmp_path, is_misplaced):
    """A misplaced state has the first epoch's keys under the second epoch's number, and 0.6.0 cannot continue it."""
    stored = unpack_sample(COMMITS["0.6.0"], "reader_states", tmp_path) / ("misplaced" if is_misplaced else "usual")
    expected = read_expected(stored)
    before, index = set(expected["alerts"]), expected["new_entry"]
    log = begin(tmp_path / "log")  # only for its paths and its monitor: the stored files replace its own
    shutil.rmtree(tmp_path / "log")
    stored.rename(tmp_path / "log")
    mirror, note = log.site.with_name("mirror"), (log.site / "checkpoint").read_bytes()
    assert (mirror / "checkpoint").read_bytes() != note
    sync = ("log", "mirror", "sync", mirror, "--log", log.site, "--policy", log.policy)
    assert (run_cli(*sync).returncode, (mirror / "checkpoint").read_bytes()) == (0, note)
    if not is_misplaced:
        log.policy = update(log)
    run = log.check(*ME)
    assert [at for kind, at in run.found if kind != "members"] == [index]
    assert before
    assert before.isdisjoint(alert["id"] for alert in run.alerts)
    assert open_client(log, log.policy).fetch(mirror, index).author == LAB
