"""What `glasslog monitor` reports about pins, and what it does not (MN6, MN8)."""

import pytest

from glasslog.predicates.field_types import File
from glasslog_artifacts.weights.model_digests import measure
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import root
from support.fingerprint_models import make_model, save
from support.monitored_log import THIRD_LAB, MonitoredLog, model, withdraw
from support.pinned_models import COMMIT, cite_hub, pin

ME = ("--me", LAB, "--ignore", "own-entry")


@pytest.fixture
def log(tmp_path):
    return MonitoredLog(tmp_path)


def list_codes(run):
    return [(alert["kind"], alert["index"], alert["details"]["objection"]["code"]) for alert in run.alerts]


def test_a_pin_of_my_model_and_its_withdrawal_are_no_news(log):
    log.add(OTHER_LAB, before := pin("translator"))
    log.add(LAB, model("translator"))
    log.add(THIRD_LAB, pin("translator"))
    log.add(OTHER_LAB, withdraw(before))
    assert log.monitor(*ME).found == []


@pytest.mark.parametrize(
    "watch",
    [
        ME,
        ("--depends-on", root("base").hex()),
        ("--depends-on", f"{LAB}={root('base').hex()}"),
        ("--depends-on", "source:hf://Org/Base"),
        ("--depends-on", f"{LAB}=source:hf://org/base@{COMMIT[:12]}"),
        ("--depends-on", "source:hf://org/*"),
    ],
)
def test_a_disagreement_and_a_withdrawal_are_each_reported_once(log, watch):
    log.add(LAB, own := pin("base"))
    log.add(THIRD_LAB, pin("base"))
    assert log.monitor(*watch).found == []
    (other,) = log.add(OTHER_LAB, pin("base", "tampered"))
    run = log.monitor(*watch)
    assert set(list_codes(run)) == {("pins", other, "pins-disagree")}
    assert sum(LAB in alert["text"] and "report different bytes" in alert["text"] for alert in run.alerts) == 1
    (gone,) = log.add(LAB, withdraw(own))
    run = log.monitor(*watch)
    assert list_codes(run) == [("withdrawal", gone, "withdrawn")]
    assert f"pinned by {LAB}" in run.alerts[0]["text"]


def test_a_withdrawn_pin_reaches_the_fine_tunes_of_its_descendants(log):
    watch = ("--depends-on", root("tuned").hex())
    log.add(LAB, model("tuned", base_model=(cite_hub("base"),)))
    assert log.monitor(*watch).found == []
    for statement in (pin("base", bases=["older"]), older := pin("older")):
        log.add(LAB, statement)
        assert log.monitor(*watch).found == []
    (gone,) = log.add(LAB, withdraw(older))
    assert list_codes(log.monitor(*watch)) == [("withdrawal", gone, "source-withdrawn")]


def test_a_file_is_watched_through_a_pin_without_a_content_root(log, tmp_path):
    path = save(tmp_path / "q4.safetensors", make_model(1))
    files = (File(name=path.name, bytes=9, digest={"sha256": measure(path).files[0].sha256}),)
    log.add(LAB, several := pin("several", content_root=None, files=files))
    assert log.monitor("--depends-on", path).found == []
    (gone,) = log.add(LAB, withdraw(several, "superseded"))
    assert list_codes(log.monitor("--depends-on", path)) == [("withdrawal", gone, "withdrawn")]


def test_a_publishers_pins_are_watched_only_if_it_is_named(log):
    publisher = log.admit("acme")
    log.relay(publisher, own := pin("base"))
    (gone,) = log.relay(publisher, withdraw(own))
    run = log.monitor("--depends-on", "source:hf://org/base")
    assert run.found == [("unmatched", None)]
    assert run.alerts[0]["details"] == {"publishers": [publisher.name]}
    assert log.monitor("--depends-on", f"{publisher.name}=source:hf://org/base").found == [("withdrawal", gone)]


def test_a_source_cannot_be_owned(log):
    run = log.monitor("--own", "source:hf://org/base")
    assert run.status == 2
    assert "MONITOR-04" in run.errors
