"""Tell an incomplete copy from a tampered one, by downgrading findings caused by missing leaves (auditing.md)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from glasslog.audit.log_source import Source
from glasslog.audit.report import Finding, FindingKind, Report
from glasslog.audit.tile_check import TrustedTiles
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.crypto.tiles import TILE_WIDTH, split_entries
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import ENDING_START, GENESIS_START, Genesis, HeightEnd, decode_leaf
from glasslog.ledger.stub import hash_stored_leaves

# Rules that depend on earlier leaves or on the whole log, and so fail after a gap without any tampering.
_BY_OTHERS = {f"AUDIT-{number:02}" for number in (1, 2, 3, 4, 5, 7, 8, 9, 10, 12, 14, 17, 19, 21, 25)}
_BY_MEMBERS = {"AUDIT-06", "AUDIT-11", "AUDIT-18"}  # these fail too if the gap hides a reconfiguration
_NOTHING = (b"", b"")
_TIPS = "AUDIT-21"  # the only one of these rules that names no leaf


@dataclass(frozen=True, slots=True)
class _Gap:
    """A gap in a copy: the first missing leaf, and the first leaf of its height.

    ``has_change`` is True if the members after the gap differ from those before it.
    """

    leaf: int
    height: int
    has_change: bool = False


def downgrade_after_gap(report: Report, source: Source, checkpoint: Checkpoint | None, ended: int | None) -> None:
    """Downgrade the findings that follow from missing leaves from *broken* to *missing*.

    ``ended`` is the index from which all leaves are missing, or None if the last leaf is present.
    """
    if report.shows is not FindingKind.BROKEN:
        return
    hole = None if checkpoint is None else _find_gap(source, checkpoint)
    if hole is None and ended is not None:
        hole = _Gap(ended, ended)
    if hole is None:
        return
    report.hole, first = hole.leaf, hole.height
    rules = _BY_OTHERS | (_BY_MEMBERS if hole.has_change else set[str]())

    def follows(finding: Finding) -> bool:
        return finding.rule in rules and (finding.rule == _TIPS if finding.leaf is None else finding.leaf >= first)

    report.findings.downgrade(follows)


def _find_gap(source: Source, checkpoint: Checkpoint) -> _Gap | None:
    """Return the first gap in a copy, provided that its remaining leaves are in order and match the checkpoint."""
    try:
        tiles = TrustedTiles(checkpoint.size, checkpoint.root, source.tile)
        found, height, tile = None, 0, b""
        naming = [b"", b""]  # the last leaf with a membership hash before the gap, and after it
        here = _hash_leaves(source)
        leaf, leaf_hash = next(here, _NOTHING)
        for index in range(checkpoint.size):
            if index % TILE_WIDTH == 0:
                tile = tiles.tile(0, index // TILE_WIDTH)
            at = index % TILE_WIDTH * HASH_BYTES
            if tile[at : at + HASH_BYTES] == leaf_hash:
                if leaf[:2] in (ENDING_START, GENESIS_START):
                    height = index + 1 if index else 0
                    naming[found is not None] = leaf
                leaf, leaf_hash = next(here, _NOTHING)
            elif found is None:
                found = _Gap(index, height)
        others = sum(1 for _ in here) + (leaf_hash != b"")
        named = [decode_leaf(leaf) for leaf in naming if leaf]
    except ProtocolError:
        return None  # without valid tiles, the expected leaves are unknown
    if (
        found is not None
        and len({decoded.membership_hash for decoded in named if isinstance(decoded, Genesis | HeightEnd)}) > 1
    ):
        found = replace(found, has_change=True)
    return (
        found if others <= max(0, source.size - checkpoint.size) else None
    )  # only unpublished leaves may be left over


def _hash_leaves(source: Source) -> Iterator[tuple[bytes, bytes]]:
    for run in source.runs():
        leaves = split_entries(run.bundle)
        hashes = hash_stored_leaves(leaves)
        yield from ((leaf, hashes[at * HASH_BYTES : (at + 1) * HASH_BYTES]) for at, leaf in enumerate(leaves))
