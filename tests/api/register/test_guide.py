"""The guide's command and queries give the right answers (specs/guides/auditors/query-the-register.md)."""

import re
import shlex

import pytest

from api.register.register_story import FORMULAS, StoryMirror
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.paths import SPECS

GUIDE = (SPECS / "guides/auditors/query-the-register.md").read_text()
DESCENDANTS, COMPUTE, LICENCES, RUNS, NEWS = re.findall(r"```sql\n(.*?)```", GUIDE, re.DOTALL)


@pytest.fixture
def log(tmp_path, monkeypatch):
    log = StoryMirror(tmp_path, monkeypatch)
    (command,) = re.findall(r"```sh\nglasslog (.*)\n```", GUIDE)
    assert run_cli(*shlex.split(command)).returncode == 0
    return log


def test_descendants_are_found_at_any_distance_and_through_every_parent(log):
    def find(name):
        return {row[:2] for row in log.query(DESCENDANTS.replace("gazette-base", name))}

    assert find("corpus") == find("base") == {(LAB, "tuned"), (OTHER_LAB, "merged")}
    assert find("research") == {(OTHER_LAB, "merged")}
    assert find("org/origin") == {(OTHER_LAB, FORMULAS[0])}
    assert find("holdout") == set()
    assert set(log.query("SELECT ancestor_name, contribution FROM ancestors WHERE name = 'essays'")) == {
        (name, "outputs") for name in ("tuned", "base", "corpus")
    }


def test_compute_is_above_the_threshold_or_marked_as_not_known(log):
    assert {row[1]: row[3:] for row in log.query(COMPUTE)} == {
        "tuned": (2e25, "declared"),
        "merged": (3_000, "lower bound"),
        **dict.fromkeys(("research", *FORMULAS), (None, "unknown")),
    }


def test_a_non_commercial_ancestor_is_found_also_by_its_model_card(log):
    assert {(row[1], row[4], row[6]) for row in log.query(LICENCES)} == {
        ("merged", "research", "no"),
        (FORMULAS[0], "org/closed", "no"),
        (FORMULAS[0], "org/origin", "unknown"),
    }


def test_a_parents_run_is_no_run_of_the_child(log):
    assert {row[1] for row in log.query(RUNS)} == {"research", "merged", *FORMULAS}
    assert log.query("SELECT run FROM releases WHERE name = 'tuned'") == [("replayed",)]
    edges = log.query("SELECT child_name, parent_name, basis FROM lineage WHERE child_name IN ('tune-run', 'base')")
    assert sorted(edges) == [
        ("base", "base-run", "recorded"),
        ("tune-run", "base", "replayed"),
        ("tune-run", "corpus", "recorded"),  # the examiner did not recompute its root
    ]


def test_news_has_the_recent_release_and_the_withdrawal_that_reaches_it(log):
    assert [row[1:] for row in log.query(NEWS)] == [
        ("release", OTHER_LAB, "merged", "1", "now flagged"),
        ("withdrawal", LAB, "research", "1", "safety"),
    ]


def test_the_entry_of_every_row_can_be_proved(log):
    for table in ("releases", "datasets", "lineage", "withdrawals"):
        for (index,) in log.query(f"SELECT min(log_index) FROM {table} UNION SELECT max(log_index) FROM {table}"):
            assert run_cli("log", "prove", index, "--log", "mirror", "-o", "bundle").returncode == 0
    for index, name in log.query("SELECT log_index, name FROM authors"):
        assert name.encode() in log.world.leaves[index]
