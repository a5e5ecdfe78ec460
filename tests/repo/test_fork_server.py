"""A forked command behaves like a fresh one, so that the fork server weakens no test."""

import os
import signal
import subprocess
import sys

import psutil
import pytest

from support.forked_processes import run_fork_server
from support.waiting import PATIENCE, wait_until
from support.worker_site.fork_client import ADDRESS_VARIABLE

# The first line of output is the ID of the process that really runs the program.
PREAMBLE = "import atexit, os, signal, sys, time\nprint(os.getpid(), flush=True)\n"
PROGRAMS = {
    "state": "print(sys.argv, sys.path, os.getcwd(), os.umask(0), os.environ['GREETING'], sys.stdin.read())",
    "descriptors": "print(os.listdir('/proc/self/fd'), sys.stdout.seekable(), sys.stdout.name)",
    "buffering": "print('buffered'); os.write(1, b'direct'); print('error', file=sys.stderr); os.write(2, b'last')",
    "status": "atexit.register(print, 'at exit'); sys.exit(3)",
    "signal": "os.kill(os.getpid(), signal.SIGTERM)",
    "exec": "os.execvp('sh', ['sh', '-c', 'cat; exit 5'])",
}


@pytest.fixture(scope="module")
def forked():
    with run_fork_server() as address:
        yield {ADDRESS_VARIABLE: address}


def start(folder, program, variables, prefix=(), **options):
    script = folder / "bin/glasslog"
    script.parent.mkdir(exist_ok=True)
    script.write_text(PREAMBLE + program)
    return subprocess.Popen(
        [*prefix, sys.executable, script, "two words"],
        cwd=folder,
        env=os.environ | {"GREETING": "grüß dich"} | variables,
        umask=0o027,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        **options,
    )


def run(*arguments, **options):
    """Return whether the program ran in a fork, and its status and output."""
    with start(*arguments, **options) as process:
        output, errors = process.communicate(b"input\r\n", PATIENCE)
    pid, _, rest = output.partition(b"\n")
    return int(pid) != process.pid, (process.returncode, rest, errors)


@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.parametrize("name", PROGRAMS)
def test_a_fork_gives_the_result_of_a_fresh_process(forked, tmp_path, name, unbuffered):
    variables = {"PYTHONUNBUFFERED": unbuffered}
    with (tmp_path / "lock").open("w") as inherited:
        is_fork, expected = run(tmp_path, PROGRAMS[name], variables, pass_fds=[inherited.fileno()])
        assert not is_fork
        assert run(tmp_path, PROGRAMS[name], variables | forked, pass_fds=[inherited.fileno()]) == (True, expected)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_signal_ends_the_fork(forked, tmp_path, number):
    with start(tmp_path, f"time.sleep({2 * PATIENCE})", forked) as proxy:
        fork = psutil.Process(int(proxy.stdout.readline()))
        assert fork.pid != proxy.pid
        proxy.send_signal(number)
        assert proxy.wait(PATIENCE) == -number
        wait_until(lambda: not fork.is_running())


@pytest.mark.parametrize(
    "prefix",
    [
        ["env", "PYTHONIOENCODING=ascii"],
        ["sh", "-c", 'PYTHONPATH="an-earlier-release:$PYTHONPATH" exec "$@"', "sh"],
        ["sh", "-c", 'ulimit -f 100 && exec "$@"', "sh"],
        ["env", f"{ADDRESS_VARIABLE}=absent"],
    ],
)
def test_a_process_that_a_fork_cannot_imitate_runs_by_itself(forked, tmp_path, prefix):
    assert run(tmp_path, "print('done')", forked, prefix) == (False, (0, b"done\n", b""))
