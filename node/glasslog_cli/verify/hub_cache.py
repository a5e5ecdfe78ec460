"""``glasslog verify --hub-cache``: verify every model in the Hugging Face cache, and then run a command or exit."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import nullcontext, redirect_stdout
from pathlib import Path
from typing import NoReturn

import typer

from glasslog_api.verify.request import Loading, Options
from glasslog_api.verify.result import REFUSED, UNDETERMINED, VerificationError, VerifiedModel, name_attested
from glasslog_api.verify.search.hub_cache import has_model, list_snapshots
from glasslog_api.verify.start.accepted_model import VerifiedFiles
from glasslog_api.verify.start.isolation import order_snapshots
from glasslog_api.verify.verifier import Verifier
from glasslog_artifacts.hub.hub_cache import find_hub_cache
from glasslog_artifacts.progress import show_stages
from glasslog_cli.output import format_row, print_error, print_json, print_line
from glasslog_cli.verify import command
from glasslog_cli.verify.model import WARN_ONLY
from glasslog_cli.verify.model_verdict import name_success
from glasslog_host.errors import OperatingError, refuse

type _Verdict = VerifiedModel | VerificationError

_WORDS = {0: "verified", REFUSED: "refused", UNDETERMINED: "undetermined"}
_REASONS_SHOWN = 3
_COMMIT_DIGITS = 12
_CODE_COLUMNS = 15


def verify_hub_cache(to_run: Sequence[str], options: Options, *, json: bool, warn_only: bool) -> NoReturn:
    """Print a verdict on each snapshot, and then run the command with those that are allowed.

    Without a command, exit with 1 if a snapshot is refused, or else with 2 if one has no verdict.
    """
    command.check_program(to_run)
    if command.takes_path(to_run):
        refuse("VERIFY-06", f"with --hub-cache, {command.PLACEHOLDER} stands for no model", "load the models by name")
    cache = find_hub_cache()
    try:
        snapshots = list_snapshots(cache)
    except OperatingError as error:
        if not (to_run and warn_only):
            raise
        print_error(f"{error.code} {error.fact}.")
        print_error(WARN_ONLY)
        command.start(to_run, None)
    verdicts, allowed = dict[str, _Verdict](), list[VerifiedFiles]()
    # Standard output belongs to the command.
    with redirect_stdout(sys.stderr) if to_run else nullcontext(), show_stages() as on_progress:
        verifier = Verifier(options, on_progress, is_cache_only=True)
        if to_run:
            _prepare_command(verifier, to_run, warn_only=warn_only)
        for address, snapshot in snapshots.items():
            is_model = has_model(snapshot)
            if not is_model and verifier.loading is not Loading.ISOLATED:  # an isolated command may need a tokenizer
                continue
            try:
                allowed.append(verifier.verify(snapshot, needs_weights=is_model))
                verdicts[address] = allowed[-1].verdict
            except VerificationError as error:
                if error.path is None and not warn_only:
                    _fail_for_all(error)
                verdicts[address] = error
            if not json:
                _print_verdict(address, verdicts[address])
        status = _conclude(cache, snapshots, verdicts, json=json, warn_only=warn_only, is_isolated=bool(to_run))

    if to_run and warn_only:
        command.start(to_run, None)
    is_log_unusable = not allowed and UNDETERMINED in map(_read_status, verdicts.values())
    if to_run and not is_log_unusable:
        failed = [(_read_commit(key), each) for key, each in verdicts.items() if isinstance(each, VerificationError)]
        command.start_isolated(to_run, *order_snapshots(allowed, failed, verifier.last_request))
    raise typer.Exit(0 if warn_only else status)


def _prepare_command(verifier: Verifier, to_run: Sequence[str], *, warn_only: bool) -> None:
    try:
        request = verifier.request
    except VerificationError as error:
        if warn_only:
            return
        _fail_for_all(error)
    if not request.isolates:
        fact = "with --hub-cache, only an isolated command is kept from loading a refused model"
        refuse("VERIFY-06", fact, "use an allowlist that does not set isolate = false, or leave out the command")
    verifier.loading = command.choose_loading(to_run, request, warn_only=warn_only)


def _fail_for_all(error: VerificationError) -> NoReturn:
    """Report a problem with the options or the allowlist, which would be repeated for each model."""
    reason = error.reasons[0]
    raise OperatingError(error.code, reason.fact, reason.next_step) from error


def _read_commit(address: str) -> str:
    return address.rpartition("@")[2]


def _read_status(verdict: _Verdict) -> int:
    return 0 if isinstance(verdict, VerifiedModel) else verdict.status


def _conclude(
    cache: Path,
    snapshots: Mapping[str, Path],
    verdicts: Mapping[str, _Verdict],
    *,
    json: bool,
    warn_only: bool,
    is_isolated: bool,
) -> int:
    """Print the summary, and return the status of the whole cache."""
    statuses = Counter(map(_read_status, verdicts.values()))
    status = next((each for each in (REFUSED, UNDETERMINED) if statuses[each]), 0)
    skipped = [address for address in snapshots if address not in verdicts]
    if json:
        head = {"verified": not status, "status": status, "cache": str(cache), "warn_only": warn_only}
        models = [{"model": key, **each.to_dict(), "path": str(snapshots[key])} for key, each in verdicts.items()]
        print_json({**head, "models": models, "without_weights": skipped})
        return status
    counts = ", ".join(f"{statuses[each]:,} {word}" for each, word in _WORDS.items() if statuses[each])
    print_line(f"Models in {cache}: {counts or 'none'}.")
    if skipped:
        print_line(f"Not verified, because they have neither weights nor code: {', '.join(map(_shorten, skipped))}")
    if status and warn_only:
        print_line(WARN_ONLY)
    elif status:
        left_out = "Only the verified ones are given to a command. " if is_isolated else ""
        print_line(f"{left_out}Next: verify one snapshot by its hf:// address, to see what to do.")
    return status


def _shorten(address: str) -> str:
    repository, _, commit = address.rpartition("@")
    return f"{repository}@{commit[:_COMMIT_DIGITS]}"


def _print_verdict(address: str, verdict: _Verdict) -> None:
    if isinstance(verdict, VerifiedModel):
        print_line(f"{name_success(verdict)}: {address}", verdict="warn" if verdict.warnings else "pass")
        rule = "" if verdict.allowlist is None else f", under rule {verdict.allowlist.rule}"
        print_line(f"  as {name_attested(verdict)}{rule}")
    else:
        print_line(
            f"{_WORDS[verdict.status].upper()}: {address}", verdict="fail" if verdict.status == REFUSED else "warn"
        )
    reasons = verdict.warnings if isinstance(verdict, VerifiedModel) else verdict.reasons
    for reason in reasons[:_REASONS_SHOWN]:
        print_line(format_row(reason.code, reason.fact, _CODE_COLUMNS))
    if reasons[_REASONS_SHOWN:]:
        print_line(f"  and {len(reasons) - _REASONS_SHOWN:,} more; --json lists all")
