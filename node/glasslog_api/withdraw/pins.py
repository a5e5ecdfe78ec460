"""Plan the withdrawal of a source's pins (specs/protocol/pins.md, PN4)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from glasslog.claims.logged_pins import in_log_order
from glasslog.claims.typed_attestation import Claim, digest_of
from glasslog.claims.withdrawals import identify_weights, list_withdrawals, stands
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.pin import Pin, is_on_hub, name_pin
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.quoting import quote_source
from glasslog.statement import Statement
from glasslog_api.pin.history import PinHistory, find_latest, require_lookup
from glasslog_api.pin.renames import Renames
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab._hub_addresses import respell_revision
from glasslog_lab._locations import mask_credentials
from glasslog_reader._lineage_rules_precheck import make_pending_entries
from glasslog_reader._searching.log_entry import select

_SOURCE = re.compile(r"[A-Za-z][A-Za-z0-9+.-]+:[!-~]+")
_COMMIT_PREFIX = re.compile("[0-9a-f]{4,40}")
_LISTED = 10


@dataclass(frozen=True, slots=True)
class PinWithdrawal:
    """A withdrawal of pins, with its effect once it is logged.

    Attributes:
        statement: The withdrawal. It is the logged one if ``log_index`` is set.
        log_index: Where the log already has a withdrawal that says as much.
        targets: The pins that it names.
        affected: The pinner's pins that it withdraws, which for cause include those of the same weights.
        still_valid: The pinner's other standing pins of this source or these weights.
    """

    statement: Statement
    log_index: int | None
    targets: Sequence[Claim[Pin]]
    affected: Sequence[Claim[Pin]]
    still_valid: Sequence[Claim[Pin]]


def is_source(text: str) -> bool:
    """Return whether an argument may be the source of a pin."""
    return _SOURCE.fullmatch(text) is not None


def split_source(text: str) -> tuple[str, str]:
    """Return a source, and the beginning of a commit or else an empty string. Only the Hub has commits."""
    source, _, commit = respell_revision(text).partition("@") if is_on_hub(text) else (text, "", "")
    return source.rstrip("/"), commit.lower()


def find_pins(own: OwnEntries, text: str) -> tuple[PinHistory, list[Claim[Pin]]]:
    """Return the history of a source, and the pins in it that ``SOURCE[@COMMIT]`` names.

    Raises:
        OperatingError: WITHDRAW-01 the commit is malformed or ambiguous; WITHDRAW-02 there is no such pin.
    """
    (source, commit), shown = split_source(text), quote_source(mask_credentials(text))
    if is_on_hub(text) and "@" in respell_revision(text) and not _COMMIT_PREFIX.fullmatch(commit):
        step = "give at least 4 digits of the commit, or leave it out to withdraw all pins of the repository"
        refuse("WITHDRAW-01", f"{shown} does not end with a commit", step)
    history = PinHistory.read(own, source)
    if not history.pins:
        history = PinHistory.read(own, source, *Renames().list_other_names(source, own))
    pins = [pin for pin in history.pins if (pin.predicate.commit or "").startswith(commit)]
    if not pins:
        named = require_lookup(own).find_named(source.rpartition("/")[2] or source, types=[Pin], author=own.key)
        known = [pin.predicate for pin in history.pins] or [pin for _, pin in select(named, Pin)]
        titles = ", ".join(list(dict.fromkeys(map(name_pin, known)))[-_LISTED:])
        step = f"name one of its pins, such as {titles}" if titles else "check the source and the context"
        refuse("WITHDRAW-02", f"{own.author} has neither pinned nor released {shown}", step)
    if commit and len({pin.predicate.commit for pin in pins}) > 1:
        refuse("WITHDRAW-01", f"several pinned commits begin with {quote(commit)}", "give more of its digits")
    return history, pins


def plan_pins(own: OwnEntries, text: str, wanted: Withdrawal, successor: str | None) -> PinWithdrawal:
    """Return the withdrawal of the standing pins that ``text`` names. ``wanted`` has its reason, date and description.

    If none stands, this is their last withdrawal, or a new one of the same pins if ``wanted`` says something else.

    Raises:
        OperatingError: WITHDRAW-01 the successor is not a standing pin; as ``find_pins``.
    """
    history, pins = find_pins(own, text)
    replacement = None if successor is None else _find_successor(own, successor)
    if replacement is not None:
        wanted = replace(wanted, superseded_by=Resource(digest={STATEMENT: replacement.id}))
    # A pin that is refused only through another attestation may have further weights, which that does not withdraw.
    claims = history.claims
    targets, logged = [pin for pin in pins if stands(claims, pin)], None
    if not targets:
        last = find_latest(each for pin in pins for each in claims.withdrawing(pin))
        targets = [pin for pin in pins if last is None or last in claims.withdrawing(pin)]
        logged = last if last is not None and says_as_much(last.predicate, wanted) else None
    if logged is None:
        subjects = {pin.id: Subject(pin.predicate.name, {STATEMENT: pin.id}) for pin in targets}
        statement = replace(wanted, target=Resource(digest={STATEMENT: targets[-1].id})).statement(*subjects.values())
        (pending,) = make_pending_entries([statement], own.author, own.lookup)
        claims, index = own.make_claims([*history.entries, pending]).logged, pending.index
    else:
        statement, index = claims.statement(logged), logged.index
    same_weights = (
        other
        for other in claims.every(Pin)
        if any(identify_weights(pin).reaches(identify_weights(other)) for pin in targets)
    )
    related = in_log_order([*history.pins, *same_weights])
    affected = [pin for pin in related if any(each.index == index for each in list_withdrawals(claims, pin))]
    if logged is None and replacement is not None and any(pin.id == replacement.id for pin in affected):
        fact = f"this withdrawal would also apply to the successor {name_pin(replacement.predicate)}"
        refuse("WITHDRAW-01", fact, "withdraw one commit, and name a pin of other weights or no successor")
    valid = [pin for pin in related if pin.disowned_at is None and not list_withdrawals(claims, pin)]
    return PinWithdrawal(statement, None if logged is None else logged.index, targets, affected, valid)


def says_as_much(logged: Withdrawal, wanted: Withdrawal) -> bool:
    """Return whether a logged withdrawal has the wanted reason, and any wanted description and successor."""
    return (
        logged.reason == wanted.reason
        and wanted.description in (None, logged.description)
        and digest_of(wanted.superseded_by, STATEMENT) in (None, digest_of(logged.superseded_by, STATEMENT))
    )


def _find_successor(own: OwnEntries, text: str) -> Claim[Pin]:
    if not is_source(text):
        refuse("WITHDRAW-01", f"the successor {quote(text)} is not a source", "name a pin, as hf://ORG/NAME[@COMMIT]")
    history, pins = find_pins(own, text)
    standing = [pin for pin in history.standing if pin in pins]
    if not standing:
        refuse("WITHDRAW-01", f"the successor {quote_source(text)} is withdrawn", "name another pin, or no successor")
    return standing[-1]
