"""No command drops a value without a word: an option is repeatable, or it refuses a second, different value."""

import pytest

from support.command_line import run_cli


@pytest.mark.parametrize(
    ("words", "option"),
    [
        ("publish model --name a@1 --license MIT --license=Apache-2.0", "--license"),
        ("publish model --base-publisher a.example --base-publisher b.example", "--base-publisher"),
        ("verify model --policy one --policy other", "--policy"),
        ("withdraw a@1 --reason safety --reason error", "--reason"),
        ("attest model model -o one.json --output other.json", "--output"),
        ("record --base one --base other -- python train.py", "--base"),
    ],
)
def test_a_second_different_value_is_a_usage_error(words, option, tmp_path):
    outcome = run_cli(*words.split(), cwd=tmp_path)
    assert outcome.returncode == 2
    assert f"{option} takes one value" in outcome.stderr


def test_opposite_flags_exclude_each_other(tmp_path):
    outcome = run_cli("publish", "model", "--answerable", "--no-answerable", cwd=tmp_path)
    assert outcome.returncode == 2
    assert "--answerable and --no-answerable exclude each other" in outcome.stderr


def test_the_same_value_may_be_repeated(tmp_path):
    (tmp_path / "model.joblib").write_bytes(b"coefficients")
    words = ["attest", "model", "model.joblib", "--name", "a", "--name=a", "--json", "--json", "--as-files"]
    assert run_cli(*words, cwd=tmp_path).returncode == 0


def test_the_options_of_a_recorded_command_are_not_examined(tmp_path):
    outcome = run_cli("record", "--", "no-such-program", "--base", "one", "--base", "other", cwd=tmp_path)
    assert "takes one value" not in outcome.stderr
