"""Socket reads and writes that avoid trio task switches, each of which costs as much as the system call."""

from __future__ import annotations

import os

import trio


async def acquire(lock: trio.Lock | trio.Semaphore) -> None:
    """Acquire a lock, without yielding if it is free."""
    try:
        lock.acquire_nowait()
    except trio.WouldBlock:
        await lock.acquire()


def write_some(stream: trio.SocketStream, data: bytes) -> int:
    """Write as much as the socket accepts without blocking; return the number of bytes."""
    try:
        return os.write(stream.socket.fileno(), data)
    except OSError:
        return 0  # the buffer is full, or the write of the remainder will raise the error


async def write_all(stream: trio.SocketStream, data: bytes) -> None:
    """Write all of ``data``, yielding only if the socket is full. One task at a time; raises as ``send_all``."""
    if (written := write_some(stream, data)) < len(data):
        await stream.send_all(memoryview(data)[written:])


async def read_into(stream: trio.SocketStream, room: memoryview) -> int:
    """Wait until the socket is readable, then read; return the byte count, 0 at the end of the stream.

    This avoids trio's first attempt to read, which usually fails.

    Raises:
        trio.BrokenResourceError: the connection broke, or was already closed.
        trio.ClosedResourceError: another task closed it meanwhile.
    """
    try:
        if (number := stream.socket.fileno()) >= 0:
            await trio.lowlevel.wait_readable(number)
            try:
                return os.readv(stream.socket.fileno(), [room])
            except BlockingIOError:
                pass
        return await stream.socket.recv_into(room)
    except OSError as error:
        raise trio.BrokenResourceError(str(error)) from error
