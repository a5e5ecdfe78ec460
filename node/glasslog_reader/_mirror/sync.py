"""Update a mirror from a node or another mirror (specs/protocol/mirror.md, P1 to P12).

Every file is verified against the checkpoint before it gets its final name, and the checkpoint is written last. An
interrupted sync therefore leaves a complete earlier mirror plus some verified files.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from glasslog.audit.tile_check import TrustedTiles
from glasslog.checkpoint import Checkpoint
from glasslog.errors import ProtocolError
from glasslog.policy import Policy
from glasslog.signed_note import NOTE_BYTES_MAX, Note
from glasslog.tiles import TILE_WIDTH, entries_path, tile_path, tile_width
from glasslog_host.errors import ForkedError, StoreError
from glasslog_host.static_log_files import LogFolder
from glasslog_reader._mirror.date_epoch_and_witness_files import (
    copy_dates,
    copy_epochs,
    copy_witnessed,
    read_witnessed_size,
)
from glasslog_reader._mirror.explorer_site import Site, SiteOptions, choose_copies, update_site
from glasslog_reader._mirror.verified_copy import has_hashes, require_entries
from glasslog_reader._sources import Upstream
from glasslog_reader._sources.entry_reader import SourceReader, read_published
from glasslog_reader._sources.git_checkout import require_unaltered
from glasslog_reader._sources.static_tiles import BUNDLE_BYTES_MAX

CHECKPOINT = "checkpoint"
_KEEP_SITE = SiteOptions()


@dataclass(frozen=True, slots=True)
class SyncResult:
    """The result of a sync: log sizes before and after, files and bytes written, and whether a policy confirmed it.

    The files of the ``site``'s search index are not counted.
    """

    origin: str
    before: int
    size: int
    root: bytes
    files: int
    bytes: int
    confirmed: bool
    site: Site | None = None

    def to_value(self) -> dict[str, object]:
        """Return the sync's result as a JSON object."""
        return {
            "origin": self.origin, "before": self.before, "size": self.size, "root": self.root.hex(),
            "files": self.files, "bytes": self.bytes, "origin_confirmed": self.confirmed,
            "site": None if self.site is None else self.site.to_value(),
        }  # fmt: skip


def sync_mirror(
    upstream: Upstream,
    path: Path,
    policy: Policy | None,
    progress: Callable[[int, int], None],
    *,
    site_options: SiteOptions = _KEEP_SITE,
) -> SyncResult:
    """Update the mirror at ``path`` to the upstream's checkpoint, calling ``progress`` with leaves done and total.

    Raises:
        MissingError: MIRROR-01, a file is missing or truncated; NOTE-nn or CHECKPOINT-nn, the checkpoint is malformed.
        UnconfirmedError: POLICY-nn, the checkpoint lacks a quorum of the trust policy.
        ProtocolError: MIRROR-01, a file does not match the checkpoint; NOTE-05, a signature is invalid.
        ForkedError: MIRROR-05, the upstream has a different history; its checkpoint is saved.
        StoreError: MIRROR-03, another log; MIRROR-04, older than the mirror; MIRROR-06, MIRROR-07 or SITE-02, a problem
            with the folder.
        OperatingError: SOURCE-03, nothing is published; or the upstream cannot be read.
    """
    folder = LogFolder(path)
    with folder.locked():
        copies = choose_copies(folder, site_options)
        note, parsed, new = read_published(upstream)
        if policy is not None:
            policy.check(parsed)
        old_note = folder.read(CHECKPOINT, NOTE_BYTES_MAX)
        require_unaltered(str(path / CHECKPOINT), CHECKPOINT, old_note or b"")
        old = None if old_note is None else Checkpoint.parse(Note.parse(old_note).text)
        before = 0 if old is None else old.size
        trusted = TrustedTiles(new.size, new.root, SourceReader(upstream).tile)
        if old is not None:
            _require_same_log(folder, old, new)
            if trusted.prefix(old.size).root() != old.root:
                assert old_note is not None, "the old checkpoint was parsed from it"
                raise _keep_fork(folder, upstream, policy, old_note, note)
        _copy(upstream, folder, trusted, before, progress)
        names = list(_list_partials(new.size))
        folder.settle(*(entries_path(index) for index in range(before // TILE_WIDTH, new.size // TILE_WIDTH)), *names)
        if note != old_note:
            folder.write(CHECKPOINT, note)
            folder.settle(CHECKPOINT)
        epochs = copy_epochs(upstream, folder, trusted)
        choose = None if policy is None or epochs is None else partial(epochs.choose_policy, present=policy)
        copy_dates(upstream, folder, new.origin, trusted, choose)
        copy_witnessed(upstream, folder, new.origin, trusted)
        folder.sweep({*names, *_list_partials(before), *_list_partials(read_witnessed_size(folder))})
        site = None if copies is None else update_site(folder, copies, site_options.trusted, progress)
        return SyncResult(
            new.origin, before, new.size, new.root, folder.written, folder.bytes, policy is not None, site
        )


def _require_same_log(folder: LogFolder, old: Checkpoint, new: Checkpoint) -> None:
    if old.origin != new.origin:
        fact = f"{folder.path} mirrors {old.origin}, but the source is {new.origin}"
        raise StoreError("MIRROR-03", fact)
    if old.size > new.size:
        fact = f"the source's checkpoint has size {new.size}, but the mirror already has size {old.size}"
        raise StoreError("MIRROR-04", fact)


def _keep_fork(
    folder: LogFolder, upstream: Upstream, policy: Policy | None, mirrored: bytes, published: bytes
) -> ForkedError:
    """Save the checkpoint of a conflicting history, and return the error that reports the fork."""
    old, new = (Checkpoint.parse(Note.parse(note).text).size for note in (mirrored, published))
    kept = f"fork-{new}.note"
    folder.write(kept, published)
    fact = f"the source's log at size {new} does not extend the mirrored log at size {old}"
    proven = policy is not None and all(_is_cosigned(note, policy) for note in (mirrored, published))
    return ForkedError("MIRROR-05", fact, (folder.path, folder.path / kept, upstream.label), proven=proven)


def _is_cosigned(note: bytes, policy: Policy) -> bool:
    try:
        policy.check(Note.parse(note))
    except ProtocolError:
        return False
    return True


def _copy(
    upstream: Upstream,
    folder: LogFolder,
    trusted: TrustedTiles,
    before: int,
    progress: Callable[[int, int], None],
) -> None:
    size = trusted.size
    for index in range(before // TILE_WIDTH, -(-size // TILE_WIDTH)):
        width = tile_width(size, 0, index)
        name, expected = entries_path(index, width), trusted.tile(0, index)
        kept = folder.read(name, BUNDLE_BYTES_MAX)
        if kept is None or not has_hashes(kept, expected):
            folder.write(name, require_entries(upstream.entries(index, width), name, expected))
        _write_tile(folder, tile_path(0, index, width), expected)
        progress(min(size, index * TILE_WIDTH + width), size)
    for level in range(1, (size.bit_length() + 7) // 8):
        for index in range(before >> 8 * (level + 1), (size >> 8 * (level + 1)) + 1):
            width = tile_width(size, level, index)
            if width:
                _write_tile(folder, tile_path(level, index, width), trusted.tile(level, index))


def _write_tile(folder: LogFolder, name: str, data: bytes) -> None:
    if folder.read(name, len(data)) != data:
        folder.write(name, data)


def _list_partials(size: int) -> Iterator[str]:
    """Yield the partial files at a log size: the last entry bundle, and the last tile of each level."""
    if size % TILE_WIDTH:
        yield entries_path(size // TILE_WIDTH, size % TILE_WIDTH)
    for level in range((size.bit_length() + 7) // 8):
        width = (size >> 8 * level) % TILE_WIDTH
        if width:
            yield tile_path(level, size >> 8 * (level + 1), width)
