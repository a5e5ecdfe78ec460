"""A whole block from outside, checked as a replica does it: first its header, then its entries."""

from __future__ import annotations

from collections.abc import Callable

from glasslog.crypto.identity import Verify
from glasslog.ledger.block import verify_header
from glasslog.ledger.block_body import Block, authenticate_body
from glasslog.ledger.entry import check_entry
from glasslog.rule_versions import FIRST_TERM, EpochRules


def verify_block(
    header_leaf: bytes,
    entries: bytes,
    *,
    genesis_hash: bytes,
    author_key: Callable[[str], bytes | None],
    verify: Verify,
    term: EpochRules = FIRST_TERM,
) -> Block:
    header = verify_header(header_leaf, genesis_hash=genesis_hash, author_key=author_key, verify=verify, term=term)
    block, leaves = authenticate_body(header, header_leaf, entries)
    for seq, leaf in enumerate(leaves, header.first):
        check_entry(leaf, header.author, seq, term.rules)
    return block
