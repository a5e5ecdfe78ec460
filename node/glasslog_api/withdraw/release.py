"""``glasslog.withdraw``: withdraw a release, a dataset or pins (specs/guides/labs/withdraw-a-model.md)."""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field, fields, replace
from typing import Any, NoReturn, cast, get_args

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import LoggedRelease, list_releases_of, list_version
from glasslog.claims.index.typed_attestation import Claim, key_title
from glasslog.claims.index.withdrawals import is_for_cause, list_withdrawals
from glasslog.encoding.statement import Statement, encode_statement, to_json
from glasslog.gate.rejections_and_waivers import Waive, make_waiver, read_waivers
from glasslog.gate.submission_check import GATE
from glasslog.predicates.base import Predicate, Subject, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, STATEMENT, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.withdrawal import NOT_FOR_CAUSE, Withdrawal, WithdrawalReason
from glasslog.text.durations import format_duration
from glasslog.text.quoting import quote_name, quote_title
from glasslog_api.arguments import StrPath, is_text, translate_errors
from glasslog_api.pin.history import PinHistory
from glasslog_api.publish.author_search import AuthorSearch, split_author
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.plan import today
from glasslog_api.publish.submission import (
    TIMEOUT_SECONDS,
    LogSession,
    PlannedAttestation,
    adapting_next_steps,
    open_session,
)
from glasslog_api.verify.rules.requirements import split_name
from glasslog_api.withdraw.datasets import NamedDatasets, OwnDatasets, describe_dataset, offer_roots, root_of
from glasslog_api.withdraw.dependents import Dependent, find_dataset_users, find_dependents
from glasslog_api.withdraw.pins import (
    NamedPins,
    find_pins,
    find_successor,
    is_source,
    plan_pins,
    says_as_much,
    split_source,
)
from glasslog_api.withdraw.stopped import as_release, find_stopped, list_related
from glasslog_api.withdraw.veto import PinCopy, choose_releases, list_foreign_releases, name_release
from glasslog_artifacts.files.locations import is_index_url
from glasslog_host.advice import python_interface
from glasslog_host.contexts import resolve_node
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.text_files import quote

REASONS: tuple[str, ...] = get_args(WithdrawalReason)
_VERSIONS_LISTED = 10

_AFTER_RESTORE = "; if a restore of the log lost your entries as a publisher, get a new signing key first"
_UNREAD_TARGET_STEP = (
    "take its id from a proof, the output of publish or any copy of the log, and run glasslog attest withdrawal "
    "--target ID --reason REASON --since DAY --wait"
)
_REPAIR_STEP = "; then follow specs/guides/runbooks/damaged-disk.md"


@dataclass(frozen=True, slots=True, kw_only=True)
class WithdrawResult:
    """A withdrawal, or what a withdrawal would do.

    Attributes:
        name: The model's or dataset's name, or the source of the pins.
        version: The release's or dataset's version, or the commit of the pins if one was named; otherwise empty.
        publisher: The member or publisher who withdraws it.
        reason: The reason.
        releases: Each ``NAME@VERSION`` of that publisher that ``verify`` refuses because of this withdrawal, and
            each ``AUTHOR/NAME@VERSION`` of another author that it stops for readers who accept that publisher.
        still_valid: Its other releases of the same weights, or other pins of these or of the source, which stay valid.
            For cause, also other authors' releases with the same name and version, which have other weights.
        dependents: The logged models that were made from these weights or data, including their students.
        has_all_dependents: False if a search reached its limit or met a damaged entry, so that there may be more of
            these, and of other authors' releases and pins.
        is_new: False if the log already had such a withdrawal, so that nothing is sent.
        log_index: Where the withdrawal was found in the log; None if it has not been sent.
        checked_with_policy: Whether that log satisfied a trust policy. Without one, the node's own copy is trusted.
        statement: The in-toto statement as JSON values: exactly what is public.
        pins: Each ``SOURCE[@COMMIT]`` whose pin is withdrawn or, if it is another author's, stopped in the same way.
        datasets: Each withdrawn dataset attestation: its ``name``, ``version``, ``records_root`` and ``log_index``.
        possible_copies: In the same form, that publisher's other datasets of the same size, which stay valid although
            they may have the same files under another secret. Comparing two datasets needs both their indexes.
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
    datasets: tuple[dict[str, Any], ...] = ()
    possible_copies: tuple[dict[str, Any], ...] = ()

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values, as ``glasslog withdraw --json`` prints it."""
        return asdict(self)


@dataclass(frozen=True, slots=True, kw_only=True)
class VetoResult(WithdrawResult):
    """A withdrawal that logs ``copies`` of other authors' pins, or any veto of a release.

    Each copy has its ``statement``, and either ``pin`` and ``pinned_by`` or ``release`` and ``released_by``.
    """

    copies: tuple[dict[str, Any], ...] = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Request:
    reason: WithdrawalReason
    description: str | None
    weights: bool
    successor: str | None

    @property
    def is_for_cause(self) -> bool:
        return self.reason not in NOT_FOR_CAUSE

    def make_withdrawal(self, target: bytes, successor: bytes | None) -> Withdrawal:
        return Withdrawal(
            target=Resource(digest={STATEMENT: target}),
            reason=self.reason,
            since=today(),
            superseded_by=None if successor is None else Resource(digest={STATEMENT: successor}),
            description=self.description,
        )


@dataclass(frozen=True, slots=True)
class _Plan:
    """A withdrawal, its effect, and the copies to log after it.

    ``sources`` are those of the pins that it names, and ``records_root`` is that of a dataset that it names.
    """

    statement: Statement
    result: WithdrawResult
    copies: Sequence[PinCopy] = ()
    sources: Sequence[str] = ()
    records_root: bytes | None = None


@python_interface()
def withdraw(  # noqa: PLR0913  keyword arguments, one for each option of the command
    release: str | os.PathLike[str],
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
    """Withdraw your release, pins or dataset. A withdrawal is public and final.

    ``verify`` with a log refuses a withdrawn release or pin, and a model whose source is withdrawn for cause.

    For cause, it also vetoes other authors' pins of the source, or another author's release: it withdraws copies of
    them, and then logs the copies.

    Args:
        release: The release, as ``NAME@VERSION``; or a pinned source, such as ``hf://ORG/NAME[@COMMIT]``.
            ``AUTHOR/`` before either says whose it is. Or your dataset: its local files, its index, its attestation's
            file, id or log index, its records root, or ``NAME[@VERSION]``.
        reason: ``error`` or ``superseded``; or, to object to the files themselves, ``safety``, ``rights``,
            ``consent-revoked``, ``order``, ``contamination`` or ``other``.
        description: An explanation for the model's users.
        weights: Withdraw its weights under every name, also from future releases.
        superseded_by: Your release, pin or dataset that replaces it, written in the same way.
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
        request = _Request(reason=checked, description=description or None, weights=weights, successor=superseded_by)
        if (target := resolve_node(node)) is None:
            refuse("CLIENT-03", "no node is given", "add --node with your node's config.toml, or add a context")
        session = open_session(stack, target, token_file, log, policy, timeout)
        if session.publisher is None:  # a sponsor is not a publisher's own node, and could hide entries in this way
            session.skipped = set()
        session.skipped_stubs = set()  # an order about one entry must never keep an author from withdrawing
        session.open()
        plan = _plan_despite_gaps(session, os.fspath(release), request)
        result = plan.result
        if not result.is_new:
            return _repeat(session, result, dry_run=dry_run)
        for each in (plan.statement, *(copy.statement for copy in plan.copies)):
            GATE.check([encode_statement(each)], waivers)
        if dry_run:
            return replace(result, log_index=None)
        if confirm is not None and not confirm(result):
            refuse("WITHDRAW-03", "the withdrawal was not confirmed, and nothing was sent")
        return replace(result, log_index=_send(session, plan, waivers))


def _check_reason(reason: str, *, weights: bool) -> WithdrawalReason:
    if reason not in REASONS:
        refuse("WITHDRAW-01", f"{quote(reason)} is not a reason for a withdrawal", f"use one of {', '.join(REASONS)}")
    if weights and reason in NOT_FOR_CAUSE:
        causes = ", ".join(each for each in REASONS if each not in NOT_FOR_CAUSE)
        fact = f"the reason {reason} concerns one release, not its weights"
        refuse("WITHDRAW-01", fact, f"withdraw only the release, or use one of {causes}")
    return cast("WithdrawalReason", reason)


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
    return version is not None and bool(list_version(own.claims, name, version))


def _plan_despite_gaps(session: LogSession, text: str, request: _Request) -> _Plan:
    """Return the withdrawal of what an argument means, as far as the readable entries of the log show it."""
    try:
        plan = _plan_logged_or_waiting(session, text, request)
    except OperatingError as error:
        if (gaps := _describe_gaps(session)) and error.code == "WITHDRAW-02":
            step = _UNREAD_TARGET_STEP + (_REPAIR_STEP if session.skipped else "")
            error.reword(lambda fact: f"{fact}, unless that is among {gaps}", lambda _step: step)
        raise
    if not (gaps := _describe_gaps(session)):
        return plan
    when = "once the log is repaired" if session.skipped else "with a complete copy of the log as --log"
    logging.getLogger().warning(
        "warning: the withdrawal cannot take account of %s. Run the same command again %s", gaps, when
    )
    return replace(plan, result=replace(plan.result, has_all_dependents=False))


def _describe_gaps(session: LogSession) -> str:
    """Name the entries that the searches have skipped; empty if there are none."""
    gaps = {"damaged": session.skipped, "withheld": session.skipped_stubs}
    return " and ".join(
        f"the log's {kind} entries ({len(indices):,}, from log index {min(indices)})"
        for kind, indices in gaps.items()
        if indices
    )


def _plan_logged_or_waiting(session: LogSession, text: str, request: _Request) -> _Plan:
    """Return the withdrawal of what an argument means, which may be a release that waits for the byte budget (S12)."""
    search = AuthorSearch(session.own)
    wait = session.read_budget_wait()
    name, version = split_name(text)
    if wait and version and is_text(text) and not _is_released(session.own, text):
        waiting = session.find_waiting_release(name, version)
        if waiting is not None:
            return _plan_waiting_release(search, name, version, waiting, request)
    try:
        return _plan(search, text, request)
    except OperatingError as error:
        if wait and error.code == "WITHDRAW-02":
            caveat = f"unless that is among the entries that wait up to {format_duration(wait)} for the byte budget"
            by_id = "for a waiting attestation, give its id to `glasslog attest withdrawal --target`"
            error.reword(lambda fact: f"{fact}, {caveat}", lambda step: f"{step}; {by_id}")
        raise


def _plan_waiting_release(search: AuthorSearch, name: str, version: str, release: bytes, request: _Request) -> _Plan:
    """Return the withdrawal of a release that is not logged yet. The node logs that release first."""
    title = f"{name}@{version}"
    if request.weights:
        fact = f"{quote(title)} still waits for the node's byte budget, so its weights are not known yet"
        refuse("WITHDRAW-01", fact, "run this command without --weights, which logs the release, and then with it")
    successor = None if request.successor is None else _find_version(search.own, *_split_title(request.successor))[-1]
    withdrawal = request.make_withdrawal(release, None if successor is None else successor.release.id)
    statement = withdrawal.statement(Subject(title, {STATEMENT: release}))
    result = _start_result(search, request, statement, None, ())  # nobody can have cited it yet
    return _Plan(statement, replace(result, name=name, version=version, releases=(title,)))


def _plan(search: AuthorSearch, text: str, request: _Request) -> _Plan:
    """Return the withdrawal of what an argument means: the author's release or dataset, pins, or another's release."""
    if not is_text(text):
        _split_title(text)  # refuses it
    own, (author, rest) = search.own, split_author(text)
    if author is not None and search.lookup.identify(author) == own.key and not _is_released(own, text):
        author, text = None, rest
    if _is_released(own, text):
        return _plan_release(search, *_split_title(text), request)
    if not is_source(rest) or text.startswith((f"{RECORDS}:", f"{STATEMENT}:")) or is_index_url(text):
        return _plan_dataset_or_veto(search, text, request)
    try:
        found = find_pins(search, rest, is_veto=request.is_for_cause, author=author)
    except OperatingError as error:
        # A name such as llama:8b looks like a source.
        if error.code != "WITHDRAW-02":
            raise
        if not choose_releases(search, text) and not OwnDatasets(search, text).list_titled(text):
            raise
        return _plan_dataset_or_veto(search, text, request)
    if request.weights:
        step = "leave it out: with this reason, the withdrawal applies to all your pins of the same weights"
        refuse("WITHDRAW-01", "--weights is for a release, not for a pin", step)
    successor = None if request.successor is None else find_successor(search, request.successor).id
    return _plan_pins(search, found, request, successor, has_commit=bool(split_source(rest)[1]))


def _plan_dataset_or_veto(search: AuthorSearch, text: str, request: _Request) -> _Plan:
    """Return the withdrawal of the author's dataset, or the veto of another author's release."""
    datasets = OwnDatasets(search, text)
    if releases := choose_releases(search, text):
        titled = datasets.list_titled(text)
        if not titled:
            return _plan_veto(search, releases, request)
        if request.is_for_cause:  # another author's choice of a name must not decide what is withdrawn
            fact = f"{quote(text)} can mean your dataset or the release by {releases[-1].author}"
            step = f"name the release as {name_release(releases[-1])}, or the dataset by {offer_roots(titled)}"
            refuse("WITHDRAW-01", fact, step)
    found = datasets.find(is_for_cause=request.is_for_cause)
    if found is None:
        if split_name(text)[1] is None:
            fact = f"{quote(text)} is not NAME@VERSION, a file, or the name of a dataset of {search.own.author}"
            refuse("WITHDRAW-01", fact, "give the name and version that you published, or a dataset's files or index")
        _refuse_unknown(search.own, *_split_title(text))
    return _plan_datasets(search, found, request)


def _plan_veto(search: AuthorSearch, releases: Sequence[LoggedRelease], request: _Request) -> _Plan:
    """Return the veto of another author's release. It always applies to the weights, so ``weights`` changes nothing."""
    own, last = search.own, releases[-1]
    if not request.is_for_cause:
        step = f"to veto the release by {last.author}, withdraw it for cause, such as with --reason safety"
        refuse("WITHDRAW-02", f"{own.author} has not released {last.title}", step)
    successor = None
    if (text := request.successor) is not None and is_source(text) and not _is_released(own, text):
        successor = find_successor(search, text).id
    elif text is not None:
        name, version = _split_title(text)
        successor = _find_version(own, name, version)[-1].release.id
    plan = _plan_pins(search, NamedPins.for_releases(own, releases), request, successor, has_commit=False)
    name, version = last.name_and_version
    return replace(plan, result=replace(plan.result, name=name, version=version))


def _plan_pins(
    search: AuthorSearch, found: NamedPins, request: _Request, successor: bytes | None, *, has_commit: bool
) -> _Plan:
    planned = plan_pins(search, found, request.make_withdrawal(b"", successor))
    dependents = find_dependents(search, planned.stopped.contents)
    last, copies = planned.targets[-1].predicate, tuple(map(_describe_copy, planned.copies))
    result = replace(
        _start_result(search, request, planned.statement, planned.log_index, dependents),
        name=last.source,
        version=(last.commit or "") if has_commit else "",
        releases=planned.stopped.titles,
        still_valid=tuple(dict.fromkeys(pin.predicate.address for pin in planned.still_valid)),
        is_new=planned.log_index is None or bool(copies),
        pins=planned.stopped.addresses,
    )
    if copies or any(isinstance(copy.original, LoggedRelease) for copy in found.vetoed):
        result = VetoResult(copies=copies, **{each.name: getattr(result, each.name) for each in fields(result)})
    return _Plan(planned.statement, result, planned.copies, [pin.predicate.source for pin in planned.targets])


def _start_result(
    search: AuthorSearch, request: _Request, statement: Statement, index: int | None, dependents: Sequence[Dependent]
) -> WithdrawResult:
    """Return what every kind of withdrawal reports, once all searches are done. The caller adds what it applies to."""
    return WithdrawResult(
        name="",
        version="",
        publisher=search.own.author,
        reason=request.reason,
        releases=(),
        still_valid=(),
        dependents=tuple(dependents),
        has_all_dependents=search.is_complete,
        is_new=index is None,
        log_index=index,
        checked_with_policy=search.lookup.trusted is not None,
        statement=json.loads(to_json(statement)),
    )


def _describe_copy(copy: PinCopy) -> dict[str, Any]:
    original, statement = copy.original, json.loads(to_json(copy.statement))
    if isinstance(original, LoggedRelease):
        return {"release": "@".join(original.name_and_version), "released_by": original.author, "statement": statement}
    return {"pin": original.predicate.address, "pinned_by": original.author, "statement": statement}


def _plan_release(search: AuthorSearch, name: str, version: str, request: _Request) -> _Plan:
    """Return the withdrawal of the author's release, and its effect as the verdict function would see it."""
    own, replacement = search.own, None if request.successor is None else _split_title(request.successor)
    claims = own.claims
    releases = _find_version(own, name, version)
    successor = None if replacement is None else _find_version(own, *replacement)[-1]
    # Withdrawing a model attestation for cause withdraws its weights (VD2).
    targets: list[Claim[Predicate]] = [each.model if request.weights else each.release for each in releases]
    wanted = request.make_withdrawal(targets[-1].id, None if successor is None else successor.release.id)
    ids = dict.fromkeys(target.id for target in targets)
    statement = wanted.statement(*(Subject(f"{name}@{version}", {STATEMENT: identifier}) for identifier in ids))

    logged = _find_logged(claims, targets, wanted)
    if logged is None:
        claims, (pending,) = own.foresee(statement)
        withdrawal = cast("Claim[Withdrawal]", pending)
    else:
        withdrawal = logged
        statement = claims.statement(logged)
    if logged is None and successor is not None and list_withdrawals(claims, successor.release):
        fact = f"the successor {successor.title} is withdrawn, or this withdrawal would also apply to it"
        refuse("WITHDRAW-01", fact, "name a release with other files, or no successor")
    models = [released.model for released in releases]
    stopped = find_stopped(search, claims, withdrawal, models)
    dependents = find_dependents(search, [*models, *stopped.contents], models)
    # The user may have meant the release that another author logged under the same name.
    namesakes = list_foreign_releases(search, f"{name}@{version}") if request.is_for_cause else []
    others = [name_release(each) for each in namesakes if search.is_known(each.author)]
    spared = [*_list_spared(claims, models), *(title for title in others if title not in stopped.titles)]
    result = replace(
        _start_result(search, request, statement, None if logged is None else logged.index, dependents),
        name=name,
        version=version,
        releases=stopped.titles,
        still_valid=tuple(dict.fromkeys(spared)),
        pins=stopped.addresses,
    )
    return _Plan(statement, result)


def _plan_datasets(search: AuthorSearch, found: NamedDatasets, request: _Request) -> _Plan:
    """Return the withdrawal of the author's dataset, with the models that used it."""
    own = search.own
    targets = found.targets
    if request.weights:
        refuse("WITHDRAW-01", "--weights is for a release, not for a dataset", "leave it out")
    successor = None if request.successor is None else _find_later_dataset(search, request.successor, targets)
    # A root also names the attestations that the author makes of it later, which only a cause justifies.
    digests = dict.fromkeys(
        (RECORDS, root_of(each)) if request.is_for_cause else (STATEMENT, each.id) for each in targets
    )
    dataset = targets[-1].predicate
    subjects = [Subject(dataset.name, {algorithm: digest}) for algorithm, digest in digests]
    wanted = replace(request.make_withdrawal(b"", successor), target=Resource(digest=subjects[-1].digest))
    logged = _find_logged(own.claims, targets, wanted)
    statement = wanted.statement(*subjects) if logged is None else own.claims.statement(logged)
    dependents = find_dataset_users(search, targets)
    possible_copies = [
        each for each in found.possible_copies if not any(map(is_for_cause, own.claims.withdrawing(each)))
    ]
    result = replace(
        _start_result(search, request, statement, None if logged is None else logged.index, dependents),
        name=dataset.name,
        version=dataset.version or "",
        datasets=tuple(map(describe_dataset, targets)),
        possible_copies=tuple(map(describe_dataset, possible_copies)),
    )
    return _Plan(statement, result, records_root=root_of(targets[-1]))


def _find_later_dataset(search: AuthorSearch, text: str, targets: Sequence[Claim[Dataset]]) -> bytes:
    """Return the id of the author's dataset attestation that replaces the withdrawn ones."""
    found = OwnDatasets(search, text).find(is_for_cause=False)
    if found is None:
        fact = f"the successor {quote(text)} is not a dataset of {search.own.author}"
        refuse("WITHDRAW-02", fact, "attest the dataset first, or name no successor")
    successor = found.targets[-1]
    if successor in targets or search.own.claims.withdrawing(successor):
        fact = f"the successor {quote(text)} is withdrawn, or this withdrawal would also apply to it"
        refuse("WITHDRAW-01", fact, "name a dataset with other files, or no successor")
    return successor.id


def _list_spared(own: Claims, models: Sequence[Claim[Model]]) -> list[str]:
    """Return the author's releases of the same weights that stay valid."""
    weights = {model.weights for model in models}
    releases = filter(None, (as_release(own, work) for work in list_related(own, models)))
    return [
        "@".join(each.name_and_version)
        for each in releases
        if each.model.weights in weights
        and each.release.disowned_at is None
        and not list_withdrawals(own, each.release)
    ]


def _find_version(own: OwnEntries, name: str, version: str) -> list[LoggedRelease]:
    """Return a version's releases in log order, without retracted ones unless it has no others."""
    found = list_version(own.claims, name, version) or _refuse_unknown(own, name, version)
    return [released for released in found if not own.claims.is_retracted(released.release)] or found


def _refuse_unknown(own: OwnEntries, name: str, version: str) -> NoReturn:
    models = own.claims.of(Model, *key_title(name))
    releases = [each for model in models for each in list_releases_of(own.claims, model)]
    releases.sort(key=lambda each: each.release.index)
    titles = dict.fromkeys(each.title for each in releases)
    step = f"check the name, the version and the context: {own.author} has released nothing named {quote_name(name)}"
    if titles:
        step = f"name one of its releases, such as {', '.join(list(titles)[-_VERSIONS_LISTED:])}"
    refuse("WITHDRAW-02", f"{own.author} has not released {quote_title(name, version)}", step)


def _find_logged(own: Claims, targets: Sequence[Claim[Predicate]], wanted: Withdrawal) -> Claim[Withdrawal] | None:
    """Return a logged withdrawal of all the targets that says at least as much, so that a rerun logs nothing twice."""
    for logged in own.withdrawing(targets[0]):
        if says_as_much(logged.predicate, wanted) and all(logged in own.withdrawing(target) for target in targets):
            return logged
    return None


def _send(session: LogSession, plan: _Plan, waivers: frozenset[str]) -> int:
    """Submit the withdrawal unless it is logged, and then the copies. Return its log index once it applies."""
    statement, copies = plan.statement, plan.copies
    identifier, index = statement_id(statement), plan.result.log_index
    if index is None:
        earlier = _list_logged(session.own, identifier)
        # The target is the last copy. If a publisher has vetoed the same pin, it has logged an identical one, and the
        # node would take the target for a reference to that publisher's attestation.
        own_target = {make_waiver("GATE-07", copies[-1].id)} if copies else set[str]()
        _submit(session, [statement], waivers | own_target)
        index = next((each for each in _list_logged(session.own, identifier) if each not in earlier), None)
    if index is None:
        _refuse_missing(session, plan)
    if copies:  # only now, because a copy without its withdrawal would be an approval
        _submit(session, [copy.statement for copy in copies], waivers)

    own, works = _find_withdrawn(session.own, plan)
    withdrawn = {work.id for work in works if any(each.index == index for each in list_withdrawals(own, work))}
    if not withdrawn or any(copy.id not in withdrawn for copy in copies):
        _refuse_missing(session, plan)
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


def _refuse_missing(session: LogSession, plan: _Plan) -> NoReturn:
    what = "pin" if plan.result.name in plan.sources else "release"
    effect = "the dataset is not withdrawn" if plan.result.datasets else f"the {what} still verifies"
    fact = f"the node reports the withdrawal as published, but the log does not show it, so {effect}"
    refuse(
        "WITHDRAW-04", fact, f"see why with `{session.status_command}`, then run the same command again{_AFTER_RESTORE}"
    )


def _find_withdrawn(own: OwnEntries, plan: _Plan) -> tuple[Claims, Sequence[Claim[Predicate]]]:
    """Search the log again for the pins, the dataset or the release that a withdrawal names."""
    if plan.records_root is not None:
        return own.claims, own.claims.of(Dataset, RECORDS, plan.records_root)
    if plan.sources:
        history = PinHistory.read(own, *plan.sources)
        return history.claims, history.pins
    return own.claims, [_find_version(own, plan.result.name, plan.result.version)[-1].release]
