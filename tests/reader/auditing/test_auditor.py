"""Audits of large logs: a shelf on disk answers as one in memory; a killed audit goes on; processes and a cluster."""

from __future__ import annotations

import json
import multiprocessing
import os
import re
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.audit import RangeTask
from glasslog.audit.log_source import read_genesis_leaves
from glasslog.bundle.verifier import read_policy
from glasslog.claims import Outcome
from glasslog.claims.index.claim_store import Batch, ClaimStore, Height, MemoryClaimStore, SealedCommitment, StoredClaim
from glasslog.encoding.statement import decode_statement
from glasslog.ledger.entry import Genesis, decode_leaf, encode_leaf
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import HEAD, STATEMENT, Resource
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_host.errors import OperatingError, StoreError
from glasslog_host.process_pool import open_process_pool
from glasslog_host.task_executors import InlineExecutor, open_cluster
from glasslog_reader.auditing.auditor import AuditOptions, open_auditor
from glasslog_reader.auditing.parallel import ParallelRanges
from glasslog_reader.auditing.sqlite_attestation_store import SqliteClaimStore
from glasslog_reader.sources import open_source
from glasslog_trials.bench.synthetic_log import make_replica
from support.audit_ledger import LAB, make_statement, write_tiles_folder
from support.claims_ledger import Step, Story
from support.waiting import PATIENCE, wait_until

pytestmark = pytest.mark.extended

GLASSLOG = Path(sys.executable).with_name("glasslog")

# --- shelves ----------------------------------------------------------------------------------------

_bytes = st.sampled_from([bytes([value]) * 32 for value in range(4)])
_digest = st.tuples(st.sampled_from([STATEMENT, HEAD, "sha256"]), _bytes)
_digests = st.lists(_digest, unique=True, max_size=3).map(tuple)
_types = st.sampled_from(["urn:a", "urn:b"])


@st.composite
def batches(draw: st.DrawFn) -> list[Batch]:
    found: list[Batch] = []
    index = 0
    for _ in range(draw(st.integers(1, 3))):
        batch = Batch(others=draw(st.integers(0, 2)))
        for _ in range(draw(st.integers(0, 5))):
            index += 1
            match draw(st.sampled_from(["statement", "sealed", "opened", "unreadable"])):
                case "statement":
                    leaf = str(index).encode()
                    row = StoredClaim(index, leaf, draw(_types), draw(_bytes), draw(_digests), draw(_digests))
                    batch.statements.append(row)
                case "sealed":
                    batch.sealed.append(SealedCommitment(index, draw(_types), draw(_bytes)))
                case "opened":
                    batch.opened.append(SealedCommitment(index, draw(_types), draw(_bytes)))
                case _:
                    batch.unreadable.append((index, f"why {index}"))
        index += 1
        batch.heights.append(Height(index + 1, draw(st.integers(0, (1 << 64) - 1)), index.to_bytes(32, "big")))
        found.append(batch)
    return found


def everything(shelf: ClaimStore) -> list[object]:
    """All that one can ask of a shelf."""
    digests = [(name, bytes([value]) * 32) for name in (STATEMENT, HEAD, "sha256") for value in range(4)]
    found: list[object] = [shelf.counts(), list(shelf.unreadable()), shelf.last_height()]
    found += [sorted(shelf.seals(), key=lambda one: one[1]), list(shelf.unknown())]
    found += [shelf.is_foreign(value) for _, value in digests]
    for name in (None, "urn:a", "urn:b"):
        found += [list(shelf.every(name)), *[list(shelf.about(one, name)) for one in digests]]
        found += [list(shelf.mentioning(one, name)) for one in digests]
    found += [(list(shelf.named(value)), shelf.sealed("urn:a", value)) for _, value in digests]
    found += [shelf.has(index) for index in range(25)]
    found += [shelf.leaf(index) for index in shelf.every()]
    found += [(shelf.height_of(index), shelf.height_with(index.to_bytes(32, "big"))) for index in range(25)]
    return found


@given(batches(), st.dictionaries(_bytes, st.booleans()))
def test_sqlite_store_matches_memory_store(given_batches: list[Batch], foreign: dict[bytes, bool]) -> None:
    with closing(sqlite3.connect("", isolation_level=None)) as database:
        shelves: list[ClaimStore] = [MemoryClaimStore(), SqliteClaimStore(database)]
        for batch in given_batches:
            for shelf in shelves:
                shelf.add(batch)
            assert everything(shelves[0]) == everything(shelves[1])
        for shelf in shelves:
            shelf.add_foreign(foreign)
        assert everything(shelves[0]) == everything(shelves[1])


# --- means ------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def replica(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A replica of several stretches, long enough for processes to be sent out."""
    folder = tmp_path_factory.mktemp("long")
    make_replica(folder, 140_000)
    return folder


def audit(folder: Path, *words: str) -> dict[str, Any]:
    command: list[str | Path] = [
        GLASSLOG,
        "audit",
        "--log",
        folder / "replica",
        "--policy",
        folder / "policy",
        "--json",
        *words,
    ]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    value: dict[str, Any] = json.loads(done.stdout)
    del value["seconds"]
    return value


@pytest.mark.processes
def test_killed_audit_goes_on_where_it_was(replica: Path, tmp_path: Path) -> None:
    state = tmp_path / "state"
    whole = audit(replica, "--processes", "1")
    program = f"""
import os, signal
from pathlib import Path
from glasslog.bundle.verifier import read_policy
from glasslog_reader.auditing.auditor import AuditOptions, open_auditor
from glasslog_reader.sources import open_source
target = {str(replica / "replica")!r}
def kill_oneself(done):
    if done > 100_000:
        os.kill(os.getpid(), signal.SIGKILL)
with open_source(target) as source, open_auditor(AuditOptions(1, None, Path({str(state)!r}))) as auditor:
    policy = read_policy(Path({str(replica / "policy")!r}).read_bytes())
    auditor.audit(source, target, policy, auditor.claims(), kill_oneself)
"""
    killed = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    went_on = audit(replica, "--processes", "1", "--state", str(state))
    (notice,) = [one for one in went_on["notices"] if "not read again" in one]
    read = re.match(r"leaves 0 to (\d+) were verified by the audit of ", notice)
    assert read is not None, notice
    assert 60_000 < int(read[1]) <= 110_000, "all but what it was at when it was killed"
    went_on["notices"].remove(notice)
    assert went_on == whole


@pytest.mark.processes
def test_processes_say_what_one_says(replica: Path) -> None:
    assert audit(replica, "--processes", "3") == audit(replica, "--processes", "1")


@pytest.mark.processes
def test_audit_whose_processes_are_killed_walks_on_by_itself(replica: Path) -> None:
    target, policy = str(replica / "replica"), read_policy((replica / "policy").read_bytes())

    def kill_all(_done: int) -> None:
        for process in multiprocessing.active_children():
            process.kill()

    with open_auditor(AuditOptions(2), log=target) as auditor, open_source(target) as source:
        report = auditor.audit(source, target, policy, auditor.claims(), kill_all)
    assert (report.size, report.findings.count) == (source.size, 0)


def test_task_that_falls_back_to_the_main_process_does_not_open_the_log_again(tmp_path: Path) -> None:
    story = Story()
    story.grow()
    write_tiles_folder(story.world, tmp_path)
    with open_source(str(tmp_path)) as source:
        task = RangeTask(read_genesis_leaves(source), source.size, None)
        results = list(ParallelRanges(str(tmp_path), source.size, InlineExecutor(), os.getpid()).audit_ranges(task))
        assert results == [(source.size, None)]


@pytest.mark.processes
@pytest.mark.parametrize("how", ["script", "standard input"])
def test_python_api_spawns_workers_without_a_main_guard(replica: Path, tmp_path: Path, how: str) -> None:
    program = f"""
import multiprocessing, threading
import glasslog
print("started", flush=True)
threading.Thread(target=threading.Event().wait, daemon=True).start()  # as in a notebook: rules out forking
workers = set()
result = glasslog.audit(
    {str(replica / "replica")!r}, policy={str(replica / "policy")!r}, processes=2, claims=False,
    on_progress=lambda *_: workers.add(len(multiprocessing.active_children())),
)
print(result.verdict, max(workers))
"""
    (script := tmp_path / "script.py").write_text(program)
    command = [sys.executable, str(script) if how == "script" else "-"]
    done = subprocess.run(command, input=program, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert (done.stdout, done.stderr) == ("started\nintact 2\n", "")


@pytest.mark.processes
def test_daemonic_process_gets_no_workers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(multiprocessing.current_process(), "daemon", True)
    with open_process_pool(2) as workers:
        assert workers is None


REFUSED = {
    "first process": "os.fork = refuse_after(0, os.fork)",
    "second process": "os.fork = refuse_after(1, os.fork)",
    "thread": "threading.Thread.start = refuse_after(0, threading.Thread.start)",
    "semaphore": "_multiprocessing.SemLock = type('', (), {'SEM_VALUE_MAX': 1, '__new__': refuse_after(0, None)})",
}


@pytest.mark.processes
@pytest.mark.parametrize("refused", REFUSED)
def test_audit_that_may_start_nobody_is_done_alone(replica: Path, refused: str) -> None:
    program = f"""
import _multiprocessing, os, sys, threading
from glasslog_cli.__main__ import main
def refuse_after(count, allowed):
    left = [None] * count
    def start(*arguments):
        if not left:
            raise RuntimeError("no thread left") if {refused!r} == "thread" else BlockingIOError(11, "none left")
        left.pop()
        return allowed(*arguments)
    return start
{REFUSED[refused]}
sys.argv = ["glasslog", "audit", "--log", {str(replica / "replica")!r}, "--policy", {str(replica / "policy")!r}]
main()
"""
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    assert (done.returncode, "INTACT" in done.stdout) == (0, True), done.stdout + done.stderr


@pytest.fixture(scope="module")
def cluster() -> Iterator[str]:
    distributed: Any = import_module("distributed")  # half typed there
    with distributed.LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=":0") as local:
        yield local.scheduler_address


@pytest.mark.processes
@pytest.mark.filterwarnings("ignore::ResourceWarning")  # distributed leaves sockets to the collector
def test_cluster_of_two_workers_says_the_same(replica: Path, cluster: str) -> None:
    assert audit(replica, "--scheduler", cluster) == audit(replica, "--processes", "1")
    target = str(replica / "replica")
    with open_source(target) as source, open_cluster(cluster) as executor:
        errand = RangeTask(read_genesis_leaves(source), source.size, None)
        walked = list(ParallelRanges(target, source.size, executor).audit_ranges(errand))
        assert executor.prefetch == 2 * 2 + 2, "two worker threads"
    edges = [(stretch.start.edge.size, stretch.end.edge.size) for _, stretch in walked if stretch is not None]
    assert [end for _, end in edges] == [*[start for start, _ in edges[1:]], source.size], (
        "nothing is left to the audit"
    )


@pytest.mark.processes
@pytest.mark.filterwarnings("ignore::ResourceWarning")  # as above
@pytest.mark.parametrize("what", ["all of it", "its last worker"])
def test_audit_whose_cluster_ends_walks_on_by_itself(replica: Path, what: str) -> None:
    distributed: Any = import_module("distributed")
    target, policy = str(replica / "replica"), read_policy((replica / "policy").read_bytes())
    with distributed.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=":0") as local:
        end = local.close if what == "all of it" else lambda: local.scale(0)
        means = AuditOptions(scheduler=local.scheduler_address)
        with open_auditor(means) as auditor, open_source(target) as source:
            report = auditor.audit(source, target, policy, auditor.claims(), lambda _done: end())
    assert (report.size, report.findings.count) == (source.size, 0)


@pytest.mark.parametrize(
    ("address", "fact"),
    [("tcp://127.0.0.1:9", "no Dask scheduler answers"), ("foo", "is not a scheduler address"), ("tcp://x:y", "is no")],
)
def test_absent_cluster_is_said(address: str, fact: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("glasslog_host.task_executors.CONNECT_SECONDS", 0.5)
    with pytest.raises(OperatingError, match=f"CLUSTER-02 .*{fact}"), open_cluster(address):
        pass


# --- state files ------------------------------------------------------------------------------------


def judge(story: Story, folder: Path, state: Path) -> dict[str, Any]:
    folder.mkdir(exist_ok=True)
    write_tiles_folder(story.world, folder)
    return judge_folder(story, folder, state)


def judge_folder(story: Story, folder: Path, state: Path) -> dict[str, Any]:
    with open_source(str(folder)) as source, open_auditor(AuditOptions(1, None, state)) as auditor:
        claims = auditor.claims()
        report = auditor.audit(source, str(folder), story.world.policy, claims)
        return {**auditor.check_claims(report).to_value(), "notices": report.notices}


def test_second_audit_reads_only_what_is_new_and_judges_all(tmp_path: Path) -> None:
    story = Story()
    story.grow()
    first = judge(story, tmp_path / "log", tmp_path / "state")
    again = judge_folder(story, tmp_path / "log", tmp_path / "state")  # a rewritten mirror would be another copy
    assert again.pop("notices") != first.pop("notices")
    assert again == first


def test_state_of_another_log_is_discarded(tmp_path: Path) -> None:
    story, other = Story(), Story().drop("release")
    story.grow()
    other.grow()
    judge(other, tmp_path / "other", tmp_path / "state")
    assert judge(story, tmp_path / "log", tmp_path / "state") == judge(story, tmp_path / "log", tmp_path / "new")


@pytest.mark.parametrize("changed", ["time of the genesis", "no genesis"])
def test_state_is_not_gone_on_from_where_a_copy_was_founded_otherwise(tmp_path: Path, changed: str) -> None:
    story, state = Story(), tmp_path / "state"
    story.grow()
    judge(story, tmp_path / "log", state)
    leaf = story.world.genesis[0]
    genesis = decode_leaf(leaf)
    assert isinstance(genesis, Genesis)
    other = (
        leaf[:2] + b"\xff" + leaf[3:]
        if changed == "no genesis"
        else encode_leaf(replace(genesis, time=genesis.time - 1))
    )
    for path in filter(Path.is_file, (tmp_path / "log").rglob("*")):
        path.write_bytes(path.read_bytes().replace(leaf, other))
    resumed, fresh = (judge_folder(story, tmp_path / "log", one) for one in (state, tmp_path / "new"))
    assert resumed == fresh


def test_state_of_another_version_is_discarded(tmp_path: Path) -> None:
    story, state = Story(), tmp_path / "state"
    story.grow()
    first = judge(story, tmp_path / "log", state)
    with closing(sqlite3.connect(state)) as database, database:
        database.execute("UPDATE walked SET maker = 'glasslog of last year'")
        database.execute("ALTER TABLE mention RENAME COLUMN algorithm TO kind")
    assert judge_folder(story, tmp_path / "log", state) == first


def test_state_file_that_is_none_or_in_use_is_refused(tmp_path: Path) -> None:
    (tmp_path / "text").write_text("a text of some length, and no database at all")
    with pytest.raises(StoreError, match="STATE-02"), open_auditor(AuditOptions(state=tmp_path / "text")):
        pass
    with closing(sqlite3.connect(tmp_path / "other")) as database:
        database.execute("CREATE TABLE mine (x)")
    with pytest.raises(StoreError, match="STATE-02"), open_auditor(AuditOptions(state=tmp_path / "other")):
        pass
    state = AuditOptions(state=tmp_path / "state")
    with open_auditor(state), pytest.raises(StoreError, match="STATE-03"), open_auditor(state):
        pass
    with pytest.raises(StoreError, match="STATE-01"), open_auditor(AuditOptions(state=tmp_path / "no" / "state")):
        pass


@pytest.mark.processes
def test_processes_of_a_killed_audit_end_too(replica: Path) -> None:
    program = f"""
import os, signal
from glasslog_reader.auditing.auditor import AuditOptions, open_auditor
with open_auditor(AuditOptions(2), log={str(replica / "replica")!r}) as auditor:
    helpers = [auditor.processes.start(os.getpid)() for _ in range(20)]
    print(*set(helpers), flush=True)
    os.kill(os.getpid(), signal.SIGKILL)
"""
    killed = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    helpers = [int(pid) for pid in killed.stdout.split()]
    assert helpers
    wait_until(lambda: not any(map(_runs, helpers)), lambda: "the workers outlived their parent")


def _runs(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


# --- statements of other types ----------------------------------------------------------------------


@pytest.mark.parametrize("is_logged", [True, False])
def test_statement_of_another_type_is_found_where_one_of_ours_names_it(tmp_path: Path, is_logged: bool) -> None:
    foreign = decode_statement(make_statement(1))
    target = {STATEMENT: statement_id(foreign)}
    said = Withdrawal(target=Resource(digest=target), reason="error", since="2027-03-01")
    story = Story().add("foreign", Step(LAB, lambda _: foreign if is_logged else decode_statement(make_statement(2))))
    story.add("taken back", Step(LAB, lambda _: (said, Subject("provenance", target))))
    alone = next(one for one in story.tell().results if one.rule.name == "dangling-reference")
    assert alone.outcome is Outcome.UNABLE, "the leaves are there no more"
    searched = judge(story, tmp_path / "log", tmp_path / "state")
    (found,) = [one for one in searched["rules"] if one["rule"] == "dangling-reference"]
    assert found["result"] == ("pass" if is_logged else "unable")
    assert all(instance["fact"].endswith("is not in the log") for instance in found["instances"])
