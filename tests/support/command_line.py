"""Run ``glasslog`` commands, in the test's process or in a new one.

Prefer ``run_cli``: a new interpreter takes about a second to start. Use ``run_process`` where the process matters:
locales and encodings, missing extras, signals, logging set-up, or a store that the test itself has open.
"""

from __future__ import annotations

import io
import json
import os
import shlex
import subprocess
import sys
from contextlib import ExitStack, chdir, redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

import typer
from typer import testing

from glasslog_cli.__main__ import main
from glasslog_cli.command_dispatch import build_app
from support.printed_advice import check_output
from support.waiting import PATIENCE

COMMAND = [sys.executable, "-m", "glasslog_cli"]


class Outcome(NamedTuple):
    """A command's exit status and output."""

    returncode: int
    stdout: str
    stderr: str

    @property
    def json(self) -> Any:
        return json.loads(self.stdout)


def run_cli(
    *arguments: object, cwd: Path | None = None, stdin: str | None = None, env: dict[str, str] | None = None
) -> Outcome:
    """Run a command in this process, through the installed entry point. ``env`` adds environment variables."""
    stdout, stderr = io.StringIO(), io.StringIO()
    with ExitStack() as stack:
        stack.enter_context(patch.object(sys, "argv", ["glasslog", *map(str, arguments)]))
        if cwd is not None:
            stack.enter_context(chdir(cwd))
        if stdin is not None:
            stack.enter_context(patch.object(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin.encode()), "utf-8")))
        if env:
            stack.enter_context(patch.dict(os.environ, env))
        try:
            with redirect_stdout(stdout), redirect_stderr(stderr):
                main()
        except SystemExit as stop:
            return Outcome(int(stop.code or 0), stdout.getvalue(), stderr.getvalue())
    raise AssertionError("the entry point returned without an exit status")


def run_command(line: str) -> Outcome:
    """Split a command line as a shell does, and run it in this process."""
    return run_cli(*shlex.split(line))


def run_process(
    *arguments: object,
    cwd: Path | None = None,
    stdin: str = "",
    env: dict[str, str] | None = None,
    timeout: float = PATIENCE,
) -> Outcome:
    """Run a command in a new process. ``env`` adds environment variables."""
    done = subprocess.run(
        [*COMMAND, *map(str, arguments)],
        cwd=cwd,
        input=stdin.encode(),
        env=os.environ | (env or {}),
        timeout=timeout,
        capture_output=True,
        check=False,
    )
    check_output(arguments, (done.stdout + done.stderr).decode())
    return Outcome(done.returncode, done.stdout.decode(), done.stderr.decode())  # line endings as written


def invoke(*arguments: object, app: typer.Typer | None = None, catch_exceptions: bool = True) -> testing.Result:
    """Run a command without the entry point's error handling, for tests that inspect the exception."""
    words = [*map(str, arguments)]
    return testing.CliRunner().invoke(app or build_app(), words, catch_exceptions=catch_exceptions)
