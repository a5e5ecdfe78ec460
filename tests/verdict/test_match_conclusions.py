"""What `model match` prints and logs agrees with what readers and the monitor conclude (fingerprint.md, F15)."""

import json
from dataclasses import replace

import pytest

from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.release import Release
from glasslog_lab.detection.fingerprint.attestations import make_fingerprint_attestation
from support import claims_ledger
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import root
from support.command_line import run_cli
from support.hub_server import HANG_UP, serve_hub
from support.monitored_log import NEVER_STALE, MonitoredLog, model, withdraw
from support.web_server import Reply
from verdict import test_disputes
from verdict.disputes import cite_on_hub
from verdict.record import MODEL, Reference
from verdict.test_disputes import ACCUSED, ACCUSER, BYSTANDER, Scene

pytestmark = pytest.mark.journey
models = test_disputes.models


@pytest.fixture(autouse=True)
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def scene(models, tmp_path):
    return Scene(models, tmp_path)


def begin_with_hub_base(scene, weights="unrelated"):
    scene.begin("near", base=(base := cite_on_hub("upload", scene.root_of(weights))))
    return f"--public hf://acme/upload@{base.commit}"


def match(scene, **options):
    """Return the printed text and whether the suspect is flagged, which that text must have predicted."""
    printed = scene.match(**options)[1]
    is_flagged = scene.read_state() == "FLAGGED"
    assert ("flags “beta”" in printed) == is_flagged, printed
    return printed, is_flagged


def forge(scene, models, author, weights, under):
    signs = WeightFingerprint.read(make_fingerprint_attestation(models[weights][1], "forged"))
    scene.log.log.add(author, signs.statement(Subject("forged", {TENSORS: under})))


def monitor(scene, weights):
    state, watch = ("--state", scene.folder / "state"), ("--depends-on", scene.root_of(weights).hex())
    printed = run_cli("monitor", *scene.read(), *state, *watch, *NEVER_STALE, "--once", "--json").stdout
    return [json.loads(line)["details"]["counts"] for line in printed.splitlines()]


@pytest.mark.parametrize("has_repository", [False, True])
def test_a_base_that_the_hub_does_not_have_explains_nothing(scene, hub, has_repository):
    begin_with_hub_base(scene)
    if has_repository:
        hub.commit("acme/upload", {})
    printed, is_flagged = match(scene)
    assert (is_flagged, "could not be obtained" in printed, "--public" in printed) == (True, True, False)
    assert (sum("acme/upload" in path for _, path in hub.requests), hub.downloads) == (1, [])


@pytest.mark.parametrize("state", ["gated", "offline", HANG_UP, 401, 404, 429, 503])
def test_any_other_base_keeps_a_link_open_until_it_is_measured(scene, hub, state):
    option = begin_with_hub_base(scene)
    if state == "gated":
        commit = hub.commit("acme/upload", {})
        hub.revisions["acme/upload"][option.rpartition("@")[2]] = commit
        hub.gated.add("acme/upload")
    elif state == "offline":
        hub.configure(HF_HUB_OFFLINE=True)
    else:
        hub.troubles["acme/upload"] = [Reply(state)]
    printed, is_flagged = match(scene)
    assert (is_flagged, option in printed) == (False, True)
    assert match(scene, public="unrelated")[1]
    assert sum("acme/upload" in path for _, path in hub.requests) == (state != "offline")


@pytest.mark.parametrize(
    ("author", "weights", "flags"),
    [(None, "unrelated", True), (ACCUSED, "unrelated", True), (BYSTANDER, "unrelated", False), (None, "base", False)],
)
def test_only_a_reliable_fingerprint_shows_that_a_base_is_unrelated(scene, hub, author, weights, flags):
    hub.configure(HF_HUB_OFFLINE=True)
    begin_with_hub_base(scene, weights)
    scene.fingerprint(author or scene.examiner, weights, "upload")
    assert match(scene)[1] == flags


def test_a_rivals_sign_bits_under_an_old_root_give_no_lead(scene, models):
    scene.log.log.add(ACCUSER, model("old"))
    scene.log.log_run(ACCUSED, "beta", scene.root_of("near"), None)
    forge(scene, models, ACCUSER, "near", root("old"))
    scene.publish(ACCUSED, "near", "beta")
    scene.suspect = "near"
    findings, printed = scene.match()
    assert (findings, "get the weights of “forged”" in printed) == ({"forged": "inconclusive"}, True)
    assert scene.read_state() == "NOT FLAGGED"


def test_a_rivals_sign_bits_of_a_base_give_no_lead_against_its_later_fine_tune(scene, models):
    scene.log.log.add(ACCUSER, model("old"))
    scene.log.log_run(ACCUSED, "base", scene.root_of("alpha"), None)
    forge(scene, models, ACCUSER, "alpha", root("old"))
    scene.publish(ACCUSED, "near", "beta", Reference(MODEL, scene.root_of("alpha")))
    scene.suspect = "near"
    assert scene.match()[0] == {"forged": "inconclusive"}


def test_a_third_partys_sign_bits_under_an_earlier_root_give_no_lead(scene, models):
    scene.publish(ACCUSER, "unrelated", "earlier")
    forge(scene, models, BYSTANDER, "alpha", scene.root_of("unrelated"))
    scene.publish(ACCUSED, "near", "beta")
    scene.suspect = "near"
    assert "linked" not in scene.match()[0].values()


def test_an_owners_sign_bits_under_a_later_rivals_root_give_no_lead(scene, models):
    scene.begin("unrelated")
    forge(scene, models, ACCUSER, "alpha", scene.root_of("unrelated"))
    scene.suspect = "alpha"
    assert "linked" not in scene.match()[0].values()


@pytest.mark.parametrize("weights", ["unrelated", "alpha"])
def test_a_further_fingerprint_of_the_reference_does_not_replace_a_lead(scene, models, weights):
    scene.begin("near")
    scene.match()
    forge(scene, models, ACCUSED, weights, scene.root_of("alpha"))
    assert match(scene)[1]


def test_an_untrusted_finding_changes_no_finding_of_the_examiner(scene):
    scene.begin("unrelated")
    validator, before = scene.examiner, scene.match()[0]
    for author, added in ((BYSTANDER, {}), (ACCUSER, {"alpha": "not-linked"})):
        scene.examiner = author
        scene.attest_finding(replace(claims_ledger.finding(None)[0], outcome="inconclusive"))
        assert scene.match(by=validator)[0] == before | added


def test_the_monitor_reports_a_lead_again_when_it_comes_to_count(scene, hub):
    hub.configure(HF_HUB_OFFLINE=True)
    begin_with_hub_base(scene)
    scene.match()
    assert monitor(scene, "near") == [False]
    scene.suspect = "unrelated"
    scene.attest_finding(replace(claims_ledger.finding(None)[0], outcome="inconclusive"))
    assert (monitor(scene, "near"), monitor(scene, "near")) == ([True], [])


def test_the_monitor_counts_a_link_against_the_later_work_if_that_is_the_reference(scene):
    scene.log.log.add(ACCUSER, model("old"))
    scene.publish(ACCUSED, "near", "beta")
    assert monitor(scene, "near") == []
    link, subject = claims_ledger.evidence("old", "other")(None)
    link = replace(link, test="imprint", reference=Resource(digest={TENSORS: scene.root_of("near")})).statement(subject)
    for author, statement, counts in ((BYSTANDER, link, False), (None, link, True), (None, withdraw(link), False)):
        scene.log.log.add(author or scene.examiner, statement)
        assert monitor(scene, "near") == [counts]


def test_the_monitor_follows_a_version_to_the_weights_that_it_replaced(tmp_path):
    def release(weights):
        attested = model("tuned", weights, version="1")
        return attested, Release(
            purl="pkg:generic/tuned@1",
            version="1",
            model=Resource(digest={STATEMENT: statement_id(attested)}),
            license="MIT",
            placed="2027-01-01",
            access="weights",
        ).statement(Subject("tuned", {TENSORS: root(weights)}))

    log, watch, first = MonitoredLog(tmp_path), ("--depends-on", root("second").hex()), release("first")
    log.add(OTHER_LAB, model("source"))
    log.add(LAB, *first, *(withdraw(each, "error") for each in first), *release("second"))
    assert log.monitor(*watch).alerts == []
    link, subject = claims_ledger.evidence("first", "source")(None)
    log.add("institute-0.example", link.statement(subject))
    (alert,) = log.monitor(*watch).alerts
    assert (alert["details"]["objection"]["code"], "earlier weights" in alert["text"]) == ("evidence", True)
