"""Generate recipient keys, encrypted envelopes and Shamir escrow shares (specs/protocol/secrecy.md, X8 and X12)."""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from typing import Protocol

from cryptography.hazmat.primitives.asymmetric.mlkem import MLKEM768PublicKey
from nacl.public import PublicKey, SealedBox

from glasslog.bundle.disclosure import DISCLOSURE_PURPOSE, Disclosure
from glasslog.encoding import codec
from glasslog.sealing.commitments import Opening
from glasslog.sealing.disclosure_encryption import MLKEM_SEED_BYTES, X25519_BYTES, Reader, ReaderKey, make_envelope
from glasslog.sealing.escrow import (
    CUSTODIANS_MAX,
    SECRET_BYTES,
    SHARE_PURPOSE,
    Share,
    check_secret,
    check_shares,
    commit_secret,
    digest_share,
)
from glasslog_host.errors import OperatingError
from glasslog_host.install_hints import advise_extra


class _Sharing(Protocol):
    """The interface of pycryptodome's Shamir secret sharing: any ``k`` 16-byte shares recover the secret."""

    def split(self, k: int, n: int, secret: bytes) -> list[tuple[int, bytes]]: ...
    def combine(self, shares: list[tuple[int, bytes]]) -> bytes: ...


_HALF = 16  # the size of an element of the library's field, GF(2^128)


def new_reader_key(name: str) -> ReaderKey:
    """Generate a key for an auditor or escrow custodian; raise SEAL-08 if the name is invalid."""
    if not codec.is_name(name):
        raise OperatingError("SEAL-08", f"{name[:80]!r} is not a valid name", "use 1 to 63 of a-z 0-9 . -")
    return ReaderKey(name, secrets.token_bytes(X25519_BYTES), secrets.token_bytes(MLKEM_SEED_BYTES))


def seal_to(reader: Reader, purpose: str, content: bytes) -> bytes:
    """Encrypt content so that only the given recipient can decrypt it."""
    return make_envelope(
        reader,
        purpose,
        content,
        encapsulate=MLKEM768PublicKey.from_public_bytes(reader.mlkem).encapsulate(),
        seal=SealedBox(PublicKey(reader.x25519)).encrypt,
        nonce=secrets.token_bytes(24),
    )


def disclose(bundle: bytes, openings: Sequence[Opening], reader: Reader, member: Sequence[Opening] = ()) -> bytes:
    """Check revealed values against the commitment in a proof bundle, then encrypt both to a recipient.

    ``member`` is as in ``Disclosure``. Raises BUNDLE-nn or SEAL-nn.
    """
    disclosure = Disclosure(bundle, tuple(openings), tuple(member))
    disclosure.reveal()
    return seal_to(reader, DISCLOSURE_PURPOSE, disclosure.encode())


def open_disclosure(data: bytes, key: ReaderKey) -> Disclosure:
    """Decrypt a disclosure without verifying it; raises SEAL-04, SEAL-06, SEAL-07 or SEAL-09."""
    return Disclosure.decode(key.open(data, DISCLOSURE_PURPOSE))


def split_secret(secret: bytes, label: str, needed: int, custodians: Sequence[Reader]) -> list[bytes]:
    """Split a secret into one encrypted share per custodian; any ``needed`` shares recover it.

    Raises:
        OperatingError: SEAL-26 invalid threshold or duplicate custodian; SEAL-27 pycryptodome is missing.
    """
    count = len(custodians)
    if not 2 <= needed <= count <= CUSTODIANS_MAX:
        raise OperatingError("SEAL-26", f"{needed} of {count} shares")
    if len({reader.fingerprint for reader in custodians}) != count:
        raise OperatingError("SEAL-26", "a custodian is named twice")
    if len(secret) != SECRET_BYTES:
        raise ValueError("the secret is not 32 bytes")
    shamir = _shamir()
    halves = [shamir.split(needed, count, secret[:_HALF]), shamir.split(needed, count, secret[_HALF:])]
    shares = [low[1] + high[1] for low, high in zip(*halves, strict=True)]
    digests = tuple(digest_share(label, index, share) for index, share in enumerate(shares, 1))
    commitment = commit_secret(label, secret)
    return [
        seal_to(reader, SHARE_PURPOSE, Share(label, needed, index, share, commitment, digests).encode())
        for index, (reader, share) in enumerate(zip(custodians, shares, strict=True), 1)
    ]


def open_share(data: bytes, key: ReaderKey) -> bytes:
    """Decrypt a custodian's share for ``join_secret``; raises SEAL-06, SEAL-07 or SEAL-10."""
    return Share.decode(key.open(data, SHARE_PURPOSE)).encode()


def join_secret(files: Sequence[bytes]) -> tuple[str, bytes]:
    """Combine decrypted shares and return the label and the secret; raises SEAL-10 to SEAL-13 or SEAL-27."""
    shares = [Share.decode(data) for data in files]
    first = check_shares(shares)
    chosen = shares[: first.needed]
    shamir = _shamir()
    low = shamir.combine([(share.index, share.share[:_HALF]) for share in chosen])
    high = shamir.combine([(share.index, share.share[_HALF:]) for share in chosen])
    return first.label, check_secret(first, low + high)


def _shamir() -> _Sharing:
    try:
        from Crypto.Protocol.SecretSharing import Shamir
    except ImportError as error:
        raise OperatingError("SEAL-27", "escrow needs pycryptodome", advise_extra("lab")) from error
    return Shamir()
