"""Emulate distant hosts on one machine: one network namespace each, joined by the router.

The namespaces have no names and live only as long as their processes. So runs cannot collide, nothing is left behind
even after SIGKILL, and the machine's own network is never changed.
"""

from __future__ import annotations

import ctypes
import json
import os
import shutil
import socket
import struct
import subprocess
import sys
import threading
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from glasslog_host.errors import OperatingError
from glasslog_trials.bench.wan import router
from glasslog_trials.bench.wan.router import MTU, Links

_DEVICE = "wan"
_CLONE_NEWNET = 0x4000_0000
_TUNSETIFF = 0x4004_54CA
_TUN_WITHOUT_HEADER = 0x1001  # IFF_TUN | IFF_NO_PI
_DEVICE_QUEUE = 10_000  # packets; only the router's buffers may drop any
_RAMP_ROUND_TRIPS = 12  # slow start is over by then
_CHUNK_BYTES = 1 << 18


class Host:
    """A network namespace with one tun device. A thread of this process lives in it."""

    def __init__(self, index: int, stack: ExitStack) -> None:
        self.address = f"10.77.0.{index + 1}"
        self._thread = stack.enter_context(ThreadPoolExecutor(1))
        self.device, self._proc = self._thread.submit(self._create, stack).result()

    def _create(self, stack: ExitStack) -> tuple[int, Path]:
        import fcntl  # Unix only

        if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        stack.callback(os.close, device)
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", _DEVICE.encode(), _TUN_WITHOUT_HEADER))
        commands = (
            f"link set lo up\naddress add {self.address}/24 dev {_DEVICE}\n"
            f"link set {_DEVICE} mtu {MTU} txqueuelen {_DEVICE_QUEUE} up\n"
        )
        done = subprocess.run(["ip", "-batch", "-"], input=commands, capture_output=True, text=True, check=False)  # noqa: S607 - found by PATH
        if done.returncode:
            raise OSError(done.stderr.strip())
        return device, Path(f"/proc/{os.getpid()}/task/{threading.get_native_id()}")

    @property
    def prefix(self) -> tuple[str, ...]:
        """The words that make a command run on this host."""
        return "nsenter", f"--net={self._proc}/ns/net"

    def open_socket(self) -> trio.socket.SocketType:
        """Return a TCP socket of this host."""
        return trio.socket.from_stdlib_socket(self._thread.submit(socket.socket).result())

    def received_bytes(self) -> int:
        """Return the interface's counter of received bytes, which includes IP and TCP headers."""
        rows = dict(line.strip().split(":") for line in (self._proc / "net/dev").read_text("ascii").splitlines()[2:])
        return int(rows[_DEVICE].split()[0])


@dataclass(frozen=True, slots=True)
class Wan:
    """Connected hosts, and the process ID of their router."""

    hosts: tuple[Host, ...]
    links: Links
    router_pid: int

    async def measure_tcp(self, source: int, target: int, seconds: float) -> float:
        """Return the payload bytes per second of one TCP connection, measured after slow start."""
        received = 0

        async def receive(connection: trio.socket.SocketType) -> None:
            nonlocal received
            while data := await connection.recv(_CHUNK_BYTES):
                received += len(data)

        async def send(connection: trio.socket.SocketType) -> None:
            while True:
                await connection.send(bytes(_CHUNK_BYTES))

        with self.hosts[source].open_socket() as listener, self.hosts[target].open_socket() as client:
            await listener.bind((self.hosts[source].address, 0))
            listener.listen()
            await client.connect(listener.getsockname())
            with (await listener.accept())[0] as server:
                server.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # discard the rest
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(send, server)
                    nursery.start_soon(receive, client)
                    round_trip = self.links.round_trips_ms[source][target] / 1000
                    await trio.sleep(_RAMP_ROUND_TRIPS * round_trip + router.QUEUE_SECONDS)
                    before, began = received, trio.current_time()
                    await trio.sleep(seconds)
                    rate = (received - before) / (trio.current_time() - began)
                    nursery.cancel_scope.cancel()
        await trio.sleep(round_trip + router.QUEUE_SECONDS)  # until the link is empty
        return rate


def check_namespaces() -> None:
    """Check that hosts can be emulated here, before a log is prepared in vain.

    Raises:
        OperatingError: BENCH-07.
    """
    if sys.platform != "linux":
        raise OperatingError("BENCH-07", "network namespaces need Linux", "run the benchmark on Linux")
    if missing := [program for program in ("ip", "nsenter") if shutil.which(program) is None]:
        step = "install iproute2 and util-linux, or add their folder to PATH"
        raise OperatingError("BENCH-07", f"the program {missing[0]} was not found", step)
    try:
        with ExitStack() as stack:
            Host(0, stack)
    except OSError as error:
        raise OperatingError("BENCH-07", f"a network namespace with a tun device cannot be created: {error}") from None


@contextmanager
def open_wan(links: Links) -> Generator[Wan]:
    """Create one host for each row of round-trip times, for the duration of the block."""
    with ExitStack() as stack:
        hosts = tuple(Host(index, stack) for index in range(len(links.round_trips_ms)))
        devices = [host.device for host in hosts]
        command = [sys.executable, "-P", "-m", router.__name__, json.dumps(devices), json.dumps(links)]
        process = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=devices, start_new_session=True)  # noqa: S603 - our own module
        )
        with suppress(PermissionError):  # a link does not slow down when the nodes are busy
            os.setpriority(os.PRIO_PROCESS, process.pid, -10)
        yield Wan(hosts, links, process.pid)
