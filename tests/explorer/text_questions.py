"""The round of "Is my text in it?": real commands for the owner, the explorer's code for whoever asks."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from glasslog.encoding.statement import encode_statement, from_json
from support.command_line import run_cli


def command(*words: object) -> tuple[int, str]:
    """Run ``glasslog``; return its status and what it printed, or refused with."""
    status, out, errors = run_cli(*words)
    return status, out or errors


def given(text: str | bytes | None) -> object:
    """Return a typed text, or a file's bytes, as the driver takes them."""
    return {"hex": text.hex()} if isinstance(text, bytes) else text


@dataclass(frozen=True)
class Attested:
    """A data set's index, and its statement as JSON."""

    index: Path
    statement: Mapping[str, Any]

    def stated(self) -> tuple[str, str]:
        return "lab-1.example", encode_statement(from_json(json.dumps(self.statement))).hex()

    def saying(self, **members: object) -> Attested:
        """Return it with other members in its predicate; None leaves one out."""
        predicate = {**self.statement["predicate"], **members}
        kept = {name: value for name, value in predicate.items() if value is not None}
        return Attested(self.index, {**self.statement, "predicate": kept})

    def answer(self, question: str) -> bytes:
        asked, answered = self.index.with_name("question"), self.index.with_name("answer")
        asked.write_text(question, "utf-8")
        status, said = command("dataset", "prove", self.index, "--question", asked, "-o", answered)
        assert status == 0, said
        return answered.read_bytes()

    def verify(self, answer: bytes, text: str | bytes, url: str = "") -> dict[str, Any]:
        """Return what ``glasslog verify --json`` says."""
        files: dict[str, str | bytes] = {"answer": answer, "statement": json.dumps(self.statement), "text": text}
        for name, data in files.items():
            self.index.with_name(name).write_bytes(data.encode() if isinstance(data, str) else data)
        answered, statement, content = map(self.index.with_name, files)
        asked = ["--content", content, *(["--text-url", url] if url else [])]
        status, said = command("verify", answered, "--statement", statement, *asked, "--json")
        value: dict[str, Any] = json.loads(said)
        assert value["status"] == status
        return value


def attest(folder: Path, files: Mapping[str, str | bytes], *options: object) -> Attested:
    """State these files as a data set."""
    (folder / "data").mkdir(parents=True)
    for name, data in files.items():
        (folder / "data" / name).write_bytes(data.encode() if isinstance(data, str) else data)
    where = ["--index", folder / "index", "--source", "synthetic", "--json"]
    status, said = command("attest", "dataset", folder / "data", *where, *options)
    assert status == 0, said
    return Attested(folder / "index", json.loads(said)["statements"][0]["statement"])
