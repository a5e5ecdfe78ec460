"""Planted habits are found, harmless code is not, and the record only falls. ``test_style.py`` checks our own code."""

from __future__ import annotations

from pathlib import Path

import pytest

from repo.habit_finders import Habit, Module, find_habits
from repo.habit_record import (
    ADVICE,
    EXEMPTIONS,
    RECORD,
    UPDATE_COMMAND,
    count_habits,
    find_all_cases,
    find_invalid_exemptions,
    update_record,
)

EXAMPLES = {
    Habit.CODE_BRANCH: 'is_missing = error.code == "FILE-01"\n',
    Habit.QUOTED_PROSE: 'assert "the file was not found" in output\n',
    Habit.FORMATTER_SUPPRESSION: "run(1,  2)  # fmt: skip\n",
    Habit.UNTYPED_KEYWORDS: "def run(**options: Any): ...\n",
}
CONSTANTS = 'MISSING, DENIED = "FILE-01", "FILE-02"\nGONE = (MISSING, "FILE-05")\nNOTES = frozenset({Code.LEAD})\n'
CALLBACK = "class Callback:\n    def on_log(self, **details: Any): ...\n"

for_each_habit = pytest.mark.parametrize("habit", Habit, ids=lambda habit: habit.value)


def write(root: Path, file: str, text: str) -> None:
    path = root / file
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def name_file(habit: Habit, stem: str) -> str:
    """Return the name of a file in a folder where the habit counts."""
    folder = "tests" if habit is Habit.QUOTED_PROSE else "node"
    return f"{folder}/{stem}.py"


def describe_change(root: Path, habit: Habit) -> str | None:
    return count_habits(root, find_all_cases(root))[habit].describe_change()


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """A repository without habits or exemptions, which has a module of constants."""
    write(tmp_path, RECORD, "")
    write(tmp_path, EXEMPTIONS, "")
    write(tmp_path, "protocol/package/constants.py", CONSTANTS)
    return tmp_path


@pytest.fixture
def old_file(root: Path, habit: Habit) -> str:
    """A file with two recorded cases of the habit."""
    file = name_file(habit, "old")
    write(root, file, EXAMPLES[habit] * 2)
    write(root, RECORD, f'[{habit.value}]\n"{file}" = 2\n')
    return file


@pytest.mark.parametrize(
    ("habit", "text"),
    [
        *EXAMPLES.items(),
        (Habit.CODE_BRANCH, '"FILE-01" != failure'),
        (Habit.CODE_BRANCH, '"no-run" == reason.code'),
        (Habit.CODE_BRANCH, 'error.code.startswith(("FILE-", "MODEL-"))'),
        (Habit.CODE_BRANCH, 'code.startswith("FILE")'),
        (Habit.CODE_BRANCH, 'error.code.partition("-")[0] == "FILE"'),
        (Habit.CODE_BRANCH, 're.match("FILE-0[15]", error.code)'),
        (Habit.CODE_BRANCH, '"FILE-01" in str(error)'),
        (Habit.CODE_BRANCH, 'match error.code:\n    case "FILE-01" | "FILE-05": ...'),
        (Habit.CODE_BRANCH, 'match error:\n    case OperatingError(code="FILE-01"): ...'),
        (Habit.CODE_BRANCH, 'code in _GONE\n_GONE = frozenset({"FILE-01"}) | OTHERS'),
        (Habit.CODE_BRANCH, 'STEPS.get(error.code)\nSTEPS: dict[str, str] = {"FILE-01": "retry"}'),
        (Habit.CODE_BRANCH, '{"FILE-01": 404}[error.code]'),
        (Habit.CODE_BRANCH, "error.code in GONE\nfrom package.constants import GONE"),
        (Habit.CODE_BRANCH, 'finding.rule == "AUDIT-06"'),
        (Habit.CODE_BRANCH, "error.code in (DENIED, other)\nfrom package.constants import DENIED"),
        (Habit.CODE_BRANCH, "error.code == known.MISSING\nfrom package import constants as known"),
        (Habit.QUOTED_PROSE, 'assert output == f"{name}: the file was not found"'),
        (Habit.QUOTED_PROSE, 'with pytest.raises(OSError, match="the file was not found"): ...'),
        (Habit.FORMATTER_SUPPRESSION, "run(1,  2)  # noqa: F821  # fmt:skip"),
        (Habit.FORMATTER_SUPPRESSION, "# fmt: off\nrun(1,  2)\n# fmt: on"),
        (Habit.FORMATTER_SUPPRESSION, "# yapf: disable"),
        (Habit.UNTYPED_KEYWORDS, "async def run(**options: typing.Any): ..."),
        (Habit.UNTYPED_KEYWORDS, 'def run(**options: "Any"): ...'),
        (Habit.UNTYPED_KEYWORDS, "def run(**options: Any | None): ..."),
        (Habit.UNTYPED_KEYWORDS, "def run(**options): ..."),
    ],
)
def test_each_spelling_is_found_once(root: Path, habit: Habit, text: str) -> None:
    module = Module(root, name_file(habit, "new"), f"import os\n{text}")
    assert [(case.habit, case.line) for case in find_habits(module)] == [(habit, 2)]


@pytest.mark.parametrize(
    ("habit", "text"),
    [
        (Habit.CODE_BRANCH, "objection.code in (Code.LEAD, Code.SUCCESSOR)"),
        (Habit.CODE_BRANCH, "objection.code in NOTES\nfrom package.constants import NOTES"),
        (Habit.CODE_BRANCH, "match objection.code:\n    case Code.LEAD: ..."),
        (Habit.CODE_BRANCH, "error.code in already_reported"),
        (Habit.CODE_BRANCH, 'code == "CH" or encoding == "UTF-16"'),
        (Habit.CODE_BRANCH, 'raise OperatingError("FILE-01", error.code)'),
        (Habit.QUOTED_PROSE, 'assert "file was not found" in output'),
        (Habit.QUOTED_PROSE, 'assert status == 2, "the file should not be found"'),
        (Habit.QUOTED_PROSE, 'with pytest.raises(OperatingError, match="FILE-01"): ...'),
        (Habit.FORMATTER_SUPPRESSION, "TABLE = [\n    1,  2,\n]  # fmt: skip"),
        (Habit.FORMATTER_SUPPRESSION, 'run("# fmt: skip")'),
        (Habit.UNTYPED_KEYWORDS, "def run(*words: Any, **options: Unpack[Options]): ..."),
        (Habit.UNTYPED_KEYWORDS, "def run(**options: dict[str, Any]): ..."),
    ],
)
def test_similar_code_is_not_counted(root: Path, habit: Habit, text: str) -> None:
    assert find_habits(Module(root, name_file(habit, "new"), text)) == []


@for_each_habit
def test_new_case_is_reported_with_its_file_and_line(root: Path, habit: Habit, old_file: str) -> None:
    assert describe_change(root, habit) is None
    new_file = name_file(habit, "new")
    write(root, new_file, "import os\n\n" + EXAMPLES[habit])
    report = describe_change(root, habit)
    assert f"{new_file}:3: {EXAMPLES[habit]}" in report
    assert ADVICE[habit] in report
    assert old_file not in report


@for_each_habit
def test_update_refuses_to_raise_a_total(root: Path, habit: Habit, old_file: str) -> None:
    record = (root / RECORD).read_text()
    write(root, old_file, EXAMPLES[habit] * 3)
    assert update_record(root) == 1
    assert (root / RECORD).read_text() == record


@for_each_habit
@pytest.mark.parametrize(("stem", "count"), [("old", 1), ("old", 0), ("moved", 2)])
def test_removed_or_moved_cases_fail_until_they_are_recorded(
    root: Path, habit: Habit, old_file: str, stem: str, count: int
) -> None:
    (root / old_file).unlink()
    write(root, name_file(habit, stem), EXAMPLES[habit] * count)
    assert UPDATE_COMMAND in describe_change(root, habit)
    assert update_record(root) == 0
    assert describe_change(root, habit) is None


def test_exemption_covers_only_the_function_that_it_names(root: Path) -> None:
    write(root, "node/hooks.py", CALLBACK + "    def on_save(self, **details: Any): ...\n")
    write(root, "node/other.py", CALLBACK)
    write(root, EXEMPTIONS, '["node/hooks.py"]\n"Callback.on_log" = "transformers.TrainerCallback.on_log"\n')
    cases = find_all_cases(root)
    counted = count_habits(root, cases)[Habit.UNTYPED_KEYWORDS].cases
    assert [(case.file, case.line) for case in counted] == [("node/hooks.py", 3), ("node/other.py", 2)]
    assert find_invalid_exemptions(root, cases) == []


@pytest.mark.parametrize(
    ("text", "function", "dictated_by"),
    [
        pytest.param("", "Callback.on_log", "torch.save", id="the function is gone"),
        pytest.param(CALLBACK * 2, "Callback.on_log", "torch.save", id="two functions have the name"),
        pytest.param(EXAMPLES[Habit.UNTYPED_KEYWORDS], "run", "torch.save", id="a module-level function"),
        pytest.param(CALLBACK, "Callback.on_log", "it is needed", id="no framework"),
        pytest.param(CALLBACK, "Callback.on_log", "glasslog_api.verify", id="our own package"),
    ],
)
def test_invalid_exemption_is_refused(root: Path, text: str, function: str, dictated_by: str) -> None:
    write(root, "node/hooks.py", text)
    write(root, EXEMPTIONS, f'["node/hooks.py"]\n"{function}" = "{dictated_by}"\n')
    assert len(find_invalid_exemptions(root, find_all_cases(root))) == 1
    assert update_record(root) == 1
