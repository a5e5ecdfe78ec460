"""What a mirror keeps of a network's changes: who approved each, and what leads over it (specs/mirror.md, P10)."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import pairwise

from glasslog.audit.trusted import TrustedTiles
from glasslog.bundle.making import read_tenures
from glasslog.change.deciding import check_approvals
from glasslog.change.decision import decode_decision
from glasslog.change.tenure import Tenure, Tenures, list_signing
from glasslog.entry import Genesis, decode_leaf
from glasslog.errors import MissingError, ProofError, ProtocolError
from glasslog.light.epochs import HANDOVER_BYTES_MAX, Epoch, HandOver, change_path, hand_over_path, judge_note
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog.policy import Policy, make_policy
from glasslog_host.log_folder import LogFolder
from glasslog_reader.sources import Upstream
from glasslog_reader.sources.reader import SourceReader
from glasslog_reader.sources.tlog import TilesFolder


@dataclass(frozen=True)
class Epochs:
    """The epochs of a mirrored log, from its verified leaves; ``tenures`` is empty during the first epoch."""

    genesis: Genesis
    tenures: Tenures

    def policy_of(self, tenure: Tenure) -> Policy:
        """Return the trust policy of an epoch's members."""
        return make_policy(self.genesis.origin, self.genesis.network, tenure.members)

    def choose_policy(self, size: int, present: Policy) -> Policy:
        """Return the trust policy for a checkpoint of this size: ``present``, or that of an earlier epoch."""
        signing = list_signing(self.tenures, size) if self.tenures else ()
        return present if not signing or signing[-1] is self.tenures[-1] else self.policy_of(signing[-1])


def copy_epochs(upstream: Upstream, folder: LogFolder, trusted: TrustedTiles) -> Epochs | None:
    """Copy the approvals and transition proofs of reconfigurations that the mirror lacks (P10).

    Returns None if reading the membership needs newer software; the log is mirrored anyway.

    Raises:
        ProofError: MIRROR-01, a file is not of this log.
        StoreError: MIRROR-06.
    """
    reader = SourceReader(TilesFolder(folder.path))
    genesis = decode_leaf(reader.entry(0) or b"")
    assert isinstance(genesis, Genesis), "the mirror was completed before"
    try:
        epochs = Epochs(genesis, read_tenures(reader, trusted.size))
    except MissingError:
        return None
    for before, after in pairwise(epochs.tenures):
        _copy_change(upstream, folder, before, after)
        _copy_hand_over(upstream, folder, trusted, epochs, (before, after))
    return epochs


def _copy_change(upstream: Upstream, folder: LogFolder, before: Tenure, after: Tenure) -> None:
    name = change_path(before.epoch)
    data = None if folder.read(name, MESSAGE_BYTES_MAX) is not None else upstream.approved(before.epoch)
    if data is not None:
        check_change(before, after, data)
        folder.put(name, data)


def check_change(before: Tenure, after: Tenure, data: bytes) -> None:
    """Verify the approved reconfiguration that ended an epoch. Raises ``ProofError`` MIRROR-01."""
    name = change_path(before.epoch)
    try:
        approved = decode_decision(data)
        check_approvals(approved.change, approved.approvals, before.members)
    except ProtocolError as error:
        raise _refuse(name, error) from error
    if approved.change != after.change:
        raise _refuse(name)


def _copy_hand_over(
    upstream: Upstream, folder: LogFolder, trusted: TrustedTiles, epochs: Epochs, around: tuple[Tenure, Tenure]
) -> None:
    """Copy an epoch transition proof. A proof without its closing checkpoint is fetched again, as that may follow."""
    before, after = around
    name = hand_over_path(before.epoch)
    known = folder.read(name, HANDOVER_BYTES_MAX)
    data = None if known is not None and HandOver.decode(known).closing else upstream.hand_over(before.epoch)
    if data is not None and data != known:
        check_hand_over(trusted, epochs, before, after, data)
        folder.put(name, data)


def check_hand_over(trusted: TrustedTiles, epochs: Epochs, before: Tenure, after: Tenure, data: bytes) -> None:
    """Require the proof of the transition between two epochs. Raises ``ProofError`` MIRROR-01."""
    name = hand_over_path(before.epoch)
    try:
        given = HandOver.decode(data)
        if given.closing:
            given.follow(Epoch(before.epoch, epochs.policy_of(before)), before.members.genesis_hash)
        stated = judge_note(given.opening, epochs.policy_of(after)).checkpoint
    except ProtocolError as error:
        raise _refuse(name, error) from error
    root = trusted.prefix(after.begins).root()
    if (stated.size, stated.root, given.members) != (after.begins, root, after.members.leaves()):
        raise _refuse(name)


def _refuse(name: str, error: ProtocolError | None = None) -> ProofError:
    why = "" if error is None else f": {error.fact} ({error.code})"
    return ProofError("MIRROR-01", f"{name} does not match the log that is served with it{why}")
