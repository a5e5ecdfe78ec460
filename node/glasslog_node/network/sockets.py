"""Reading and writing a socket in as few turns of trio's scheduler as can be: a turn costs as much as the call."""

from __future__ import annotations

import os

import trio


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
    """Wait, then read; return how many bytes came, 0 at the end. Trio would first try in vain.

    Raises:
        trio.BrokenResourceError: the connection broke, or was closed before.
        trio.ClosedResourceError: another task closed it meanwhile.
    """
    socket = stream.socket
    try:
        if (number := socket.fileno()) >= 0:
            await trio.lowlevel.wait_readable(number)
            try:
                return os.readv(socket.fileno(), [room])
            except BlockingIOError:
                pass
        return await socket.recv_into(room)
    except OSError as error:
        raise trio.BrokenResourceError(str(error)) from error
