"""A resumed audit, and one on a cluster, give the result of a first audit in one process."""

import pickle
import random
import sqlite3
from contextlib import closing
from functools import partial
from importlib import import_module

import pytest

import glasslog
from glasslog.audit import audit
from glasslog.claims import Claims, check_claims
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.claims.rules.check_dependencies import RecordingChecker
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.auditing import cluster_checks
from glasslog_reader.auditing.auditor import AuditOptions, open_auditor
from glasslog_reader.auditing.cluster_checks import ClusterChecker
from support.audit_ledger import write_tiles_folder
from support.claims_ledger import Story
from support.varied_logs import GENERATORS, REST, SAMPLE, list_stages

CHANGING = [("history", 4), ("releases", 4)]  # a later entry changes the result of an earlier one
AT_LANDING = [*SAMPLE[::2], *CHANGING]
LOGS = [pytest.param(*log, marks=() if log in AT_LANDING else pytest.mark.extended) for log in (*SAMPLE, *REST[::2])]


def audit_afresh(world):
    claims = Claims(MemoryClaimStore())
    return check_claims(claims, audit(world.source(), world.policy, listener=claims))


def resume(world, state):
    with open_auditor(AuditOptions(1, state=state)) as auditor:
        report = auditor.audit(world.source(), "log", world.policy, auditor.claims())
        return auditor.check_claims(report).to_value(), any("not read again" in each for each in report.notices)


@pytest.fixture
def checked_here(monkeypatch):
    """The log indices of the attestations that this process checks."""
    indices, check = [], RecordingChecker.check
    monkeypatch.setattr(RecordingChecker, "check", lambda self, index: indices.append(index) or check(self, index))
    return indices


@pytest.mark.parametrize(("kind", "seed"), LOGS)
def test_a_resumed_audit_gives_the_result_of_a_first_one(kind, seed, tmp_path):
    *stages, last = list_stages(kind, seed)
    chance, note = random.Random(seed), None
    cuts = sorted({*chance.sample(range(len(stages)), 3), len(stages) - 1})
    for world in (*(stages[cut] for cut in cuts), last):
        if note is None or chance.random() < 0.7:
            world.publish()
        else:
            world.note = note  # a running node's store also has entries that are not published yet
        first, (value, was_resumed) = audit_afresh(world), resume(world, tmp_path / "state")
        assert value == first.to_value()
        assert was_resumed or note is None or first.report.epochs, "only a first reconfiguration discards the state"
        note = world.note


@pytest.mark.parametrize("is_published", [True, False])
def test_a_resumed_audit_checks_only_what_the_new_entries_concern(is_published, tmp_path, checked_here):
    story = Story()
    world = story.grow()
    if not is_published:
        world.add_height([])
    resume(world, tmp_path / "state")
    assert story.indices["base-run"] in checked_here
    checked_here.clear()
    longer = Story().copy("another result", "evaluation", metric="f1")
    if is_published:
        world = longer.grow()
    resume(world, tmp_path / "state")
    assert {story.indices[name] for name in ("corpus", "base-run", "base-1", "base")}.isdisjoint(checked_here)
    assert not is_published or longer.indices["another result"] in checked_here


@pytest.mark.parametrize("damage", ["DELETE FROM result", "UPDATE result SET data = substr(data, 2)"])
def test_damaged_results_are_computed_again(damage, tmp_path):
    world, state = Story().grow(), tmp_path / "state"
    first, _ = resume(world, state)
    with closing(sqlite3.connect(state, isolation_level=None)) as database:
        assert database.execute(damage).rowcount
    assert resume(world, state) == (first, True)


def test_a_truncated_state_has_to_be_deleted(tmp_path):
    world, state = Story().grow(), tmp_path / "state"
    resume(world, state)
    state.write_bytes(state.read_bytes()[:50_000])
    with pytest.raises(OperatingError, match="STATE-01") as raised:
        resume(world, state)
    assert raised.value.next_step.startswith("delete the file")


class PicklingExecutor:
    """Runs tasks in this process on copies of their arguments, and is lost after some number of them."""

    prefetch = 2

    def __init__(self, tasks):
        self._left = tasks

    def start(self, function, *arguments):
        self._left -= 1
        if self._left < 0:
            return partial(refuse, "CLUSTER-02", "the cluster is gone")
        return partial(function, *pickle.loads(pickle.dumps(arguments)))


@pytest.mark.parametrize(("kind", "seed"), LOGS)
def test_workers_with_parts_of_the_log_give_the_same_result(kind, seed, monkeypatch):
    first = audit_afresh(GENERATORS[kind](seed))
    for batch, tasks in ((1, 10**6), (7, 10**6), (5, 4)):
        monkeypatch.setattr(cluster_checks, "BATCH_ATTESTATIONS", batch)
        checker = ClusterChecker(first.claims, PicklingExecutor(tasks))
        found = (each.checked for each in checker.check_each(first.claims.store.every(publisher="")))
        assert check_claims(first.claims, first.report, found).to_value() == first.to_value()


@pytest.mark.processes
@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::ResourceWarning")  # Dask leaves sockets to the garbage collector
def test_two_worker_processes_apply_the_rules(tmp_path, monkeypatch, checked_here):
    monkeypatch.setattr(cluster_checks, "BATCH_ATTESTATIONS", 8)
    distributed, total = import_module("distributed"), 0
    with distributed.LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=":0") as cluster:
        for kind, seed in SAMPLE:
            stages, policy = list_stages(kind, seed), tmp_path / "policy"
            for world in (stages[len(stages) // 2], stages[-1]):
                (folder := tmp_path / f"{kind}-{seed}-{len(world.leaves)}").mkdir()
                world.publish()
                write_tiles_folder(world, folder)
                policy.write_bytes(world.policy.format())
                expected = glasslog.audit(folder, policy=policy).to_dict()["judgement"]
                for state in (None, tmp_path / f"{kind}-{seed}.state"):
                    found = glasslog.audit(folder, policy=policy, scheduler=cluster.scheduler_address, state=state)
                    assert found.to_dict()["judgement"] == expected
                    total += expected["statements"]
    assert len(checked_here) < total / 2
