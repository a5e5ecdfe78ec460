from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class AuditRule:
    """A condition that an audit checks, and the numbers of the specification rules that require it."""

    holds: str
    sources: str


RULES: dict[str, AuditRule] = {
    code: AuditRule(holds, sources)
    for code, holds, sources in (
        ("AUDIT-01", "the leaves are all there, without gap, and are framed as they should be", "L2"),
        ("AUDIT-02", "the log begins with its genesis leaf and the members it commits to", "L1"),
        ("AUDIT-03", "every leaf is at a position that its kind allows", "L7"),
        ("AUDIT-04", "every entry is canonical and carries its author's next number", "L2, L6"),
        ("AUDIT-05", "every block's entries are those that its author signed", "L6"),
        ("AUDIT-06", "every block header is canonical and signed by an admitted author for this network", "L6"),
        ("AUDIT-07", "every author's blocks are a chain: number, prev and first entry follow", "L6"),
        ("AUDIT-08", "a height's blocks are grouped by author, in ascending order", "L7"),
        ("AUDIT-09", "blocks and heights keep their limits, and authors their quotas", "L6, L8"),
        ("AUDIT-10", "height-end leaves are consecutive: height, view, time, and the number of blocks", "L7"),
        ("AUDIT-11", "height-end leaves state the epoch and the hash of its membership", "L1, L7"),
        ("AUDIT-12", "stored tiles are those that the leaves make, full and partial, on every level", "L3"),
        ("AUDIT-13", "the published checkpoint is a checkpoint of this log, with no line that does not count", "L10"),
        ("AUDIT-14", "the published checkpoint ends at a height and states the root that the leaves make", "L9, L10"),
        ("AUDIT-15", "a quorum of the log's own validators cosigned the published checkpoint", "L10"),
        ("AUDIT-16", "a quorum of the policy's validators cosigned the published checkpoint", "L10"),
        ("AUDIT-17", "archived proposals are what the leaves say, each the child of the one before", "A2, A17"),
        ("AUDIT-18", "archived certificates are signed by a quorum", "A15, A16"),
        ("AUDIT-19", "archived certificates do not contradict one another or what is final", "A4, A16"),
        ("AUDIT-20", "archived evidence proves misbehaviour by the accused", "A14"),
        ("AUDIT-21", "the tips that the copy stores are the ends of the authors' chains", "L6"),
        ("AUDIT-22", "two checkpoints that quorums cosigned are consistent", "L9, L10, T1"),
        ("AUDIT-23", "the certificates of two copies do not conflict", "A4, A14, A16"),
        ("AUDIT-24", "stored approvals are by a quorum, and for the logged reconfiguration", "Y7, Y8"),
        ("AUDIT-25", "a reconfiguration extends the height before it, and commits to the members after it", "Y2, Y8"),
    )
}
