"""Founding by exchanging files: what cards, geneses and signatures may be, and which mistakes are told."""

from __future__ import annotations

import json
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import chdir
from dataclasses import replace
from hashlib import sha256
from itertools import permutations
from pathlib import Path
from threading import Thread

import cbor2
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.errors import AdmissionError, DecodeError
from glasslog.ledger.entry import Role
from glasslog.reconfiguration.bootstrap import Card, list_founders
from glasslog.rule_versions import NEWEST
from glasslog_host.errors import OperatingError
from glasslog_host.files.genesis_file import NetworkGenesis, load_genesis, print_genesis
from glasslog_host.keys.key_files import Purpose, key_path
from glasslog_host.node_address import split_address
from glasslog_node.config import load_config
from glasslog_node.member_cards import (
    Signature,
    check_signatures,
    parse_card,
    print_card,
    print_signature,
    read_bootstrap_files,
)
from glasslog_node.operations.bootstrap import (
    MemberDetails,
    NodeSettings,
    check_time,
    create_member,
    create_node,
    make_genesis,
    sign_genesis,
)
from glasslog_store import Store
from glasslog_store.operator_requests import OperatorRequests
from glasslog_store.rollback_guard import NEW_KEYS, create_guard
from glasslog_trials import testnet as testnets
from support.command_line import run_command
from support.example_counts import few

MEMBERS = {
    "a.example": MemberDetails("a.example", Role.VALIDATOR, "DE", "192.0.2.1:7001", "https://log.a.example"),
    "b.example": MemberDetails("b.example", Role.VALIDATOR, "FR", "b.example:7001"),
    "c.example": MemberDetails("c.example", Role.VALIDATOR, "JP", "[2001:db8::3]:7001"),
    "d.example": MemberDetails("d.example", Role.VALIDATOR, "BR", "192.0.2.4:7001"),
    "lab.example": MemberDetails("lab.example", Role.AUTHOR, "DE"),
    "reader.example": MemberDetails("reader.example", Role.OBSERVER, "SE"),
}


class Institutes:
    """Everybody's folders, cards and signatures; nothing in it is changed."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.cards, self.texts = folder, dict[str, Card](), dict[str, str]()
        for made, (name, who) in enumerate(MEMBERS.items(), 1_000):
            card, signature = create_member(folder / name, folder / f"{name}.governance", who, made)
            self.cards[name], self.texts[name] = card, print_card(card, signature)
            (folder / f"{name}.card").write_text(self.texts[name])
        self.genesis = make_genesis("net.example", [*self.cards.values()])
        (folder / "genesis").write_text(print_genesis(self.genesis))
        self.signatures = [self.sign(founder.name) for founder in list_founders(self.genesis.membership)]
        for signed in self.signatures:
            (folder / f"{signed.name}.signature").write_text(print_signature(signed))

    def sign(self, name: str, genesis: NetworkGenesis | None = None) -> Signature:
        return sign_genesis(genesis or self.genesis, self.cards, self.folder / f"{name}.governance")

    @property
    def files(self) -> list[Path]:
        return [path for path in sorted(self.folder.iterdir()) if path.is_file()]


@pytest.fixture(scope="module")
def institutes(tmp_path_factory: pytest.TempPathFactory) -> Institutes:
    return Institutes(tmp_path_factory.mktemp("founding"))


# --- the genesis -------------------------------------------------------------------------------------


def test_same_cards_make_the_same_genesis_in_any_order(institutes: Institutes) -> None:
    orders = list(permutations(institutes.cards.values()))[::97]
    assert {print_genesis(make_genesis("net.example", order)) for order in orders} == {
        print_genesis(institutes.genesis)
    }
    assert institutes.genesis.genesis.time == 1_005  # the latest card's


def test_membership_that_may_not_be_is_refused(institutes: Institutes) -> None:
    cards = {name: institutes.cards[name] for name in "abcd" for name in [f"{name}.example"]}

    def alter(names: str, **changes: object) -> list[Card]:
        members = {f"{name}.example" for name in names}
        return [
            replace(card, candidate=replace(card.candidate, member=replace(card.member, **changes)))  # type: ignore[arg-type]  # by name
            if name in members
            else card
            for name, card in cards.items()
        ]

    with pytest.raises(AdmissionError, match=r"MEMBER-05 DE holds 2 of 4 .* could halt"):
        make_genesis("net", alter("b", jurisdiction="DE"))
    with pytest.raises(AdmissionError, match=r"MEMBER-03 3 validators"):
        make_genesis("net", alter("")[1:])
    with pytest.raises(AdmissionError, match=r"CHANGE-04 2 of 4 validators have a governance key"):
        make_genesis("net", alter("ab", governance_key=None))
    with pytest.raises(
        OperatingError, match=r"FOUND-09 a\.example and b\.example have the same address, b\.example:7001"
    ):
        make_genesis("net", [replace(cards["a.example"], address="b.example:7001"), *alter("")[1:]])
    assert len(list_founders(make_genesis("net", alter("a", governance_key=None)).membership)) == 3


def test_card_of_the_future_is_refused(institutes: Institutes) -> None:
    check_time(institutes.cards.values(), 1_000)
    with pytest.raises(OperatingError, match=r"FOUND-03 the card of a\.example is dated 60 s in the future"):
        check_time(institutes.cards.values(), 1_000 - 60_000)


# --- files as they come ------------------------------------------------------------------------------


@settings(max_examples=few(60))
@given(data=st.data())
def test_card_with_one_character_changed_is_refused(institutes: Institutes, data: st.DataObject) -> None:
    text = institutes.texts["a.example"]
    at = data.draw(st.integers(0, 700) | st.integers(0, len(text) - 1))
    other = data.draw(st.characters(codec="ascii").filter(lambda c: c != text[at]))
    with pytest.raises((OperatingError, AdmissionError, DecodeError)):
        parse_card(text[:at] + other + text[at + 1 :])


def test_address_is_the_member_s_own_word(institutes: Institutes) -> None:
    """Whoever carries a card could write it anew, digest and all, but for the signature."""
    card, text = institutes.cards["a.example"], institutes.texts["a.example"]
    forged = replace(card, address="203.0.113.9:7001")
    with pytest.raises(AdmissionError, match=r"CHANGE-02 the network key of a\.example has not signed"):
        parse_card(print_card(forged, _signature_of(text)))


def _signature_of(text: str) -> bytes:
    from base64 import b64decode

    return b64decode(text.splitlines()[-1].removeprefix("signature "))


@pytest.mark.parametrize(
    "save",
    [
        lambda text: text.replace("\n", "\r\n").encode(),
        lambda text: b"\xef\xbb\xbf" + text.encode(),
        lambda text: text.replace("\n", "\r\n").encode("utf-16"),
        lambda text: text.rstrip("\n").encode(),
    ],
)
def test_files_that_an_editor_saved_anew_are_read(
    institutes: Institutes, tmp_path: Path, save: Callable[[str], bytes]
) -> None:
    for path in institutes.files:
        (tmp_path / f"a copy of {path.name}").write_bytes(save(path.read_text()))
    given = read_bootstrap_files([*tmp_path.iterdir(), *institutes.files])  # and each twice
    assert given.cards == institutes.cards
    assert given.genesis == institutes.genesis
    check_signatures(institutes.genesis, given.signatures)


def test_files_that_cannot_be_meant_are_told(institutes: Institutes, tmp_path: Path) -> None:
    again, signature = create_member(tmp_path / "a", tmp_path / "b", MEMBERS["a.example"], 2_000)
    (tmp_path / "a.card").write_text(print_card(again, signature))
    (tmp_path / "notes").write_text("telephone: 17 h\n")
    (tmp_path / "newer").write_text(institutes.texts["a.example"].replace("card/v1", "card/v2"))
    own = institutes.folder / "a.example.card"
    for files, told in (
        ([own, tmp_path / "a.card"], r"FOUND-02 .*two different cards of a\.example"),
        ([tmp_path / "notes"], r"FOUND-01 .*is not a card"),
        ([tmp_path / "newer"], r"FOUND-01 .*unsupported version.*install a current"),
        ([key_path(tmp_path / "b", Purpose.GOVERNANCE)], r"FOUND-08 .*secret key"),
        ([tmp_path], r"FILE-01 .*is a folder\. Next: pass the files in it"),
    ):
        with pytest.raises(OperatingError, match=told):
            read_bootstrap_files(files)


# --- signing ------------------------------------------------------------------------------------------


def test_founder_signs_only_a_genesis_that_has_its_card_whole(institutes: Institutes) -> None:
    def alter(**changes: object) -> NetworkGenesis:
        card = institutes.cards["a.example"]
        member = replace(card.member, **changes)  # type: ignore[arg-type]  # by name
        others = [other for name, other in institutes.cards.items() if name != "a.example"]
        return make_genesis("net.example", [replace(card, candidate=replace(card.candidate, member=member)), *others])

    for changes, told in (
        ({"jurisdiction": "AT"}, "a different jurisdiction"),
        ({"quota_entries": 1}, "different quotas"),
        ({"vote_key": bytes(32)}, "different keys"),
        ({"name": "e.example"}, "a.example is not in the genesis"),
    ):
        with pytest.raises(OperatingError, match=f"FOUND-04 .*{told}"):
            institutes.sign("a.example", alter(**changes))


def test_missing_and_false_signatures_are_named(institutes: Institutes) -> None:
    first, second, *others = institutes.signatures
    elsewhere = institutes.sign("b.example", make_genesis("other.example", [*institutes.cards.values()]))
    with pytest.raises(OperatingError, match=r"FOUND-05 .*missing a\.example, b\.example \(it signed another genesis"):
        check_signatures(institutes.genesis, [elsewhere, *others])
    with pytest.raises(OperatingError, match=r"FOUND-06 the signature of a\.example"):
        check_signatures(institutes.genesis, [replace(first, signature=second.signature), second, *others])


# --- a node's folder ----------------------------------------------------------------------------------


def test_every_member_gets_a_node_that_begins_anew(institutes: Institutes) -> None:
    for name in MEMBERS:
        folder = institutes.folder / name
        create_node(folder, institutes.genesis, institutes.cards, institutes.signatures, NodeSettings())
        config = load_config(folder / "config.toml")
        assert config.network.peers == {
            other: who.address for other, who in MEMBERS.items() if who.address and other != name
        }
        with Store.open(config.data, create=True, genesis=institutes.genesis.leaves) as store:
            assert not store.state_lost
    assert load_config(institutes.folder / "c.example" / "config.toml").network.listen == "[::]:7001"
    assert b"https://log.a.example" in (institutes.folder / "d.example" / "policy").read_bytes()


def test_keys_from_a_backup_are_not_taken_for_new_ones(institutes: Institutes, tmp_path: Path) -> None:
    """They may have voted: the node has to ask the others first. A mark from the day they were made changes nothing."""
    founding = institutes.genesis, institutes.cards, institutes.signatures
    (tmp_path / "keys").symlink_to(institutes.folder / "b.example" / "keys")
    with pytest.raises(OperatingError, match=r"FOUND-11 .*data\.mark.* add --restored"):
        create_node(tmp_path, *founding, NodeSettings())
    create_guard(tmp_path / "data.mark", NEW_KEYS)
    create_node(tmp_path, *founding, NodeSettings(restored=True))
    with Store.open(
        load_config(tmp_path / "config.toml").data, create=True, genesis=institutes.genesis.leaves
    ) as store:
        assert store.state_lost


def test_wrong_folder_is_told(institutes: Institutes, tmp_path: Path) -> None:
    with pytest.raises(
        OperatingError, match=r"FILE-01 .*Next: pass the folder NAME that `glasslog network member new` created"
    ):
        create_node(tmp_path, institutes.genesis, institutes.cards, institutes.signatures, NodeSettings())
    with pytest.raises(OperatingError, match=r"FILE-01 .*governance\.key"):
        sign_genesis(institutes.genesis, institutes.cards, institutes.folder / "a.example" / "keys")


def test_address_that_cannot_be_is_told_before_there_is_a_configuration(institutes: Institutes, tmp_path: Path) -> None:
    (tmp_path / "keys").symlink_to(institutes.folder / "b.example" / "keys")
    founding = institutes.genesis, institutes.cards, institutes.signatures
    with pytest.raises(OperatingError, match=r"^CONFIG-06 http\.bind: not loopback.* Next: give --bind"):
        create_node(tmp_path, *founding, NodeSettings(bind="0.0.0.0:8001"))


def test_folder_of_somebody_else_s_is_told(institutes: Institutes, tmp_path: Path) -> None:
    stranger = MemberDetails("e.example", Role.VALIDATOR, "KE", "192.0.2.5:7001")
    create_member(tmp_path, tmp_path / "offline", stranger, 1_000)
    with pytest.raises(OperatingError, match=r"FOUND-04 .* belong to e\.example, which is not"):
        create_node(tmp_path, institutes.genesis, institutes.cards, institutes.signatures, NodeSettings())


# --- looking before the start ---------------------------------------------------------------------------


@pytest.fixture
def node(tmp_path: Path) -> Iterator[testnets.TestnetNode]:
    with chdir(tmp_path):
        yield testnets.new_testnet(tmp_path / "t", validators=4, labs=0, time_ms=1_000).validators[0]


def check(node: testnets.TestnetNode) -> tuple[int, dict[str, dict[str, object]]]:
    status, printed, _ = run_command(f"node check --node {node.config_path} --json")
    return status, {each["what"]: each for each in json.loads(printed)["checks"]}


def test_check_reports_a_cbor_library_that_changes_a_verdict(
    node: testnets.TestnetNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "cbor2" not in check(node)[1]
    dumps = cbor2.dumps
    monkeypatch.setattr(cbor2, "dumps", lambda value, **_: dumps(value))
    status, found = check(node)
    assert (status, found["cbor2"]["code"]) == (2, "EXTRA-02")


def test_governance_key_among_a_node_s_keys_is_moved_by_the_command_that_check_names(
    node: testnets.TestnetNode,
) -> None:
    assert not key_path(node.config.keys, Purpose.GOVERNANCE).exists()
    offline = node.folder.with_name(f"{node.name}.governance")
    key_path(offline, Purpose.GOVERNANCE).rename(key_path(node.config.keys, Purpose.GOVERNANCE))
    status, found = check(node)
    wrong = found["governance key"]
    assert (status, wrong["code"], wrong["well"]) == (2, "KEY-13", False)
    subprocess.run(["sh", "-c", str(wrong["next"]).partition("offline: ")[2]], check=True)
    status, found = check(node)
    assert (status, found["governance key"]["well"]) == (75, True)  # the others do not run
    assert not key_path(node.config.keys, Purpose.GOVERNANCE).exists()
    assert key_path(Path(f"{node.name}.governance"), Purpose.GOVERNANCE).exists()


def test_check_names_keys_as_a_notice_of_their_theft_has_to(node: testnets.TestnetNode) -> None:
    author = load_genesis(node.config.genesis).member(node.name).author_key or b""
    receipt = json.loads(run_command(f"node keys receipt --node {node.config_path} --json")[1])["kid"]
    _, found = check(node)
    assert found["author key"]["fact"] == f"sha256:{sha256(author).hexdigest()}"
    assert found["receipt key"]["fact"] == f"sha256:{receipt}"


def test_check_names_what_is_wrong_and_changes_nothing(node: testnets.TestnetNode) -> None:
    key_path(node.config.keys, Purpose.VOTE).chmod(0o644)
    node.config.token_path.unlink()
    before = sorted(node.folder.rglob("*"))
    (name, address), *silent = node.config.network.peers.items()

    def hang_up() -> None:
        stranger.accept()[0].close()

    with socket.create_server(split_address(address)) as stranger:
        Thread(target=hang_up).start()
        status, found = check(node)
    assert status == 2
    codes = {what: each.get("code") for what, each in found.items() if each["well"] is False}
    assert codes == {"keys": "KEY-02", "token": "FILE-01", name: "NET-06"}
    assert "if its keys or yours were rotated" in str(found[name]["next"])
    assert [found[peer]["code"] for peer, _ in silent] == ["NET-05", "NET-05"]
    assert sorted(node.folder.rglob("*")) == before


def test_check_names_a_validator_without_an_address(node: testnets.TestnetNode) -> None:
    name, address = next(iter(node.config.network.peers.items()))
    node.config_path.write_text(node.config_path.read_text().replace(f'"{name}" = "{address}"', ""))
    _, found = check(node)
    assert (found[name]["well"], "has no address" in found[name]["fact"]) == (True, True)


# --- beginning with the newest rules (Y19) --------------------------------------------------------------


def test_network_begins_with_the_newest_rules(tmp_path: Path) -> None:
    made = Institutes(tmp_path)
    first = made.signatures[0].name
    with chdir(tmp_path):
        signing = f"network genesis sign genesis {first}.card --governance {first}.governance -o again --rules"
        for older in range(1, NEWEST.version):
            assert run_command(f"{signing} {older}")[0] == 2
        assert not Path("again").exists()
        assert run_command(f"{signing} {NEWEST.version}")[0] == 0
        assert run_command(f"node init lab.example {' '.join(path.name for path in made.files)}")[0] == 0
    requests = OperatorRequests(tmp_path / "lab.example/data")
    stored = requests.founding(made.genesis.membership)
    assert stored is not None
    assert (stored.decision.change.version, stored.decision.change.tip) == (NEWEST.version, made.genesis.hash)
    with pytest.raises(OperatingError, match=r"^FOUND-14 "):
        requests.founding(make_genesis("other.example", [*made.cards.values()]).membership)
    stripped = [replace(signed, rules=1) for signed in made.signatures]
    with pytest.raises(OperatingError, match=r"^FOUND-06 "):
        check_signatures(made.genesis, stripped)
