"""The digest algorithms that other tools' documents and users' references may name."""

from __future__ import annotations

# Length in hex digits of each digest algorithm in in-toto, SPDX, CycloneDX and OMS.
DIGEST_HEX = {
    "md5": 32,
    "sha1": 40,
    "sha224": 56,
    "sha256": 64,
    "sha384": 96,
    "sha512": 128,
    "sha3_224": 56,
    "sha3_256": 64,
    "sha3_384": 96,
    "sha3_512": 128,
    "blake2b": 128,
    "blake2s": 64,
    "blake2b_256": 64,
    "blake2b_384": 96,
    "blake3": 64,
    "gitCommit": 40,
}
WEAK_DIGESTS = frozenset({"md5", "sha1", "gitCommit"})  # not collision resistant, so never used as identities
