"""A replica's LMDB folder: a backup, or the store of a node, also while that runs.

Only rows that state something are read, never those that serve to find others. Everything that changes is taken in
one read transaction, so that an audit is of one moment.
"""

from __future__ import annotations

import struct
from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path

from glasslog.audit import Archive, LeafRun
from glasslog.dating import DateList
from glasslog.ledger import Tip
from glasslog.tiles import Edge
from glasslog_host.errors import StoreError
from glasslog_host.files import is_held
from glasslog_store import schema
from glasslog_store.backup import open_replica
from glasslog_store.environment import open_environment, store_exists
from glasslog_store.ledger import Ledger, seek
from glasslog_store.published_log import make_hand_over
from glasslog_store.search_index import INDEX_SUFFIX, Index
from glasslog_store.store import OWNER_FILE

_VIEW_MAX = (1 << 64) - 1
_CHUNK_BYTES = 1 << 18  # copied out in one read transaction, a block at least: who looks for one leaf reads no more


class ReplicaFolder:
    """One moment of a replica: a ``Source`` that is its own ``Archive``."""

    def __init__(self, ledger: Ledger, *, is_live: bool = False) -> None:
        """``is_live``: a node of this machine writes it."""
        self._ledger = ledger
        self._is_live = is_live
        environment = ledger.environment
        self._read, self._db = environment.read, environment.db
        self.label = str(environment.path)
        with _forged(environment.path), self._read() as txn:
            meta = {
                key: bytes(value)
                for key in (schema.META_PUBLISHED, schema.META_EDGE)
                if (value := txn.get(key, db=self._db.meta)) is not None
            }
            if schema.META_EDGE in meta:
                Edge.decode(meta[schema.META_EDGE])  # nothing may stand behind the partial tiles that are read of it
            with txn.cursor(self._db.spans) as cursor:
                last = (bytes(cursor.key()), bytes(cursor.value())) if cursor.last() else None
            with txn.cursor(self._db.tips) as cursor:
                self._tips = {bytes(key).decode(): schema.read_tip(bytes(value)) for key, value in cursor}
            self.size = 0 if last is None else schema.read_u64(last[0]) + schema.read_span(last[1]).leaves
        published = meta.get(schema.META_PUBLISHED)
        self._note = None if published is None else published[8:]

    @classmethod
    def open(cls, path: Path, *, is_proven: bool = False) -> ReplicaFolder:
        """Open a folder: by its lock where a node is writing it, else after proving its pages sound.

        ``is_proven``: whoever asks has done that a moment ago.

        Raises:
            StoreError: STORE-01 newer schema, STORE-02 none there, STORE-03 torn or forged, STORE-05 the system.
        """
        is_live = is_held(path / OWNER_FILE)
        whole = is_proven or is_live
        ledger = Ledger(open_environment(path, readonly=True)) if whole else open_replica(path)
        try:
            return cls(ledger, is_live=is_live)
        except BaseException:
            ledger.environment.close()
            raise

    def close(self) -> None:
        """Close the folder."""
        if self._index is not None:
            self._index.close()
        self._ledger.environment.close()

    # --- the log ----------------------------------------------------------------------------------

    def checkpoint(self) -> bytes | None:
        """Return the published signed note."""
        return self._note

    def runs(self, start: int = 0) -> Iterator[LeafRun]:
        """Yield the leaves by the block, from the one with leaf ``start`` on, up to the first that is missing."""
        following: int | None = start and self._first_of(start)
        while following is not None:
            spans, following = self._chunk(following)
            for first, leaves, bundle in spans:
                yield LeafRun(first, self._ledger.complete(first, leaves, bundle))

    def _first_of(self, index: int) -> int:
        """Return the first leaf of the block that has this one."""
        with self._read() as txn, txn.cursor(self._db.spans) as cursor:
            return schema.read_u64(bytes(cursor.key())) if seek(cursor, schema.u64(index)) else index

    def _chunk(self, start: int) -> tuple[list[tuple[int, int, bytes]], int | None]:
        """Return some spans from ``start`` on, and where to go on; None at the end or a missing body.

        Each is its first leaf, how many it has, and those that the store itself holds (S15).
        """
        runs: list[tuple[int, int, bytes]] = []
        taken = 0
        with _forged(self._ledger.environment.path), self._read() as txn, txn.cursor(self._db.spans) as cursor:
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
        """Return the bundle of leaves ``256 * index`` and the following, ``width`` in all."""
        with _forged(self._ledger.environment.path):
            return self._ledger.entry_bundle(index, width)

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        """Return the first ``width`` hashes of a tile; those of a moment stay, however the tree has grown since."""
        with _forged(self._ledger.environment.path):
            return self._ledger.tile(level, index, width)

    def dates(self) -> DateList:
        """Return what dates rest on, by the rows that find a validator's blocks, and the kept notes."""
        with _forged(self._ledger.environment.path):
            return self._ledger.list_dates(self.size)

    def note_of_day(self, day: str) -> bytes | None:
        """Return the first published note of a day, if it is kept."""
        return self._ledger.note_of_day(day)

    def approved(self, epoch: int) -> bytes | None:
        """Return the change that ended an epoch, with its approvals."""
        with _forged(self._ledger.environment.path):
            decision = self._ledger.decision(epoch)
        return None if decision is None else decision.encode()

    def hand_over(self, epoch: int) -> bytes | None:
        """Return what leads from an epoch to the next one, once it is whole."""
        with _forged(self._ledger.environment.path):
            return make_hand_over(self._ledger, epoch)

    def blocks_of(self, author: str) -> Iterator[range]:
        """Yield where an author's blocks lie, newest first, by the rows that a node finds them by."""
        return self._ledger.blocks_of(author)

    def statements_of(self, kind: str) -> tuple[int, Iterator[int]] | None:
        """Return where statements of a type lie, by the index that a running node keeps beside its store (S13)."""
        index = self._index
        covered = 0 if index is None else index.covered(self._ledger)
        return None if index is None or not covered else (covered, _walk_back(index, kind, covered))

    @cached_property
    def _index(self) -> Index | None:
        """The index of a running node alone: LMDB trusts its file, and that of a copy may be anybody's."""
        path = self._ledger.environment.path
        path = path.with_name(path.name + INDEX_SUFFIX)
        if not self._is_live or not store_exists(path):
            return None
        try:
            return Index(path, readonly=True)
        except StoreError:
            return None  # one that has just been begun: without it more is read, and the same is found

    # --- the archive ------------------------------------------------------------------------------

    def archive(self) -> Archive | None:
        """A node's replica has one."""
        return self

    def proposal(self, height: int) -> tuple[bytes, bytes] | None:
        """Return digest and bytes of a height's proposal."""
        with _forged(self._ledger.environment.path), self._read() as txn:
            value = txn.get(schema.u64(height), db=self._db.heights)
            return None if value is None else schema.read_height(bytes(value))[1:]

    def certificates(self, epoch: int, after_view: int, up_to_view: int | None) -> Sequence[bytes]:
        """Return the archived certificates of these views.

        Raises:
            StoreError: STORE-03, one lies where another belongs, by which a node would send the wrong one.
        """
        found: list[bytes] = []
        last = schema.view_key(epoch, _VIEW_MAX if up_to_view is None else up_to_view)
        with _forged(self._ledger.environment.path), self._read() as txn, txn.cursor(self._db.certificates) as cursor:
            more = cursor.set_range(schema.view_key(epoch, after_view + 1))
            while more and bytes(cursor.key()[:16]) <= last:
                key, value = bytes(cursor.key()), bytes(cursor.value())
                if not value.startswith(schema.certificate_head(key)):
                    raise ValueError("a certificate under the key of another")
                found.append(value)
                more = cursor.next()
        return found

    def tips(self) -> Mapping[str, Tip]:
        """Return where the replica says the authors' chains end."""
        return self._tips

    def evidence(self) -> Sequence[bytes]:
        """Return the archived evidence."""
        return self._ledger.evidence()


def _walk_back(index: Index, kind: str, before: int) -> Iterator[int]:
    while found := index.newest_by_predicate(kind, before):
        yield from found
        before = found[-1]


@contextmanager
def _forged(path: Path) -> Generator[None]:
    """A row that is not of its fixed width, or has no name in it, is a forged one."""
    try:
        yield
    except (struct.error, UnicodeDecodeError, ValueError) as e:
        raise StoreError("STORE-03", f"{path} has a row of the wrong form ({e})") from e
