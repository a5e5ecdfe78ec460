"""Read a log from an LMDB store: a backup, or a node's data folder, even while the node runs.

An audit reads only primary data, never the derived index tables. All mutable values are read in one transaction, so
that it sees a consistent snapshot.
"""

from __future__ import annotations

import struct
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.audit import Archive, LeafRun
from glasslog.crypto.tiles import Edge
from glasslog.ledger.date_list import DateList
from glasslog.ledger.ledger import Tip
from glasslog_host.errors import StoreError
from glasslog_host.files.last_checkpoint import read_last_size
from glasslog_host.files.locks import is_held
from glasslog_host.node_address import ConfiguredNode
from glasslog_host.on_demand_node import find_own_node
from glasslog_host.shell_commands import format_command
from glasslog_store import schema
from glasslog_store.budget_rows import read_budgets
from glasslog_store.leaf_reader import LeafReader, seek
from glasslog_store.lmdb_environment import OWNER_FILE, open_environment, store_exists
from glasslog_store.search_index import INDEX_SUFFIX, SearchIndex

if TYPE_CHECKING:
    from glasslog_store.finalized_log_reader import Ledger

_VIEW_MAX = (1 << 64) - 1
_CHUNK_BYTES = (
    1 << 18
)  # bytes copied per read transaction, at least one block; small, so that single lookups stay cheap


class ReplicaFolder:
    """A snapshot of an LMDB store, which serves as both an audit's ``Source`` and its ``Archive``."""

    def __init__(self, leaves: LeafReader, *, is_live: bool = False) -> None:
        """Take a snapshot; ``is_live`` means that a node on this machine is writing the store."""
        self._leaves = leaves
        self._is_live = is_live
        environment = leaves.environment
        self._read, self._db = environment.read, environment.db
        self.label = str(environment.path)
        with _report_corruption(environment.path), self._read() as txn:
            meta = {
                key: bytes(value)
                for key in (schema.META_PUBLISHED, schema.META_EDGE)
                if (value := txn.get(key, db=self._db.meta)) is not None
            }
            if schema.META_EDGE in meta:
                Edge.decode(meta[schema.META_EDGE])  # validate it: no trailing bytes may follow its partial tiles
            with txn.cursor(self._db.spans) as cursor:
                last = (bytes(cursor.key()), bytes(cursor.value())) if cursor.last() else None
            with txn.cursor(self._db.tips) as cursor:
                self._tips = {bytes(key).decode(): schema.read_tip(bytes(value)) for key, value in cursor}
            self._paid_until = read_budgets(txn, self._db)
            self.size = 0 if last is None else schema.read_u64(last[0]) + schema.read_span(last[1]).leaves
        published = meta.get(schema.META_PUBLISHED)
        self._note = None if published is None else published[8:]

    @classmethod
    def open(cls, path: Path, *, is_proven: bool = False) -> ReplicaFolder:
        """Open a store, first validating its LMDB pages unless a node has it locked or ``is_proven`` is set.

        Raises:
            StoreError: STORE-01 newer schema; STORE-02 no store; STORE-03 corrupt or forged; STORE-05 system error;
                STORE-15 it is the user's own log, and was replaced by an older state.
        """
        is_live, config = is_held(path / OWNER_FILE), find_own_node(path)
        # This is read before the store, because a running node writes it afterwards.
        last_size = 0 if config is None else read_last_size(ConfiguredNode.read(config).data)
        # The user's own store needs no validation, which takes long.
        if is_proven or is_live or config is not None:
            leaves = LeafReader(open_environment(path, readonly=True))
        else:
            from glasslog_store.backup import open_replica

            leaves = open_replica(path)
        try:
            replica = cls(leaves, is_live=is_live)
        except BaseException:
            leaves.environment.close()
            raise
        if replica.size < last_size:  # readers take their own store for current, and would miss a withdrawal
            replica.close()
            fact = f"{path} was rolled back: it has {replica.size:,} items, and its node has published {last_size:,}"
            raise StoreError("STORE-15", fact, f"see how to restore it: {format_command('node', 'check', node=config)}")
        return replica

    @cached_property
    def _ledger(self) -> Ledger:
        """The reader of everything beside the leaves. A verdict rarely needs it, and it is slow to import."""
        from glasslog_store.finalized_log_reader import Ledger

        return self._leaves if isinstance(self._leaves, Ledger) else Ledger(self._leaves.environment)

    def close(self) -> None:
        """Close the store and its index."""
        if self._index is not None:
            self._index.close()
        self._leaves.environment.close()

    # --- the log ----------------------------------------------------------------------------------

    def checkpoint(self) -> bytes | None:
        """Return the published signed checkpoint."""
        return self._note

    def runs(self, start: int = 0) -> Iterator[LeafRun]:
        """Yield the leaves block by block, from the block that contains ``start`` up to the first missing one."""
        following: int | None = start and self._first_of(start)
        while following is not None:
            spans, following = self._chunk(following)
            for first, leaves, bundle in spans:
                yield LeafRun(first, self._leaves.complete(first, leaves, bundle))

    def _first_of(self, index: int) -> int:
        """Return the first log index of the block that contains a leaf."""
        with self._read() as txn, txn.cursor(self._db.spans) as cursor:
            return schema.read_u64(bytes(cursor.key())) if seek(cursor, schema.u64(index)) else index

    def _chunk(self, start: int) -> tuple[list[tuple[int, int, bytes]], int | None]:
        """Read some blocks from ``start`` on, and return them with the next start; None at the end or a missing body.

        Each block is its first log index, its leaf count, and the leaves that are not archived elsewhere (S15).
        """
        runs: list[tuple[int, int, bytes]] = []
        taken = 0
        with (
            _report_corruption(self._leaves.environment.path),
            self._read() as txn,
            txn.cursor(self._db.spans) as cursor,
        ):
            more = cursor.set_range(schema.u64(start))
            while more and taken < _CHUNK_BYTES:
                first, span = schema.read_u64(bytes(cursor.key())), schema.read_span(bytes(cursor.value()))
                body = None if span.key is None else txn.get(span.key, db=self._db.blocks)
                if first >= self.size or (span.key is not None and body is None):
                    return runs, None
                bundle = span.bundle if body is None else bytes(schema.body_bundle(body))
                runs.append((first, span.leaves, bundle))
                taken += len(bundle)
                start = first + 1
                more = cursor.next()
        return runs, start if more else None

    def entries(self, index: int, width: int) -> bytes | None:
        """Return the entry bundle of ``width`` leaves that starts at log index ``256 * index``."""
        with _report_corruption(self._leaves.environment.path):
            return self._leaves.entry_bundle(index, width)

    def expect_damage(self) -> None:
        """See ``SingleEntrySource``. Reading a store never waits."""

    def read_entry(self, index: int) -> bytes | None:
        """See ``SingleEntrySource``."""
        with _report_corruption(self._leaves.environment.path):
            return self._leaves.entry(index)

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        """Return the first ``width`` hashes of a tile, which never change as the tree grows."""
        with _report_corruption(self._leaves.environment.path):
            return self._leaves.tile(level, index, width)

    def prefetch(self, files: Iterable[tuple[str, int]]) -> None:
        """Do nothing: the store is local."""

    def dates(self) -> DateList:
        """Return the date list, built from the validators' blocks and the kept daily checkpoints."""
        with _report_corruption(self._leaves.environment.path):
            return self._ledger.list_dates(self.size)

    def note_of_day(self, day: str) -> bytes | None:
        """Return the first signed checkpoint of a day, if it is kept."""
        return self._ledger.note_of_day(day)

    def approved(self, epoch: int) -> bytes | None:
        """Return the reconfiguration that ended an epoch, with its approvals."""
        with _report_corruption(self._leaves.environment.path):
            decision = self._ledger.decision(epoch)
        return None if decision is None else decision.encode()

    def hand_over(self, epoch: int) -> bytes | None:
        """Return the proof of the transition from an epoch to the next, once it is complete."""
        from glasslog_store.published_log_reader import make_transition_proof

        with _report_corruption(self._leaves.environment.path):
            return make_transition_proof(self._ledger, epoch)

    def blocks_of(self, author: str) -> Iterator[range]:
        """Yield the index ranges of an author's blocks, newest first, from the store's author index."""
        return self._leaves.blocks_of(author)

    def statements_of(self, kind: str) -> tuple[int, Iterator[int]] | None:
        """Look up the attestations of a type in the index that a running node keeps next to its store (S13)."""
        index = self._index
        covered = 0 if index is None else index.covered(self._leaves)
        return None if index is None or not covered else (covered, _walk_back(index, kind, covered))

    @cached_property
    def _index(self) -> SearchIndex | None:
        """The running node's index, if any. A copied store's index is not opened, because LMDB trusts its file."""
        path = self._leaves.environment.path
        path = path.with_name(path.name + INDEX_SUFFIX)
        if not self._is_live or not store_exists(path):
            return None
        try:
            return SearchIndex(path, readonly=True)
        except StoreError:
            return None  # the index is still being created; reading without it is slower but finds the same

    # --- the archive ------------------------------------------------------------------------------

    def archive(self) -> Archive | None:
        """Return this store itself as the consensus archive (proposals, certificates and evidence)."""
        return self

    def proposal(self, height: int) -> tuple[bytes, bytes] | None:
        """Return digest and bytes of a height's proposal."""
        with _report_corruption(self._leaves.environment.path), self._read() as txn:
            value = txn.get(schema.u64(height), db=self._db.heights)
            return None if value is None else schema.read_height(bytes(value))[1:]

    def certificates(self, epoch: int, after_view: int, up_to_view: int | None) -> Sequence[bytes]:
        """Return the archived certificates of a range of views.

        Raises:
            StoreError: STORE-03, a certificate is stored under the wrong key, so that a node would serve the wrong one.
        """
        found: list[bytes] = []
        last = schema.view_key(epoch, _VIEW_MAX if up_to_view is None else up_to_view)
        with (
            _report_corruption(self._leaves.environment.path),
            self._read() as txn,
            txn.cursor(self._db.certificates) as cursor,
        ):
            more = cursor.set_range(schema.view_key(epoch, after_view + 1))
            while more and bytes(cursor.key()[:16]) <= last:
                key, value = bytes(cursor.key()), bytes(cursor.value())
                if not value.startswith(schema.certificate_head(key)):
                    raise ValueError("a certificate is stored under the wrong key")
                found.append(value)
                more = cursor.next()
        return found

    def tips(self) -> Mapping[str, Tip]:
        """Return the stored tip (latest finalized block) of each author's chain."""
        return self._tips

    def paid_until(self) -> Mapping[str, int]:
        """Return the stored budget of each author that has been charged."""
        return self._paid_until

    def evidence(self) -> Sequence[bytes]:
        """Return the archived evidence of members' misbehaviour."""
        return self._ledger.evidence()


def _walk_back(index: SearchIndex, kind: str, before: int) -> Iterator[int]:
    while found := index.newest_by_predicate(kind, before):
        yield from found
        before = found[-1]


@contextmanager
def _report_corruption(path: Path) -> Generator[None]:
    """Report a malformed database row as a corrupt or forged store (STORE-03)."""
    try:
        yield
    except (struct.error, UnicodeDecodeError, ValueError) as e:
        raise StoreError("STORE-03", f"{path} has a malformed row ({e})") from e
