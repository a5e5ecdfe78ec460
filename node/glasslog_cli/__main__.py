"""The ``glasslog`` entry point: run a command, and turn any error into a message and an exit status.

``glasslog help exit-codes`` lists the statuses.
"""

from __future__ import annotations

import atexit
import gc
import os
import signal
import sys

from glasslog_cli.output import (
    EXIT_BUG,
    EXIT_INTERRUPTED,
    EXIT_UNABLE,
    end_output,
    explain,
    print_error,
    print_json,
    print_line,
    print_text,
    unwrap_group,
)


def main() -> None:
    """Run the command that the arguments name, and exit with its status."""
    atexit.register(gc.freeze)  # skip the final garbage collection: the system reclaims the memory anyway
    if sys.stdout is None:  # it is closed: every write must fail, so that no result counts as delivered
        sys.stdout = os.fdopen(os.open(os.devnull, os.O_RDONLY), "w", encoding="utf-8")
    if os.getpid() == 1:  # a container's first process ignores every signal that it does not handle
        signal.signal(signal.SIGTERM, lambda number, _frame: os._exit(128 + number))
    if os.name == "nt" and not os.environ.get("PYTHONIOENCODING"):
        _use_utf8_streams()
    status = run(sys.argv[1:])
    if status:  # after success, a failed flush must still be reported
        end_output()
    sys.exit(status)


def _use_utf8_streams() -> None:
    """Write UTF-8 to pipes and files too. Windows defaults to a code page that lacks most of the world's file names."""
    for stream in (sys.stdout, sys.stderr):
        if reconfigure := getattr(stream, "reconfigure", None):
            reconfigure(encoding="utf-8", errors=stream.errors)


def run(arguments: list[str]) -> int:
    """Run a command and return its exit status."""
    try:
        if {*arguments} - {"--json"} in ({"--version"}, {"-V"}):
            _print_version(as_json="--json" in arguments)
            return 0
        if arguments[:1] == ["__complete"]:
            from glasslog_cli.completion import list_candidates

            print_text("".join(f"{word}\t{about}\n" for word, about in list_candidates(arguments[1:]).items()))
            return 0
        from glasslog_cli.command_dispatch import build_app  # lazy: worker processes import this module too

        build_app()(arguments, prog_name="glasslog", standalone_mode=True)
    except SystemExit as stop:
        return _status_of(stop)
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except BaseExceptionGroup as group:
        return _report(unwrap_group(group))
    except Exception as error:  # noqa: BLE001 - every error becomes a message
        return _report(error)
    return 0


def _print_version(*, as_json: bool) -> None:
    """Print the name and version without loading Typer."""
    from glasslog_host.version import NAME, read_version

    if as_json:
        print_json({"name": NAME, "version": read_version()})
    else:
        print_line(f"{NAME} {read_version()}")


def _status_of(stop: SystemExit) -> int:
    return stop.code if isinstance(stop.code, int) else EXIT_UNABLE if stop.code else 0


def _report(error: BaseException) -> int:
    if os.environ.get("GLASSLOG_DEBUG") == "1":
        import traceback

        traceback.print_exception(error)
    if isinstance(error, KeyboardInterrupt):
        return EXIT_INTERRUPTED
    if isinstance(error, SystemExit):
        return _status_of(error)
    explained = explain(error)
    if explained is not None:
        lines, status = explained
        for line in lines:
            print_error(line)
        return status
    print_error(f"BUG-01 {type(error).__name__}: {error}"[:300])
    print_error(f"This is a bug in glasslog. Next: report it with {_save_traceback(error)}")
    return EXIT_BUG


def _save_traceback(error: BaseException) -> str:
    """Write the traceback to a temporary file instead of the screen, and return the file's path."""
    import tempfile
    import traceback

    try:
        with tempfile.NamedTemporaryFile(prefix="glasslog-bug-", suffix=".txt", delete=False) as file:
            file.write("".join(traceback.format_exception(error)).encode(errors="backslashreplace"))
            return file.name
    except OSError:
        return "what GLASSLOG_DEBUG=1 prints"


if __name__ == "__main__":
    main()
