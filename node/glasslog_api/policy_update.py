"""Follow a log's epoch transition proofs from a trusted policy to the current validators (Y12)."""

from __future__ import annotations

from glasslog.errors import ProtocolError
from glasslog.light.epoch_transitions import Epoch, follow_policy, verify_checkpoint
from glasslog.light.errors import LightError
from glasslog.policy import Policy, PolicyMember
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader._sources import Upstream, open_source
from glasslog_reader._sources.entry_reader import SourceReader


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
