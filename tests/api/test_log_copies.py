"""An old, forked or partly witnessed copy of the log never hides a withdrawal (verdict.md, VD6 and VD9; N10)."""

import os
import shlex
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from glasslog.trust.witness_protocol import demand_witnesses
from glasslog_api.verify.rules import checkpoint_age
from glasslog_reader.light.state_file import StateFile
from support.approved_models import ApprovedModels, codes
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.monitored_log import withdraw
from support.witnessed_log import cosign, make_key

DAY = 86_400


class CopiedLog(ApprovedModels):
    def copy(self, name):
        """Keep the present mirror in a folder of this name."""
        self.publish()
        return shutil.copytree("site", name, symlinks=True)

    def check(self, model, log="site", **options):
        """Return the status and the codes of the reasons."""
        self.verdict = self.ask(model, **{"pinned_by": LAB, "policy": "policy", "log": log} | options)
        return self.verdict["status"], codes(self.verdict)

    def witness(self):
        """Have the witnesses cosign the present checkpoint, and write the policy `witnessed` that requires them."""
        self.publish()
        now = int(self.signed_at)
        Path("site/witnessed").mkdir(exist_ok=True)
        Path("site/witnessed/checkpoint").write_bytes(cosign(self.world.note, a=now, b=now).format())
        policy = demand_witnesses(self.world.policy, {name: [make_key(name)] for name in "ab"}, 2)
        Path("witnessed").write_bytes(policy.format())


@pytest.fixture
def log(tmp_path, monkeypatch, real_age_limits):
    monkeypatch.chdir(tmp_path)
    made = CopiedLog()
    monkeypatch.setattr(checkpoint_age, "time", SimpleNamespace(time=lambda: made.signed_at))
    return made


def list_state_files():
    return list(Path(os.environ["XDG_STATE_HOME"]).rglob("[0-9a-f]*.v1"))


def test_an_unwitnessed_withdrawal_counts_and_an_unwitnessed_pin_does_not(log):
    base, _, _ = log.pin(LAB, "base"), log.pin(LAB, "tuned", bases=["org/base"]), log.pin(LAB, "other")
    log.witness()
    (index,) = log.add(LAB, withdraw(base))
    log.pin(LAB, "late")
    assert log.check("base", policy="witnessed") == (1, ["withdrawn"])
    assert log.check("tuned", policy="witnessed") == (1, ["source-withdrawn"])
    assert log.check("tuned", policy="witnessed", accept=index) == (0, [])
    assert [warning["code"] for warning in log.verdict["warnings"]] == ["source-withdrawn"]
    assert log.check("other", policy="witnessed", strict=True) == (0, [])
    assert log.check("late", policy="witnessed") == (1, ["not-pinned"])


@pytest.mark.parametrize("is_withdrawal_witnessed", [False, True])
def test_a_withdrawn_pin_is_replaced_only_by_a_witnessed_one(log, is_withdrawal_witnessed):
    pin = log.pin(LAB, "model")
    log.witness()
    log.add(LAB, withdraw(pin, "superseded"))
    if is_withdrawal_witnessed:
        log.witness()
    log.pin(LAB, "model", commit="d" * 40)
    assert log.check("model") == (0, [])
    assert log.check("model", policy="witnessed")[0] == 1
    log.witness()
    assert log.check("model", policy="witnessed") == (0, [])


def test_a_synced_mirror_has_the_unwitnessed_entries_and_renewed_cosignatures(log):
    pin = log.pin(LAB, "model")
    log.witness()
    syncing = ("log", "mirror", "sync", "--log", "site", "copy", "--policy", "witnessed")
    assert run_cli(*syncing).returncode == 0
    renewed = cosign(log.world.note, a=2**32, b=2**32).format()
    Path("site/witnessed/checkpoint").write_bytes(renewed)
    log.add(LAB, withdraw(pin))
    log.publish()
    assert run_cli(*syncing).returncode == 0
    assert Path("copy/witnessed/checkpoint").read_bytes() == renewed
    assert log.check("model", "copy", policy="witnessed") == (1, ["withdrawn"])


@pytest.mark.parametrize("asked", ["base", "tuned", "other"])
def test_a_lagging_copy_stops_only_the_models_that_a_seen_withdrawal_concerns(log, asked):
    base, _ = log.pin(LAB, "base"), log.pin(LAB, "tuned", bases=["org/base"])
    log.pin(LAB, "other", "org/base", commit="d" * 40) if asked == "base" else log.pin(LAB, "other")
    old = log.copy("old")
    log.add(LAB, withdraw(base))
    log.pin(LAB, "late")
    log.check(asked)
    assert log.check("other", old) == (0, [])
    assert log.check("late", old) == (2, ["not-pinned", "LIGHT-05"])
    assert log.check("base", old) == (2, ["LIGHT-05"])
    if asked != "base":  # there the card's base has another pin, which stands
        assert log.check("tuned", old) == (2, ["LIGHT-05"])

    command, *paths = shlex.split(log.verdict["next"].rpartition(": ")[2])
    assert (command, list(map(Path, paths))) == ("rm", list_state_files())
    Path(*paths).unlink()
    assert log.check("base", old) == (0, [])


def test_a_publishers_withdrawal_is_remembered_although_another_model_was_verified(log):
    publisher = log.admit("maker")
    (_, release), _ = log.release(publisher, "model"), log.release(publisher, "other")
    old, asking = log.copy("old"), {"publisher": publisher.name, "pinned_by": None}
    log.relay(publisher, withdraw(release))
    assert log.check("other", **asking) == log.check("other", old, **asking) == (0, [])
    assert log.check("model", old, **asking) == (2, ["LIGHT-05"])


@pytest.mark.parametrize("entries", [1, 3], ids=["same size", "longer"])
def test_a_fork_gives_no_verdict(log, entries):
    pin, fork = log.pin(LAB, "model"), CopiedLog()
    fork.pin(LAB, "model")
    log.add(LAB, withdraw(pin))
    assert log.check("model")[0] == 1
    for number in range(entries):
        fork.pin(OTHER_LAB, f"filler-{number}")
    assert fork.check("model") == (2, ["LIGHT-06"])
    compared = run_cli(*shlex.split(fork.verdict["next"].split("`")[1])[1:])
    assert compared.returncode == 1


def test_a_shorter_fork_is_noticed_where_it_replaces_a_withdrawal(log):
    pin, fork = log.pin(LAB, "model"), CopiedLog()
    fork.pin(LAB, "model")
    log.add(LAB, withdraw(pin))
    log.pin(LAB, "late")
    assert log.check("late") == (0, [])
    fork.pin(OTHER_LAB, "filler")
    assert fork.check("model") == (2, ["LIGHT-06"])


def test_a_damaged_state_is_reported_and_replaced(log):
    log.pin(LAB, "model")
    log.check("model")
    (path,) = list_state_files()
    path.write_bytes(path.read_bytes().replace(b"[[", b"[[1", 1))
    for is_reported in (True, False):
        assert log.check("model") == (0, [])
        assert any("damaged" in note for note in log.verdict["notes"]) == is_reported


def test_without_a_writable_home_nothing_is_remembered(log, monkeypatch):
    pin, old = log.pin(LAB, "model"), log.copy("old")
    log.add(LAB, withdraw(pin))
    monkeypatch.setenv("XDG_STATE_HOME", str(Path("policy").absolute()))  # a file stops root too
    assert (log.check("model")[0], log.check("model", old)[0]) == (1, 0)


def test_a_slower_run_does_not_overwrite_what_a_faster_one_saw(log, monkeypatch):
    pin, _, old = log.pin(LAB, "model"), log.pin(LAB, "other"), log.copy("old")
    log.add(LAB, withdraw(pin))
    swap = StateFile.swap

    def overtake(*arguments):
        monkeypatch.setattr(StateFile, "swap", swap)
        assert log.check("model")[0] == 1
        return swap(*arguments)

    monkeypatch.setattr(StateFile, "swap", overtake)
    assert log.check("other", old) == (0, [])
    assert log.check("model", old) == (2, ["LIGHT-05"])


@pytest.mark.parametrize(("ahead", "expected"), [(240, []), (360, ["stale-checkpoint"])])
def test_a_checkpoint_from_the_future_has_no_known_age(log, monkeypatch, ahead, expected):
    log.pin(LAB, "model")
    monkeypatch.setattr(checkpoint_age, "time", SimpleNamespace(time=lambda: log.signed_at - ahead))
    assert log.check("model", max_age=DAY) == (2 if expected else 0, expected)
    assert log.check("model") == (2 if expected else 0, expected)


def test_any_policy_of_the_contexts_log_searches_that_log(log, monkeypatch):
    _, release = log.release(LAB, "model")
    log.add(LAB, withdraw(release))
    log.witness()
    monkeypatch.setenv("XDG_CONFIG_HOME", str(Path("home").absolute()))
    assert run_cli("context", "add", "lab", "--log", "site", "--policy", "policy").returncode == 0
    shutil.copy("policy", "copied")
    for policy in ("copied", "witnessed"):
        assert log.check("model", None, publisher=LAB, pinned_by=None, policy=policy) == (1, ["withdrawn"])
    reading, writing = os.pipe()
    with os.fdopen(reading, "rb"):
        with os.fdopen(writing, "wb") as pipe:
            pipe.write(Path("policy").read_bytes())
        assert log.check("model", None, publisher=LAB, pinned_by=None, policy=f"/dev/fd/{reading}")[0] == 1
    allowlist = log.save({"publishers": LAB})
    assert codes(log.ask("model", allowlist=allowlist, policy="copied")) == ["withdrawn"]
