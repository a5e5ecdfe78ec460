"""What a key costs is told with its uncertainty, and never as nothing where little was measured."""

from __future__ import annotations

import json
import random
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from glasslog.detection.watermark.g_value_scoring import derive_g_values
from glasslog_artifacts.datasets.options import ReaderNotes
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.quality_evaluation import (
    EntropyTotals,
    Quality,
    Task,
    find_margin,
    measure_quality,
    read_tasks,
)

KEY = ServingKey(b"\x07" * 32, bytes(32), "text", 6)


@pytest.mark.parametrize(
    ("task", "right", "wrong"),
    [
        (Task("", "Paris"), ["It is paris.", "**Paris**"], ["Parisian", "", "Lyon"]),
        (Task("", "Ko\u0308ln"), ["K\u00f6ln"], ["Koln"]),
        (Task("", "7"), ["7", "x = 7."], ["17", "7a"]),
        (Task("", "Yes.", "exact"), ["yes", ' "Yes" '], ["yes, but no"]),
        (Task("", "B", "choice", ("A", "B")), ["B", "B, not A"], ["A or B", "neither"]),
        (Task("", "not true", "choice", ("not true", "not")), ["It is not true"], ["It is not"]),
    ],
)
def test_answers_that_are_right(task: Task, right: list[str], wrong: list[str]) -> None:
    assert [task.is_met(one) for one in right + wrong] == [True] * len(right) + [False] * len(wrong)


def test_few_tasks_prove_nothing() -> None:
    assert find_margin([0.0] * 10) > 0.2
    assert find_margin([0.0] * 10_000) < 0.001
    quality = Quality("m", 30, 8, 0.5, 0.5, find_margin([0.0] * 30), 9.0)
    assert "Inconclusive: a loss of up to 8.7" in quality.verdict()
    assert "95% interval -8.7 to +8.7" in quality.summary()
    assert "at most 0.5 points" in Quality("m", 30, 8, 0.5, 0.5, 0.005, 9.0).verdict()
    assert "reduces accuracy, by up to 15.0" in Quality("m", 30, 8, 0.4, 0.5, 0.05, 9.0).verdict()


def test_margin_holds_for_most_samples_of_tasks() -> None:
    random.seed(5)
    draws = [[random.choice([-0.5, -0.25, 0, 0, 0.25, 0.5]) for _ in range(60)] for _ in range(400)]
    missed = sum(abs(sum(one) / len(one)) > find_margin(one) for one in draws)
    assert missed <= 400 * 0.09


class Stand:
    """A model of two hundred words that answers under a key, or says that it does."""

    name = "stand-in"

    def __init__(self, *, serves: bool) -> None:
        self.serves, self.places = serves, EntropyTotals()

    def answer(self, prompts: Sequence[str], seed: int, *, watermark: bool) -> list[str]:
        return [self._write(random.Random(f"{seed} {prompt}"), watermark and self.serves) for prompt in prompts]

    def _write(self, draws: random.Random, watermark: bool) -> str:
        words = [draws.randrange(200)]
        for _ in range(30):
            ones = [coin.bit_count() for coin in derive_g_values(KEY.key, words[-1], 200)]
            words.append(max(draws.sample(range(200), 4), key=lambda word: ones[word] if watermark else 0))
        return " ".join(map(str, words))

    def cut(self, text: str) -> list[int]:
        return list(map(int, text.split()))


@pytest.mark.parametrize("serves", [True, False])
def test_server_without_the_key_is_noticed(serves: bool) -> None:
    tasks = [Task(f"question {at}", str(at)) for at in range(20)]
    found = measure_quality(KEY, Stand(serves=serves), tasks, 2, lambda _done, _of: None)
    assert found.is_under_key is serves
    assert ("may not be watermarked" in "\n".join(found.lines())) is not serves
    assert found.describe()["entropyBefore"] is None


def test_tasks_are_read_as_people_save_them(tmp_path: Path) -> None:
    rows: list[dict[str, Any]] = [
        {"prompt": "2 + 2?", "answer": 4},
        {"prompt": "Hé?", "answer": "A", "choices": ["A", "B"]},
    ]
    (tmp_path / "tasks.jsonl").write_bytes("\r\n".join(map(json.dumps, rows)).encode("utf-8-sig"))
    assert read_tasks(tmp_path / "tasks.jsonl", ReaderNotes()) == [
        Task("2 + 2?", "4"),
        Task("Hé?", "A", "choice", ("A", "B")),
    ]
    (tmp_path / "tasks.csv").write_text('Prompt, answer\n"Red, or blue?",red\nOne?,two\n')
    assert read_tasks(tmp_path / "tasks.csv", ReaderNotes())[0] == Task("Red, or blue?", "red")


@pytest.mark.parametrize(
    ("row", "fact"),
    [
        ({"prompt": "a"}, "task 2 needs a `prompt` and an `answer`"),
        ({"prompt": "a", "answer": " . "}, "task 2 needs a `prompt` and an `answer`"),
        ({"prompt": " ", "answer": "b"}, "task 2 needs a `prompt` and an `answer`"),
        ("text", "task 2 needs a `prompt` and an `answer`"),
        ({"prompt": "a", "answer": "b", "match": "regex"}, "task 2 has the unknown `match` 'regex'"),
        ({"prompt": "a", "answer": "b", "choices": ["c", "d"]}, "task 2 needs `choices`"),
    ],
)
def test_tasks_that_are_none(tmp_path: Path, row: object, fact: str) -> None:
    (tmp_path / "tasks.jsonl").write_text(json.dumps({"prompt": "a", "answer": "b"}) + "\n" + json.dumps(row) + "\n")
    with pytest.raises(OperatingError, match="COINS-12") as caught:
        read_tasks(tmp_path / "tasks.jsonl", ReaderNotes())
    assert fact in caught.value.fact


def test_next_step_is_none_of_another_command(tmp_path: Path) -> None:
    (tmp_path / "tasks.jsonl").write_text("// exported\n{}\n")
    with pytest.raises(OperatingError, match="DATA-14") as caught:
        read_tasks(tmp_path / "tasks.jsonl", ReaderNotes())
    assert "--" not in caught.value.next_step


def test_result_is_kept_with_the_key(tmp_path: Path) -> None:
    KEY.write(tmp_path / "lab.key")
    KEY.note_quality(tmp_path / "lab.key", "measured")
    kept = ServingKey.read(tmp_path / "lab.key")
    assert (kept.quality, kept.key) == ("measured", KEY.key)
