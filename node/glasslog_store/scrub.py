"""Read a whole store through the verified reader, a little at a time, to find what is damaged (storage.md, S23).

A scrub has several stages, and a position within each, so that it can continue after a restart.
"""

from __future__ import annotations

import struct
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from glasslog.consensus.messages import VoteKind
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.ledger.block import decode_header_leaf
from glasslog_store import schema, spool_checks
from glasslog_store.archive_reader import ArchiveError
from glasslog_store.damage import LogDamageError, UnreadableLogError
from glasslog_store.leaf_reader import Location
from glasslog_store.lmdb_environment import Database, Environment
from glasslog_store.verified_reader import VerifiedLedger

# The heights come first, because the later stages rely on them.
STAGES = ("heights", "archive", "certificates", "chains", "submissions")
_KEYS_READ = 256  # in one transaction


@dataclass(frozen=True, slots=True)
class Place:
    """One thing that a scrub checks: a height, a file of the archive, or a row. ``key`` is empty before the first."""

    stage: str = STAGES[0]
    key: bytes = b""


@dataclass(slots=True)
class Progress:
    """What one step of a scrub did.

    Attributes:
        last: The last place that it checked; None if the scrub has ended.
        leaves: The number of leaves that it verified.
        damaged: The places that are damaged, each with its error.
        unreachable: Why the archive was not checked, if it could not be read. That is no damage (S16).
    """

    last: Place | None
    leaves: int = 0
    damaged: list[tuple[Place, UnreadableLogError]] = field(default_factory=list[tuple[Place, UnreadableLogError]])
    unreachable: ArchiveError | None = None


def scrub_step(environment: Environment, after: Place, seconds: float) -> Progress:
    """Check the places after one, for about this long. Any thread may call this, also beside the writer.

    Raises:
        StoreError: STORE-03, a page or one of the own rows is damaged.
    """
    log = VerifiedLedger(environment)  # a new one, because a cached tile would hide its damage
    deadline = time.monotonic() + seconds
    progress = Progress(after)
    for place in _list_places(log, after):
        try:
            progress.leaves += check_place(log, place)
        except UnreadableLogError as error:
            if isinstance(error, ArchiveError) and error.code == "ARCHIVE-01":
                progress.unreachable = error
                progress.last = Place(STAGES[STAGES.index("archive") + 1])
                return progress
            progress.damaged.append((place, error))
        progress.last = place
        if progress.damaged or time.monotonic() >= deadline:
            return progress
    progress.last = None
    return progress


def require_intact_log(environment: Environment) -> None:
    """Check the whole log of a store, apart from its archive.

    Raises:
        StoreError: STORE-17 or STORE-03, for the first damage.
    """
    log = VerifiedLedger(environment)
    for place in _list_places(log, Place(), skipped="archive"):
        check_place(log, place)


def _list_places(log: VerifiedLedger, after: Place, skipped: str = "") -> Iterator[Place]:
    db = log.environment.db
    listings: dict[str, Callable[[bytes], list[bytes]]] = {
        "heights": partial(_list_numbers, log.height + 1),  # height 0 is the genesis
        "archive": partial(_list_numbers, log.archived_size // TILE_WIDTH),
        "certificates": partial(_list_keys, log.environment, db.certificates),
        "chains": partial(_list_keys, log.environment, db.chains),
        "submissions": partial(_list_submissions, log.environment),
    }
    for stage in STAGES[STAGES.index(after.stage) :]:
        key = after.key if stage == after.stage else b""
        while stage != skipped and (keys := listings[stage](key)):
            yield from (Place(stage, each) for each in keys)
            key = keys[-1]


def _list_numbers(end: int, after: bytes) -> list[bytes]:
    start = schema.read_u64(after) + 1 if after else 0
    return [schema.u64(number) for number in range(start, min(end, start + _KEYS_READ))]


def _list_keys(environment: Environment, table: Database, after: bytes) -> list[bytes]:
    keys: list[bytes] = []
    with environment.read() as txn, txn.cursor(table) as cursor:
        more = cursor.set_range(after + b"\0")
        while more and len(keys) < _KEYS_READ:
            keys.append(bytes(cursor.key()))
            more = cursor.next()
    # A damaged key can be out of order, and must not make the scrub go in circles.
    return sorted(key for key in keys if key > after)


def _list_submissions(environment: Environment, after: bytes) -> list[bytes]:
    with environment.read() as txn:
        keys = spool_checks.list_submission_keys(txn, environment.db, after, _KEYS_READ)
    return [key for key in keys if key > after]


# --- the checks -----------------------------------------------------------------------------------


def check_place(log: VerifiedLedger, place: Place) -> int:
    """Check one place, and return the number of leaves that this verified.

    Raises:
        UnreadableLogError: it is damaged, or the archive cannot be read.
        StoreError: as ``scrub_step``.
    """
    match place.stage:
        case "heights":
            return _check_height(log, schema.read_u64(place.key))
        case "archive":
            assert log.archive is not None, "only a store with an archive has this stage"
            return len(log.archive.read(schema.read_u64(place.key)))
        case "certificates":
            _check_certificate(log, place.key)
        case "chains":
            _check_chain_row(log, place.key)
        case _:
            with log.environment.read() as txn:
                if spool_checks.is_submission_damaged(txn, log.environment.db, place.key):
                    raise LogDamageError(log.environment.path, "the record of a submission does not match its copy")
    return 0


def list_height_leaves(log: VerifiedLedger, height: int) -> range:
    """Return the log indices of a height. Raises as ``check_place``."""
    if height == 0:
        return range(log.size_before(1))
    found = log.finalized_height(height)
    assert found is not None, "a scrub lists only finalized heights"
    return range(found.first_index, found.proposal.size)


def _check_height(log: VerifiedLedger, height: int) -> int:
    leaves = list_height_leaves(log, height)
    verified = 0
    starts: list[int] = []
    index = leaves.start
    while index < leaves.stop:
        place = log.locate(index)
        if place is None or place.position != 0:
            raise LogDamageError(log.environment.path, f"no block begins at leaf {index}", leaves)
        if not log.is_archived(index):  # the archive has a stage of its own
            for span in log.spans(index, index + 1):
                verified += max(0, index + span.leaves - max(index, log.archived_size))  # that stage counts the others
        if place.ref is not None:
            _check_block_rows(log, place, leaves)
        starts.append(index)
        index += place.leaves

    db = log.environment.db
    expected_indices = {schema.u64(leaves.start): schema.u64(height)} if height else {}
    is_indexed = _read_rows(log.environment, db.indices, leaves) == expected_indices
    if not is_indexed or list(_read_rows(log.environment, db.spans, leaves)) != list(map(schema.u64, starts)):
        raise LogDamageError(log.environment.path, f"the rows that locate height {height} are wrong", leaves)
    return verified


def _check_block_rows(log: VerifiedLedger, place: Location, leaves: range) -> None:
    """Check what the leaves of a block do not show: where its row ends its entries, and its row in ``chains``."""
    ref = place.ref
    db = log.environment.db
    assert ref is not None
    leaf = log.entry(place.first_index + place.leaves - 1) or b""
    header, _, _ = decode_header_leaf(leaf)
    expected = schema.ChainValue(place.first_index, header.count, ref.seq, ref.hash).encode()
    with log.environment.read() as txn:
        body = txn.get(schema.block_key(ref), b"", db=db.blocks)
        is_whole = len(body) > len(leaf) and schema.body_header(memoryview(body)) == leaf
        is_chained = bytes(txn.get(schema.chain_key(ref.author, header.first), b"", db=db.chains)) == expected
    if not is_whole or not is_chained:
        raise LogDamageError(log.environment.path, f"the rows of block {ref.seq} of {ref.author} are wrong", leaves)


def _read_rows(environment: Environment, table: Database, leaves: range) -> dict[bytes, bytes]:
    rows: dict[bytes, bytes] = {}
    with environment.read() as txn, txn.cursor(table) as cursor:
        more = cursor.set_range(schema.u64(leaves.start))
        while more and bytes(cursor.key()) < schema.u64(leaves.stop):
            rows[bytes(cursor.key())] = bytes(cursor.value())
            more = cursor.next()
    return rows


def _check_certificate(log: VerifiedLedger, key: bytes) -> None:
    try:
        epoch, view, kind = schema.read_view_kind_key(key)
        vote_kind = VoteKind(kind)
    except struct.error, ValueError:
        raise LogDamageError(log.environment.path, "the key of a certificate is malformed") from None
    log.certificate(epoch, view, vote_kind)


def _check_chain_row(log: VerifiedLedger, key: bytes) -> None:
    """Check that a row of ``chains`` belongs to a block. The heights have shown that each block has its row."""
    with log.environment.read() as txn:
        value = bytes(txn.get(key, b"", db=log.environment.db.chains))
    with suppress(struct.error, ValueError):
        chain = schema.ChainValue.decode(value)
        try:
            place = log.locate(chain.first_index)
            leaf = None if place is None else log.entry(place.first_index + place.leaves - 1)
        except LogDamageError:
            return  # the damage is that block's, and its height has reported it
        ref = None if place is None else place.ref
        if ref is not None and key == schema.chain_key(ref.author, decode_header_leaf(leaf or b"")[0].first):
            return
    raise LogDamageError(log.environment.path, "a row of the authors' chains belongs to no block")
