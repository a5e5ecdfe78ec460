"""Who does the tasks of one pass over a data set: this thread, other threads, or processes of this machine (D24).

The processes are no pool of ``multiprocessing``. That one runs a caller's script again where it cannot fork, is denied
to daemons, needs semaphores, which containers may lack, and is broken for good once a process is killed.
"""

from __future__ import annotations

import gc
import os
import pickle
import signal
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from queue import SimpleQueue
from typing import IO, NoReturn, Protocol, TypeAlias, TypeVar, TypeVarTuple, cast

from glasslog_host.processors import can_fork

_T = TypeVar("_T")
_Arguments = TypeVarTuple("_Arguments")
_PROCESSES_MAX = 120  # each takes two open files, and no one thread feeds more
_SERVE = f"import sys; sys.path[:] = sys.argv[1:]; import {__name__} as workers; workers.serve_parent()"

Started: TypeAlias = Callable[[], _T]
"""A task under way. Calling it waits for what it returns, or raises what it raised."""


class Paced(Protocol):
    """Somebody for whom tasks are started."""

    @property
    def ahead(self) -> int:
        """How many tasks have to be under way so that nobody waits."""
        ...


class Workers(Paced, Protocol):
    """Somebody who takes tasks."""

    def start(self, function: Callable[[*_Arguments], _T], *arguments: *_Arguments) -> Started[_T]:
        """Begin a task, which may be done twice."""
        ...


def in_order(tasks: Iterable[Started[_T]], workers: Paced) -> Iterator[_T]:
    """Yield what tasks return, in their order, while enough more are under way.

    A fault in making the next task waits for its turn too: the first fault is the same however many work.
    """
    under_way, coming = deque[Started[_T]](), iter(tasks)
    fault: Exception | None = None
    while fault is None:
        try:
            under_way.append(next(coming))
        except StopIteration:
            break
        except Exception as error:  # noqa: BLE001  raised below
            fault = error
        while len(under_way) > workers.ahead:
            yield under_way.popleft()()
    while under_way:
        yield under_way.popleft()()
    if fault is not None:
        raise fault


class Alone:
    """Does each task in the thread that asks for its result."""

    ahead = 0

    def start(self, function: Callable[[*_Arguments], _T], *arguments: *_Arguments) -> Started[_T]:
        """Put a task off."""
        return partial(function, *arguments)


class _Threads:
    """Threads, which begin with the first tasks: for work that lets go of the interpreter."""

    def __init__(self, count: int) -> None:
        from concurrent.futures import ThreadPoolExecutor  # not above: it loads `logging`, and a second run has no task

        self.ahead = 2 * count
        self._pool = ThreadPoolExecutor(count, "glasslog")

    def start(self, function: Callable[[*_Arguments], _T], *arguments: *_Arguments) -> Started[_T]:
        try:
            return self._pool.submit(function, *arguments).result
        except RuntimeError:  # the system gives no thread more
            return partial(function, *arguments)

    def close(self) -> None:
        self._pool.shutdown(cancel_futures=True)


class _Shared:
    """Stands in a task for the one argument that every process holds already."""


class _Process:
    """A process that answers tasks through two pipes. It ends when the first is closed, however that comes about."""

    def __init__(self, tasks: IO[bytes], answers: IO[bytes], end: Callable[[], object]) -> None:
        self.tasks, self.answers, self.end = tasks, answers, end

    def close(self) -> None:
        for pipe in (self.tasks, self.answers):
            with suppress(OSError):
                pipe.close()


class _Processes:
    """Processes, each with a thread that waits for it. What a lost one was doing is done here."""

    def __init__(self, count: int, shared: object) -> None:
        self._shared = shared
        self._all = list[_Process]()
        # Each with whether it has yet to be sent what is shared; None once all are lost.
        self._idle = SimpleQueue[tuple[_Process, bool] | None]()
        is_forked = can_fork()
        with suppress(OSError):  # the system gives no process more
            for _ in range(count):
                self._all.append(_fork(shared, self._all) if is_forked else _spawn())
                self._idle.put((self._all[-1], not is_forked))
        self._left = len(self._all)
        self._lock = threading.Lock()
        if not self._left:
            self._idle.put(None)
        self._threads = _Threads(max(1, self._left))
        self.ahead = self._threads.ahead

    def start(self, function: Callable[[*_Arguments], _T], *arguments: *_Arguments) -> Started[_T]:
        asked = self._threads.start(self._ask, function, [_Shared if one is self._shared else one for one in arguments])

        def wait() -> _T:
            if (answer := asked()) is None:
                return function(*arguments)
            if isinstance(answer[0], Exception):
                raise answer[0]
            return cast("_T", answer[0])

        return wait

    def _ask(self, function: object, arguments: list[object]) -> tuple[object] | None:
        """Return what a process returns or raises; None where it is lost, or no process is left."""
        if (idle := self._idle.get()) is None:
            self._idle.put(None)
            return None
        process, is_new = idle
        try:
            if is_new:
                pickle.dump(self._shared, process.tasks, pickle.HIGHEST_PROTOCOL)
            pickle.dump((function, arguments), process.tasks, pickle.HIGHEST_PROTOCOL)
            process.tasks.flush()
            answer = (pickle.load(process.answers),)  # noqa: S301  from a process of our own
        except Exception:  # noqa: BLE001  half a message may be in a pipe, whatever it was
            with self._lock:
                self._left -= 1
                if not self._left:
                    self._idle.put(None)
            return None
        self._idle.put((process, False))
        return answer

    def close(self) -> None:
        for process in self._all:
            process.end()
        self._threads.close()
        for process in self._all:
            process.close()


def _fork(shared: object, others: Iterable[_Process]) -> _Process:
    """Return a copy of this process: it has nothing to import, and nothing to be sent."""
    (tasks, to_child), (from_child, answers) = os.pipe(), os.pipe()
    with open(tasks, "rb") as given, open(answers, "wb") as answered, ExitStack() as ours:  # noqa: PTH123  opens descriptors
        pipes = ours.enter_context(open(to_child, "wb")), ours.enter_context(open(from_child, "rb"))  # noqa: PTH123  the same
        if (child := os.fork()) == 0:
            try:
                ours.close()
                for other in others:
                    other.close()
                gc.freeze()  # what it inherited: the collector would copy every page of that by looking
                _serve(given, answered, shared)
            finally:
                os._exit(1)
        ours.pop_all()

    def end() -> None:
        with suppress(ProcessLookupError, ChildProcessError):  # a caller has the system wait for its children
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)

    return _Process(*pipes, end)


def _spawn() -> _Process:
    """Return a new Python, which finds modules where this one does."""
    if not sys.executable or getattr(sys, "frozen", False):
        raise FileNotFoundError("this program has no Python to start")
    command, pipe = [sys.executable, "-P", "-c", _SERVE, *map(str, sys.path)], subprocess.PIPE
    child = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL)  # noqa: S603  our own Python

    def end() -> None:
        child.kill()
        child.wait()

    return _Process(cast("IO[bytes]", child.stdin), cast("IO[bytes]", child.stdout), end)


def serve_parent() -> NoReturn:
    """Answer the tasks that come on standard input, in a process that was spawned for that."""
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # what a library prints is no answer
    _serve(sys.stdin.buffer, answers, pickle.load(sys.stdin.buffer))  # noqa: S301  from the process that started this


def _serve(tasks: IO[bytes], answers: IO[bytes], shared: object) -> NoReturn:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the command, which ends us
    coming = SimpleQueue[tuple[Callable[..., object], list[object]]]()

    def listen() -> NoReturn:
        """Take tasks, and end the process in the middle of any as soon as nobody is there."""
        try:
            while True:
                coming.put(pickle.load(tasks))  # noqa: S301  from the process that started this
        finally:
            os._exit(1)

    threading.Thread(target=listen, daemon=True).start()
    try:
        while True:
            function, arguments = coming.get()
            try:
                answer = function(*(shared if one is _Shared else one for one in arguments))
            except Exception as error:  # noqa: BLE001  raised where the task was started
                answer = error
            pickle.dump(answer, answers, pickle.HIGHEST_PROTOCOL)
            answers.flush()
    finally:
        os._exit(1)


@dataclass(frozen=True, slots=True)
class Machine:
    """The workers of this machine, by what tasks need: ``threads`` let go of the interpreter, ``processes`` do not.

    ``keying`` is the one of both that keys, sorts and folds.
    """

    width: int = 1
    threads: Workers = Alone()  # noqa: RUF009  it has no state
    processes: Workers = Alone()  # noqa: RUF009  the same
    keying: Workers = Alone()  # noqa: RUF009  the same


@contextmanager
def open_machine(width: int, processes: int, shared: object, *, is_native: bool) -> Generator[Machine]:
    """Give ``width`` threads and so many ``processes``, which hold ``shared``; none is left afterwards."""
    bytes(1 << 24)  # freed at once: from then on glibc keeps that much, and does not give it back after each task
    if width == 1:
        yield Machine()
        return
    with ExitStack() as stack:
        others: Workers = Alone()
        if processes:  # first: no fork survives a thread
            others = started = _Processes(min(processes, _PROCESSES_MAX), shared)
            stack.callback(started.close)
        threads = _Threads(width)
        stack.callback(threads.close)
        yield Machine(width, threads, others, threads if is_native else others)
