"""The hand-over: two notes over the size at which an epoch began, by its members and by those before (epochs.md, Y11).

Whoever trusts the old members learns from them where their log ended, and from the new ones that they go on from there.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from glasslog.agreement.durable import Durable
from glasslog.agreement.effects import HandoverNote, PublishedNote
from glasslog.agreement.messages import Cosignature
from glasslog.agreement.publication import Publication

if TYPE_CHECKING:
    from glasslog.agreement.replica import Replica


class Handover:
    """Collects both notes. An epoch that began with the log has none."""

    def __init__(self, replica: Replica, durable: Durable) -> None:
        self._r = replica
        self._epoch = durable.epoch
        self._sides: dict[int, Publication] = {}
        schemes = replica.config.cosigners_before, replica.config.cosigners
        for epoch, scheme in zip(durable.epochs[-2:], schemes, strict=False) if len(durable.epochs) > 1 else ():
            if scheme is None:
                continue
            by, note = epoch.members.epoch, durable.handover.get(epoch.members.epoch)
            known = None if note is None else PublishedNote(self.size, note)
            self._sides[by] = Publication(epoch.members, None, scheme, None, known)
            self._sides[by].executed(self.size, self.root)

    @property
    def size(self) -> int:
        """The size at which the present epoch began; 0 where the log began with it."""
        return self._epoch.size

    @property
    def root(self) -> bytes:
        """The log's root at that size."""
        return self._epoch.root

    @property
    def is_opened(self) -> bool:
        """Whether the opening note is kept here, or none is needed."""
        side = self._sides.get(self._epoch.members.epoch)
        return side is None or side.published is not None

    def add(self, cosignature: Cosignature) -> bool:
        """Count a line over the size. False: nothing new, or no business of the hand-over.

        Raises:
            SignatureError: it is not by the validator it names.
        """
        side = self._sides.get(cosignature.epoch)
        return side is not None and cosignature.size == self.size and side.add(cosignature)

    def lines(self) -> list[Cosignature]:
        """Return the own lines, and those of who is no member any more, for whoever comes later."""
        found: list[Cosignature] = []
        for by, side in self._sides.items():
            for voter, line in side.pool.get(self.size, {}).items():
                name = side.membership.validators[voter].name
                if name == self._r.config.name or self._r.membership.member(name) is None:
                    found.append(replace(line, epoch=by))  # one that was read from a note names none
        return found

    def publish(self) -> None:
        """Keep each note once a quorum is under it, and again with more lines."""
        r, gather = self._r, self._r.config.timing.gather
        if not self.is_opened:  # its lines may have come as a published note, and nobody says them again
            for line in r.publication.pool.get(self.size, {}).values():
                self._sides[self._epoch.members.epoch].add(line, made_here=True)
        for by, side in self._sides.items():
            note = side.publish(r.now.mono, gather)
            if note is not None:
                r.persist(HandoverNote(by, note.note))
            r.wake_at(side.joins_at(gather))
