"""`verify`, `pin` and `publish` read a large file once, and give the results that separate reads give."""

import json
import threading
from dataclasses import replace
from pathlib import Path
from zlib import crc32

import pytest

import glasslog
from glasslog.encoding.statement import from_json
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.pin import Pin
from glasslog_api.pin.reading import SelectedFiles, fit_files
from glasslog_artifacts.hub import hub_transfers
from glasslog_artifacts.weights.attestation import make_model
from glasslog_artifacts.weights.hashing import file_digests, job
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.detection.fingerprint.attestations import make_fingerprint_attestation
from glasslog_lab.detection.fingerprint.extraction import compute_fingerprint
from support.approved_models import ApprovedModels, codes, make_pin
from support.audit_ledger import LAB, OTHER_LAB
from support.fingerprint_models import draw, save
from support.hub_server import serve_hub
from support.monitored_log import withdraw
from support.pinning_labs import WEIGHTS, Pins, predicate
from support.waiting import PATIENCE

RULES = ({"publishers": [OTHER_LAB]}, {"pinned_by": [OTHER_LAB, LAB]})


@pytest.fixture(autouse=True)
def passes(tmp_path, monkeypatch):
    """The name of each weights file that was hashed, and whether with SHA-256."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setattr(file_digests, "WINDOW_BYTES", 10_000)  # so that small files are hashed by several threads
    found = []

    def hash_file(file, runs, digests, *arguments, **options):
        if file.size > 100_000:
            found.append((file.name, "sha256" in digests))
        return file_digests.hash_file(file, runs, digests, *arguments, **options)

    monkeypatch.setattr(job, "hash_file", hash_file)
    return found


@pytest.fixture
def pins(shared_network, test_label, tmp_path):
    for hub in serve_hub(tmp_path / "hub-cache"):
        yield Pins(hub, shared_network, test_label)


def write_weights(name=WEIGHTS, seed="", count=4, prefix=None):
    Path("model").mkdir(exist_ok=True)
    tensors = {f"{prefix or name}.{at}": draw(crc32(f"{seed} {name} {at}".encode())) for at in range(count)}
    save(Path("model", name), tensors)
    return dict.fromkeys(tensors, name)


def read_fingerprint(**options):
    return WeightFingerprint.read(make_fingerprint_attestation(compute_fingerprint("model", **options), "model"))


def judge(log):
    return log.ask("model", allowlist=log.save(*RULES, max_age=10**9))


def test_verify_needs_no_sha256_for_an_approved_or_a_withdrawn_model(passes):
    write_weights()
    log = ApprovedModels()
    pin = log.pin(LAB, "model")
    passes.clear()
    assert judge(log)["status"] == 0
    log.add(LAB, withdraw(pin))
    assert codes(judge(log)) == ["withdrawn"]
    assert passes == [(WEIGHTS, False)] * 2


@pytest.mark.parametrize("is_superseding", [False, True])
def test_verify_finds_a_pin_that_has_only_sha256_digests(is_superseding):
    Path("model").mkdir()
    Path("model/model.cbm").write_bytes(b"trees" * 1_000)
    log, complete = ApprovedModels(), make_pin(Path("model"), "org/model")
    if is_superseding:
        log.add(LAB, complete, withdraw(complete, reason="superseded"))
    pin = Pin.read(complete)
    files = tuple(replace(file, digest={"sha256": file.digest["sha256"]}) for file in pin.files)
    log.add(LAB, replace(pin, files=files).to_statement())
    assert judge(log)["status"] == 0
    Path("model/model.cbm").write_bytes(b"treez" * 1_000)
    assert judge(log)["status"] == 1


def test_a_pin_of_the_largest_file_does_not_hide_one_with_a_manifest():
    Path("model").mkdir()
    Path("model/model.cbm").write_bytes(b"trees" * 1_000)
    log = ApprovedModels()
    pin = Pin.read(log.pin(LAB, "model"))
    for number in range(190):
        Path("model", f"{number:0240}.txt").write_text(str(number))
    larger = fit_files(replace(pin, commit="d" * 40, files=make_model(measure("model")).files), print)
    assert larger.manifest is not None
    log.add(LAB, larger.to_statement())
    assert judge(log)["status"] == 0


@pytest.mark.parametrize("names", [[WEIGHTS], ["b.safetensors", "a.safetensors"]])
def test_publish_takes_the_fingerprint_from_the_same_read(passes, names):
    for number, name in enumerate(names):
        write_weights(name, count=6 - number, prefix="layers")
    planned = glasslog.publish("model", name="model@1", license="MIT", run=False, dry_run=True)
    assert sorted(passes) == [(name, True) for name in sorted(names)]
    statements = [from_json(json.dumps(each.statement)) for each in planned.attestations]
    (taken,) = (each for each in statements if each["predicateType"] == WeightFingerprint.type_uri())
    assert WeightFingerprint.read(taken) == read_fingerprint(main=names[0])


def test_pin_reads_a_shard_while_another_is_being_downloaded(pins, passes, monkeypatch):
    first, second = (f"model-0000{number}-of-00002.safetensors" for number in (1, 2))
    index = {"weight_map": write_weights(first, pins.label) | write_weights(second, pins.label)}
    Path("model/model.safetensors.index.json").write_text(json.dumps(index))
    pins.push(files={WEIGHTS: None} | {path.name: path.read_bytes() for path in Path("model").iterdir()})
    is_read, fetch, read_early = threading.Event(), hub_transfers._fetch, SelectedFiles.read_early

    def fetch_second_last(hub, pin, name, *arguments):
        assert name != second or is_read.wait(PATIENCE)
        return fetch(hub, pin, name, *arguments)

    def read_and_tell(files, name):
        read_early(files, name)
        if passes:
            is_read.set()

    monkeypatch.setattr(hub_transfers, "_fetch", fetch_second_last)
    monkeypatch.setattr(SelectedFiles, "read_early", read_and_tell)
    pinned = predicate(pins.pin(fingerprint=True))
    assert passes == [(first, True), (second, True)]
    assert pinned["fingerprint"]["signs"] == read_fingerprint().signs


def test_a_retracted_pin_is_no_relative(pins):
    write_weights(seed=pins.label)
    for name in ("model", "copy"):
        pins.push(name, {WEIGHTS: Path("model", WEIGHTS).read_bytes()})
    pins.pin(fingerprint=True)
    assert [each.source for each in pins.pin("copy", fingerprint=True, dry_run=True).relatives] == [pins.url()]
    pins.withdraw(reason="error")
    assert pins.pin("copy", fingerprint=True, dry_run=True).relatives == ()
