"""Give every command that runs until it is stopped the same reaction to signals.

SIGINT and SIGTERM stop it cleanly, with exit status 0. SIGHUP, which log rotation or a closed terminal sends, is
ignored: a service manager would take that death for a deliberate stop.
"""

from __future__ import annotations

import signal
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import trio

_STOPPING = (signal.SIGINT, signal.SIGTERM)
_IGNORED = tuple(number for number in signal.Signals if number.name == "SIGHUP")  # Windows has none


@contextmanager
def until_stopped() -> Generator[None]:
    """Run the block until a signal stops it, which raises ``KeyboardInterrupt`` there, and continue after it."""
    with ExitStack() as stack, suppress(KeyboardInterrupt):
        for number in _IGNORED:  # not with SIG_IGN, which child processes would inherit
            stack.callback(signal.signal, number, signal.signal(number, lambda _number, _frame: None))
        for number in _STOPPING:
            stack.callback(signal.signal, number, signal.signal(number, signal.default_int_handler))
        yield


async def cancel_when_stopped(
    scope: trio.CancelScope,
    report: Callable[[signal.Signals], None] = lambda _received: None,
    *,
    task_status: trio.TaskStatus[None],
) -> None:
    """Cancel a scope when a signal stops the command; for ``Nursery.start``. ``report`` is called with each signal."""
    import trio  # the monitor runs without it

    with trio.open_signal_receiver(*_IGNORED, *_STOPPING) as signals:
        task_status.started()
        async for number in signals:
            report(signal.Signals(number))
            if number in _STOPPING:
                scope.cancel()
                return
