"""A Byzantine validator that attacks online reconfigurations (RC2 to RC6). It signs only with its own keys."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from glasslog.consensus.change_validation import list_unready, read_following
from glasslog.consensus.epoch_transition import TransitionHeight, build_transition_height
from glasslog.consensus.messages import (
    ApprovedChange,
    Certificate,
    ChangeSupport,
    EndingRun,
    Message,
    NextMembers,
    Proposal,
    Readiness,
    SignedProposal,
    Vote,
    VoteKind,
)
from glasslog.consensus.wire import encode_certificate
from glasslog.ledger.ledger import HeightPosition, extend
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import Decision, Finality
from system.simulation.byzantine.behaviour import Byzantine
from system.simulation.suite import sign

if TYPE_CHECKING:
    from system.simulation.cluster import Cluster
    from system.simulation.node import Node

Draft = tuple[Proposal, ChangeSupport | None]
Attack = tuple[str, list[Draft]]  # its name, and the proposals among which the peers are divided

# These are preferred, because the opportunity for them is rare.
RARE = ("old tip", "expired terms", "unready new key", "two competing proposals", "stale repetition")


class Reconfiguring(Byzantine):
    """Replaces its replica's proposals, votes for every reconfiguration, and sends decisions that prove nothing."""

    def __init__(self, cluster: Cluster, node: Node) -> None:
        super().__init__(cluster, node)
        self._statements = dict[bytes, dict[str, Readiness]]()  # by the digest of the terms
        self._proposals = dict[bytes, SignedProposal]()
        self._notarized = dict[bytes, Certificate]()
        self._is_replaced = dict[bytes, bool]()  # by the digest of the replica's proposal

    def did(self, what: str) -> None:
        super().did(what)
        self.cluster.reached.add(f"attack: {what}")

    def received(self, message: Message) -> None:
        match message:
            case Readiness():
                self._statements.setdefault(message.terms, {})[message.name] = message
            case SignedProposal(proposal) if proposal.change is not None and proposal.digest not in self._proposals:
                self._proposals[proposal.digest] = message
                if self._votes_in(proposal.epoch) and not self.leads(proposal.view):
                    self.tell_some(self.vote(proposal.view, VoteKind.NOTARIZE, proposal.digest), 0.7)
                    if self.chance(0.3):
                        self.tell_some(self.vote(proposal.view, VoteKind.NULLIFY, b""), 1)
            case Certificate(kind=VoteKind.NOTARIZE) if (
                message.digest in self._proposals.keys() - self._notarized.keys()
            ):
                self._notarized[message.digest] = message
                self._forge_decision(self._proposals[message.digest], message)
            case _:
                pass

    def _votes_in(self, epoch: int) -> bool:
        return self.index >= 0 and epoch == self.node.replica.membership.epoch

    def recipients(self, message: Message, peers: Sequence[str]) -> Iterable[str]:
        match message:
            case SignedProposal(proposal) if self._votes_in(proposal.epoch) and self.leads(proposal.view):
                if proposal.digest not in self._is_replaced:
                    self._is_replaced[proposal.digest] = self._attack(proposal.view)
                self.received(message)
                return () if self._is_replaced[proposal.digest] else peers
            case Vote(kind=VoteKind.FINALIZE) if message.digest in self._proposals:
                self.did("withheld finalize vote")
                return [peer for peer in peers if self.chance(0.25)]
            case EndingRun(_, decision) if decision.finality is not None:
                return [peer for peer in peers if self.chance(0.25)]
            case _:
                return peers

    def _attack(self, view: int) -> bool:
        """Send an attack in place of the replica's proposal, and return whether there was one."""
        attacks = dict([*self._list_first_proposals(view), *self._list_successors(view)])
        if not attacks or view != self.node.replica.view:
            return False
        (name,) = self.cluster.random.choices(list(attacks), [8 if name in RARE else 1 for name in attacks])
        self.did(name)
        if name == "stale repetition":
            for certificate in self._notarized.values():
                self.tell_some(certificate, 1)
        messages = [
            SignedProposal(proposal, self.vote(view, VoteKind.NOTARIZE, proposal.digest).signature, support)
            for proposal, support in attacks[name]
        ]
        for number, peer in enumerate(self.cluster.random.sample(self.others, len(self.others))):
            if name != "selective delivery" or number > 1:
                self.tell(peer, messages[number % len(messages)])
        for message in messages:
            self.received(message)
        return True

    def _build(self, approved: ApprovedChange) -> tuple[TransitionHeight, Membership]:
        tree, present = self.node.replica.branches, self.node.replica.membership
        change = approved.terms.at(tree.last_final.digest)
        following = read_following(change, approved.leaves, present)
        return build_transition_height(tree.last_final, tree.state, change, present, following), following

    def _list_first_proposals(self, view: int) -> Iterator[Attack]:
        """Yield first proposals that break at most one rule, so that no other check hides a missing one."""
        r, valid = self.node.replica, list[Draft]()
        tip = r.branches.last_final
        for digest, approved in self.node.disk.approved.items():
            if approved.terms.ends != r.membership.epoch or not tip.view:
                continue
            (height, following), ready = self._build(approved), self._statements.get(digest, {})
            proposal = replace(height.proposal, view=view, change=approved.terms.at(tip.digest))
            support = ChangeSupport(approved, tuple(ready[name] for name in sorted(ready)))
            unready = "unready new key" if len(ready) >= following.quorum else "missing readiness"
            defects = {
                unready: bool(list_unready(ready, r.membership, following)),
                "expired terms": proposal.time >= approved.terms.expires,
                "first proposal that skips views": view != tip.view + 1,
                "old tip": r.now.wall - tip.time > 60_000,
            }
            found = [name for name, applies in defects.items() if applies]
            if len(found) == 1:
                yield found[0], [(proposal, support)]
            elif not found:
                valid.append((proposal, support))
                yield "wrong root", [(replace(proposal, root=bytes(32)), support)]
                yield from self._list_variants(proposal, support, following)
        if len({proposal for proposal, _ in valid}) > 1:
            yield "two competing proposals", valid

    def _list_variants(self, proposal: Proposal, support: ChangeSupport, following: Membership) -> Iterator[Attack]:
        """Yield a valid proposal with invalid approvals or readiness statements."""
        approved, ready = support.approved, support.ready
        variants = {
            "selective delivery": support,
            "too few approvals": ChangeSupport(replace(approved, approvals=approved.approvals[1:]), ready),
            "missing readiness": ChangeSupport(approved, ready[: following.quorum - 1]),
            "forged readiness": ChangeSupport(approved, (replace(ready[0], signature=bytes(64)), *ready[1:])),
        }
        if (index := following.index_of(self.node.name)) is not None:
            stale = Readiness(approved.terms.digest, self.node.name, proposal.height, proposal.time - 60_001)
            stale = replace(stale, signature=sign(following.vote_key(index), stale.signed_bytes()))
            by_name = {one.name: one for one in (*ready, stale)}
            variants["stale readiness"] = ChangeSupport(approved, tuple(by_name[name] for name in sorted(by_name)))
        for name, variant in variants.items():
            yield name, [(proposal, variant)]

    def _list_successors(self, view: int) -> Iterator[Attack]:
        """Yield proposals that repeat or extend an earlier reconfiguration proposal."""
        r = self.node.replica
        certified = {
            old: one.parent_certificate.digest for old, one in r.tally.rounds.items() if one.parent_certificate
        }
        latest = self._proposals.get(certified[max(certified)]) if certified else None
        for digest, signed in self._proposals.items():
            old, support = signed.proposal, signed.support
            if old.epoch != r.membership.epoch or old.view >= view or support is None:
                continue
            if latest is None or latest.proposal.change != old.change:
                name = "stale repetition" if digest in self._notarized else "unjustified repetition"
                yield name, [(replace(old, view=view), support)]
            elif signed is latest and old.parent_digest == r.branches.last_final.digest:
                height, following = self._build(support.approved)
                place = HeightPosition(old.height + 1, view, old.epoch, max(r.now.wall, old.time + 1))
                plan = extend(height.state, r.membership, place, (), r.block_pool.chain_of)
                assert plan is not None
                size, root = plan.state.size, plan.state.root
                child = Proposal(old.epoch, view, place.height, old.view, digest, place.time, (), size, root)
                yield "height on a reconfiguration proposal", [(child, None)]
                if self.chance(0.5):
                    yield from self._list_variants(replace(old, view=view), support, following)

    def _forge_decision(self, signed: SignedProposal, notarization: Certificate) -> None:
        assert signed.support is not None
        proposal, approved, disk = signed.proposal, signed.support.approved, self.node.disk
        certificates = {
            "approvals alone": None,
            "a notarize certificate": notarization,
            "a forged certificate": replace(notarization, kind=VoteKind.FINALIZE),
        }
        if proposal.parent_digest in disk.finals:
            certificates["the tip's certificate"] = disk.finals[proposal.parent_digest]
        name, certificate = self.cluster.random.choice(list(certificates.items()))
        finality = None
        if certificate is not None:
            finality = Finality(approved.terms.expires, proposal.encode(), encode_certificate(certificate))
        decision = Decision(approved.terms.at(proposal.parent_digest), approved.approvals, finality)
        run = tuple(height for height in disk.heights[-2:] if height.digest == proposal.parent_digest)
        self.tell_bytes(EndingRun(run, decision), f"decision with {name}", 1)
        self.tell_some(NextMembers(proposal.epoch + 1, approved.leaves), 1)
