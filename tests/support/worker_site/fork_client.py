"""Pass a starting glasslog process to the fork server (support/fork_server.py), and act as its proxy until it ends.

This runs at the start of every Python process of a forked test, so it imports only modules that are written in C or
already loaded.
"""

import _signal
import _socket
import marshal
import os
import sys

ADDRESS_VARIABLE = "TEST_FORK_SERVER"
MODULES = ("glasslog_cli", "glasslog_node")
SCRIPTS = ("/bin/glasslog", "/conformance_tools/python_adapter.py")
FORWARDED_SIGNALS = (_signal.SIGINT, _signal.SIGTERM, _signal.SIGHUP)
DECLINED = b"declined"

# The interpreter and the preloaded libraries read these variables only when they start.
_START_VARIABLES = ("PYTHON", "LD_", "LANG", "LC_", "TZ", "OPENBLAS_", "NO_COLOR", "FORCE_COLOR")
_STATUS_FIELDS = (b"Uid", b"Gid", b"Groups", b"CapEff", b"Seccomp", b"Cpus_allowed", b"SigBlk")


def describe_process():
    """Return the properties of this process that a fork of the server could not take over."""
    variables = {name: value for name, value in os.environ.items() if name.startswith(_START_VARIABLES)}
    variables.pop("PYTHONUNBUFFERED", None)  # the fork opens its standard streams again
    with open("/proc/self/status", "rb") as status, open("/proc/self/limits", "rb") as limits:
        return {
            "environment": sys.prefix,
            "variables": variables,
            "status": [line for line in status if line.startswith(_STATUS_FIELDS)],
            "limits": limits.read(),
            "namespaces": [os.readlink(f"/proc/self/ns/{kind}") for kind in ("mnt", "net", "pid", "user")],
            "niceness": os.nice(0),
        }


def find_command():
    """Return the interpreter's arguments if they start glasslog, and otherwise None."""
    words = sys.orig_argv[1:]
    if words[:1] == ["-P"]:
        words = words[1:]
    match words:
        case ["-m", module, *_] if module in MODULES:
            return words
        case [script, *_] if script.endswith(SCRIPTS):
            return words
    return None


def list_descriptors():
    names = os.listdir("/proc/self/fd")
    return [int(name) for name in names if os.path.lexists(f"/proc/self/fd/{name}")]  # without that of the listing


def send_request(connection, command, descriptors):
    umask = os.umask(0)
    os.umask(umask)
    request = {
        "process": describe_process(),
        "command": command,
        "safe_path": sys.flags.safe_path,
        "variables": dict(os.environ),
        "folder": os.getcwd(),
        "umask": umask,
        "descriptors": descriptors,
        "ignored_signals": [number for number in FORWARDED_SIGNALS if _signal.getsignal(number) == _signal.SIG_IGN],
    }
    packed = b"".join(number.to_bytes(4, sys.byteorder) for number in descriptors)
    connection.connect(os.environ[ADDRESS_VARIABLE])
    connection.sendmsg([marshal.dumps(request)], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, packed)])


def wait_and_exit(connection):
    """Forward signals to the fork, and then end in the same way as it did."""
    for number in FORWARDED_SIGNALS:
        _signal.signal(number, lambda received, _frame: connection.send(b"%d" % received))
    status = int(connection.recv(32))
    if status < 0:
        if -status != _signal.SIGKILL:
            _signal.signal(-status, _signal.SIG_DFL)
        os.kill(os.getpid(), -status)
    os._exit(status)


def run_in_fork():
    """Let the server run this process's command, and exit. Return only if this process has to run it itself."""
    command = find_command()
    if command is None or not os.path.isdir("/proc/self/fd"):
        return
    descriptors = list_descriptors()
    if not {0, 1, 2} <= set(descriptors) or any(map(os.isatty, descriptors)):
        return
    connection = _socket.socket(_socket.AF_UNIX, _socket.SOCK_SEQPACKET)
    try:
        send_request(connection, command, descriptors)
    except OSError:  # for example, another user or a sandbox cannot reach the server
        connection.close()
        return
    try:
        if connection.recv(32) != DECLINED:
            wait_and_exit(connection)
    except OSError, ValueError:
        # Python ignores an error in sitecustomize, and would run the command for a second time.
        os.write(2, b"the fork server of the tests has ended\n")
        os._exit(os.EX_SOFTWARE)
    connection.close()
