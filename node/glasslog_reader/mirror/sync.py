"""Update a mirror from a node or another mirror (specs/protocol/mirror.md, P1 to P12).

Every file is verified against the checkpoint before it gets its final name, and the checkpoint is written last. An
interrupted sync therefore leaves a complete earlier mirror plus some verified files.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from glasslog.audit.tile_check import TrustedTiles
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.crypto.tiles import entries_path, split_entries, tile_width
from glasslog.ledger.entry import Genesis, decode_leaf
from glasslog.trust.policy import Policy
from glasslog_host.errors import ForkedError, StoreError
from glasslog_host.files.static_log_files import TEMPORARY, LogFolder
from glasslog_reader.light.trust_root import follow_source, is_confirmed
from glasslog_reader.mirror.date_epoch_and_witness_files import copy_dates, copy_epochs, copy_witnessed
from glasslog_reader.mirror.explorer_site import PAGE, POLICY, Site, SiteOptions, choose_copies, update_site
from glasslog_reader.mirror.tile_files import MirrorTiles
from glasslog_reader.mirror.verified_copy import require_entries
from glasslog_reader.sources import Upstream
from glasslog_reader.sources.entry_reader import SourceReader, read_published
from glasslog_reader.sources.git_checkout import require_unaltered
from glasslog_reader.sources.static_tiles import TilesFolder

CHECKPOINT = "checkpoint"
_KEEP_SITE = SiteOptions()
# Not witnessed/, where a witness feeder may be writing under a lock of its own.
_SIDE_FILES = {"dates": "list|[0-9]{4}-[0-9]{2}-[0-9]{2}", "handover": "[0-9]+", "change": "[0-9]+"}


@dataclass(frozen=True, slots=True)
class SyncResult:
    """The result of a sync: log sizes before and after, files and bytes written, and whether a policy confirmed it.

    The files of the ``site``'s search index are not counted. ``restored`` has the paths of the tiles and entry
    bundles that the mirror had lost, and ``notices`` say which transition proofs were followed.
    """

    origin: str
    before: int
    size: int
    root: bytes
    files: int
    bytes: int
    confirmed: bool
    site: Site | None = None
    restored: tuple[str, ...] = ()
    notices: tuple[str, ...] = ()

    def to_value(self) -> dict[str, object]:
        """Return the sync's result as a JSON object."""
        return {
            "origin": self.origin,
            "before": self.before,
            "size": self.size,
            "root": self.root.hex(),
            "files": self.files,
            "bytes": self.bytes,
            "origin_confirmed": self.confirmed,
            "site": None if self.site is None else self.site.to_value(),
        }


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
        followed = None if policy is None else follow_source(upstream, policy, note)
        if followed is not None:
            followed.check(parsed)
        old_note = folder.read(CHECKPOINT, NOTE_BYTES_MAX) or None  # an empty file is as good as lost
        require_unaltered(str(path / CHECKPOINT), CHECKPOINT, old_note or b"")
        old = None if old_note is None else Checkpoint.parse(Note.parse(old_note).text)
        before = 0 if old is None else old.size
        trusted = TrustedTiles(new.size, new.root, SourceReader(upstream).tile)
        if old is not None:
            _require_same_log(folder, old, new)
            if trusted.prefix(old.size).root() != old.root:
                assert old_note is not None, "the old checkpoint was parsed from it"
                raise _keep_fork(folder, upstream, policy, old_note, note)
        tiles = MirrorTiles(folder, upstream, trusted)
        lost = tiles.find_lost(before)
        tiles.extend(before, progress)
        note = _drop_foreign_lines(parsed, new.origin, upstream, trusted).format()
        if note != old_note:
            folder.write(CHECKPOINT, note)
            folder.settle(CHECKPOINT)
        # Only now, so that an old file which the source has lost too does not hold back a withdrawal.
        restored = tiles.write(lost)
        epochs = copy_epochs(upstream, folder, trusted)
        choose = None if policy is None or epochs is None else partial(epochs.choose_policy, present=policy)
        copy_dates(upstream, folder, new.origin, trusted, choose)
        witnessed = copy_witnessed(upstream, folder, new.origin, trusted, tiles)
        tiles.delete_superseded(kept=witnessed)
        tiles.follow_notices()
        _delete_temporary_files(folder)
        site = None if copies is None else update_site(folder, copies, site_options.trusted, progress)
        notices = () if followed is None else followed.notices
        return SyncResult(
            new.origin,
            before,
            new.size,
            new.root,
            folder.written,
            folder.bytes,
            policy is not None,
            site,
            tuple(restored),
            notices,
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
    sides = (TilesFolder(folder.path), mirrored), (upstream, published)
    proven = policy is not None and all(is_confirmed(copy, policy, Note.parse(note)) for copy, note in sides)
    return ForkedError("MIRROR-05", fact, (folder.path, folder.path / kept, upstream.label), proven=proven)


def _drop_foreign_lines(note: Note, origin: str, upstream: Upstream, trusted: TrustedTiles) -> Note:
    """Return a checkpoint without the signatures that others than validators added, which readers refuse (P5)."""
    if len({line.name.partition("/")[2] for line in note.lines if line.name != origin}) < 2:
        return note  # all cosigners name the same network, so the genesis need not be fetched
    width = tile_width(trusted.size, 0, 0)
    bundle = require_entries(upstream.entries(0, width), entries_path(0, width), trusted.tile(0, 0))
    genesis = decode_leaf(split_entries(bundle)[0])
    if not isinstance(genesis, Genesis):
        return note
    own = [line for line in note.lines if line.name == origin or line.name.partition("/")[2] == genesis.network]
    return Note(note.text, tuple(own)) if own else note


def _delete_temporary_files(folder: LogFolder) -> None:
    """Delete what a crash left of the mirror's files beside the tiles, and no file of anybody else."""
    names = [f"{name}{TEMPORARY}" for name in (CHECKPOINT, PAGE, POLICY)]
    for subfolder, own in _SIDE_FILES.items():
        pattern = re.compile(f"{subfolder}/(?:{own}){re.escape(TEMPORARY)}")
        names += filter(pattern.fullmatch, folder.list_files(subfolder))
    for name in names:
        folder.delete(name)
