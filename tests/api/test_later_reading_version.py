"""Releases and pins keep their meaning when glasslog gets a new reading version, and the reverse (K23)."""

import json
from contextlib import nullcontext
from pathlib import Path

import pytest

import glasslog
from glasslog.encoding.statement import from_json
from glasslog.predicates.base import list_subjects
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog_api.arguments import ignore_progress
from glasslog_api.model_argument_resolution import identify_weights
from glasslog_api.pin.reading import SelectedFiles, add_files
from glasslog_artifacts.files.locations import as_location
from glasslog_artifacts.weights.hashing import job
from support.approved_models import ApprovedModels, cite, codes
from support.audit_ledger import LAB, OTHER_LAB
from support.later_reading_version import EXPORTED, FOLDERS, MODEL, save, upgraded, wrap
from support.monitored_log import withdraw
from support.published_models import save_model
from support.reading_records import write_files
from support.weights_files import make_given, make_npz

LOG = {"policy": "policy", "log": "site"}
OTHER_ROOT = ["two-formats", "counter", "joblib", "joblib-and-scaler"]


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return ApprovedModels()


def make_pin(name="model"):
    """Measure a folder as `pin` does."""
    sizes = {path.name: path.stat().st_size for path in Path(name).iterdir()}
    measured, main = SelectedFiles(as_location(name), sizes, ignore_progress, lambda _note: None).measure(None, [])
    wanted = Pin(name=name, source=f"https://models.example/{name}", format="files")
    return add_files(wanted, measured, main).to_statement(measured.version_2_root)


def plan_release(name="model", **options):
    options = {"license": "MIT", "run": False, "fingerprint": False, "dry_run": True, **options}
    planned = glasslog.publish(name, name=f"{name}@1", **options)
    return [from_json(json.dumps(each.statement)) for each in planned.attestations]


def list_roots(statement):
    return [subject.digest[TENSORS] for subject in list_subjects(statement) if TENSORS in subject.digest]


def release_and_pin(log, name="model"):
    log.add(LAB, *plan_release(name), make_pin(name))


def verify_both(log, name="model", **options):
    return [
        log.ask(name, max_age=10**9, **LOG, **author, **options) for author in ({"publisher": LAB}, {"pinned_by": LAB})
    ]


def statuses(log, name="model", **options):
    return [verdict["status"] for verdict in verify_both(log, name, **options)]


@pytest.mark.parametrize("is_logged_later", [False, True])
@pytest.mark.parametrize("case", FOLDERS)
def test_honest_files_verify_after_an_upgrade_and_changed_ones_do_not(log, case, is_logged_later):
    folder = save(case)
    with upgraded() if is_logged_later else nullcontext():
        release_and_pin(log)
    with upgraded():
        assert statuses(log, strict=True) == [0, 0]
        weights = folder / next(iter(FOLDERS[case]))
        changed = weights.read_bytes().replace(MODEL["fc.bias"].data, make_given("F32", (40,), 9).data)
        weights.write_bytes(changed)
        assert statuses(log) == [1, 1]
        assert 0 not in statuses(log, weights_only=True)


@pytest.mark.parametrize("case", ["plain", "export"])
def test_statements_keep_their_bytes_if_the_root_stays(log, case):
    save(case)
    before = [*plan_release(), make_pin()]
    with upgraded():
        assert [*plan_release(), make_pin()] == before


@pytest.mark.parametrize("case", OTHER_ROOT)
def test_another_root_is_recorded_with_its_version_and_the_root_of_version_2(log, case):
    save(case)
    before = list_roots(make_pin())
    with upgraded():
        model, release, pin = *plan_release(), make_pin()
    assert (Model.read(model).reading, Pin.read(pin).reading) == (4, 4)
    root = Model.read(model).content_root.digest[TENSORS]
    assert root not in before
    assert list_roots(model) == list_roots(release) == list_roots(pin) == [root, *before]


@pytest.mark.parametrize("options", [{}, {"weights_only": True}, {"partial": True}])
@pytest.mark.parametrize("case", OTHER_ROOT)
def test_an_unknown_version_gives_no_verdict(log, case, options):
    save(case, "first", "An earlier card.")
    release_and_pin(log, "first")  # these have other files, and must not turn the answer into a refusal
    save(case)
    with upgraded():
        release_and_pin(log)
    if not options.get("weights_only"):
        assert statuses(log, "first", **options) == [0, 0]
    for verdict in verify_both(log, **options):
        if verdict["status"] == 0 and options.get("weights_only"):
            continue  # the earlier release has these tensors too
        assert (verdict["status"], codes(verdict)) == (2, ["VERIFY-08"])
        assert options.get("weights_only") or "upgrade" in verdict["reasons"][0]["next"]


@pytest.mark.parametrize("case", OTHER_ROOT)
def test_releases_of_both_versions_are_found_side_by_side(log, case):
    save(case, "first", "An earlier card.")
    release_and_pin(log, "first")
    save(case)
    with upgraded():
        release_and_pin(log)
        assert statuses(log, "first") == statuses(log) == [0, 0]


def test_weights_only_uses_the_attested_version(log):
    save("counter")
    write_files(Path("no-counter"), {"net.npz": make_npz(MODEL)})
    release_and_pin(log)
    with upgraded():
        assert statuses(log, "no-counter", weights_only=True) == [1, 1]
        save("counter", "second")
        release_and_pin(log, "second")
        assert statuses(log, "no-counter", weights_only=True) == [0, 0]


def test_a_file_that_only_the_new_reader_refuses_does_not_cost_the_root(log):
    (save("two-formats") / "net.tflite").write_bytes(b"something else")
    release_and_pin(log)
    before = make_pin()
    with upgraded():
        assert statuses(log) == [0, 0]
        assert make_pin() == before


@pytest.mark.parametrize("case", ["two-formats", "joblib"])
def test_a_search_under_every_version_hashes_each_file_once(log, monkeypatch, case):
    folder = save(case)
    release_and_pin(log)
    hashed, hash_file = [], job.hash_file

    def count(file, *arguments, **options):
        hashed.append(file.name)
        return hash_file(file, *arguments, **options)

    monkeypatch.setattr(job, "hash_file", count)
    with upgraded():
        assert log.ask("model", publisher=LAB, **LOG)["status"] == 0
    assert sorted(hashed) == sorted(path.name for path in folder.iterdir())


@pytest.mark.parametrize("is_withdrawn_later", [False, True])
@pytest.mark.parametrize("case", OTHER_ROOT)
def test_withdrawn_weights_stay_refused_under_the_other_version(log, case, is_withdrawn_later):
    save(case, "withdrawn")
    save(case, readme="A new card.")
    with upgraded() if is_withdrawn_later else nullcontext():
        model, release = plan_release("withdrawn")
    log.add(LAB, model, release, withdraw(model))
    with nullcontext() if is_withdrawn_later else upgraded():
        log.add(LAB, *plan_release())
    with upgraded():
        assert "withdrawn" in codes(log.ask("model", publisher=LAB, **LOG))


@pytest.mark.parametrize("case", ["counter", "joblib", "joblib-and-scaler"])
def test_lineage_names_the_first_author_whichever_version_logged_the_weights(log, case):
    save(case)
    log.add(LAB, *plan_release())
    before = identify_weights("model").digests
    with upgraded():
        log.add(OTHER_LAB, *plan_release())
        log.publish()
        assert set(before) < set(identify_weights("model").digests)
        traced = glasslog.lineage("model", **LOG).to_dict()
    assert [claim["author"] for claim in traced["claims"]] == [LAB, OTHER_LAB]


def test_a_base_is_cited_by_the_root_that_both_versions_attest(log):
    save("counter", "base")
    old_model, _ = plan_release("base")
    save_model(Path("tuned"), "tuned")
    with upgraded():
        new_model, new_release = plan_release("base")
        log.add(LAB, new_model, new_release)
        *_, tuned, release = plan_release("tuned", base="base")
        assert Model.read(tuned).base_model[0].digest == cite(old_model, by_id=False).digest
        log.add(LAB, tuned, release, withdraw(new_model))
        verdict = log.ask("tuned", publisher=LAB, strict=True, max_age=10**9, **LOG)
    assert codes(verdict) == ["source-withdrawn"]


def test_a_fingerprint_is_of_the_attested_root(log):
    matrices = {f"layer{number}.weight": make_given("F32", (128, 128), number) for number in range(12)}
    write_files(Path("model"), {"net.npz": make_npz(EXPORTED), "net.tflite": wrap(matrices)})
    with upgraded():
        model, fingerprint, _ = plan_release(fingerprint=True, main="net.tflite")
    assert list_roots(fingerprint) == list_roots(model)[:1]
