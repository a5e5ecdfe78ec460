"""Check RC1 to RC8 (specs/protocol/online-reconfiguration.md) without the product's validation code."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import astuple, replace
from functools import cached_property, reduce
from hashlib import sha256

from glasslog.consensus.effects import EpochBegun
from glasslog.consensus.messages import ApprovedChange, ChangeSupport, Proposal, SignedProposal, Vote, VoteKind
from glasslog.consensus.wire import decode_certificate, decode_proposal
from glasslog.encoding import codec
from glasslog.ledger.membership import Membership, read_members
from glasslog.reconfiguration.approvals import Approval, ChangeTerms, Decision, Finality
from glasslog.reconfiguration.messages import Change
from system.simulation.invariants import Oracle
from system.simulation.oracles.epochs import Epochs
from system.simulation.oracles.heights import Subtrees, append_leaf, root_of
from system.simulation.oracles.violation import Violation
from system.simulation.oracles.witness import Witness, digest_of
from system.simulation.suite import verify

AGE_MS_MAX = 60_000
AGE_HEIGHTS_MAX = 256


def quorum_of(validators: int) -> int:
    return validators - (validators - 1) // 3


def encode_terms(terms: ChangeTerms) -> bytes:
    return codec.encode(["glasslog/change-terms/v1", *astuple(terms)])


class OnlineOracle(Oracle):
    """The oracle of an epoch from rules version 3 on. It checks ordinary heights like any other oracle."""

    @cached_property
    def _checked(self) -> set[SignedProposal]:
        return set()

    @cached_property
    def leaves_by_hash(self) -> dict[bytes, tuple[bytes, ...]]:
        """The approved memberships that honest members have stored."""
        return {}

    def check_approved(self, name: str, approved: ApprovedChange) -> None:
        """RC2: a quorum approved the terms, which commit to these membership leaves."""
        self._check_terms(name, approved.terms, approved.approvals)
        if root_of(reduce(append_leaf, approved.leaves, Subtrees())) != approved.terms.members_after:
            raise Violation(f"RC2 {name} accepts members that the terms do not name")
        self.leaves_by_hash[approved.terms.members_after] = approved.leaves

    def _check_terms(self, name: str, terms: ChangeTerms, approvals: Sequence[Approval]) -> None:
        keys = {member.name: member.governance_key for member in self.network.membership.validators}
        signed = encode_terms(terms)
        names = {one.name for one in approvals if (key := keys.get(one.name)) and verify(key, signed, one.signature)}
        if len(names) < quorum_of(len(keys)):
            raise Violation(f"RC1 {name} accepts terms that only {sorted(names)} approved")
        if astuple(terms)[:3] != (self._genesis_hash, self.start.epoch, self.start.membership_hash):
            raise Violation(f"RC1 {name} accepts terms of another epoch")

    def _proposal(self, witness: Witness, signed: SignedProposal) -> None:
        super()._proposal(witness, signed)
        if signed.proposal.change is None or signed in self._checked:
            return
        if signed.support is None:
            raise Violation(f"RC4 {witness.name} stores a reconfiguration proposal without approvals")
        self.check_approved(witness.name, signed.support.approved)
        _check_proposed_terms(witness.name, signed.proposal, signed.support.approved.terms)
        self._check_readiness(witness.name, signed.proposal, signed.support)
        self._checked.add(signed)

    def _check_readiness(self, name: str, proposal: Proposal, support: ChangeSupport) -> None:
        members = read_members(support.approved.leaves, self.start.epoch + 1)
        keys = {member.name: member.vote_key for member in members if member.vote_key}
        digest = sha256(encode_terms(support.approved.terms)).digest()
        for one in support.ready:
            signed = codec.encode(["glasslog/readiness/v1", digest, one.name, one.height, one.time])
            if one.name not in keys or not verify(keys[one.name], signed, one.signature):
                raise Violation(f"RC3 {name} accepts a readiness statement that {one.name} did not sign")
            if proposal.height - one.height > AGE_HEIGHTS_MAX or proposal.time - one.time > AGE_MS_MAX:
                raise Violation(f"RC3 {name} accepts a stale readiness statement of {one.name}")
        unchanged = {member.key_fields for member in self.network.membership.validators}
        required = {member.name for member in members if member.vote_key and member.key_fields not in unchanged}
        ready = {one.name for one in support.ready}
        if len(ready) < quorum_of(len(keys)) or not required <= ready:
            raise Violation(f"RC3 {name} accepts a reconfiguration for which only {sorted(ready)} are ready")

    def _justified(self, witness: Witness, view: int, digest: bytes) -> None:
        proposal = self.proposals.get(digest)
        parent = None if proposal is None else self.proposals.get(proposal.parent_digest)
        if parent is not None and parent.change is not None:
            raise Violation(f"RC5 {witness.name} extends a reconfiguration proposal in view {view}")
        if proposal is None or proposal.change is None:
            super()._justified(witness, view, digest)
        elif proposal.view != view or digest not in witness.proposals:
            raise Violation(f"A8 {witness.name} notarizes view {view} before storing its proposal")
        elif not _is_repetition(witness, proposal):
            self._check_first(witness, proposal, proposal.change)

    def _check_first(self, witness: Witness, proposal: Proposal, change: Change) -> None:
        view, digest = proposal.view, witness.finalized_digest
        if not 0 < witness.finalized_view == view - 1 or proposal.parent_digest != digest:
            raise Violation(f"RC5 {witness.name} notarizes an unjustified reconfiguration proposal in view {view}")
        tip = self._heights.work_out(digest, self.chain[witness.height - self.start.worked.height - 1].proposal)
        epoch, height, time = self.start.epoch, tip.height + 1, tip.time + 1
        ending = codec.encode([2, height, view, epoch, time, change.members_after, 0])
        leaves = codec.encode([6, change.encode()]), *self.leaves_by_hash[change.members_after], ending
        subtrees = reduce(append_leaf, leaves, tip.subtrees)
        size = sum(size for size, _ in subtrees)
        if proposal != Proposal(epoch, view, height, tip.view, digest, time, (), size, root_of(subtrees), change):
            raise Violation(f"RC4 {witness.name} notarizes a miscomputed reconfiguration proposal in view {view}")

    def _check_time(self, witness: Witness, vote: Vote) -> None:
        proposal = self.proposals[vote.digest]
        if proposal.change is None:
            super()._check_time(witness, vote)
        elif proposal.view == proposal.parent_view + 1:
            age = self.dates.signed_at(vote.signature) - proposal.time
            if age > AGE_MS_MAX + self._swarm.clock_skew:
                raise Violation(f"RC5 {witness.name} notarizes a reconfiguration whose tip is {age} ms old")

    def check_finality(self, name: str, decision: Decision, finality: Finality) -> None:
        """RC6: the decision has approvals and a finalize certificate for a proposal of this reconfiguration."""
        change, certificate = decision.change, decode_certificate(finality.certificate)
        proposal = decode_proposal(finality.proposal, has_change=True)
        expected = VoteKind.FINALIZE, proposal.view, digest_of(proposal), proposal.change
        if (certificate.kind, certificate.view, certificate.digest, change) != expected:
            raise Violation(f"RC6 {name} crosses without a finalize certificate for the reconfiguration")
        self._certificates.judge(certificate)
        hashes = change.members_before, change.members_after
        terms = ChangeTerms(change.genesis_hash, change.ends, *hashes, change.version, finality.expires)
        self._check_terms(name, terms, decision.approvals)
        _check_proposed_terms(name, proposal, terms)

    def list_finalizable(self) -> list[Proposal]:
        """Return the proposals for which the Byzantine validators could complete a finalize certificate."""
        votes = Counter(digest for one in self._by_index for _, kind, digest in one.votes if kind is VoteKind.FINALIZE)
        needed = self._swarm.quorum - sum(one.name not in self._honest for one in self._by_index)
        return [self.proposals[digest] for digest in sorted(votes) if votes[digest] >= needed]

    def check_outcome(self, change: Change) -> None:
        """RC7: the end of the epoch includes everything that is finalized, even by a certificate that is hidden."""
        appended = {height.proposal for height in self.chain}
        for proposal in self.list_finalizable():
            if proposal.change != change and proposal not in appended:
                raise Violation(f"RC7 epoch {change.ends} ends without what view {proposal.view} finalized")


def _check_proposed_terms(name: str, proposal: Proposal, terms: ChangeTerms) -> None:
    hashes = terms.members_before, terms.members_after
    if proposal.change != Change(terms.genesis_hash, terms.ends, *hashes, terms.version, proposal.parent_digest):
        raise Violation(f"RC4 {name} accepts a proposal that differs from its terms")
    if proposal.time >= terms.expires:
        raise Violation(f"RC4 {name} accepts a proposal of expired terms")


def _is_repetition(witness: Witness, proposal: Proposal) -> bool:
    return any(
        digest == digest_of(replace(proposal, view=view))
        and all((skipped, VoteKind.NULLIFY, b"") in witness.certificates for skipped in range(view + 1, proposal.view))
        for view, _, digest in witness.certificates
        if witness.finalized_view < view < proposal.view
    )


class OnlineEpochs(Epochs):
    """The checks across epochs, for epochs that consensus can end."""

    @cached_property
    def outcomes(self) -> dict[int, Change]:
        """The reconfiguration that ended each epoch from rules version 3 on."""
        return {}

    def online(self, epoch: int) -> OnlineOracle:
        oracle = self.oracles[epoch]
        if not isinstance(oracle, OnlineOracle):
            raise Violation(f"RC1 epoch {epoch} can end only by a closing")
        return oracle

    def _begin(self, oracle: Oracle, name: str, record: EpochBegun, *, is_lost: bool) -> None:
        change, is_online = record.decision.change, isinstance(oracle, OnlineOracle)
        super()._begin(oracle, name, record, is_lost=is_lost or record.is_state_lost)
        recovered, tip = oracle.witnesses[name].last_recovery, oracle.last.view
        if not is_lost and record.is_state_lost != (is_online and not change.tokens and recovered > tip):
            state = "lost" if record.is_state_lost else "not lost"
            raise Violation(f"RC8 {name} crosses as {state}; it recovered in view {recovered}, the tip has view {tip}")
        if is_online:
            self.outcomes[change.ends] = change
            self.online(change.ends).check_outcome(change)

    def _judge_approvals(self, members: Membership, name: str, record: EpochBegun) -> None:
        if record.decision.finality is None:
            super()._judge_approvals(members, name, record)
        else:
            self.online(members.epoch).check_finality(name, record.decision, record.decision.finality)

    def lose(self, name: str) -> None:
        """RC8: after a reconfiguration without tokens, a lost member may recover and vote in the old epoch."""
        super().lose(name)
        self._left -= {(name, epoch) for epoch, change in self.outcomes.items() if not change.tokens}

    def check_end(self) -> None:
        """Check the ended epochs again, because slow members continue to vote in them."""
        for epoch, change in self.outcomes.items():
            self.online(epoch).check_outcome(change)
