"""``glasslog.withdraw``: withdraw a release, or the pins of a source (specs/guides/labs/upload-a-release.md)."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from typing import Any, NoReturn, cast, get_args

from glasslog.claims.attestation_index import Claims
from glasslog.claims.logged_releases import LoggedRelease, list_releases, list_version
from glasslog.claims.typed_attestation import Claim
from glasslog.claims.withdrawals import list_withdrawals
from glasslog.gate.rejections_and_waivers import Waive, read_waivers
from glasslog.gate.submission_check import GATE
from glasslog.predicates.base import Predicate, Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.pin import Pin
from glasslog.predicates.withdrawal import NOT_FOR_CAUSE, Withdrawal, WithdrawalReason
from glasslog.quoting import quote_name, quote_title
from glasslog.rule_versions import NEWEST
from glasslog.statement import Statement, encode_statement, to_json
from glasslog_api.arguments import StrPath, is_text, translate_errors
from glasslog_api.pin.history import PinHistory, require_lookup
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.plan import today
from glasslog_api.publish.submission import (
    TIMEOUT_SECONDS,
    LogSession,
    PlannedAttestation,
    adapting_next_steps,
    open_session,
)
from glasslog_api.verify.requirements import split_name
from glasslog_api.withdraw.dependents import Dependent, find_dependents, find_pin_dependents
from glasslog_api.withdraw.pins import PinWithdrawal, is_source, plan_pins, says_as_much, split_source
from glasslog_api.withdraw.veto import PinCopy
from glasslog_host.advice import python_interface
from glasslog_host.contexts import resolve_node
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.text_files import quote
from glasslog_reader._lineage_rules_precheck import make_pending_entries

REASONS: tuple[str, ...] = get_args(WithdrawalReason)
_VERSIONS_LISTED = 10

_AFTER_RESTORE = "; if a restore of the log lost your entries as a publisher, get a new signing key first"


@dataclass(frozen=True, slots=True, kw_only=True)
class WithdrawResult:
    """A withdrawal, or what a withdrawal would do.

    Attributes:
        name: The model's name, or the source of the pins.
        version: The release's version. For pins, their commit if one was named, and otherwise empty.
        publisher: The member or publisher who withdraws it.
        reason: The reason.
        releases: Each ``NAME@VERSION`` of that publisher that ``verify --log`` refuses because of this withdrawal.
        still_valid: Its other releases of the same weights, or other pins of these or of the source, which stay valid.
        dependents: The logged models that were made from these weights.
        has_all_dependents: False if a search limit was reached, so that there may be more.
        is_new: False if the log already had such a withdrawal, so that nothing is sent.
        log_index: Where the withdrawal was found in the log; None if it has not been sent.
        checked_with_policy: Whether that log satisfied a trust policy. Without one, the node's own copy is trusted.
        statement: The in-toto statement as JSON values: exactly what is public.
        pins: Each ``SOURCE[@COMMIT]`` whose pin is withdrawn; empty for a release.
    """

    name: str
    version: str
    publisher: str
    reason: str
    releases: tuple[str, ...]
    still_valid: tuple[str, ...]
    dependents: tuple[Dependent, ...]
    has_all_dependents: bool
    is_new: bool
    log_index: int | None
    checked_with_policy: bool
    statement: dict[str, Any] = field(repr=False)
    pins: tuple[str, ...] = ()

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values, as ``glasslog withdraw --json`` prints it."""
        return asdict(self)


@dataclass(frozen=True, slots=True, kw_only=True)
class VetoResult(WithdrawResult):
    """A withdrawal that logs ``copies`` of other authors' pins. Each has ``pin``, ``pinned_by`` and ``statement``."""

    copies: tuple[dict[str, Any], ...] = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Request:
    name: str
    version: str
    reason: WithdrawalReason
    description: str | None
    weights: bool
    successor: tuple[str, str] | None


@python_interface()
def withdraw(  # noqa: PLR0913  keyword arguments, one for each option of the command
    release: str,
    *,
    reason: str,
    description: str | None = None,
    weights: bool = False,
    superseded_by: str | None = None,
    node: StrPath | None = None,
    token_file: StrPath | None = None,
    policy: StrPath | None = None,
    log: StrPath | None = None,
    dry_run: bool = False,
    waive: Waive = None,
    timeout: float = TIMEOUT_SECONDS,
    confirm: Callable[[WithdrawResult], bool] | None = None,
) -> WithdrawResult:
    """Withdraw your release or pins, so that ``verify`` with a log refuses them. A withdrawal is public and final.

    For cause, it also vetoes other authors' pins of the source: it withdraws copies of them, and then logs the copies.

    Args:
        release: The release, as ``NAME@VERSION``; or a pinned source, such as ``hf://ORG/NAME[@COMMIT]``.
        reason: ``error`` or ``superseded``; or, to object to the files themselves, ``safety``, ``rights``,
            ``consent-revoked``, ``order``, ``contamination`` or ``other``.
        description: An explanation for the model's users.
        weights: Withdraw its weights under every name, also from future releases.
        superseded_by: Your release or pin that replaces it, written in the same way.
        node: Your node: its address or configuration file. Default: ``GLASSLOG_NODE``, then the context's.
        token_file: The node's token, if ``node`` is an address.
        policy: The trust policy that the log must satisfy. Default: ``GLASSLOG_POLICY``, then the context's.
        log: Where to read the log, such as the node's data folder. Default: the node.
        dry_run: Send nothing; return what the withdrawal would do.
        waive: The IDs of findings of the pre-submission check to ignore.
        timeout: How many seconds to wait for the validators.
        confirm: Called with what the withdrawal would do. Nothing is sent unless it returns true.

    Returns:
        The withdrawal as it was found in the log afterwards, with the releases and models that it concerns.

    Raises:
        OperatingError: WITHDRAW-nn; GATE-nn; CLIENT-nn; PUBLISH-08 it was not published in time.

    Example:
        >>> glasslog.withdraw("smol-sums@1", reason="safety", dry_run=True).releases
        ('smol-sums@1',)
    """
    with adapting_next_steps(), translate_errors(), as_operating(), ExitStack() as stack:
        checked, waivers = _check_reason(reason, weights=weights), read_waivers(waive)
        make_request = partial(_check_request, release, checked, description, superseded_by, weights=weights)
        request = None if is_source(release) else make_request()
        if (target := resolve_node(node)) is None:
            refuse("CLIENT-03", "no node is given", "add --node with your node's config.toml, or add a context")
        session = open_session(stack, target, token_file, log, policy, timeout)
        session.open()
        copies: Sequence[PinCopy] = ()
        if request is None and not _is_released(session.own, release):
            planned, result = _plan_pins(session.own, release, checked, description, superseded_by, weights=weights)
            statement, copies = planned.statement, planned.copies
        else:
            statement, result = _plan(session.own, request or make_request())
        if not result.is_new:
            return _repeat(session, result, dry_run=dry_run)
        for each in (statement, *(copy.statement for copy in copies)):
            GATE.check([encode_statement(each, NEWEST)], waivers)
        if dry_run:
            return replace(result, log_index=None)
        if confirm is not None and not confirm(result):
            refuse("WITHDRAW-03", "the withdrawal was not confirmed, and nothing was sent")
        return replace(result, log_index=_send(session, statement, copies, result, waivers))


def _check_reason(reason: str, *, weights: bool) -> WithdrawalReason:
    if reason not in REASONS:
        refuse("WITHDRAW-01", f"{quote(reason)} is not a reason for a withdrawal", f"use one of {', '.join(REASONS)}")
    if weights and reason in NOT_FOR_CAUSE:
        causes = ", ".join(each for each in REASONS if each not in NOT_FOR_CAUSE)
        fact = f"the reason {reason} concerns one release, not its weights"
        refuse("WITHDRAW-01", fact, f"withdraw only the release, or use one of {causes}")
    return cast("WithdrawalReason", reason)


def _check_request(
    release: str, reason: WithdrawalReason, description: str | None, superseded_by: str | None, *, weights: bool
) -> _Request:
    name, version = _split_title(release)
    return _Request(
        name=name,
        version=version,
        reason=reason,
        description=description or None,
        weights=weights,
        successor=None if superseded_by is None else _split_title(superseded_by),
    )


def _split_title(text: str) -> tuple[str, str]:
    name, version = split_name(text)
    if not name or not version or not is_text(text):
        refuse(
            "WITHDRAW-01",
            f"{quote(text)} is not NAME@VERSION",
            "give the name and version that you published, or a pinned source",
        )
    return name, version


def _is_released(own: OwnEntries, text: str) -> bool:
    """Return whether an argument is the author's release. That goes before a pin, as a name may look like a URI."""
    name, version = split_name(text)
    return version is not None and bool(list_version(own.make_claims(own.find_names([name])), name, version))


def _plan_pins(
    own: OwnEntries,
    text: str,
    reason: WithdrawalReason,
    description: str | None,
    successor: str | None,
    *,
    weights: bool,
) -> tuple[PinWithdrawal, WithdrawResult]:
    """Return the withdrawal of a source's pins, and its effect."""
    wanted = Withdrawal(target=Resource(name="pin"), reason=reason, since=today(), description=description or None)
    planned, lookup = plan_pins(own, text, wanted, successor), require_lookup(own)
    if weights:
        step = "leave it out: with this reason, the withdrawal applies to all your pins of the same weights"
        refuse("WITHDRAW-01", "--weights is for a release, not for a pin", step)
    dependents, has_all = find_pin_dependents(lookup, planned.affected, own)
    last = planned.targets[-1].predicate
    copies = tuple(map(_describe_copy, planned.copies))
    result = (partial(VetoResult, copies=copies) if copies else WithdrawResult)(
        name=last.source,
        version=(last.commit or "") if split_source(text)[1] else "",
        publisher=own.author,
        reason=reason,
        releases=(),
        still_valid=tuple(dict.fromkeys(pin.predicate.address for pin in planned.still_valid)),
        dependents=tuple(dependents),
        has_all_dependents=has_all and planned.is_complete,
        is_new=planned.log_index is None or bool(copies),
        log_index=planned.log_index,
        checked_with_policy=lookup.trusted is not None,
        statement=json.loads(to_json(planned.statement)),
        pins=tuple(dict.fromkeys(pin.predicate.address for pin in planned.affected)),
    )
    return planned, result


def _describe_copy(copy: PinCopy) -> dict[str, Any]:
    pin = copy.original
    return {"pin": pin.predicate.address, "pinned_by": pin.author, "statement": json.loads(to_json(copy.statement))}


def _plan(own: OwnEntries, request: _Request) -> tuple[Statement, WithdrawResult]:
    """Return the withdrawal, and its effect as the verdict function would see it once it is logged."""
    lookup = own.lookup
    assert lookup is not None, "the session has opened the log"
    entries = own.find_names([request.name, *(request.successor or ())[:1]])
    claims = own.make_claims(entries)
    releases = _find_version(claims, own.author, request.name, request.version)
    successor = None if request.successor is None else _find_version(claims, own.author, *request.successor)[-1]
    targets = _list_targets(releases, request)
    statement = _make_statement(targets, successor, request)

    logged = _find_logged(claims, targets, Withdrawal.read(statement))
    if logged is None:
        (pending,) = make_pending_entries([statement], own.author, lookup)
        claims, index = own.make_claims([*entries, pending]), pending.index
    else:
        statement, index = claims.statement(logged), logged.index
    if logged is None and successor is not None and list_withdrawals(claims, successor.release):
        fact = f"the successor {successor.title} is withdrawn, or this withdrawal would also apply to it"
        refuse("WITHDRAW-01", fact, "name a release with other files, or no successor")
    affected, still_valid = _sort_releases(claims, releases, index)
    dependents, has_all = find_dependents(lookup, [released.model for released in releases])
    result = WithdrawResult(
        name=request.name,
        version=request.version,
        publisher=own.author,
        reason=request.reason,
        releases=affected,
        still_valid=still_valid,
        dependents=tuple(dependents),
        has_all_dependents=has_all,
        is_new=logged is None,
        log_index=None if logged is None else logged.index,
        checked_with_policy=lookup.trusted is not None,
        statement=json.loads(to_json(statement)),
    )
    return statement, result


def _sort_releases(
    own: Claims, targets: Sequence[LoggedRelease], index: int
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the releases that the withdrawal at a log index applies to, and those of the same weights that stay."""
    weights, affected, valid = {released.model.weights for released in targets}, list[str](), list[str]()
    for released in list_releases(own):
        title, withdrawals = "@".join(released.name_and_version), list_withdrawals(own, released.release)
        if any(withdrawal.index == index for withdrawal in withdrawals):
            affected.append(title)
        elif not withdrawals and released.release.disowned_at is None and released.model.weights in weights:
            valid.append(title)
    return tuple(dict.fromkeys(affected)), tuple(dict.fromkeys(valid))


def _find_version(own: Claims, author: str, name: str, version: str) -> list[LoggedRelease]:
    """Return a version's releases in log order, without retracted ones unless it has no others."""
    found = list_version(own, name, version)
    if not found:
        titles = dict.fromkeys(each.title for each in list_releases(own) if each.name_and_version[0] == name)
        step = f"check the name and the context: {author} has released nothing named {quote_name(name)}"
        if titles:
            step = f"name one of its releases, such as {', '.join(list(titles)[-_VERSIONS_LISTED:])}"
        refuse("WITHDRAW-02", f"{author} has not released {quote_title(name, version)}", step)
    return [released for released in found if not own.is_retracted(released.release)] or found


def _list_targets(releases: Sequence[LoggedRelease], request: _Request) -> list[Claim[Predicate]]:
    """Return the attestations to name. Withdrawing a model attestation for cause withdraws its weights (VD2)."""
    return [released.model if request.weights else released.release for released in releases]


def _make_statement(
    targets: Sequence[Claim[Predicate]], successor: LoggedRelease | None, request: _Request
) -> Statement:
    title, ids = f"{request.name}@{request.version}", dict.fromkeys(target.id for target in targets)
    withdrawal = Withdrawal(
        target=Resource(digest={STATEMENT: targets[-1].id}),
        reason=request.reason,
        since=today(),
        superseded_by=None if successor is None else Resource(digest={STATEMENT: successor.release.id}),
        description=request.description,
    )
    return withdrawal.statement(*(Subject(title, {STATEMENT: identifier}) for identifier in ids))


def _find_logged(own: Claims, targets: Sequence[Claim[Predicate]], wanted: Withdrawal) -> Claim[Withdrawal] | None:
    """Return a logged withdrawal of all the targets that says at least as much, so that a rerun logs nothing twice."""
    for logged in own.withdrawing(targets[0]):
        if says_as_much(logged.predicate, wanted) and all(logged in own.withdrawing(target) for target in targets):
            return logged
    return None


def _send(
    session: LogSession,
    statement: Statement,
    copies: Sequence[PinCopy],
    planned: WithdrawResult,
    waivers: frozenset[str],
) -> int:
    """Submit the withdrawal unless it is logged, and then the copies. Return its log index once it applies."""
    identifier, index = statement_id(statement), planned.log_index
    if index is None:
        earlier = _list_logged(session.own, identifier)
        _submit(session, [statement], waivers)
        index = next((each for each in _list_logged(session.own, identifier) if each not in earlier), None)
    if index is None:
        _refuse_missing(session, planned)
    if copies:  # only now, because a copy without its withdrawal would be an approval
        _submit(session, [copy.statement for copy in copies], waivers)

    own, works = _find_withdrawn(session.own, planned)
    withdrawn = {work.id for work in works if any(each.index == index for each in list_withdrawals(own, work))}
    if not withdrawn or any(copy.id not in withdrawn for copy in copies):
        _refuse_missing(session, planned)
    return index


def _list_logged(own: OwnEntries, identifier: bytes) -> tuple[int, ...]:
    return tuple(entry.index for entry in own.find([identifier], [Withdrawal, Pin]) if entry.id == identifier)


def _submit(session: LogSession, statements: Sequence[Statement], waivers: frozenset[str]) -> None:
    # An identical attestation may be in the log without effect: disowned, or from before a release was corrected.
    by_id = {statement_id(statement): statement for statement in statements}
    pending = [PlannedAttestation(each, key, None, _list_logged(session.own, key)) for key, each in by_id.items()]
    try:
        session.send(pending, as_is=False, waivers=waivers)
    except OperatingError as error:
        if error.code != "LOOKUP-04":
            raise
        fact = f"the withdrawal was sent and the node reports it as published, but it is not confirmed: {error.fact}"
        step = "run the same command again with a current copy of the log; it logs nothing twice"
        refuse("WITHDRAW-04", fact, step + _AFTER_RESTORE)


def _repeat(session: LogSession, logged: WithdrawResult, *, dry_run: bool) -> WithdrawResult:
    """Return a withdrawal that is already logged. An earlier run may have failed only at the witnesses."""
    if not dry_run:
        session.await_witnesses()
    return logged


def _refuse_missing(session: LogSession, planned: WithdrawResult) -> NoReturn:
    what = "pin" if planned.pins else "release"
    fact = f"the node reports the withdrawal as published, but the log does not show it, so the {what} still verifies"
    refuse(
        "WITHDRAW-04", fact, f"see why with `{session.status_command}`, then run the same command again{_AFTER_RESTORE}"
    )


def _find_withdrawn(own: OwnEntries, planned: WithdrawResult) -> tuple[Claims, Sequence[Claim[Predicate]]]:
    """Search the log again for the pins or the release that a withdrawal is about."""
    if planned.pins:
        history = PinHistory.read(own, planned.name, *(split_source(address)[0] for address in planned.pins))
        return history.claims, history.pins
    claims = own.make_claims(own.find_names([planned.name]))
    return claims, [_find_version(claims, own.author, planned.name, planned.version)[-1].release]
