"""A dataset that was hashed as the input of a training run or an evaluation."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class DatasetInput:
    """A training dataset and its blinded Merkle root; ``index`` and ``secret`` allow attesting it without rereading."""

    location: str
    root: bytes
    index: Path | None = None
    secret: Path | None = None
