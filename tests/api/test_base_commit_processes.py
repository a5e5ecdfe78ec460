"""A lineage never names the commit of its base by guessing, so that a veto of the base reaches it (Q13)."""

import json
import re
from datetime import UTC, datetime, timedelta
from hashlib import shake_128
from pathlib import Path
from types import SimpleNamespace

import pytest

import glasslog
from glasslog_api.publish import base_commit
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.artifact_locations import BaseInput, RunInputs, add_inputs
from support.hub_server import serve_hub
from support.pinning_labs import WEIGHTS, Pins, card, publish
from support.published_models import LAB, node_of, write_files
from support.running_publishers import Machine
from support.running_testnet import wait_until_idle
from support.weights_files import Given, make_safetensors

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def pins(hub, shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    pins = Pins(hub, shared_network, test_label)
    write_files(Path("tuned"), {WEIGHTS: pins.weights("tuned")})
    return pins


def cited(statements):
    """Return the commits that some attestations cite for a base."""
    predicates = [statement["predicate"] for statement in statements]
    bases = [base for each in predicates for base in (*each.get("baseModel", ()), each.get("parent"))]
    return {base["digest"]["gitCommit"] for base in bases if base}


def plan(pins, **options):
    return cited(each.statement for each in publish(pins, dry_run=True, **options).attestations)


def refusal(call, *arguments, **options):
    with pytest.raises(glasslog.OperatingError) as raised:
        call(*arguments, **options)
    assert raised.value.code == "LOCATION-06"
    return raised.value.next_step


def list_reasons(pins):
    with pytest.raises(glasslog.VerificationError) as refused:
        glasslog.verify("tuned", publisher=LAB, log=node_of(pins.network), policy=pins.network.policy_path)
    return [reason.code for reason in refused.value.reasons]


def test_a_moved_base_needs_its_commit_and_then_its_veto_reaches_the_fine_tune(pins):
    used = pins.push()
    pins.pin()
    newest = pins.push(seed="new")
    address, node = f"{pins.url()}@{used}", node_of(pins.network)
    with pins.logging_nothing():
        for base in (pins.url(), f"{pins.url()}@main"):
            assert address in refusal(publish, pins, base=base)
        assert address in refusal(glasslog.attest_model, "tuned", base_model=pins.url(), node=node)
        assert address in refusal(glasslog.attest_model, "tuned", made_from=pins.url(), operation="export", log=node)
        assert "LOCATION-06" in pins.run("attest", "model", "tuned", "--base-model", pins.url(), status=2)
    assert plan(pins, base=f"{pins.url()}@{newest}") == {newest}
    assert cited([glasslog.attest_model("tuned", base_model=address, log=node).statement]) == {used}
    assert glasslog.attest_model("tuned", base_model=pins.url(), log="missing").notes

    publish(pins, base=address)
    pins.withdraw()
    wait_until_idle(pins.network)
    assert list_reasons(pins) == ["source-withdrawn"]


def test_the_advice_to_veto_a_base_that_nobody_pinned_reaches_the_fine_tune(pins):
    address = f"{pins.url()}@{pins.push()}"
    publish(pins, base=address)
    veto = "withdraw", address, "--reason", "safety", "--yes"
    [advice] = re.findall(r"glasslog (pin \S+)", pins.run(*veto, status=2))
    pins.run(*advice.split())
    pins.run(*veto)
    wait_until_idle(pins.network)
    assert list_reasons(pins) == ["source-withdrawn"]


def test_every_commit_that_a_job_may_have_used_counts(pins, tmp_path, monkeypatch):
    colleague = Machine.admitted(tmp_path / "colleague", pins.network, pins.label)
    used = pins.push()
    colleague.run("pin", pins.url(), "--no-fingerprint")
    newest = pins.push(seed="new")
    pins.pin()
    by_colleague = "publish", "tuned", "--name", "tuned@1", "--license", "MIT", "--base", pins.url(), "--dry-run"
    assert used in colleague.run(*by_colleague, status=2).stderr
    assert plan(pins, base=pins.url()) == {newest}, "another sponsor's publisher cannot stop a publication"

    colleague.run("withdraw", f"{pins.url()}@{used}", "--reason", "superseded", "--yes")
    wait_until_idle(pins.network)
    assert used in colleague.run(*by_colleague, status=2).stderr, "a job that began earlier may still be running"
    later = datetime.now(UTC).date() + timedelta(days=91)
    monkeypatch.setattr(base_commit, "datetime", SimpleNamespace(now=lambda _zone: SimpleNamespace(date=lambda: later)))
    assert newest in colleague.run(*by_colleague, "--json").stdout
    pins.withdraw(f"model@{used}")
    wait_until_idle(pins.network)
    assert used in refusal(plan, pins, base=pins.url())

    renamed = pins.push("renamed")
    pins.hub.renamed[f"{pins.label}/model"] = f"{pins.label}/renamed"
    assert renamed in refusal(plan, pins, base=pins.url("renamed"))


def test_a_base_is_compared_with_its_pins_under_a_wholly_other_name(pins):
    used, new = pins.push(), f"{pins.label}-moved/other"
    pins.pin()
    pins.hub.commit(new, {WEIGHTS: pins.weights("new")})
    pins.hub.renamed[f"{pins.label}/model"] = new
    assert f"hf://{new}@{used}" in refusal(plan, pins, base=f"hf://{new}")


def test_the_pinned_commit_is_cited_if_the_newest_has_the_same_weights(pins):
    node = node_of(pins.network)
    used = pins.push(files={"chat_template.jinja": b"good"})
    pins.pin()
    newest = pins.push(files={"chat_template.jinja": b"bad", "README.md": card("mit")})
    attested = glasslog.attest_model("tuned", base_model=pins.url(), log=node).statement
    assert cited([attested]) == {used}
    assert attested["predicate"]["baseModel"][0]["annotations"]["cardLicense"] == "Apache-2.0"
    published = publish(pins, base=pins.url())
    assert cited(each.statement for each in published.attestations) == {used}
    assert any(used[:12] in note and newest[:12] in note for note in published.notes)

    pins.withdraw()
    assert pins.pin(f"model@{newest}", again=True).outcome == "pinned"
    assert list_reasons(pins) == ["source-withdrawn"]
    with pins.logging_nothing():
        publish(pins, base=pins.url())
    # Now the choice between the two commits decides whether the veto applies.
    assert used in refusal(plan, pins, base=pins.url(), name=f"{pins.label}@2")


def test_a_new_model_card_of_the_base_never_stops_a_publication(pins):
    pins.push()
    pins.pin()
    pins.withdraw()
    second = pins.push(files={"README.md": card() + b"More"})
    pins.pin(again=True, update=True)
    pins.push(files={"README.md": card() + b"Still more"})
    assert plan(pins, base=pins.url()) == {second}


def test_a_base_that_only_the_model_card_names_gets_a_warning(pins):
    pins.push()
    Path("tuned/README.md").write_bytes(card("mit", base=f"{pins.label}/model"))
    (warning,) = publish(pins, dry_run=True).warnings
    assert (warning.code, warning.file) == ("card-base-not-cited", "README.md")
    assert f"--base {pins.url()}" in pins.run("publish", "tuned", "--name", "a@1", "--license", "MIT", "--dry-run")
    assert publish(pins, dry_run=True, base=pins.url()).warnings == ()
    assert publish(pins, dry_run=True, exclude="README.md").warnings == ()


def test_an_adapter_gives_the_commit_only_if_it_recorded_one(pins):
    used = pins.push()
    pins.pin()
    pins.push(seed="new")
    repository = f"{pins.label}/model"
    config = Path("tuned/adapter_config.json")
    config.write_text(json.dumps({"base_model_name_or_path": repository}))
    assert used in refusal(plan, pins)
    config.write_text(json.dumps({"base_model_name_or_path": repository, "revision": used}))
    assert plan(pins) == plan(pins, base=pins.url()) == {used}
    removed = f"/removed/models--{pins.label}--model/snapshots/{used}"
    config.write_text(json.dumps({"base_model_name_or_path": removed}))
    assert plan(pins, base=pins.url()) == {used}


def test_a_recorded_run_gives_the_commit_that_it_started_from(pins):
    first, last, other = (
        {"w": Given("F32", (8, 8), shake_128(f"{pins.label} {n}".encode()).digest(256))} for n in range(3)
    )

    def record(name, start):
        with Recorder(name, name, strict=True).begin([("w", *start["w"])]) as recorder:
            recorder.step([("w", *last["w"])])
        return Path(name, f"{name}.journal")

    used = pins.push(files={WEIGHTS: make_safetensors(first)})
    pins.pin()
    newest = pins.push(files={WEIGHTS: make_safetensors(other)})
    write_files(Path("tuned"), {WEIGHTS: make_safetensors(last)})
    journal = record("pinned", first)
    add_inputs(journal, RunInputs(BaseInput(f"{pins.url()}@{used}")))
    assert plan(pins, base=pins.url(), run=journal) == {used}
    assert used in pins.run("attest", "run", journal, "--parent", pins.url(), "--dry-run")

    # This run recorded no address, but its first weights are exactly those of the Hub's newest commit.
    assert plan(pins, base=pins.url(), run=record("newest", other)) == {newest}
    unknown = record("unknown", first)
    assert "LOCATION-06" in pins.run("attest", "run", unknown, "--parent", pins.url(), "--dry-run", status=2)
