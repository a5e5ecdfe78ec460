"""The part of a stub that stands for a publisher's envelope (specs/protocol/withholding.md, WH1)."""

from __future__ import annotations

from typing import NamedTuple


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
