"""The waiver in the commands that bootstrap and reconfigure a network, without a running node (L17)."""

from pathlib import Path

import pytest

from glasslog_host.files.reconfiguration_file import load_change
from glasslog_node.operations.single_operator import NewLog, create_log
from glasslog_trials.testnet import new_testnet
from support.command_line import run_cli

PROPOSE = ("network", "change", "propose")
WAIVE = "--waive-consortium-rules"
NODE = ("--node", "acme/config.toml")


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def operator(tmp_path):
    return create_log(tmp_path / "acme", tmp_path / "acme.governance", NewLog("acme.example", "DE"), 1_000)


def run(*words, status=0):
    done = run_cli(*words)
    assert done.returncode == status, done
    return done.stdout + done.stderr


def make_card(name, place, *options):
    run("network", "member", "new", name, "--jurisdiction", place, "--address", f"{name}.example:7001", *options)
    return f"{name}.card"


def make_request(name, *options, genesis="../acme/genesis", status=0):
    """Request membership from a configuration that was written by hand."""
    Path(name).mkdir(exist_ok=True)
    tables = '[network]\nlisten = "127.0.0.1:7001"\n[http]\nbind = "127.0.0.1:8001"\n'
    Path(name, "config.toml").write_text(f'name = "{name}"\nnewcomer = true\ngenesis = "{genesis}"\n{tables}')
    return run(*PROPOSE, "--self", *options, "-o", f"{name}.candidate", "--node", f"{name}/config.toml", status=status)


def test_four_institutes_of_one_country_bootstrap_only_if_all_waive():
    cards = [make_card(name, "DE", WAIVE) for name in "abcd"]
    assert "waives the consortium's rules" in Path(cards[0]).read_text()
    create = ("network", "genesis", "create", "net.example")
    assert "MEMBER-11" in run(*create, *cards[:3], make_card("e", "DE"), status=2)
    assert "All 4 validators are in DE" in run(*create, *cards)
    assert run_cli(*create, *cards, "--json").json["independence"]["kind"] == "concentrated"


def test_a_genesis_with_one_validator_promises_no_fault_tolerance():
    said = run("network", "genesis", "create", "net.example", make_card("a", "DE", WAIVE))
    assert "1 validator, a quorum of 1, none may fail\nOne operator, a," in said


def test_rotating_keys_and_admitting_an_author_keep_the_waiver(operator):
    make_request("lab", "--role", "author", "--jurisdiction", "SE")
    said = run(*PROPOSE, "lab.candidate", "--self", "-o", "change", *NODE)
    assert "acme.example gets new keys" in said
    assert "1 validator in 1 jurisdiction, a quorum of 1, still no fault tolerated" in said
    assert "stay waived. One operator, acme.example," in said
    assert "0.1.0" not in said
    assert load_change(Path("change")).following.is_waived


@pytest.mark.parametrize(
    ("places", "options", "kind", "sentence"),
    [
        (["FR", "JP", "BR"], [], "consortium", "This ends the waiver"),
        (["DE", "DE", "DE"], [WAIVE], "concentrated", "stay waived. All 4 validators are in DE"),
    ],
)
def test_a_change_says_what_becomes_of_the_waiver(operator, places, options, kind, sentence):
    for name, place in zip("abc", places, strict=True):
        make_request(name, "--jurisdiction", place, *options)
    assert sentence in run(*PROPOSE, *sorted(Path().glob("*.candidate")), "-o", "change", *NODE)
    shown = run_cli("network", "change", "show", "change", "--json").json
    assert (shown["independence"]["kind"], shown["ends_waiver"], shown["changes"]) == (kind, not options, [])


def test_a_consortium_has_neither_the_waiver_nor_the_shortcut(tmp_path):
    net = new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    assert "CHANGE-16" in make_request("a", "--jurisdiction", "ZA", WAIVE, genesis="../net/genesis", status=2)
    assert "only validator" in run(*PROPOSE, "--close", "-o", "x", "--node", net.validators[0].config_path, status=2)


def test_a_request_with_other_keys_than_the_card_changes_nothing(operator):
    make_request("lab", "--role", "author", "--jurisdiction", "SE")
    Path("lab").rename("impostor")
    card, before = make_card("lab", "SE", "--role", "author"), Path(NODE[1]).read_text()
    assert "other keys than its card" in run(*PROPOSE, "lab.candidate", card, "-o", "change", *NODE, status=2)
    assert Path(NODE[1]).read_text() == before


def test_a_request_needs_the_governance_key_of_its_card(operator):
    card = make_card("a", "FR")
    Path("a.governance").rename("offline")
    assert "--governance" in make_request("a", card, status=2)
    assert not Path("a.governance").exists()
    assert "a (FR) joins as a validator" in make_request("a", card, "--governance", "offline")
