"""``glasslog verify MODEL``: print the verdict of ``glasslog.verify``."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NoReturn

import typer

from glasslog.claims.objections import NOTES_OF_WITHDRAWALS, Code, Level
from glasslog.quoting import quote_title
from glasslog_api.verify.model import verify
from glasslog_api.verify.result import REFUSED, ReleaseFacts, VerificationError, VerifiedModel
from glasslog_cli.output import colour, print_error, print_json, printable, wrap
from glasslog_cli.verdicts import print_with_verdict
from glasslog_cli.verify.bundle_output import REVOCATION_CHECKED, REVOCATION_UNCHECKED
from glasslog_host.contexts import PolicyUsed
from glasslog_host.text_files import quote
from glasslog_lab._progress import show_stages

_REASONS_SHOWN = 20
_ABSENT_SHOWN = 12


def verify_model(model: str, *, json: bool, **options: Any) -> NoReturn:  # noqa: ANN401  passed to verify
    """Verify a model, print the verdict, and exit with 0 (verified), 1 (refused) or 2 (undetermined)."""
    try:
        with show_stages() as on_progress:
            verified = verify(model, on_progress=on_progress, **options)
    except VerificationError as error:
        if json:
            print_json(error.to_dict())
        else:
            headline, *lines = _describe_failure(error)
            word, colon, rest = printable(headline).partition(": ")
            word = colour(word, "fail" if error.status == REFUSED else "warn", sys.stderr)
            sys.stderr.write(f"{word}{colon}{rest}\n")
            for line in lines:
                print_error(line)
        raise typer.Exit(error.status) from None
    if json:
        print_json(verified.to_dict())
    else:
        print_with_verdict(_describe(verified), 0, has_warnings=bool(verified.warnings))
    raise typer.Exit(0)


def _row(label: str, text: str) -> list[str]:
    return wrap(text, f"  {label:<13}")


def _name(release: ReleaseFacts) -> str:
    return (
        f"{quote_title(release.name, release.version)}, released by {release.publisher} (log index {release.log_index})"
    )


def _describe(model: VerifiedModel) -> Iterator[str]:
    release = model.release
    yield f"VERIFIED: {_name(release)}"
    for warning in model.warnings:
        yield from _row("WARNING", f"{warning.fact} [{warning.code}]. Next: {warning.next_step}")
    if release.publisher_id is not None:
        signed = "" if release.published_as == release.publisher else f", signing as {release.published_as}"
        yield from _row("publisher", f"not a member of the network; sponsored by {release.sponsor}{signed}")
        yield f"  {'ID':<13}{release.publisher_id}"
    if model.claims:
        text = f"{len(model.claims)} authors logged these weights{', with conflicting claims' * model.contested}."
        yield from _row("claims", f"{text} The log shows who logged them first, not who made them")
    for claim in model.claims:
        withdrawn = "" if claim.withdrawn is None else f", withdrawn ({claim.withdrawn})"
        text = f"{claim.author} as {quote(claim.name)}, {' and '.join(claim.licenses) or 'no licence given'}"
        yield from _row("", f"{text}{withdrawn} (log index {claim.log_index})")
    yield from _describe_files(model)
    yield from _row("licence", release.license)
    rows = {"base": tuple(_describe_bases(release)), "dataset": release.datasets, "run": release.runs}
    rows |= {"coverage": release.coverage, "evaluation": release.evaluations}
    yield from (line for label, texts in rows.items() for text in texts for line in _row(label, text))
    yield from _row("log", f"{model.origin} as of {model.as_of}, size {model.log_size:,}")
    if caution := (model.independence or {}).get("caution"):
        yield from _row("trust", caution)
    yield from _row("withdrawals", _describe_withdrawals(model))
    if model.revocation_checked is not None:
        yield from _row("key", REVOCATION_CHECKED if model.revocation_checked else REVOCATION_UNCHECKED)
    notes = [note for note in model.notes if not any(warning.fact in note for warning in model.warnings)]
    yield from (line for note in notes for line in _row("note", note))
    yield "This shows what the publisher attested, and when. It does not show that its claims are true."
    yield PolicyUsed(**(model.trust_policy or {})).line


def _describe_files(model: VerifiedModel) -> Iterator[str]:
    if model.files is None:
        yield from _row("weights", "match. No other file was compared: code and configuration are not verified")
    elif not model.absent:
        yield from _row("files", "the file matches" if model.files == 1 else f"all {model.files:,} match")
    else:
        verb = "matches" if model.files == 1 else "match"
        yield from _row("files", f"{model.files:,} of the release's {model.files + len(model.absent):,} {verb}")
        more = len(model.absent) - _ABSENT_SHOWN
        rest = f" and {more:,} more; --json lists all" if more > 0 else ""
        is_single_file = isinstance(model.path, Path) and model.path.is_file()  # the others may be beside it, unread
        yield from _row(
            "not read" if is_single_file else "absent", ", ".join(map(quote, model.absent[:_ABSENT_SHOWN])) + rest
        )


def _describe_bases(release: ReleaseFacts) -> Iterator[str]:
    logged = {base.reference: base for base in release.logged_bases}
    for reference in release.bases:
        if (base := logged.get(reference)) is None:
            yield reference
            continue
        named = f"{quote_title(base.name, base.version)} by {base.publisher} ({base.license or 'no licence given'})"
        yield f"{named}, {reference}" if base.cited else f"{reference}, which matches {named} but does not cite it"


def _describe_withdrawals(model: VerifiedModel) -> str:
    if not model.withdrawals_checked:
        return "not checked offline; add --log ADDRESS"
    related = (Code.SOURCE_WITHDRAWN, *NOTES_OF_WITHDRAWALS)
    if any(objection["code"] in related for objection in model.objections):
        return "none of this release as of then, but one concerns its weights or its lineage"
    return "none as of then"


def _describe_failure(error: VerificationError) -> Iterator[str]:
    compared = "" if error.release is None else f": compared with {_name(error.release)}"
    yield f"REFUSED{compared}" if error.status == REFUSED else "UNDETERMINED: the model could not be verified"
    for reason in error.reasons[:_REASONS_SHOWN]:
        yield from wrap(reason.fact, f"  {reason.code:<16} ")
    if len(error.reasons) > _REASONS_SHOWN:
        yield f"  and {len(error.reasons) - _REASONS_SHOWN:,} more; --json lists all"
    refused = {reason.fact for reason in error.reasons}
    for objection in error.objections[:_REASONS_SHOWN]:
        if objection["fact"] not in refused and objection["level"] != Level.REFUSAL:
            yield from wrap(objection["fact"], f"  {objection['level']:<16} ")
    yield PolicyUsed(**(error.trust_policy or {})).line
    yield f"Next: {error.next_step}"
