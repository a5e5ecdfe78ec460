"""Statements out of a log: verified first, and an envelope around one says whose signature it has (M20)."""

from __future__ import annotations

import json
from base64 import b64decode
from pathlib import Path
from typing import Any

import pytest
import typer
from securesystemslib.dsse import Envelope
from securesystemslib.signer import SSlibKey
from typer.testing import CliRunner, Result

from glasslog.bundle.builder import make_bundle
from glasslog.encoding.statement import from_json, to_json
from glasslog_cli.attest.export_formats import export
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.dsse import read_envelope, verify_envelope
from glasslog_lab.formats.dsse_keys import make_signing_key, read_public_key
from glasslog_lab.formats.parsing import Cursor
from glasslog_lab.strict_json import load_json
from support.audit_ledger import LAB, World, flip, make_sealed_entry, write_tiles_folder

app = typer.Typer()
app.command()(export)


def call(*words: object) -> Result:
    result = CliRunner().invoke(app, [str(word) for word in words], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result


def refused(code: str, *words: object) -> None:
    with pytest.raises(OperatingError) as caught:
        call(*words)
    assert caught.value.code == code, caught.value


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("logged")
    world = World()
    sealed = make_sealed_entry(world, 0, b"\x07" * 32)
    world.add_height([world.make_block([sealed])])
    world.add_height(world.make_blocks(LAB, (3,)))
    world.publish()
    (folder / "log").mkdir()
    write_tiles_folder(world, folder / "log")
    (folder / "policy").write_bytes(world.policy.format())
    (folder / "sealed").write_bytes(make_bundle(world.reader(), len(world.genesis)))
    (folder / "bundle").write_bytes(make_bundle(world.reader(), len(world.genesis) + 3))
    return folder


def read(path: Path, key: Path) -> Any:
    """The payload of an envelope that this key signed."""
    envelope = read_envelope(Cursor(str(path), load_json(path.read_bytes(), str(path))))
    assert verify_envelope(envelope, [read_public_key(key)]).signers
    return json.loads(envelope.payload)


def test_envelope_of_a_logged_statement_is_the_exporters_and_says_so(place: Path, tmp_path: Path) -> None:
    words = ("--policy", place / "policy", "--new-key", tmp_path / "k", "-o", tmp_path / "e.json")
    done = call("dsse", place / "bundle", *words)
    statement = read(tmp_path / "e.json", tmp_path / "k.pub")
    assert statement["predicateType"] == "urn:glasslog:test:step:v1"
    assert to_json(from_json(json.dumps(statement))).encode() == b64decode(
        json.loads((tmp_path / "e.json").read_text())["payload"]
    )
    fingerprint = read_public_key(tmp_path / "k.pub").fingerprint
    assert f"signed by key {fingerprint}, whose holder vouches for it, and not by {LAB}" in done.stderr


def test_log_itself_is_read_and_the_statement_is_the_same(place: Path, tmp_path: Path) -> None:
    key = ("--policy", place / "policy", "--new-key")
    call("dsse", f"{LAB}/1", "--log", place / "log", *key, tmp_path / "a", "-o", tmp_path / "a.json")
    call("dsse", place / "bundle", *key, tmp_path / "b", "-o", tmp_path / "b.json")
    assert read(tmp_path / "a.json", tmp_path / "a.pub") == read(tmp_path / "b.json", tmp_path / "b.pub")


def test_nothing_is_exported_that_does_not_verify(place: Path, tmp_path: Path) -> None:
    trusting = ("--policy", place / "policy")
    refused("EXPORT-05", "cyclonedx", place / "bundle")
    refused("EXPORT-05", "cyclonedx", place / "bundle", "--policy", place / "bundle")
    refused("EXPORT-01", "cyclonedx", place / "sealed", *trusting)
    (tmp_path / "forged").write_bytes(flip((place / "bundle").read_bytes(), 4_000))
    refused("EXPORT-05", "cyclonedx", tmp_path / "forged", *trusting)


def test_in_totos_own_library_reads_and_verifies_the_envelope(place: Path, tmp_path: Path) -> None:
    from cryptography.hazmat.primitives.serialization import load_pem_public_key

    make_signing_key(tmp_path / "k")
    key = SSlibKey.from_crypto(load_pem_public_key((tmp_path / "k.pub").read_bytes()))
    words = ("--policy", place / "policy", "--key", tmp_path / "k", "--keyid", key.keyid, "-o", tmp_path / "e.json")
    call("dsse", place / "bundle", *words)
    envelope = Envelope.from_dict(json.loads((tmp_path / "e.json").read_text()))
    assert envelope.verify([key], 1)
    envelope.payload += b" "
    with pytest.raises(Exception, match=r"[Ss]ignature"):
        envelope.verify([key], 1)
