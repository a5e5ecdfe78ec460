"""Plan the withdrawal of a source's pins (specs/protocol/pins.md, PN4)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from glasslog.claims.attestation_index import Claims
from glasslog.claims.logged_pins import in_log_order
from glasslog.claims.typed_attestation import Claim, digest_of
from glasslog.claims.withdrawals import identify_weights, list_lasting_causes, list_withdrawals, stands
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.pin import Pin, is_on_hub, name_pin
from glasslog.predicates.withdrawal import NOT_FOR_CAUSE, Withdrawal
from glasslog.quoting import quote_source
from glasslog.statement import Statement
from glasslog_api.pin.history import PinHistory, find_latest, require_lookup
from glasslog_api.pin.renames import Renames
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.withdraw.dependents import is_search_limit
from glasslog_api.withdraw.veto import PinCopy, find_foreign_pins, plan_copies, prefer_known
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab._hub_addresses import respell_revision
from glasslog_lab._locations import mask_credentials
from glasslog_reader._lineage_rules_precheck import make_pending_entries
from glasslog_reader._searching.log_entry import Entry, select
from glasslog_reader._weights_search import find_same_weights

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
        affected: The pinner's pins that it withdraws, which for cause include those of the same weights. The original
            takes the place of a copy that is not logged yet.
        still_valid: The pinner's other standing pins of this source or these weights, and the pins that a veto spares.
        copies: The copies of other authors' pins that must be logged after it.
        is_complete: False if other authors have too many pins of this source to search them.
    """

    statement: Statement
    log_index: int | None
    targets: Sequence[Claim[Pin]]
    affected: Sequence[Claim[Pin]]
    still_valid: Sequence[Claim[Pin]]
    copies: Sequence[PinCopy]
    is_complete: bool


@dataclass(frozen=True, slots=True)
class _Found:
    """The author's ``pins`` that an argument names, and the ``vetoed`` among the ``foreign`` pins of its source."""

    history: PinHistory
    pins: Sequence[Claim[Pin]]
    foreign: Sequence[Claim[Pin]]
    vetoed: Sequence[Claim[Pin]]
    is_complete: bool


def is_source(text: str) -> bool:
    """Return whether an argument may be the source of a pin."""
    return _SOURCE.fullmatch(text) is not None


def split_source(text: str) -> tuple[str, str]:
    """Return a source, and the beginning of a commit or else an empty string. Only the Hub has commits."""
    source, _, commit = respell_revision(text).partition("@") if is_on_hub(text) else (text, "", "")
    return source.rstrip("/"), commit.lower()


def find_pins(own: OwnEntries, text: str, *, is_veto: bool = False) -> _Found:
    """Return the pins that ``SOURCE[@COMMIT]`` names. Those of other authors count only if ``is_veto``.

    Raises:
        OperatingError: WITHDRAW-01 the commit is malformed or ambiguous; WITHDRAW-02 there is no such pin.
    """
    (source, commit), shown = split_source(text), quote_source(mask_credentials(text))
    if is_on_hub(text) and "@" in respell_revision(text) and not _COMMIT_PREFIX.fullmatch(commit):
        step = "give at least 4 digits of the commit, or leave it out to withdraw all pins of the repository"
        refuse("WITHDRAW-01", f"{shown} does not end with a commit", step)
    history, sources = PinHistory.read(own, source), [source]
    if not history.pins:
        sources += Renames().list_other_names(source, own)
        history = PinHistory.read(own, *sources)
    pins, foreign, is_complete = _select(history.pins, commit), list[Claim[Pin]](), True
    try:
        foreign = find_foreign_pins(own, sources) if is_veto or not pins else []
    except OperatingError as error:
        if not is_search_limit(error) or not pins:  # others' attestations must never stop a withdrawal
            raise
        is_complete = False
    vetoed = prefer_known(own, _select(foreign, commit), pins)
    if not pins and not (is_veto and vetoed):
        step = _advise_pins(own, source, [*history.pins, *(foreign if is_veto else ())])
        if vetoed:
            step = f"to veto the pin by {vetoed[0].author}, withdraw it for cause, such as with --reason safety"
        refuse("WITHDRAW-02", f"{own.author} has neither pinned nor released {shown}", step)
    if commit and len({pin.predicate.commit for pin in (*pins, *vetoed)}) > 1:
        refuse("WITHDRAW-01", f"several pinned commits begin with {quote(commit)}", "give more of its digits")
    return _Found(history, pins, foreign, vetoed, is_complete)


def _select(pins: Sequence[Claim[Pin]], commit: str) -> list[Claim[Pin]]:
    return [pin for pin in pins if (pin.predicate.commit or "").startswith(commit)]


def _advise_pins(own: OwnEntries, source: str, of_source: Sequence[Claim[Pin]]) -> str:
    named = require_lookup(own).find_named(source.rpartition("/")[2] or source, types=[Pin], author=own.key)
    known = [pin.predicate for pin in of_source] or [pin for _, pin in select(named, Pin)]
    titles = ", ".join(list(dict.fromkeys(map(name_pin, known)))[-_LISTED:])
    return f"name one of its pins, such as {titles}" if titles else "check the source and the context"


def plan_pins(own: OwnEntries, text: str, wanted: Withdrawal, successor: str | None) -> PinWithdrawal:
    """Return the withdrawal of the standing pins that ``text`` names. ``wanted`` has its reason, date and description.

    If none stands, this is their last withdrawal, or a new one of the same pins if ``wanted`` says something else.
    A withdrawal for cause also names copies of the other authors' pins that it would not reach otherwise (PN8).

    Raises:
        OperatingError: WITHDRAW-01 the successor is not a standing pin; as ``find_pins``.
    """
    found = find_pins(own, text, is_veto=wanted.reason not in NOT_FOR_CAUSE)
    replacement = None if successor is None else _find_successor(own, successor)
    if replacement is not None:
        wanted = replace(wanted, superseded_by=Resource(digest={STATEMENT: replacement.id}))
    history = found.history
    targets, logged = _choose_targets(history.claims, found.pins)
    copies = plan_copies(history.claims, own.author, targets, found.vetoed)
    present = {pin.id for pin in history.pins if pin.disowned_at is None}
    unsent = [copy for copy in copies if copy.id not in present]
    entries, pending = [*history.entries, *_find_about(own, copies)], [copy.statement for copy in unsent]

    def foresee(*statements: Statement) -> Claims:
        return own.make_claims([*entries, *make_pending_entries(statements, own.author, own.lookup)]).logged

    claims, ids = foresee(*pending), {copy.id for copy in copies}
    if copies:
        targets = [pin for pin in (*targets, *claims.every(Pin)) if pin in targets or pin.id in ids]
        targets = in_log_order(pin for pin in targets if pin.disowned_at is None)
        # An interrupted command has logged the withdrawal, and not yet all copies.
        last = find_latest(claims.withdrawing(targets[-1]))
        logged = last if all(last in claims.withdrawing(pin) for pin in targets) else None
    if logged is not None and says_as_much(logged.predicate, wanted):
        statement, index = claims.statement(logged), logged.index
    else:
        subjects = {pin.id: Subject(pin.predicate.name, {STATEMENT: pin.id}) for pin in targets}
        statement = replace(wanted, target=Resource(digest={STATEMENT: targets[-1].id})).statement(*subjects.values())
        claims, index, logged = foresee(*pending, statement), require_lookup(own).size + len(pending), None
    affected, valid = _sort_pins(claims, found, targets, index)
    if logged is None and replacement is not None and any(pin.id == replacement.id for pin in affected):
        fact = f"this withdrawal would also apply to the successor {name_pin(replacement.predicate)}"
        refuse("WITHDRAW-01", fact, "withdraw one commit, and name a pin of other weights or no successor")
    originals = {copy.id: copy.original for copy in unsent}
    affected = [originals.get(pin.id, pin) for pin in affected]
    log_index = None if logged is None else logged.index
    return PinWithdrawal(statement, log_index, targets, affected, valid, unsent, found.is_complete)


def _choose_targets(claims: Claims, pins: Sequence[Claim[Pin]]) -> tuple[list[Claim[Pin]], Claim[Withdrawal] | None]:
    """Return the standing pins or, if there are none, those that were withdrawn last, with that withdrawal."""
    # A pin that is refused only through another attestation may have further weights, which that does not withdraw.
    if standing := [pin for pin in pins if stands(claims, pin)]:
        return standing, None
    last = find_latest(each for pin in pins for each in claims.withdrawing(pin))
    return [pin for pin in pins if last is None or last in claims.withdrawing(pin)], last


def _find_about(own: OwnEntries, copies: Sequence[PinCopy]) -> list[Entry]:
    """Return the author's withdrawals of these copies, and its attestations of the same weights."""
    weights = [identify_weights(copy.original) for copy in copies]
    withdrawals = own.find([copy.id for copy in copies], [Withdrawal])
    return [*withdrawals, *find_same_weights(require_lookup(own), weights, own.key)]


def _sort_pins(
    own: Claims, found: _Found, targets: Sequence[Claim[Pin]], index: int
) -> tuple[list[Claim[Pin]], list[Claim[Pin]]]:
    """Return the author's pins that the withdrawal at a log index applies to, and the related pins that it spares."""
    withdrawn, author = [identify_weights(pin) for pin in targets], targets[0].author
    same_weights = (pin for pin in own.every(Pin) if any(each.reaches(identify_weights(pin)) for each in withdrawn))
    related = in_log_order([*found.history.pins, *targets, *same_weights])
    affected = [pin for pin in related if any(each.index == index for each in list_withdrawals(own, pin))]
    valid = [pin for pin in related if pin.disowned_at is None and not list_withdrawals(own, pin)]
    valid += (pin for pin in found.foreign if not list_lasting_causes(own, identify_weights(pin), [author]))
    return affected, valid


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
    found = find_pins(own, text)
    standing = [pin for pin in found.history.standing if pin in found.pins]
    if not standing:
        refuse("WITHDRAW-01", f"the successor {quote_source(text)} is withdrawn", "name another pin, or no successor")
    return standing[-1]
