"""No reader claims more independence than an entry's epoch had (L17, Z11)."""

import json
from pathlib import Path
from typing import NamedTuple

import pytest

from explorer.mirrors import write_mirror
from glasslog.audit import audit
from glasslog.bundle.builder import make_dated_bundle
from glasslog.claims import Claims
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.claims.verdict.release_status import list_statuses
from glasslog.report.attestation import make_statement
from glasslog.text.sentences import say
from support.audit_ledger import LAB, make_world
from support.claims_ledger import root
from support.command_line import run_cli
from support.grown_log import ONE_COUNTRY, ONE_OPERATOR, GrownLog
from support.reports import make_order, report_on

STUDENT = root("student").hex()
BY_OPERATOR = "by the operator's clock"
FINDINGS = {"early": "lead", "unchecked": "lead", "checked": "evidence"}
OVERCLAIMS = ("institutes", "several countries", "1 validators", "claimed by the leader")


class Mirror(NamedTuple):
    log: GrownLog
    folder: Path

    @property
    def options(self):
        return "--log", self.folder, "--policy", self.folder / "policy"

    def run(self, *words):
        return run_cli(*words, *self.options)

    def audit(self, *words):
        return self.run("audit", "--processes", 1, *words)


def export(log, folder):
    write_mirror(log.world, folder)
    (folder / "policy").write_bytes(log.world.policy.format())
    return Mirror(log, folder)


@pytest.fixture(scope="module")
def single(tmp_path_factory):
    return export(GrownLog(), tmp_path_factory.mktemp("single"))


@pytest.fixture(scope="module")
def national(tmp_path_factory):
    return export(GrownLog(country="DE"), tmp_path_factory.mktemp("national"))


@pytest.fixture(scope="module")
def grown(tmp_path_factory):
    return export(GrownLog().grow(), tmp_path_factory.mktemp("grown"))


COMMANDS = {
    "list": ("log", "list"),
    "search": ("log", "search", STUDENT),
    "search by name": ("log", "search", "--name", "student"),
    "assess": ("model", "assess", STUDENT),
    "assess in detail": ("model", "assess", STUDENT, "--verbose"),
    "lineage": ("model", "lineage", STUDENT),
}


@pytest.mark.parametrize("command", COMMANDS)
def test_every_reader_says_who_controlled_the_log(command, single, national, grown):
    earlier = f"For log index 0 to {grown.log.boundary - 1}: {ONE_OPERATOR}"
    for mirror, kind, caution in (
        (single, "single-operator", ONE_OPERATOR),
        (national, "concentrated", ONE_COUNTRY),
        (grown, "single-operator", earlier),
    ):
        assert caution in " ".join(mirror.run(*COMMANDS[command]).stdout.split())
        assert mirror.run(*COMMANDS[command], "--json").json["independence"]["kind"] == kind
    said = single.run(*COMMANDS[command]).stdout
    assert [claim for claim in (*OVERCLAIMS, "within 30 s") if claim in said] == []


def test_an_audit_labels_each_epoch(single, national, grown):
    said = " ".join(single.audit().stdout.split())
    assert said.startswith("INTACT")
    assert ONE_OPERATOR in said
    assert f"CLOCK-04 dates: {BY_OPERATOR}, which nobody else checks" in single.audit("--verbose").stdout
    assert [claim for claim in OVERCLAIMS if claim in said] == []
    assert ONE_COUNTRY in national.audit("--json").json["sentence"]
    report, boundary = grown.audit("--json").json, grown.log.boundary
    epochs = [(one["first"], one["last"], one["independence"]["kind"]) for one in report["independence_by_epoch"]]
    assert epochs == [(0, boundary - 1, "single-operator"), (boundary, None, "consortium")]
    assert report["clock_findings"][-1]["fact"].startswith(
        f"{BY_OPERATOR} up to leaf {boundary - 1}; later ones within"
    )


def test_entries_keep_their_label_and_date_after_growth(grown):
    rows = {row["index"]: row for row in grown.run("log", "list", "--json").json["entries"]}
    found = [rows[grown.log.at[name]] for name in ("model", "later model")]
    labels = [(row["independence"]["kind"], row["date_basis"]) for row in found]
    assert labels == [("single-operator", BY_OPERATOR), ("consortium", "within 30 s")]
    unconfirmed = run_cli("log", "list", "--log", grown.folder, "--json").json["entries"]
    assert next(row for row in unconfirmed if row["index"] == grown.log.at["model"])["date_basis"] == BY_OPERATOR


def test_a_model_that_only_the_consortium_logged_needs_no_caution(grown):
    words = "model", "assess", root("successor").hex()
    assert grown.run(*words, "--json").json["independence"]["kind"] == "consortium"
    assert "One operator" not in grown.run(*words).stdout


def test_a_proof_bundle_keeps_its_label(grown, tmp_path):
    bundle = tmp_path / "bundle"
    bundle.write_bytes(make_dated_bundle(grown.log.world.reader(), grown.log.at["model"]))
    shown = run_cli("verify", bundle, "--policy", grown.folder / "policy", "--json").json
    assert (shown["independence"]["kind"], shown["date_basis"]) == ("single-operator", BY_OPERATOR)


@pytest.mark.parametrize("form", ["svg", "prov-json"])
def test_exported_lineages_carry_the_caution(form, single):
    assert ONE_OPERATOR in single.run("model", "lineage", STUDENT, "--format", form).stdout


def test_all_readers_give_a_finding_the_same_grade(grown):
    expected = {grown.log.at[name]: grade for name, grade in FINDINGS.items()}
    listed = grown.run("log", "list", "--type", "finding", "--json").json["entries"]
    assessed = grown.run("model", "assess", STUDENT, "--json").json["examinations"]
    for rows in (listed, assessed):
        assert {row["index"]: row["grade"] for row in rows} == expected
    hits = grown.run("log", "search", STUDENT, "--json").json["found"]
    searched = {hit["index"]: hit["said"].startswith("Evidence") for hit in hits if "said" in hit}
    assert searched == {index: grade == "evidence" for index, grade in expected.items()}
    claims = Claims(MemoryClaimStore())
    audit(grown.log.world.source(), grown.log.world.policy, listener=claims)
    (status,) = list_statuses(claims, LAB, root("student"))
    assert {max(objection.indices): objection.code.value for objection in status.objections} == expected


def test_a_finding_in_one_country_is_a_lead(national):
    (finding,) = national.run("model", "assess", STUDENT, "--json").json["examinations"]
    assert (finding["stated_grade"], finding["grade"]) == ("evidence", "lead")
    assert "one jurisdiction controlled the log" in finding["facts"][0]
    assert finding["facts"][1] == say("finding.chance.doubted", odds="1,000 million")


@pytest.mark.extended
@pytest.mark.parametrize("about", [(), ("--model", STUDENT)], ids=["whole log", "model"])
def test_a_report_has_the_label_in_every_format_and_replays(about, single, tmp_path):
    asked = "log", "report", *single.options, *about, "--question", "Is it sound?", "--policy-source", "by hand"
    printed = run_cli(*asked, "-o", tmp_path / "report.html", "--bundle", tmp_path / "report.zip")
    page = (tmp_path / "report.html").read_text().replace("<wbr>", "")
    assert ONE_OPERATOR in printed.stdout
    assert ONE_OPERATOR in page
    assert [claim for claim in ("institutes", "several countries", "1 validators") if claim in page.lower()] == []
    for name in ("again.json", "again.pdf"):
        assert run_cli("log", "report", "--replay", tmp_path / "report.zip", "-o", tmp_path / name, "--json").json[
            "identical"
        ]
    assert json.loads((tmp_path / "again.json").read_text())["independence"]["caution"] == ONE_OPERATOR


def test_a_reports_attestation_has_the_caution(single):
    world = single.log.world
    document = report_on(world.source(), make_order(world.policy.format(), model=None))
    assert make_statement(document)["predicate"]["scope"].startswith(ONE_OPERATOR)


def test_a_consortiums_report_has_no_new_field():
    world = make_world()
    value = report_on(world.source(), make_order(world.policy.format(), model=None)).to_value()
    assert list(value)[-1] == "reply"
