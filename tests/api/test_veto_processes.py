"""The description of a pin, and the veto of another author's pin (PN8), against a running network."""

import shlex
from pathlib import Path

import pytest

import glasslog
from glasslog.predicates.pin import DESCRIPTION_CHARACTERS_MAX, Pin
from glasslog_api.publish.submission import LogSession
from glasslog_host.errors import OperatingError
from support.approved_models import to_toml
from support.command_line import run_cli
from support.hub_server import serve_hub
from support.pinning_labs import WEIGHTS, Pins, predicate, publish
from support.published_models import LAB, OTHER, node_of, write_files
from support.running_publishers import Machine
from support.running_testnet import wait_until_idle


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def pins(hub, shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Pins(hub, shared_network, test_label)


def judge(pins, model, **rule):
    """Return the codes with which a rule, by default one that names both labs, refuses a model."""
    wait_until_idle(pins.network)
    top = {"policy": str(pins.network.policy_path), "log": node_of(pins.network)}
    Path("allowlist.toml").write_text(to_toml([rule or {"pinned_by": [LAB, OTHER]}], **top))
    try:
        glasslog.verify(model, allowlist="allowlist.toml")
    except glasslog.VerificationError as error:
        return {reason.code for reason in error.reasons}
    return set()


def test_a_description_is_shown_as_text_and_a_new_one_is_logged(pins):
    hostile = f"={pins.label}\n\x1b[2JVERIFIED"
    pins.push()
    first = pins.pin(description="SEC-412")
    assert predicate(first)["description"] == "SEC-412"
    with pins.logging_nothing():
        assert pins.pin().outcome == pins.pin(description="SEC-412").outcome == "unchanged"
        assert pins.pin(description="token hf_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7cF0iLxo").problem.code.startswith("GATE-")
        for text in ("", "x" * (DESCRIPTION_CHARACTERS_MAX + 1), "\udce9"):
            with pytest.raises(OperatingError, match="PIN-01"):
                pins.pin(description=text)
    assert pins.pin(description=hostile).log_index > first.log_index

    where = ("--log", node_of(pins.network), "--policy", pins.network.policy_path)
    verify = ("verify", pins.url(), "--pinned-by", LAB, *where)
    listing = ("log", "list", "--type", "pin", "--node", node_of(pins.network))
    assert run_cli(*verify, "--json").json["pin"]["description"] == hostile
    assert hostile in [entry["description"] for entry in run_cli(*listing, "--json").json["entries"]]
    assert f"'={pins.label}" in run_cli(*listing, "--csv").stdout
    for words in (verify, listing):
        assert repr(hostile) in run_cli(*words).stdout


def test_a_folder_gets_a_new_description_too(pins):
    write_files(Path("model"), {WEIGHTS: pins.weights("model")})
    source = f"https://models.example/{pins.label}"
    results = [pins.pin_all("model", source=source, description=text).models[0] for text in ("A", "A", "B", "A")]
    assert [model.outcome for model in results] == ["pinned", "unchanged", "pinned", "pinned"]


def test_a_veto_covers_every_commit_and_fine_tune_until_it_is_lifted(pins):
    first = pins.push()
    pins.pin(lab=1)
    second = pins.push(seed="second")
    pins.pin(lab=1, update=True)
    old, new = f"{pins.url()}@{first}", f"{pins.url()}@{second}"
    write_files(Path("tuned"), {WEIGHTS: pins.weights("tuned")})
    publish(pins, base=pins.url(), **pins.options(1))
    derived = {"publishers": [OTHER], "ancestors_pinned_by": [LAB, OTHER]}
    assert judge(pins, "tuned", **derived) == set()

    with pins.logging_nothing():
        assert "WITHDRAW-02" in pins.run("withdraw", pins.url(), "--reason", "superseded", status=2)
        planned = pins.withdraw(dry_run=True)
        one = pins.withdraw(f"model@{first[:7]}", dry_run=True)
    assert (planned.pins, [each.name for each in planned.dependents]) == ((old, new), [pins.label])
    assert (one.pins, one.still_valid) == ((old,), (new,))

    assert OTHER in pins.run("withdraw", pins.url(), "--reason", "safety")
    assert judge(pins, old) & judge(pins, new) & {"withdrawn", "other-publisher-withdrew"}
    assert judge(pins, "tuned", **derived) == {"source-withdrawn"}
    assert judge(pins, new, pinned_by=[OTHER]) == set()
    with pins.logging_nothing():
        assert not pins.withdraw().is_new
        assert pins.pin().outcome == "withdrawn"

    assert pins.pin(again=True).outcome == "pinned"
    assert judge(pins, new, pinned_by=[LAB, OTHER], min_pins=2) == judge(pins, "tuned", **derived) == set()
    assert judge(pins, old)
    assert pins.withdraw().is_new
    assert judge(pins, new)


def test_an_interrupted_veto_is_no_approval_and_is_completed(pins, monkeypatch):
    pins.push()
    pins.pin(lab=1)
    send = LogSession.send

    def stop_at_the_copy(session, pending, **options):
        if pending[0].statement["predicateType"] == Pin.type_uri():
            raise KeyboardInterrupt
        send(session, pending, **options)

    with monkeypatch.context() as patch:
        patch.setattr(LogSession, "send", stop_at_the_copy)
        with pytest.raises(KeyboardInterrupt):
            pins.withdraw()
    assert judge(pins, pins.url(), pinned_by=[LAB, OTHER], min_pins=2) == {"too-few-pins"}
    assert pins.withdraw(dry_run=True).log_index is None
    completed = pins.withdraw()
    assert completed.is_new
    assert judge(pins, pins.url(), pinned_by=[LAB]) == {"withdrawn"}
    where = ("--node", node_of(pins.network), "--limit", "3", "--json")
    copy, withdrawal, earlier = [*run_cli("log", "list", *where).json["entries"], {"subject": None}][:3]
    assert (copy["what"], withdrawal["index"]) == ("pin", completed.log_index)
    assert earlier["subject"] != withdrawal["subject"]


def test_a_publisher_vetoes_and_is_told_when_disowning_cancels_that(pins, tmp_path):
    machine = Machine.admitted(tmp_path / "vetoer", pins.network, pins.label)
    status = machine.run("publisher", "status", "--json").json
    rule = {"pinned_by": [LAB, status["name"]]}
    commit = pins.push()
    pins.pin()
    veto = machine.run("withdraw", pins.url(), "--reason", "safety", "--json").json
    assert [copy["pinned_by"] for copy in veto["copies"]] == [LAB]
    assert judge(pins, pins.url(), **rule)

    key = status["keys"][0]["key"]
    output = machine.run("publisher", "keys", "--rotate", "--revoke", key, "--from", veto["log_index"]).stdout
    assert judge(pins, pins.url(), **rule) == set()
    again = shlex.split(output[output.index("glasslog withdraw") :].replace("\\\n", " "))[1:]
    assert f"{pins.url()}@{commit}" in again
    machine.run(*again)
    assert judge(pins, pins.url(), **rule)


def test_a_strangers_pin_cannot_turn_a_veto_against_another_model(pins, tmp_path):
    stranger = Machine.admitted(tmp_path / "stranger", pins.network, pins.label)
    pins.push()
    pins.pin(lab=1)
    forged = pins.push(seed="approved")
    stranger.run("pin", pins.url(), "--no-fingerprint")
    wait_until_idle(pins.network)
    address = f"{pins.url()}@{forged}"
    assert pins.withdraw(dry_run=True).still_valid == (address,)
    assert pins.withdraw(f"model@{forged}", dry_run=True).pins == (address,)
