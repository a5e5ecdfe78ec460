"""The header of an attestation block, which signs a batch of one author's entries (specs/protocol/log.md).

``verify_header`` validates an untrusted header, and ``block_body`` validates the entries. Checks that need the log's
state, such as block order and quotas, are in ``ledger``.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from hashlib import sha256

from glasslog.crypto import cose
from glasslog.crypto.identity import Verify
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import AdmissionError, DecodeError, SignatureError
from glasslog.ledger.entry import HEADER_START
from glasslog.limits import BLOCK_ENTRIES_MAX, HEADER_LEAF_BYTES_MAX
from glasslog.rule_versions import FIRST, FIRST_TERM, EpochRules, Rules


@dataclass(frozen=True, slots=True)
class Ref:
    """A reference to an author's block: its sequence number, from 1, and the SHA-256 of its header leaf."""

    author: str
    seq: int
    hash: bytes


@dataclass(frozen=True, slots=True)
class Header:
    """The signed header of a block of attestations from one author, such as a lab.

    ``first`` is the number of the block's first entry, and ``time`` is in milliseconds. ``epoch`` is the epoch in which
    the block is valid; it is None under version 1 of the rules, which the first epoch uses.
    """

    genesis_hash: bytes
    author: str
    seq: int
    prev: bytes
    first: int
    count: int
    entries_root: bytes
    time: int
    epoch: int | None = None

    def encode(self) -> bytes:
        """Return the payload of the header's COSE_Sign1."""
        epoch = () if self.epoch is None else (self.epoch,)
        return codec.encode(
            [
                self.genesis_hash,
                self.author,
                self.seq,
                self.prev,
                self.first,
                self.count,
                self.entries_root,
                self.time,
                *epoch,
            ]
        )


def ref_of(header: Header, leaf: bytes) -> Ref:
    """Return the reference to the block with this header leaf."""
    return Ref(header.author, header.seq, sha256(leaf).digest())


def encode_header_leaf(sign1: bytes) -> bytes:
    """Wrap a block header's COSE_Sign1 as a log leaf."""
    return HEADER_START + codec.encode(sign1)


def decode_header_leaf(leaf: bytes, rules: Rules | None = None) -> tuple[Header, bytes, bytes]:
    """Return the header, its payload bytes and its unverified signature.

    Without ``rules``, a header of any version is accepted, which suits readers of an existing log.

    Raises:
        DecodeError: BLOCK-01 or BLOCK-02 if the leaf is not a block header.
    """
    if len(leaf) > HEADER_LEAF_BYTES_MAX:
        raise DecodeError(
            "BLOCK-01", f"the block header has {len(leaf)} bytes, but at most {HEADER_LEAF_BYTES_MAX} are allowed"
        )
    if not leaf.startswith(HEADER_START):
        raise DecodeError("BLOCK-02", "not a block header: another kind of leaf")
    try:
        sign1 = codec.decode(leaf[len(HEADER_START) :], size_max=HEADER_LEAF_BYTES_MAX)
        sign1 = sign1 if isinstance(sign1, bytes) else b""
        found = cose.find_rules(sign1) or rules or FIRST
        payload, signature = cose.parse_sign1(sign1, found)
        header = _read_header(payload, found)
    except DecodeError as error:
        raise DecodeError("BLOCK-02", f"not a block header: {error}") from error
    if rules is not None and rules.algorithm != found.algorithm:
        fact = f"the block header uses version {found.version} of the rules, but version {rules.version} applies"
        raise DecodeError("BLOCK-02", fact)
    _check_header(header)
    return header, payload, signature


def _read_header(payload: bytes, rules: Rules) -> Header:
    r = ArrayReader.parse(payload, "block header", size_max=HEADER_LEAF_BYTES_MAX)
    header = Header(
        r.bytes("genesis-hash", exactly=32),
        r.name("author"),
        r.uint("seq"),
        r.bytes("prev", exactly=32),
        r.uint("first"),
        r.uint("count"),
        r.bytes("entries-root", exactly=32),
        r.uint("time"),
        r.uint("epoch") if rules.header_epoch else None,
    )
    r.end()
    return header


def _check_header(header: Header) -> None:
    if header.seq == 0 or not 1 <= header.count <= BLOCK_ENTRIES_MAX or header.first + header.count > codec.INT_MAX:
        raise DecodeError(
            "BLOCK-02",
            f"the header's numbers are out of range: block {header.seq} with {header.count} entries from number "
            f"{header.first}",
        )
    if header.seq == 1 and (header.prev != header.genesis_hash or header.first != 0):
        raise DecodeError(
            "BLOCK-02", "the author's block 1 does not begin at entry 0, or its prev is not the genesis hash"
        )


def verify_header(
    leaf: bytes,
    *,
    genesis_hash: bytes,
    author_key: Callable[[str], bytes | None],
    verify: Verify,
    term: EpochRules = FIRST_TERM,
) -> Header:
    """Verify an untrusted header leaf, without its entries, and return the header.

    ``author_key`` returns the Ed25519 key of an author who is admitted in ``term``, or None.

    Raises:
        DecodeError: BLOCK-01 or BLOCK-02 if the leaf is not a block header.
        AdmissionError: BLOCK-03 for another network; BLOCK-04 for an unknown author; BLOCK-09 for another epoch.
        SignatureError: BLOCK-05 if the author did not sign the header.
    """
    header, payload, signature = decode_header_leaf(leaf, term.rules)
    if header.genesis_hash != genesis_hash:
        raise AdmissionError("BLOCK-03", f"block {header.seq} of {header.author} is for another network")
    if header.epoch not in (None, term.epoch):
        fact = f"block {header.seq} of {header.author} is of epoch {header.epoch}, not {term.epoch}"
        raise AdmissionError("BLOCK-09", fact)
    key = author_key(header.author)
    if key is None:
        raise AdmissionError("BLOCK-04", f"{header.author} is not admitted as an author")
    if not verify(key, cose.to_be_signed(payload, term.rules), signature):
        raise SignatureError("BLOCK-05", f"block {header.seq} of {header.author} is not signed by its key")
    return header
