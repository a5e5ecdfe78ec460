"""Verify one proof bundle, and check in the log what a bundle cannot show (specs/protocol/witnessing.md, N9)."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from glasslog.bundle.verifier import Verified, verify_bundle
from glasslog.errors import ProofError, UndecidedError
from glasslog.trust.policy import select_validators
from glasslog_api.verify.bundle_subjects import FindName, describe_subject
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.trust_files import load_policy
from glasslog_reader.witnessing.witnessed_bundles import load_policy_for_bundles

if TYPE_CHECKING:
    from glasslog_reader.lookup import Lookup
    from glasslog_reader.searching.log_entry import Entry


class CheckedBundle(NamedTuple):
    """What a bundle proves, and in words what its attestation is about; None if the entry is not a public one."""

    verified: Verified
    about: str | None


def verify_single_bundle(data: bytes, policy: Path, log: str | None, max_age: float | None = None) -> CheckedBundle:
    """Verify a bundle. If the trust policy requires witnesses, its entry must be in the witnessed part of ``log``.

    Raises:
        UndecidedError: WITNESS-11, the witnesses are not shown to have seen the entry.
        ProtocolError: as ``verify_bundle``; BUNDLE-13, the log contradicts the bundle, or has withdrawn its entry.
        OperatingError: LOOKUP-04, the log is older than the bundle or than ``max_age``; as ``load_policy`` and
            ``open_lookup``.
    """
    trusted = load_policy(policy, witnesses=True)
    try:
        verified = verify_bundle(data, select_validators(trusted))
    except UndecidedError:
        if not log:
            raise
        verified = verify_bundle(data, load_policy_for_bundles(policy, log, [data]))
    if log is not None:
        return _check_in_log(verified, log, policy, max_age, is_witnessed=trusted.has_witnesses)
    if trusted.has_witnesses:
        fact = "the validators signed this bundle, but only the log shows whether your policy's witnesses did"
        raise UndecidedError("WITNESS-11", fact, "add --log with the log's address or a mirror")
    return _describe(verified, None)


def _describe(verified: Verified, find_name: FindName | None) -> CheckedBundle:
    if verified.statement is None:
        return CheckedBundle(verified, None)
    return CheckedBundle(verified, describe_subject(verified.statement, find_name))


def _check_in_log(
    verified: Verified, log: str, policy: Path, max_age: float | None, *, is_witnessed: bool
) -> CheckedBundle:
    """Check that a recent copy of the log has the entry, and that its author still stands by it."""
    # These are slow to import, and an offline check needs none of them.
    from glasslog_api.verify.rules.checkpoint_age import find_age_problem
    from glasslog_api.verify.search.log_search import is_current
    from glasslog_reader.log_view import LogView

    with LogView(log or refuse("VERIFY-06", "--log is empty", "give an address or a folder"), policy) as view:
        lookup = view.lookup
        if lookup.size < verified.size:
            sizes = f"{lookup.size:,} items, and the bundle shows {verified.size:,}"
            if is_witnessed:
                raise UndecidedError("WITNESS-11", f"the witnessed part of this copy of the log has {sizes}")
            refuse("LOOKUP-04", f"this copy of the log has {sizes}", "use a current node or mirror as --log")
        if not lookup.has_leaf(verified.index, verified.leaf):
            fact = f"the log and the bundle have different entries at log index {verified.index}"
            raise ProofError("BUNDLE-13", fact, "the log may have forked: compare the two with `glasslog log compare`")

        entry = lookup.entry(verified.index)
        if entry is not None:
            _check_credit(verified, entry)
            _check_standing(view.signed, entry)  # a withdrawal counts before any witness has cosigned it (N10)
        if not is_current(lookup) and (problem := find_age_problem(lookup.time_ms, max_age)) is not None:
            refuse("LOOKUP-04", problem.fact, problem.next_step)
        return _describe(verified, None if entry is None else partial(_find_name, lookup, entry))


def _find_name(lookup: Lookup, entry: Entry, digest: bytes, is_own: bool) -> str | None:
    """Return the kind and name of the first work with this ID or content, as ``FindName``."""
    from glasslog.claims.verdict.objections import describe_work
    from glasslog.predicates.dataset import Dataset
    from glasslog.predicates.model import Model
    from glasslog.predicates.pin import Pin
    from glasslog.predicates.release import Release
    from glasslog.predicates.training import TrainingRun
    from glasslog_reader.verdict_claims import VerdictStore

    kinds = (Model, Release, Pin, Dataset, TrainingRun)
    try:
        found = lookup.find([digest], types=kinds, author=entry.author_key, subjects_only=True)
        if not found and not is_own:
            found = lookup.find_by_members([digest], [Model, Dataset])
        named = next((each for each in found if digest in (*each.ids, *each.content_digests)), None)
        if named is None:
            return None
        claims = VerdictStore(lookup, [named], named.author_key).claims.everyone.trusting([named.author])
        work = claims.logged.at(named.index)
        return None if work is None else f"{describe_work(claims, work)} (log index {named.index})"
    except OperatingError:
        return None  # The verdict does not depend on a name, so a search that reaches a limit must not fail it.


def _check_credit(verified: Verified, entry: Entry) -> None:
    """Check that the log credits a publisher's entry, and that the publisher has not disowned it."""
    if verified.credit is None:
        return
    if entry.credit is None:
        fact = f"the entry at log index {entry.index} is not credited to {verified.author}: {entry.rejection}"
        raise ProofError("BUNDLE-13", fact)
    if entry.disowned_at is not None:
        fact = f"{entry.author} denies that it signed the entry at log index {entry.index}"
        raise ProofError("BUNDLE-13", f"{fact}, in the key set at log index {entry.disowned_at}")


def _check_standing(lookup: Lookup, entry: Entry) -> None:
    """Check that an attestation is not withdrawn, and that the key which signed it is not reported as stolen."""
    from glasslog.claims.index.file_listing import NO_DOWNLOAD
    from glasslog.claims.verdict.signer_checks import check_signer
    from glasslog.claims.verdict.withdrawal_checks import check_unreadable, check_withdrawals, weights_of
    from glasslog_reader.verdict_claims import VerdictStore

    store = VerdictStore(lookup, [entry], entry.author_key)
    claims = store.claims.effective().everyone.trusting([entry.author])
    work = claims.logged.at(entry.index)
    if work is None:
        return  # Only an attestation of a type that glasslog knows can be withdrawn.

    weights = weights_of(work)
    for objection in [*check_withdrawals(claims, work, weights, NO_DOWNLOAD), *check_signer(claims, work)]:
        if objection.is_final:
            fact = f"the attestation was logged at log index {entry.index}, but {objection.fact}"
            raise ProofError("BUNDLE-13", fact, "do not rely on it; leave out --log to show only that it was logged")
    for objection in check_unreadable(claims, work, weights, ()):
        raise UndecidedError("BUNDLE-13", objection.fact, f"upgrade glasslog, or ask {entry.author} what it means")
