"""Governance keys in a PKCS#11 token, and in encrypted files, through every command that makes or uses one.

The token is SoftHSM2, and pkcs11-tool is the other hand that makes keys there and looks at them.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from pkcs11.exceptions import TemplateInconsistent

from glasslog.consensus.closing_statement import ClosingStatement
from glasslog.crypto.identity import Ed25519Key
from glasslog.reconfiguration.approvals import check_approvals
from glasslog.reconfiguration.validation import decide_members
from glasslog.reconfiguration_file import ChangeFile
from glasslog.rule_versions import NEWEST
from glasslog_host.errors import OperatingError
from glasslog_host.files.locks import hold_lock
from glasslog_host.files.reconfiguration_file import load_change, write_change
from glasslog_host.keys import passphrases
from glasslog_host.keys.key_files import (
    KeyEncryption,
    Purpose,
    decode_key,
    is_encrypted,
    key_path,
    read_key,
    reencrypt_keys,
)
from glasslog_host.keys.passphrases import KdfParams
from glasslog_host.keys.pkcs11_keys import Token
from glasslog_host.keys.pkcs11_uri import TokenUri
from glasslog_node.member_cards import read_bootstrap_files
from support.command_line import run_command

MODULES = [Path("/usr/lib/softhsm/libsofthsm2.so"), Path("/usr/lib64/pkcs11/libsofthsm2.so")]
MODULE = next((path for path in MODULES if path.exists()), MODULES[0])
PIN = "pin-of-the-safe"
COUNTRIES = {"a": "DE", "b": "FR", "c": "JP", "d": "BR"}
QUICK = KdfParams(bytes(16), passes=1, memory_mib=1)


@pytest.fixture(autouse=True)
def desk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An empty folder to work in, where nothing gives a secret."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("CREDENTIALS_DIRECTORY", raising=False)
    monkeypatch.delenv("GLASSLOG_PASSPHRASE_FILE", raising=False)


@pytest.fixture
def safe(desk: None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An empty token called `our safe`, and its PIN in the file `pin`."""
    if not (MODULE.exists() and shutil.which("softhsm2-util") and shutil.which("pkcs11-tool")):
        pytest.skip("needs SoftHSM2 and pkcs11-tool (Debian: softhsm2, opensc)")
    Path("tokens").mkdir()
    Path("softhsm.conf").write_text(f"directories.tokendir = {tmp_path / 'tokens'}\n")
    monkeypatch.setenv("SOFTHSM2_CONF", str(tmp_path / "softhsm.conf"))
    Path("pin").write_text(f"{PIN}\n")
    make_token("our safe")


def make_token(label: str) -> None:
    words = ["softhsm2-util", "--init-token", "--free", "--label", label, "--so-pin", "9999", "--pin", PIN]
    subprocess.run(words, check=True, capture_output=True)


def tool(words: str) -> str:
    """Run pkcs11-tool on the token."""
    login = ["pkcs11-tool", "--module", str(MODULE), "--token-label", "our safe", "--login", "--pin", PIN]
    return subprocess.run([*login, *words.split()], check=True, capture_output=True, text=True).stdout


def uri(key: str = "object=governance", query: str = "&pin-source=pin") -> str:
    return f"pkcs11:token=our%20safe;{key}?module-path={MODULE}{query}"


def at(place: str) -> str:
    return f"--governance {shlex.quote(place)}"


def do(command: str) -> str:
    status, printed, said = run_command(command)
    assert status == 0, said
    assert PIN not in printed + said
    return printed


def refused(command: str, code: str) -> str:
    status, printed, said = run_command(command)
    assert (status, said.split()[0]) == (2, code), said
    assert PIN not in printed + said
    return said


def advised(said: str) -> list[str]:
    """The options that a refusal says to type."""
    return re.findall(r"--governance '[^']+'", said)


def new(name: str = "a") -> str:
    return f"network member new {name} --jurisdiction {COUNTRIES[name]} --address {name}.example:7001"


def found(**places: str) -> ChangeFile:
    """Found a network of four, and return a change that asks for nothing; who is not named has the usual folder."""
    options = {name: at(places.get(name, f"{name}.governance")) for name in COUNTRIES}
    for name, option in options.items():
        if not Path(f"{name}.card").exists():
            do(f"{new(name)} {option}")
    cards = " ".join(f"{name}.card" for name in COUNTRIES)
    do(f"network genesis create net.example {cards}")
    for option in options.values():
        do(f"network genesis sign genesis {cards} {option}")
    do(f"node init a genesis {cards} {cards.replace('.card', '.signature')}")  # which checks all signatures
    genesis = read_bootstrap_files([Path("genesis")]).genesis
    assert genesis is not None
    empty = ChangeFile(genesis.leaves[0], decide_members(genesis.membership, (), (), NEWEST.version), NEWEST.version)
    write_change(Path("empty"), empty)
    return empty


def decide(file: ChangeFile, name: str, token: int = 0) -> str:
    """Write the change as it is once all have closed, and return the command that approves it, but for the key."""
    for member in COUNTRIES:
        key = Ed25519Key(read_key(Path(member, "keys"), Purpose.VOTE, member).seed)
        blank = ClosingStatement(member, file.present.epoch, True, None, 0, bytes([token]) * 32)
        closing = replace(blank, signature=key.sign(blank.signed_bytes(file.present.genesis_hash)))
        file = file.join(replace(file, closings=(closing,)))
    decided = file.decide(())
    write_change(Path(name), decided)
    said = f"--fingerprint {decided.decided().digest.hex()} --validator closed --nothing-above"
    return f"network change approve {name} {said} -o {name}.approval"


def check_approved(name: str, approve: str, place: str) -> None:
    """Approve with *a*'s key and those of two others, and judge the three approvals as a node does."""
    file = load_change(Path(name))
    for each in (place, "b.governance", "c.governance"):
        do(f"{approve} {at(each)}")
        file = file.join(load_change(Path(f"{name}.approval")))
    check_approvals(file.decided(), file.approvals, file.present)


def ask(options: str) -> str:
    return f"network change propose empty --self --node a/config.toml -o asked {options}"


def list_governance_files() -> list[str]:
    return sorted(path.parts[0] for path in Path().rglob("governance.key"))


# --- in a token -------------------------------------------------------------------------------------


@pytest.mark.usefixtures("safe")
def test_key_that_was_never_in_a_file_founds_a_network_and_approves_one_change(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Y7: the record is in the token, so neither another folder nor another spelling of the URI forgets it."""
    assert json.loads(do(f"{new()} {at(uri())} --json"))["governance"] == uri()
    empty = found(a=uri())
    assert list_governance_files() == ["b.governance", "c.governance", "d.governance"]
    assert "sensitive, always sensitive, never extractable, local" in tool("--list-objects --type privkey")
    first, second = decide(empty, "first"), decide(empty, "second", token=1)
    check_approved("first", first, uri())
    do(f"{first} {at(uri())}")  # the same one again
    (label,) = re.findall(r"label: +'(.*epoch-2.*)'", tool("--list-objects --type data"))
    assert tool(f"--read-object --type data --label {label}") == load_change(Path("first")).decided().digest.hex()

    Path("elsewhere").mkdir(mode=0o700)
    shutil.copy("second", "elsewhere")
    monkeypatch.chdir("elsewhere")
    for place in (uri(query="&pin-source=../pin"), uri("", f"&x-approvals=.&pin-source=file://{tmp_path}/pin")):
        assert "the token our safe records" in refused(f"{second} {at(place)}", "CHANGE-09")
    assert [path.name for path in Path().iterdir()] == ["second"]


@pytest.mark.usefixtures("safe")
def test_key_is_rotated_from_a_file_into_a_token_and_within_it() -> None:
    empty = found()
    assert "add --new-key governance" in refused(ask(at(uri())), "PKCS11-10")
    assert not Path("a/keys/epoch-3").exists()
    rotate = ask("--new-key governance")
    assert "made in the token our safe" in do(f"{rotate} {at(uri())}")
    asked = load_change(Path("asked"))
    assert "found in the token our safe" in do(f"{rotate} {at(uri())}")
    assert load_change(Path("asked")) == asked
    assert len(list_governance_files()) == 4
    approve = decide(asked, "first")
    refused(f"{approve} {at(uri())}", "CHANGE-06")  # it has no say yet
    check_approved("first", approve, "a.governance")

    write_change(Path("empty"), replace(empty, present=asked.following))
    (option,) = advised(refused(f"{rotate} {at(uri())}", "PKCS11-10"))
    do(f"{rotate} {option}")
    approve = decide(load_change(Path("asked")), "second")
    refused(f"{approve} {at('a.governance')}", "CHANGE-06")
    (any_key,) = advised(refused(f"{approve} {option}", "CHANGE-06"))
    check_approved("second", approve, shlex.split(any_key)[1])


@pytest.mark.usefixtures("safe")
def test_newcomer_asks_with_a_key_in_a_token_and_is_told_when_it_forgot_that() -> None:
    found()
    Path("e").mkdir()
    Path("e/config.toml").write_text(Path("a/config.toml").read_text().replace('name = "a"', 'name = "e"'))
    words = "network change propose empty --self --jurisdiction KE --node e/config.toml -o asked"
    do(f"{words} {at(uri())}")
    member = load_change(Path("asked")).following.member("e")  # which checks that each key signed
    assert member is not None
    assert member.governance_key is not None
    assert member.governance_key.hex() in tool("--list-objects --type pubkey")
    assert "e.governance" not in list_governance_files()
    assert "e.governance: the governance key, in a file" in do(words)


@pytest.mark.extended
@pytest.mark.usefixtures("safe")
@pytest.mark.parametrize(
    ("made", "named"), [("--label mine", "object=mine"), ("--id 0a01 --always-auth", "id=%0A%01;type=private")]
)
def test_key_that_another_tool_made_is_taken(made: str, named: str) -> None:
    tool("--keypairgen --key-type EC:edwards25519 --label other")
    tool(f"--keypairgen --key-type EC:edwards25519 {made}")
    assert "found in the token our safe" in do(f"{new()} {at(uri(named))}")
    check_approved("first", decide(found(a=uri(named)), "first"), uri(named))
    assert tool("--list-objects --type privkey").count("Private Key Object") == 2


@pytest.mark.usefixtures("safe")
def test_keys_of_two_institutes_in_one_token_are_told_apart() -> None:
    empty = found(a=uri("object=a"), d=uri("object=d"))
    first, second = decide(empty, "first"), decide(empty, "second", token=1)
    of_a, of_d = advised(refused(f"{first} {at(uri(''))}", "PKCS11-06"))
    assert "the approval of a" in do(f"{first} {of_a}")
    assert "the approval of d" in do(f"{second} {of_d}")
    (option,) = advised(refused(f"network genesis sign genesis a.card {at(uri('object=b'))}", "PKCS11-05"))
    refused(f"network genesis sign genesis a.card {option}", "PKCS11-06")
    tool("--keypairgen --key-type EC:edwards25519 --label stranger")
    refused(f"network genesis sign genesis a.card {at(uri('object=stranger'))}", "FOUND-10")
    refused(f"network genesis sign genesis a.card {of_d}", "FOUND-07")


@pytest.mark.usefixtures("safe")
def test_approval_that_came_between_looking_and_writing_is_seen(monkeypatch: pytest.MonkeyPatch) -> None:
    """Y7: a token has no way to write only where nothing is. This machine waits meanwhile, and another does not."""
    monkeypatch.setattr("tempfile.tempdir", str(Path.cwd()))
    approve, store = decide(found(a=uri()), "first"), Token._store

    def store_second(token: Token, label: str, value: bytes) -> None:
        (lock,) = Path().glob("*.lock")
        with pytest.raises(BlockingIOError), hold_lock(lock, wait=False):
            pass
        store(token, label, b"00" * 32)
        store(token, label, value)

    monkeypatch.setattr(Token, "_store", store_second)
    refused(f"{approve} {at(uri())}", "CHANGE-09")
    assert not Path("first.approval").exists()


@pytest.mark.extended
@pytest.mark.usefixtures("safe")
@pytest.mark.parametrize("is_silent", [False, True])
def test_token_that_stores_no_data_approves_only_with_a_folder(
    monkeypatch: pytest.MonkeyPatch, is_silent: bool
) -> None:
    """Y7. SoftHSM2 stores whatever it is given, so this one answer of a smart card is played."""

    def store_nothing(*_: object) -> None:
        if not is_silent:
            raise TemplateInconsistent

    monkeypatch.setattr(Token, "_store", store_nothing)
    (option,) = advised(refused(f"{new()} {at(uri())}", "PKCS11-08"))  # on the first day, not on that of a change
    place = shlex.split(option)[1]
    empty = found(a=place)
    first, second = decide(empty, "first"), decide(empty, "second", token=1)
    refused(f"{first} {at(uri())}", "PKCS11-08")
    assert not Path("first.approval").exists()
    check_approved("first", first, place)
    refused(f"{second} {option}", "CHANGE-09")
    refused(f"{second} {at(place + '-mistyped')}", "PKCS11-08")


# --- refusals ---------------------------------------------------------------------------------------


@pytest.mark.usefixtures("safe")
@pytest.mark.parametrize(
    ("made", "place", "code"),
    [
        ([], uri(""), "PKCS11-01"),
        ([], uri().replace("=our", "=your"), "PKCS11-03"),
        (["EC:edwards25519 --id 01", "EC:edwards25519 --id 02"], uri(), "PKCS11-06"),
        (["EC:prime256v1 --id 01"], uri(), "PKCS11-07"),
        (["rsa:1024"], uri(), "PKCS11-07"),
    ],
)
def test_next_step_of_a_refusal_works_as_typed(made: list[str], place: str, code: str) -> None:
    for kind in made:
        tool(f"--keypairgen --label governance --key-type {kind}")
    do(f"{new()} {advised(refused(f'{new()} {at(place)}', code))[0]}")


@pytest.mark.usefixtures("safe")
def test_key_beside_the_public_half_of_another_is_refused() -> None:
    for label, number, half in (("governance", "01", "pubkey"), ("other", "02", "privkey")):
        tool(f"--keypairgen --key-type EC:edwards25519 --label {label} --id {number}")
        tool(f"--delete-object --type {half} --id {number}")
    assert "public key of the same id" in refused(f"{new()} {at(uri())}", "PKCS11-07")
    tool("--type pubkey --id 02 --set-id 01")
    assert "does not verify" in refused(f"{new()} {at(uri())}", "PKCS11-07")
    assert not Path("a").exists()


@pytest.mark.usefixtures("safe")
def test_module_and_token_that_are_not_there_are_told_apart(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "No such file" in refused(f"{new()} {at(uri().replace('.so', '.os'))}", "PKCS11-02")
    make_token("another")
    _, option = advised(refused(f"{new()} {at(uri().replace('token=our%20safe;', ''))}", "PKCS11-03"))
    assert "the token our safe" in do(f"{new()} {option}")
    Path("tokens").rename("pulled")
    assert "failed to initialise" in refused(f"{new('b')} {option}", "PKCS11-02")
    Path("tokens").mkdir()
    said = refused(f"{new('b')} {option}", "PKCS11-03")
    subprocess.run(shlex.split(said.rpartition(": ")[2]), check=True, capture_output=True)


@pytest.mark.usefixtures("safe")
def test_pin_comes_from_a_file_from_systemd_or_from_the_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("wrong").write_text(f"{PIN}!")
    for query, fact in (
        ("", "no PIN is available"),
        ("&pin-source=wrong", "wrong PIN"),
        (f"&pin-source={PIN}", "read"),
    ):
        assert fact in refused(f"{new()} {at(uri(query=query))}", "PKCS11-04")
    typed = type_in(monkeypatch, "", PIN)
    assert "no login was attempted" in refused(f"{new()} {at(uri(query=''))}", "PKCS11-04")
    do(f"{new()} {at(uri(query=''))}")
    assert typed == ["PIN of the token our safe: "] * 2  # once for each command
    Path("pin").rename("glasslog-pin")
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", ".")
    do(f"{new('b')} {at(uri('object=b', ''))}")


def type_in(monkeypatch: pytest.MonkeyPatch, *answers: str) -> list[str]:
    """Sit at the terminal; the list fills with what is asked."""
    asked = list[str]()

    def answer(question: str) -> str:
        asked.append(question)
        return answers[len(asked) - 1]

    monkeypatch.setattr(passphrases, "_has_terminal", lambda: True)
    monkeypatch.setattr(passphrases, "getpass", answer)
    return asked


@pytest.mark.parametrize(
    "place",
    [
        "pkcs11:",
        "pkcs11:token=a",  # what a shell leaves of one without quotes
        "pkcs11;token=a;object=b?module-path=/lib.so",
        "token=a;object=b?module-path=/lib.so",
        "pkcs11:objekt=b?module-path=/lib.so",
        "pkcs11:object=b;module-path=/lib.so",
        "pkcs11:object=b;object=c?module-path=/lib.so",
        "pkcs11:object=?module-path=/lib.so",
        "pkcs11:object=%FF?module-path=/lib.so",
        "pkcs11:object=b?module-path=/lib%00.so",
        f"pkcs11:object=b?module-path=/lib.so&pin-value={PIN}",
        f"pkcs11:object=b?module-path=/lib.so;pin-value={PIN}",
        f"pkcs11:object=b?module-path=/lib.so&pin={PIN}",
        f"pkcs11:object=b?module-path=/lib.so;pin={PIN}",
        f"pkcs11:object=b&pin={PIN}?module-path=/lib.so",
        f"pkcs11:object=b?module-path=/lib.so&{PIN}",
    ],
)
def test_uri_with_a_slip_is_refused_and_becomes_no_folder(place: str) -> None:
    refused(f"{new()} {at(place)}", "PKCS11-01")
    assert not any(Path().iterdir())


def test_uri_is_read_as_it_is_printed() -> None:
    text = "pkcs11:token=Tresor%20%C3%BC%3B%3D;serial=7;id=%00%FF?module-path=/opt/a%26b.so&pin-source=file:///run/pin"
    read = TokenUri.parse(text.replace("pkcs11", "PKCS11"))
    assert str(read) == text
    assert (read.text("token"), read.attributes["id"]) == ("Tresor ü;=", b"\0\xff")
    assert (read.path("module-path"), read.path("pin-source")) == (Path("/opt/a&b.so"), Path("/run/pin"))


@pytest.mark.extended
def test_without_the_extra_only_a_token_is_refused() -> None:
    program = "import sys; sys.modules['pkcs11'] = None; from glasslog_cli.__main__ import run; "
    program += f"print(run({[*new().split(), '--governance', uri()]}), run({new().split()}))"
    done = subprocess.run([sys.executable, "-c", program], check=True, capture_output=True, text=True)
    assert done.stdout.endswith("2 0\n")
    assert re.fullmatch(r"EXTRA-01 .* Next: .* install .*'python-pkcs11\S+'\n", done.stderr)


# --- in encrypted files -----------------------------------------------------------------------------


@pytest.mark.extended
@pytest.mark.parametrize("variable", ["GLASSLOG_PASSPHRASE_FILE", "CREDENTIALS_DIRECTORY"])
def test_encrypted_key_signs_is_renewed_and_approves(monkeypatch: pytest.MonkeyPatch, variable: str) -> None:
    do(new())
    for folder in ("a/keys", "a.governance"):
        reencrypt_keys(Path(folder), KeyEncryption(b"words", QUICK))
    Path("glasslog-passphrase").write_text("words\n")
    monkeypatch.setenv(variable, "glasslog-passphrase" if variable.endswith("FILE") else ".")
    found()
    do(ask("--new-key governance --new-key author"))
    made = sorted(Path().glob("a*/**/epoch-3/*.key"))
    assert [is_encrypted(path.read_text()) for path in made] == [True, True]
    approve = decide(load_change(Path("asked")), "first")
    check_approved("first", approve, "a.governance")
    monkeypatch.delenv(variable)
    refused(f"{approve} {at('a.governance')}", "PASS-01")


def test_node_and_governance_key_may_have_a_passphrase_each(monkeypatch: pytest.MonkeyPatch) -> None:
    found()
    reencrypt_keys(Path("a/keys"), KeyEncryption(b"of the node", QUICK))
    reencrypt_keys(Path("a.governance"), KeyEncryption(b"of the board", QUICK))
    monkeypatch.setattr(passphrases, "_typed", [])
    asked = type_in(monkeypatch, "of the node", "of the board", "another")
    do(ask(f"--new-key vote --new-key log --new-key governance {at('a.governance')}"))
    assert asked == [f"passphrase of the keys in {folder}: " for folder in (Path.cwd() / "a/keys", "a.governance")]
    path = key_path(Path("a.governance/epoch-3"), Purpose.GOVERNANCE)
    monkeypatch.setattr(passphrases, "_typed", [b"of the node"])
    with pytest.raises(OperatingError, match="PASS-02"):
        decode_key(path.read_text(), path)
