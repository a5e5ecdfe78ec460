"""Find out whether a run is being closed because its job failed (specs/protocol/custody.md, C5).

Python does not tell an exit handler the exit status. An uncaught exception is left in ``sys.last_value``, and the
status of ``sys.exit`` is learned by wrapping that function.
"""

from __future__ import annotations

import builtins
import inspect
import signal
import sys
import threading
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import wraps
from itertools import pairwise
from types import FrameType

_is_aborting = ContextVar("is_aborting", default=False)


def has_failed(handled_before: BaseException | None) -> bool:
    """Return whether the caller runs because of an exception, or because the process exits with a failure.

    ``handled_before`` is the exception that was already being handled when the run began, as in a retry.
    """
    error = sys.exception()
    if error is not None and error is not handled_before and _is_failure(error):
        return True
    is_exiting = not threading.main_thread().is_alive() and not hasattr(sys, "ps1")  # a prompt survives exceptions
    if is_exiting and getattr(sys, "last_value", None) is not None:
        return True
    return _is_aborting.get() or _WatchedExit.has_failed or _is_failed_fork()


@contextmanager
def aborting() -> Generator[None]:
    """Close runs as aborted in this context, for a caller that learns of a failure only afterwards."""
    token = _is_aborting.set(True)
    try:
        yield
    finally:
        _is_aborting.reset(token)


def watch_exit_status() -> None:
    """Wrap ``sys.exit``, ``exit`` and ``quit``, so that ``has_failed`` knows the status in an exit handler."""
    for module, name in ((sys, "exit"), (builtins, "exit"), (builtins, "quit")):
        if hasattr(module, name):
            watched = _watch(getattr(module, name))
            watched.__module__ = module.__name__  # pickle looks for it there
            watched.__qualname__ = name
            setattr(module, name, watched)


class _WatchedExit(SystemExit):
    """A ``SystemExit`` that notices when it ends the process, because the script may also catch it."""

    has_failed = False  # one that is a failure has reached the interpreter
    is_by_signal = False

    def __getattribute__(self, name: str) -> object:
        if name == "code" and len(list(_list_frames())) == 1:  # only the interpreter reads it without a calling frame
            _WatchedExit.has_failed = _is_failure(self)
        return super().__getattribute__(name)


def _watch(leave: Callable[..., object]) -> Callable[..., None]:
    @wraps(leave)
    def watched(*args: object, **kwargs: object) -> None:
        try:
            leave(*args, **kwargs)
        except SystemExit as error:
            is_by_signal = is_in_signal_handler()
            if threading.current_thread() is not threading.main_thread() or not (is_by_signal or _is_failure(error)):
                raise
            failure = _WatchedExit(*error.args)
            failure.is_by_signal = is_by_signal
            raise failure from None

    return watched


def _is_failure(error: BaseException) -> bool:
    if isinstance(error, SystemExit):
        return error.code not in (None, 0) or (isinstance(error, _WatchedExit) and error.is_by_signal)
    return not isinstance(error, StopIteration | GeneratorExit)


def is_in_signal_handler() -> bool:
    """Return whether a signal handler is running. A pre-empted job often saves there, and exits with status 0."""
    handlers = (signal.getsignal(number) for number in signal.valid_signals())
    codes = {getattr(getattr(handler, "func", handler), "__code__", None) for handler in handlers}
    return any(frame.f_code in codes for frame in _list_frames())


def _is_failed_fork() -> bool:
    """Return whether ``multiprocessing`` is ending a failed child. Newer Pythons have handled its exception by then."""
    return any(
        frame.f_globals.get("__name__") == "multiprocessing.popen_fork"
        and inner.f_globals.get("__name__") != "multiprocessing.process"  # the child's own code has returned
        and frame.f_locals.get("code")
        for inner, frame in pairwise(_list_frames())
    )


def _list_frames() -> Iterator[FrameType]:
    """Yield the caller's frame, and then each frame that led to it."""
    own = inspect.currentframe()
    frame = own and own.f_back
    while frame is not None:
        yield frame
        frame = frame.f_back
