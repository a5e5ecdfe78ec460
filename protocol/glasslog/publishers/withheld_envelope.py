"""The part of a stub that stands for a publisher's envelope (specs/protocol/withholding.md, WH1)."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import sha256
from typing import NamedTuple

from glasslog.errors import AdmissionError
from glasslog.publishers.statements import VerifiedEnvelope


class WithheldEnvelope(NamedTuple):
    """What the acceptance rule needs of a withheld envelope with a valid signature (PB6).

    ``id`` and ``type`` are those of the attestation inside. The name is hashed, because it may be the reason.
    """

    publisher: bytes
    key: bytes
    seq: int
    name_hash: bytes
    id: bytes
    type: str | None

    def restore(self, names: Iterable[str]) -> VerifiedEnvelope:
        """Return the envelope without its attestation, given the names in its publisher's key set.

        Raises:
            AdmissionError: ENVELOPE-07, it has none of them.
        """
        for name in names:
            if sha256(name.encode()).digest() == self.name_hash:
                return VerifiedEnvelope(name, self.publisher, self.key, self.seq, self.id, {})
        raise AdmissionError("ENVELOPE-07", "the publisher's key set does not list the name in a withheld envelope")
