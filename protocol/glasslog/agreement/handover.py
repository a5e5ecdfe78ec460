from __future__ import annotations

from dataclasses import replace

from glasslog.agreement.cosigning import Publication
from glasslog.agreement.durable import Durable
from glasslog.agreement.effects import HandoverNote, PublishedNote
from glasslog.agreement.messages import Cosignature
from glasslog.agreement.state import ReplicaState


class Handover:
    """The collector of the two signed checkpoints that prove an epoch transition (specs/epochs.md, Y11).

    The previous and the current validators each sign the size at which the epoch began. A client that trusts the
    previous validators can thus move its trust to the current ones. The first epoch has neither checkpoint.
    """

    def __init__(self, replica: ReplicaState, durable: Durable) -> None:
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
        """The log size at which the current epoch began; 0 in the first epoch."""
        return self._epoch.size

    @property
    def root(self) -> bytes:
        """The log's root at that size."""
        return self._epoch.root

    @property
    def is_opened(self) -> bool:
        """Whether the current validators' opening checkpoint is stored locally, or none is needed."""
        side = self._sides.get(self._epoch.members.epoch)
        return side is None or side.published is not None

    def add(self, cosignature: Cosignature) -> bool:
        """Count a cosignature on the epoch's starting size. Return False if it is known or for another size.

        Raises:
            SignatureError: The named validator did not sign it.
        """
        side = self._sides.get(cosignature.epoch)
        return side is not None and cosignature.size == self.size and side.add(cosignature)

    def lines(self) -> list[Cosignature]:
        """Return this validator's and former members' cosignatures, to send to peers that connect later."""
        found: list[Cosignature] = []
        for by, side in self._sides.items():
            for voter, line in side.pool.get(self.size, {}).items():
                name = side.membership.validators[voter].name
                if name == self._r.config.name or self._r.membership.member(name) is None:
                    found.append(replace(line, epoch=by))  # one parsed from a signed checkpoint has no epoch
        return found

    def publish(self) -> None:
        """Persist each checkpoint once a quorum has signed it, and again when more signatures arrive."""
        r, gather = self._r, self._r.config.timing.gather
        if not self.is_opened:  # its signatures may have come in a published checkpoint, and are not sent again
            for line in r.publication.pool.get(self.size, {}).values():
                self._sides[self._epoch.members.epoch].add(line, made_here=True)
        for by, side in self._sides.items():
            note = side.publish(r.now.mono, gather)
            if note is not None:
                r.persist(HandoverNote(by, note.note))
            r.wake_at(side.joins_at(gather))
