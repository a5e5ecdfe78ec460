"""Field types and small records that several predicates share.

Fractions and numbers that may exceed 64 bits are decimal text, so that no reader rounds them (V3). Parties are
organisations, never persons (V4). References use digests, as in in-toto's ResourceDescriptor (V5).
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Annotated, Any

from glasslog.predicates.schema import BoolKind, DigestSetKind, ObjectKind, TextKind, UintKind, member, record


def is_lei(text: str) -> bool:
    """Return whether a legal entity identifier has valid check digits (ISO 17442, ISO 7064 mod 97-10)."""
    return int("".join(str(int(character, 36)) for character in text)) % 97 == 1


@lru_cache(4096)  # a run's attestations repeat a few dates
def is_date(text: str) -> bool:
    """Whether ``YYYY-MM-DD`` is a day of the Gregorian calendar."""
    year, month, day = (int(part) for part in text.split("-"))
    leap = year % 4 == 0 and (year % 100 != 0 or year % 400 == 0)
    days = (31, 29 if leap else 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31)
    return 1 <= month <= 12 and 1 <= day <= days[month - 1]


def check_licence(text: str) -> str | None:
    """Check a licence before submission. The lists of licences are imported here, because readers do not need them."""
    from glasslog.predicates import licences

    return licences.check_licence(text)


Text = Annotated[str, TextKind()]
Name = Annotated[str, TextKind("a name", 255)]
Uri = Annotated[str, TextKind("a URI (RFC 3986)", 2000, "[A-Za-z][A-Za-z0-9+.-]*:[!-~]+")]
Decimal = Annotated[str, TextKind("a decimal number without exponent", 80, r"-?(0|[1-9][0-9]{0,40})(\.[0-9]{1,36})?")]
Natural = Annotated[str, TextKind("a whole number as text", 41, "0|[1-9][0-9]{0,40}")]
Count = Annotated[int, UintKind()]
Date = Annotated[
    str, TextKind("a date (RFC 3339 full-date)", 10, "[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])", is_date)
]
Time = Annotated[
    str,
    TextKind(
        "a time in UTC to the second (RFC 3339)",
        20,
        "[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]Z",
        lambda text: is_date(text[:10]),
    ),
]
Jurisdiction = Annotated[
    str, TextKind("a jurisdiction: two to eight of A-Z, ISO 3166-1 alpha-2 where it has one", 8, "[A-Z]{2,8}")
]
Lei = Annotated[
    str, TextKind("a legal entity identifier with its check digits (ISO 17442)", 20, "[0-9A-Z]{18}[0-9]{2}", is_lei)
]
Domain = Annotated[
    str,
    TextKind(
        "a domain name in lower case", 253, r"([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z][a-z0-9-]{0,61}[a-z0-9]"
    ),
]
SpdxExpression = Annotated[
    str, TextKind("an SPDX licence expression", 500, r"[A-Za-z0-9.+:() -]+", objection=check_licence)
]
Purl = Annotated[str, TextKind("a package URL", 1000, r"pkg:[a-z][a-z0-9.+-]*/[!-~]+")]
Language = Annotated[str, TextKind("a language tag (BCP 47)", 35, "[a-z]{2,3}(-[A-Za-z0-9]{1,8})*")]
# Each repetition of a group is slow, so most of a long text is matched 64 characters at a time.
_BASE64 = "([A-Za-z0-9+/]{64})*([A-Za-z0-9+/]{4}){0,15}([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?"
Base64 = Annotated[str, TextKind("base64 (RFC 4648 section 4)", 60_000, _BASE64)]
Flag = Annotated[bool, BoolKind()]
DigestSet = Annotated[Mapping[str, bytes | str], DigestSetKind()]
Object = Annotated[dict[str, Any], ObjectKind()]

# glasslog's own digest algorithm names in a DigestSet.
TENSORS = "glasslogTensorsV1"  # content root of tensors
RECORDS = "glasslogRecordsV1"  # Merkle root of a dataset's records, for inclusion and exclusion proofs
ORDER = "glasslogOrderV1"  # Merkle root of a dataset's records in their original order
STEPS = "glasslogStepsV1"  # root over a segment's step records
HEAD = "glasslogHeadV1"  # head of a run's step chain
STATEMENT = "glasslogStatementV1"  # SHA-256 of a statement's canonical CBOR: the statement's id
SEALED = "glasslogSealedV1"  # the commitment of a sealed entry (specs/protocol/log.md, L5)
PUBLISHER = "glasslogPublisherV1"  # a publisher ID: the SHA-256 of the publisher's root key
SOURCE = "glasslogSourceV1"  # the address of a pinned model, without its commit (specs/protocol/pins.md, PN2)
GIT_COMMIT = "gitCommit"  # in-toto's own name

# Allowed digest lengths in bytes: in-toto's fixed-length algorithms (DigestSet v1.1), some others, and glasslog's.
DIGEST_BYTES: Mapping[str, tuple[int, ...]] = {
    **dict.fromkeys(("sha256", "sha512_256", "sha3_256", "blake2s", "blake3", "sm3", "gost", "dirHash1"), (32,)),
    **dict.fromkeys(("sha224", "sha512_224", "sha3_224"), (28,)),
    **dict.fromkeys(("sha384", "sha3_384"), (48,)),
    **dict.fromkeys(("sha512", "sha3_512"), (64,)),
    **dict.fromkeys(("sha1", "ripemd160"), (20,)),
    **dict.fromkeys(("gitCommit", "gitTree", "gitBlob", "gitTag"), (20, 32)),
    "blake2b": (32, 48, 64),
    "blake2b_256": (32,),
    "blake2b_384": (48,),
    "md5": (16,),
    **dict.fromkeys((TENSORS, RECORDS, ORDER, STEPS, HEAD, STATEMENT, SEALED, PUBLISHER, SOURCE), (32,)),
}


@record
class Resource:
    """An in-toto ResourceDescriptor: a reference by digest (preferred), name or URI."""

    name: Name | None = member("The resource's name at its source.", default=None)
    uri: Uri | None = member("The resource's URI, such as a package URL.", default=None)
    digest: DigestSet | None = member("The resource's digests, by algorithm.", default=None)
    media_type: Name | None = member("The resource's media type.", default=None)
    download_location: Uri | None = member("The resource's download URL.", default=None)
    annotations: Object | None = member("Free-form additional information.", default=None)

    def __post_init__(self) -> None:
        """Require an identifier.

        Raises:
            ValueError: the resource has no digest, URI or name.
        """
        if self.digest is None and self.uri is None and self.name is None:
            raise ValueError("a resource has neither digest, uri nor name")


@record
class Commitment:
    """A commitment to a value by its digests, without revealing the value."""

    digest: DigestSet = member("The digests.")


@record
class Organisation:
    """A legal entity. Persons are never named."""

    name: Name = member("Legal name.")
    lei: Lei | None = member("Legal entity identifier, ISO 17442, with its check digits.", default=None)
    jurisdiction: Jurisdiction | None = member("The jurisdiction where the organisation is established.", default=None)
    domain: Domain | None = member("A domain name it controls.", default=None)


@record
class Period:
    """An inclusive range of dates, which may be open-ended."""

    start: Date = member("First day.")
    end: Date | None = member("Last day; omitted if open-ended.", default=None)

    def __post_init__(self) -> None:
        """Check that the period does not end before it starts.

        Raises:
            ValueError: the end is before the start.
        """
        if self.end is not None and self.end < self.start:
            raise ValueError(f"the period ends on {self.end}, before it starts on {self.start}")


@record
class Quantity:
    """An amount with its unit."""

    unit: Name = member("The unit: requests, tokens, images, hours, bytes.")
    amount: Decimal = member("The amount.")


@record
class File:
    """A file's path, size and digests."""

    name: Annotated[str, TextKind("a path", 1000)] = member("POSIX path relative to the model's or dataset's folder.")
    bytes: Count = member("Size in bytes.")
    digest: DigestSet = member("sha256, blake3.")
