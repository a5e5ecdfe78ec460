"""One interface for running tasks in parallel: inline, on threads, or on a Dask cluster.

``process_pool`` implements the same interface for local processes.
"""

from __future__ import annotations

import logging
import re
import time
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from itertools import filterfalse
from typing import TYPE_CHECKING, Any, NoReturn, Protocol
from urllib.parse import urlsplit

from glasslog_host.errors import OperatingError, refuse

if TYPE_CHECKING:
    from concurrent import futures


CONNECT_SECONDS = 10.0  # timeout for reaching a Dask scheduler
POLL_SECONDS = 5.0  # interval at which a cluster's workers are counted
NO_WORKERS_SECONDS = 60.0  # a cluster without workers may be about to replace its last one
FIRST_WORKER_SECONDS = 3_600.0  # an adaptive cluster starts workers for its tasks, perhaps through a batch queue
RESUBMIT_SECONDS = 600.0  # a worker may hang, and Dask may lose a result
_PREFETCH_MAX = 512
_ENCRYPTED = ("tls://", "wss://")
_SET_TLS = "set ca-file, client.cert and client.key under distributed.comm.tls in Dask's configuration"
_SCHEDULER = re.compile(r"(?:tcp|tls|ws|wss)://[^\s/]+:[0-9]{1,5}")


type Task[T] = Callable[[], T]
"""A started task. Calling it waits for the task's result, or raises the task's exception."""


class Executor(Protocol):
    """A runner of tasks. Tasks must be idempotent, because a lost task is run again."""

    @property
    def prefetch(self) -> int:
        """The number of tasks to keep in flight so that no worker is idle: about two per worker."""
        ...

    def start[*Arguments, T](self, function: Callable[[*Arguments], T], *arguments: *Arguments) -> Task[T]:
        """Start a task."""
        ...


def in_order[T](tasks: Iterable[Task[T]], prefetch: Callable[[], int]) -> Iterator[T]:
    """Yield the results of tasks in order, while keeping ``prefetch()`` more tasks in flight.

    An error in creating a task is raised after all earlier results, so the first error does not depend on the number of
    workers.
    """
    in_flight, upcoming = deque[Task[T]](), iter(tasks)
    failure: Exception | None = None
    while failure is None:
        try:
            in_flight.append(next(upcoming))
        except StopIteration:
            break
        except Exception as error:  # noqa: BLE001  raised below
            failure = error
        while len(in_flight) > prefetch():
            yield in_flight.popleft()()
    while in_flight:
        yield in_flight.popleft()()
    if failure is not None:
        raise failure


class InlineExecutor:
    """An executor that runs each task in the thread that asks for its result."""

    prefetch = 0

    def close(self) -> None:
        """Do nothing, as no task is running."""

    def start[*Arguments, T](self, function: Callable[[*Arguments], T], *arguments: *Arguments) -> Task[T]:
        """Defer a task until its result is needed."""
        return partial(function, *arguments)


class ThreadExecutor:
    """A thread pool, for tasks that release the GIL."""

    def __init__(self, count: int) -> None:
        from concurrent.futures import ThreadPoolExecutor  # imported late: it loads `logging`

        self.prefetch = 2 * count
        self._pool = ThreadPoolExecutor(count, "glasslog")

    def start[*Arguments, T](self, function: Callable[[*Arguments], T], *arguments: *Arguments) -> Task[T]:
        """Start a task on a thread, or run it inline if the system allows no more threads."""
        try:
            return self._pool.submit(function, *arguments).result
        except RuntimeError:
            return partial(function, *arguments)

    def close(self) -> None:
        """Cancel the queued tasks and wait for the running ones."""
        self._pool.shutdown(cancel_futures=True)


class ClusterExecutor:
    """The workers of a Dask cluster, which may join and leave.

    ``patience`` is how long to wait with no workers. By default it is longer for the first worker than for a later one.
    """

    def __init__(self, dask: futures.Executor, count_threads: Callable[[], int], patience: float | None = None) -> None:
        self._dask, self._count_threads, self._patience = dask, count_threads, patience
        self._threads, self._polled_at = count_threads(), time.monotonic()
        self._had_workers = self._threads > 0

    @property
    def prefetch(self) -> int:
        """The number of tasks to keep in flight: two for each worker thread that the cluster has now."""
        if time.monotonic() - self._polled_at > POLL_SECONDS:
            self._poll()
        return min(_PREFETCH_MAX, 2 * self._threads + 2)

    def start[*Arguments, T](self, function: Callable[[*Arguments], T], *arguments: *Arguments) -> Task[T]:
        """Start a task on the cluster. It is submitted again if its result takes very long.

        Raises:
            OperatingError: here or from the task, CLUSTER-02 if the cluster is gone or has no workers; from the task,
                CLUSTER-03 if it raised an exception or killed its workers.
        """

        def submit() -> futures.Future[T]:
            try:
                return self._dask.submit(function, *arguments)
            except Exception:  # noqa: BLE001  Dask raises many types once it has shut down
                _refuse_lost_cluster()

        return partial(self._wait, submit, submit())

    def _poll(self) -> None:
        try:
            self._threads = self._count_threads()
        except Exception:  # noqa: BLE001  an unreachable cluster has no workers
            self._threads = 0
        self._polled_at = time.monotonic()
        self._had_workers |= self._threads > 0

    def _find_patience(self) -> float:
        if self._patience is not None:
            return self._patience
        return NO_WORKERS_SECONDS if self._had_workers else FIRST_WORKER_SECONDS

    def _wait[T](self, submit: Callable[[], futures.Future[T]], first: futures.Future[T]) -> T:
        from concurrent.futures import FIRST_COMPLETED, wait

        attempts, began = [first], time.monotonic()
        workers_seen_at = began
        while not (done := wait(attempts, POLL_SECONDS, FIRST_COMPLETED).done):
            self._poll()
            workers_seen_at = self._polled_at if self._threads else workers_seen_at
            if self._polled_at - workers_seen_at > self._find_patience():
                _refuse_lost_cluster()
            if self._threads and self._polled_at - began > RESUBMIT_SECONDS * 2 ** (len(attempts) - 1):
                attempts.append(submit())
        if (future := done.pop()).cancelled():
            _refuse_lost_cluster()
        if (error := future.exception()) is not None:
            refuse("CLUSTER-03", f"a task failed on the cluster: {type(error).__name__}: {str(error)[:300]}")
        return future.result()


def _refuse_lost_cluster() -> NoReturn:
    step = "start workers and run the same command again; it also resumes without --scheduler"
    refuse("CLUSTER-02", "the cluster is gone, or has no worker left", step)


@contextmanager
def open_cluster(
    address: str, *, patience: float | None = None, sends_secret: bool = False
) -> Generator[ClusterExecutor]:
    """Connect to a Dask scheduler. ``patience`` is as for ``ClusterExecutor``.

    With ``sends_secret``, tasks travel only over TLS, or to a scheduler and workers on the loopback interface.

    Raises:
        OperatingError: EXTRA-01 if dask.distributed is not installed; CLUSTER-02 if the scheduler does not answer, or
            if a secret would cross a network in the clear.
    """
    try:
        distributed: Any = import_module("distributed")  # only partly typed
    except ImportError as error:
        from glasslog_host.install_hints import advise_extra

        fact = "a cluster needs dask.distributed, which is not installed"
        raise OperatingError("EXTRA-01", fact, advise_extra("cluster")) from error
    if not _SCHEDULER.fullmatch(address):  # the client would print a traceback
        refuse("CLUSTER-02", f"{address!r} is not a scheduler address")
    is_local_only = sends_secret and not address.startswith(_ENCRYPTED)
    if is_local_only and not _is_loopback(address):
        _refuse_cleartext(address)
    try:
        client = distributed.Client(address, timeout=CONNECT_SECONDS, set_as_default=False)
    except (OSError, TimeoutError, ValueError, TypeError, RuntimeError) as error:
        raise _explain_connection(address, error) from error
    with client:
        if not (workers := client.nthreads()):
            where = " on this machine" if is_local_only else ""
            logging.getLogger().warning("note: the cluster at %s has no workers yet; waiting for one%s", address, where)
        hosts = None
        if is_local_only:
            for worker in filterfalse(_is_loopback, workers):
                _refuse_cleartext(worker)
            # This also binds the workers that join later.
            hosts = sorted({"127.0.0.1", *(str(urlsplit(worker).hostname) for worker in workers)})

        def count_threads() -> int:
            threads: dict[str, int] = client.nthreads()
            return sum(
                count for worker, count in threads.items() if hosts is None or urlsplit(worker).hostname in hosts
            )

        dask = client.get_executor(pure=False, retries=2, workers=hosts)
        yield ClusterExecutor(dask, count_threads, patience)


def _explain_connection(address: str, error: Exception) -> OperatingError:
    """Distinguish an absent scheduler from a mistake in Dask's TLS settings."""
    from ssl import SSLError

    if isinstance(error, TypeError) and address.startswith(_ENCRYPTED):  # Dask has no TLS context
        return OperatingError("CLUSTER-02", f"{address} needs TLS certificates, and Dask has none here", _SET_TLS)
    if "encryption required" in str(error):
        fact = f"Dask's configuration requires encryption, and {address} is not encrypted"
        return OperatingError("CLUSTER-02", fact, "give the scheduler's tls:// address as --scheduler")
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, SSLError | FileNotFoundError):
            return OperatingError("CLUSTER-02", f"cannot set up TLS with {address}: {cause}", _SET_TLS)
        cause = cause.__cause__
    return OperatingError("CLUSTER-02", f"no Dask scheduler answers at {address}", "check --scheduler")


def _is_loopback(address: str) -> bool:
    from ipaddress import ip_address

    try:
        host = urlsplit(address).hostname
        return host == "localhost" or ip_address(host or "").is_loopback
    except ValueError:
        return False


def _refuse_cleartext(address: str) -> NoReturn:
    fact = f"the workers need the dataset's secret or the store's credentials, and {address} is not encrypted"
    refuse("CLUSTER-02", fact, "start the cluster with TLS, and give its tls:// address as --scheduler")
