"""The reconfiguration file, which member organisations exchange by e-mail until a reconfiguration is applied.

One format carries a member's candidacy, a validator's closing statement, an approval, and the reconfiguration that
combines them. Every file includes the current members, so it can be displayed without access to the log.
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from hashlib import sha256

from glasslog.consensus.change_validation import read_following
from glasslog.consensus.closing_statement import ClosingStatement, check_closing, find_tip, read_closing
from glasslog.consensus.messages import ApprovedChange, Proposal
from glasslog.consensus.wire import read_proposal
from glasslog.crypto.identity import verify_ed25519
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import AdmissionError, DecodeError
from glasslog.ledger.entry import Genesis, decode_leaf
from glasslog.ledger.membership import Membership, read_members
from glasslog.limits import LEAF_BYTES_MAX, MEMBERS_MAX, VALIDATORS_MAX
from glasslog.reconfiguration.approvals import Approval, ChangeTerms, read_approvals, read_expiry
from glasslog.reconfiguration.messages import Candidate, Change, check_order, read_candidate
from glasslog.reconfiguration.validation import check_keys_rotated, decide_members

FILE_DOMAIN = "glasslog/change-file/v2"
_DOMAIN_1 = "glasslog/change-file/v1"  # has neither an expiry nor an adopted proposal
FILE_BYTES_MAX = 32 << 20
_CLOSINGS_MAX = 2 * VALIDATORS_MAX  # a validator that lost its disk after closing may close again (Y10)
_HEIGHTS_MAX = FILE_BYTES_MAX  # only the file's size limits them, because no rule limits unfinalized heights
_SUM_BYTES = 8
_LINE_CHARACTERS = 64
_BEGIN, _END = "-----BEGIN GLASSLOG CHANGE-----", "-----END GLASSLOG CHANGE-----"
_BLOCK = re.compile(f"{_BEGIN}(.*?){_END}", re.DOTALL)
_MAILED = re.compile(r"[\s>]+")  # whitespace and quote marks that mail programs insert


@dataclass(frozen=True)
class AdoptedProposal:
    """A certified reconfiguration proposal that a closing must complete, with its membership leaves (RC7)."""

    proposal: Proposal
    leaves: tuple[bytes, ...]

    @property
    def change(self) -> Change:
        """The proposed reconfiguration."""
        assert self.proposal.change is not None
        return self.proposal.change


@dataclass(frozen=True)
class ChangeFile:
    """A reconfiguration in progress: candidates, removals, closing statements, the decision and its approvals.

    ``genesis`` is the log's first leaf, and ``present`` the members of the ending epoch. ``run`` holds the heights up
    to the epoch's tip, which ``change`` extends: only the tip if it is already final, and none before the first height.
    A file that ``expires`` is approved while the log runs (RC1); a closing statement removes the expiry.
    """

    genesis: bytes
    present: Membership
    version: int
    candidates: tuple[Candidate, ...] = ()
    drop: tuple[str, ...] = ()
    closings: tuple[ClosingStatement, ...] = ()
    run: tuple[Proposal, ...] = ()
    change: Change | None = None
    approvals: tuple[Approval, ...] = ()
    expires: int | None = None
    adopted: AdoptedProposal | None = None

    @property
    def founded(self) -> Genesis:
        """The decoded genesis leaf."""
        founded = decode_leaf(self.genesis)
        if not isinstance(founded, Genesis):
            raise DecodeError("CHANGE-01", "the reconfiguration file's first leaf is not a genesis leaf")
        return founded

    @cached_property
    def following(self) -> Membership:
        """The next epoch's members.

        Raises:
            ProtocolError: CHANGE-nn or MEMBER-nn if they are not a valid membership.
        """
        if self.adopted is not None and self.is_overridden:
            return read_following(self.adopted.change, self.adopted.leaves, self.present)
        return decide_members(self.present, self.candidates, self.drop, self.version)

    @property
    def is_overridden(self) -> bool:
        """Whether an adopted proposal takes the place of the file's own candidates, removals and version (RC7)."""
        return self.adopted is not None and not find_tip(self.closings, self.present).by_copies

    @property
    def terms(self) -> ChangeTerms | None:
        """What institutes approve while the log runs; None if this needs a closing. Raises as ``following``."""
        if self.expires is None:
            return None
        hashes = self.present.membership_hash, self.following.membership_hash
        return ChangeTerms(self.present.genesis_hash, self.present.epoch, *hashes, self.version, self.expires)

    @property
    def approved(self) -> ApprovedChange | None:
        """The message that gives the terms to consensus, with unverified approvals; None if this needs a closing."""
        terms = self.terms
        return None if terms is None else ApprovedChange(terms, self.approvals, self.following.leaves())

    def approvable(self) -> Change | ChangeTerms:
        """Return what governance keys approve, whose digest is the fingerprint. Raises as ``decided``."""
        return self.terms or self.decided()

    def undecided(self) -> ChangeFile:
        """Return the file without its decision and approvals."""
        return replace(self, run=(), change=None, approvals=(), adopted=None)

    @property
    def is_closed_by_quorum(self) -> bool:
        """Whether it is decided from the statements of a quorum that kept its state, so that its tip is safe."""
        lost = {closing.name for closing in self.closings if not closing.kept}
        kept = {closing.name for closing in self.closings} - lost
        return self.change is not None and len(kept) >= self.present.quorum

    def needs(self, late: ClosingStatement) -> bool:
        """Return whether a further closing statement is a reason to decide again (Y6).

        A validator that kept its state needs no token. Adding one would change the digest, which governance keys may
        already have approved.
        """
        if not (self.is_closed_by_quorum and late.kept):
            return True
        tip = find_tip(self.closings, self.present).certificate
        is_higher = late.certificate is not None and (tip is None or late.certificate.view > tip.view)
        return is_higher or any(late.published > last.size for last in self.run[-1:])

    def ask(self, *candidates: Candidate, drop: Sequence[str] = (), version: int = 0) -> ChangeFile:
        """Return the file with these candidates and removals added. Any difference discards an earlier decision."""
        by_name = {candidate.member.name: candidate for candidate in (*self.candidates, *candidates)}
        updated = replace(
            self,
            candidates=tuple([by_name[name] for name in sorted(by_name)]),
            drop=tuple(sorted({*self.drop, *drop})),
            version=max(self.version, version),
        )
        return self if updated == self else updated.undecided()

    def join(self, other: ChangeFile) -> ChangeFile:
        """Return this file merged with another.

        Raises:
            AdmissionError: CHANGE-05 if the other file has another network, epoch, membership or decision;
                CHANGE-01 if the result would have too many closing statements to be read again.
        """
        if (other.genesis, other.present) != (self.genesis, self.present):
            fact = f"the other file reconfigures epoch {other.present.epoch} of {other.founded.network}"
            raise AdmissionError("CHANGE-05", fact)
        if self.change is not None and other.change not in (None, self.change):
            raise AdmissionError("CHANGE-05", "the other file decides something else")
        joined = self.ask(*other.candidates, drop=other.drop, version=other.version)
        if other.expires is not None and other.approvals and other.terms != self.terms:
            raise AdmissionError("CHANGE-05", "the other file approves a reconfiguration with another fingerprint")
        added = other.closings if any(map(joined.needs, other.closings)) else ()
        closings = {closing.encode(): closing for closing in (*joined.closings, *added)}
        if len(closings) > _CLOSINGS_MAX:
            raise AdmissionError("CHANGE-01", f"the files together have more than {_CLOSINGS_MAX} closing statements")
        if len(closings) > len(joined.closings):  # another statement can lead to another tip
            joined = replace(joined.undecided(), expires=None)
        if joined.change is None and other.change is not None:
            joined = replace(joined, run=other.run, change=other.change, adopted=other.adopted)
        approvals = {approval.name: approval for approval in (*joined.approvals, *other.approvals)}
        return replace(
            joined,
            closings=tuple([closings[key] for key in sorted(closings)]),
            approvals=tuple([approvals[name] for name in sorted(approvals)]) if joined.change or joined.expires else (),
        )

    def decide(self, run: tuple[Proposal, ...], adopted: AdoptedProposal | None = None) -> ChangeFile:
        """Return the file with the reconfiguration decided from the validators' closing statements (Y6).

        *run* holds the heights up to the tip, the epoch's last height. *adopted* is required if the highest certificate
        is for a reconfiguration proposal.

        Raises:
            ProtocolError: CLOSING-nn or CERT-nn for an invalid closing statement; CHANGE-nn or MEMBER-nn for an invalid
                membership; CHANGE-08 if no validator has closed, or *run* does not end in the tip.
        """
        for closing in self.closings:
            check_closing(closing, self.present, verify_ed25519)
        if not self.closings:
            raise AdmissionError("CHANGE-08", "no validator has closed the epoch")
        tip = find_tip(self.closings, self.present)
        last = run[-1].digest if run else self.present.genesis_hash
        certified = last if tip.certificate is None else tip.certificate.digest
        if adopted is None:
            ends_in_tip = certified == last
        else:
            ends_in_tip = (certified, last) == (adopted.proposal.digest, adopted.change.tip)
        if not ends_in_tip:
            raise AdmissionError(
                "CHANGE-08", "the reconfiguration does not extend the highest height that a closing statement names"
            )
        file = replace(self, run=run, adopted=adopted, expires=None)
        change = _derive_change(file, last, by_copies=tip.by_copies)
        return replace(file, change=change, approvals=self.approvals if change == self.change else ())

    def decided(self) -> Change:
        """Return the decided reconfiguration, after checking that the file's contents still determine it.

        Raises:
            ProtocolError: CHANGE-08 if it is undecided or was altered afterwards; otherwise as ``decide``.
        """
        if self.change is None:
            raise AdmissionError("CHANGE-08", "the reconfiguration is not decided: closing statements are missing")
        if self.decide(self.run, self.adopted).change != self.change:
            raise AdmissionError("CHANGE-08", "the reconfiguration was altered since it was decided")
        return self.change

    def encode(self) -> bytes:
        """Return the canonical bytes."""
        adopted: codec.Value = (
            None if self.adopted is None else [self.adopted.proposal.to_value(), list(self.adopted.leaves)]
        )
        return codec.encode(
            [
                FILE_DOMAIN,
                self.genesis,
                self.present.epoch,
                list(self.present.leaves()),
                self.version,
                [candidate.to_value() for candidate in self.candidates],
                list(self.drop),
                [closing.to_value() for closing in self.closings],
                [proposal.to_value() for proposal in self.run],
                None if self.change is None else self.change.encode(),
                [approval.to_value() for approval in self.approvals],
                self.expires,
                adopted,
            ]
        )

    @classmethod
    def decode(cls, data: bytes) -> ChangeFile:
        """Decode a reconfiguration file, without verifying its signatures.

        Raises:
            ProtocolError: CBOR-nn or WIRE-01; CHANGE-01 for unsorted lists; MEMBER-nn for an invalid membership.
        """
        domain = _DOMAIN_1 if data.startswith(codec.encode(_DOMAIN_1), 1) else FILE_DOMAIN
        r = ArrayReader.parse(data, "change file", size_max=FILE_BYTES_MAX, domain=domain)
        genesis, epoch = r.bytes("genesis", most=LEAF_BYTES_MAX), r.uint("epoch")
        leaves = _read_members(r)
        present = Membership(epoch, sha256(genesis).digest(), read_members(leaves, epoch))
        version = r.uint("version")
        candidates = _read_list(r, "candidates", MEMBERS_MAX, lambda c: read_candidate(c.array("candidate")))
        drop = _read_list(r, "dropped members", MEMBERS_MAX, lambda d: d.name("name"))
        closings = _read_list(r, "closings", _CLOSINGS_MAX, lambda c: read_closing(c.array("closing")))
        run = _read_list(r, "run", _HEIGHTS_MAX, lambda p: read_proposal(p.array("proposal")))
        change = None if r.skip_null() else Change.decode(r.bytes("change", most=LEAF_BYTES_MAX))
        approvals = read_approvals(r)
        expires = None if domain == _DOMAIN_1 or r.skip_null() else read_expiry(r)
        adopted = None if domain == _DOMAIN_1 or r.skip_null() else _read_adopted(r.array("adopted proposal"))
        r.end()
        if expires is not None and (closings or run or change or adopted):
            raise DecodeError("CHANGE-01", "the file has both an expiry and a closing")
        if adopted is not None and change is None:
            raise DecodeError("CHANGE-01", "the file adopts a proposal, but is not decided")
        check_order([candidate.member.name for candidate in candidates], "candidates")
        check_order(drop, "dropped members")
        check_order([closing.encode().hex() for closing in closings], "closing statements")
        check_order([approval.name for approval in approvals], "approvals")
        file = cls(genesis, present, version, candidates, drop, closings, run, change, approvals, expires, adopted)
        if epoch == 1 and present.membership_hash != file.founded.membership_hash:
            raise DecodeError("CHANGE-01", "the reconfiguration file's members are not those that the genesis names")
        return file

    def print(self) -> str:
        """Return the file as armoured text with a checksum."""
        data = self.encode()
        text = base64.b64encode(data + _checksum(data)).decode()
        lines = [text[at : at + _LINE_CHARACTERS] for at in range(0, len(text), _LINE_CHARACTERS)]
        about = f"For {self.founded.network}. `glasslog network change show FILE` says what this is."
        return "\n".join([about, _BEGIN, *lines, _END, ""])

    @classmethod
    def parse(cls, text: str) -> ChangeFile:
        """Parse the armoured text, ignoring surrounding text and e-mail quoting.

        Raises:
            ProtocolError: CHANGE-07 if the block is missing or damaged; otherwise as ``decode``.
        """
        blocks = _BLOCK.findall(text)
        if len(blocks) != 1:
            fact = (
                "the text contains no reconfiguration, or is truncated"
                if not blocks
                else f"the text contains {len(blocks)} reconfigurations instead of one"
            )
            raise DecodeError("CHANGE-07", fact)
        try:
            data = base64.b64decode(_MAILED.sub("", blocks[0]), validate=True)
        except binascii.Error, ValueError:
            raise DecodeError("CHANGE-07", "the reconfiguration's lines are not valid base64") from None
        data, known = data[:-_SUM_BYTES], data[-_SUM_BYTES:]
        if _checksum(data) != known:
            raise DecodeError("CHANGE-07", "the reconfiguration does not match its own checksum")
        return cls.decode(data)


def _derive_change(file: ChangeFile, tip: bytes, *, by_copies: bool) -> Change:
    """Return the reconfiguration that a file's verified closing statements decide."""
    if file.adopted is not None and file.is_overridden:
        return file.adopted.change
    if by_copies:
        check_keys_rotated(file.present, file.following)
    hashes = file.present.membership_hash, file.following.membership_hash
    # A validator that lost its disk after closing closes again without its state, and then has the later token
    # (Y10).
    latest = sorted(file.closings, key=lambda closing: not closing.kept)
    tokens = tuple(sorted({closing.name: closing.token for closing in latest}.items()))
    ends = file.present.epoch
    return Change(file.present.genesis_hash, ends, *hashes, file.version, tip, by_copies, tokens)


def _read_members(r: ArrayReader) -> tuple[bytes, ...]:
    return _read_list(r, "members", MEMBERS_MAX, lambda m: m.bytes("member", most=LEAF_BYTES_MAX))


def _read_adopted(r: ArrayReader) -> AdoptedProposal:
    adopted = AdoptedProposal(read_proposal(r.array("proposal"), has_change=True), _read_members(r))
    r.end()
    return adopted


def _checksum(data: bytes) -> bytes:
    return sha256(data).digest()[:_SUM_BYTES]


def _read_list[T](r: ArrayReader, what: str, most: int, read: Callable[[ArrayReader], T]) -> tuple[T, ...]:
    listed = r.array(what, most=most)
    return tuple([read(listed) for _ in range(listed.left)])
