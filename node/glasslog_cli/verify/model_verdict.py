"""Describe the verdict of ``glasslog.verify`` in lines of text."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from glasslog.claims.verdict.objections import NOTES_OF_WITHDRAWALS, Code, Level
from glasslog.ledger.independence import Kind
from glasslog.predicates.pin import DESCRIPTION_CHARACTERS_MAX
from glasslog.text.quoting import quote_name, quote_source, quote_text, quote_title
from glasslog_api.verify.result import (
    REFUSED,
    AllowlistUsed,
    Observation,
    PinFacts,
    PinnedBaseFacts,
    Reason,
    ReleaseFacts,
    VerificationError,
    VerifiedModel,
    name_attested,
)
from glasslog_artifacts.files.locations import is_url, mask_credentials
from glasslog_artifacts.hub.hub_addresses import find_hub_repository
from glasslog_cli.output import format_row
from glasslog_cli.verdicts import describe_operator, describe_policy_briefly
from glasslog_cli.verify.bundle_output import REVOCATION_CHECKED, REVOCATION_UNCHECKED
from glasslog_host.contexts import PolicyUsed
from glasslog_host.text_files import quote

_REASONS_SHOWN = 20
_ABSENT_SHOWN = 12
_PINNERS_SHOWN = 8
_LIMITS_OF_RELEASE = "This shows who released these files, not that they are safe or as described."
_LIMITS_OF_PIN = "This shows who pinned these files, not who made them or that they are safe."
_LABEL_COLUMNS = len("withdrawals")
_NEAREST_RULE = "nearest rule"
# The JSON has a whole sentence. After the label "withdrawn", its verb and object would be repetition.
_WITHDRAWAL = re.compile(
    r"(?P<author>\S+) withdrew (?:it|its pin of this model) (?P<since>as of \S+) (?P<index>\(log index \d+\)), "
    r"(?P<reason>reason: .*)"
)


def _row(label: str, text: str) -> str:
    return format_row(label, text, _LABEL_COLUMNS)


def name_success(model: VerifiedModel) -> str:
    """Return the first words of the verdict on a verified model."""
    return "VERIFIED" if model.withdrawals_checked else "VERIFIED offline"


def describe_success(model: VerifiedModel, *, verbose: bool) -> Iterator[str]:
    """Yield the lines of the verdict on a verified model."""
    yield f"{name_success(model)}: {name_attested(model)}"
    for warning in model.warnings:
        yield _row("WARNING", f"{warning.fact} [{warning.code}]. Next: {warning.next_step}")
    if model.allowlist is not None:
        yield _row("allowed by", _name_rule(model.allowlist))
    if model.release is not None:
        yield from _describe_release(model, model.release)
    if model.pin is not None:
        yield from _describe_pin(model, model.pin)
    for reference in model.references:
        outcome = f"verified as {reference['verified_as']}" if reference["verified"] else "not verified"
        yield _row("also loads", f"{quote_source(reference['reference'])}: {outcome}")
    if verbose or not model.withdrawals_checked:  # otherwise the next row names the log and the time
        yield _row("log", f"{model.origin} as of {model.as_of}" + (f", size {model.log_size:,}" if verbose else ""))
    yield _row("withdrawals", _describe_withdrawals(model))
    if model.independence is not None and (caution := model.independence["caution"]):
        is_short = model.independence["kind"] == Kind.SINGLE_OPERATOR.value and not verbose
        yield _row("trust", describe_operator(model.independence["validators"][0]["name"]) if is_short else caution)
    if model.revocation_checked is not None:
        yield _row("key", REVOCATION_CHECKED if model.revocation_checked else REVOCATION_UNCHECKED)
    yield from (_row("note", note) for note in model.notes)
    yield _describe_policy(model, verbose=verbose)
    yield _LIMITS_OF_RELEASE if model.pin is None else _LIMITS_OF_PIN


def _describe_policy(verdict: VerifiedModel | VerificationError, *, verbose: bool) -> str:
    policy = PolicyUsed(**(verdict.trust_policy or {}))
    return policy.line if verbose else describe_policy_briefly(policy)


def _name_rule(allowlist: AllowlistUsed) -> str:
    return f"{allowlist.rule_title} of {allowlist.path}"


def _name_kind(model: VerifiedModel) -> str:
    return "release" if model.pin is None else "pin"


def _describe_pin(model: VerifiedModel, pin: PinFacts) -> Iterator[str]:
    if pin.pinner_id is not None:
        yield _row("pinner", "not a member of the network, but a sponsored publisher")
        yield _row("ID", pin.pinner_id)
    if pin.description is not None:
        yield _row("description", quote_text(pin.description, DESCRIPTION_CHARACTERS_MAX))
    yield from _describe_files(model)
    if pin.include:
        yield _row("", f"the pin is limited to {', '.join(map(quote, pin.include))}")
    yield _row("licence", "unknown" if pin.license is None else f"{pin.license}, according to its model card")
    for base in pin.bases:
        yield _row("base", f"{quote_source(base) if '://' in base else quote_name(base)}, according to its model card")
    if pin.confirmed_by:
        yield _row("same bytes", f"also received by {_name_pinners(pin.confirmed_by)}")


def _name_pinners(pins: Sequence[Observation]) -> str:
    names = [pin.pinner if pin.jurisdiction is None else f"{pin.pinner} ({pin.jurisdiction})" for pin in pins]
    more = f" and {len(names) - _PINNERS_SHOWN:,} more" if names[_PINNERS_SHOWN:] else ""
    return ", ".join(names[:_PINNERS_SHOWN]) + more


def _describe_release(model: VerifiedModel, release: ReleaseFacts) -> Iterator[str]:
    if release.publisher_id is not None:
        signed = "" if release.published_as == release.publisher else f", signing as {release.published_as}"
        yield _row("publisher", f"not a member of the network; sponsored by {release.sponsor}{signed}")
        yield _row("ID", release.publisher_id)
    if model.claims:
        text = f"{len(model.claims)} authors logged these weights{', with conflicting claims' * model.contested}."
        yield _row("claims", f"{text} The log shows who logged them first, not who made them")
    for claim in model.claims:
        withdrawn = "" if claim.withdrawn is None else f", withdrawn ({claim.withdrawn})"
        text = f"{claim.author} as {quote(claim.name)}, {' and '.join(claim.licenses) or 'no licence given'}"
        yield _row("", f"{text}{withdrawn} (log index {claim.log_index})")
    yield from _describe_files(model)
    yield _row("licence", release.license)
    rows = {"base": tuple(_describe_bases(release)), "dataset": release.datasets, "training": release.runs}
    rows |= {"coverage": release.coverage, "evaluation": release.evaluations}
    yield from (_row(label, text) for label, texts in rows.items() for text in texts)


def _describe_files(model: VerifiedModel) -> Iterator[str]:
    if model.files is None:
        yield _row("weights", "match. No other file was compared: code and configuration are not verified")
    elif not model.absent:
        yield _row("files", "the file matches" if model.files == 1 else f"all {model.files:,} match")
    else:
        verb = "matches" if model.files == 1 else "match"
        yield _row("files", f"{model.files:,} of the {_name_kind(model)}'s {model.files + len(model.absent):,} {verb}")
        more = len(model.absent) - _ABSENT_SHOWN
        rest = f" and {more:,} more; --json lists all" if more > 0 else ""
        is_single_file = isinstance(model.path, Path) and model.path.is_file()  # the others may be beside it, unread
        yield _row(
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
        return "not checked offline; only the log shows a later one"
    related = (Code.SOURCE_WITHDRAWN, Code.OTHER_PUBLISHER_WITHDREW, *NOTES_OF_WITHDRAWALS)
    searched = f"in {model.origin} as of {model.as_of}"
    if any(objection["code"] == Code.UNREADABLE_WITHDRAWAL for objection in model.objections):
        return f"one {searched} cannot be read, and concerns this model or its lineage"
    if any(objection["code"] in related for objection in model.objections):
        return f"none of this {_name_kind(model)} {searched}, but one concerns its weights or its lineage"
    return f"none {searched}"


def describe_failure(error: VerificationError, model: str, notes: Sequence[str], *, verbose: bool) -> Iterator[str]:
    """Yield the lines of a refusal, or of the reason why there is no verdict. ``model`` is the command's argument."""
    attested = name_attested(error)
    is_pinned_commit = _is_pinned_commit(error, model)
    if is_pinned_commit:
        subject, _, attested = attested.rpartition(", ")
    else:
        subject = mask_credentials(model) if is_url(model) else model
    yield f"REFUSED: {subject}" if error.status == REFUSED else f"UNDETERMINED: {subject} could not be verified"

    rows = [(reason.code, _describe_reason(reason)) for reason in error.reasons[:_REASONS_SHOWN]]
    if more := len(error.reasons[_REASONS_SHOWN:]):
        rows.append(("", f"and {more:,} more; --json lists all"))
    refused = {reason.fact for reason in error.reasons}
    rows += [
        (objection["level"], objection["fact"])
        for objection in error.objections[:_REASONS_SHOWN]
        if objection["fact"] not in refused and objection["level"] != Level.REFUSAL
    ]
    rows += [("note", note) for note in notes]
    rule = None if error.allowlist is None or error.allowlist.rule is None else _name_rule(error.allowlist)
    if rule is not None and is_pinned_commit:
        rows.append((_NEAREST_RULE, f"{rule}; {attested}"))
    else:
        rows += [] if rule is None else [(_NEAREST_RULE, rule)]
        rows += [("compared with", name_attested(error))] if attested else []
    width = max(len(_NEAREST_RULE), *(len(label) for label, _ in rows))
    yield from (format_row(label, text, width) for label, text in rows)
    if error.trust_policy is not None:  # invalid options are refused before any policy is read
        yield _describe_policy(error, verbose=verbose)
    yield f"Next: {error.next_step}"


def _is_pinned_commit(error: VerificationError, model: str) -> bool:
    """Return whether an address on the Hub means the pin's commit. Another commit is compared with the nearest pin."""
    if error.pin is None or error.pin.commit is None or find_hub_repository(model) is None:
        return False
    return error.path is None or error.pin.commit in Path(error.path).parts  # a refused pin is not downloaded


def _describe_reason(reason: Reason) -> str:
    found = _WITHDRAWAL.fullmatch(reason.fact) if reason.code == Code.WITHDRAWN else None
    return reason.fact if found is None else "by {author} {since}, {reason} {index}".format_map(found.groupdict())
