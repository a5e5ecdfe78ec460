"""Compare an audited copy's stubs and notices with the entries in other copies (specs/protocol/withholding.md, WH7)."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.audit.log_fork_detection import Side
from glasslog.audit.report import Report
from glasslog.audit.stubs import read_leaf
from glasslog.claims.index.stub_description import make_stub
from glasslog.crypto.merkle import hash_leaf
from glasslog.ledger.entry import STATEMENT_START


def check_notices(report: Report, others: Sequence[Side]) -> None:
    """Compare each notice of an audited copy with its entry, if another copy has the bytes."""
    logs = [other.source for other in others if other.source is not None]
    for entry in report.withheld:
        leaves = ((log.label, read_leaf(log, entry.index)) for log in logs)
        label, leaf = next((each for each in leaves if hash_leaf(each[1]) == entry.stub.leaf_hash), ("", b""))
        if not leaf:
            report.unchecked.append(f"the notices about entry {entry.index}: no other copy has its bytes")
            continue
        stub = make_stub(leaf, report.genesis_hash or b"") if leaf.startswith(STATEMENT_START) else None
        if stub == entry.stub:
            report.notices.append(f"leaf {entry.index}: its stub matches the entry in {label}")
        else:
            report.findings.at_leaf("AUDIT-27", entry.index, f"its stub does not describe the entry in {label}")
        for notice in entry.notices:
            if stub is None or not notice.describes(entry.index, stub):
                fact = f"this notice by {notice.author} does not describe entry {entry.index}, as {label} shows"
                report.findings.at_leaf("AUDIT-27", notice.at, fact)
