"""Follow copies of a log: the light client verifies checkpoints, and the audit's scan new leaves (MN1 to MN3)."""

from __future__ import annotations

import math
import time
from collections.abc import Collection
from dataclasses import replace
from functools import lru_cache
from pathlib import Path
from typing import NoReturn, cast

from glasslog.audit import FindingKind, LeafRun, Report
from glasslog.audit.clock_skew import ClockReader
from glasslog.audit.leaf_scan import LeafScan, ScanAbortedError
from glasslog.audit.log_source import read_genesis_leaves, runs_from
from glasslog.audit.parallel_ranges import decode_range, encode_range, summarise_range
from glasslog.audit.tile_check import Tree, TrustedTiles
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.crypto.tiles import TILE_WIDTH, entries_path, join_entries, split_entries
from glasslog.errors import WITHHELD_CODE, ProtocolError
from glasslog.ledger.entry import ENDING_START
from glasslog.ledger.stub import find_stubs
from glasslog.light.epoch_transitions import Head, has_retired_keys, warn_of_retired_keys
from glasslog.light.errors import LightError, RollbackError
from glasslog.light.trusted_state import TrustedLog
from glasslog_api.monitor.log_index import IndexWriter, LogIndex
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import format_command
from glasslog_reader.light.client import LightClient
from glasslog_reader.light.state_file import StateFile
from glasslog_reader.light.trust_root import follow_saved, read_trust_root
from glasslog_reader.mirror.verified_copy import require_entries
from glasslog_reader.sources import Upstream
from glasslog_reader.sources.entry_reader import SourceReader
from glasslog_reader.sources.static_tiles import TlogSource

READ_SECONDS = 10.0  # of reading before the progress is saved
_PATIENCE_SECONDS = 120.0
_TILES_KEPT = 512  # the scan asks for a height's tiles again when the height ends


class UnreliableLogError(OperatingError):
    """Validators signed a fork, or a log that breaks the rules. ``kind`` is that of the alert."""

    def __init__(self, kind: str, fact: str, next_step: str) -> None:
        super().__init__("MONITOR-08", fact, next_step)
        self.kind = kind


class _SignedLeaves(TlogSource):
    """A copy's leaves up to a verified checkpoint. Each is checked against it, as a mirror does (P2)."""

    def __init__(self, source: Upstream, head: Head, stubs_below: float) -> None:
        self.label, self._source, self._note = source.label, source, head.note
        self._stubs_below = stubs_below
        tiles = TrustedTiles(head.checkpoint.size, head.checkpoint.root, SourceReader(source).tile)
        self._tile = lru_cache(_TILES_KEPT)(tiles.tile)

    def read(self, path: str, *, size_max: int) -> bytes | None:  # noqa: ARG002 - part of the interface
        return self._note if path == "checkpoint" else None

    def tile(self, level: int, index: int, width: int) -> bytes:
        return self._tile(level, index)[: width * HASH_BYTES]

    def entries(self, index: int, width: int) -> bytes:
        bundle = require_entries(self._source.entries(index, width), entries_path(index, width), self._tile(0, index))
        last = max(find_stubs(split_entries(bundle), index * TILE_WIDTH), default=-1)
        if last >= self._stubs_below:
            refuse(WITHHELD_CODE, f"{self.label} withholds entry {last}, which another copy may have")
        return bundle


class Follower(LightClient):
    """A light client that also reads every leaf into an index. ``trusted`` is its state.

    ``caution`` is set once retired keys could have forged a reconfiguration that was followed.
    ``unread`` has the number of each copy's leaves that the required witnesses have not cosigned.
    """

    def __init__(self, path: Path, policy: Path, index: LogIndex) -> None:
        super().__init__(StateFile(path), _PATIENCE_SECONDS)
        if self._state.read() is None:
            index.clear()
            index.commit()
            LightClient.open(path, policy=policy)
        self._policy, self._index, self.caution = policy, index, ""
        try:
            self.trusted = self._anchor_at(read_trust_root(policy, None, None), has_policy=True)
        except LightError as error:
            if error.code == "LIGHT-02":
                self._refuse_policy()
            raise
        self.unread: dict[str, int] = {}
        self.accepts_stubs = True  # a leaf is indexed only once, so a stub is the last resort
        self._heads: dict[str, Head] = {}  # of the copies that agreed with the index when they were last read

    @property
    def size(self) -> int:
        """The number of leaves in the index."""
        last = self._index.last_height()
        return 0 if last is None else last.size

    @property
    def is_current(self) -> bool:
        """Whether the index has every leaf of the trusted checkpoint."""
        return self.trusted.head is not None and self.size == self.trusted.head.checkpoint.size

    def check_policy(self, codes: Collection[str]) -> None:
        """Raise OperatingError MONITOR-03 if the copies' error codes show that the policy is of another network.

        If the policy shares a key with the state, the copies may only lag behind it.
        """
        if not self.trusted.is_unlinked or not any(code.startswith("LIGHT") for code in codes):
            return
        if "LIGHT-02" in codes or _list_log_keys(self._named).isdisjoint(_list_log_keys(self._read()[1])):
            self._refuse_policy()

    def _refuse_policy(self) -> NoReturn:
        refuse("MONITOR-03", f"{self._state.path.parent} follows other validators than those in {self._policy}")

    def visit(self, copy: str) -> Head:
        """Verify a copy's checkpoint, index its new leaves for up to ``READ_SECONDS``, and return the checkpoint.

        Raises:
            UnreliableLogError: The log has forked, or is broken.
            OperatingError: The copy cannot be read; MONITOR-07, this software cannot read the log.
            ProtocolError: The copy does not serve what the validators signed. As for all errors, nothing is changed.
        """
        known = self._heads.pop(copy, None)
        try:
            with self._open(copy, self.trusted) as opened:
                source, self.unread[copy] = opened.source, opened.unread
                if known is None or known.note != source.checkpoint() or not self.is_current:
                    self.trusted, known = self._step(lambda trusted: self._advance(trusted, source))
                    self._index.commit()  # after the trusted state, which must never be behind the index
        except (OperatingError, ProtocolError) as error:
            self._index.roll_back()
            if isinstance(error, RollbackError) or error.code == "LIGHT-06":
                fact = error.fact if error.code == "LIGHT-06" else "it is not a prefix of the log that was verified"
                raise UnreliableLogError("fork", f"{copy} shows a fork: {fact}", error.next_step) from error
            raise
        if self.is_current:
            self._heads[copy] = known
        return replace(known, time=opened.limit_time(known.time))

    def _advance(self, trusted: TrustedLog, source: Upstream) -> tuple[TrustedLog, tuple[TrustedLog, Head]]:
        try:
            after = follow_saved(trusted, source)
        except RollbackError as behind:
            return trusted, (trusted, self._check_shorter(trusted, behind))
        head = after.pin(source.checkpoint() or b"").head  # this copy's own signatures, which may be older
        assert head is not None, "pinning sets the checkpoint"
        if trusted.epochs and has_retired_keys(trusted.epochs[-1], after.epochs[-1]):
            self.caution = warn_of_retired_keys(trusted.head.time if trusted.head else 0, int(time.time()))
        if self.size < head.checkpoint.size:
            self._scan(_SignedLeaves(source, head, math.inf if self.accepts_stubs else self.size))
        return after, (after, head)

    def _check_shorter(self, trusted: TrustedLog, behind: RollbackError) -> Head:
        """Return a lagging copy's checkpoint. If it is on another branch, raise the best evidence of that (MN3)."""
        shorter = trusted.pin(behind.served)
        assert shorter.head is not None, "pinning sets the checkpoint"
        size, height = shorter.head.checkpoint.size, self._index.height_with(shorter.head.checkpoint.root)
        if size > self.size or (height is not None and height.size == size):
            return shorter.head  # one beyond the index is checked once the index is current
        for other in self._heads:
            try:
                with self._open(other, trusted) as longer:
                    follow_saved(shorter, longer.source)
            except (OperatingError, ProtocolError) as error:
                if error.code == "LIGHT-06":
                    raise
        raise behind

    def _scan(self, log: _SignedLeaves) -> None:
        report, writer = Report(log.label), IndexWriter(self._index)
        scan = LeafScan(Tree(log, report.findings), report.findings)
        scan.subscribe(writer)
        founding = cast("bytes | None", self._index.get("founding")) or join_entries(read_genesis_leaves(log))
        start = None
        try:
            scan.feed(LeafRun(0, founding))
            scan.conclude_founding()
            start = scan.current_state(None)
            if isinstance(saved := self._index.get("scan"), bytes):
                done = decode_range(saved)
                scan.skip(done.end, done.epoch_history, done.tips, done.budgets, done.blocks, done.entries)
                scan.stubs.adopt(done.stubs, ())
                writer.epoch_history = scan.epoch_history
            _feed(scan, log)
        except ScanAbortedError:
            assert report.findings.count, "the cause is among the findings"
        if (finding := report.findings.most_severe) is not None:
            if finding.shows is not FindingKind.BROKEN:
                refuse("MONITOR-07", f"the log cannot be read further: {finding.line}")
            step = format_command("audit", log=log.label, policy=self._policy)
            raise UnreliableLogError("broken", f"validators signed a log that breaks a rule: {finding.line}", step)
        end = scan.current_state(None)
        assert start is not None, "the scan starts after the genesis"
        assert end is not None, "the light client checked that the checkpoint ends a height"
        writer.flush()
        self._index.set("founding", founding)
        done = summarise_range(start, end, scan, report, ClockReader())
        self._index.set("scan", encode_range(replace(done, evidence=(), notices=())))


def _list_log_keys(trusted: TrustedLog) -> set[bytes]:
    listed = [epoch.policy.bft().members for epoch in trusted.epochs]
    listed += [earlier.members for epoch in trusted.epochs for earlier in epoch.policy.earlier]
    return {member.log for members in listed for member in members}


def _feed(scan: LeafScan, log: _SignedLeaves) -> None:
    """Scan to the end of the log, or to the end of a height once the time is up."""
    ends = time.monotonic() + READ_SECONDS
    for run in runs_from(log, scan.index):
        leaves = split_entries(run.bundle) if time.monotonic() >= ends else []
        cut = max((count for count, leaf in enumerate(leaves, 1) if leaf.startswith(ENDING_START)), default=0)
        if cut:
            scan.feed(LeafRun(run.first_index, join_entries(leaves[:cut])))
            return
        scan.feed(run)
