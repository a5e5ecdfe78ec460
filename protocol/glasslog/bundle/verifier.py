"""Verify a bundle offline: its parts against each other, and its checkpoint against the trust policy (L11, VF2).

Version 2 also proves the entry's date (specs/protocol/log.md, L13; times.md, O4 and O5).
"""

from __future__ import annotations

import re
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import TYPE_CHECKING, cast

from glasslog.bundle.checkpoint_tree import CheckpointTree
from glasslog.bundle.date_proofs import check_date
from glasslog.bundle.encoding import Bundle, PlacedLeaf, PublisherBundle, decode_bundle
from glasslog.bundle.signers import Signers, find_signers
from glasslog.crypto.checkpoint import Checkpoint, find_cosigning_time
from glasslog.crypto.cose import find_rules, is_newer
from glasslog.crypto.identity import verify_ed25519
from glasslog.crypto.merkle import HASH_BYTES, InclusionVerifier
from glasslog.crypto.signed_note import Note
from glasslog.encoding.codec import Value
from glasslog.encoding.statement import ENVELOPE_TYPE, Statement, decode_statement
from glasslog.errors import DecodeError, ProofError, ProtocolError
from glasslog.ledger.block import Header, verify_header
from glasslog.ledger.entry import (
    HEADER_START,
    Genesis,
    HeaderLeaf,
    HeightEnd,
    LeafKind,
    Member,
    MembershipLeaf,
    check_entry,
    decode_leaf,
    leaf_kind,
    read_valid_entry,
)
from glasslog.ledger.independence import Independence, Kind, name_jurisdiction
from glasslog.ledger.membership import Membership, read_members
from glasslog.ledger.timestamps import Date, Voting
from glasslog.predicates.base import read_subjects, statement_id
from glasslog.rule_versions import FIRST_TERM, NEWEST, EpochRules
from glasslog.sealing.commitments import Opening, StatementOpening, compute_commitment, open_field, statement_root
from glasslog.text.sentences import say
from glasslog.trust.policy import Bft, Policy, select_validators, select_witnesses

if TYPE_CHECKING:
    from glasslog.publishers.registry import Credit


@dataclass(frozen=True, slots=True)
class Finalizer:
    """A validator whose two cosignatures were verified.

    Attributes:
        name: The validator's member name.
        jurisdiction: Its jurisdiction.
        time: The time in its cosignatures, in seconds since 1970.
    """

    name: str
    jurisdiction: str
    time: int


@dataclass(frozen=True, slots=True)
class Verified:
    """The facts that a verified bundle proves.

    ``date`` is when the entry was logged, and ``ending`` its height-end leaf; both are None for a bundle of version 1.
    ``voting`` is the validator set of that time, if it differs from the trust policy's. ``author_time`` (ms) is
    self-reported by the author. ``no_later_than`` (seconds) is the latest of the f+1 earliest cosignature times, and so
    is no earlier than an honest validator's clock. ``independence`` is the label of the entry's epoch. ``note`` is a
    sentence if the checkpoint was verified with the keys of one of the trust policy's earlier epochs, and else empty.

    For a publisher's attestation, ``author``, ``kind`` and ``statement`` are the publisher's, ``credit`` has its name,
    ID and key, and ``envelope`` is the envelope's ID. ``leaf``, ``number``, ``block`` and ``author_time`` remain the
    sponsor's, and ``author_jurisdiction`` is empty. A proof cannot show that the key was not revoked (PB12).
    """

    origin: str
    network: str
    genesis_hash: bytes
    size: int
    root: bytes
    index: int
    kind: LeafKind
    leaf: bytes
    author: str
    author_jurisdiction: str
    number: int
    block: int
    block_hash: bytes
    author_time: int
    no_later_than: int
    finalized_by: tuple[Finalizer, ...]
    quorum: int
    validators: int
    statement: Statement | None
    field: tuple[str, Value] | None
    date: Date | None = None
    ending: PlacedLeaf | None = None
    voting: Voting | None = None
    credit: Credit | None = None
    envelope: bytes | None = None
    independence: Independence = Independence(Kind.CONSORTIUM)  # noqa: RUF009  it is frozen
    note: str = ""

    def sentence(self, no_later_than: str, *, revocation_checked: bool = False) -> str:
        """Describe what the bundle proves and what it does not.

        Args:
            no_later_than: The time ``no_later_than``, formatted for display.
            revocation_checked: For a publisher's attestation: whether the caller has also checked it in the log.

        Returns:
            The description, in English.
        """
        sentences = [self._describe_entry(no_later_than)]
        if (caution := self.independence.caution) is not None:
            sentences.append(caution)
        if self.note:
            sentences.append(self.note)
        if (credit := self.credit) is not None:
            sponsor = credit.name.partition("@")[2]
            sentences.append(say("standing.publisher", author=credit.name, id=credit.publisher.hex(), sponsor=sponsor))
            if not revocation_checked:
                sentences.append(say("standing.revocation-unchecked"))
        return " ".join(sentences)

    def _describe_entry(self, no_later_than: str) -> str:
        values: dict[str, object] = {
            "size": self.size,
            "validators": name_finalizers(self.finalized_by),
            "author": self.author,
            "what": self._what(),
            "it": say("what.it" if self.statement is None else "what.the-statement"),
            "by": no_later_than,
        }
        if self.date is None:
            return say("standing.undated", **values)
        if self.date.is_bounded:
            voting = self.voting
            counts = (self.quorum, self.validators) if voting is None else (voting.quorum, len(voting.validators))
            return say("standing.counted", date=self.date, quorum=counts[0], members=counts[1], **values)
        return say("standing.claimed", date=self.date, **values)

    def _what(self) -> str:
        if self.field is not None:
            return say("what.field", field=repr(self.field[0]), index=self.index)
        if self.statement is None:
            return say("what.sealed" if self.kind is LeafKind.SEALED else "what.foreign", index=self.index)
        name = read_subjects(self.statement)[0].called
        uri = str(self.statement["predicateType"])
        own = re.fullmatch(r"urn:glasslog:predicate:([a-z-]+):v\d+", uri)
        return say("what.statement", type=own[1] if own else uri, name=name, index=self.index)


def name_finalizers(finalizers: Sequence[Finalizer]) -> str:
    """Format the cosigning validators and their jurisdictions for a sentence."""
    return ", ".join(
        f"{finalizer.name} ({name_jurisdiction(finalizer.jurisdiction)})" for finalizer in finalizers
    ) or say("standing.nobody")


def read_policy(data: bytes, *, witnesses: bool = False) -> Policy:
    """Parse a trust policy that must be exactly as glasslog writes it, apart from comments and blank lines.

    A policy that requires witnesses is refused, unless the caller states with ``witnesses`` that it enforces them.

    Raises:
        DecodeError: POLICY-nn.
        ProofError: POLICY-10 to POLICY-12.
    """
    policy = Policy.parse(data)
    validators = policy
    if witnesses and policy.has_witnesses:
        validators, _ = select_validators(policy), select_witnesses(policy)
    validators.bft()
    for epoch in policy.earlier:
        validators.of_epoch(epoch)
    lines = [line for line in data.split(b"\n") if line.strip(b" \t") and not line.lstrip(b" \t").startswith(b"#")]
    for line, expected in zip(lines, replace(policy, earlier=()).format().splitlines(), strict=True):
        if line != expected:
            wanted, found = (repr(each[:60].decode(errors="replace")) for each in (expected, line))
            fact = "one space between words" if line.split() == expected.split() else f"{wanted}, not {found}"
            raise ProofError("POLICY-10", f"a line is not as glasslog writes it: {fact}")
    return policy


def verify_bundle(data: bytes, policy: Policy) -> Verified:
    """Verify a bundle against a policy, offline, and return what it shows.

    Raises:
        UndecidedError: NOTE-04, POLICY-02 or BUNDLE-10, the bundle may be of an epoch that the policy does not have.
        ProtocolError: NOTE-nn, CHECKPOINT-nn or POLICY-nn about the checkpoint; BUNDLE-01 to BUNDLE-08 about the
            rest, each with what is wrong. For a publisher bundle also BUNDLE-11, ENVELOPE-nn or PRED-nn.
    """
    decoded = decode_bundle(data)
    if isinstance(decoded, PublisherBundle):
        return _verify_publisher_bundle(decoded, policy)
    return verify_bundles([decoded], policy)[0]


def verify_bundles(bundles: Sequence[Bundle], policy: Policy) -> list[Verified]:
    """Verify bundles as ``verify_bundle`` does, checking each distinct signature and tree node once."""
    notes = {note: _check_checkpoint(note, policy) for note in {bundle.checkpoint for bundle in bundles}}
    return [_check_bundle(bundle, *notes[bundle.checkpoint]) for bundle in bundles]


def _credit_envelope(envelope: Verified, key_set: Verified, admission: Verified) -> tuple[Verified, Statement, Credit]:
    """Apply a publisher bundle's parts to the acceptance rule in log order, and return the publisher's attestation."""
    from glasslog.publishers import statements
    from glasslog.publishers.registry import Registry

    parts = (
        (envelope, ENVELOPE_TYPE, "an envelope"),
        (key_set, statements.KEY_SET_TYPE, "a key set"),
        (admission, statements.ADMISSION_TYPE, "an admission"),
    )
    ordered = list[tuple[int, str, Statement]]()
    for part, expected, what in parts:
        statement = part.statement if part.kind is LeafKind.STATEMENT else None  # log readers see no revealed content
        if statement is None or statement["predicateType"] != expected:
            raise ProofError("BUNDLE-11", f"leaf {part.index} is not {what}")
        ordered.append((part.index, part.author, statement))
    registry, outer, credit = Registry(checks_sequence=False), ordered[0][2], None
    for index, author, statement in sorted(ordered, key=lambda item: item[0]):
        if (entry := statements.verify_publisher_entry(statement, envelope.genesis_hash)) is not None:
            credit = registry.apply(index, author, entry) or credit
    if credit is None:
        raise ProofError("BUNDLE-11", f"leaf {envelope.index} is not an envelope")
    inner = statements.unwrap(outer)
    credited = replace(envelope, author=credit.author, author_jurisdiction="", statement=inner)
    return replace(credited, credit=credit, envelope=statement_id(outer)), inner, credit


def _verify_publisher_bundle(bundle: PublisherBundle, policy: Policy) -> Verified:
    from glasslog.publishers.statements import check_publisher_type
    from glasslog.sealing.publisher_commitments import check_commitment, read_commitment

    if len({part.checkpoint for part in bundle.parts}) != 1:
        raise ProofError("BUNDLE-11", "the envelope, key set and admission are not proved under one checkpoint")
    parts = verify_bundles([replace(bundle.envelope, opening=None), bundle.key_set, bundle.admission], policy)
    verified, inner, credit = _credit_envelope(*parts)
    if (opening := bundle.envelope.opening) is None:
        is_sealed = read_commitment(inner) is not None
        return replace(verified, kind=LeafKind.SEALED, statement=None) if is_sealed else verified
    content, statement, field = _read_opening(opening)
    check_commitment(inner, verified.genesis_hash, credit.publisher, opening.salt, content)
    if statement is not None:
        check_publisher_type(statement)
    return replace(verified, kind=LeafKind.SEALED, statement=statement, field=field)


def _check_bundle(
    bundle: Bundle, signers: Signers, tree: CheckpointTree, finalizers: tuple[Finalizer, ...]
) -> Verified:
    bft, checkpoint = signers.bft, tree.checkpoint
    genesis, genesis_hash = tree.once(_check_genesis, tree, bundle.genesis, bundle.genesis_path)
    admitted = tree.once(_check_member, tree, bundle.member_index, bundle.member, bundle.member_path)
    if bundle.member_index > bundle.index:
        raise ProofError("BUNDLE-03", f"leaf {bundle.member_index} admits an author only after leaf {bundle.index}")
    member = admitted.member
    term, header = tree.once(_check_header, bundle.header, member.name, member.author_key, admitted.epoch, genesis_hash)
    kind = _check_entry(bundle, header, term, tree)
    block = _check_places(bundle, header, tree)
    number = header.first + bundle.position
    statement, field = _check_content(bundle, kind, header, number)
    faults = len(bft.members) - bft.quorum
    members, voting = _read_members(bundle, genesis_hash, tree)
    names = tuple(validator.name for validator in bft.members) if voting is None else voting.validators
    quorum = bft.quorum if voting is None else voting.quorum
    date = None
    if bundle.date is not None:
        date = tree.once(check_date, bundle.date, block, tree, names, quorum, members is None)
    independence = _find_independence(member, members, date, bft)
    return Verified(
        origin=genesis.origin,
        network=genesis.network,
        genesis_hash=genesis_hash,
        size=checkpoint.size,
        root=checkpoint.root,
        index=bundle.index,
        kind=kind,
        leaf=bundle.entry,
        author=header.author,
        author_jurisdiction=member.jurisdiction,
        number=number,
        block=header.seq,
        block_hash=sha256(bundle.header).digest(),
        author_time=header.time,
        no_later_than=sorted(finalizer.time for finalizer in finalizers)[faults],
        finalized_by=finalizers,
        quorum=bft.quorum,
        validators=len(bft.members),
        statement=statement,
        field=field,
        date=date,
        ending=None if bundle.date is None else bundle.date.ending,
        voting=voting,
        independence=independence,
        note=signers.note,
    )


def _find_independence(author: Member, members: Membership | None, date: Date | None, bft: Bft) -> Independence:
    """Return the label of an entry's epoch. A bundle has the epoch's members exactly where they are needed."""
    if not author.waives:
        if members is not None and (date is None or not date.is_bounded):
            raise ProofError("BUNDLE-10", "the bundle includes membership leaves that no bounded date needs")
        # An honest log never loses its independence, but a trust policy with one validator proves no more than that.
        signing = Independence.of(bft.members)
        return Independence(Kind.CONSORTIUM) if signing.is_consortium else signing
    if members is not None:
        return members.independence
    if date is not None:
        raise ProofError("BUNDLE-10", "the entry's epoch has the waiver, but the bundle lacks its membership leaves")
    return Independence(Kind.WAIVED)


@contextmanager
def _about(code: str, what: str) -> Generator[None]:
    """Re-raise a protocol error under ``code``, prefixed with the part of the bundle that caused it."""
    try:
        yield
    except ProtocolError as error:
        raise ProofError(code, f"{what}: {error.fact} ({error.code})") from error


def _check_checkpoint(data: bytes, policy: Policy) -> tuple[Signers, CheckpointTree, tuple[Finalizer, ...]]:
    note = Note.parse(data)
    signers = find_signers(note, policy)
    return signers, CheckpointTree(Checkpoint.parse(note.text)), read_finalizers(note, signers.bft)


def read_finalizers(note: Note, bft: Bft) -> tuple[Finalizer, ...]:
    """Return the validators that count on an already verified checkpoint, in validator order."""
    finalizers: list[Finalizer] = []
    for member, cosigner in zip(bft.members, bft.cosigners, strict=True):
        time = find_cosigning_time(note, (cosigner.ed25519, cosigner.mldsa44))
        if time is not None:
            finalizers.append(Finalizer(member.name, member.jurisdiction, time))
    return tuple(finalizers)


def _check_genesis(tree: CheckpointTree, data: bytes, path: bytes) -> tuple[Genesis, bytes]:
    """Return the genesis and its hash."""
    with _about("BUNDLE-02", "the genesis leaf"):
        leaf = decode_leaf(data)
        tree.verify_leaf(0, data, path)
    if not isinstance(leaf, Genesis) or leaf.origin != tree.checkpoint.origin:
        raise ProofError("BUNDLE-02", f"leaf 0 is not the genesis of the log {tree.checkpoint.origin}")
    return leaf, sha256(data).digest()


def _check_member(tree: CheckpointTree, index: int, data: bytes, path: bytes) -> MembershipLeaf:
    with _about("BUNDLE-03", f"the author's membership, leaf {index}"):
        leaf = decode_leaf(data)
        tree.verify_leaf(index, data, path)
    if not isinstance(leaf, MembershipLeaf) or leaf.member.author_key is None:
        raise ProofError("BUNDLE-03", f"leaf {index} admits no author")
    return leaf


def _read_members(bundle: Bundle, genesis_hash: bytes, tree: CheckpointTree) -> tuple[Membership | None, Voting | None]:
    """Return the members and voters of the entry's epoch, if the bundle has them, checked against the height's end."""
    if not bundle.members or bundle.date is None:
        return None, None
    with _about("BUNDLE-10", "the membership leaves of the date proof"):
        ending = tree.once(decode_leaf, bundle.date.ending.leaf)
        if not isinstance(ending, HeightEnd):
            raise ProofError("BUNDLE-10", f"leaf {bundle.date.ending.index} ends no height")
        members, membership_hash, voting = tree.once(_decode_members, bundle.members, ending.epoch, genesis_hash)
    if membership_hash != ending.membership_hash:
        raise ProofError("BUNDLE-10", "the validators in the date proof are not those of the entry's height")
    return members, voting


def _decode_members(leaves: tuple[bytes, ...], epoch: int, genesis_hash: bytes) -> tuple[Membership, bytes, Voting]:
    members = Membership(epoch, genesis_hash, read_members(leaves, epoch))
    return members, members.membership_hash, Voting(tuple(each.name for each in members.validators), members.quorum)


def _read_term(header: bytes, epoch: int) -> EpochRules:
    """Return the rules that apply to a block. After the first epoch, the header's own encoding gives the version.

    Raises:
        DecodeError: BUNDLE-07, they are newer than this software.
    """
    if epoch == FIRST_TERM.epoch:
        return FIRST_TERM
    leaf = decode_leaf(header) if header.startswith(HEADER_START) else None
    if isinstance(leaf, HeaderLeaf) and is_newer(leaf.sign1):
        raise DecodeError(
            "BUNDLE-07", f"the entry's block is of epoch {epoch} and uses rules that this software does not know"
        )
    found = find_rules(leaf.sign1) if isinstance(leaf, HeaderLeaf) else None
    return EpochRules(epoch, found if found is not None and found.header_epoch else NEWEST)


def _check_header(
    leaf: bytes, author: str, key: bytes | None, epoch: int, genesis_hash: bytes
) -> tuple[EpochRules, Header]:
    """Verify an author's signature on a block header, and return the block's rules and the header."""

    def author_key(name: str) -> bytes | None:
        return key if name == author else None

    term = _read_term(leaf, epoch)
    with _about("BUNDLE-04", "the block header"):
        header = verify_header(leaf, genesis_hash=genesis_hash, author_key=author_key, verify=verify_ed25519, term=term)
    return term, header


def _check_entry(bundle: Bundle, header: Header, term: EpochRules, tree: CheckpointTree) -> LeafKind:
    """Check the entry's encoding, its sequence number, and its inclusion under the root that its author signed."""
    what = f"leaf {bundle.index}, entry {bundle.position} of block {header.seq} of {header.author}"
    if bundle.position >= header.count:
        raise ProofError("BUNDLE-05", f"{what}: the block has {header.count} entries")
    with _about("BUNDLE-05", what):
        check_entry(bundle.entry, header.author, header.first + bundle.position, term.rules)
        block = tree.once(InclusionVerifier, header.count, header.entries_root)
        block.verify(bundle.position, bundle.entry, bundle.block_path)
        return leaf_kind(bundle.entry)


def _check_places(bundle: Bundle, header: Header, tree: CheckpointTree) -> range:
    """Verify the inclusion of the entry and its block header (L7), and return the block's leaf indexes."""
    if bundle.index < bundle.position:
        raise ProofError("BUNDLE-06", f"leaf {bundle.index} cannot be entry {bundle.position} of a block")
    at = bundle.index - bundle.position + header.count
    for what, index, leaf, path in (
        ("the entry", bundle.index, bundle.entry, bundle.entry_path),
        ("the block header", at, bundle.header, bundle.header_path),
    ):
        with _about("BUNDLE-06", f"{what} as leaf {index} of the log"):
            tree.verify_leaf(index, leaf, path)
    return range(bundle.index - bundle.position, at + 1)


def _check_content(
    bundle: Bundle, kind: LeafKind, header: Header, number: int
) -> tuple[Statement | None, tuple[str, Value] | None]:
    """Return the entry's statement or, for a sealed entry, the statement or field that its opening reveals."""
    opening = bundle.opening
    if opening is None:
        entry = read_valid_entry(bundle.entry) if kind is LeafKind.STATEMENT else None  # ``_check_entry`` accepted it
        return None if entry is None else cast("Statement", entry[1]), None
    if kind is not LeafKind.SEALED:
        raise ProofError("BUNDLE-08", "an opening was given for an entry that is not sealed")
    content, statement, field = _read_opening(opening)
    committed = compute_commitment(header.genesis_hash, header.author, number, opening.salt, content)
    if committed != bundle.entry[-HASH_BYTES:]:
        raise ProofError("BUNDLE-08", "the opening does not match the entry's commitment")
    return statement, field


def _read_opening(opening: Opening) -> tuple[bytes, Statement | None, tuple[str, Value] | None]:
    """Return an opening's content root, and the statement or the field that it reveals."""
    with _about("BUNDLE-08", "the opening"):
        if isinstance(opening, StatementOpening):
            return statement_root(opening.statement), decode_statement(opening.statement), None
        content, field = open_field(opening)
        return content, None, field
