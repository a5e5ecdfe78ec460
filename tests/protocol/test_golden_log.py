"""Version 1 of the rules is what the released code enforced, to the byte: in what it writes, takes and refuses."""

from __future__ import annotations

from glasslog.audit import audit
from glasslog.crypto.merkle import hash_leaves
from glasslog.crypto.tiles import join_entries, split_entries
from glasslog.ledger.membership import read_genesis
from support.audit_ledger import MemorySource
from support.golden_log import VECTORS, format_verdicts, judge_block, judge_copies, list_blocks, write_log

WRITTEN = (VECTORS / "log").read_bytes()


def test_what_is_written_stays_the_same() -> None:
    assert join_entries(write_log()) == WRITTEN


def test_the_whole_log_is_accepted() -> None:
    leaves = split_entries(WRITTEN)
    _, membership = read_genesis(leaves[:7])
    blocks = list(list_blocks(leaves))
    assert [judge_block(block.header, block.entries, membership) for block in blocks] == ["accepted"] * 4
    report = audit(MemorySource(leaves, {(0, 0): hash_leaves(leaves)}, None, [len(leaves)], None))
    assert (report.findings.kept, report.entries, report.height) == ([], 29, 3)


def test_changed_copies_are_refused_by_the_same_codes() -> None:
    said = (VECTORS / "verdicts").read_text()
    assert said.count("BLOCK-0") > 20
    assert format_verdicts(judge_copies(split_entries(WRITTEN))).splitlines() == said.splitlines()
