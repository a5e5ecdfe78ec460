"""Count votes into certificates for each unfinalized view, and decide what a validator may sign.

The rules on a validator's own votes are all in ``Round.may_*`` (A1, A3, A4). They depend only on
its persisted votes, so a rebroadcast or restart can never sign what the first pass would not. Other validators' votes
are verified before they count (A14, A15).
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from glasslog.consensus.equivocation_evidence import Evidence, fault_of, of_votes
from glasslog.consensus.messages import Certificate, SignedProposal, Vote, VoteKind, vote_bytes
from glasslog.crypto.identity import Verify
from glasslog.errors import AdmissionError, SignatureError
from glasslog.ledger.membership import Membership


@dataclass(slots=True)
class Round:
    """The votes, certificates and proposals of one unfinalized view."""

    view: int
    own: dict[VoteKind, Vote] = field(default_factory=dict[VoteKind, Vote])
    votes: dict[VoteKind, dict[int, Vote]] = field(default_factory=lambda: {kind: {} for kind in VoteKind})
    certificates: dict[VoteKind, Certificate] = field(default_factory=dict[VoteKind, Certificate])
    proposals: list[SignedProposal] = field(default_factory=list[SignedProposal])
    refused: set[bytes] = field(default_factory=set[bytes])
    expired: bool = False

    def may_notarize(self, digest: bytes) -> bool:
        """Return whether notarizing is allowed: one digest per view (A1), and none after an own nullify (A2)."""
        if VoteKind.NULLIFY in self.own:
            return False
        own = self.own.get(VoteKind.NOTARIZE)
        return own is None or own.digest == digest

    def may_finalize(self) -> bool:
        """Return whether finalizing is allowed: with a notarize certificate and no own nullify vote (A3)."""
        return VoteKind.NOTARIZE in self.certificates and VoteKind.NULLIFY not in self.own

    def may_nullify(self) -> bool:
        """Return whether nullifying is allowed: never after an own finalize vote (A4)."""
        return VoteKind.FINALIZE not in self.own

    def add_vote(self, vote: Vote) -> Vote | None:
        """Count a verified vote; return the voter's earlier vote of this kind when it was for another digest.

        Only the first vote counts: counting the second would let one faulty key help two quorums.
        """
        first = self.votes[vote.kind].setdefault(vote.voter, vote)
        return first if first.digest != vote.digest else None

    def contradicting(self, vote: Vote) -> Vote | None:
        """Return the same voter's conflicting vote: a nullify vote for a finalize vote, or the reverse (A14)."""
        other = {VoteKind.NULLIFY: VoteKind.FINALIZE, VoteKind.FINALIZE: VoteKind.NULLIFY}.get(vote.kind)
        return None if other is None else self.votes[other].get(vote.voter)

    @property
    def parent_certificate(self) -> Certificate | None:
        """The certificate that lets a child name this view's proposal as its parent (A2)."""
        return self.certificates.get(VoteKind.FINALIZE) or self.certificates.get(VoteKind.NOTARIZE)

    @property
    def is_unfinished(self) -> bool:
        """Whether the view is notarized, or has this validator's notarize vote and no nullify certificate (A12)."""
        is_open = VoteKind.NOTARIZE in self.own and VoteKind.NULLIFY not in self.certificates
        return is_open or VoteKind.NOTARIZE in self.certificates

    def find_proposal(self, digest: bytes) -> SignedProposal | None:
        """Return this view's signed proposal with this digest, if it is known."""
        return next((signed for signed in self.proposals if signed.proposal.digest == digest), None)

    def to_resend(self) -> list[SignedProposal | Certificate | Vote]:
        """Return the proposals certified or voted for, the certificates and the own votes of this view (A7)."""
        digests = {certificate.digest for certificate in self.certificates.values()}
        digests |= {vote.digest for vote in self.own.values()}
        proposals = [signed for signed in self.proposals if signed.proposal.digest in digests]
        return [*proposals, *self.certificates.values(), *(vote for _, vote in sorted(self.own.items()))]


def make_certificate(
    epoch: int, view: int, kind: VoteKind, digest: bytes, votes: dict[int, Vote], quorum: int
) -> Certificate:
    """Return the certificate of the *quorum* lowest-indexed voters: deterministic, and no larger than needed."""
    signers = tuple(sorted(votes)[:quorum])
    return Certificate(epoch, view, kind, digest, signers, tuple(votes[voter].signature for voter in signers))


VIEWS_AHEAD_MAX = 128  # single votes further ahead are not kept; a certificate always is


class Tally:
    """The vote tally of all unfinalized views. ``finalized_view`` is the last finalized view."""

    def __init__(self, membership: Membership, verify: Verify, finalized_view: int) -> None:
        self._membership = membership
        self._verify = verify
        self.finalized_view = finalized_view
        self.rounds: dict[int, Round] = {}
        # Every step needs these two, so they are kept up to date instead of being derived from the rounds (A27).
        self.highest_certified_view = finalized_view  # with any certificate, or else the last finalized view (A6)
        self.finals: list[Certificate] = []  # the finalize certificates of views not yet executed, highest first

    def read(self, view: int) -> Round:
        """Return the votes, certificates and proposals of a view. If there are none, the result is not kept (A27)."""
        return self.rounds.get(view) or Round(view)

    def is_nullified(self, view: int) -> bool:
        """Return whether a view has a nullify certificate."""
        return view in self.rounds and VoteKind.NULLIFY in self.rounds[view].certificates

    def round(self, view: int) -> Round:
        """Return the record of an unfinalized view in order to add to it, creating it if necessary."""
        assert view > self.finalized_view, "nothing is decided at or below the last finalized view (A5)"
        found = self.rounds.get(view)
        if found is None:
            found = self.rounds[view] = Round(view)
        return found

    def prune(self, finalized_view: int) -> None:
        """Drop the votes of all views up to a newly finalized one, since no rule reads them again (A5)."""
        self.finalized_view = finalized_view
        self.rounds = {view: round_ for view, round_ in self.rounds.items() if view > finalized_view}
        self.highest_certified_view = max(self.highest_certified_view, finalized_view)
        self.finals = [certificate for certificate in self.finals if certificate.view > finalized_view]

    def is_relevant(self, vote: Vote, view: int) -> bool:
        """Return whether a vote is of this epoch, for an unfinalized view, and not too far ahead of *view*."""
        return vote.epoch == self._membership.epoch and self.finalized_view < vote.view <= view + VIEWS_AHEAD_MAX

    def verify_vote(self, vote: Vote) -> None:
        """Check a vote's signature.

        Raises:
            SignatureError: The named validator did not sign it.
        """
        if vote.voter >= len(self._membership.validators):
            raise SignatureError("VOTE-01", f"no validator {vote.voter}")
        message = vote_bytes(self._membership.genesis_hash, vote.epoch, vote.view, vote.kind, vote.digest)
        if not self._verify(self._membership.vote_key(vote.voter), message, vote.signature):
            name = self._membership.validators[vote.voter].name
            raise SignatureError("VOTE-02", f"{name} did not sign this {vote.kind.name.lower()} vote")

    def is_known(self, vote: Vote) -> bool:
        """Return whether this exact vote is already counted, so that duplicates skip the signature check."""
        found = self.rounds.get(vote.view)
        return found is not None and found.votes[vote.kind].get(vote.voter) == vote

    def add_vote(self, vote: Vote) -> tuple[Certificate | None, Evidence | None]:
        """Count a verified vote; return the certificate it completes and any evidence of equivocation."""
        round_ = self.round(vote.view)
        evidence = self._find_evidence(round_, vote)
        if round_.votes[vote.kind][vote.voter].digest != vote.digest or vote.kind in round_.certificates:
            return None, evidence
        votes = {voter: counted for voter, counted in round_.votes[vote.kind].items() if counted.digest == vote.digest}
        quorum = self._membership.quorum
        if len(votes) < quorum:
            return None, evidence
        return make_certificate(vote.epoch, vote.view, vote.kind, vote.digest, votes, quorum), evidence

    def _find_evidence(self, round_: Round, vote: Vote) -> Evidence | None:
        other = round_.add_vote(vote) or round_.contradicting(vote)
        fault = None if other is None else fault_of(other, vote)
        if other is None or fault is None:
            return None
        return of_votes(fault, self._membership.validators[vote.voter].name, other, vote)

    def verify_certificate(self, certificate: Certificate) -> None:
        """Check that a quorum of distinct validators signed.

        Raises:
            AdmissionError: too few signers.
            SignatureError: a signature does not verify.
        """
        if len(certificate.signers) < self._membership.quorum:
            raise AdmissionError("CERT-01", f"{len(certificate.signers)} signers, {self._membership.quorum} needed")
        for vote in votes_of(certificate):
            if not self.is_known(vote):
                self.verify_vote(vote)

    def add_certificate(self, certificate: Certificate) -> tuple[bool, str | None]:
        """Keep a verified certificate; return whether it is new, and what it contradicts, if anything."""
        round_ = self.round(certificate.view)
        known = round_.certificates.get(certificate.kind)
        if known is not None:
            clash = known.digest != certificate.digest
            return False, f"two {certificate.kind.name.lower()} certificates" if clash else None
        round_.certificates[certificate.kind] = certificate
        self.highest_certified_view = max(self.highest_certified_view, certificate.view)
        if certificate.kind is VoteKind.FINALIZE:
            insort(self.finals, certificate, key=lambda final: -final.view)
        return True, _contradiction(round_.certificates)

    def evidence_in(self, certificate: Certificate) -> list[Evidence]:
        """Return the evidence of equivocation between a certificate's votes and those already counted."""
        round_ = self.rounds.get(certificate.view)
        if round_ is None:
            return []
        found = (self._find_evidence(round_, vote) for vote in votes_of(certificate))
        return [evidence for evidence in found if evidence is not None]


def _contradiction(certificates: Mapping[VoteKind, Certificate]) -> str | None:
    notarize, finalize = certificates.get(VoteKind.NOTARIZE), certificates.get(VoteKind.FINALIZE)
    if finalize is not None and VoteKind.NULLIFY in certificates:
        return "a nullify and a finalize certificate"
    if finalize is not None and notarize is not None and finalize.digest != notarize.digest:
        return "a notarize and a finalize certificate of different proposals"
    return None


def votes_of(certificate: Certificate) -> Iterable[Vote]:
    """Yield the votes a certificate is made of."""
    for voter, signature in zip(certificate.signers, certificate.signatures, strict=True):
        yield Vote(certificate.epoch, certificate.view, certificate.kind, certificate.digest, voter, signature)
