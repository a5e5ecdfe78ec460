"""Track whether finalized entries get cosigned and published, which votes alone do not show (storage.md, S26)."""

from __future__ import annotations

from collections.abc import Iterable

COSIGN_SECONDS = 30.0  # for a validator to cosign a finalized size; several times its interval when idle


class PublishingWatch:
    """What the validators have yet to cosign, and since when the log waits for it. Times are trio's, in seconds."""

    def __init__(self, size: int, published: int, now: float) -> None:
        self._size = size
        self._published = published
        self._waiting_since = now
        self._cosigned: dict[str, int] = {}  # by validator: its largest size
        self._owed: dict[str, tuple[int, float]] = {}  # by validator: the first size that it has not cosigned, and when

    def finalized(self, size: int, validators: Iterable[str], now: float) -> None:
        """Note a new size of the log, which these connected validators should cosign."""
        if self._published >= self._size:
            self._waiting_since = now
        self._size = size
        for name in validators:
            if self._cosigned.get(name, 0) < size:
                self._owed.setdefault(name, (size, now))

    def cosigned(self, name: str, size: int) -> None:
        """Note a validator's cosignature. It need not be verified, because it only informs the operator."""
        self._cosigned[name] = size
        if name in self._owed and size >= self._owed[name][0]:
            del self._owed[name]

    def published(self, size: int, now: float) -> None:
        """Note a published checkpoint."""
        if size > self._published:
            self._published = size
            self._waiting_since = now

    def postpone(self, now: float) -> None:
        """Begin all waits again, because this node is behind and the others have long cosigned what it finalizes."""
        self._waiting_since = now
        self._owed.clear()

    def list_silent(self, now: float) -> set[str]:
        """Return the validators that have left a finalized size without their cosignature for too long."""
        return {name for name, (_, since) in self._owed.items() if now - since > COSIGN_SECONDS}

    def measure_wait(self, now: float) -> float:
        """Return for how long finalized entries have waited without a larger checkpoint."""
        return 0.0 if self._published >= self._size else now - self._waiting_since
