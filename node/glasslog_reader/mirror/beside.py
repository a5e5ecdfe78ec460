"""What a mirror keeps beside its log: what dates rest on (specs/mirror.md, P9), and a witnessed checkpoint (P8)."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from glasslog.audit.trusted import TrustedTiles
from glasslog.checkpoint import Checkpoint
from glasslog.dating import DATE_LIST_BYTES_MAX, DATES, DateList, find_spoken, note_path
from glasslog.errors import ProofError
from glasslog.note import NOTE_BYTES_MAX, Note
from glasslog.policy import Policy
from glasslog.tiles import TILE_WIDTH, entries_path, join_entries, split_entries, tile_path, tile_width
from glasslog_host.log_folder import LogFolder
from glasslog_reader.files import read_checkpoint
from glasslog_reader.sources import Upstream
from glasslog_reader.sources.tlog import BUNDLE_BYTES_MAX, TlogSource

WITNESSED = "witnessed/checkpoint"


def copy_dates(
    upstream: Upstream, folder: LogFolder, origin: str, trusted: TrustedTiles, choose: Callable[[int], Policy] | None
) -> None:
    """Look through the entries that are new, and take over the notes of days that the mirror has none of.

    ``trusted`` is what the mirror has; ``choose`` says whose signatures a note of some size needs.

    Raises:
        ProofError: MIRROR-01, a note is not of this log.
        ProtocolError: NOTE-nn, CHECKPOINT-nn or POLICY-nn, it is none, or no quorum of the policy cosigned it.
        StoreError: MIRROR-06.
    """
    data = folder.read(DATES, DATE_LIST_BYTES_MAX)
    old = (None if data is None else DateList.decode(data)) or DateList()
    listed = upstream.dates() or DateList()
    notes = dict(old.notes)
    for day, size in listed.notes.items():
        is_kept = day in notes and folder.read(note_path(day), NOTE_BYTES_MAX) is not None
        note = upstream.note_of_day(day) if not is_kept and 0 < size <= trusted.size else None
        if note is not None:
            check_note(note_path(day), size, origin, trusted, None if choose is None else choose(size), note)
            folder.write(note_path(day), note)
            notes[day] = size
    votes = (*old.votes, *_look_through(folder, old.size, trusted.size))
    new = DateList(trusted.size, votes, dict(sorted(notes.items())))
    if new != old:
        folder.settle(*map(note_path, notes.keys() - old.notes.keys()))
        folder.write(DATES, new.encode())
        folder.settle(DATES)


def check_note(
    path: str,
    size: int,
    origin: str,
    trusted: TrustedTiles,
    policy: Policy | None,
    data: bytes,
    *,
    strict: bool = False,
) -> None:
    """Require a signed checkpoint of the mirrored log at ``size``; if ``strict``, with no keys but the policy's."""
    note, stated = read_checkpoint(data, path)
    if stated != Checkpoint(origin, size, trusted.prefix(size).root()):
        raise ProofError("MIRROR-01", f"{path} is not of the log that is served beside it")
    if policy is not None:
        policy.check(note, strict=strict)


def _look_through(folder: LogFolder, start: int, size: int) -> list[int]:
    """Return which leaves of the mirror, from ``start`` on, speak of votes."""
    found: list[int] = []
    for index in range(start // TILE_WIDTH, -(-size // TILE_WIDTH)):
        bundle = folder.read(entries_path(index, tile_width(size, 0, index)), BUNDLE_BYTES_MAX)
        leaves = [] if bundle is None else split_entries(bundle)
        found += [at for at, _ in find_spoken(leaves, index * TILE_WIDTH) if at >= start]
    return found


def read_witnessed(upstream: Upstream) -> bytes | None:
    """Return the witnessed note that an address or folder serves, or that lies beside a replica's folder."""
    if isinstance(upstream, TlogSource):
        return upstream.read(WITNESSED, size_max=NOTE_BYTES_MAX)
    return LogFolder(Path(locate_witnessed(upstream))).read("checkpoint", NOTE_BYTES_MAX)


def locate_witnessed(upstream: Upstream) -> str:
    """Return under which prefix, or in which folder, a log's witnessed checkpoint is."""
    label = upstream.label.rstrip("/")
    return f"{label}/witnessed" if isinstance(upstream, TlogSource) else f"{label}.witnessed"


def read_witnessed_size(folder: LogFolder) -> int:
    """Return the size of the mirror's own witnessed checkpoint; 0 where it has none."""
    data = folder.read(WITNESSED, NOTE_BYTES_MAX)
    return 0 if data is None else Checkpoint.parse(Note.parse(data).text).size


def copy_witnessed(upstream: Upstream, folder: LogFolder, origin: str, trusted: TrustedTiles) -> None:
    """Take over a newer witnessed checkpoint, once its partial tiles are there. ``trusted`` is what the mirror has.

    Raises:
        ProofError: MIRROR-01, it is not of this log.
        StoreError: MIRROR-06.
    """
    data = read_witnessed(upstream)
    if data is None:
        return
    _, checkpoint = read_checkpoint(data, WITNESSED)
    if not read_witnessed_size(folder) < checkpoint.size <= trusted.size:
        return  # one that is ahead of this mirror is taken over with the next
    edge = trusted.prefix(checkpoint.size)
    if (checkpoint.origin, checkpoint.root) != (origin, edge.root()):
        raise ProofError("MIRROR-01", f"{WITNESSED} is not of the log that is served beside it")
    for level, hashes in enumerate(edge.partials):
        if hashes:
            folder.write(tile_path(level, checkpoint.size >> 8 * (level + 1), len(hashes) // 32), hashes)
    index, width = divmod(checkpoint.size, TILE_WIDTH)
    if width:
        longer = min(TILE_WIDTH, trusted.size - index * TILE_WIDTH)
        bundle = folder.read(entries_path(index, longer), BUNDLE_BYTES_MAX)
        assert bundle is not None, "the mirror was completed before"
        folder.write(entries_path(index, width), join_entries(split_entries(bundle)[:width]))
    folder.write(WITNESSED, data)
    folder.settle(WITNESSED)
    with suppress(OSError):  # there already, or no links on this file system: then the web server has to rewrite
        (folder.path / WITNESSED).with_name("tile").symlink_to("../tile")
