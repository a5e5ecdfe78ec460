"""``glasslog``: runs a command and turns whatever ends it into one line and an exit status.

Statuses: 0 done; 1 somebody's bytes broke a rule; 2 something is missing or has to be mended here, or the command
was not understood; 3 nobody who is trusted vouches for it; 70 a bug of ours; 130 interrupted; 141 nobody reads what it
prints. ``audit`` adds its own (specs/auditing.md), and ``node`` 75: start it again (specs/monitoring.md).
"""

from __future__ import annotations

import atexit
import gc
import os
import sys

from glasslog_cli.output import (
    EXIT_BUG,
    EXIT_INTERRUPTED,
    EXIT_UNABLE,
    explain,
    print_error,
    print_json,
    print_line,
    print_text,
    single,
)


def main() -> None:
    """Run the command that the arguments name, and exit with its status."""
    # httpx brings a command line of its own, and with it rich, click and pygments, unless that cannot be imported.
    sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]  # None is how Python is told so
    atexit.register(gc.freeze)  # the system takes the memory back: nobody has to look through it for cycles first
    sys.exit(run(sys.argv[1:]))


def run(arguments: list[str]) -> int:
    """Run a command and return its exit status. Nothing but ``SystemExit`` can come out of a command's own exit."""
    try:
        if {*arguments} - {"--json"} in ({"--version"}, {"-V"}):
            _print_version(as_json="--json" in arguments)
            return 0
        if arguments[:1] == ["__complete"]:
            from glasslog_cli.completion import list_candidates

            print_text("".join(f"{word}\t{about}\n" for word, about in list_candidates(arguments[1:]).items()))
            return 0
        from glasslog_cli.app import build_app  # not above: processes that a command starts import this module too

        build_app()(arguments, prog_name="glasslog", standalone_mode=True)
    except SystemExit as stop:
        return _status_of(stop)
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except BaseExceptionGroup as group:
        return _report(single(group))
    except Exception as error:  # noqa: BLE001 - the boundary to a person
        return _report(error)
    return 0


def _print_version(*, as_json: bool) -> None:
    """Print name and version, before anything of the command line is loaded."""
    from glasslog_host.version import NAME, read_version

    if as_json:
        from glasslog_lab.datasets.kernel import describe_kernel

        print_json({"name": NAME, "version": read_version(), "kernel": describe_kernel()})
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
    print_error(f"This is a bug in glasslog. Next: report it with {_keep_details(error)}")
    return EXIT_BUG


def _keep_details(error: BaseException) -> str:
    """Write the traceback to a file, since a screen of it helps nobody who did not write it; return where."""
    import tempfile
    import traceback

    try:
        with tempfile.NamedTemporaryFile("w", prefix="glasslog-bug-", suffix=".txt", delete=False) as file:
            file.writelines(traceback.format_exception(error))
            return file.name
    except OSError:
        return "what GLASSLOG_DEBUG=1 prints"


if __name__ == "__main__":
    main()
