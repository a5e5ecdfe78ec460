"""Neither a state file nor a worker makes the audit of one copy count for another."""

import shutil
import sqlite3
from contextlib import chdir, closing
from functools import partial
from pathlib import Path

import pytest

import glasslog
from glasslog.audit import RangeTask
from glasslog.audit.log_source import read_genesis_leaves
from glasslog.claims.rules.check_dependencies import RecordingChecker
from glasslog_reader.auditing.parallel import ParallelRanges
from glasslog_reader.sources import open_source
from glasslog_trials.bench.synthetic_log import make_replica
from support.audit_ledger import write_tiles_folder
from support.claims_ledger import Story


def write_mirror(folder):
    world = Story().grow()
    (folder / "replica").mkdir()
    write_tiles_folder(world, folder / "replica")
    (folder / "policy").write_bytes(world.policy.format())


@pytest.fixture(params=[write_mirror, lambda folder: make_replica(folder, 50)], ids=["mirror", "store"])
def copies(request, tmp_path, monkeypatch):
    """Work in a folder with the copies `replica` and `altered`."""
    monkeypatch.chdir(tmp_path)
    request.param(tmp_path)
    for path in filter(Path.is_file, shutil.copytree("replica", Path("altered")).rglob("*")):
        path.write_bytes(path.read_bytes().replace(b"in-toto.io", b"in-tata.io"))


def audit(log):
    return glasslog.audit(log, policy="policy", state="state").to_dict()


def has_skipped(result):
    return any("not read again" in notice for notice in result["notices"])


def replace_copy():
    shutil.rmtree("replica")
    return shutil.copytree("altered", "replica")


def overwrite_copy():
    return shutil.copytree("altered", "replica", dirs_exist_ok=True)


def drop_identity():
    with closing(sqlite3.connect("state", isolation_level=None)) as database:
        database.execute("DROP TABLE IF EXISTS audited_copy")
    return "altered"


@pytest.mark.usefixtures("copies")
@pytest.mark.parametrize("swap", [lambda: "altered", replace_copy, overwrite_copy, drop_identity])
def test_a_state_does_not_make_an_altered_copy_intact(swap):
    assert audit("replica")["verdict"] == "intact"
    assert has_skipped(audit(Path("replica").absolute()))
    altered = swap()
    assert [audit(altered)["verdict"] for _ in range(2)] == ["broken", "broken"]


def test_an_equal_copy_is_read_again_and_reuses_the_results(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_mirror(tmp_path)
    first, checked, check = audit("replica"), [], RecordingChecker.check
    monkeypatch.setattr(RecordingChecker, "check", lambda self, index: checked.append(index) or check(self, index))
    second = audit(shutil.copytree("replica", "equal"))
    assert (second["verdict"], second["judgement"]) == ("intact", first["judgement"])
    assert len(set(checked)) < first["judgement"]["statements"] / 4
    assert not has_skipped(second)
    assert has_skipped(audit("equal"))


class StandingWorker:
    """Runs each task in this process, once its result is wanted."""

    prefetch = 2
    start = partial


def submit(log):
    with open_source(log) as source:
        task = RangeTask(read_genesis_leaves(source), source.size, None)
    return ParallelRanges(log, source.size, StandingWorker()).audit_ranges(task)


def have_passed(ranges):
    return all(result is not None for _, result in ranges)


@pytest.mark.usefixtures("copies")
def test_a_worker_reads_the_copy_that_is_at_the_path_now():
    path = str(Path("replica").absolute())
    assert have_passed(submit(path))
    replace_copy()
    assert not have_passed(submit(path))


@pytest.mark.usefixtures("copies")
def test_a_worker_does_not_resolve_a_path_in_its_own_folder():
    shutil.copytree("replica", "worker/altered")
    ranges = submit("altered")
    with chdir("worker"):
        assert not have_passed(ranges)


@pytest.mark.usefixtures("copies")
def test_a_worker_with_another_copy_at_the_path_audits_nothing():
    ranges = submit(str(Path("altered").absolute()))
    shutil.rmtree("altered")
    Path("replica").rename("altered")
    assert not have_passed(ranges)
