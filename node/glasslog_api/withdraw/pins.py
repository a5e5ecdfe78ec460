"""Plan the withdrawal of a source's pins, or a veto (specs/protocol/pins.md, PN4 and PN8)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order
from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import (
    identify_weights,
    list_lasting_causes,
    list_sharing,
    list_withdrawals,
    stands,
)
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.pin import Pin, digest_source, is_on_hub, name_pin
from glasslog.predicates.withdrawal import NOT_FOR_CAUSE, Withdrawal
from glasslog.text.quoting import quote_source
from glasslog_api.pin.history import PinHistory, find_latest, require_lookup
from glasslog_api.publish.author_search import AuthorSearch
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.source_pins import SourcePins
from glasslog_api.withdraw.stopped import Stopped, find_stopped
from glasslog_api.withdraw.veto import PinCopy, is_by, list_foreign_pins, plan_copies, prefer_known
from glasslog_artifacts.files.locations import mask_credentials
from glasslog_artifacts.hub.hub_addresses import respell_revision
from glasslog_host.errors import refuse
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote
from glasslog_reader.searching.log_entry import Entry, select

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
        stopped: The pins and releases that it applies to.
        still_valid: The pinner's other standing pins of this source or these weights, and the pins that a veto spares.
        copies: The copies of other authors' pins or releases that must be logged after it.
    """

    statement: Statement
    log_index: int | None
    targets: Sequence[Claim[Pin]]
    stopped: Stopped
    still_valid: Sequence[Claim[Pin]]
    copies: Sequence[PinCopy]


@dataclass(frozen=True, slots=True)
class NamedPins:
    """The author's ``pins`` that an argument names, copies of what it vetoes, and others' pins of its source."""

    history: PinHistory
    pins: Sequence[Claim[Pin]]
    vetoed: Sequence[PinCopy]
    foreign: Sequence[Claim[Pin]] = ()

    @classmethod
    def for_releases(cls, own: OwnEntries, releases: Sequence[LoggedRelease]) -> NamedPins:
        """Return the copies of another author's releases, with the pins that earlier vetoes of them have logged."""
        copies = [PinCopy.of_release(released) for released in releases]
        history = PinHistory.read(own, *(copy.pin.source for copy in copies))
        return cls(history, history.pins, copies)


def is_source(text: str) -> bool:
    """Return whether an argument may be the source of a pin."""
    return _SOURCE.fullmatch(text) is not None


def split_source(text: str) -> tuple[str, str]:
    """Return a source, and the beginning of a commit or else an empty string. Only the Hub has commits."""
    source, _, commit = respell_revision(text).partition("@") if is_on_hub(text) else (text, "", "")
    return source.rstrip("/"), commit.lower()


def find_pins(search: AuthorSearch, text: str, *, is_veto: bool = False, author: str | None = None) -> NamedPins:
    """Return the pins that ``SOURCE[@COMMIT]`` names. Those of other authors count only if ``is_veto``.

    ``author`` is a pinner whom the user named, and whose pins therefore count even if it is a stranger.

    Raises:
        OperatingError: WITHDRAW-01 the commit is malformed or ambiguous; WITHDRAW-02 there is no such pin.
    """
    (source, commit), shown = split_source(text), quote_source(mask_credentials(text))
    if is_on_hub(text) and "@" in respell_revision(text) and not _COMMIT_PREFIX.fullmatch(commit):
        step = "give at least 4 digits of the commit, or leave it out to withdraw all pins of the repository"
        refuse("WITHDRAW-01", f"{shown} does not end with a commit", step)
    own = search.own
    of_source = SourcePins(search, source, has_strangers=True, named=author)
    history, own_pins, foreign = _read_pins(search, source, of_source.find(asks_hub=False))
    # A veto of a whole repository must also reach the authors who know it only by a name that no pin links to this one.
    if not _select(own_pins, commit) or (is_veto and not commit):
        history, own_pins, foreign = _read_pins(search, source, of_source.find(asks_hub=True))
    pins = _select(own_pins, commit)
    if not is_veto:  # retiring the pins of a former name must not end those of the present one
        pins = [pin for pin in pins if digest_source(pin.predicate.source) == digest_source(source)] or pins
    if pins and not is_veto and author is None:
        foreign = []
    vetoed = prefer_known(search, _select(foreign, commit), pins, author)
    if author is not None and not any(is_by(search, pin, author) for pin in vetoed):
        refuse("WITHDRAW-02", f"{author} has neither pinned nor released {shown}", "check the author and the source")
    if not is_veto and vetoed and (author is not None or not pins):
        step = f"to veto the pin by {author or vetoed[0].author}, withdraw it for cause, such as with --reason safety"
        refuse("WITHDRAW-02", f"{own.author} has neither pinned nor released {shown}", step)
    if not pins and not vetoed:
        step = _advise_pins(own, source, [*history.pins, *(foreign if is_veto else ())])
        if is_veto and is_on_hub(text):  # a veto names weights, which only a pin has measured
            step += f"; to veto what nobody has pinned, pin it first: {format_command('pin', mask_credentials(text))}"
        refuse("WITHDRAW-02", f"{own.author} has neither pinned nor released {shown}", step)
    if commit and len({pin.predicate.commit for pin in (*pins, *vetoed)}) > 1:
        refuse("WITHDRAW-01", f"several pinned commits begin with {quote(commit)}", "give more of its digits")
    return NamedPins(history, pins, [PinCopy.of(pin) for pin in vetoed], foreign)


def _read_pins(
    search: AuthorSearch, source: str, found: Sequence[Entry]
) -> tuple[PinHistory, list[Claim[Pin]], list[Claim[Pin]]]:
    """Return the author's history of all names of a source, and its own and the others' pins among those found."""
    history = PinHistory.read(search.own, source, *(pin.source for _, pin in select(found, Pin)))
    foreign = list_foreign_pins(search, found)
    # The history also has the pins of other repositories, which have had one of these names at another time.
    indices, copies = {entry.index for entry in found}, {PinCopy.of(pin).id for pin in foreign}
    key = digest_source(source)
    own_pins = [
        pin
        for pin in history.pins
        if pin.index in indices or pin.id in copies or digest_source(pin.predicate.source) == key
    ]
    return history, own_pins, foreign


def _select(pins: Sequence[Claim[Pin]], commit: str) -> list[Claim[Pin]]:
    return [pin for pin in pins if (pin.predicate.commit or "").startswith(commit)]


def _advise_pins(own: OwnEntries, source: str, of_source: Sequence[Claim[Pin]]) -> str:
    named = require_lookup(own).find_named(source.rpartition("/")[2] or source, types=[Pin], author=own.key)
    known = [pin.predicate for pin in of_source] or [pin for _, pin in select(named, Pin)]
    titles = ", ".join(list(dict.fromkeys(map(name_pin, known)))[-_LISTED:])
    return (
        f"name one of its pins, such as {titles}"
        if titles
        else "check the source and the context, or name a release as NAME@VERSION"
    )


def plan_pins(search: AuthorSearch, found: NamedPins, wanted: Withdrawal) -> PinWithdrawal:
    """Return the withdrawal of the standing pins that were found. ``wanted`` has all its fields but the target.

    If none stands, this is their last withdrawal, or a new one of the same pins if ``wanted`` says something else.
    A withdrawal for cause also names copies of what it vetoes, if it would not reach that otherwise (PN8).

    Raises:
        OperatingError: WITHDRAW-01, it would apply to its successor.
    """
    own, history, is_for_cause = search.own, found.history, wanted.reason not in NOT_FOR_CAUSE
    targets, logged = _choose_targets(history.claims, found.pins)
    copies = plan_copies(history.claims, own.author, targets, found.vetoed)
    present = {pin.id for pin in history.pins if pin.disowned_at is None}
    unsent = [copy for copy in copies if copy.id not in present]
    pending = [copy.statement for copy in unsent]
    claims, _ = own.foresee(*pending)
    if copies:
        of_copies = (pin for copy in copies for pin in claims.entries_of(copy.id))
        targets = [*targets, *cast("Iterable[Claim[Pin]]", of_copies)]
        targets = in_log_order(pin for pin in targets if pin.disowned_at is None)
        # An interrupted command has logged the withdrawal, and not yet all copies.
        last = find_latest(claims.withdrawing(targets[-1]))
        logged = last if all(last in claims.withdrawing(pin) for pin in targets) else None
    objected = [identify_weights(pin) for pin in targets] if is_for_cause else []
    # A pin of the same files under another source may have lifted the earlier withdrawal, so that a new one is needed.
    meant = [*objected, *(copy.weights for copy in found.vetoed)]
    is_in_force = all(list_lasting_causes(claims, weights, [own.author]) for weights in meant)
    if logged is not None and is_in_force and says_as_much(logged.predicate, wanted):
        withdrawal = logged
        statement = claims.statement(logged)
    else:
        subjects = {pin.id: Subject(pin.predicate.name, {STATEMENT: pin.id}) for pin in targets}
        statement = replace(wanted, target=Resource(digest={STATEMENT: targets[-1].id})).statement(*subjects.values())
        claims, unsent_claims = own.foresee(*pending, statement)
        withdrawal = cast("Claim[Withdrawal]", unsent_claims[-1])
        logged = None
    stopped = find_stopped(search, claims, withdrawal, targets, found.vetoed)
    if logged is None:
        check_successor(stopped, wanted, "withdraw one commit, and name a pin of other weights or no successor")
    log_index = None if logged is None else logged.index
    return PinWithdrawal(statement, log_index, targets, stopped, _list_spared(claims, found, targets), unsent)


def check_successor(stopped: Stopped, wanted: Withdrawal, step: str) -> None:
    """Raise OperatingError WITHDRAW-01 if a withdrawal applies to the successor that it names."""
    titles = {pin.id: name_pin(pin.predicate) for pin in stopped.pins}
    titles |= {released.release.id: released.title for released in stopped.releases}
    if (title := titles.get(digest_of(wanted.superseded_by, STATEMENT) or b"")) is not None:
        refuse("WITHDRAW-01", f"this withdrawal would also apply to the successor {title}", step)


def _choose_targets(claims: Claims, pins: Sequence[Claim[Pin]]) -> tuple[list[Claim[Pin]], Claim[Withdrawal] | None]:
    """Return the standing pins or, if there are none, those that were withdrawn last, with that withdrawal."""
    # A pin that is refused only through another attestation may have further weights, which that does not withdraw.
    if standing := [pin for pin in pins if stands(claims, pin)]:
        return standing, None
    last = find_latest(each for pin in pins for each in claims.withdrawing(pin))
    return [pin for pin in pins if last is None or last in claims.withdrawing(pin)], last


def _list_spared(own: Claims, found: NamedPins, targets: Sequence[Claim[Pin]]) -> list[Claim[Pin]]:
    """Return the pins of the same source or weights that stay valid after the withdrawal of ``targets``."""
    withdrawn, author = [identify_weights(pin) for pin in targets], targets[0].author
    sharing = (cast("Claim[Pin]", work) for work in list_sharing(own, withdrawn) if isinstance(work.predicate, Pin))
    same_weights = (pin for pin in sharing if any(each.reaches(identify_weights(pin)) for each in withdrawn))
    related = in_log_order([*found.history.pins, *targets, *same_weights])
    valid = [pin for pin in related if pin.disowned_at is None and not list_withdrawals(own, pin)]
    valid += (pin for pin in found.foreign if not list_lasting_causes(own, identify_weights(pin), [author]))
    return valid


def says_as_much(logged: Withdrawal, wanted: Withdrawal) -> bool:
    """Return whether a logged withdrawal has the wanted reason, and any wanted description and successor."""
    return (
        logged.reason == wanted.reason
        and wanted.description in (None, logged.description)
        and digest_of(wanted.superseded_by, STATEMENT) in (None, digest_of(logged.superseded_by, STATEMENT))
    )


def find_successor(search: AuthorSearch, text: str) -> Claim[Pin]:
    """Return the author's standing pin that replaces a withdrawn one. Raises as ``find_pins``."""
    if not is_source(text):
        refuse("WITHDRAW-01", f"the successor {quote(text)} is not a source", "name a pin, as hf://ORG/NAME[@COMMIT]")
    found = find_pins(search, text)
    standing = [pin for pin in found.history.standing if pin in found.pins]
    if not standing:
        refuse("WITHDRAW-01", f"the successor {quote_source(text)} is withdrawn", "name another pin, or no successor")
    return standing[-1]
