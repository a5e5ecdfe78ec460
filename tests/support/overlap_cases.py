"""Two data sets in a small log, with random bytes drawn after them: what an overlap is asked about."""

from __future__ import annotations

import base64
import json
import random
from hashlib import sha256
from pathlib import Path
from typing import Any

from glasslog.bundle.builder import make_dated_bundle
from glasslog.encoding.statement import Statement, from_json
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, Commitment
from glasslog.predicates.watermark import Beacon
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import write_private
from support.audit_ledger import LAB, OTHER_LAB, World
from support.command_line import invoke

EXAMINER = "Institute for Audits"
_SYLLABLES = [first + second for first in "bdfgklmnprst" for second in ("a", "e", "i", "o", "u", "en", "or")]


def make_texts(count: int, words: int, seed: int) -> list[str]:
    """Return texts of made-up words, no sequence of which comes twice by chance."""
    drawn = random.Random(seed)
    vocabulary = ["".join(drawn.choices(_SYLLABLES, k=drawn.randint(1, 3))) for _ in range(4_000)]
    return [" ".join(drawn.choices(vocabulary, k=words)) for _ in range(count)]


def change_words(text: str, share: float, seed: int) -> str:
    """Return a text in which each word is another with this chance."""
    drawn = random.Random(seed)
    return " ".join(f"{word}x" if drawn.random() < share else word for word in text.split())


def write_rows(path: Path, texts: list[str]) -> Path:
    path.write_text("".join(json.dumps({"id": at, "text": text}) + "\n" for at, text in enumerate(texts)))
    return path


def run(*words: object, code: str | None = None) -> Any:
    """Run a command; return what it prints, as JSON where it is some, or the error that it ends in."""
    result = invoke(*words)
    if code is not None:
        assert isinstance(result.exception, OperatingError), (result.output, result.exception)
        assert result.exception.code == code, result.exception
        return result.exception
    if result.exception is not None:
        raise result.exception
    try:
        return json.loads(result.stdout)
    except ValueError:
        return result.output


class CaseFolder:
    """A folder of dated bundles, which grows with its log."""

    def __init__(self, folder: Path, world: World | None = None) -> None:
        self.world = world or World(speak=True)
        self.path = folder / "case"
        self.path.mkdir()
        self.policy = folder / "policy"
        self.policy.write_bytes(self.world.policy.format())
        self._beacons: dict[str, Statement] = {}

    def log(self, name: str, author: str, statement: Statement) -> None:
        """Enter a statement in a height of its own."""
        self.world.add_height([self.world.say(author, statement)])
        self.world.publish()
        (self.path / name).write_bytes(make_dated_bundle(self.world.reader(), len(self.world.leaves) - 3))

    def draw(self, name: str, institute: str = "institute-0.example", *, after: int | None = None) -> None:
        """Enter an institute's next random bytes; ``after`` is the size at which they were drawn."""
        before = self._beacons.get(institute)
        random_bytes = sha256(f"{institute} {name}".encode()).digest()
        previous = None if before is None else Commitment(digest={STATEMENT: statement_id(before)})
        seen = len(self.world.leaves) if after is None else after
        said = Beacon(random=base64.b64encode(random_bytes).decode(), after=seen, previous=previous)
        self._beacons[institute] = said.statement(Subject("random", {"sha256": sha256(random_bytes).digest()}))
        self.log(name, institute, self._beacons[institute])

    def attest(self, name: str, author: str, data: Path, *options: object) -> None:
        """State a data set as its owner would, and log that."""
        stated = data.with_suffix(f".{name}.json")
        index = data.with_suffix(".records")
        index.unlink(missing_ok=True)  # the command replaces no index of another root
        secret = Path(f"{index}.secret")
        if "--plain" not in options and not secret.exists():  # the same each time: 5 of 100 draws miss the share
            write_private(secret, sha256(data.name.encode()).hexdigest().encode())
        run("attest", "dataset", data, "--source", "other", "--index", index, "-o", stated, *options)
        self.log(name, author, from_json(stated.read_text()))


def make_case(
    folder: Path, own: list[str], other: list[str], *options: object, world: World | None = None
) -> CaseFolder:
    """Return a case as the procedure has it: both sets, bytes, the other side's index under them, bytes again."""
    case = CaseFolder(folder, world)
    case.draw("beacon-0")
    case.attest("own", LAB, write_rows(folder / "own.jsonl", own), *options)
    case.attest("other", OTHER_LAB, write_rows(folder / "other.jsonl", other), *options)
    case.draw("beacon-1")
    case.attest(
        "index",
        OTHER_LAB,
        folder / "other.jsonl",
        "--overlap",
        "--one-in",
        10,
        "--case",
        case.path,
        "--policy",
        case.policy,
        *options,
    )
    case.draw("beacon-2")
    return case


def find_index(folder: Path) -> Path:
    [index] = folder.glob("other.records.overlap-*")
    return index
