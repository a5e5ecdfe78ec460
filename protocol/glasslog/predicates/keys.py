"""Who an author is, which keys it has or lost, and by which rules a validator votes (specs/times.md, O5)."""

from __future__ import annotations

from hashlib import sha256
from typing import Annotated, Literal

from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.schema import UintKind, member, record
from glasslog.predicates.values import Base64, Commitment, Count, DigestSet, Name, Organisation, Resource, Text, Time
from glasslog.statement import Statement


@record
class Key:
    """One public key, and when what it signs is the author's."""

    algorithm: Name = member("Ed25519, ECDSA-P256, ML-DSA-44, X25519, ML-KEM-768.")
    public_key: Base64 = member("Raw public key; of ECDSA the SubjectPublicKeyInfo in DER.")
    digest: DigestSet = member("sha256 of the key's bytes: its fingerprint.")
    use: Literal["blocks", "signed-statements", "models", "disclosure", "governance"] = member(
        "What it signs, or that it receives disclosures."
    )
    valid_from: Time = member("From when on.")
    valid_until: Time | None = member("Until when, where that is known.", default=None)
    compromised_since: Time | None = member(
        "From when on what it signs is not to be trusted, at the earliest.", default=None
    )


@record
class Author(Predicate):
    """An author says who it is. The latest such statement of an author counts; earlier ones say what was said then."""

    NAME = "author"
    SUBJECTS = "The author's name in the network, by the sha256 of each of its keys."
    SHOWS = "That the holder of the key that signed the block claims this identity and these keys."
    DOES_NOT_SHOW = "That the organisation exists or knows of it: whoever admitted the author checked that."

    organisation: Organisation = member("The organisation.")
    roles: tuple[
        Literal["provider", "deployer", "distributor", "data-provider", "evaluator", "auditor", "regulator"], ...
    ] = member("What it does, in the words of Regulation (EU) 2024/1689 where it has them.")
    keys: tuple[Key, ...] = member("Every key it has had, not only those valid now.")


@record
class DeclaredReceiptKey(Predicate):
    """By the member whose node signs with it: how somebody who has a policy comes to it (specs/scrapi.md, E9).

    It stays declared when another takes its place: old receipts need it.
    """

    NAME = "receipt-key"
    SUBJECTS = "The member's name, by the sha256 thumbprint of the key, which is the `kid` of its receipts."
    SHOWS = "That the member takes what this key signs for its own receipts, and that it holds the key."
    DOES_NOT_SHOW = "That nobody else holds it, or that a receipt it signed is true."

    key: Base64 = member("The public key as a COSE_Key (RFC 9052 section 7), deterministic CBOR.")
    proof: Base64 = member(
        "The key's signature over the CBOR of `[\"glasslog/receipt-key/v1\", origin, member's name]`."
    )


@record
class CompromiseNotice(Predicate):
    """By the key's owner or, where that can no longer be believed, by a member of the network."""

    NAME = "compromise-notice"
    SUBJECTS = "The key's owner by name, by the sha256 of the key."
    SHOWS = "From which entry on what the key signed is not to be relied on. What was final before stays what it was."
    DOES_NOT_SHOW = "That what it signed after that is false, or that what it signed before is true."

    key: Commitment = member("sha256 of the public key's bytes; of a receipt key its thumbprint.")
    use: Literal[
        "blocks", "votes", "cosignatures", "signed-statements", "network", "governance", "disclosure", "receipts"
    ] = member("What it signs.")
    since: Time = member("The earliest time at which it may have been in other hands.")
    last_trusted_entry: Count | None = member("The author's last entry number that its owner stands by.", default=None)
    cause: Literal["theft", "leak", "loss", "insider", "algorithm", "unknown"] = member("How.")
    successor: Commitment | None = member("sha256 of the key that takes its place.", default=None)
    incident: Resource | None = member("The report of the incident, by digest.", default=None)
    description: Text | None = member("In words.", default=None)

    def covers(self, number: int, time: str) -> bool:
        """Return whether the notice distrusts the owner's entry ``number``, logged at ``time`` (RFC 3339, UTC)."""
        return time >= self.since if self.last_trusted_entry is None else number > self.last_trusted_entry


CLOCK_RULE = 1  # O1 of specs/times.md


@record
class ValidatorRules(Predicate):
    """By a validator's node, under its own name, when it first votes by these rules. The last one counts (O5).

    Whoever goes back to software that knows no such rule withdraws it first.
    """

    NAME = "validator-rules"
    SUBJECTS = "The validator's name, by the sha256 of its vote key."
    SHOWS = "That the validator says it votes for no height whose time lies far from the validators' common clock."
    DOES_NOT_SHOW = (
        "That it does. Dates rest on a quorum that says so: any other quorum shares an honest validator with it."
    )

    times: Annotated[int, UintKind(least=CLOCK_RULE)] = member(
        "The rule for the times of heights: 1 is O1 of specs/times.md."
    )


def state_rules(validator: str, vote_key: bytes) -> Statement:
    """Return what a validator enters when it first votes by the rules of this software."""
    return ValidatorRules(times=CLOCK_RULE).statement(Subject(validator, {"sha256": sha256(vote_key).digest()}))
