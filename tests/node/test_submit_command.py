"""``glasslog log submit``, before anything is sent: what others will see, and what the gate says to it."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from glasslog.encoding.statement import encode_statement, to_json
from node.scitt_world import signed_statement
from support.command_line import run_command
from support.gate_cases import make_faulty, make_run


def write(path: Path) -> bytes:
    """Write two statements in the form that the file's name says; return them as they will be in the log."""
    items = [encode_statement(make_run(number)) for number in range(2)]
    lines = [to_json(make_run(number)) for number in range(2)]
    text = f"[{','.join(lines)}]" if path.suffix == ".json" else "\n".join(lines)
    written = text.encode("utf-16" if path.stem == "windows" else "utf-8")
    path.write_bytes(b"".join(items) if path.suffix in (".cbor", ".sealed") else written)
    return b"".join(items)


@pytest.mark.parametrize("name", ["s.json", "windows.json", "s.jsonl", "windows.jsonl", "s.cbor", "s.sealed"])
def test_show_public_prints_the_very_bytes_and_needs_no_node(tmp_path: Path, name: str) -> None:
    items = write(tmp_path / name)
    status, printed, _ = run_command(f"log submit {tmp_path / name} --dry-run --json")
    value = json.loads(printed)
    assert (status, value["sent"]) == (0, False)
    assert [one["statement"]["predicate"]["name"] for one in value["statements"]] == ["run 0", "run 1"]
    assert "".join(one["public"].partition("<number>")[2] for one in value["statements"]) == items.hex()
    assert value["statements"][0].keys() == {"id", "bytes", "statement", "public"}, "as attest --dry-run has them"
    _, printed, _ = run_command(f"log submit {tmp_path} --dry-run --author lab.example")
    assert printed.startswith("8400")
    assert printed.count("an attestation, public in full: {") == 2


def test_show_public_tells_what_is_sealed_or_signed_from_what_is_public(tmp_path: Path) -> None:
    (tmp_path / "a.sealed").write_bytes(b"\x82\x58\x20" + bytes(32) + b"\x58\x20" + bytes(32))
    (tmp_path / "b.cose").write_bytes(signed_statement(b"of somebody else"))
    _, printed, _ = run_command(f"log submit {tmp_path} --dry-run --json")
    sealed, signed = json.loads(printed)["statements"]
    assert (sealed["id"], sealed["statement"], "<commitment>" in sealed["public"]) == (None, None, True)
    assert bytes.fromhex(signed["public"]) == signed_statement(b"of somebody else")


@pytest.mark.parametrize("code", make_faulty())
def test_what_the_gate_refuses_is_shown_only_as_it_stands(tmp_path: Path, code: str) -> None:
    (tmp_path / "s.json").write_text(to_json(make_faulty()[code]))
    status, printed, said = run_command(f"log submit {tmp_path / 's.json'} --dry-run")
    assert (status, printed, said.partition(" ")[0]) == (2, "", code)
    status, printed, _ = run_command(f"log submit {tmp_path / 's.json'} --dry-run --as-is")
    assert (status, printed.startswith("8400<author><number>")) == (0, True)
