"""Predicates for publishers: admission, key set, envelope and commitment (specs/protocol/publishers.md)."""

from __future__ import annotations

import re
from typing import Annotated, Literal

from glasslog.encoding.codec import is_name
from glasslog.limits import NAME_BYTES_MAX
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import Commitment, Count, Date, Organisation, Uri
from glasslog.predicates.schema import ObjectKind, TextKind, member, record

KEYS_MAX = 64
NAMES_MAX = 16
DISOWNED_MAX = 256


def is_publisher_name(text: str) -> bool:
    """Return whether a text is ``label@sponsor``, with both parts in the alphabet of member names."""
    label, _, sponsor = text.partition("@")
    return is_name(label) and is_name(sponsor)


def is_author(text: str) -> bool:
    """Return whether a text can name an author: a member's name, or a publisher's name or ID."""
    return is_name(text) or is_publisher_name(text) or re.fullmatch("[0-9a-f]{64}", text) is not None


PublisherName = Annotated[
    str,
    TextKind("a publisher name, label@sponsor", 2 * NAME_BYTES_MAX + 1, "[a-z0-9.-]+@[a-z0-9.-]+", is_publisher_name),
]
# The patterns admit only canonical base64, so equal keys have equal text.
PublicKey = Annotated[str, TextKind("an Ed25519 public key in base64", 44, "[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")]
Signature = Annotated[str, TextKind("an Ed25519 signature in base64", 88, "[A-Za-z0-9+/]{85}[AQgw]==")]


@record
class Quota:
    """The amount that a sponsor relays for one publisher each day."""

    entries_per_day: Count = member("Attestations a day.")
    bytes_per_day: Count = member("Bytes of envelopes a day.")


@record
class Admission(Predicate):
    """Admit a publisher under a name, or suspend the name. The sponsor's latest admission of a name counts."""

    NAME = "publisher"
    SUBJECTS = "The name, label@sponsor, by the publisher ID (glasslogPublisherV1)."
    SHOWS = (
        "The sponsor's claim that this name belongs to this publisher ID. The first admission binds the name for good."
    )
    DOES_NOT_SHOW = (
        "The publisher's real identity, or the sponsor's agreement with anything that the publisher attests."
    )

    status: Literal["active", "suspended"] = member("Whether later envelopes under this name count.")
    quota: Quota = member("The sponsor's daily limits for this publisher.")
    organisation: Organisation | None = member("The organisation, according to the sponsor.", default=None)
    domain_checked: Date | None = member(
        "The day on which the sponsor found the ID at https://LABEL/.well-known/glasslog-publisher.", default=None
    )
    compromised_from: Count | None = member(
        "The first log index at which somebody else may have controlled the name. Releases from there up to this "
        "admission are refused for good.",
        default=None,
    )


@record
class DisownedKey:
    """A key whose entries the publisher denies having made, from a log index on."""

    key: PublicKey = member("The signing key.")
    from_index: Count = member("The first log index that is denied.")


@record
class KeySet(Predicate):
    """List a publisher's signing keys and names, signed by its root key. Any member may log it."""

    NAME = "publisher-keys"
    SUBJECTS = "One of the publisher's names, by the publisher ID (glasslogPublisherV1)."
    SHOWS = "The root key's authorisation of these keys and names, from this log index until a higher serial is logged."
    DOES_NOT_SHOW = "The absence of a later key set, or sole possession of a key."

    root: PublicKey = member("The root public key. Its SHA-256 is the publisher ID.")
    serial: Count = member("The key set's number. The highest one in the log counts.")
    names: tuple[PublisherName, ...] = member("The names that the publisher accepts: 1 to 16.")
    keys: tuple[PublicKey, ...] = member("The current signing keys: at most 64.", default=())
    disowned: tuple[DisownedKey, ...] = member("Revoked keys whose earlier entries are denied.", default=())
    signature: Signature = member("The root key's signature over the network and this statement without this field.")

    def __post_init__(self) -> None:
        """Check the limits.

        Raises:
            ValueError: a list is too long, there is no name, or a current key is disowned.
        """
        if not 1 <= len(self.names) <= NAMES_MAX:
            raise ValueError(f"a key set lists 1 to {NAMES_MAX} names, not {len(self.names)}")
        if len(self.keys) > KEYS_MAX or len(self.disowned) > DISOWNED_MAX:
            raise ValueError(f"a key set lists at most {KEYS_MAX} current and {DISOWNED_MAX} disowned keys")
        if any(disowned.key in self.keys for disowned in self.disowned):
            raise ValueError("a key cannot be both current and disowned")


@record
class Envelope(Predicate):
    """Relay an attestation that a publisher signed. Readers verify the signature and credit the publisher."""

    NAME = "relayed"
    SUBJECTS = "The subjects of the publisher's attestation, unchanged."
    SHOWS = "The publisher's signature on the attestation, if its admission and key set at this log index allow it."
    DOES_NOT_SHOW = "The sponsor's agreement with the attestation."

    name: PublisherName = member("The name under which the publisher attests.")
    publisher: Commitment = member("The publisher ID (glasslogPublisherV1).")
    key: PublicKey = member("The signing key.")
    seq: Count = member("The number of earlier attestations by this publisher and key.")
    statement_: Commitment = member("The ID of the publisher's attestation (glasslogStatementV1).")  # not the method
    predicate_type: Uri = member("The type of the publisher's attestation.")
    predicate: Annotated[dict[str, object], ObjectKind()] | None = member("Its predicate.", default=None)
    signature: Signature = member("The key's signature over the network, name, ID, number and attestation ID.")


@record
class Sealed(Predicate):
    """Commit to hidden content as a publisher. It counts only inside an envelope."""

    NAME = "sealed"
    SUBJECTS = "The commitment (glasslogSealedV1), which binds the network and the publisher ID."
    SHOWS = "The existence of the content, known to this publisher, no later than the log checkpoint."
    DOES_NOT_SHOW = "Anything about the content, until the publisher reveals it."
