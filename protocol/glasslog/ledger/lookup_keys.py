"""Derive the keys under which a node's search index finds an entry (specs/protocol/storage.md, S13)."""

from __future__ import annotations

from functools import lru_cache
from hashlib import sha256
from typing import Any

from glasslog.encoding.statement import ENVELOPE_TYPE, Statement
from glasslog.ledger.entry import SIGNED_START

type LookupKeys = tuple[bytes | None, tuple[bytes, ...]]
"""The key of an entry's predicate type, if it has one, and the keys of its subjects."""

_DIGEST_BYTES_MAX = 64  # a longer digest is hashed
_HASHED, _RELAYED = b"\xff", b"\xfe"  # any other key of a subject begins with the length of its digest


def derive_lookup_keys(leaf: bytes, statement: Statement | None) -> LookupKeys:
    """Return the keys of a valid leaf. ``statement`` is its decoded statement if it is an attestation entry."""
    if statement is None:
        if leaf.startswith(SIGNED_START):  # a SCITT Signed Statement is found by its hash (scrapi.md, E2)
            return None, (make_subject_key(sha256(leaf).digest()),)
        return None, ()

    fields: Any = statement  # validation has established the types
    subjects: list[bytes] = []
    for subject in fields["subject"]:
        digests = subject["digest"]
        for algorithm in digests:  # faster than ``values`` for so small a map
            digest = digests[algorithm]
            subjects.append(make_subject_key(digest if type(digest) is bytes else digest.encode()))
    if fields["predicateType"] == ENVELOPE_TYPE:
        match statement.get("predicate"):
            case {"statement": {"digest": {"glasslogStatementV1": bytes(carried)}}} if len(carried) == 32:
                subjects.append(make_relayed_key(carried))
            case _:
                pass
    return make_predicate_key(fields["predicateType"]), tuple(subjects)


def make_subject_key(digest: bytes) -> bytes:
    """Return the key of a subject's digest."""
    if len(digest) > _DIGEST_BYTES_MAX:
        return _HASHED + sha256(digest).digest()
    return len(digest).to_bytes() + digest


def make_relayed_key(identifier: bytes) -> bytes:
    """Return the key, among those of subjects, of an envelope that claims to carry the attestation with this ID."""
    return _RELAYED + identifier


@lru_cache(64)  # a log has few types
def make_predicate_key(predicate_type: str) -> bytes:
    """Return the key of a predicate type."""
    return sha256(predicate_type.encode()).digest()[:16]
