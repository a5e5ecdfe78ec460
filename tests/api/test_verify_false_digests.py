"""A digest that nobody checked against the bytes cannot help its author (specs/protocol/verdict.md, VD1)."""

from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.field_types import STATEMENT, File, Resource
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog_api.verify.files.model_files import ModelFiles, digest_manifest
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_artifacts.weights.model_digests import measure
from support.approved_models import ApprovedModels, codes, make_pin
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.monitored_log import withdraw

YEARS = 10**9


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("one", "other"):  # without a content root, only the files identify a model
        Path(name).mkdir()
        Path(name, "model.joblib").write_text(f"the coefficients {name:>8}")
        Path(name, "README.md").write_text("A classifier.")
    return ApprovedModels()


def list_files(folder, form):
    """Return a folder's files. The digests that `verify` compares are always true."""

    def choose(file):
        true, imitated = file.digest, sha256(Path("one", file.name).read_bytes()).digest()
        return {
            "both": true,
            "sha256": {"sha256": true["sha256"]},
            "blake3": {"blake3": true["blake3"]},
            "some blake3": true if file.name == "README.md" else {"sha256": true["sha256"]},
            "copied sha256": true | {"sha256": imitated},
            "invented sha256": true | {"sha256": sha256(true["sha256"]).digest()},
        }[form]

    return tuple(replace(file, digest=choose(file)) for file in make_model(measure(folder)).files)


def release(log, folder, form, version="1", further=(), **fields):
    model, _ = make_model_attestation(
        replace(make_model(measure(folder), name="m"), files=(*further, *list_files(folder, form)), **fields)
    )
    cited = Resource(digest={STATEMENT: statement_id(model)})
    released = Release(
        purl="pkg:generic/m", version=version, model=cited, license="MIT", placed="2027-01-01", access="weights"
    )
    log.log(LAB, model, released.statement(*list_subjects(model)))
    return model


def pin(log, author, folder, form, **fields):
    statement = replace(Pin.read(make_pin(folder, "org/m")), files=list_files(folder, form), **fields).to_statement()
    log.log(author, statement)
    return statement


def verify(log, folder, **options):
    return log.ask(folder, policy="policy", log="site", max_age=YEARS, strict=True, **options or {"publisher": LAB})


def list_verdicts(log, rule):
    outcome = run_cli("log", "list", "--allowlist", log.save(rule, max_age=YEARS), "--json")
    return [row["verdict"] for row in outcome.json["models"]]


@pytest.mark.parametrize("first", ["both", "sha256", "some blake3"])
@pytest.mark.parametrize("second", ["copied sha256", "blake3"])
def test_a_version_cannot_stand_for_two_downloads(log, first, second):
    release(log, "one", first)
    release(log, "other", second)
    assert verify(log, "one")["status"] == 0
    assert codes(verify(log, "other")) == ["version-conflict"]


@pytest.mark.parametrize("second", ["both", "sha256", "some blake3"])
def test_a_false_digest_in_the_first_release_does_not_prepare_a_second_one(log, second):
    release(log, "other", "copied sha256")
    release(log, "one", second)
    assert verify(log, "other")["status"] == 0
    assert codes(verify(log, "one")) == ["version-conflict"]


def test_the_inventory_lists_both_releases_of_a_version(log):
    release(log, "one", "both")
    release(log, "other", "copied sha256")
    assert sorted(list_verdicts(log, {"publishers": [LAB]})) == ["allowed", "refused"]


@pytest.mark.parametrize(("first", "is_read_again"), [("both", False), ("sha256", True)])
def test_honest_releases_agree_and_are_read_again_only_if_they_bind_differently(log, monkeypatch, first, is_read_again):
    release(log, "one", first, license="MIT")
    release(log, "one", "both")
    calls, measure_sha256 = [], ModelFiles.measure_sha256
    monkeypatch.setattr(ModelFiles, "measure_sha256", lambda *given: calls.append(1) or measure_sha256(*given))
    assert (verify(log, "one")["status"], bool(calls)) == (0, is_read_again)


@pytest.mark.parametrize(
    ("withdrawn", "again"),
    [
        ("both", "invented sha256"),
        ("both", "blake3"),
        ("invented sha256", "both"),
        ("invented sha256", "sha256"),
        ("sha256", "invented sha256"),
        ("sha256", "blake3"),
        ("blake3", "some blake3"),
    ],
)
def test_no_choice_of_digests_escapes_a_withdrawal(log, withdrawn, again):
    log.log(LAB, withdraw(release(log, "one", withdrawn)))
    release(log, "one", again, version="2")
    assert codes(verify(log, "one")) == ["withdrawn"]


@pytest.mark.parametrize("vetoed", ["both", "sha256"])
def test_a_false_digest_does_not_escape_a_veto(log, vetoed):
    log.log(OTHER_LAB, withdraw(pin(log, OTHER_LAB, "one", vetoed)))
    pin(log, LAB, "one", "invented sha256", commit="d" * 40)
    rule = {"pinned_by": [LAB, OTHER_LAB]}
    assert log.judge("one", rule, max_age=YEARS)["status"] == 1


def test_a_manifest_does_not_hide_withdrawn_files(log):
    log.log(LAB, withdraw(release(log, "one", "both")))
    files = measure("one")
    manifest = Resource(name="list", digest={"sha256": digest_manifest(files)})
    release(log, "one", "invented sha256", version="2", manifest=manifest)
    assert codes(verify(log, "one")) == ["withdrawn"]


@pytest.mark.parametrize("honest", ["both", "sha256"])
def test_a_copied_digest_borrows_no_confirmation(log, honest):
    pin(log, LAB, "one", honest)
    pin(log, OTHER_LAB, "other", "copied sha256")
    verdict = verify(log, "other", pinned_by=[OTHER_LAB], trust=[LAB])
    assert (codes(verdict), list(verdict["pin"]["confirmed_by"])) == (["pins-disagree"], [])


@pytest.mark.parametrize(("second", "status"), [("both", 0), ("sha256", 0), ("invented sha256", 1)])
def test_min_pins_counts_only_pins_whose_shared_digests_agree(log, second, status):
    source = {"source": "s3://bucket/m", "commit": None}
    pin(log, LAB, "one", "both", **source)
    pin(log, OTHER_LAB, "one", second, **source)
    assert log.judge("one", {"pinned_by": [LAB, OTHER_LAB], "min_pins": 2}, max_age=YEARS)["status"] == status


def test_the_inventory_does_not_add_up_pins_of_different_files(log):
    source = {"source": "s3://bucket/m", "commit": None}
    pin(log, LAB, "one", "both", **source)
    pin(log, OTHER_LAB, "other", "copied sha256", **source)
    assert "allowed" not in list_verdicts(log, {"pinned_by": [LAB, OTHER_LAB], "min_pins": 2})


def test_an_ignored_file_without_blake3_does_not_hide_which_digest_was_checked(log):
    ignored = File(name=".gitattributes", bytes=1, digest={"sha256": bytes(32)})
    release(log, "one", "sha256", further=[ignored])
    release(log, "other", "copied sha256", further=[ignored])
    assert codes(verify(log, "other")) == ["version-conflict"]
