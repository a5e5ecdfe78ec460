"""Read a log as it was at its witnessed checkpoint, if the trust policy requires witnesses (witnessing.md, N8)."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.crypto.tiles import join_entries, split_entries, tile_width
from glasslog.errors import ProtocolError, UnconfirmedError
from glasslog.ledger.date_list import DateList
from glasslog.light.epoch_transitions import EpochTransitionProof
from glasslog.trust.policy import Policy
from glasslog.trust.witness_protocol import Witnessed, check_witnesses, drop_witness_lines
from glasslog_host.errors import ForkedError, OperatingError, refuse
from glasslog_host.files.checked_folder import CheckedFolder
from glasslog_reader.checkpoint_files import read_checkpoint
from glasslog_reader.light.trust_root import is_confirmed
from glasslog_reader.sources import Upstream
from glasslog_reader.sources.entry_reader import SourceReader, read_published
from glasslog_reader.sources.static_tiles import TlogSource

WITNESSED = "witnessed/checkpoint"


class LaggingWitnessError(OperatingError):
    """The witnesses have cosigned nothing that the trust policy's validators signed, as after a key rotation."""


@dataclass(frozen=True, slots=True)
class WitnessedLog:
    """The part of a log that a trust policy lets a reader see. The reader still verifies the validators' signatures.

    Attributes:
        source: The log up to the witnessed checkpoint, or all of it if the policy requires no witness.
        witnessed: Who cosigned that checkpoint, and when; None if the policy requires no witness.
        unread: The number of published entries after it.
        published: The log with those entries; None if there are none.
    """

    source: Upstream
    witnessed: Witnessed | None = None
    unread: int = 0
    published: Upstream | None = None

    @property
    def notes(self) -> list[str]:
        """The sentences with which a reader that stops at the witnessed checkpoint says what the witnesses cosigned."""
        return self._describe("were not read because they are not witnessed")

    @property
    def verdict_notes(self) -> list[str]:
        """The same for a verdict on a model, which also reads the later entries."""
        return self._describe("are not witnessed, so they were searched only for objections to this model")

    def _describe(self, treatment: str) -> list[str]:
        if self.witnessed is None:
            return []
        later = f" The log has {self.unread:,} later entries, which {treatment}."
        return [self.witnessed.sentence + (later if self.unread else "")]

    def require_policys_keys(self, policy: Policy | None) -> None:
        """Raise LaggingWitnessError (WITNESS-11) if a policy confirms the published checkpoint, but not this one."""
        if policy is None or self.witnessed is None or self.published is None:
            return
        if is_confirmed(self.source, policy, read_published(self.source)[1]):
            return
        if is_confirmed(self.published, policy, read_published(self.published)[1]):
            fact = (
                f"{', '.join(self.witnessed.names)} last cosigned the log at size {self.source.size:,}, "
                "which the validators did not sign with the keys in your trust policy"
            )
            step = "after a key rotation, a witness needs the new log keys: ask the log's operator to send them"
            raise LaggingWitnessError("WITNESS-11", fact, step)

    def limit_time(self, signed: int) -> int:
        """Return the time, in seconds since 1970, from which to measure the age of a checkpoint signed at this time."""
        return signed if self.witnessed is None else min(signed, self.witnessed.time)


def read_witnessed(upstream: Upstream) -> bytes | None:
    """Return a source's witnessed checkpoint; for a node's store, from the folder next to it."""
    if isinstance(upstream, TlogSource):
        return upstream.read(WITNESSED, size_max=NOTE_BYTES_MAX)
    note = CheckedFolder(Path(locate_witnessed(upstream))).note("checkpoint")
    return None if note is None else note.format()


def locate_witnessed(upstream: Upstream) -> str:
    """Return the URL prefix or folder of a log's witnessed checkpoint."""
    label = upstream.label.rstrip("/")
    return f"{label}/witnessed" if isinstance(upstream, TlogSource) else f"{label}.witnessed"


def limit_to_witnessed(source: Upstream, policy: Policy | None) -> WitnessedLog:
    """Return the part of a log that the policy's witnesses cosigned.

    Raises:
        OperatingError: WITNESS-07, the log has no witnessed checkpoint; as ``read_published``.
        UndecidedError: WITNESS-11, too few of the policy's witnesses cosigned it.
        ProtocolError: NOTE-nn or CHECKPOINT-nn, it is damaged; as ``require_same_log``.
        ForkedError: As ``require_same_log``.
    """
    if policy is None or not policy.has_witnesses:
        return WitnessedLog(source)
    data = read_witnessed(source)
    if data is None:
        refuse("WITNESS-07", f"your trust policy requires witnesses, but {source.label} has no witnessed checkpoint")
    note, checkpoint = read_checkpoint(data, f"the witnessed checkpoint of {source.label}")
    witnessed, published = check_witnesses(note, policy), require_same_log(source, note, policy)
    if published == checkpoint:
        return WitnessedLog(source, witnessed)
    unread = max(0, published.size - checkpoint.size)
    limited = _LogAtCheckpoint(source, drop_witness_lines(note, policy), note)
    return WitnessedLog(limited, witnessed, unread, source if unread else None)


def open_with_cosignatures(source: Upstream, index: int) -> Upstream | None:
    """Return the log at its witnessed checkpoint, with every signature, or None unless that covers a log index.

    No signature is verified. Raises as ``limit_to_witnessed``.
    """
    data = read_witnessed(source)
    if data is None:
        return None
    note, checkpoint = read_checkpoint(data, f"the witnessed checkpoint of {source.label}")
    if checkpoint.size <= index:
        return None
    require_same_log(source, note, None)
    return _LogAtCheckpoint(source, note, note)


def require_same_log(source: Upstream, note: Note, policy: Policy | None) -> Checkpoint:
    """Check that a log's published checkpoint is consistent with a witnessed one, and return the published one.

    Raises:
        ForkedError: WITNESS-05, they conflict.
        UnconfirmedError: WITNESS-05, the log is shorter, so it may only lag.
        ProofError: MIRROR-01, the tiles do not match the published checkpoint.
    """
    from glasslog.audit.tile_check import TrustedTiles  # it imports the auditor, which a plain verdict does not need

    (_, signed, published), witnessed = read_published(source), Checkpoint.parse(note.text)
    if published.size == witnessed.size:
        is_consistent = published == witnessed
    elif published.size > witnessed.size:
        tiles = TrustedTiles(published.size, published.root, SourceReader(source).tile)
        is_consistent = tiles.prefix(witnessed.size).root() == witnessed.root
    else:
        try:  # a running log may have grown since its checkpoint was read
            tiles = TrustedTiles(witnessed.size, witnessed.root, source.tile)
            is_consistent = tiles.prefix(published.size).root() == published.root
        except ProtocolError:
            fact = f"the served log ends before size {witnessed.size}, which its witnesses cosigned"
            raise UnconfirmedError("WITNESS-05", fact) from None
    if not is_consistent or published.origin != witnessed.origin:
        fact = f"the served log differs from the one that witnesses cosigned at size {witnessed.size}"
        proven = policy is not None and all(is_confirmed(source, policy, each) for each in (signed, note))
        raise ForkedError("WITNESS-05", fact, (source.label, locate_witnessed(source)), proven=proven)
    return published


class _LogAtCheckpoint(TlogSource):
    """A log that publishes its witnessed checkpoint, with the signatures of ``published``, and has nothing later."""

    def __init__(self, source: Upstream, published: Note, witnessed: Note) -> None:
        self.label, self._source = source.label, source
        self._notes = {"checkpoint": published.format(), WITNESSED: witnessed.format()}

    def read(self, path: str, *, size_max: int) -> bytes | None:
        if path in self._notes or not isinstance(self._source, TlogSource):
            return self._notes.get(path)
        return self._source.read(path, size_max=size_max)

    def prefetch(self, files: Iterable[tuple[str, int]]) -> None:
        self._source.prefetch(files)

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        found = self._source.tile(level, index, width) or SourceReader(self._source).tile(level, index, width)
        return None if found is None else found[: width * HASH_BYTES]

    def entries(self, index: int, width: int) -> bytes | None:
        found, published = self._source.entries(index, width), tile_width(self._source.size, 0, index)
        if found is None and published > width and (wider := self._source.entries(index, published)) is not None:
            return join_entries(split_entries(wider)[:width])  # a mirror keeps only some partial bundles
        return found

    def dates(self) -> DateList | None:
        if (listed := self._source.dates()) is None:
            return None
        notes = {day: size for day, size in listed.notes.items() if size <= self.size}
        return DateList(min(listed.size, self.size), tuple(at for at in listed.votes if at < self.size), notes)

    def note_of_day(self, day: str) -> bytes | None:
        return self._source.note_of_day(day)

    def approved(self, epoch: int) -> bytes | None:
        return self._source.approved(epoch)

    def hand_over(self, epoch: int) -> bytes | None:
        if (data := self._source.hand_over(epoch)) is None:
            return None
        _, boundary = read_checkpoint(EpochTransitionProof.decode(data).opening, "an epoch transition proof")
        return data if boundary.size <= self.size else None
