"""``glasslog verify MODEL``: print the verdict of ``glasslog.verify``, and then run a command or exit."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import nullcontext, redirect_stdout, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import typer

from glasslog_api.verify.request import Loading, Options
from glasslog_api.verify.result import REFUSED, VerificationError, VerifiedModel
from glasslog_api.verify.start.accepted_model import VerifiedFiles
from glasslog_api.verify.verifier import Verifier
from glasslog_artifacts.files.locations import find_snapshot_pin, is_url, resolve
from glasslog_artifacts.progress import show_stages
from glasslog_cli.output import print_error, print_json
from glasslog_cli.verdicts import print_with_verdict
from glasslog_cli.verify import command
from glasslog_cli.verify.model_verdict import describe_failure, describe_success
from glasslog_host.errors import OperatingError

if TYPE_CHECKING:
    from glasslog_api.verify.search.chosen_snapshot import SkippedCommit

WARN_ONLY = "--warn-only is set, so this failure is not enforced."


def verify_model(
    model: str, to_run: Sequence[str], options: Options, *, json: bool, verbose: bool, warn_only: bool
) -> NoReturn:
    """Verify a model and print the verdict. Then run the command, or exit with 0, 1 (refused) or 2 (undetermined)."""
    command.check_program(to_run)
    if to_run and not is_url(model):
        model, options = _follow_links(model, options)
    outcome: VerifiedFiles | VerificationError
    with show_stages() as on_progress:
        verifier = Verifier(options, on_progress)
        try:
            verifier.loading = command.choose_loading(to_run, verifier.request, warn_only=warn_only)
            outcome = verifier.verify(model)
        except VerificationError as error:
            outcome = error

    verdict = outcome.verdict if isinstance(outcome, VerifiedFiles) else outcome
    with redirect_stdout(sys.stderr) if to_run else nullcontext():  # standard output belongs to the command
        _print_verdict(verdict, model, verifier.skipped, json=json, verbose=verbose, warn_only=warn_only)
    if isinstance(verdict, VerificationError) and not warn_only:
        raise typer.Exit(verdict.status)
    if isinstance(outcome, VerifiedFiles) and verifier.loading is Loading.ISOLATED:
        command.start_isolated(to_run, [outcome])
    if to_run:
        command.start(to_run, verdict.path or _find_unverified(model))
    raise typer.Exit(0)


def _follow_links(model: str, options: Options) -> tuple[str, Options]:
    """Return a model's real path, so that a deployment's link cannot be switched between the verdict and the load."""
    path, real = Path(model), Path(os.path.realpath(model))
    if not model or not os.path.exists(real):  # noqa: PTH110  raises nothing
        return model, options
    # Loaders go by a file's name, and look for shards beside it. A cache stores files under their digests.
    if not real.is_dir() and (real.suffix != path.suffix or find_snapshot_pin(resolve(path)) is not None):
        real = Path(os.path.realpath(path.parent), path.name)
    if not real.is_dir() and options.proof is None and os.path.isfile(proof := f"{model}.proof"):  # noqa: PTH113  raises nothing
        options = replace(options, proof=proof)
    return model if real == path.absolute() else str(real), options


def _find_unverified(model: str) -> Path | str:
    """Return the path of a model that failed before it was fetched. With --warn-only its command still needs one."""
    with suppress(OperatingError):
        return resolve(model).path or model
    return model


def _print_verdict(
    verdict: VerifiedModel | VerificationError,
    model: str,
    skipped: Sequence[SkippedCommit],
    *,
    json: bool,
    verbose: bool,
    warn_only: bool,
) -> None:
    if json:
        passed_over = {"skipped": [each.to_value() for each in skipped]} if skipped else {}
        print_json(verdict.to_dict() | passed_over | ({"warn_only": True} if warn_only else {}))
    elif isinstance(verdict, VerifiedModel):
        print_with_verdict(describe_success(verdict, verbose=verbose), 0, has_warnings=bool(verdict.warnings))
    else:
        headline, *lines = describe_failure(verdict, model, [each.sentence for each in skipped], verbose=verbose)
        print_error(headline, verdict="fail" if verdict.status == REFUSED else "warn")
        for line in (*lines, *([WARN_ONLY] if warn_only else [])):
            print_error(line)
