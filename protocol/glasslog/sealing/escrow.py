"""The file format and checks for k-of-n secret shares held in escrow (specs/protocol/secrecy.md, X12).

The caller does the secret sharing with a library. Each share lists the digests of all shares and a commitment to the
secret, so a wrong share is detected before the shares are combined.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from hashlib import sha256

from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError, ProofError

SHARE_DOMAIN = "glasslog/escrow-share/v1"
SHARE_PURPOSE = "escrow-share"
SECRET_BYTES = 32
CUSTODIANS_MAX = 64
_BYTES_MAX = 16_384


@dataclass(frozen=True, slots=True)
class Share:
    """Share ``index``, from 1, of the secret named ``label``. Any ``needed`` of the shares recover the secret."""

    label: str
    needed: int
    index: int
    share: bytes = field(repr=False)
    commitment: bytes
    digests: tuple[bytes, ...]

    def encode(self) -> bytes:
        """Return the share's file, which only its custodian may see."""
        return codec.encode(
            [SHARE_DOMAIN, self.label, self.needed, self.index, self.share, self.commitment, list(self.digests)]
        )

    @classmethod
    def decode(cls, data: bytes) -> Share:
        """Decode a share.

        Raises:
            DecodeError: SEAL-10 if it is malformed or does not match its digest.
        """
        try:
            reader = ArrayReader.parse(data, "share", size_max=_BYTES_MAX, domain=SHARE_DOMAIN)
            label, needed, index = reader.text("label", most=255), reader.uint("needed"), reader.uint("index")
            share, commitment = reader.bytes("share", exactly=SECRET_BYTES), reader.bytes("commitment", exactly=32)
            listed = reader.array("digests", most=CUSTODIANS_MAX)
            digests = tuple(listed.bytes("digest", exactly=32) for _ in range(listed.left))
            reader.end()
        except DecodeError as error:
            raise DecodeError("SEAL-10", f"not a share: {error.fact}") from error
        if not 2 <= needed <= len(digests) or not 1 <= index <= len(digests):
            raise DecodeError("SEAL-10", f"not a share: {index} of {len(digests)}, {needed} needed")
        if digest_share(label, index, share) != digests[index - 1]:
            raise DecodeError("SEAL-10", f"share {index} does not match its digest: its bytes were changed")
        return cls(label, needed, index, share, commitment, digests)


def digest_share(label: str, index: int, share: bytes) -> bytes:
    """Return the digest by which the other shares authenticate this one."""
    return sha256(codec.encode([SHARE_DOMAIN, label, index, share])).digest()


def commit_secret(label: str, secret: bytes) -> bytes:
    """Return the commitment that verifies a recovered secret. It hides a secret of 32 random bytes."""
    return sha256(codec.encode(["glasslog/escrowed/v1", label, secret])).digest()


def check_shares(shares: Sequence[Share]) -> Share:
    """Check that the shares belong to one escrow and meet its threshold, and return the first.

    Raises:
        ProofError: SEAL-11 for mixed or repeated shares; SEAL-12 for too few.
    """
    if not shares:
        raise ProofError("SEAL-12", "no shares")
    first = shares[0]
    for share in shares[1:]:
        if (share.label, share.needed, share.commitment, share.digests) != (
            first.label,
            first.needed,
            first.commitment,
            first.digests,
        ):
            raise ProofError("SEAL-11", f"share {share.index} belongs to another escrow than share {first.index}")
    if len({share.index for share in shares}) != len(shares):
        raise ProofError("SEAL-11", "a share was given twice")
    if len(shares) < first.needed:
        raise ProofError("SEAL-12", f"{len(shares)} shares where {first.needed} are needed")
    return first


def check_secret(first: Share, secret: bytes) -> bytes:
    """Verify a recovered secret against the shares' commitment, and return it.

    Raises:
        ProofError: SEAL-13.
    """
    if commit_secret(first.label, secret) != first.commitment:
        raise ProofError("SEAL-13", "the secret recovered from the shares does not match their commitment")
    return secret
