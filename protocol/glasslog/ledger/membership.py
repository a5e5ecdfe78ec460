"""An epoch's membership: quorum size, leader rotation, keys and jurisdictions (A11, A15)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from hashlib import sha256

from glasslog.crypto.identity import Verify
from glasslog.crypto.merkle import hash_leaf, root
from glasslog.errors import AdmissionError
from glasslog.ledger.block import Header, verify_header
from glasslog.ledger.entry import Genesis, LeafKind, Member, MembershipLeaf, Role, decode_leaf, encode_leaf, leaf_kind
from glasslog.ledger.independence import Independence, faults_tolerated
from glasslog.limits import MEMBERS_MAX, VALIDATORS_MAX, VALIDATORS_MIN
from glasslog.rule_versions import BUDGETS_FROM, EpochRules, Rules


def quorum_size(validators: int) -> int:
    """Return the quorum size n - f. With 2f+1, two quorums could share no honest validator at n = 5 or 6 (A15)."""
    return validators - faults_tolerated(validators)


@dataclass(frozen=True)
class Membership:
    """One epoch's members, sorted by name. Validators are indexed by their position among the validators.

    ``version`` is the epoch's version of the rules, set by the reconfiguration before it (Y1). Equality ignores it.
    """

    epoch: int
    genesis_hash: bytes
    members: tuple[Member, ...]
    version: int = field(default=1, compare=False)

    def __post_init__(self) -> None:
        names = [member.name for member in self.members]
        if names != sorted(set(names)):
            raise AdmissionError("MEMBER-01", "members are not sorted by name, or a name appears twice")
        if len(names) > MEMBERS_MAX:
            raise AdmissionError("MEMBER-02", f"{len(names)} members, at most {MEMBERS_MAX}")
        self._check_waiver()
        count = len(self.validators)
        if not VALIDATORS_MIN <= count <= VALIDATORS_MAX and not (self.is_waived and count == 1):
            allowed = f"{'1 or ' if self.is_waived else ''}{VALIDATORS_MIN} to {VALIDATORS_MAX}"
            raise AdmissionError("MEMBER-03", f"{count} validators, not {allowed}")
        self._check_keys()
        if not self.is_waived:
            self._check_jurisdictions()

    def _check_waiver(self) -> None:
        """Require the waiver in every member's record or in none, so that any one of them tells the epoch's kind."""
        for member in self.members:
            if member.waives != self.is_waived:
                first, second = sorted((member, self.members[0]), key=lambda each: each.waives)
                raise AdmissionError(
                    "MEMBER-11", f"{second.name} waives the consortium's rules, but {first.name} does not"
                )

    def _check_keys(self) -> None:
        """Reject a key that serves two members or two purposes, because it would be counted twice."""
        seen: dict[bytes, str] = {}
        for member in self.members:
            for key in filter(None, member.key_fields):
                if key in seen:
                    raise AdmissionError("MEMBER-04", f"{member.name} and {seen[key]} share a key")
                seen[key] = member.name

    def _check_jurisdictions(self) -> None:
        """Reject more than f validators in one jurisdiction, which could coerce them all (A11, T2)."""
        if not self.independence.is_consortium:
            jurisdiction, most = self.independence.largest_jurisdiction
            raise AdmissionError(
                "MEMBER-05",
                f"{jurisdiction} holds {most} of {len(self.validators)} validators and could halt the network: "
                f"at most {self.faults} of {len(self.validators)} may share a jurisdiction",
            )

    @cached_property
    def validators(self) -> tuple[Member, ...]:
        """The voting members, in the order of their indices."""
        return tuple(member for member in self.members if member.role is Role.VALIDATOR)

    @property
    def is_waived(self) -> bool:
        """Whether the members waive the consortium's rules on the number of validators and their jurisdictions."""
        return bool(self.members) and self.members[0].waives

    @property
    def has_budgets(self) -> bool:
        """Whether the epoch's rules give each author a byte budget (L18)."""
        return self.version >= BUDGETS_FROM

    @property
    def independence(self) -> Independence:
        """The label of this epoch's entries."""
        return Independence.of(self.validators)

    @cached_property
    def faults(self) -> int:
        """The number of Byzantine validators tolerated, f."""
        return faults_tolerated(len(self.validators))

    @cached_property
    def quorum(self) -> int:
        """The quorum size, n - f."""
        return quorum_size(len(self.validators))

    @cached_property
    def membership_hash(self) -> bytes:
        """RFC 9162 root over the epoch's membership leaves, in order."""
        return root(b"".join(hash_leaf(leaf) for leaf in self.leaves()))

    @cached_property
    def _by_name(self) -> dict[str, Member]:
        return {member.name: member for member in self.members}

    @cached_property
    def _indices(self) -> dict[str, int]:
        return {member.name: index for index, member in enumerate(self.validators)}

    @cached_property
    def term(self) -> EpochRules:
        """The epoch and rules that block headers must match. Raises ``AdmissionError`` RULES-01 for unknown rules."""
        assert self.epoch == 1 or self.version > 1, "a reconfiguration sets the version of every later epoch"
        return EpochRules(self.epoch, Rules.of(self.version))

    def leaves(self) -> tuple[bytes, ...]:
        """Return the epoch's membership leaves, in order."""
        return tuple(encode_leaf(MembershipLeaf(self.epoch, member)) for member in self.members)

    def leader(self, view: int) -> int:
        """Return the index of the validator that leads *view*: round robin (A15)."""
        return view % len(self.validators)

    def member(self, name: str) -> Member | None:
        """Return the member of this name, if there is one."""
        return self._by_name.get(name)

    def index_of(self, name: str) -> int | None:
        """Return the validator index of *name*, or None if it is not a validator."""
        return self._indices.get(name)

    def vote_key(self, index: int) -> bytes:
        """Return the Ed25519 key under which validator *index* votes."""
        key = self.validators[index].vote_key
        assert key is not None, "a validator without a vote key was admitted"
        return key

    def author(self, name: str) -> Member:
        """Return the member named *name*, which must be an author: a member that may add entries to the log.

        Raises:
            AdmissionError: There is no such member, or it has no author key.
        """
        member = self._by_name.get(name)
        if member is None or member.author_key is None:
            raise AdmissionError("MEMBER-06", f"{name} is not admitted as an author")
        return member

    def author_key(self, name: str) -> bytes | None:
        """Return the Ed25519 key under which *name* signs blocks, or None."""
        member = self._by_name.get(name)
        return None if member is None else member.author_key

    def read_header(self, leaf: bytes, verify: Verify) -> Header:
        """Verify a block header leaf for this epoch and return the header (Y14). Raises as ``verify_header``."""
        return verify_header(
            leaf, genesis_hash=self.genesis_hash, author_key=self.author_key, verify=verify, term=self.term
        )


def list_validators(leaves: Iterable[bytes]) -> tuple[str, ...]:
    """Return the validators' names from the genesis and membership leaves at the start of a log.

    Raises:
        DecodeError: One of these leaves is malformed.
    """
    names: list[str] = []
    for leaf in leaves:
        decoded = decode_leaf(leaf) if leaf_kind(leaf) in (LeafKind.GENESIS, LeafKind.MEMBERSHIP) else None
        if decoded is None:
            break
        if isinstance(decoded, MembershipLeaf) and decoded.member.role is Role.VALIDATOR:
            names.append(decoded.member.name)
    return tuple(names)


def read_genesis(leaves: Sequence[bytes]) -> tuple[Genesis, Membership]:
    """Return the genesis and the membership of epoch 1 from a log's first leaves.

    Raises:
        DecodeError: A leaf is malformed.
        AdmissionError: The members are invalid, or differ from those that the genesis leaf commits to.
    """
    genesis = decode_leaf(leaves[0])
    if not isinstance(genesis, Genesis):
        raise AdmissionError("GENESIS-01", "the first leaf is not a genesis leaf")
    membership = Membership(1, sha256(leaves[0]).digest(), read_members(leaves[1:], 1))
    if membership.membership_hash != genesis.membership_hash:
        raise AdmissionError("GENESIS-03", "the members are not those that the genesis leaf commits to")
    if membership.is_waived != genesis.is_waived:
        raise AdmissionError("GENESIS-03", "the genesis leaf's version does not match the members' waiver")
    return genesis, membership


def read_members(leaves: Sequence[bytes], epoch: int) -> tuple[Member, ...]:
    """Return the members in an epoch's membership leaves.

    Raises:
        DecodeError: A leaf is malformed.
        AdmissionError: GENESIS-02 if a leaf is not a membership leaf of this epoch.
    """
    members: list[Member] = []
    for leaf in leaves:
        decoded = decode_leaf(leaf)
        if not isinstance(decoded, MembershipLeaf) or decoded.epoch != epoch:
            raise AdmissionError("GENESIS-02", f"a leaf among the members is not a membership leaf of epoch {epoch}")
        members.append(decoded.member)
    return tuple(members)
