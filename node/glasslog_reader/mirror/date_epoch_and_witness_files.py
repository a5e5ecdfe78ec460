"""Copy and verify a mirror's date list, witnessed checkpoint and epoch transitions (P8, P9, P10)."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise

from glasslog.audit.tile_check import TrustedTiles
from glasslog.bundle.builder import read_epoch_history
from glasslog.consensus.change_validation import check_decision
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.crypto.tiles import TILE_WIDTH, TilePath, entries_path, split_entries, tile_width
from glasslog.errors import MissingError, ProofError, ProtocolError
from glasslog.ledger.date_list import DATE_LIST_BYTES_MAX, DATES, DateList, find_clock_declarations, note_path
from glasslog.ledger.entry import Genesis, decode_leaf
from glasslog.light.epoch_transitions import (
    HANDOVER_BYTES_MAX,
    Epoch,
    EpochTransitionProof,
    change_path,
    hand_over_path,
    verify_checkpoint,
)
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog.reconfiguration.approvals import decode_decision
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership, list_signing
from glasslog.trust.policy import Policy, make_policy
from glasslog_host.files.static_log_files import LogFolder
from glasslog_reader.checkpoint_files import read_checkpoint
from glasslog_reader.mirror.tile_files import MirrorTiles, list_partial_tiles
from glasslog_reader.sources import Upstream
from glasslog_reader.sources.entry_reader import SourceReader
from glasslog_reader.sources.static_tiles import BUNDLE_BYTES_MAX, TilesFolder
from glasslog_reader.witnessing.witnessed_log import WITNESSED, read_witnessed


@dataclass(frozen=True)
class Epochs:
    """The epochs of a mirrored log, from its verified leaves; ``epoch_history`` is empty during the first epoch."""

    genesis: Genesis
    epoch_history: EpochHistory

    def policy_of(self, epoch_info: EpochMembership) -> Policy:
        """Return the trust policy of an epoch's members."""
        return make_policy(self.genesis.origin, self.genesis.network, epoch_info.members)

    def choose_policy(self, size: int, present: Policy) -> Policy:
        """Return the trust policy of the epoch that signs a log size; ``present`` if no epoch has ended."""
        signing = list_signing(self.epoch_history, size) if self.epoch_history else ()
        return self.policy_of(signing[-1]) if signing else present


def copy_epochs(upstream: Upstream, folder: LogFolder, trusted: TrustedTiles) -> Epochs | None:
    """Copy the approvals and transition proofs of reconfigurations that the mirror lacks (P10).

    Returns None if reading the membership needs newer software; the log is mirrored anyway.

    Raises:
        ProofError: MIRROR-01, a file is not of this log.
        StoreError: MIRROR-06.
    """
    reader = SourceReader(TilesFolder(folder.path))
    genesis = decode_leaf(reader.entry(0) or b"")
    assert isinstance(genesis, Genesis), "the mirror was completed before"
    try:
        epochs = Epochs(genesis, read_epoch_history(reader, trusted.size))
    except MissingError:
        return None
    for before, after in pairwise(epochs.epoch_history):
        _copy_change(upstream, folder, before, after)
        _copy_hand_over(upstream, folder, trusted, epochs, (before, after))
    return epochs


def _copy_change(upstream: Upstream, folder: LogFolder, before: EpochMembership, after: EpochMembership) -> None:
    name = change_path(before.epoch)
    data = None if folder.read(name, MESSAGE_BYTES_MAX) is not None else upstream.approved(before.epoch)
    if data is not None:
        check_change(before, after, data)
        folder.put(name, data)


def check_change(before: EpochMembership, after: EpochMembership, data: bytes) -> None:
    """Verify the approved reconfiguration that ended an epoch. Raises ``ProofError`` MIRROR-01."""
    name = change_path(before.epoch)
    try:
        approved = decode_decision(data)
        check_decision(approved, before.members)
    except ProtocolError as error:
        raise _refuse(name, error) from error
    if approved.change != after.change:
        raise _refuse(name)


def _copy_hand_over(
    upstream: Upstream,
    folder: LogFolder,
    trusted: TrustedTiles,
    epochs: Epochs,
    around: tuple[EpochMembership, EpochMembership],
) -> None:
    """Copy an epoch transition proof. One that still lacks its closing checkpoint is fetched again on the next sync."""
    before, after = around
    name = hand_over_path(before.epoch)
    known = folder.read(name, HANDOVER_BYTES_MAX)
    data = (
        None if known is not None and EpochTransitionProof.decode(known).closing else upstream.hand_over(before.epoch)
    )
    if data is not None and data != known:
        check_hand_over(trusted, epochs, before, after, data)
        folder.put(name, data)


def check_hand_over(
    trusted: TrustedTiles, epochs: Epochs, before: EpochMembership, after: EpochMembership, data: bytes
) -> None:
    """Verify the proof of the transition between two epochs. Raises ``ProofError`` MIRROR-01."""
    name = hand_over_path(before.epoch)
    try:
        given = EpochTransitionProof.decode(data)
        if given.closing:
            given.follow(Epoch(before.epoch, epochs.policy_of(before)), before.members.genesis_hash)
        stated = verify_checkpoint(given.opening, epochs.policy_of(after)).checkpoint
    except ProtocolError as error:
        raise _refuse(name, error) from error
    root = trusted.prefix(after.begins).root()
    if (stated.size, stated.root, given.members) != (after.begins, root, after.members.leaves()):
        raise _refuse(name)


def _refuse(name: str, error: ProtocolError | None = None) -> ProofError:
    why = "" if error is None else f": {error.fact} ({error.code})"
    return ProofError("MIRROR-01", f"{name} does not match the log that is served with it{why}")


def copy_dates(
    upstream: Upstream, folder: LogFolder, origin: str, trusted: TrustedTiles, choose: Callable[[int], Policy] | None
) -> None:
    """Update the mirror's date list from the new entries, and copy the daily checkpoints that it lacks.

    ``trusted`` is the mirror's verified tree. ``choose`` returns the trust policy for a checkpoint of a given size.

    Raises:
        ProofError: MIRROR-01, a checkpoint is not of this log.
        ProtocolError: NOTE-nn, CHECKPOINT-nn or POLICY-nn, a checkpoint is malformed or lacks a quorum of signatures.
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
    votes = (*old.votes, *_find_rule_declarations(folder, old.size, trusted.size))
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
    """Verify a signed checkpoint of the mirrored log at ``size``; ``strict`` rejects signers outside the policy."""
    note, stated = read_checkpoint(data, path)
    if stated != Checkpoint(origin, size, trusted.prefix(size).root()):
        raise ProofError("MIRROR-01", f"{path} does not match the log that is served with it")
    if policy is not None:
        policy.check(note, strict=strict)


def _find_rule_declarations(folder: LogFolder, start: int, size: int) -> list[int]:
    """Return the indices, from ``start`` on, of the mirror's leaves that declare or withdraw voting rules."""
    found: list[int] = []
    for index in range(start // TILE_WIDTH, -(-size // TILE_WIDTH)):
        bundle = folder.read(entries_path(index, tile_width(size, 0, index)), BUNDLE_BYTES_MAX)
        leaves = [] if bundle is None else split_entries(bundle)
        found += [at for at, _ in find_clock_declarations(leaves, index * TILE_WIDTH) if at >= start]
    return found


def _measure_recency(note: Note) -> tuple[int, int, list[int]]:
    """Return a sort key: the size, the validators' time, and the witnesses' times.

    Readers measure age from the cosignatures, so an idle log's renewed ones must be copied.
    """
    checkpoint = Checkpoint.parse(note.text)
    times = {line.name: line.time for line in note.lines if line.name != checkpoint.origin}
    if not times:
        return checkpoint.size, 0, []
    network = next(iter(times)).partition("/")[2]  # the validators' lines come first (N4)
    validators = [time for name, time in times.items() if name.partition("/")[2] == network]
    witnesses = [time for name, time in times.items() if name.partition("/")[2] != network]
    # A quorum has at least 2f + 1 validators. Faulty ones cannot put its (f + 1)-th latest time in the future.
    faults_max = (len(validators) - 1) // 2
    return checkpoint.size, sorted(validators, reverse=True)[faults_max], sorted(witnesses, reverse=True)


def copy_witnessed(
    upstream: Upstream, folder: LogFolder, origin: str, trusted: TrustedTiles, tiles: MirrorTiles
) -> list[TilePath]:
    """Copy a newer witnessed checkpoint, or else complete the mirror's own; return the partial tiles that it needs.

    ``trusted`` is the mirror's verified tree.

    Raises:
        ProofError: MIRROR-01, the checkpoint is not of this log.
        StoreError: MIRROR-06; WITNESS-06, the mirror's own is damaged.
    """
    kept = folder.note(WITNESSED)
    newer = _read_newer_witnessed(upstream, kept, origin, trusted)
    if (note := kept if newer is None else Note.parse(newer)) is None:
        return []
    size = Checkpoint.parse(note.text).size
    needed = list_partial_tiles(size) if size <= trusted.size else []  # a witness feeder may be ahead of the mirror
    tiles.write(needed)
    with suppress(OSError):  # the link exists, or the file system has no links and the web server must rewrite
        link = (folder.path / WITNESSED).with_name("tile")
        link.parent.mkdir(exist_ok=True)
        link.symlink_to("../tile")
    if newer is not None:
        folder.put(WITNESSED, newer)
    return needed


def _read_newer_witnessed(upstream: Upstream, kept: Note | None, origin: str, trusted: TrustedTiles) -> bytes | None:
    data = read_witnessed(upstream)
    if data is None:
        return None
    note, checkpoint = read_checkpoint(data, WITNESSED)
    if checkpoint.size > trusted.size or (kept is not None and _measure_recency(note) <= _measure_recency(kept)):
        return None  # a checkpoint that is ahead of this mirror is copied by the next sync
    if (checkpoint.origin, checkpoint.root) != (origin, trusted.prefix(checkpoint.size).root()):
        raise ProofError("MIRROR-01", f"{WITNESSED} does not match the log that is served with it")
    return data
