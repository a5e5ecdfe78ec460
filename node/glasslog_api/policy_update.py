"""Update a trust policy: follow a log's epoch transition proofs (Y12), and choose the earlier epochs to keep (Y18)."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from pathlib import Path

from glasslog.claims.index.compromised_keys import is_reported, list_online_keys
from glasslog.errors import ProtocolError
from glasslog.light.epoch_transitions import Epoch, verify_checkpoint
from glasslog.light.errors import LightError
from glasslog.light.transition_search import follow_policy
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.trust.policy import POLICY_BYTES_MAX, EarlierEpoch, Policy, PolicyMember, make_policy, select_validators
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.query import DIGEST_ROLES
from glasslog_reader.sources import Upstream, open_source
from glasslog_reader.sources.entry_reader import SourceReader


def follow_epochs(log: str, policy: Policy) -> tuple[list[Epoch], int, int | None]:
    """Follow a log's epoch transition proofs from a policy.

    The last epoch's validators must have signed the checkpoint.

    Return the epochs reached, the end time of the policy's epoch, and the log's current epoch if no proof leads to it.
    """
    try:
        with open_source(log) as source:
            present = SourceReader(source).read_epoch()
            epochs, ended = follow_policy(policy, source, present, source.checkpoint())
            _require_present(log, source, epochs)
            unreached = present if present > 1 and source.hand_over(present - 1) is None else None
    except LightError as error:
        raise OperatingError(error.code, f"{log}: {error.fact}", error.next_step) from error
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, error.next_step) from error
    return epochs, ended, unreached


def _require_present(log: str, source: Upstream, epochs: list[Epoch]) -> None:
    note = source.checkpoint()
    if note is None:
        return  # no checkpoint is published that could contradict the policy
    refusals: list[LightError] = []
    for epoch in epochs[-2:]:  # the copy may have been made exactly at the end of an epoch
        try:
            verify_checkpoint(note, epoch.policy)
        except LightError as error:
            refusals.append(error)
        else:
            return
    fact = (
        f"{log} is not signed by the validators that your policy and its epoch transition proofs lead to: "
        f"{refusals[-1].fact}"
    )
    refuse("TRUST-03", fact)


def review_earlier_epochs(
    log: str, path: Path, before: Policy, after: Policy, *, adds_all: bool
) -> tuple[Policy, dict[int, str]]:
    """Return the updated policy with those earlier epochs that are safe to keep, and why each other one is left out.

    ``before`` is the policy at ``path``, and ``after`` its update. ``adds_all`` also adds the epochs before it.
    """
    kept, left_out = {epoch.number: epoch for epoch in after.earlier}, dict[int, str]()
    if not (kept or adds_all):
        return after, left_out
    try:
        with open_lookup(log, path, needs_witnesses=False) as lookup:
            if adds_all:
                kept |= _list_ended(lookup, after)
            left_out = {number: why for number, why in _find_unsafe(lookup).items() if number in kept}
    except OperatingError as error:
        if adds_all:
            raise
        why = f"the log cannot be searched for compromised keys: {error.fact} ({error.code})"
        left_out = {number: why for number, epoch in kept.items() if epoch not in before.earlier}
    earlier = [kept[number] for number in sorted(kept.keys() - left_out.keys())]
    while len((reviewed := replace(after, earlier=tuple(earlier))).format()) > POLICY_BYTES_MAX and earlier:
        left_out[earlier.pop(0).number] = f"a trust policy has at most {POLICY_BYTES_MAX:,} bytes"
    return reviewed, dict(sorted(left_out.items()))


def _list_ended(lookup: Lookup, policy: Policy) -> dict[int, EarlierEpoch]:
    """Return the log's ended epochs by number. The verified checkpoint commits to their members."""
    bft = select_validators(policy).bft()
    return {
        old.epoch: EarlierEpoch(old.epoch, new.begins, make_policy(bft.origin, bft.network, old.members).bft().members)
        for old, new in pairwise(lookup.epochs)
    }


def _find_unsafe(lookup: Lookup) -> dict[int, str]:
    """Return the ended epochs whose keys may have signed, or may yet sign, another history, each with the reason."""
    validators = {member for epoch in lookup.epochs[:-1] for member in epoch.members.validators}
    keys = frozenset(key for member in validators for key in list_online_keys(member))
    limited = lookup.limit_to(member.name for member in validators)
    found = limited.find_by_members(keys, [CompromiseNotice], DIGEST_ROLES)
    notices = list(make_claims(found).everyone.every(CompromiseNotice))
    reported = {member for member in validators if is_reported(lookup.epochs, member, notices)}
    unsafe: dict[int, str] = {}
    for old, new in pairwise(lookup.epochs):
        if names := [member.name for member in old.members.validators if member in reported]:
            unsafe[old.epoch] = f"a key of {' and '.join(names)} was reported as compromised"
        elif new.change is not None and new.change.by_copies:
            unsafe[old.epoch] = "a repair ended it, which may have dropped entries that its validators had signed"
    return unsafe


def compare_epochs(before: Epoch, after: Epoch) -> dict[str, object]:
    """Return the changes in validators and keys from one epoch to the next, as JSON fields."""
    old, new = ({member.name: member for member in epoch.policy.bft().members} for epoch in (before, after))
    both = [(old[name], new[name]) for name in sorted(old.keys() & new.keys())]
    return {
        "epoch": after.number,
        "begins": after.begins,
        "joined": sorted(new.keys() - old.keys()),
        "left": sorted(old.keys() - new.keys()),
        "renewed": [earlier.name for earlier, later in both if _keys(earlier) != _keys(later)],
        "validators": len(new),
        "quorum": after.policy.bft().quorum,
    }


def _keys(member: PolicyMember) -> tuple[bytes, ...]:
    return member.log, member.ed25519, member.mldsa44
