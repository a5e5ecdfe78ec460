"""``glasslog verify --hub-cache``: verify every model in the Hugging Face cache, with one line for each."""

from __future__ import annotations

from collections import Counter
from typing import Any, NoReturn

import typer

from glasslog_api.verify.hub_cache import find_hub_cache, has_model, list_snapshots
from glasslog_api.verify.result import REFUSED, UNDETERMINED, VerificationError, VerifiedModel
from glasslog_cli.output import print_json, print_line, print_lines, wrap
from glasslog_cli.verify.model import WARN_ONLY, judge
from glasslog_cli.verify.model_verdict import name_attested
from glasslog_host.errors import OperatingError

_WORDS = {0: "verified", REFUSED: "refused", UNDETERMINED: "undetermined"}
_REASONS_SHOWN = 3
_COMMIT_DIGITS = 12


def verify_hub_cache(*, json: bool, warn_only: bool = False, **options: Any) -> NoReturn:  # noqa: ANN401  passed to verify
    """Print a verdict on each snapshot. Exit with 1 if one is refused, or else with 2 if one has no verdict."""
    cache = find_hub_cache()
    snapshots = list_snapshots(cache)
    skipped = [address for address, snapshot in snapshots.items() if not has_model(snapshot)]
    statuses, results = Counter[int](), list[dict[str, object]]()
    for address, snapshot in snapshots.items():
        if address in skipped:
            continue
        verdict = judge(str(snapshot), options)
        if isinstance(verdict, VerificationError) and verdict.path is None and not warn_only:
            reason = verdict.reasons[
                0
            ]  # it is about the options or the allowlist, and would be repeated for each model
            raise OperatingError(verdict.code, reason.fact, reason.next_step)
        statuses[0 if isinstance(verdict, VerifiedModel) else verdict.status] += 1
        results.append({"model": address, **verdict.to_dict(), "path": str(snapshot)})
        if not json:
            _print_verdict(address, verdict)

    status = next((each for each in (REFUSED, UNDETERMINED) if statuses[each]), 0)
    if json:
        head = {"verified": not status, "status": status, "cache": str(cache), "warn_only": warn_only}
        print_json({**head, "models": results, "without_weights": skipped})
    else:
        counts = ", ".join(f"{statuses[each]:,} {word}" for each, word in _WORDS.items() if statuses[each])
        print_line(f"Models in {cache}: {counts or 'none'}.")
        if skipped:
            print_line(f"Not verified, because they have neither weights nor code: {', '.join(map(_shorten, skipped))}")
        if status:
            print_line(WARN_ONLY if warn_only else "Next: verify one snapshot by its hf:// address, to see what to do.")
    raise typer.Exit(0 if warn_only else status)


def _shorten(address: str) -> str:
    repository, _, commit = address.rpartition("@")
    return f"{repository}@{commit[:_COMMIT_DIGITS]}"


def _print_verdict(address: str, verdict: VerifiedModel | VerificationError) -> None:
    if isinstance(verdict, VerifiedModel):
        print_line(f"VERIFIED: {address}", verdict="warn" if verdict.warnings else "pass")
        rule = "" if verdict.allowlist is None else f", under rule {verdict.allowlist.rule}"
        print_lines(wrap(f"as {name_attested(verdict)}{rule}", "  "))
    else:
        print_line(
            f"{_WORDS[verdict.status].upper()}: {address}", verdict="fail" if verdict.status == REFUSED else "warn"
        )
    reasons = verdict.warnings if isinstance(verdict, VerifiedModel) else verdict.reasons
    for reason in reasons[:_REASONS_SHOWN]:
        print_lines(wrap(reason.fact, f"  {reason.code:<16} "))
    if reasons[_REASONS_SHOWN:]:
        print_line(f"  and {len(reasons) - _REASONS_SHOWN:,} more; --json lists all")
