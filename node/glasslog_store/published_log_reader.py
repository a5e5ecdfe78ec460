"""Read the published part of a store's log, which is all that clients may see (specs/protocol/storage.md, S9)."""

from __future__ import annotations

from glasslog.bundle.builder import make_bundle, make_dated_bundle, read_epoch_history
from glasslog.crypto.tiles import TILE_WIDTH, TilePath, join_entries, split_entries, tile_width
from glasslog.errors import ProtocolError
from glasslog.ledger.stub import find_stubs
from glasslog.light.epoch_transitions import EpochTransitionProof
from glasslog.reconfiguration.epoch_history import EpochHistory
from glasslog_host.errors import RequestError
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.withholding_orders import WithholdingOrders


def make_transition_proof(store: Ledger, epoch: int) -> bytes | None:
    """Return the proof of the transition out of ``epoch``; None unless both signed checkpoints are stored."""
    notes = store.handover(epoch)
    if len(notes) < 2:
        return None
    following = store.epochs()[epoch]
    ending, at = store.entry(following.size - 1), following.size - 1
    assert ending is not None, "an epoch transition is finalized"
    path = tuple(store.hash_reader(following.size).inclusion_proof(at))
    return EpochTransitionProof(notes[epoch], notes[epoch + 1], ending, path, following.members.leaves()).encode()


def _refuse_withheld(index: int) -> RequestError:
    return RequestError("WITHHOLD-01", f"this node withholds entry {index}", status=451)


class PublishedLog:
    """A view of a store, limited to the size of the published checkpoint.

    Reads use the memory map and run in the calling task. Entries below ``archived_size`` may be slow (S16).
    """

    def __init__(self, store: Ledger) -> None:
        self._store = store
        self._orders = WithholdingOrders(store.environment.path)
        self._known: tuple[int, EpochHistory] = 0, ()  # a published size, and the epochs up to it

    def checkpoint(self) -> bytes | None:
        """Return the published signed checkpoint; None before the first."""
        published = self._store.published()
        return None if published is None else published.note

    def published_size(self) -> int:
        """Return how many leaves the published checkpoint covers; 0 before the first."""
        return self._store.published_size

    def archived_size(self) -> int:
        """Return the index of the first leaf that is not archived."""
        return self._store.archived_size

    def entry(self, index: int) -> bytes | None:
        """Return the leaf at this index, or None if it is not published.

        Raises:
            RequestError: WITHHOLD-01 (451), it is withheld.
        """
        leaf = self._store.entry(index) if 0 <= index < self.published_size() else None
        if leaf is not None and find_stubs(self._orders.apply(index, [leaf])):
            raise _refuse_withheld(index)
        return leaf

    def tile(self, path: TilePath) -> bytes | None:
        """Return a tile or entry bundle of exactly the width asked for, if the published log has it.

        Raises:
            RequestError: WITHHOLD-01 (451), the bundle has a withheld entry, and so is only at its other path (WH8).
        """
        level = 0 if path.level is None else path.level
        available = tile_width(self.published_size(), level, path.index)
        # A full tile that exists makes its partial ones optional (C2SP tlog-tiles); serving them costs nothing.
        if not 0 < path.width <= min(available, TILE_WIDTH):
            return None
        if path.level is not None:
            return self._store.tile(path.level, path.index, path.width)
        bundle = self._store.entry_bundle(path.index, path.width)
        start = path.index * TILE_WIDTH
        leaves = self._orders.apply(start, split_entries(bundle or b""))
        if not (stubs := find_stubs(leaves, start)):
            return None if path.has_stubs else bundle
        if not path.has_stubs:
            raise _refuse_withheld(min(stubs))
        return join_entries(leaves)

    def dates(self) -> bytes:
        """Return the encoded list of timestamp evidence for the published log (specs/protocol/mirror.md, P9)."""
        return self._store.list_dates(self.published_size()).encode()

    def note_of_day(self, day: str) -> bytes | None:
        """Return a day's first published checkpoint, if it is stored."""
        return self._store.note_of_day(day)

    def change(self, epoch: int) -> bytes | None:
        """Return the reconfiguration that ended an epoch, with its approvals, once it is published."""
        decision = self._store.decision(epoch)
        if decision is None or self._store.epochs()[epoch].size > self.published_size():
            return None
        return decision.encode()

    def hand_over(self, epoch: int) -> bytes | None:
        """Return the epoch transition proof for light clients (U5), once it is complete."""
        return make_transition_proof(self._store, epoch)

    def bundle(self, index: int, *, dated: bool = False) -> bytes:
        """Return the proof bundle of a published entry; with ``dated``, in version 2, which also proves its date.

        Raises:
            RequestError: 422, this kind of leaf has no proof bundle; as ``entry``.
        """
        self.entry(index)
        try:
            return (make_dated_bundle if dated else make_bundle)(self._store, index, known=self._find_epochs())
        except ProtocolError as error:
            raise RequestError(error.code, error.fact, "ask for the index of an entry", status=422) from error

    def _find_epochs(self) -> EpochHistory:
        size, epoch_history = self._known
        if (published := self.published_size()) > size:
            epoch_history = read_epoch_history(self._store, published, epoch_history)
            self._known = published, epoch_history
        return epoch_history
