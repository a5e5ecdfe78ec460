"""A question about a dataset of tokens points to its answerable source, by commands that work as typed (D35)."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from pathlib import Path

import pytest

from glasslog.encoding.statement import from_json
from support.audit_ledger import LAB, write_tiles_folder
from support.claims_ledger import Step
from support.command_line import Outcome, run_cli
from support.pretraining_log import make_empty

TEXT = " ".join(f"word{number}" for number in range(80))
ASK = ("dataset", "ask", "--content", "my text.txt", "--statement")


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the attestations and indexes of raw text, filtered text and tokens."""
    folder = tmp_path_factory.mktemp("lab")
    (folder / "my text.txt").write_text(TEXT)
    forms = {
        "raw": ({"text": f"Before. {TEXT} After."}, "--answerable"),
        "filtered": ({"text": f"{TEXT} After."}, "--derived-from=books-raw.json"),
        "tokens": ({"input_ids": list(range(80))}, "--derived-from=books-filtered.json"),
    }
    for form, (record, option) in forms.items():
        name = f"books-{form}"
        (folder / f"{name}.jsonl").write_text(json.dumps(record) + "\n")
        arguments = (f"{name}.jsonl", "--name", name, "--source", "crawled", "--jobs", 1, "-o", f"{name}.json", option)
        done = run_cli("attest", "dataset", *arguments, cwd=folder)
        assert done.returncode == 0, done.stderr
    (folder / "damaged.json").write_text('{"_type": "https://in-toto.io/Statement/v1"')
    return folder


def follow(outcome: Outcome, folder: Path, env: dict[str, str] | None = None) -> Outcome:
    """Run the only next step that a command printed."""
    (step,) = re.findall(r"^Next: \S+ ([^,\n]+)", outcome.stdout, re.MULTILINE)
    done = run_cli(*shlex.split(step), cwd=folder, env=env)
    assert done.returncode == 0, done.stderr
    return done


def test_the_next_step_asks_the_answerable_source_which_finds_the_text(lab: Path) -> None:
    asked = follow(run_cli(*ASK, "books-tokens.json", cwd=lab), lab)
    question = asked.stdout.split()[1]
    assert run_cli("dataset", "prove", "--question", question, "-o", "ANSWER", cwd=lab).returncode == 0
    assert follow(asked, lab).stdout.startswith("Found in this dataset")


def test_an_undecided_answer_points_to_the_source_too(lab: Path) -> None:
    sources = run_cli(*ASK, "books-tokens.json", "--json", cwd=lab).json["sources"]
    assert [(each["name"], each["statement"]) for each in sources] == [("books-raw", "books-raw.json")]
    run_cli("dataset", "prove", "--question", "question.txt", "-o", "answer.txt", cwd=lab)
    verdict = run_cli("verify", "answer.txt", "--statement", "books-tokens.json", "--content", "my text.txt", cwd=lab)
    assert verdict.returncode == 3
    follow(verdict, lab)


def test_absent_sources_are_fetched_from_the_log(lab: Path, tmp_path: Path) -> None:
    story = make_empty()
    for form in ("raw", "filtered"):
        statement = from_json((lab / f"books-{form}.json").read_bytes())
        story.add(form, Step(LAB, lambda _, statement=statement: statement))
    (tmp_path / "log").mkdir()
    write_tiles_folder(story.grow(), tmp_path / "log")
    (tmp_path / "policy").write_bytes(story.world.policy.format())
    for name in ("books-tokens.json", "my text.txt"):
        shutil.copy(lab / name, tmp_path)
    statement, env = Path("books-tokens.json"), {"GLASSLOG_LOG": "log", "GLASSLOG_POLICY": "policy"}
    for form in ("filtered", "raw"):
        follow(run_cli(*ASK, statement, cwd=tmp_path, env=env), tmp_path, env)
        (statement,) = tmp_path.glob(f"sources/{story.indices[form]:09}-*")
    assert run_cli(*ASK, statement, "--json", cwd=tmp_path).json["answerable"] is True
