"""``bench watermark`` without its models: many keys at once, and a file of results that goes on where it stopped."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.detection.watermark.g_value_scoring import TEXT_LAYERS, correlate, derive_g_values
from glasslog.detection.watermark.token_pair_score_table import make_table
from glasslog_host.errors import OperatingError
from glasslog_trials.calibration.condition_names import describe
from glasslog_trials.calibration.watermark.null_distribution import derive_all_g_values, list_wrong_keys, score_keys
from glasslog_trials.calibration.watermark.results import (
    EVASIONS,
    NONE,
    SEEDS,
    SHARES,
    TEACHERS,
    TOKENIZER,
    WAYS,
    Results,
    Student,
    list_students,
)
from support.command_line import invoke
from support.example_counts import few
from support.paths import TESTS

SIZE = 12
ABOUT = {"texts": "some"}
MEASURED = TESTS / "vectors" / "coins-found.json"
PAIRS = st.dictionaries(
    st.tuples(*2 * [st.integers(0, SIZE - 1)]), st.floats(-9, 9).filter(lambda value: abs(value) > 1e-3), min_size=1
)


@settings(max_examples=few(30))
@given(key=st.binary(min_size=32, max_size=32), tables=st.lists(PAIRS, min_size=1, max_size=3))
def test_many_keys_at_once_give_the_coins_and_the_sums_of_one(
    key: bytes, tables: list[Mapping[tuple[int, int], float]]
) -> None:
    coins = derive_all_g_values(key, SIZE)
    assert [row.tobytes() for row in coins] == [derive_g_values(key, previous, SIZE) for previous in range(SIZE)]
    made = [make_table({}, TEXT_LAYERS, ((*pair, value) for pair, value in one.items())) for one in tables]
    keys = [key, *list_wrong_keys(2)]
    expected = [[correlate(table, one).z for table in made] for one in keys]
    assert np.allclose(score_keys(made, keys, SIZE), expected, atol=1e-9)


def test_under_wrong_keys_z_has_mean_0_and_deviation_1_whatever_was_measured() -> None:
    chance = np.random.default_rng(1)
    measured = ((one, other, 50 * (one == 3) + chance.normal()) for one in range(32) for other in range(32))
    found = score_keys([make_table({}, TEXT_LAYERS, measured)], list_wrong_keys(1_000), 32)
    assert abs(found.mean()) < 0.15
    assert abs(found.std() - 1) < 0.15
    assert found.max() < 5.3


def test_a_stopped_trial_goes_on_and_examines_nobody_twice(tmp_path: Path) -> None:
    path, examined = tmp_path / "results.json", list[Student]()

    def examine(student: Student) -> dict[str, float]:
        if len(examined) == 3:
            raise KeyboardInterrupt
        examined.append(student)
        return {"by_model": 30 * student.share}

    results = Results.open(path, ABOUT)
    with pytest.raises(KeyboardInterrupt):
        results.complete(list_students("power"), examine, lambda _row: None)
    assert len(json.loads(path.read_text())["students"]) == 3

    first, told = examined.copy(), list[object]()
    examined.clear()
    again = Results.open(path, ABOUT)
    with pytest.raises(KeyboardInterrupt):
        again.complete(list_students("power"), examine, told.append)
    assert [*first, *examined] == list(list_students("power"))[:6]
    assert len(told) == 3
    assert Results.open(path, ABOUT).students == again.students


def test_the_summary_says_what_the_rows_say(tmp_path: Path) -> None:
    found = {0.0: [-1.0, 0.5], 0.05: [4.0, 5.0], 0.1: [5.0, 5.4], 0.2: [7.0, 8.0], 1.0: [20.0, 30.0]}
    results = Results.open(tmp_path / "results.json", ABOUT)
    students = [one for one in list_students("power") if one.seed == 0]
    results.complete(students, lambda one: {"by_model": found[one.share][one.teacher - 1]}, lambda _row: None)
    summed = [(share, one["by_model"]) for _, share, one in results.summarise()]
    assert [(share, one.smallest, one.largest) for share, one in summed] == [
        (one, *both) for one, both in found.items()
    ]
    assert [one.if_named for _, one in summed] == [0, 0, 1, 2, 2]  # 5.3 is needed
    assert [one.among_all for _, one in summed] == [0, 0, 0, 1, 2]  # 7.6


def write_rows(results: Results) -> Iterator[str]:
    """Yield the rows of the page's tables: for each share, for each way to hide, and under wrong keys."""
    found = {(evasion, share): by_way for evasion, share, by_way in results.summarise()}
    for share in (0.0, *SHARES):
        cells = [f"{100 * share:.0f} % ({round(share * results.about['learnt_last']):,})" if share else "none"]
        for one in map(found[NONE, share].get, WAYS):
            assert one is not None
            cells += [f"{one.smallest:.1f} to {one.largest:.1f}", f"{one.if_named}, {one.among_all}"]
        yield f"| {' | '.join([*cells, list_values(results, TOKENIZER, share, 'by_text')])} |"
    for evasion, share in EVASIONS:
        if evasion != TOKENIZER:
            values = " | ".join(list_values(results, evasion, share, way) for way in WAYS)
            yield f"| {describe(evasion)} | {100 * share:.0f} % | {values} |"
    for who in ("innocent", "guilty"):
        under = [results.wrong_keys[way][who] for way in WAYS]
        values = " | ".join(f"{one['mean']:.2f}, {one['deviation']:.2f}, {one['largest']:.2f}" for one in under)
        yield f"| {under[0]['students']} {who} | {values} |"


def list_values(results: Results, evasion: str, share: float, way: str) -> str:
    rows = [row for row in results.students if (row["evasion"], row["share"]) == (evasion, share)]
    return ", ".join(f"{row[way]:.1f}" for row in rows) or "-"


def test_the_page_says_what_was_measured() -> None:
    results = Results.open(MEASURED, json.loads(MEASURED.read_text())["about"])
    page = (MEASURED.parents[2] / "specs" / "protocol/watermark.md").read_text().splitlines()
    assert [row for row in write_rows(results) if row not in page] == []


def test_each_share_has_eight_students_of_two_teachers_and_each_has_dice_of_its_own() -> None:
    power, evasions = list(list_students("power")), list(list_students("evasions"))
    for share in (0.0, *SHARES):
        same = [one for one in power if one.share == share]
        assert len(same) == 8
        assert {one.teacher for one in same} == set(TEACHERS)
    assert len(evasions) == len(TEACHERS) * len(EVASIONS)
    assert len({one.number for one in [*power, *evasions]}) == len(power) + len(evasions)
    assert len(power) == len(TEACHERS) * len(SEEDS) * (1 + len(SHARES))


@pytest.mark.parametrize("held", ["", "{}", "[1]", '{"about": {"texts": "others"}, "students": [], "wrong_keys": {}}'])
def test_a_file_with_something_else_is_refused_and_stays(tmp_path: Path, held: str) -> None:
    path = tmp_path / "results.json"
    path.write_text(held)
    with pytest.raises(OperatingError, match="BENCH-05"):
        Results.open(path, ABOUT)
    assert path.read_text() == held


def test_the_command_says_what_it_lacks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(__import__("sys").modules, "torch", None)
    for name in ("corpus", "small_model", "model_training", "experiment"):
        monkeypatch.delitem(__import__("sys").modules, f"glasslog_trials.calibration.watermark.{name}", raising=False)
    done = invoke("bench", "watermark", "--texts", str(tmp_path), "-o", str(tmp_path / "out.json"))
    assert isinstance(done.exception, OperatingError)
    assert "EXTRA-01" in str(done.exception)
    assert str(done.exception).endswith(("pip install torch", "pip install tokenizers"))
