"""Predicates about network members: identity, keys, compromises, voting rules, search indexes and disclosures."""

from __future__ import annotations

from hashlib import sha256
from typing import Annotated, Literal

from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.field_types import (
    Base64,
    Commitment,
    Count,
    DigestSet,
    Name,
    Organisation,
    Resource,
    Text,
    Time,
    Uri,
)
from glasslog.predicates.schema import UintKind, member, record


@record
class DisclosedTo:
    """The recipient of a disclosure, identified by the key that decrypts it."""

    name: Name = member("The organisation named in the recipient's key.")
    digest: DigestSet = member("sha256: the fingerprint of the recipient's key.")


@record
class Disclosure(Predicate):
    """Record that a sealed entry was disclosed to a recipient.

    The entry's author submits it, also sealed (specs/protocol/secrecy.md, X9).
    """

    NAME = "disclosure"
    SUBJECTS = "The sealed entry, as author/number, by the sha256 of its leaf."
    SHOWS = "The existence of this file, made by the author for this recipient, no later than the log checkpoint."
    DOES_NOT_SHOW = "Delivery to the recipient, or the absence of other disclosures of the same content."

    to: DisclosedTo = member("The recipient.")
    at: Time = member("Time of the disclosure, by the author's clock.")
    fields: tuple[Text, ...] = member("The fields that were revealed; empty if all were.", default=())
    file: Commitment = member("sha256 of the disclosure file given to the recipient.")


@record
class SearchIndex(Predicate):
    """Vouch for the search index served with the log (specs/protocol/search.md, J8).

    A validator attests this after building the index from the leaves. Readers ignore such attestations by other
    authors.
    """

    NAME = "search-index"
    SUBJECTS = (
        "First the search index's list of log ranges, by sha256; then the explorer's page, if the author serves one."
    )
    SHOWS = "The author's claim that indexing the log up to this size produces this list of ranges."
    DOES_NOT_SHOW = "The correctness of the index. Anybody can rebuild it from the leaves and compare."

    size: Count = member("Number of log leaves that the search index covers: a multiple of 4,096.")


@record
class Key:
    """An author's public key, with its purpose and validity period."""

    algorithm: Name = member("Ed25519, ECDSA-P256, ML-DSA-44, X25519, ML-KEM-768.")
    public_key: Base64 = member("The raw public key; for ECDSA, the SubjectPublicKeyInfo in DER.")
    digest: DigestSet = member("sha256 of the key's bytes: its fingerprint.")
    use: Literal["blocks", "signed-statements", "models", "disclosure", "governance"] = member("The key's purpose.")
    valid_from: Time = member("Start of validity.")
    valid_until: Time | None = member("End of validity, if known.", default=None)
    compromised_since: Time | None = member(
        "The earliest time at which the key may have been compromised.", default=None
    )


@record
class Author(Predicate):
    """Declare an author's identity and keys. An author's latest declaration supersedes its earlier ones."""

    NAME = "author"
    SUBJECTS = "The author's name in the network, by the sha256 of each of its keys."
    SHOWS = "A claim to this identity and these keys, by the holder of the key that signed the block."
    DOES_NOT_SHOW = "The organisation's existence or approval, which the members checked when they admitted the author."

    organisation: Organisation = member("The organisation.")
    roles: tuple[
        Literal["provider", "deployer", "distributor", "data-provider", "evaluator", "auditor", "regulator"], ...
    ] = member("The organisation's roles, in the terms of Regulation (EU) 2024/1689 where it has them.")
    keys: tuple[Key, ...] = member("All of the author's keys, including expired ones.")
    contact: Uri | None = member("Where to send questions about its datasets: a mailto: or https: URI.", default=None)


@record
class DeclaredReceiptKey(Predicate):
    """Declare the key that signs a node's SCITT receipts, so that clients can verify it (specs/protocol/scrapi.md, E9).

    A replaced key stays declared, because old receipts need it.
    """

    NAME = "receipt-key"
    SUBJECTS = "The member's name, by the sha256 thumbprint of the key, which is the `kid` of its receipts."
    SHOWS = "The member's possession of this key, and its acceptance of the key's signatures as its own receipts."
    DOES_NOT_SHOW = "Sole possession of the key, or the truth of a receipt signed with it."

    key: Base64 = member("The public key as a COSE_Key (RFC 9052 section 7), deterministic CBOR.")
    proof: Base64 = member(
        "The key's signature over the CBOR of `[\"glasslog/receipt-key/v1\", origin, member's name]`."
    )


@record
class CompromiseNotice(Predicate):
    """Report a compromised key, as its owner or as another member of the network."""

    NAME = "compromise-notice"
    SUBJECTS = "The key's owner by name, by the sha256 of the key."
    SHOWS = "The first entry whose signature by this key must not be trusted. Entries finalized earlier are unaffected."
    DOES_NOT_SHOW = "The falsehood of later entries, or the truth of earlier entries."

    key: Commitment = member("sha256 of the public key's bytes; for a receipt key, its thumbprint.")
    use: Literal[
        "blocks", "votes", "cosignatures", "signed-statements", "network", "governance", "disclosure", "receipts"
    ] = member("The key's purpose.")
    since: Time = member("The earliest time at which the key may have been compromised.")
    last_trusted_entry: Count | None = member(
        "The number of the last entry that the key's owner vouches for.", default=None
    )
    cause: Literal["theft", "leak", "loss", "insider", "algorithm", "unknown"] = member("The cause of the compromise.")
    successor: Commitment | None = member("sha256 of the replacement key.", default=None)
    incident: Resource | None = member("The incident report, by digest.", default=None)
    description: Text | None = member("A description of the incident.", default=None)

    def covers(self, number: int, time: str) -> bool:
        """Return whether this compromise affects the owner's entry ``number``, logged at ``time`` (RFC 3339, UTC)."""
        return time >= self.since if self.last_trusted_entry is None else number > self.last_trusted_entry


CLOCK_RULE = 1  # O1 of specs/protocol/times.md


@record
class ValidatorRules(Predicate):
    """Declare the clock rule that a validator votes by. Its latest declaration counts (specs/protocol/times.md, O5).

    A validator's node logs this by itself.
    """

    NAME = "validator-rules"
    SUBJECTS = "The validator's name, by the sha256 of its vote key."
    SHOWS = "The validator's claim that it rejects proposals whose timestamp is far from the validators' common clock."
    DOES_NOT_SHOW = (
        "Actual compliance with the clock rule. Dates rely on a quorum's claim, because any other quorum shares an "
        "honest validator with that quorum."
    )

    times: Annotated[int, UintKind(least=CLOCK_RULE)] = member(
        "Version of the clock rule for heights: 1 is O1 of specs/protocol/times.md."
    )


def state_rules(validator: str, vote_key: bytes) -> Statement:
    """Return the statement in which a validator declares this software's clock rule."""
    return ValidatorRules(times=CLOCK_RULE).statement(Subject(validator, {"sha256": sha256(vote_key).digest()}))
