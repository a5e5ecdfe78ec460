"""Keys that a passphrase opens, and a key in a token: each signs like one that lies open."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from typer.testing import CliRunner

from glasslog_cli.command_dispatch import build_app
from glasslog_host.errors import OperatingError
from glasslog_host.keys.key_files import (
    KeyEncryption,
    Purpose,
    SecretKey,
    create_key,
    decode_key,
    encode_key,
    find_encryption,
    key_path,
    read_key,
    reencrypt_keys,
)
from glasslog_host.keys.passphrases import KdfParams
from glasslog_node.scitt.receipt_keys import make_signer, replace_key

OWNER = "institute-de.example"
QUICK = KdfParams(bytes(range(16)), passes=1, memory_mib=1)
LOCK = KeyEncryption("pässphrase".encode(), QUICK)


def refused(code: str) -> pytest.RaisesExc[OperatingError]:
    return pytest.raises(OperatingError, match=f"^{code} .*Next: ")


@pytest.fixture(autouse=True)
def given_passphrase(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[bytes], None]:
    """Nothing gives one, until this is called."""
    monkeypatch.delenv("CREDENTIALS_DIRECTORY", raising=False)
    monkeypatch.delenv("GLASSLOG_PASSPHRASE_FILE", raising=False)
    path = tmp_path / "passphrase"

    def give(text: bytes) -> None:
        path.write_bytes(text)
        monkeypatch.setenv("GLASSLOG_PASSPHRASE_FILE", str(path))

    return give


@settings(suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.sampled_from(Purpose), st.binary(min_size=32, max_size=32), st.data())
def test_encrypted_key_opens_only_whole_and_unaltered(
    given_passphrase: Callable[[bytes], None], purpose: Purpose, seed: bytes, data: st.DataObject
) -> None:
    given_passphrase(LOCK.passphrase + b"\r\n")
    key = SecretKey(purpose, OWNER, seed)
    text = encode_key(key, LOCK)
    assert seed.hex() not in text
    assert decode_key(text, Path("k")) == key
    at = data.draw(st.integers(0, len(text) - 1))
    other = data.draw(st.characters(codec="ascii").filter(lambda c: c != text[at]))
    with refused("KEY-04"):
        decode_key(text[:at] + other + text[at + 1 :], Path("k"))


def test_key_of_another_purpose_cannot_be_made_of_an_encrypted_one(given_passphrase: Callable[[bytes], None]) -> None:
    """The checksum is no secret: who alters the first line can mend it."""
    from hashlib import sha256

    given_passphrase(LOCK.passphrase)
    lines = encode_key(SecretKey(Purpose.VOTE, OWNER, bytes(32)), LOCK).replace(" vote ", " log ").split("\n")
    body = "".join(f"{line}\n" for line in lines[:3])
    with refused("PASS-02"):
        decode_key(f"{body}{sha256(body.encode()).hexdigest()[:16]}\n", Path("k"))


def test_without_or_with_another_passphrase_an_encrypted_key_stays_shut(
    tmp_path: Path, given_passphrase: Callable[[bytes], None]
) -> None:
    create_key(tmp_path / "keys", Purpose.VOTE, OWNER, LOCK)
    with refused("PASS-01"):
        read_key(tmp_path / "keys", Purpose.VOTE, OWNER)
    given_passphrase(b"another")
    with refused("PASS-02"):
        read_key(tmp_path / "keys", Purpose.VOTE, OWNER)
    given_passphrase(b"\n")
    with refused("PASS-03"):
        read_key(tmp_path / "keys", Purpose.VOTE, OWNER)


def test_systemd_gives_the_passphrase(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    made = create_key(tmp_path / "keys", Purpose.VOTE, OWNER, LOCK)
    given = tmp_path / "credentials"
    given.mkdir(0o500)
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(given))
    with refused("PASS-01"):
        read_key(tmp_path / "keys", Purpose.VOTE, OWNER)
    given.chmod(0o700)
    (given / "glasslog-passphrase").write_bytes(LOCK.passphrase)
    (given / "glasslog-passphrase").chmod(0o440)  # as an access list shows
    assert read_key(tmp_path / "keys", Purpose.VOTE, OWNER) == made


def test_command_encrypts_changes_and_undoes(
    tmp_path: Path, given_passphrase: Callable[[bytes], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("glasslog_cli.node.keys.KeyEncryption", lambda passphrase: KeyEncryption(passphrase, QUICK))
    folder, run = tmp_path / "keys", CliRunner()
    made = [create_key(folder, purpose, OWNER) for purpose in (Purpose.VOTE, Purpose.AUTHOR)]
    (tmp_path / "first").write_bytes(b"first")
    (tmp_path / "second").write_bytes(b"second\n")

    def encrypt(*words: object) -> None:
        done = run.invoke(build_app(), ["node", "keys", "encrypt", str(folder), *map(str, words)])
        assert done.exit_code == 0, done.exception

    def read() -> list[SecretKey]:
        return [read_key(folder, key.purpose, OWNER) for key in made]

    encrypt("--new", tmp_path / "first")
    assert all(key.seed.hex() not in key_path(folder, key.purpose).read_text() for key in made)
    given_passphrase(b"first")
    assert read() == made
    encrypt("--new", tmp_path / "second")
    with refused("PASS-02"):
        read()
    given_passphrase(b"second")
    assert read() == made
    encrypt("--undo")
    assert find_encryption(folder) is None
    assert read() == made


def test_change_of_passphrase_that_was_cut_off_is_ended_by_the_next(
    tmp_path: Path, given_passphrase: Callable[[bytes], None]
) -> None:
    new = KeyEncryption(b"new", QUICK)
    made = [
        create_key(tmp_path / "keys", Purpose.VOTE, OWNER, new),
        create_key(tmp_path / "keys", Purpose.LOG, OWNER, LOCK),
    ]
    given_passphrase(LOCK.passphrase)
    reencrypt_keys(tmp_path / "keys", new)
    given_passphrase(b"new")
    assert [read_key(tmp_path / "keys", key.purpose, OWNER) for key in made] == made


def test_keys_of_a_folder_below_are_encrypted_like_those_around_them(
    tmp_path: Path, given_passphrase: Callable[[bytes], None]
) -> None:
    made = [create_key(tmp_path / "keys" / place, Purpose.VOTE, OWNER) for place in ("", "epoch-2")]
    reencrypt_keys(tmp_path / "keys", LOCK)
    given_passphrase(LOCK.passphrase)
    made.append(create_key(tmp_path / "keys" / "epoch-3", Purpose.VOTE, OWNER))
    for place, key in zip(("", "epoch-2", "epoch-3"), made, strict=True):
        folder = tmp_path / "keys" / place
        assert key.seed.hex() not in key_path(folder, Purpose.VOTE).read_text()
        assert read_key(folder, Purpose.VOTE, OWNER) == key


def test_new_receipt_key_is_encrypted_where_the_others_are(
    tmp_path: Path, given_passphrase: Callable[[bytes], None]
) -> None:
    create_key(tmp_path / "keys", Purpose.VOTE, OWNER, LOCK)
    given_passphrase(LOCK.passphrase)
    key, _ = make_signer(OWNER)
    replace_key(tmp_path / "keys", key)
    assert key.seed.hex() not in key_path(tmp_path / "keys", key.purpose).read_text()
    assert read_key(tmp_path / "keys", key.purpose, OWNER) == key
