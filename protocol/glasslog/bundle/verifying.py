"""Verifying a bundle offline: every part against another, the checkpoint against the policy (specs/log.md, L11).

Version 2 has the entry's date besides (L13; times.md, O4 and O5).
"""

from __future__ import annotations

from collections.abc import Collection, Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import sha256

from glasslog import merkle
from glasslog.block import Header, verify_header
from glasslog.bundle.form import Bundle, DateProof, PlacedLeaf
from glasslog.checkpoint import Checkpoint
from glasslog.codec import Value
from glasslog.cose import find_rules, is_newer
from glasslog.dating import Date, Voting, follower_of_clock_rule
from glasslog.entry import (
    HEADER_START,
    Genesis,
    HeaderLeaf,
    HeightEnd,
    LeafKind,
    Member,
    MembershipLeaf,
    StatementEntry,
    check_entry,
    decode_leaf,
    leaf_kind,
)
from glasslog.errors import DecodeError, ProofError, ProtocolError
from glasslog.identity import verify_ed25519
from glasslog.membership import Membership, read_members
from glasslog.merkle import HASH_BYTES, hash_leaf, split_path
from glasslog.note import Note
from glasslog.policy import Bft, Policy
from glasslog.predicates.base import read_subjects
from glasslog.rules import FIRST_TERM, NEWEST, Term
from glasslog.sealing.sealed import StatementOpening, compute_commitment, open_field, statement_root
from glasslog.sentences import say
from glasslog.statement import Statement, decode_statement


@dataclass(frozen=True, slots=True)
class Finalizer:
    """A validator whose cosignature counted, and the time it states, in seconds since 1970."""

    name: str
    jurisdiction: str
    time: int


@dataclass(frozen=True, slots=True)
class Verified:
    """What a verified bundle shows.

    ``date`` is when the entry came into the log, and ``ending`` the leaf that ends its height; None where the bundle is
    of version 1, which has neither.
    ``voting`` are those who voted then, where they are others than the policy's, who finalized the checkpoint.
    ``author_time`` (ms) is the author's own word. ``no_later_than`` (seconds) is a validator's: of the f+1 earliest
    cosignatures, at least one is an honest validator's, so the latest of them is no earlier than an honest clock.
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

    def sentence(self, no_later_than: str) -> str:
        """Return what is shown, and what is not, in words; ``no_later_than`` is that time as people read it."""
        values: dict[str, object] = {
            "size": self.size, "validators": name_finalizers(self.finalized_by), "author": self.author,
            "what": self._what(), "it": say("what.it" if self.statement is None else "what.the-statement"),
            "by": no_later_than,
        }  # fmt: skip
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
        return say("what.statement", type=self.statement["predicateType"], name=name, index=self.index)


def name_finalizers(finalizers: Sequence[Finalizer]) -> str:
    """Return who finalized a log, each with its place, as a sentence has it."""
    return ", ".join(f"{one.name} ({one.jurisdiction})" for one in finalizers) or say("standing.nobody")


def read_policy(data: bytes) -> Policy:
    """Return the policy of a file, which but for comments and blank lines is as glasslog writes it.

    Raises:
        DecodeError: POLICY-nn.
        ProofError: POLICY-10 or POLICY-11.
    """
    policy = Policy.parse(data)
    policy.bft()
    lines = [line for line in data.split(b"\n") if line.strip(b" \t") and not line.lstrip(b" \t").startswith(b"#")]
    if b"".join(line + b"\n" for line in lines) != policy.format():
        raise ProofError("POLICY-10", "a line is not spelt as glasslog writes it: one space between words")
    return policy


def verify_bundle(data: bytes, policy: Policy) -> Verified:
    """Verify a bundle against a policy, offline, and return what it shows.

    Raises:
        ProtocolError: NOTE-nn, CHECKPOINT-nn or POLICY-nn about the checkpoint; BUNDLE-01 to BUNDLE-08 about the
            rest, each with what is wrong.
    """
    return verify_bundles([Bundle.decode(data)], policy)[0]


def verify_bundles(bundles: Sequence[Bundle], policy: Policy) -> list[Verified]:
    """Verify bundles as ``verify_bundle`` does, checking the signatures of each distinct checkpoint once."""
    bft = policy.bft()
    notes = {note: _check_checkpoint(note, policy, bft) for note in {bundle.checkpoint for bundle in bundles}}
    return [_check_bundle(bundle, bft, *notes[bundle.checkpoint]) for bundle in bundles]


def _check_bundle(bundle: Bundle, bft: Bft, checkpoint: Checkpoint, finalizers: tuple[Finalizer, ...]) -> Verified:
    genesis = _check_genesis(bundle, checkpoint)
    genesis_hash = sha256(bundle.genesis).digest()
    admitted = _check_member(bundle, checkpoint)
    member = admitted.member
    term = _read_term(bundle.header, admitted.epoch)
    header = _check_header(bundle, member, genesis_hash, term)
    kind = _check_entry(bundle, header, term)
    block = _check_places(bundle, header, checkpoint)
    number = header.first + bundle.position
    statement, field = _check_content(bundle, kind, header, number)
    faults = len(bft.members) - bft.quorum
    voting = _read_voting(bundle, genesis_hash)
    names = {each.name for each in bft.members} if voting is None else voting.validators
    quorum = bft.quorum if voting is None else voting.quorum
    date = None if bundle.date is None else check_date(bundle.date, block, checkpoint, names, quorum)
    if voting is not None and (date is None or not date.is_bounded):
        raise ProofError("BUNDLE-10", "members are named, and no date rests on them")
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
        no_later_than=sorted(each.time for each in finalizers)[faults],
        finalized_by=finalizers,
        quorum=bft.quorum,
        validators=len(bft.members),
        statement=statement,
        field=field,
        date=date,
        ending=None if bundle.date is None else bundle.date.ending,
        voting=voting,
    )


@contextmanager
def _about(code: str, what: str) -> Generator[None]:
    """Say of which part of the bundle an error speaks."""
    try:
        yield
    except ProtocolError as error:
        raise ProofError(code, f"{what}: {error.fact} ({error.code})") from error


def _check_checkpoint(data: bytes, policy: Policy, bft: Bft) -> tuple[Checkpoint, tuple[Finalizer, ...]]:
    note = Note.parse(data)
    policy.check(note, strict=True)
    return Checkpoint.parse(note.text), read_finalizers(note, bft)


def read_finalizers(note: Note, bft: Bft) -> tuple[Finalizer, ...]:
    """Return who cosigned a note that was verified before, in validator order."""
    times = {(line.name, line.key_id): line.time for line in note.lines}
    finalizers: list[Finalizer] = []
    for member, cosigner in zip(bft.members, bft.cosigners, strict=True):
        found = [times[key.name, key.key_id] for key in cosigner[1:] if (key.name, key.key_id) in times]
        if found:
            finalizers.append(Finalizer(member.name, member.jurisdiction, max(found)))
    return tuple(finalizers)


def _check_genesis(bundle: Bundle, checkpoint: Checkpoint) -> Genesis:
    with _about("BUNDLE-02", "the genesis leaf"):
        leaf = decode_leaf(bundle.genesis)
        checkpoint.verify_leaf(0, bundle.genesis, split_path(bundle.genesis_path))
    if not isinstance(leaf, Genesis) or leaf.origin != checkpoint.origin:
        raise ProofError("BUNDLE-02", f"leaf 0 does not found the log {checkpoint.origin}")
    return leaf


def _check_member(bundle: Bundle, checkpoint: Checkpoint) -> MembershipLeaf:
    with _about("BUNDLE-03", f"the author's membership, leaf {bundle.member_index}"):
        leaf = decode_leaf(bundle.member)
        checkpoint.verify_leaf(bundle.member_index, bundle.member, split_path(bundle.member_path))
    if not isinstance(leaf, MembershipLeaf) or leaf.member.author_key is None:
        raise ProofError("BUNDLE-03", f"leaf {bundle.member_index} admits no author")
    if bundle.member_index > bundle.index:
        raise ProofError("BUNDLE-03", f"leaf {bundle.member_index} admits an author only after leaf {bundle.index}")
    return leaf


def _read_voting(bundle: Bundle, genesis_hash: bytes) -> Voting | None:
    """Return whose word on the date counts, where the bundle names them: the end of the height commits to them."""
    if not bundle.members or bundle.date is None:
        return None
    with _about("BUNDLE-10", "the members on whom the date rests"):
        ending = decode_leaf(bundle.date.ending.leaf)
        if not isinstance(ending, HeightEnd):
            raise ProofError("BUNDLE-10", f"leaf {bundle.date.ending.index} ends no height")
        members = Membership(ending.epoch, genesis_hash, read_members(bundle.members, ending.epoch))
    if members.membership_hash != ending.membership_hash:
        raise ProofError("BUNDLE-10", "the members on whom the date rests are not those of its height")
    return Voting(tuple([member.name for member in members.validators]), members.quorum)


def _read_term(header: bytes, epoch: int) -> Term:
    """Return the rules by which a block of an epoch is judged: a later epoch's version is that of its headers.

    Raises:
        DecodeError: BUNDLE-07, they are newer than this software.
    """
    if epoch == FIRST_TERM.epoch:
        return FIRST_TERM
    leaf = decode_leaf(header) if header.startswith(HEADER_START) else None
    if isinstance(leaf, HeaderLeaf) and is_newer(leaf.sign1):
        raise DecodeError("BUNDLE-07", f"its block is of epoch {epoch}, by rules that this software does not know")
    found = find_rules(leaf.sign1) if isinstance(leaf, HeaderLeaf) else None
    return Term(epoch, found if found is not None and found.header_epoch else NEWEST)


def _check_header(bundle: Bundle, member: Member, genesis_hash: bytes, term: Term) -> Header:
    def author_key(name: str) -> bytes | None:
        return member.author_key if name == member.name else None

    with _about("BUNDLE-04", "the block header"):
        return verify_header(
            bundle.header, genesis_hash=genesis_hash, author_key=author_key, verify=verify_ed25519, term=term
        )


def _check_entry(bundle: Bundle, header: Header, term: Term) -> LeafKind:
    """Check that the entry is the author's: in its form, number and place under the signed entries-root."""
    what = f"leaf {bundle.index}, entry {bundle.position} of block {header.seq} of {header.author}"
    if bundle.position >= header.count:
        raise ProofError("BUNDLE-05", f"{what}: the block has {header.count} entries")
    with _about("BUNDLE-05", what):
        check_entry(bundle.entry, header.author, header.first + bundle.position, term.rules)
        path = split_path(bundle.block_path)
        merkle.verify_inclusion(bundle.position, header.count, hash_leaf(bundle.entry), path, header.entries_root)
        return leaf_kind(bundle.entry)


def _check_places(bundle: Bundle, header: Header, checkpoint: Checkpoint) -> range:
    """Check that the log holds entry and header, the header where the entry's position puts it (L7).

    Returns the places of the block's leaves.
    """
    if bundle.index < bundle.position:
        raise ProofError("BUNDLE-06", f"leaf {bundle.index} cannot be entry {bundle.position} of a block")
    at = bundle.index - bundle.position + header.count
    for what, index, leaf, path in (
        ("the entry", bundle.index, bundle.entry, bundle.entry_path),
        ("the block header", at, bundle.header, bundle.header_path),
    ):
        with _about("BUNDLE-06", f"{what} as leaf {index} of the log"):
            checkpoint.verify_leaf(index, leaf, split_path(path))
    return range(bundle.index - bundle.position, at + 1)


def _check_content(
    bundle: Bundle, kind: LeafKind, header: Header, number: int
) -> tuple[Statement | None, tuple[str, Value] | None]:
    """Return the statement, or the field of one, that the entry is or that its opening opens."""
    opening = bundle.opening
    if opening is None:
        entry = decode_leaf(bundle.entry)
        return decode_statement(entry.statement) if isinstance(entry, StatementEntry) else None, None
    if kind is not LeafKind.SEALED:
        raise ProofError("BUNDLE-08", "an opening beside an entry that is not sealed")
    statement: Statement | None = None
    field: tuple[str, Value] | None = None
    with _about("BUNDLE-08", "the opening"):
        if isinstance(opening, StatementOpening):
            content, statement = statement_root(opening.statement), decode_statement(opening.statement)
        else:
            content, field = open_field(opening)
    committed = compute_commitment(header.genesis_hash, header.author, number, opening.salt, content)
    if committed != bundle.entry[-HASH_BYTES:]:
        raise ProofError("BUNDLE-08", "the opening is not of what the entry commits to")
    return statement, field


# --- the date -------------------------------------------------------------------------------------


def check_date(
    proof: DateProof, block: range, checkpoint: Checkpoint, validators: Collection[str], quorum: int
) -> Date:
    """Return the date of an entry whose block has these leaves.

    The two endings are of neighbouring heights and lie on either side of the block, so none but that of the entry's own
    height can stand here. Every statement has to be one that counts; fewer than a quorum of them bound nothing.

    Raises:
        ProofError: BUNDLE-10, the proof does not hold.
    """
    ending = _check_ending(proof.ending, checkpoint)
    if proof.ending.index < block.stop:
        raise ProofError("BUNDLE-10", f"leaf {proof.ending.index} ends a height before the entry's")
    height = ending.height - 1
    if proof.before is None:
        if height:
            raise ProofError("BUNDLE-10", f"the end of height {ending.height} is here, and not that of height {height}")
        begins = 0
    else:
        before = _check_ending(proof.before, checkpoint)
        if before.height != height:
            fact = f"the ends of heights {before.height} and {ending.height} are here, which do not follow one another"
            raise ProofError("BUNDLE-10", fact)
        begins = proof.before.index + 1
        if block.start < begins:
            raise ProofError("BUNDLE-10", f"leaf {proof.ending.index} ends a height after the entry's")
    _check_rules(proof.rules, begins, checkpoint, validators, quorum)
    return Date(ending.time, is_bounded=len(proof.rules) == quorum)


def _check_rules(
    rules: tuple[PlacedLeaf, ...], begins: int, checkpoint: Checkpoint, validators: Collection[str], quorum: int
) -> None:
    """Check that each is another validator's word on its votes, given before the height that begins there."""
    if len(rules) > quorum:
        raise ProofError("BUNDLE-10", f"{len(rules)} statements about votes, where {quorum} are enough")
    if [rule.index for rule in rules] != sorted({rule.index for rule in rules}):
        raise ProofError("BUNDLE-10", "the statements about votes are not in the order of the log, each once")
    said = set[str]()
    for rule in rules:
        _check_place(rule, checkpoint)
        name = follower_of_clock_rule(rule.leaf)
        if name is None or name not in validators:
            who = "says nothing of votes" if name is None else f"is of {name}, who is no validator"
            raise ProofError("BUNDLE-10", f"leaf {rule.index} {who}")
        if name in said:
            raise ProofError("BUNDLE-10", f"leaf {rule.index} is a second statement of {name} about its votes")
        if rule.index >= begins:
            raise ProofError("BUNDLE-10", f"leaf {rule.index} is not in a height before the entry's")
        said.add(name)


def _check_ending(placed: PlacedLeaf, checkpoint: Checkpoint) -> HeightEnd:
    _check_place(placed, checkpoint)
    try:
        ending = decode_leaf(placed.leaf)
    except ProtocolError as error:
        raise ProofError("BUNDLE-10", f"leaf {placed.index} ends no height: {error.fact} ({error.code})") from error
    if not isinstance(ending, HeightEnd):
        raise ProofError("BUNDLE-10", f"leaf {placed.index} ends no height")
    return ending


def _check_place(placed: PlacedLeaf, checkpoint: Checkpoint) -> None:
    try:
        checkpoint.verify_leaf(placed.index, placed.leaf, split_path(placed.path))
    except ProtocolError as error:
        fact = f"what proves the date, as leaf {placed.index} of the log: {error.fact} ({error.code})"
        raise ProofError("BUNDLE-10", fact) from error
