"""Pins in `model lineage`, `model assess`, `model match`, `log search` and `log list` (Q13, Q18, F14)."""

from dataclasses import replace

import pytest

import glasslog
from glasslog.audit import audit
from glasslog.audit.report import Software
from glasslog.claims import Claims
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.claims.index.weights_identity import cite_variant
from glasslog.encoding.statement import encode_statement
from glasslog.gate.submission_check import Gate
from glasslog.predicates.field_types import TENSORS, Commitment, File, Resource
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.pin import Pin
from glasslog.report.builder import ReportInputs, build_report
from glasslog.report.summary import describe_claim
from glasslog.search_index.name_lists import read_named
from glasslog.text.sentences import say
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.detection.fingerprint.attestations import make_fingerprint_attestation
from glasslog_lab.detection.fingerprint.extraction import compute_fingerprint
from glasslog_lab.detection.fingerprint.withdrawn_matches import describe_withdrawals, withdrawals_to_value
from glasslog_reader.reporting.html_page import render_page
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import root
from support.command_line import run_cli
from support.fingerprint_models import make_model, save
from support.monitored_log import THIRD_LAB, MonitoredLog, model, withdraw
from support.pinned_models import COMMIT, cite_hub, pin

NON_COMMERCIAL = "CC-BY-NC-4.0"
TITLE = f"hf://org/base@{COMMIT[:12]}"


class Log(MonitoredLog):
    def run(self, *words):
        self.publish()
        return run_cli(*words, "--log", self.site, "--policy", self.policy)


@pytest.fixture
def log(tmp_path):
    return Log(tmp_path)


def test_weights_that_are_only_pinned_get_the_verdict_and_no_author(log):
    (index,) = log.add(LAB, own := pin("base", card_license="MIT", bases=["older"]))
    log.add(OTHER_LAB, pin("base", "tampered"))
    log.add(LAB, withdraw(own))
    for command, options, status, unclaimed in (
        ("lineage", (), 0, "nobody has claimed them"),
        ("assess", (), 3, "UNKNOWN: "),
        ("assess", ("--verbose",), 3, "No author in this log claims them"),
    ):
        outcome = log.run("model", command, root("base").hex(), *options)
        text = " ".join(outcome.stdout.split())
        assert outcome.returncode == status
        for phrase in (unclaimed, f"{LAB} pinned {TITLE}", "licence MIT", "[withdrawn]", "disagree]"):
            assert phrase in text
        assert not any(phrase in text for phrase in ("attested", "missing", f"{TITLE} by"))
        value = log.run("model", command, root("base").hex(), "--json").json
        assert (value["publisher"], value["claims"]) == (None, [])
        assert [(each["index"], each["pinned_by"], each["refused"]) for each in value["pins"]] == [(index, LAB, True)]


def test_a_file_is_found_in_a_publishers_pin_without_a_content_root(log, tmp_path):
    path, publisher = save(tmp_path / "q4.safetensors", make_model(1)), log.admit("acme")
    files = (File(name=path.name, bytes=9, digest={"sha256": measure(path).files[0].sha256}),)
    log.relay(publisher, pin("base", content_root=None, files=files))
    assert f"{publisher.name} pinned {TITLE}" in log.run("model", "lineage", path).stdout


def test_a_pin_of_a_claimed_model_changes_no_result(log):
    log.add(OTHER_LAB, early := pin("tuned", card_license=NON_COMMERCIAL), withdraw(early))
    log.add(LAB, model("tuned", base_model=(cite_hub("base"),)))
    value = log.run("model", "assess", root("tuned").hex(), "--json").json
    assert (value["status"], value["publisher"], value["contested"]) == (0, LAB, False)
    assert [status["objections"] for status in value["release_status"]] == [[]]
    audited = run_cli("audit", "--log", log.site, "--policy", log.policy, "--json").json
    assert audited["judgement"]["result"] == "consistent"


@pytest.mark.parametrize(
    ("quoted", "pinner", "licence", "result"),
    [
        (NON_COMMERCIAL, None, "MIT", "incomplete"),
        (NON_COMMERCIAL, None, NON_COMMERCIAL, "consistent"),
        ("LicenseRef-community", None, "MIT", "consistent"),
        (None, LAB, "MIT", "incomplete"),
        (None, THIRD_LAB, "MIT", "consistent"),
        ("MIT", THIRD_LAB, "MIT", "consistent"),
    ],
)
def test_only_the_authors_own_word_about_a_card_weighs(log, quoted, pinner, licence, result):
    if pinner is not None:
        log.add(pinner, pin("base", card_license=NON_COMMERCIAL))
    log.add(LAB, model("tuned", base_model=(cite_hub("base", quoted),), license=licence))
    answer = log.run("model", "assess", root("tuned").hex()).stdout
    assert (answer.startswith("NOT FLAGGED"), "org/base" in answer) == (True, True)
    outcome = log.run("model", "assess", root("tuned").hex(), "--verbose")
    text = " ".join(outcome.stdout.split())
    assert (outcome.returncode, f"claims {result}: " in text) == (0, True)
    if quoted:
        assert f"by {LAB}, who quotes the licence {quoted} from its card" in text
    else:
        assert f"Its model card declares the licence {NON_COMMERCIAL}." in text
    assert (f"{pinner} pinned {TITLE}" in text) is (pinner is not None)


def test_pins_are_found_by_name_and_listed_with_their_commit(log):
    (by_member,) = log.add(LAB, pin("base"))
    (by_publisher,) = log.relay(log.admit("acme"), pin("base", commit="cd" * 20))
    for words, expected in (
        (["org/base"], [by_member, by_publisher]),
        (["--name", "hf://Org/Base"], [by_member, by_publisher]),
        (["--name", f"hf://org/base@{COMMIT[:7]}"], [by_member]),
        (["--name", "base"], [by_member, by_publisher]),
        (["other/base"], []),
    ):
        found = log.run("log", "search", *words, "--json").json["found"]
        assert [(row["index"], row["kind"]) for row in found] == [(index, "pin") for index in expected]
    assert "FILE-01" in log.run("log", "search", "absent/model.safetensors").stderr
    assert f"{LAB} pinned {TITLE}, which claims no authorship" in log.run("log", "search", root("base").hex()).stdout
    assert f"org/base@{COMMIT[:12]}" in log.run("log", "list", "--type", "pin").stdout
    assert read_named(log.world.leaves[by_member]) is None, "the name lists must keep their bytes"


def test_a_withdrawn_pin_of_a_base_is_flagged_as_such(log):
    log.add(LAB, own := pin("base"), model("tuned", base_model=(cite_hub("base"),)), withdraw(own))
    log.publish()
    result = glasslog.assess(root("tuned").hex(), log=log.site, policy=log.policy)
    (notice,) = result.details.assessment.notices
    assert (notice.kind, result.pins[0]["of"]) == ("source-withdrawn", root("base").hex())
    assert notice.sentence.startswith(f"{LAB} withdrew its pin of “org/base”")


def report_about(log, name):
    log.publish()
    claims = Claims(MemoryClaimStore())
    report = audit(log.world.source(), log.world.policy, listener=claims)
    order = ReportInputs(
        question="What is it?",
        scope="The model.",
        policy=log.world.policy.format(),
        policy_source="a file",
        model=root(name),
        examiners=("An Institute",),
        keys=(),
        finished="2027-01-01T00:00:00Z",
        software=Software("glasslog", "0", "00" * 32),
        reply=None,
    )
    return build_report(claims, report, order)


@pytest.mark.parametrize("name", ["base", "tuned"])
def test_a_report_shows_a_pin(log, name):
    log.add(OTHER_LAB, pin("base", card_license="MIT"))
    log.add(LAB, model("tuned", base_model=(cite_hub("base"),)))
    page = render_page(report_about(log, name)).decode().replace("<wbr>", "")
    assert f"{OTHER_LAB} pinned {TITLE}. Its model card declares the licence MIT." in page
    assert ("No author in this log claims them" in page) == (name == "base")


def test_a_report_describes_a_pin_as_no_claim():
    described = describe_claim(Pin.read(pin("base", card_license="MIT")))
    assert described.endswith("This claims no authorship. Its model card declares the licence MIT.")


def pin_weights(path, name):
    taken = compute_fingerprint(path)
    fingerprint = WeightFingerprint.read(make_fingerprint_attestation(taken, name))
    return pin(name, content_root=Commitment(digest={TENSORS: taken.root}), fingerprint=fingerprint)


def test_the_pre_submission_check_passes_pins_and_caches_no_bad_licence(tmp_path):
    fingerprinted = pin_weights(save(tmp_path / "base.safetensors", make_model(1)), "base")
    good, gate = [pin(name, card_license="MIT", bases=["older"]) for name in ("aaaa", "bbbb")], Gate()
    assert gate.find_faults(list(map(encode_statement, [fingerprinted, *good]))) == []
    bad = replace(Pin.read(good[0]), card_license="MIX").to_statement()
    assert [fault.code for fault in gate.find_faults([encode_statement(bad)])] == ["GATE-03"]


def test_a_pin_is_a_lead_and_changes_no_other_finding(tmp_path):
    owned = save(tmp_path / "owned.safetensors", make_model(1))
    suspect = save(tmp_path / "suspect.safetensors", make_model(2, first=make_model(1)))
    claimed = make_fingerprint_attestation(compute_fingerprint(owned), "owned")
    alone, beside = Log(tmp_path / "alone"), Log(tmp_path / "beside")
    alone.add(OTHER_LAB, *(model(name) for name in "abc"))
    beside.add(
        OTHER_LAB, pin_weights(owned, "base"), retracted := pin_weights(owned, "typo"), withdraw(retracted, "error")
    )
    for log in (alone, beside):
        log.add(LAB, claimed)
    beside.add(THIRD_LAB, pin_weights(owned, "base"), pin_weights(owned, "later"))

    without, value = (log.run("model", "match", suspect, "--json").json for log in (alone, beside))
    first, own, later = value["trace"]
    assert [own] == without["trace"]
    assert value["statements"][1] == without["statements"][0]
    for match, name, pinner in ((first, "base", OTHER_LAB), (later, "later", THIRD_LAB)):
        assert (match["name"], match["author"], match["pinned_by"]) == (f"hf://org/{name}", None, pinner)
        assert (match["outcome"], match["struck"], match["named"]) == ("linked", [], [])
    finding = value["statements"][0]["statement"]["predicate"]
    assert (finding["grade"], finding["rules"][1]["state"]) == ("lead", "unknown")
    assert "A pin does not show who made a model or when" in beside.run("model", "match", suspect).stderr
    text = beside.run("model", "match", suspect).stdout
    assert f"hf://org/base, pinned by {OTHER_LAB}" in text
    assert not any(phrase in text for phrase in ("logged earlier", "logged later", f") by {OTHER_LAB}"))


def test_a_variant_of_a_withdrawn_pin_is_found_by_its_root(log):
    (index,) = log.add(LAB, own := pin("base", evidence=(cite_variant("q4.gguf", root("q4")),)))
    log.add(LAB, withdraw(own))
    for command in ("lineage", "assess"):
        assert "[withdrawn]" in log.run("model", command, root("q4").hex()).stdout
        pins = log.run("model", command, root("q4").hex(), "--json").json["pins"]
        assert [(each["index"], each["refused"]) for each in pins] == [(index, True)]


@pytest.mark.parametrize("form", ["same pin", "variant", "another member", "fingerprint only"])
def test_a_match_is_said_to_be_withdrawn_in_any_form(log, tmp_path, form):
    weights = save(tmp_path / "owned.safetensors", make_model(1))
    taken, matched = compute_fingerprint(weights), pin_weights(weights, "base")
    log.add(LAB, make_fingerprint_attestation(taken, "base") if form == "fingerprint only" else matched)
    assert [each["withdrawals"] for each in log.run("model", "match", weights, "--json").json["trace"]] == [[]]

    author = OTHER_LAB if form == "another member" else LAB
    bundle = pin("bundle", evidence=(cite_variant("model.fp16.safetensors", taken.root),))
    statements = [withdraw(matched)] if form == "same pin" else [bundle, withdraw(bundle)]
    index = log.add(author, *statements)[-1]
    (match,) = log.run("model", "match", weights, "--json").json["trace"]
    assert [(each["index"], each["author"]) for each in match["withdrawals"]] == [(index, author)]
    assert "Withdrawn: " in log.run("model", "match", weights).stderr


def test_a_match_in_a_partly_read_log_is_not_said_to_be_free_of_withdrawals():
    assert withdrawals_to_value([], is_whole=False) is None
    assert list(describe_withdrawals([], {0: []}, is_whole=False)) == [say("fingerprint.withdrawn.unread")]


def test_a_report_lists_other_publishers_descendants_last(log):
    log.add(LAB, model("base"))
    base = (Resource(name="base", digest={TENSORS: root("base")}),)
    flooder, honest = log.admit("flooder"), log.admit("honest")
    log.relay(flooder, *(model(name, base_model=base) for name in ("tuned", *(f"spam-{n}" for n in range(25)))))
    log.relay(honest, model("small", base_model=base))
    log.add(OTHER_LAB, model("tuned", base_model=base))
    document = report_about(log, "base")
    first = [(child.part.name, child.part.author, child.is_unweighed) for child in document.lineage.derived[:3]]
    assert first == [("tuned", OTHER_LAB, False), ("spam-0", flooder.name, True), ("small", honest.name, True)]
    assert (len(document.lineage.derived), document.lineage.derived_count) == (20, 27)
    assert "another publisher" in render_page(document).decode()
