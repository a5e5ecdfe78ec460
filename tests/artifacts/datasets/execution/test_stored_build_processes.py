"""Build an index in SeaweedFS with Dask workers, and kill a worker or the command in each stage (D37)."""

from __future__ import annotations

import operator
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_artifacts.datasets.execution import file_groups, stored_build
from glasslog_artifacts.datasets.index.index_file import RecordsIndex
from glasslog_artifacts.datasets.index.index_location import locate_index
from glasslog_artifacts.datasets.index.tree_hashing import TILE
from glasslog_host.errors import OperatingError
from glasslog_trials.local_dask_cluster import LocalCluster, open_local_cluster
from support.command_line import run_cli
from support.s3_server import BUCKET, LIMITED_KEY, SECRET_KEY, S3Server, serve_s3
from support.sharded_corpus import ANSWERABLE, list_proofs, write_corpus, write_shard

distributed: Any = pytest.importorskip("distributed")
dask: Any = pytest.importorskip("dask")
pytestmark = [pytest.mark.filterwarnings("ignore::ResourceWarning"), pytest.mark.xdist_group("stored-build")]

SHARDS, ROWS = 24, 1_500
STAGES = ["reading", "merging the exact keys", "hashing the order", "merging the sequences keys"]
SMALL_TASKS = {(file_groups, "GROUP_BYTES_MIN"): 1, (stored_build, "RANGE_KEYS"): 4_096}
SMALL_TASKS[stored_build, "SLICE_KEYS_MIN"] = TILE


@pytest.fixture(scope="module")
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    yield from serve_s3(tmp_path_factory.mktemp("s3"))


@pytest.fixture(scope="module")
def cluster(s3: S3Server) -> Iterator[LocalCluster]:
    assert s3.environment  # the workers inherit it
    with open_local_cluster(2) as local:
        yield local


@pytest.fixture(autouse=True)
def small_tasks(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    for (module, name), value in SMALL_TASKS.items():
        monkeypatch.setattr(module, name, value)


@dataclass
class Corpus:
    """A corpus in the store, with what one machine makes of it."""

    s3: S3Server
    url: str
    secret: Path
    statement: dict
    proofs: list[bytes]

    def attest(self, name: str, **options: object):
        index = f"s3://{BUCKET}/{name}/crawl.records"
        return glasslog.attest_dataset(self.url, index=index, secret=self.secret, **ANSWERABLE, **options)

    def read_index(self, name: str) -> dict[str, bytes]:
        """Return every object of an index, and of the groups that it was built from."""
        objects = self.s3.client.cat(f"{BUCKET}/{name}", recursive=True, on_error="omit")
        return {path.removeprefix(f"{BUCKET}/{name}/"): data for path, data in objects.items() if data}


@pytest.fixture(scope="module")
def corpus(s3: S3Server, tmp_path_factory: pytest.TempPathFactory) -> Corpus:
    folder = tmp_path_factory.mktemp("corpus")
    local, secret, index = write_corpus(folder / "crawl", "parquet", SHARDS, ROWS), folder / "secret", folder / "alone"
    alone = glasslog.attest_dataset(local, index=index, secret=secret, jobs=1, **ANSWERABLE)
    proofs = list_proofs(index, secret, "parquet", SHARDS, ROWS)
    return Corpus(s3, s3.upload(local, "crawl"), secret, alone.raw_statement, proofs)


@pytest.fixture
def undisturbed(corpus: Corpus, cluster: LocalCluster) -> dict[str, bytes]:
    corpus.attest("undisturbed", scheduler=cluster.address)
    return corpus.read_index("undisturbed")


def test_two_workers_share_the_work_and_give_one_machines_proofs(corpus: Corpus, cluster: LocalCluster) -> None:
    with distributed.Client(cluster.address, set_as_default=False) as client:
        before = client.run(
            lambda dask_worker: (dask_worker.state.executed_count, dask_worker.monitor.proc.cpu_times())
        )
        attested = corpus.attest("shared", scheduler=cluster.address)
        after = client.run(lambda dask_worker: (dask_worker.state.executed_count, dask_worker.monitor.proc.cpu_times()))
    assert attested.raw_statement == corpus.statement
    assert list_proofs(attested.index, corpus.secret, "parquet", SHARDS, ROWS) == corpus.proofs
    tasks = [after[worker][0] - before[worker][0] for worker in before]
    seconds = [after[worker][1].user - before[worker][1].user for worker in before]
    assert 3 * min(tasks) >= sum(tasks) > SHARDS
    assert 3 * min(seconds) >= sum(seconds)


def test_local_processes_build_the_same_objects(corpus: Corpus, undisturbed: dict[str, bytes]) -> None:
    assert corpus.attest("processes", jobs=2).raw_statement == corpus.statement
    assert corpus.read_index("processes") == undisturbed


def test_a_proof_takes_three_requests(corpus: Corpus, undisturbed: dict[str, bytes], monkeypatch) -> None:
    import s3fs

    assert undisturbed
    requests = list[str]()
    call = s3fs.S3FileSystem._call_s3

    async def count(self, method, *arguments, **options):
        requests.append(method)
        return await call(self, method, *arguments, **options)

    monkeypatch.setattr(s3fs.S3FileSystem, "_call_s3", count)
    url = f"s3://{BUCKET}/undisturbed/crawl.records"
    assert run_cli("dataset", "prove", url, "--digest", "ab" * 32, "--secret", corpus.secret).returncode == 0
    assert requests == ["get_object"] * 3


def mark_finished_groups(s3: S3Server, name: str) -> list[str]:
    """Label the finished groups' objects. Writing an object again removes its label."""
    summaries = s3.client.glob(f"{BUCKET}/{name}/crawl.records.groups/*.json")
    objects = [*summaries, *(summary.replace(".json", ".keys") for summary in summaries)]
    for path in objects:
        s3.client.pipe_file(path, s3.client.cat_file(path), Metadata={"finished": "yes"})
    return objects


def are_marked(s3: S3Server, objects: list[str]) -> bool:
    return all(s3.client.metadata(path) == {"finished": "yes"} for path in objects)


@pytest.mark.parametrize("stage", STAGES)
def test_a_killed_worker_changes_no_byte(corpus: Corpus, undisturbed: dict[str, bytes], stage: str) -> None:
    name, finished = f"worker-{STAGES.index(stage)}", list[str]()
    with open_local_cluster(2) as local:

        def kill(now: str, _done: int, _total: int) -> None:
            if now == stage and local.workers[0].poll() is None:
                local.workers[0].kill()
                local.workers[0].wait()
                finished.extend(mark_finished_groups(corpus.s3, name))

        assert corpus.attest(name, scheduler=local.address, on_progress=kill).raw_statement == corpus.statement
    assert finished
    assert are_marked(corpus.s3, finished)
    assert corpus.read_index(name) == undisturbed


KILLED_COMMAND = """
import os, signal, sys, glasslog
from glasslog_artifacts.datasets.execution import file_groups, stored_build
file_groups.GROUP_BYTES_MIN, stored_build.RANGE_KEYS, stored_build.SLICE_KEYS_MIN = 1, 4096, 4096
dataset, index, secret, scheduler, stage = sys.argv[1:]
def kill(now, done, total):
    if now == stage and 4 * done >= total:
        os.kill(os.getpid(), signal.SIGKILL)
options = {"source": "crawled", "answerable": True, "one_in": 4}
glasslog.attest_dataset(dataset, index=index, secret=secret, scheduler=scheduler, on_progress=kill, **options)
"""


@pytest.mark.parametrize("stage", STAGES)
def test_a_killed_command_resumes(corpus: Corpus, cluster: LocalCluster, undisturbed, stage: str) -> None:
    name = f"command-{STAGES.index(stage)}"
    index = f"s3://{BUCKET}/{name}/crawl.records"
    words = [sys.executable, "-c", KILLED_COMMAND, corpus.url, index, corpus.secret, cluster.address, stage]
    assert subprocess.run(words, check=False).returncode == -signal.SIGKILL
    with pytest.raises(OperatingError, match="does not exist"):
        RecordsIndex(locate_index(index))
    finished = mark_finished_groups(corpus.s3, name)
    assert len(finished) >= 2 * (SHARDS // 4 if stage == "reading" else SHARDS)
    assert corpus.attest(name, scheduler=cluster.address).raw_statement == corpus.statement
    assert are_marked(corpus.s3, finished)
    assert corpus.read_index(name) == undisturbed


@pytest.mark.parametrize(("shard", "fact"), [(0, "was changed or removed"), (SHARDS - 1, "changed while it was read")])
def test_a_shard_that_changes_in_the_store_is_refused(corpus: Corpus, shard: int, fact: str, tmp_path: Path) -> None:
    url = corpus.s3.upload(write_corpus(tmp_path / "crawl", "parquet", SHARDS, 3), f"changing-{shard}/crawl")
    replacement = write_shard(tmp_path, "parquet", 99, 3).read_bytes()

    def change(_stage: str, _done: int, _total: int) -> None:
        corpus.s3.write(f"{url}/{shard:04}.parquet", replacement)

    with pytest.raises(OperatingError, match=f"DATA-12 '{shard:04}.parquet' {fact}"):
        glasslog.attest_dataset(url, index=f"{url}.records", plain=True, source="crawled", jobs=1, on_progress=change)
    assert not corpus.s3.client.exists(f"{url}.records")


@pytest.mark.parametrize(
    ("how", "fact"), [("missing", "is missing"), ("short", "is truncated"), ("zeros", "is damaged")]
)
def test_a_damaged_part_in_the_store_is_named(corpus: Corpus, how: str, fact: str, tmp_path: Path) -> None:
    url = f"s3://{BUCKET}/{how}/crawl.records"
    glasslog.attest_dataset(write_corpus(tmp_path / "crawl", "parquet", 2, 9), index=url, plain=True, source="crawled")
    [part] = corpus.s3.client.glob(f"{url}.parts/*/exact-*")
    data = corpus.s3.read(part)
    corpus.s3.delete(part)
    if how != "missing":
        corpus.s3.write(part, data[:100] if how == "short" else bytes(len(data)))
    done = run_cli("dataset", "prove", url, "--digest", "ab" * 32)
    assert (done.returncode, fact in done.stderr, part in done.stderr) == (2, True, True)
    assert not Path("record.proof").exists()


def test_no_secret_reaches_the_store_or_a_log(corpus: Corpus, cluster: LocalCluster, undisturbed, monkeypatch) -> None:
    monkeypatch.setattr(stored_build, "_return_error", operator.truediv)  # a task that fails with a traceback
    with pytest.raises(OperatingError, match="CLUSTER-03 a task failed") as error:
        corpus.attest("failing", scheduler=cluster.address)
    with distributed.Client(cluster.address, set_as_default=False) as client:
        lines = [*client.get_scheduler_logs(), *(line for log in client.get_worker_logs().values() for line in log)]
    logged = "\n".join([str(error.value), *(text for _, text in lines)]).encode()
    assert b"truediv" in logged or b"TypeError" in logged
    secret = bytes.fromhex(corpus.secret.read_text())
    forms = [secret, secret.hex().encode(), repr(secret)[2:-1].encode(), SECRET_KEY.encode()]
    assert not [form for form in forms if any(form in data for data in (logged, *undisturbed.values()))]


def test_a_secret_is_not_sent_in_the_clear(corpus: Corpus, cluster: LocalCluster) -> None:
    same_scheduler = cluster.address.replace("127.0.0.1", "0.0.0.0")
    with pytest.raises(OperatingError, match=r"CLUSTER-02 the workers need the dataset's secret .* tls://"):
        corpus.attest("cleartext", scheduler=same_scheduler)
    index = f"s3://{BUCKET}/cleartext/plain.records"
    assert glasslog.attest_dataset(
        corpus.url, index=index, plain=True, source="crawled", scheduler=same_scheduler
    ).records


@pytest.mark.parametrize(
    ("dataset", "index", "expected"),
    [
        ("s3://{bucket}/crawl", "s3a://{bucket}/crawl/index.records", "inside the dataset"),
        ("s3://{bucket}", "s3://{bucket}/index.records", "--index s3://OTHER-BUCKET/"),
        ("s3://{bucket}/crawl/0000.parquet", "s3://{bucket}/crawl", "is a folder"),
        ("s3://{bucket}/crawl", "s3://absent/crawl.records", "the bucket of s3://absent/crawl.records does not exist"),
    ],
)
@pytest.mark.usefixtures("corpus")
def test_a_url_that_cannot_hold_the_index_is_refused(dataset: str, index: str, expected: str) -> None:
    words = dataset.format(bucket=BUCKET), "--index", index.format(bucket=BUCKET), "--source", "crawled"
    assert expected in run_cli("attest", "dataset", *words).stderr


def test_a_worker_with_read_only_credentials_is_named_as_the_cause(corpus: Corpus) -> None:
    limited = os.environ | {"AWS_ACCESS_KEY_ID": LIMITED_KEY}
    with open_local_cluster(1, limited) as cluster, pytest.raises(OperatingError, match="LOCATION-03 a worker cannot"):
        corpus.attest("refused", scheduler=cluster.address)


@pytest.mark.parametrize(
    ("scheme", "settings", "expected"),
    [
        ("tls", {}, "needs TLS certificates"),
        ("tls", {"tls.ca-file": "absent.pem", "tls.client.cert": "absent.pem"}, "cannot set up TLS"),
        ("tcp", {"require-encryption": True}, "requires encryption"),
    ],
)
def test_a_mistake_in_the_tls_settings_is_named(scheme: str, settings, expected: str, corpus: Corpus, cluster) -> None:
    configuration = {f"distributed.comm.{name}": value for name, value in settings.items()}
    with dask.config.set(configuration), pytest.raises(OperatingError, match=f"CLUSTER-02 .*{expected}"):
        corpus.attest("encrypted", scheduler=cluster.address.replace("tcp", scheme))
