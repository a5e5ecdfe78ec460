"""What a pin records of its base models, so that their licences and withdrawals reach it."""

import json
import re
from pathlib import Path

import pytest

import glasslog
from glasslog_api.pin import ancestor_cards
from glasslog_host.errors import OperatingError
from support.hub_server import serve_hub
from support.pinning_labs import WEIGHTS, Pins, card, judge, predicate, publish
from support.published_models import write_files

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def pins(hub, shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Pins(hub, shared_network, test_label)


@pytest.mark.parametrize(
    ("steps", "in_card", "withdrawn"),
    [
        ("rename base tuned", "old", "old"),
        ("base rename tuned", "old", "new"),
        ("base rename tuned", "new", "old"),
        ("tuned rename base", "old", "new"),
        ("base tuned rename", "old", "new"),
    ],
)
def test_the_withdrawal_of_a_renamed_base_reaches_its_fine_tune(pins, steps, in_card, withdrawn):
    old, new, name = f"{pins.label}/old", f"{pins.label}/new", "old"
    pins.push("old")
    pins.push("tuned", {"README.md": card(base=f"{pins.label}/{in_card}")})
    for step in steps.split():
        if step == "rename":
            pins.hub.revisions[new], pins.hub.renamed[old], name = pins.hub.revisions.pop(old), new, "new"
        else:
            assert pins.pin(name if step == "base" else step).outcome == "pinned"
    assert [each.name for each in pins.withdraw(withdrawn).dependents] == [pins.url("tuned")]
    assert [warning.code for warning in pins.pin("tuned").warnings] == ["source-withdrawn"]


def test_removing_the_base_from_a_card_does_not_free_the_fine_tune(pins):
    pins.push("base")
    pins.push("tuned", {"README.md": card(base=f"{pins.label}/base")})
    first = pins.pin_all([pins.url("base"), pins.url("tuned")]).models[1]
    pins.withdraw("base")
    pins.push("tuned")
    assert [warning.code for warning in pins.pin("tuned", update=True).warnings] == ["source-withdrawn"]
    pins.withdraw(f"tuned@{first.commit}", reason="error")
    assert not pins.pin("tuned").warnings


def test_a_base_that_was_pinned_from_a_folder_under_its_web_address_reaches_its_fine_tune(pins):
    source = f"https://huggingface.co/{pins.label}/base"
    write_files(Path("base"), {WEIGHTS: pins.weights("base")})
    pins.pin_all("base", source=source)
    pins.push("tuned", {"README.md": card(base=f"{pins.label}/base")})
    pins.pin("tuned")
    withdrawn = glasslog.withdraw(source, reason="safety", **pins.options())
    assert [each.name for each in withdrawn.dependents] == [pins.url("tuned")]
    assert [warning.code for warning in pins.pin("tuned").warnings] == ["source-withdrawn"]


def test_nothing_is_logged_while_a_base_cannot_be_looked_up(pins):
    base = f"{pins.label}/base"
    pins.push(files={"README.md": card(base=base)})
    write_files(Path("tuned"), {WEIGHTS: pins.weights("tuned")})
    with pins.logging_nothing():
        for status in (429, 503):
            pins.hub.statuses[base] = status
            assert pins.pin().problem.code == "LOCATION-04"
        with pytest.raises(OperatingError, match="LOCATION-04"):
            publish(pins, base=pins.url())
    pins.hub.statuses[base] = 403
    assert pins.pin().card_base_models == (pins.url("base"),)


def test_a_pin_quotes_its_ancestors_cards_and_the_withdrawal_of_a_renamed_one_reaches_it(pins):
    label = pins.label
    pins.push("old", {"README.md": card("mit", f"{label}/tuned")})  # a cycle
    pins.pin("old")
    pins.hub.revisions[f"{label}/new"] = pins.hub.revisions.pop(f"{label}/old")
    pins.hub.renamed[f"{label}/old"] = f"{label}/new"
    pins.push("tuned", {"README.md": card(base=f"{label}/adapter")})
    pins.push("adapter", {"adapter_config.json": json.dumps({"base_model_name_or_path": f"{label}/new"}).encode()})
    pins.push("quantized", {"README.md": card(base=f"{label}/tuned")})
    pins.hub.downloads.clear()
    assert pins.pin("quantized").card_base_models == (pins.url("tuned"),)
    assert pins.hub.downloads.count(WEIGHTS) == 1
    assert not list(pins.hub.cache.glob("*--tuned/snapshots")), "`verify --hub-cache` would find an unpinned snapshot"
    assert judge(pins, "quantized", "Apache-2.0", "MIT") == []
    assert judge(pins, "quantized") == ["ancestor-license"]
    pins.withdraw("old")
    assert judge(pins, "quantized", "Apache-2.0", "MIT") == ["source-withdrawn"]


def test_an_ancestor_whose_card_cannot_be_quoted_stays_unknown_and_a_temporary_error_pins_nothing(pins):
    names = ["gone", "gated", "private", "unlicensed"]
    for name in names[1:]:
        pins.push(name, {"README.md": b"# A model"} if name == "unlicensed" else {})
    pins.hub.gated.add(f"{pins.label}/gated")
    pins.hub.private.add(f"{pins.label}/private")
    pins.push("base", {"README.md": card(base=[f"{pins.label}/{name}" for name in names])})
    pins.push(files={"README.md": card(base=f"{pins.label}/base")})
    pins.hub.statuses[f"{pins.label}/gone"] = 503
    with pins.logging_nothing():
        assert pins.pin().problem.code == "LOCATION-04"
    pins.hub.statuses.clear()
    pins.pin(waive=re.findall("[0-9a-f]{12}", pins.pin().problem.next_step))
    assert judge(pins, "model") == ["unknown-license"] * len(names)


@pytest.mark.parametrize(("limit", "value"), [("CARDS_MAX", 1), ("QUOTED_BYTES_MAX", 0)])
def test_an_ancestor_beyond_a_limit_is_unknown_until_it_is_pinned(pins, monkeypatch, limit, value):
    pins.push("oldest")
    pins.push("base", {"README.md": card(base=f"{pins.label}/oldest")})
    pins.push(files={"README.md": card(base=f"{pins.label}/base")})
    with monkeypatch.context() as patch:
        patch.setattr(ancestor_cards, limit, value)
        model = pins.pin()
    assert any("ancestors" in note for note in model.notes)
    if not value:  # then the pin is as release 0.4.0 made it
        assert "annotations" not in predicate(model)["cardBaseModels"][0]
    assert (judge(pins, "model"), pins.pin().outcome) == (["unknown-license"], "unchanged")
    pins.pin("base")
    assert judge(pins, "model") == []
