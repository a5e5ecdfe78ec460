"""`publish` makes a text dataset answerable if its owner agrees, and one command answers (D31)."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_api.arguments import ignore_note, ignore_progress
from glasslog_api.attest.run_input_hashing import index_input
from glasslog_api.publish.answerable import add_answerable_index
from support.articles import JSONL, PARAGRAPHS, URL
from support.command_line import run_cli
from support.published_models import train

pytestmark = pytest.mark.extended


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("news.jsonl").write_text(JSONL)
    train("model")


def publish(data: str = "news.jsonl", **options: Any) -> tuple[list[dict[str, Any]], str]:
    """Return the dataset attestations that would be published, and the notes."""
    terms = {"data_source": "crawled", "data_license": "unknown", "fingerprint": False, "dry_run": True}
    publication = glasslog.publish("model", name="model@1", license="MIT", data=data, **terms, **options)
    return [one.statement for one in publication.attestations if one.kind == "dataset"], "\n".join(publication.notes)


def answering(asked: list[str], *answers: str) -> Callable[[str, Callable[[str], str | None]], str]:
    left = iter(answers)

    def ask(question: str, check: Callable[[str], str | None]) -> str:
        asked.append(question)
        return next(answer for answer in left if check(answer) is None)

    return ask


def test_a_script_reveals_nothing_more_unless_it_says_so() -> None:
    (plain,), notes = publish()
    assert plain["predicate"].keys().isdisjoint({"overlap", "contact"})
    assert "add --answerable" in notes
    assert publish(answerable=False, ask=answering([]))[0] == [plain]
    Path("test.jsonl").write_text(JSONL + '{"text": "held out"}\n')
    (trained, tested), _ = publish(answerable=True, contact="rights@lab.example", evaluations="loss=1@test.jsonl")
    changed = {name: value for name, value in trained["predicate"].items() if plain["predicate"].get(name) != value}
    assert changed.keys() == {"overlap", "contact", "normalForms", "recordContents"}
    assert changed["overlap"].keys() == {"root", "kept", "oneIn", "epoch", "answerable", "urls"}
    assert (changed["contact"], changed["normalForms"]["fields"]) == ("mailto:rights@lab.example", ["text"])
    assert "overlap" not in tested["predicate"], "answers would leak a test set"


def test_the_owner_is_asked_once_and_answers_with_one_command() -> None:
    Path("glasslog.toml").write_text('[datasets."news.jsonl"]\nname = "news"\n\n[model]\ndescription = "A model."\n')
    asked = list[str]()
    (dataset,), _ = publish(ask=answering(asked, "maybe", "", "not an address", "https://lab.example/rights"))
    assert (len(asked), "many answers could reveal a text" in asked[0]) == (2, True)
    assert (dataset["predicate"]["name"], dataset["predicate"]["contact"]) == ("news", "https://lab.example/rights")
    assert publish(ask=answering([]))[0] == [dataset]
    assert list(Path().rglob("*-text.records*")) == [], "a dry run leaves nothing to answer from"
    recorded = index_input("news.jsonl", Path("glasslog-records"), ignore_progress, ignore_note)
    attested = glasslog.attest_dataset(from_index=recorded.index, secret=recorded.secret, source="crawled")
    add_answerable_index(recorded, attested.raw_statement, ignore_progress, ignore_note)
    publish(answerable=True), publish(answerable=False)  # neither removes an index that may be attested
    Path("data.json").write_text(json.dumps(dataset))
    Path("text.txt").write_text(PARAGRAPHS[1])
    about = ["--statement", "data.json", "--content", "text.txt", "--text-url", URL]
    assert run_cli("dataset", "ask", *about)[0] == 0
    status, said, _ = run_cli("dataset", "prove", "--question", "question.txt", "-o", "answer.txt")
    assert (status, "in the n-gram index, but not the secret" in " ".join(said.split())) == (0, True), said
    verdict = json.loads(run_cli("verify", "answer.txt", *about, "--json")[1])
    assert (verdict["verdict"], "lists your web address" in verdict["more"][0]) == ("in", True)
    status, _, errors = run_cli("dataset", "prove", "model", "--question", "question.txt")
    assert (status, "DATA-07" in errors) == (2, True)


def test_a_refusal_is_remembered_and_data_without_text_is_not_asked_about() -> None:
    (dataset,), _ = publish(ask=answering([], "no"))
    assert ("overlap" in dataset["predicate"], "answerable = false" in Path("glasslog.toml").read_text()) == (
        False,
        True,
    )
    Path("numbers.jsonl").write_text('{"x": 1, "y": 2}\n')
    assert "overlap" not in publish("numbers.jsonl", ask=answering([]))[0][0]["predicate"]
    Path("sums.jsonl").write_text('{"text": "1 + 1 = 2"}\n')
    (dataset,), notes = publish("sums.jsonl", answerable=True)
    assert ("overlap" in dataset["predicate"], "is not made answerable" in notes) == (False, True)


def test_data_that_changed_after_the_run_is_not_indexed() -> None:
    recorded = index_input("news.jsonl", Path("glasslog-records"), ignore_progress, ignore_note)
    attested = glasslog.attest_dataset(from_index=recorded.index, secret=recorded.secret, source="crawled")
    Path("news.jsonl").write_text(JSONL.replace("ferry", "bridge"))
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-07 .* --no-answerable"):
        add_answerable_index(recorded, attested.raw_statement, ignore_progress, ignore_note)


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--answerable --overlap", "DATA-34"),
        ("--answerable --one-in 65", "too sparse"),
        ("--contact javascript:alert(1)", "DATA-28"),
        ("--contact a@lab.example?bcc=b@lab.example", "DATA-28"),
    ],
)
def test_unusable_options_are_refused(options: str, said: str) -> None:
    status, _, errors = run_cli("attest", "dataset", "news.jsonl", "--source", "crawled", *options.split())
    assert (status, said in errors) == (2, True), errors
