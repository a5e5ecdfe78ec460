"""The signed messages that bootstrap a network: member cards, and the founders' signatures on the genesis.

``glasslog_host`` has their text form, and specs/guides/operators/grow-to-a-consortium.md the procedure.
"""

from __future__ import annotations

from dataclasses import dataclass

from glasslog.crypto.identity import verify_ed25519
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import AdmissionError, DecodeError
from glasslog.ledger.entry import Member
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.messages import NO_NETWORK, TIME_MAX, Candidate, Change, read_candidate
from glasslog.reconfiguration.validation import check_candidate, decide_members

CARD_DOMAIN = "glasslog/card/v1"
FOUNDING_DOMAIN = "glasslog/founding/v1"
NO_EPOCH = 0  # the ending epoch in a candidacy for a network that does not exist yet
CARD_BYTES_MAX = 16_384
ADDRESS_BYTES_MAX = 512


@dataclass(frozen=True, slots=True)
class Card:
    """A prospective founding member's keys and addresses.

    ``address`` is for other members, and ``public`` for readers of the log. ``made`` is a time in milliseconds.
    """

    candidate: Candidate
    address: str | None
    public: str | None
    made: int

    @property
    def member(self) -> Member:
        """The member record that will go into the genesis."""
        return self.candidate.member

    def encode(self) -> bytes:
        """Return the canonical bytes, which the member's network key signs."""
        return codec.encode([CARD_DOMAIN, self.candidate.to_value(), self.address, self.public, self.made])

    @classmethod
    def decode(cls, data: bytes) -> Card:
        """Decode a member card.

        Raises:
            DecodeError: CBOR-nn, WIRE-01, MEMBER-nn.
        """
        r = ArrayReader.parse(data, "card", size_max=CARD_BYTES_MAX, domain=CARD_DOMAIN)
        candidate = read_candidate(r.array("candidate"))
        address = None if r.skip_null() else r.text("address", most=ADDRESS_BYTES_MAX)
        public = None if r.skip_null() else r.text("public address", most=ADDRESS_BYTES_MAX)
        made = r.uint("time")
        r.end()
        if made > TIME_MAX:
            raise DecodeError("WIRE-01", "the member card's timestamp is after the year 9999")
        return cls(candidate, address, public, made)


def check_card(card: Card, signature: bytes) -> None:
    """Verify a card's proof of possession for every key, and its network key's signature over the whole card.

    Raises:
        AdmissionError: CHANGE-02.
    """
    check_candidate(card.candidate, None, NO_NETWORK, NO_EPOCH)
    key = card.member.network_key
    if key is None or not verify_ed25519(key, card.encode(), signature):
        raise AdmissionError("CHANGE-02", f"the network key of {card.member.name} has not signed this card")


def list_founders(members: Membership) -> tuple[Member, ...]:
    """Return the validators that sign the genesis: those with a governance key, at least a quorum (Y2)."""
    return tuple([member for member in members.validators if member.governance_key is not None])


def founding_bytes(genesis_hash: bytes) -> bytes:
    """Return the message that a founder's governance key signs to approve the genesis."""
    return codec.encode([FOUNDING_DOMAIN, genesis_hash])


def founding_change(founders: Membership, version: int) -> Change:
    """Return the reconfiguration that ends epoch 1 at the genesis, and changes only the rules version (Y19)."""
    hashes = founders.membership_hash, decide_members(founders, (), (), version).membership_hash
    return Change(founders.genesis_hash, founders.epoch, *hashes, version, tip=founders.genesis_hash)
