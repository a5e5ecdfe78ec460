"""`--trust` reaches every way of reading a log, and a name that stands for nobody is an error."""

import json
import re
import shutil
from dataclasses import replace

import pytest

import glasslog
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.examiner_results import Replay, ReplayedSegment
from glasslog.predicates.field_types import HEAD, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.release import Release
from glasslog_api.publish.submission import make_proof
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_reader.auditing.auditor import AuditOptions, open_auditor
from glasslog_reader.log_view import open_lookup
from reader.auditing.test_reused_results import PicklingExecutor
from support import claims_ledger
from support.approved_models import COMMIT, make_pin
from support.audit_ledger import LAB, OTHER_LAB, make_validator
from support.claims_ledger import fixes, names, root
from support.command_line import run_cli
from support.hub_server import serve_hub
from support.monitored_log import THIRD_LAB, MonitoredLog
from support.monitored_log import model as attest_model
from verdict.downloads import get_download

VALIDATOR, PUBLISHER, MISSPELT = "institute-0.example", "publisher", "thrid.example"
DIVERGED = ["replay-diverged"]


class ReplayedLog(MonitoredLog):
    """`LAB` has released `model`. The replay of its run by `examiner` diverged, and is in its proof file."""

    def __init__(self, folder, examiner):
        super().__init__(folder, governs=True)
        download = get_download("tensors-1-plain")
        self.folder, self.model, self.examiner = folder, download.write(folder), examiner
        indices = self._release(download.measured)
        replay = Replay(
            run=fixes(HEAD, "run"),
            beacon=Resource(digest={"sha256": self.world.state.root}),
            segments=1,
            sampled=(ReplayedSegment(segment=fixes(HEAD, "segment"), outcome="diverged"),),
            detection_probability="1",
            outcome="diverged",
            same_environment="same",
        ).statement(Subject("run", {HEAD: root("run")}))
        if examiner == PUBLISHER:
            publisher = self.admit("auditor", THIRD_LAB)
            self.examiner = publisher.id.hex()
            indices += self.relay(publisher, replay)
        else:
            indices += self.add(examiner, replay)
        self.publish()
        with open_lookup(self.site, self.policy) as lookup:
            entries = [lookup.entry(index) for index in indices]
            proof = make_proof(lookup, entries, entries[-2], download.measured, [])
        (self.model / "glasslog.proof").write_bytes(proof.encode())

    def _release(self, measured):
        weights = {TENSORS: measured.content_root}
        run, about = claims_ledger.run("run", "noise")(None)
        segment, _ = claims_ledger.segment("segment", "run", 1, (1, 5), "run", "end", closed="finished")(None)
        segment = replace(segment, params_root=Commitment(digest=weights))
        model = make_model_attestation(make_model(measured, name="model", license="MIT"))[0]
        release = Release(
            purl="pkg:generic/model@1",
            version="1",
            model=Resource(digest={STATEMENT: statement_id(model)}),
            runs=(names(HEAD, "run"),),
            license="MIT",
            placed="2027-01-01",
            access="weights",
        ).statement(*list_subjects(model))
        last = segment.statement(Subject("segment", {HEAD: root("segment"), **weights}))
        return self.add(LAB, run.statement(about), last, model, release)

    def verify(self, **options):
        return glasslog.verify(self.model, publisher=LAB, policy=self.policy, **options)

    def list_warnings(self, **options):
        return [warning.code for warning in self.verify(**options).warnings]

    def list_refusals(self, **options):
        with pytest.raises(glasslog.VerificationError) as raised:
            self.verify(**options)
        return [reason.code for reason in raised.value.reasons]

    def run(self, *words):
        return run_cli(*words, "--log", self.site, "--policy", self.policy)

    def write_allowlist(self, rule=None, **keys):
        path = self.folder / "allowlist.json"
        path.write_text(json.dumps({"max_age": 10**10, **keys, "allow": [{"publishers": LAB, **(rule or {})}]}))
        return path


@pytest.fixture(params=[THIRD_LAB, PUBLISHER])
def log(request, tmp_path):
    return ReplayedLog(tmp_path, request.param)


def test_verify_counts_a_replay_only_if_its_author_is_named(log):
    for source in ({"log": log.site, "max_age": 10**10}, {"offline": True}):
        assert log.list_warnings(**source) == log.list_warnings(trust=OTHER_LAB, **source) == []
        assert log.list_refusals(trust=[log.examiner.upper()], **source) == DIVERGED


def test_a_validators_replay_in_a_proof_counts_also_after_the_validators_change(tmp_path):
    log = ReplayedLog(tmp_path, VALIDATOR)
    assert log.list_warnings(offline=True) == DIVERGED
    log.world.change([make_validator(4, governs=True)], [VALIDATOR])
    log.publish()
    assert (
        run_cli(
            "log", "policy", "update", "--policy", log.policy, "--log", log.site, "-o", tmp_path / "updated"
        ).returncode
        == 0
    )
    log.policy = tmp_path / "updated"
    assert log.list_warnings(offline=True) == DIVERGED


def test_a_former_member_can_be_named(tmp_path):
    log = ReplayedLog(tmp_path, THIRD_LAB)
    log.world.change([], [THIRD_LAB])
    log.publish()
    assert log.list_refusals(log=log.site, max_age=10**10, trust=THIRD_LAB) == DIVERGED


def test_an_allowlist_names_examiners_for_verdicts_and_inventories(log):
    for keys, status, verdict in (({}, 0, "allowed"), ({"trust": log.examiner}, 1, "refused")):
        allowlist = "--allowlist", log.write_allowlist(**keys)
        assert log.run("verify", log.model, *allowlist).returncode == status
        assert f'"verdict": "{verdict}"' in log.run("log", "list", *allowlist, "--json").stdout


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


def test_a_named_examiners_finding_reaches_a_pinned_model_in_the_hub_cache(tmp_path, hub):
    log, folder = MonitoredLog(tmp_path), (download := get_download("tensors-1-plain")).write(tmp_path)
    shutil.copytree(folder, hub.cache / "models--org--model" / "snapshots" / COMMIT)
    log.add(OTHER_LAB, attest_model("source"))
    log.add(LAB, make_pin(folder, "org/model"))
    finding, weights = claims_ledger.evidence("model", "source")(None)[0], {TENSORS: download.measured.content_root}
    log.add(THIRD_LAB, replace(finding, suspect=Resource(digest=weights)).statement(Subject("model", weights)))
    log.publish()
    options = "--pinned-by", LAB, "--strict", "--log", log.site, "--policy", log.policy, "--max-age", 10**10
    for what in (folder, "--hub-cache"):
        assert run_cli("verify", what, *options).returncode == 0
        assert run_cli("verify", what, *options, "--trust", THIRD_LAB).returncode == 1


def test_the_option_can_only_tighten_an_allowlist(log):
    def verify(**contents):
        return log.run("verify", log.model, "--allowlist", log.write_allowlist(**contents), "--trust", log.examiner)

    assert verify().returncode == verify(rule={"require": "replay"}, trust=log.examiner).returncode == 1
    assert "--trust would loosen" in verify(rule={"require": "replay"}, trust=OTHER_LAB).stderr


def test_resumed_and_cluster_audits_follow_the_named_examiners(log):
    def audit(**options):
        return glasslog.audit(log.site, policy=log.policy, processes=1, **options).to_dict()["judgement"]

    without, trusting = audit(), audit(trust=log.examiner)
    assert (without["result"] == "contradictory", trusting["result"]) == (False, "contradictory")
    for trust, expected in ((None, without), (log.examiner, trusting), (log.examiner, trusting), (None, without)):
        assert audit(trust=trust, state=log.folder / "audit.state") == expected
    with open_auditor(AuditOptions(1, trust=(log.examiner,))) as auditor:
        report = auditor.audit(log.world.source(), "log", log.world.policy, auditor.claims())
        auditor.cluster = PicklingExecutor(100)
        assert auditor.check_claims(report).to_value()["rules"] == trusting["rules"]


@pytest.mark.extended
def test_a_report_names_its_examiners_and_is_reproduced_with_them(log):
    bundle, page = log.folder / "report.zip", log.folder / "report.html"
    request = "log", "report", "--question", "Why?", "--policy-source", "mail", "--model", log.model, "--json"
    assert log.run(*request).json["result"] != "contradictory"
    assert log.run(*request, "--trust", log.examiner, "--bundle", bundle, "-o", page).json["result"] == "contradictory"
    assert f"chose to count those of {log.examiner}" in re.sub("<.*?>", "", page.read_text())
    assert run_cli("log", "report", "--replay", bundle, "--json").json["identical"]
    assert "REPORT-01" in run_cli("log", "report", "--replay", bundle, "--trust", LAB).stderr


def test_a_monitor_weighs_old_results_again_when_an_examiner_is_named(log):
    def summarize(*options):
        alerts = log.check("--depends-on", log.model, "--allowlist", log.write_allowlist(), *options).alerts
        levels = [(alert["details"].get("objection") or {}).get("level") for alert in alerts]
        return sorted(alert["kind"] for alert in alerts), "refusal" in levels

    assert summarize() == (["allowed", "finding"], False)
    assert summarize("--trust", log.examiner) == (["finding", "refused"], True)


def test_a_name_that_stands_for_nobody_is_never_ignored(tmp_path):
    log = ReplayedLog(tmp_path, THIRD_LAB)
    for command in (
        ("verify", log.model, "--publisher", LAB),
        ("model", "assess", log.model),
        ("model", "assess", log.model, "--indexed"),
        ("model", "match", log.model),
        ("audit",),
        ("log", "report", "--question", "Why?", "--policy-source", "mail"),
        ("monitor", "--once", "--state", log.state),
    ):
        for name, text in ((MISSPELT, f"if you mean {THIRD_LAB}"), ("0" * 64, "nor a publisher"), ("", "nor a publ")):
            outcome = log.run(*command, "--trust", name)
            assert (outcome.returncode, text in outcome.stderr) == (2, True), (command, outcome.stderr)
    assert "ASSESS-04" in log.run("log", "list", "--allowlist", log.write_allowlist(trust=MISSPELT)).stderr
    assert MISSPELT in " ".join(log.verify(offline=True, trust=MISSPELT).notes)
