"""Reading and writing a socket in as few turns of trio's scheduler as can be: a turn costs as much as the call."""

from __future__ import annotations

import os

import trio


async def acquire(lock: trio.Lock | trio.Semaphore) -> None:
    """Take a lock; one that is free, without giving up the turn."""
    try:
        lock.acquire_nowait()
    except trio.WouldBlock:
        await lock.acquire()


def write_some(stream: trio.SocketStream, data: bytes) -> int:
    """Write what the socket takes at once, and return how much that was."""
    try:
        return os.write(stream.socket.fileno(), data)
    except OSError:
        return 0  # it is full, or whoever writes the rest hears what is wrong


async def write_all(stream: trio.SocketStream, data: bytes) -> None:
    """Write at once what the socket takes, and wait only for the rest. One task at a time; raises as ``send_all``."""
    if (written := write_some(stream, data)) < len(data):
        await stream.send_all(memoryview(data)[written:])


async def read_into(stream: trio.SocketStream, room: memoryview) -> int:
    """Wait, then read: trio would first try in vain. Return how many bytes came, 0 at the end.

    Raises:
        trio.BrokenResourceError: the connection broke, or was closed before.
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
