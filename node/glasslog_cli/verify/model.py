"""``glasslog verify MODEL``: print the verdict of ``glasslog.verify``, and then run a command or exit."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Mapping, Sequence
from contextlib import nullcontext, redirect_stdout, suppress
from pathlib import Path
from typing import Any, NoReturn

import typer

from glasslog_api.verify.model import verify
from glasslog_api.verify.result import REFUSED, VerificationError, VerifiedModel
from glasslog_cli.output import colour, print_error, print_json, printable
from glasslog_cli.verdicts import print_with_verdict
from glasslog_cli.verify.model_verdict import describe_failure, describe_success
from glasslog_host.command_handover import replace_process
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.file_io import describe_os_error
from glasslog_host.text_files import quote
from glasslog_lab._locations import resolve
from glasslog_lab._progress import show_stages

_PLACEHOLDER = "{}"
WARN_ONLY = "--warn-only is set, so this failure is not enforced."


def verify_model(
    model: str,
    to_run: Sequence[str],
    *,
    json: bool,
    warn_only: bool = False,
    **options: Any,  # noqa: ANN401  passed to verify
) -> NoReturn:
    """Verify a model and print the verdict. Then run the command, or exit with 0, 1 (refused) or 2 (undetermined)."""
    if to_run and shutil.which(to_run[0]) is None and _PLACEHOLDER not in to_run[0]:  # say so before reading gigabytes
        refuse("VERIFY-11", f"the command {quote(to_run[0])} was not found, or is not executable")

    verdict = judge(model, options)
    with redirect_stdout(sys.stderr) if to_run else nullcontext():  # standard output belongs to the command
        _print_verdict(verdict, json=json, warn_only=warn_only)
    if isinstance(verdict, VerificationError) and not warn_only:
        raise typer.Exit(verdict.status)
    if to_run:
        path = verdict.path or _find_unverified(model)
        _replace_process(to_run, path if isinstance(path, str) else str(path.absolute()))
    raise typer.Exit(0)


def judge(model: str, options: Mapping[str, Any]) -> VerifiedModel | VerificationError:
    """Return the verdict on a model, showing progress meanwhile."""
    try:
        with show_stages() as on_progress:
            return verify(model, on_progress=on_progress, **options)
    except VerificationError as error:
        return error


def _find_unverified(model: str) -> Path | str:
    """Return the path of a model that failed before it was fetched. With --warn-only its command still needs one."""
    with suppress(OperatingError):
        return resolve(model).path or model
    return model


def _print_verdict(verdict: VerifiedModel | VerificationError, *, json: bool, warn_only: bool) -> None:
    if json:
        print_json(verdict.to_dict() | ({"warn_only": True} if warn_only else {}))
    elif isinstance(verdict, VerifiedModel):
        print_with_verdict(describe_success(verdict), 0, has_warnings=bool(verdict.warnings))
    else:
        headline, *lines = describe_failure(verdict)
        word, colon, rest = printable(headline).partition(": ")
        word = colour(word, "fail" if verdict.status == REFUSED else "warn", sys.stderr)
        sys.stderr.write(f"{word}{colon}{rest}\n")
        for line in (*lines, *([WARN_ONLY] if warn_only else [])):
            print_error(line)


def _replace_process(words: Sequence[str], path: str) -> NoReturn:
    """Hand this process over to the command, with the model's path in place of the placeholder."""
    if not any(_PLACEHOLDER in word for word in words):
        print_error(f"The command has no {_PLACEHOLDER}, so make sure that it loads {path} and nothing else.")
    command = [word.replace(_PLACEHOLDER, path) for word in words]
    sys.stdout.flush()
    sys.stderr.flush()
    try:
        replace_process(command)
    except OSError as error:
        refuse("VERIFY-11", f"cannot run {quote(command[0])}: {describe_os_error(error)}")
