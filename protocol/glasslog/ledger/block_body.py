"""Build and authenticate the body of an attestation block: the entries that its header signs (specs/protocol/log.md).

``authenticate_body`` shows that a header signs the entries, and ``check_entry`` then validates each of them.
A verifier of proofs needs only the header, which is in ``block``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from hashlib import sha256

from glasslog.crypto import cose, merkle
from glasslog.crypto.tiles import join_entries, split_entries
from glasslog.errors import DecodeError
from glasslog.ledger.block import Header, Ref, encode_header_leaf
from glasslog.limits import BLOCK_BYTES_MAX, BLOCK_ENTRIES_MAX
from glasslog.rule_versions import FIRST_TERM, EpochRules


@dataclass(frozen=True, slots=True)
class Block:
    """A complete block. ``entries`` is an entry bundle; ``leaf_hashes`` cover each entry, then the header."""

    header: Header
    leaf: bytes
    hash: bytes
    entries: bytes
    leaf_hashes: bytes

    @property
    def ref(self) -> Ref:
        """The reference to this block."""
        return Ref(self.header.author, self.header.seq, self.hash)

    @property
    def next_entry(self) -> int:
        """The number of the first entry of the author's next block."""
        return self.header.first + self.header.count

    @property
    def body_bytes(self) -> int:
        """The block's size for quotas: every entry and the header, each with its uint16 length prefix."""
        return len(self.entries) + 2 + len(self.leaf)


def build_block(  # noqa: PLR0913 - a header has that many fields
    entries: Sequence[bytes],
    *,
    genesis_hash: bytes,
    author: str,
    seq: int,
    prev: bytes,
    first: int,
    time: int,
    sign: Callable[[bytes], bytes],
    term: EpochRules = FIRST_TERM,
) -> Block:
    """Build and sign a block of the author's ``entries``, which are numbered from ``first``.

    ``time`` is in milliseconds since 1970; ``sign`` returns the author's Ed25519 signature over a message. The entries
    are not validated here: they were on submission, and every validator checks them again.

    Raises:
        ValueError: There are no entries, or they exceed a block's count or size limit.
    """
    body = join_entries(entries)
    hashes = merkle.hash_leaves(entries)
    rules = term.rules
    epoch = term.epoch if rules.header_epoch else None
    header = Header(genesis_hash, author, seq, prev, first, len(entries), merkle.root(hashes), time, epoch)
    payload = header.encode()
    leaf = encode_header_leaf(cose.sign1(payload, sign(cose.to_be_signed(payload, rules)), rules))
    if not 1 <= len(entries) <= BLOCK_ENTRIES_MAX or len(body) + 2 + len(leaf) > BLOCK_BYTES_MAX:
        raise ValueError(f"{len(entries)} entries of {len(body)} bytes are outside a block's count or size limits")
    return Block(header, leaf, sha256(leaf).digest(), body, hashes + merkle.hash_leaf(leaf))


def authenticate_body(header: Header, header_leaf: bytes, entries: bytes) -> tuple[Block, list[bytes]]:
    """Check that a verified header signs these entries. Return the block and its entries, which may still be invalid.

    Raises:
        DecodeError: BLOCK-01, BLOCK-06, BLOCK-07 or TILE-03.
    """
    if len(entries) + 2 + len(header_leaf) > BLOCK_BYTES_MAX:
        raise DecodeError("BLOCK-01", f"a block of over {BLOCK_BYTES_MAX} bytes")
    leaves = split_entries(entries)
    if len(leaves) != header.count:
        raise DecodeError("BLOCK-06", f"the block has {len(leaves)} entries, but its header states {header.count}")
    hashes = merkle.hash_leaves(leaves)
    if merkle.root(hashes) != header.entries_root:
        raise DecodeError("BLOCK-07", f"the entries are not those that block {header.seq} of {header.author} signs")
    hashes += merkle.hash_leaf(header_leaf)
    return Block(header, header_leaf, sha256(header_leaf).digest(), entries, hashes), leaves
