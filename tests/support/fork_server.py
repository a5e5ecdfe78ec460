"""Import glasslog once, and fork a process for each command and node that a test starts.

Imports take more than half of the time of a short command. A test still starts a real interpreter, which passes its
arguments, variables, folder and open files to this server (worker_site/fork_client.py). That process stays as a proxy:
it forwards signals, and ends with the fork's status. If the proxy is killed, the server kills the fork.

support/forked_processes.py starts this script with the descriptor of a listening socket. It ends when its standard
input is closed.
"""

import fcntl
import gc
import io
import marshal
import os
import pkgutil
import runpy
import selectors
import signal
import socket
import sys
from contextlib import suppress
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path

from fork_client import DECLINED, FORWARDED_SIGNALS, describe_process
from process_descriptors import open_pidfd

# Nothing here may start a thread, or read a variable that tests change, while it is imported. That excludes
# huggingface_hub and pyarrow.
PRELOADED_PACKAGES = ["glasslog", "glasslog_host", "glasslog_node", "glasslog_api", "glasslog_cli"]
PRELOADED_MODULES = ["httpcore2", "httpx2", "numpy", "rich.console", "rich.progress", "rich.table", "yaml"]
REQUEST_BYTES_MAX = 1 << 20
DESCRIPTORS_MAX = 253  # the most that Linux passes in one message


@dataclass
class Fork:
    pid: int
    pidfd: int  # becomes readable when the process ends
    proxy: socket.socket


def preload():
    import_module("glasslog_node.network.libp2p_imports").install()
    for package in map(import_module, PRELOADED_PACKAGES):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not module.name.endswith(".__main__"):
                import_module(module.name)
    for name in PRELOADED_MODULES:
        import_module(name)
    sys.modules.pop("glasslog_cli.__main__", None)  # runpy warns if the module that it runs is already imported
    assert not {"huggingface_hub", "pyarrow"} & sys.modules.keys()
    gc.freeze()  # a collection in a fork would otherwise copy every page


class Server:
    def __init__(self, listener):
        self.listener = listener
        self.process = describe_process()
        self.running = {}
        self.selector = selectors.PollSelector()  # a fork would share the state of an epoll selector
        self.selector.register(listener, selectors.EVENT_READ)
        self.selector.register(sys.stdin, selectors.EVENT_READ)

    def serve(self):
        """Return only in a fork, with the request that it has to run and the descriptors that came with it."""
        while True:
            for key, _ in self.selector.select():
                if key.fileobj is sys.stdin:
                    self.stop()
                elif key.fileobj is self.listener:
                    if job := self.accept():
                        return job
                elif key.fileobj is key.data.proxy:
                    self.pass_signal(key.data)
                else:
                    self.report_status(key.data)

    def accept(self):
        proxy, _ = self.listener.accept()
        message, descriptors, _, _ = socket.recv_fds(proxy, REQUEST_BYTES_MAX, DESCRIPTORS_MAX)
        request = marshal.loads(message) if message else None
        if request is None or request["process"] != self.process:
            with proxy, suppress(OSError):
                proxy.send(DECLINED)
        else:
            # A forwarded signal must wait until the fork has set up its handlers.
            signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED_SIGNALS)
            pid = os.fork()
            if pid == 0:
                proxy.close()
                self.close_descriptors()
                return request, descriptors
            signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED_SIGNALS)
            self.watch(Fork(pid, open_pidfd(pid), proxy))
        for descriptor in descriptors:
            os.close(descriptor)
        return None

    def watch(self, fork):
        self.running[fork.pid] = fork
        self.selector.register(fork.pidfd, selectors.EVENT_READ, fork)
        self.selector.register(fork.proxy, selectors.EVENT_READ, fork)
        with suppress(OSError):
            fork.proxy.send(b"started")

    def pass_signal(self, fork):
        """Send the fork the signal that its proxy received. A closed connection means that the proxy was killed."""
        try:
            message = fork.proxy.recv(32)
        except ConnectionError:
            message = b""
        if self.running.get(fork.pid) is fork:
            os.kill(fork.pid, int(message or signal.SIGKILL))
        if not message:
            self.selector.unregister(fork.proxy)
            fork.proxy.close()

    def report_status(self, fork):
        _, status = os.waitpid(fork.pid, 0)
        del self.running[fork.pid]
        self.selector.unregister(fork.pidfd)
        os.close(fork.pidfd)
        with suppress(OSError):
            fork.proxy.send(b"%d" % os.waitstatus_to_exitcode(status))

    def close_descriptors(self):
        for key in self.selector.get_map().values():
            if isinstance(key.fileobj, socket.socket):
                key.fileobj.close()
        for fork in self.running.values():
            os.close(fork.pidfd)

    def stop(self):
        for pid in self.running:
            os.kill(pid, signal.SIGKILL)
        sys.exit()


def adopt_descriptors(received, numbers):
    """Give each received descriptor the number that it has in the proxy."""
    first_free = max(*received, *numbers) + 1
    moved = [fcntl.fcntl(descriptor, fcntl.F_DUPFD, first_free) for descriptor in received]
    for descriptor in received:
        os.close(descriptor)
    for descriptor, number in zip(moved, numbers, strict=True):
        os.dup2(descriptor, number)
        os.close(descriptor)


def reopen_standard_streams():
    """Set the streams up as a new interpreter would. The objects stay, because libraries have kept references."""
    is_unbuffered = bool(os.environ.get("PYTHONUNBUFFERED"))
    for number, stream in enumerate((sys.stdin, sys.stdout, sys.stderr)):
        file = io.FileIO(number, stream.mode, closefd=False)
        file.name = stream.name
        if stream is sys.stdin:
            file = io.BufferedReader(file)
        elif not is_unbuffered:
            file = io.BufferedWriter(file)
        is_line_buffered = stream is sys.stderr and not is_unbuffered
        stream.__init__(file, stream.encoding, stream.errors, "\n", is_line_buffered, is_unbuffered)


def run(request, descriptors):
    """Take over the proxy's state, and run its command."""
    os.setsid()
    adopt_descriptors(descriptors, request["descriptors"])
    os.environ.clear()
    os.environ.update(request["variables"])
    os.chdir(request["folder"])
    os.umask(request["umask"])
    reopen_standard_streams()
    for number in FORWARDED_SIGNALS:
        default = signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL
        signal.signal(number, signal.SIG_IGN if number in request["ignored_signals"] else default)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED_SIGNALS)

    command = request["command"]
    is_module = command[0] == "-m"
    if not request["safe_path"]:
        sys.path.insert(0, request["folder"] if is_module else str(Path(command[0]).parent))
    if is_module:
        sys.argv = command[1:]
        runpy.run_module(command[1], run_name="__main__", alter_sys=True)
    else:
        sys.argv = command
        runpy.run_path(command[0], run_name="__main__")


if __name__ == "__main__":
    server = Server(socket.socket(fileno=int(sys.argv[1])))
    preload()
    run(*server.serve())
