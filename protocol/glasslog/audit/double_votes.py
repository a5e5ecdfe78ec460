"""Find conflicting certificates in two nodes' archives, and who voted for both (auditing.md, AUDIT-23; A14).

Vote keys come from a log's own membership leaves, which are not trusted by themselves. A validator is named only if it
cosigned a root over those leaves with a key of the auditor's trust policy. Otherwise an attacker who controls a quorum
could create a log with invented vote keys under honest names.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations, takewhile

from glasslog.audit.fork_proof import Culprit, SignedCheckpoint, prove_prefix, read_tiles
from glasslog.audit.log_source import Archive, Source, estimate_epochs, read_genesis_leaves
from glasslog.consensus.equivocation_evidence import Evidence, fault_of, of_votes, verify_evidence
from glasslog.consensus.messages import Certificate, Proposal, VoteKind
from glasslog.consensus.vote_tally import Tally, votes_of
from glasslog.consensus.wire import decode_certificate, decode_proposal
from glasslog.crypto import merkle
from glasslog.crypto.identity import verify_ed25519
from glasslog.crypto.merkle import hash_leaves
from glasslog.errors import DecodeError, ProtocolError
from glasslog.ledger.membership import Membership, read_genesis
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership


@dataclass(frozen=True, slots=True)
class Voters:
    """A node's consensus archive, its epochs, and the validators whose cosignatures confirm those epochs' members."""

    label: str
    archive: Archive
    epoch_history: EpochHistory
    vouched: frozenset[str]


@dataclass(slots=True)
class VoteConflict:
    """The result of comparing two archives: validators that voted twice, and conflicting certificates."""

    culprits: list[Culprit] = field(default_factory=list[Culprit])
    unvouched: set[str] = field(default_factory=set[str])
    contradictions: list[str] = field(default_factory=list[str])


def read_voters(source: Source, signed: SignedCheckpoint | None) -> Voters | None:
    """Return a copy's archive and validators; None if it has no archive or its genesis is unreadable.

    ``signed`` is its checkpoint, which vouches for the membership leaves that are proven to be included in it.
    """
    archive = source.archive()
    if archive is None:
        return None
    epoch_history = () if signed is None else read_vouched_epochs(source, signed)
    if signed is not None and epoch_history:
        return Voters(source.label, archive, epoch_history, frozenset(signed.signers))
    try:
        founded = EpochMembership(read_genesis(read_genesis_leaves(source))[1])
    except ProtocolError, IndexError:
        return None  # that copy's own audit reports the reason
    return Voters(source.label, archive, estimate_epochs(source) or (founded,), frozenset())


def read_vouched_epochs(source: Source, signed: SignedCheckpoint) -> EpochHistory:
    """Return a log's epochs, stopping at the first whose members are not proven against the signed checkpoint."""
    leaves = read_genesis_leaves(source)
    if not leaves or not begins_with(source, signed, leaves):
        return ()
    try:
        epoch_history = estimate_epochs(source) or (EpochMembership(read_genesis(leaves)[1]),)
    except ProtocolError:
        return ()
    return tuple(takewhile(lambda epoch_info: _is_under(source, signed, epoch_info), epoch_history))


def _is_under(source: Source, signed: SignedCheckpoint, epoch_info: EpochMembership) -> bool:
    """Return whether an epoch's membership leaves are included in the checkpoint; True for the first epoch."""
    checkpoint, reader, leaves = signed.checkpoint, read_tiles(source), epoch_info.leaves
    try:
        for index, leaf in enumerate(leaves, epoch_info.begins - 1 - len(leaves)):
            checkpoint.verify_leaf(index, leaf, merkle.inclusion_proof(index, checkpoint.size, reader.subtree_hash))
    except ProtocolError, ValueError:  # it is above the checkpoint, or a tile is missing
        return False
    return True


def begins_with(source: Source, signed: SignedCheckpoint, leaves: Sequence[bytes]) -> bool:
    """Return whether the signed checkpoint's tree provably begins with these leaves."""
    checkpoint = signed.checkpoint
    if checkpoint.size < len(leaves):
        return False
    try:
        prefix, _ = prove_prefix(source, len(leaves), checkpoint.size, checkpoint.root)
    except ProtocolError:
        return False
    return prefix == merkle.root(hash_leaves(leaves))


def compare_votes(first: Voters, second: Voters) -> VoteConflict:
    """Compare two archives' certificates, from the view of their last common height on.

    A vote is valid only in its own epoch and network (A16), so each epoch is compared separately, and only if both
    archives have the same members in it.
    """
    found = VoteConflict()
    shared = [
        ours for ours, theirs in zip(first.epoch_history, second.epoch_history, strict=False) if _is_same(ours, theirs)
    ]
    if not shared:
        return found
    height = _last_common(first.archive, second.archive)
    last = None if height == 0 else _read_proposal(first.archive, height)
    tallies = {epoch_info.epoch: Tally(epoch_info.members, verify_ed25519, -1) for epoch_info in shared}
    vouched = first.vouched | second.vouched
    convicted: dict[tuple[str, str], Culprit] = {}
    for epoch_info in shared:
        if last is None or epoch_info.epoch >= last.epoch:
            start = last.view if last is not None and last.epoch == epoch_info.epoch else 0
            views = _gather(first, second, epoch_info.epoch, start)
            _compare_views(found, convicted, views, epoch_info.members, tallies[epoch_info.epoch], vouched)
    found.culprits += convicted.values()
    if all(_is_final_above(side, height, tallies) for side in (first, second)):
        found.contradictions.append(f"two different proposals for height {height + 1} are final by certificate")
    epoch = shared[0].epoch if last is None else min(last.epoch, shared[-1].epoch)
    if len(vouched) < shared[epoch - 1].members.quorum:
        found.contradictions.clear()  # the vote keys, and so the certificates, may be forged
    return found


def _is_same(first: EpochMembership, second: EpochMembership) -> bool:
    ours, theirs = first.members, second.members
    return (ours.genesis_hash, ours.leaves()) == (theirs.genesis_hash, theirs.leaves())


type _Views = dict[int, list[tuple[str, Certificate]]]


def _gather(first: Voters, second: Voters, epoch: int, start: int) -> _Views:
    """Return an epoch's distinct certificates by view, each with the label of the copy that has it."""
    views: _Views = {}
    for side in (first, second):
        for certificate in _certificates(side, epoch, start):
            kept = views.setdefault(certificate.view, [])
            if all(certificate != known for _, known in kept):
                kept.append((side.label, certificate))
    return views


def _compare_views(
    found: VoteConflict,
    convicted: dict[tuple[str, str], Culprit],
    views: _Views,
    membership: Membership,
    tally: Tally,
    vouched: frozenset[str],
) -> None:
    for _, kept in sorted(views.items()):
        is_reported = False
        kept.sort(key=lambda item: -item[1].kind)  # report conflicts of finalize certificates first
        for (label, first), (second_label, second) in combinations(kept, 2):
            for evidence in _find_evidence(membership, first, second):
                if evidence.accused in vouched:
                    culprit = _accuse(evidence, first.view, membership)
                    convicted.setdefault((culprit.name, culprit.offence), culprit)
                else:
                    found.unvouched.add(evidence.accused)
            if not is_reported and _contradict(first, second) and _are_valid(tally, first, second):
                is_reported = True
                found.contradictions.append(
                    f"{_name_view(membership, first.view)} has a {first.kind.name.lower()} certificate in {label} "
                    f"and a {second.kind.name.lower()} certificate in {second_label} that exclude one another"
                )


def _name_view(membership: Membership, view: int) -> str:
    return f"view {view}" if membership.epoch == 1 else f"view {view} of epoch {membership.epoch}"


def _certificates(side: Voters, epoch: int, start: int) -> Iterator[Certificate]:
    for encoded in side.archive.certificates(epoch, start - 1, None):
        try:
            certificate = decode_certificate(encoded)
        except ProtocolError:
            continue  # that copy's own audit reports it
        if certificate.epoch == epoch and certificate.view >= start:
            yield certificate


def _read_proposal(archive: Archive, height: int) -> Proposal:
    """Return a height's archived proposal, after checking it against its stored digest.

    Raises:
        DecodeError: The proposal is missing or malformed.
    """
    stored = archive.proposal(height)
    if stored is None:
        raise DecodeError("CONFLICT-04", f"the archive has no proposal of height {height}")
    proposal = decode_proposal(stored[1])
    if proposal.digest != stored[0] or proposal.height != height:
        raise DecodeError("CONFLICT-04", f"the proposal of height {height} does not match its stored digest")
    return proposal


def _last_common(first: Archive, second: Archive) -> int:
    """Return the last height at which both archives have the same proposal, or 0, by binary search (A17)."""
    low, high = 0, 1
    while _is_common(first, second, high):
        low, high = high, 2 * high
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (middle, high) if _is_common(first, second, middle) else (low, middle)
    return low


def _is_common(first: Archive, second: Archive, height: int) -> bool:
    try:
        return _read_proposal(first, height).digest == _read_proposal(second, height).digest
    except ProtocolError:
        return False


def _is_final_above(side: Voters, height: int, tallies: Mapping[int, Tally]) -> bool:
    """Return whether a certificate finalizes the first height after the common prefix, or a descendant (A18)."""
    parent = b"" if height == 0 else _read_proposal(side.archive, height).digest
    parent = parent or side.epoch_history[0].members.genesis_hash
    while True:
        height += 1
        try:
            proposal = _read_proposal(side.archive, height)
        except ProtocolError:
            return False
        tally = tallies.get(proposal.epoch)
        if proposal.parent_digest != parent or tally is None:
            return False
        parent = proposal.digest
        for encoded in side.archive.certificates(proposal.epoch, proposal.view - 1, proposal.view):
            if _makes_final(encoded, proposal, tally):
                return True


def _makes_final(encoded: bytes, proposal: Proposal, tally: Tally) -> bool:
    try:
        certificate = decode_certificate(encoded)
        if (certificate.kind, certificate.digest) != (VoteKind.FINALIZE, proposal.digest):
            return False
        tally.verify_certificate(certificate)
    except ProtocolError:
        return False
    return (certificate.epoch, certificate.view) == (proposal.epoch, proposal.view)


def _contradict(first: Certificate, second: Certificate) -> bool:
    """Return whether two certificates of one view conflict (I2, I3). Notarize and nullify may coexist (A7)."""
    kinds = {first.kind, second.kind}
    if VoteKind.NULLIFY in kinds:
        return VoteKind.FINALIZE in kinds
    return first.digest != second.digest


def _are_valid(tally: Tally, *certificates: Certificate) -> bool:
    try:
        for certificate in certificates:
            tally.verify_certificate(certificate)
    except ProtocolError:
        return False
    return True


def _find_evidence(membership: Membership, ours: Certificate, theirs: Certificate) -> Iterator[Evidence]:
    """Yield verified evidence of double votes (A14), so that a forged signature implicates nobody."""
    votes = {vote.voter: vote for vote in votes_of(ours)}
    for second in votes_of(theirs):
        first = votes.get(second.voter)
        if first is None or second.voter >= len(membership.validators):
            continue
        fault = fault_of(first, second)
        if fault is None:
            continue
        evidence = of_votes(fault, membership.validators[second.voter].name, first, second)
        try:
            verify_evidence(evidence, membership, verify_ed25519)
        except ProtocolError:
            continue
        yield evidence


def _accuse(evidence: Evidence, view: int, membership: Membership) -> Culprit:
    member = membership.member(evidence.accused)
    index = membership.index_of(evidence.accused)
    if member is None or index is None:
        raise RuntimeError("verified evidence accuses a validator that is not in the membership")
    first, second = {"vote": evidence.first.hex()}, {"vote": evidence.second.hex()}
    key = membership.vote_key(index).hex()
    details = (evidence.fault.value, _name_view(membership, view), key, first, second, evidence.encode())
    return Culprit(member.name, member.jurisdiction, *details)
