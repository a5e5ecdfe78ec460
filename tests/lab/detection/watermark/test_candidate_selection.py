"""Coins pick labels and versions of records, and the plan says later which coin was whose."""

from __future__ import annotations

import csv
import json
import random
from pathlib import Path
from typing import Any

import pytest
from typer.testing import Result

from glasslog.detection.watermark.g_value_scoring import derive_g_value
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.label_and_dataset_watermarking import find_difference
from glasslog_lab.detection.watermark.measurement_plan import Choice, read_plan
from support.command_line import invoke

RECORDS = 40


def glasslog(*words: object) -> Result:
    return invoke("watermark", "apply", *words)


def told(*words: object) -> dict[str, Any]:
    done = glasslog(*words, "--json")
    assert done.exit_code == 0, (done.output, done.exception)
    found: dict[str, Any] = json.loads(done.stdout)
    return found


def refused(*words: object) -> str:
    done = glasslog(*words)
    assert isinstance(done.exception, OperatingError), done.output
    return str(done.exception)


def make_key(folder: Path, use: Any, number: int = 1) -> Path:
    path = folder / f"{use}-{number}.key"
    ServingKey(bytes([number]) * 32, bytes(32), use, 1).write(path)
    return path


def write(path: Path, values: list[Any]) -> Path:
    path.write_text("".join(json.dumps(one) + "\n" for one in values))
    return path


def test_labels(tmp_path: Path) -> None:
    plan, key = tmp_path / "plan", make_key(tmp_path, "labels")
    plan.mkdir()
    write(plan / "inputs.jsonl", [{"input": [at], "candidates": ["cat", "dog"]} for at in range(RECORDS)])
    assert told("--plan", plan, "--key", key, "-o", tmp_path / "answers")["choices"] == RECORDS
    answers = [json.loads(line) for line in (tmp_path / "answers").read_text().splitlines()]
    coins = [derive_g_value(bytes([1]) * 32, at) for at in range(RECORDS)]
    assert answers == [{"input": [at], "answer": "cat" if coin else "dog"} for at, coin in enumerate(coins)]
    assert 5 < sum(coins) < RECORDS - 5
    assert "COINS-13" in refused("--plan", plan, "--key", make_key(tmp_path, "dataset"), "-o", tmp_path / "answers")


@pytest.fixture
def versions(tmp_path: Path) -> tuple[Path, Path]:
    """Every fourth record is the same in both, and the last one stands there twice, its versions exchanged."""
    one: list[dict[str, Any]] = [{"id": at, "question": f"q {at}", "answer": f"one {at}"} for at in range(RECORDS)]
    other = [
        {**row, "answer": row["answer"].replace("one", "other") if at % 4 else row["answer"]}
        for at, row in enumerate(one)
    ]
    return write(tmp_path / "a.jsonl", [*one, other[-1]]), write(tmp_path / "b.jsonl", [*other, one[-1]])


def test_versions_of_a_data_set(tmp_path: Path, versions: tuple[Path, Path]) -> None:
    plan, output = tmp_path / "plan", tmp_path / "published.jsonl"
    assert told(*versions, "--plan", plan) == {
        "inputs": f"{plan}/inputs.jsonl",
        "records": RECORDS + 1,
        "choices": RECORDS * 3 // 4,
    }
    choices = read_plan(plan).inputs
    assert choices[0] == Choice("q 1", ("one 1", "other 1"))
    assert "FILE-10" in refused(*versions, "--plan", plan)
    key = make_key(tmp_path, "dataset")
    told(*versions, "--plan", plan, "--key", key, "-o", output)
    published = [json.loads(line) for line in output.read_text().splitlines()]
    assert [row["id"] for row in published] == [*range(RECORDS), RECORDS - 1]
    answers = {row["answer"] for row in published}
    for number, one in enumerate(choices):
        first = derive_g_value(bytes([1]) * 32, number)
        assert one.candidates[0 if first else 1] in answers
        assert one.candidates[1 if first else 0] not in answers

    shuffled = [path.read_text().splitlines(keepends=True) for path in versions]
    for path, lines in zip(versions, shuffled, strict=True):  # the plan finds each coin wherever the record stands
        random.Random(3).shuffle(lines)
        path.write_text("".join(lines))
    told(*versions, "--plan", plan, "--key", key, "-o", tmp_path / "again.jsonl")
    again = (tmp_path / "again.jsonl").read_text().splitlines()
    assert sorted(again) == sorted(output.read_text().splitlines())


def test_versions_that_do_not_go_together(tmp_path: Path, versions: tuple[Path, Path]) -> None:
    plan, key = tmp_path / "plan", make_key(tmp_path, "dataset")
    assert "have the same text in every record" in refused(versions[0], versions[0], "--plan", plan)
    told(*versions, "--plan", plan)
    output = tmp_path / "published.jsonl"
    other = write(tmp_path / "c.jsonl", [{"id": 0, "question": "q 0", "answer": "new"}] * (RECORDS + 1))
    assert "record 1 of" in refused(versions[0], other, "--plan", plan, "--key", key, "-o", output)
    short = write(tmp_path / "short.jsonl", [{"id": 0, "question": "q 0", "answer": "one 0"}])
    assert "has 1 record, and the other version has more" in refused(
        versions[0], short, "--plan", plan, "--key", key, "-o", output
    )
    assert "give both versions" in refused(versions[0], "--plan", plan)
    more = [write(tmp_path / f"{at}.jsonl", [{"text": "same"} | one]) for at, one in enumerate([{}, {"note": "new"}])]
    assert "record 1 has text in one dataset version" in refused(*more, "--plan", tmp_path / "more")
    assert not output.exists()
    assert not list(tmp_path.glob(".published*"))


def test_tables_and_plain_text(tmp_path: Path) -> None:
    for name in ("one", "other"):
        with (tmp_path / f"{name}.csv").open("w", newline="") as file:
            csv.writer(file, delimiter=";").writerows([["text", "year"], [f"{name}, so", "1999"], ["same", "2001"]])
        (tmp_path / f"{name}.txt").write_text(f"{name} é\r\nsame\r\n", encoding="utf-16")
    key = make_key(tmp_path, "dataset")
    for suffix, same in {"csv": '{"text":"same","year":"2001"}', "txt": "same"}.items():
        plan, pair = tmp_path / suffix, [tmp_path / f"{name}.{suffix}" for name in ("one", "other")]
        assert told(*pair, "--plan", plan)["choices"] == 1
        told(*pair, "--plan", plan, "--key", key, "-o", tmp_path / f"published.{suffix}")
        lines = (tmp_path / f"published.{suffix}").read_text(encoding="utf-8").splitlines()
        assert len(lines) == 2
        assert lines[1] == same
    assert "not a single line of text" in refused(
        *(tmp_path / f"{name}.csv" for name in ("one", "other")),
        "--plan",
        tmp_path / "csv",
        "--key",
        key,
        "-o",
        tmp_path / "published.txt",
    )


@pytest.mark.parametrize(
    ("first", "second", "choice"),
    [
        ("a", "b", Choice("", ("a", "b"))),
        ("a", "a", None),
        ({"a": "x", "n": 1}, {"a": "x", "n": 2}, None),
        (
            [{"role": "user", "content": "q"}, {"role": "model", "content": "a"}],
            [{"role": "user", "content": "q"}, {"role": "model", "content": "b"}],
            Choice("user\nq\nmodel", ("a", "b")),
        ),
        ({"a": "x"}, {"a": "x", "b": "more"}, Choice("x", ("", "more"))),
    ],
)
def test_what_two_versions_share(first: Any, second: Any, choice: Choice | None) -> None:
    assert find_difference(first, second) == choice
