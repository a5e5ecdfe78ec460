"""What `verify --log` says of a release beyond its files: refusals, warnings and notes (specs/protocol/verdict.md).

These are the cases that a user would describe. tests/verdict compares all readers on generated logs.
"""

import json
import shutil
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

import glasslog
from glasslog.encoding.statement import from_json
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.publishers import Admission, Quota
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.statements import make_admission
from glasslog_api.verify.rules import checkpoint_age as verifying
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import key_of
from support.command_line import run_cli
from support.monitored_log import THIRD_LAB, MonitoredLog, withdraw
from support.published_models import save_model, train

DAY = 86_400


class Scene(MonitoredLog):
    """A log in the current folder, with real models. It is published again before each question."""

    def __init__(self):
        super().__init__(Path())

    def release(self, author, folder, title, *, base=None, **options):
        """Log what `publish` would, as a member or publisher; return the model and release attestations."""
        planned = glasslog.publish(folder, name=title, dry_run=True, **{"license": "MIT", "run": False, **options})
        *others, model, release = [from_json(json.dumps(each.statement)) for each in planned.attestations]
        if base is not None:
            predicate = replace(Model.read(model), base_model=(base,), base_model_relation="quantized")
            model = predicate.statement(*list_subjects(model))
            cited = Resource(digest={STATEMENT: statement_id(model)})
            release = replace(Release.read(release), model=cited).statement(*list_subjects(release))
        (self.add if isinstance(author, str) else self.relay)(author, *others, model, release)
        return model, release

    def verify(self, folder, publisher=LAB, **options):
        self.publish()
        return glasslog.verify(folder, publisher=publisher, policy=self.policy, log=self.site, **options)

    def refuse(self, folder, publisher=LAB, **options):
        with pytest.raises(glasslog.VerificationError) as raised:
            self.verify(folder, publisher, **options)
        return raised.value

    def run(self, *words):
        self.publish()
        return run_cli(*words, "--log", self.site, "--policy", self.policy)


@pytest.fixture
def scene(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Scene()


def codes(reasons):
    return [reason.code for reason in reasons]


def weights(name):
    return save_model(Path(name), name)


def joblib(name, content=b"weights", card="A model."):
    Path(name).mkdir()
    Path(name, "model.joblib").write_bytes(content * 10)
    Path(name, "README.md").write_text(card)
    return Path(name)


def cite(model, *, by_id=True):
    digest = {name: value for name, value in list_subjects(model)[0].digest.items() if name == TENSORS}
    return Resource(digest=digest | ({STATEMENT: statement_id(model)} if by_id else {}))


def release(scene, author, name, **options):
    return scene.release(author, weights(name), f"{name}@1", fingerprint=False, **options)


def test_every_reader_names_the_withdrawn_release_of_a_cited_grandparent(scene):
    base, base_release = release(scene, LAB, "base")
    tuned, _ = release(scene, OTHER_LAB, "tuned", base=cite(base))
    release(scene, THIRD_LAB, "small", base=cite(tuned))
    (parent,) = scene.verify("small", THIRD_LAB, strict=True).release.logged_bases
    assert (parent.publisher, parent.name, parent.license, parent.cited) == (OTHER_LAB, "tuned", "MIT", True)

    (index,) = scene.add(LAB, withdraw(base_release, description="Backdoored."))
    assert codes(scene.refuse("small", THIRD_LAB).reasons) == ["source-withdrawn"]
    verified = scene.verify("small", THIRD_LAB, accept=index)
    (objection,) = verified.objections
    assert (objection["code"], objection["level"], objection["indices"]) == ("source-withdrawn", "refusal", [index])
    assert "Backdoored." in verified.warnings[0].fact

    text = scene.run("verify", "small", "--publisher", THIRD_LAB, "--accept", index)
    assert (text.returncode, text.stdout.splitlines()[1].split()[0]) == (0, "WARNING")
    assert "withdrawals  none in " not in text.stdout
    assert f"tuned@1 by {OTHER_LAB} (MIT)" in text.stdout
    for command in ("assess", "lineage"):
        assert scene.run("model", command, "small", "--json").json["release_status"][0]["objections"] == [objection]
    assert "[source-withdrawn]" in scene.run("model", "lineage", "small").stdout
    assert "[source-withdrawn]" in scene.run("model", "assess", "small", "--verbose").stdout
    heading, why, *_ = scene.run("model", "assess", "small").stdout.splitlines()
    assert heading == f"FLAGGED: small@1 by {THIRD_LAB}"
    assert all(fact in why for fact in (f"{LAB} withdrew", "base@1", "safety", "Backdoored."))
    (alert,) = scene.monitor("--depends-on", "small").alerts
    assert (alert["kind"], alert["details"]["objection"]) == ("withdrawal", objection)


@pytest.mark.parametrize(
    ("reason", "by_id", "code"), [("superseded", True, "source-replaced"), ("safety", False, "uncited-withdrawal")]
)
def test_a_replaced_or_uncited_base_is_only_a_note(scene, reason, by_id, code):
    base, base_release = release(scene, LAB, "base")
    release(scene, OTHER_LAB, "tuned", base=cite(base, by_id=by_id))
    scene.add(LAB, withdraw(base_release, reason))
    verified = scene.verify("tuned", OTHER_LAB, strict=True)
    assert ([each["code"] for each in verified.objections], len(verified.notes)) == ([code], 1)


def test_a_corrected_base_that_is_later_withdrawn_for_cause_still_refuses(scene):
    base, mistaken = release(scene, LAB, "base")
    release(scene, OTHER_LAB, "tuned", base=cite(base))
    scene.add(LAB, withdraw(mistaken, "error"))
    assert [each["code"] for each in scene.verify("tuned", OTHER_LAB).objections] == ["source-replaced"]
    Path("base/README.md").write_text("A corrected card.")
    _, corrected = scene.release(LAB, "base", "base@1", fingerprint=False)
    scene.add(LAB, withdraw(corrected))
    assert codes(scene.refuse("tuned", OTHER_LAB).reasons) == ["source-withdrawn"]


def test_releasing_withdrawn_files_again_leaves_a_note(scene):
    _, first = release(scene, LAB, "model")
    scene.add(LAB, withdraw(first, "rights"))
    again, _ = scene.release(LAB, "model", "model@2", fingerprint=False)
    release(scene, OTHER_LAB, "tuned", base=cite(again))
    assert [each["code"] for each in scene.verify("model", strict=True).objections] == ["other-release-withdrawn"]
    assert scene.verify("tuned", OTHER_LAB).warnings == ()


def test_a_refusal_names_the_successor(scene):
    _, old = release(scene, LAB, "old")
    _, new = release(scene, LAB, "new")
    scene.add(LAB, withdraw(old, "superseded", superseded_by=Resource(digest={STATEMENT: statement_id(new)})))
    error = scene.refuse("old")
    assert ([each["code"] for each in error.objections], "new@1" in error.next_step) == (
        ["withdrawn", "successor"],
        True,
    )
    scene.add(LAB, withdraw(new))
    assert "also withdrew its successor new@1" in scene.refuse("old").next_step


def test_only_f_plus_one_validators_discredit_another_members_key(scene):
    def report(member):
        notice = CompromiseNotice(key=key_of(LAB), use="blocks", since="2020-01-01T00:00:00Z", cause="theft")
        scene.add(member, notice.statement(Subject(LAB, dict(key_of(LAB).digest))))

    release(scene, LAB, "model")
    assert scene.monitor("--depends-on", "model").alerts == []
    first, second, *_ = (member.name for member in scene.world.membership.validators)
    for member in (OTHER_LAB, THIRD_LAB, first, first):
        report(member)
    assert scene.verify("model").objections == ()
    report(second)
    assert codes(scene.refuse("model").reasons) == ["key-compromised"]
    objections = [alert["details"].get("objection") for alert in scene.monitor("--depends-on", "model").alerts]
    assert [objection["code"] for objection in objections if objection] == ["key-compromised"]


def test_a_model_without_a_content_root_is_identified_by_its_weights_files(scene):
    scene.release(LAB, joblib("candidate"), "candidate@1")
    model, _ = scene.release(LAB, joblib("final", card="Another card."), "final@1")
    scene.release(LAB, joblib("other", b"others"), "other@1")
    release(scene, OTHER_LAB, "child", base=cite(model))
    assert scene.run("model", "lineage", "candidate", "--json").json["publisher"] == LAB

    scene.add(LAB, withdraw(model))
    assert codes(scene.refuse("candidate").reasons) == ["withdrawn"]
    assert scene.verify("other").objections == ()
    assert codes(scene.refuse("child", OTHER_LAB).reasons) == ["source-withdrawn"]
    assert [each["refused"] for each in scene.run("model", "assess", "final", "--json").json["release_status"]] == [
        True
    ] * 2
    for watch in (f"{LAB}=name:candidate", "candidate", f"{LAB}=name:cand*"):
        shutil.rmtree(scene.state, ignore_errors=True)
        assert [alert["kind"] for alert in scene.monitor("--depends-on", watch).alerts] == ["withdrawal"], watch
    assert "model  files digest" in scene.run("model", "assess", "final", "--verbose").stdout
    assert "FIND-03" in scene.run("model", "assess", joblib("unknown", b"unknown")).stderr


def test_the_later_of_two_releases_of_one_version_is_refused_until_the_first_is_withdrawn_as_an_error(scene):
    _, first = scene.release(LAB, weights("first"), "m@1", fingerprint=False)
    scene.release(LAB, weights("second"), "m@1", fingerprint=False)
    assert scene.verify("first").objections == ()
    assert codes(scene.refuse("second").reasons) == ["version-conflict"]
    scene.add(LAB, withdraw(first, "error"))
    assert scene.verify("second").objections == ()


def test_a_suspension_refuses_and_a_sponsors_mark_refuses_later_releases_by_name_and_id(scene):
    acme = scene.admit("acme")
    release(scene, acme, "honest")
    stolen_at = len(scene.world.leaves)
    scene.add(LAB, acme.key_set(serial=2**63 - 1))  # no later key set can disown the thief's key
    release(scene, acme, "stolen")
    scene.add(LAB, acme.admission(status="suspended"))
    assert codes(scene.refuse("stolen", acme.name).reasons) == ["suspended"]

    quota = Quota(entries_per_day=0, bytes_per_day=0)
    scene.add(
        LAB, make_admission(acme.name, acme.id, Admission(status="suspended", quota=quota, compromised_from=stolen_at))
    )
    scene.add(LAB, acme.admission())
    for identity in (acme.name, acme.id.hex()):
        assert codes(scene.refuse("stolen", identity).reasons) == ["name-compromised"]
        assert scene.verify("honest", identity).objections == ()


@pytest.mark.usefixtures("real_age_limits")
def test_an_old_copy_gives_no_verdict_beyond_the_maximum_age(scene, monkeypatch):
    _, released = release(scene, LAB, "model")
    signed = scene.world.state.time / 1_000
    monkeypatch.setattr(verifying, "time", SimpleNamespace(time=lambda: signed + 2 * DAY))
    assert scene.verify("model", max_age=3 * DAY, strict=True).warnings == ()
    for limit in (None, DAY):
        error = scene.refuse("model", max_age=limit)
        assert (error.status, codes(error.reasons)) == (2, ["stale-checkpoint"])
    assert scene.refuse(weights("later")).status == 2, "an old copy may lack a release"
    for invalid in (0, float("nan")):
        assert codes(scene.refuse("model", max_age=invalid).reasons) == ["VERIFY-06"]
    scene.add(LAB, withdraw(released))
    assert scene.refuse("model", max_age=DAY).status == 1, "an old copy can still refuse"


def test_any_of_several_publishers_is_accepted(scene):
    _, released = release(scene, LAB, "model")
    for publishers in ([LAB, OTHER_LAB], [OTHER_LAB, LAB]):
        options = [word for publisher in publishers for word in ("--publisher", publisher)]
        assert scene.run("verify", "model", *options).returncode == 0
    assert codes(scene.refuse("model", [OTHER_LAB, THIRD_LAB]).reasons) == ["wrong-publisher"]
    assert codes(scene.refuse("model", [LAB, ""]).reasons) == ["VERIFY-06"]
    scene.add(LAB, withdraw(released))
    assert codes(scene.refuse("model", [OTHER_LAB, LAB]).reasons) == ["withdrawn"]

    scene.release(OTHER_LAB, "model", "copy@1", fingerprint=False)
    assert codes(scene.refuse("model", [OTHER_LAB, LAB]).reasons) == ["other-publisher-withdrew"]
    assert scene.verify("model", OTHER_LAB).warnings == ()


def test_a_required_run_names_the_self_reported_step_and_an_option_accepts_it(scene):
    trained, _ = scene.release(LAB, train("trained"), "trained@1", run=None, fingerprint=False)
    release(scene, OTHER_LAB, "small", base=cite(trained))
    release(scene, OTHER_LAB, "uncited", base=cite(trained, by_id=False))
    (reason,) = scene.refuse("small", OTHER_LAB, require="run").reasons
    assert (reason.code, "(quantized) is self-reported" in reason.fact) == ("no-run", True)
    assert scene.verify("small", OTHER_LAB, require="run", allow_self_reported=True).release.name == "small"
    assert codes(scene.refuse("small", OTHER_LAB, require="replay", allow_self_reported=True).reasons) == ["no-replay"]
    assert codes(scene.refuse("uncited", OTHER_LAB, require="run", allow_self_reported=True).reasons) == ["no-run"]


def test_an_authors_name_cannot_pass_for_the_verdicts_own_words(scene):
    name = f"m, released by {OTHER_LAB} (log index 3)"
    scene.release(LAB, weights("model"), f"{name}@1", fingerprint=False, as_is=True)
    assert scene.run("verify", "model", "--publisher", LAB).stdout.startswith(
        f"VERIFIED: {name!r}@1, released by {LAB}"
    )
    scene.release(LAB, weights("other"), "m”. It was checked, as “safe@1", fingerprint=False, as_is=True)
    for command in ("assess", "lineage"):
        assert "m”. It was checked" not in scene.run("model", command, "other").stdout.replace("'m”", "")


@pytest.mark.parametrize(("reason", "is_refused"), [("error", False), ("superseded", True), ("safety", True)])
def test_a_withdrawal_by_content_root_reaches_later_releases_unless_it_is_an_error(scene, reason, is_refused):
    model, _ = release(scene, LAB, "model")
    root = cite(model, by_id=False)
    withdrawal = Withdrawal(target=root, reason=reason, since="2027-01-15").statement(Subject("model", root.digest))
    scene.add(OTHER_LAB, withdrawal)
    assert scene.verify("model").objections == (), "only the author can withdraw"
    scene.add(LAB, withdrawal)
    assert codes(scene.refuse("model", name="model@1").reasons) == ["withdrawn"]
    scene.release(LAB, "model", "model@2", fingerprint=False)
    assert (scene.run("verify", "model", "--publisher", LAB, "--name", "model@2").returncode == 1) is is_refused


def test_the_monitor_matches_patterns_and_reports_an_empty_watchlist_and_a_damaged_state(scene):
    release(scene, OTHER_LAB, "Summar1ser-large")
    assert [alert["kind"] for alert in scene.monitor("--own", "name:summariser*").alerts] == ["name"]
    assert [alert["kind"] for alert in scene.check("--depends-on", f"{LAB}=name:translator*").alerts] == ["unmatched"]
    Path("empty.toml").write_text("depends_on = []\n")
    assert scene.check("--watchlist", "empty.toml").status == 2
    (scene.state / "trusted").write_bytes(b"")
    damaged = scene.check()
    assert (damaged.status, "MONITOR-02" in damaged.errors) == (2, True)
