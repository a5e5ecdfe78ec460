"""Describe the verdict of ``glasslog.verify`` in lines of text."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from glasslog.claims.objections import NOTES_OF_WITHDRAWALS, Code, Level
from glasslog.quoting import quote_name, quote_source, quote_title
from glasslog_api.verify.result import (
    REFUSED,
    AllowlistUsed,
    Observation,
    PinFacts,
    PinnedBaseFacts,
    ReleaseFacts,
    VerificationError,
    VerifiedModel,
    name_attested,
)
from glasslog_cli.output import wrap
from glasslog_cli.verify.bundle_output import REVOCATION_CHECKED, REVOCATION_UNCHECKED
from glasslog_host.contexts import PolicyUsed
from glasslog_host.text_files import quote

_REASONS_SHOWN = 20
_ABSENT_SHOWN = 12
_PINNERS_SHOWN = 8
_LIMITS_OF_RELEASE = "This shows what the publisher attested, and when. It does not show that its claims are true."
_LIMITS_OF_PIN = "This shows which files the pinner read. It does not show who made the model, or that it is safe."


def _row(label: str, text: str) -> list[str]:
    return wrap(text, f"  {label:<13}")


def describe_success(model: VerifiedModel) -> Iterator[str]:
    """Yield the lines of the verdict on a verified model."""
    yield f"VERIFIED: {name_attested(model)}"
    for warning in model.warnings:
        yield from _row("WARNING", f"{warning.fact} [{warning.code}]. Next: {warning.next_step}")
    if model.allowlist is not None:
        yield from _row("allowed by", _name_rule(model.allowlist))
    if model.release is not None:
        yield from _describe_release(model, model.release)
    if model.pin is not None:
        yield from _describe_pin(model, model.pin)
    for reference in model.references:
        outcome = f"verified as {reference['verified_as']}" if reference["verified"] else "not verified"
        yield from _row("also loads", f"{quote_source(reference['reference'])}: {outcome}")
    yield from _row("log", f"{model.origin} as of {model.as_of}, size {model.log_size:,}")
    if caution := (model.independence or {}).get("caution"):
        yield from _row("trust", caution)
    yield from _row("withdrawals", _describe_withdrawals(model))
    if model.revocation_checked is not None:
        yield from _row("key", REVOCATION_CHECKED if model.revocation_checked else REVOCATION_UNCHECKED)
    notes = [note for note in model.notes if not any(warning.fact in note for warning in model.warnings)]
    yield from (line for note in notes for line in _row("note", note))
    yield _LIMITS_OF_RELEASE if model.pin is None else _LIMITS_OF_PIN
    yield PolicyUsed(**(model.trust_policy or {})).line


def _name_rule(allowlist: AllowlistUsed) -> str:
    return f"{allowlist.rule_title} of {allowlist.path}"


def _name_kind(model: VerifiedModel) -> str:
    return "release" if model.pin is None else "pin"


def _describe_pin(model: VerifiedModel, pin: PinFacts) -> Iterator[str]:
    if pin.pinner_id is not None:
        yield from _row("pinner", "not a member of the network, but a sponsored publisher")
        yield f"  {'ID':<13}{pin.pinner_id}"
    yield from _describe_files(model)
    if pin.include:
        yield from _row("", f"the pin is limited to {', '.join(map(quote, pin.include))}")
    yield from _row("licence", "unknown" if pin.license is None else f"{pin.license}, according to its model card")
    for base in pin.bases:
        yield from _row(
            "base", f"{quote_source(base) if '://' in base else quote_name(base)}, according to its model card"
        )
    if pin.confirmed_by:
        yield from _row("same bytes", f"also received by {_name_pinners(pin.confirmed_by)}")


def _name_pinners(pins: Sequence[Observation]) -> str:
    names = [pin.pinner if pin.jurisdiction is None else f"{pin.pinner} ({pin.jurisdiction})" for pin in pins]
    more = f" and {len(names) - _PINNERS_SHOWN:,} more" if names[_PINNERS_SHOWN:] else ""
    return ", ".join(names[:_PINNERS_SHOWN]) + more


def _describe_release(model: VerifiedModel, release: ReleaseFacts) -> Iterator[str]:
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
    rows = {"base": tuple(_describe_bases(release)), "dataset": release.datasets, "training": release.runs}
    rows |= {"coverage": release.coverage, "evaluation": release.evaluations}
    yield from (line for label, texts in rows.items() for text in texts for line in _row(label, text))


def _describe_files(model: VerifiedModel) -> Iterator[str]:
    if model.files is None:
        yield from _row("weights", "match. No other file was compared: code and configuration are not verified")
    elif not model.absent:
        yield from _row("files", "the file matches" if model.files == 1 else f"all {model.files:,} match")
    else:
        verb = "matches" if model.files == 1 else "match"
        yield from _row(
            "files", f"{model.files:,} of the {_name_kind(model)}'s {model.files + len(model.absent):,} {verb}"
        )
        more = len(model.absent) - _ABSENT_SHOWN
        rest = f" and {more:,} more; --json lists all" if more > 0 else ""
        is_single_file = isinstance(model.path, Path) and model.path.is_file()  # the others may be beside it, unread
        yield from _row(
            "not read" if is_single_file else "absent", ", ".join(map(quote, model.absent[:_ABSENT_SHOWN])) + rest
        )


def _describe_bases(release: ReleaseFacts) -> Iterator[str]:
    logged = {base.reference: base for base in release.logged_bases}
    on_hub = {base.reference: base for base in release.pinned_bases}
    for reference in release.bases:
        if (base := logged.get(reference)) is None:
            yield reference if reference not in on_hub else _describe_hub_base(on_hub[reference])
            continue
        named = f"{quote_title(base.name, base.version)} by {base.publisher} ({base.license or 'no licence given'})"
        yield f"{named}, {reference}" if base.cited else f"{reference}, which matches {named} but does not cite it"


def _describe_hub_base(base: PinnedBaseFacts) -> str:
    licences = dict.fromkeys(filter(None, (base.license, *(pin.license for pin in base.pins))))
    card = f" (its model card is quoted as {', and as '.join(map(quote, licences))})" if licences else ""
    return f"{base.reference}{card}, pinned by {_name_pinners(base.pins)}" if base.pins else base.reference + card


def _describe_withdrawals(model: VerifiedModel) -> str:
    if not model.withdrawals_checked:
        return "not checked offline; add --log ADDRESS"
    related = (Code.SOURCE_WITHDRAWN, Code.OTHER_PUBLISHER_WITHDREW, *NOTES_OF_WITHDRAWALS)
    if any(objection["code"] in related for objection in model.objections):
        return f"none of this {_name_kind(model)} as of then, but one concerns its weights or its lineage"
    return "none as of then"


def describe_failure(error: VerificationError) -> Iterator[str]:
    """Yield the lines of a refusal, or of the reason why there is no verdict."""
    compared = f": compared with {name}" if (name := name_attested(error)) else ""
    yield f"REFUSED{compared}" if error.status == REFUSED else "UNDETERMINED: the model could not be verified"
    if error.allowlist is not None and error.allowlist.rule is not None:
        yield from wrap(_name_rule(error.allowlist), f"  {'nearest rule':<16} ")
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
