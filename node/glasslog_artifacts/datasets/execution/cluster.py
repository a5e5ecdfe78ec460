"""Digest a dataset on a Dask cluster whose workers read the files from a shared file system (D26).

File names go out, and record digests come back. The secret and the blinding stay on this machine, which
also hashes every file and rejects results from a worker that read different bytes.
"""

from __future__ import annotations

import pickle
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any, NoReturn

from glasslog_artifacts.datasets.chunks import Chunk, Job
from glasslog_artifacts.datasets.execution.scheduler import (
    WHOLE_BYTES_MAX,
    Scheduler,
    TaskResult,
    digest_files,
    find_sizes,
    make_batches,
    open_local_executors,
    read_batch,
)
from glasslog_artifacts.datasets.options import ReadPlan, RecordFormat
from glasslog_artifacts.datasets.readers.source_files import SourceFile
from glasslog_artifacts.datasets.software_versions import describe_software
from glasslog_host.errors import refuse
from glasslog_host.task_executors import Executor, Task, open_cluster
from glasslog_host.text_files import quote

TASK_BYTES = 8 << 20  # each task costs the Dask scheduler milliseconds
_BLIND_BYTES = 32 << 13


class _PickledTask:
    """A function with its arguments. Dask logs a failed task's arguments, and these may contain a secret."""

    def __init__(self, data: bytes) -> None:
        self.data = data


@dataclass(frozen=True)
class Cluster:
    """An executor whose tasks first check that the worker runs the same software; workers can join at any time."""

    executor: Executor
    software: dict[str, str]

    @property
    def prefetch(self) -> int:
        """The number of tasks to keep in flight."""
        return self.executor.prefetch

    def start[*Arguments, T](self, function: Callable[[*Arguments], T], *arguments: *Arguments) -> Task[T]:
        """Start a task; it raises OperatingError CLUSTER-02 if no worker is left, CLUSTER-03 if its worker fails."""
        pickled = _PickledTask(pickle.dumps((function, arguments), pickle.HIGHEST_PROTOCOL))
        task = self.executor.start(_do_task, self.software, pickled)

        def wait() -> Any:  # noqa: ANN401  the function's result
            if isinstance(answer := task(), str):
                refuse("CLUSTER-03", answer)
            return pickle.loads(answer)  # noqa: S301  all of Dask's messages are pickles

        return wait


def _do_task(theirs: dict[str, str], task: _PickledTask) -> bytes | str:
    """Run a pickled task on a worker, or describe how its software differs."""
    ours = describe_software(with_arrow="pyarrow" in theirs)
    for part, version in theirs.items():
        if ours.get(part) != version:
            return f"{part} is {ours.get(part)} on a worker, and {version} here"
    function, arguments = pickle.loads(task.data)  # noqa: S301  as all of Dask's messages are
    return pickle.dumps(function(*arguments), pickle.HIGHEST_PROTOCOL)


def _blind(job: Job, level: int, digests: bytes) -> bytes:
    keying = job.keying
    blinding = keying.sequences.blinding if level == 2 and keying.sequences is not None else keying.blinding
    if blinding is None:
        return digests
    return blinding.blind_all([digests[at : at + 32] for at in range(0, len(digests), 32)])


def _refuse_other(source: SourceFile, why: str | None = None) -> NoReturn:
    if why is None:
        refuse("CLUSTER-04", f"a worker read different bytes from {source.place} than this machine")
    refuse("CLUSTER-04", f"this machine can read {quote(source.name)}, but a worker reports: {why}")


@dataclass(kw_only=True)
class ClusterScheduler(Scheduler):
    """A scheduler that sends batches of files to a cluster, and does the rest locally."""

    cluster: Cluster
    report: Callable[[str], object]

    def __post_init__(self) -> None:
        keying = self.job.keying
        sequences = keying.sequences and replace(keying.sequences, blinding=None)
        keying, options = replace(keying, blinding=None, sequences=sequences), replace(self.job.options, tmp=None)
        self._sent = replace(self.job, options=options, keying=keying)  # without the secret

    @property
    def prefetch(self) -> int:
        """The number of tasks to keep in flight."""
        return max(self.cluster.prefetch, self.machine.threads.prefetch)

    @property
    def sorters(self) -> Executor:
        """The executor that sorts keys and hashes trees."""
        return self.cluster

    def start_batch(self, files: ReadPlan) -> Task[TaskResult]:
        """Start a task that reads whole files on the cluster, and hash the same files locally."""
        task, digests = (
            self.cluster.start(read_batch, self._sent, files),
            self.machine.threads.start(digest_files, files),
        )

        def wait() -> TaskResult:
            result = task()
            seen = [digest for _, _, digest, _ in result.ends] + ([] if result.mark is None else [result.mark.sha256])
            for file, theirs, ours in zip(files, seen, digests(), strict=False):
                if theirs != ours:
                    self._find_fault(file, None)
            if result.fault is not None:
                self._find_fault(files[len(result.ends)], result.fault.fact)
            return self._blind(result)

        return wait

    def start_chunks(
        self, source: SourceFile, chunks: Iterable[tuple[Chunk | None, TaskResult]]
    ) -> Iterator[Task[TaskResult]]:
        """Start local tasks for a file whose keys are too many for a worker to return at once."""
        self.report(f"{quote(source.name)} is too large for a worker and is digested locally, unless --index is a URL")
        return Scheduler.start_chunks(self, source, chunks)

    def _find_fault(self, file: tuple[SourceFile, RecordFormat | None], worker_error: str | None) -> NoReturn:
        """Raise the error that reading a file locally gives; if there is none, blame the worker (CLUSTER-04)."""
        if (fault := read_batch(self.job, [file]).fault) is not None:
            raise fault
        _refuse_other(file[0], worker_error)

    def _blind(self, result: TaskResult) -> TaskResult:
        if self.job.keying.blinding is not None:
            for level, parts in enumerate(result.keys):
                group = (part[at : at + _BLIND_BYTES] for part in parts for at in range(0, len(part), _BLIND_BYTES))
                tasks = [self.machine.processes.start(_blind, self.job, level, digests) for digests in group]
                parts[:] = [task() for task in tasks]
        return result


@contextmanager
def open_checked_cluster(address: str, planned: ReadPlan, *, sends_secret: bool = False) -> Generator[Cluster]:
    """Connect to a cluster whose workers must have the software for these files; raises as ``open_cluster``."""
    software = describe_software(with_arrow=any(form in {"parquet", "arrow"} for _, form in planned))
    with open_cluster(address, sends_secret=sends_secret) as executor:
        yield Cluster(executor, software)


@contextmanager
def open_cluster_scheduler(
    job: Job, planned: ReadPlan, jobs: int | None, scheduler: str, report: Callable[[str], object]
) -> Generator[Scheduler]:
    """Open a scheduler that uses a cluster and ``jobs`` local processors; raises as ``open_cluster``."""
    sizes = find_sizes(planned)
    batches = make_batches(planned, sizes, TASK_BYTES, WHOLE_BYTES_MAX, splits_text=False)
    here = [batch._replace(whole=False) for batch in batches]  # this machine reads no batch
    with open_local_executors(job, here, jobs, report) as machine, open_checked_cluster(scheduler, planned) as cluster:
        yield ClusterScheduler(job, planned, sizes, batches, machine, cluster=cluster, report=report)
